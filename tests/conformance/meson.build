# SPDX-License-Identifier: Apache-2.0
# One suite for each seam; every implementation of the seam is a program that runs it.
conformance_inc = include_directories('..')

backend_suite = static_library('backend_suite', 'backend_suite.c', 'backend_suite_close.c', 'backend_suite_file.c', 'backend_suite_random.c',
  'backend_suite_stream.c', 'backend_suite_whole.c',
  'backend_suite_net.c', 'backend_suite_splice.c',
  include_directories: [inc, conformance_inc], dependencies: net)
backend_kernel_test = executable('conformance_backend_kernel_test', 'backend_kernel_test.c',
  include_directories: conformance_inc, link_with: backend_suite, dependencies: [net, core, cmocka])
# A million connections: the short form here, the long one by `make soak`.
backend_soak = executable('backend_soak', 'backend_soak.c', dependencies: [without_debug_info, core])
foreach kind : ['io_uring', 'epoll', 'kqueue', 'poll']
  if features.get('HAVE_' + kind.to_upper(), 1) == 0
    continue
  endif
  test('conformance/backend_soak_' + kind, backend_soak, args: [kind, '8000'],
    suite: 'conformance', protocol: 'exitcode', timeout: 120)
  test('conformance/backend_' + kind, backend_kernel_test, args: kind,
    suite: ['conformance'] + (kind == 'poll' ? [] : ['threads']), protocol: 'exitcode', timeout: 120)
endforeach
if libraries_only
  subdir_done()
endif
test('conformance/backend_sim', executable('conformance_backend_sim_test', 'backend_sim_test.c',
    include_directories: conformance_inc, link_with: backend_suite,
    dependencies: [sim_world, net, core, cmocka]),
  suite: 'conformance', protocol: 'exitcode', timeout: 120)
test('conformance/file_promises', executable('conformance_file_promises_test', 'file_promises_test.c',
    dependencies: [without_debug_info, sim_world, core]), suite: 'conformance', timeout: 300)
agreement_test = executable('conformance_agreement_test', 'agreement/agreement_test.c',
  'agreement/files.c', 'agreement/sockets.c',
  include_directories: conformance_inc, dependencies: [without_debug_info, sim_world, net, core])
# It changes its root, which hides /proc from the sanitizers.
test('conformance/agreement', agreement_test, args: '1000', suite: ['conformance', 'unsanitized'], timeout: 300)
test('conformance/agreement_soak', agreement_test, args: '100000', suite: 'soak', timeout: 3600)

table_test = executable('conformance_table_test', 'table_test.c', 'table_array.c',
  dependencies: [without_debug_info, testkit])
foreach t : ['memory', 'lmdb', 'wrapped']
  test('conformance/table_' + t, table_test, args: t, suite: 'conformance', timeout: 120)
endforeach
test('conformance/table_sim', executable('conformance_table_sim_test', 'table_sim_test.c',
    dependencies: [without_debug_info, sim_user, replica]), suite: 'conformance', timeout: 120)

# etcd-raft DIR: etcd's data-driven files against the core.
etcd_raft_files = static_library('etcd_raft_files', 'etcd_raft/datadriven.c',
  'etcd_raft/compare.c', include_directories: [inc, conformance_inc, '.'], dependencies: base)
etcd_raft = executable('etcd-raft', 'etcd_raft/main.c', 'etcd_raft/quorum.c', 'etcd_raft/confchange.c',
  'etcd_raft/changes.c', 'etcd_raft/describe.c', 'etcd_raft/interaction.c', 'etcd_raft/interaction_net.c',
  'etcd_raft/interaction_change.c', 'etcd_raft/interaction_node.c',
  'etcd_raft/interaction_options.c', 'etcd_raft/interaction_storage.c',
  include_directories: [inc, conformance_inc, '.'], link_with: etcd_raft_files,
  dependencies: [without_debug_info, raft, base])
test('conformance/datadriven', executable('conformance_datadriven_test',
    'etcd_raft/datadriven_test.c', include_directories: [inc, '.'], link_with: etcd_raft_files,
    dependencies: [base, cmocka]),
  suite: 'conformance', protocol: 'exitcode')
test('conformance/etcd_raft', find_program('bash'),
  args: [files('etcd_raft/program_test.sh'), etcd_raft], suite: 'conformance')
test('conformance/etcd_raft_files', etcd_raft, args: [meson.current_source_dir() / 'etcd_raft/files'],
  suite: 'conformance')
test('conformance/etcd_raft_data', find_program('bash'),
  args: [files('etcd_raft/data_test.sh'), etcd_raft], suite: 'conformance')

shards_suite = static_library('shards_suite', 'shards_suite.c', 'listener_suite.c',
  include_directories: [inc, conformance_inc], dependencies: [net, core])
test('conformance/shards_threads', executable('conformance_shards_threads_test',
    'shards_threads_test.c', include_directories: conformance_inc, link_with: shards_suite,
    dependencies: [net, core, cmocka]), suite: ['conformance', 'threads'], protocol: 'exitcode', timeout: 120)
test('conformance/shards_sim', executable('conformance_shards_sim_test', 'shards_sim_test.c',
    include_directories: conformance_inc, link_with: shards_suite,
    dependencies: [sim_world, net, core, cmocka]),
  suite: 'conformance', protocol: 'exitcode', timeout: 120)

test('conformance/scrape_sim', executable('conformance_scrape_sim_test', 'scrape_sim_test.c',
    dependencies: [metric_check, sim_world, kv, cmocka]),
  suite: 'conformance', protocol: 'exitcode', timeout: 120)

stream_test = executable('conformance_stream_test', 'stream_test.c', 'stream_builtin.c',
  dependencies: [stream_suite, net, cmocka])
foreach kind : test_backends
  test('conformance/stream_' + kind, stream_test, env: {'SKEIN_TEST_BACKEND': kind},
    suite: 'conformance', timeout: 120)
endforeach

if have_msg
  msg_transport_test = executable('conformance_msg_transport_test', 'msg_transport_test.c',
    dependencies: [msg_transport_suite, msg, cmocka])
  foreach kind : test_backends
    test('conformance/msg_transport_' + kind, msg_transport_test, env: {'SKEIN_TEST_BACKEND': kind},
      suite: 'conformance', timeout: 120)
  endforeach
endif

if have_http2 and have_tls and have_quic and have_msg and have_redis and have_cluster
  dialing_test = executable('conformance_dialing_test', 'dialing_test.c', 'dialing_protocols.c',
    dependencies: [without_debug_info, sim_world, replica, cluster, node, rpc, telemetry, msg, db, quic])
  foreach part : ['names', 'dialer']
    test('conformance/' + part, dialing_test, args: part, suite: 'conformance', timeout: 300)
  endforeach
endif
