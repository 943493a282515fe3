# SPDX-License-Identifier: Apache-2.0
quic_test = executable('quic_test', 'main.c', 'connection_cases.c', 'limit_cases.c',
  'network_cases.c', 'pool_cases.c', 'relay_cases.c', 'stream_cases.c',
  include_directories: inc, dependencies: [quic_fixture, tls_fixture, stream_suite, sim_world, quic, cmocka])
test('quic/sim', quic_test, args: 'sim', suite: 'unit', timeout: 300)
test('quic/' + test_backends[0], quic_test, args: 'kernel', suite: 'unit', timeout: 300)
test('quic/epoll', quic_test, args: 'kernel', env: {'SKEIN_TEST_BACKEND': 'epoll'},
  suite: 'long', timeout: 300)
test('quic/seeds', quic_test, args: ['sim', 'loss_and_reordering', '2', '20'], suite: 'long',
  timeout: 300)
test('quic/stalled', quic_test, args: ['sim', 'ten_thousand_stalled_handshakes'], suite: 'full',
  timeout: 600)
test('quic/soak', quic_test, args: ['sim', 'all', '2', '200'], suite: 'soak', timeout: 3600)
test('quic/shards', executable('quic_shards_test', 'shards_test.c',
  dependencies: [quic_fixture, quic]), suite: 'unit', timeout: 300)

quic_nat_peer = executable('quic_nat_peer', 'nat_peer.c', dependencies: [quic_fixture, quic])
test('quic/programs', find_program('bash'), args: [files('programs_test.sh'), skein_exe,
  quic_nat_peer, example_quic_echo, example_quic_protocol], suite: 'program', timeout: 300)
test('quic/nat', find_program('bash'), args: [files('nat_test.sh'), skein_exe, quic_nat_peer],
  suite: ['program', 'long'], timeout: 300)
test('quic/interop', find_program('bash'), args: [files('interop_test.sh'), example_quic_echo],
  suite: ['program', 'long'], timeout: 600)
if have_msg
  test('quic/msg', executable('quic_msg_test', 'msg_test.c',
    dependencies: [msg_transport_suite, msg, cmocka]), suite: 'unit', timeout: 300)
endif
test('quic/mtu', find_program('bash'), args: [files('mtu_test.sh'), quic_test],
  suite: ['program', 'long'], timeout: 300)
test('quic/cluster', find_program('cluster_test.py'), args: [skein_exe, 'member'],
  suite: ['program', 'long'], timeout: 600)
test('quic/cluster_separate', find_program('cluster_test.py'), args: [skein_exe, 'separate'],
  suite: ['program', 'full'], timeout: 600)
foreach case : ['without_udp', 'two_families']
  test('quic/cluster_' + case, find_program('cluster_test.py'), args: [skein_exe, case],
    suite: ['program', case == 'without_udp' ? 'long' : 'full'], timeout: 600)
endforeach
foreach case : ['upgrade', 'upgrade_partitions']
  test('quic/cluster_' + case, find_program('../compat/run.sh'), depends: skein_exe,
    args: [meson.project_build_root(), 'with', '0.10.0', files('cluster_test.py'),
      skein_exe.full_path(), case], suite: ['program', 'full', 'unsanitized'], timeout: 900)
endforeach
