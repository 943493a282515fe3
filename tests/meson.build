# SPDX-License-Identifier: Apache-2.0
# A test's suites, here and in every layer, say where it runs:
#   (none of these)  `make test`, and again under the address sanitizer in .ci/run
#   long             once in .ci/run
#   full             only in `.ci/run full`
#   soak             only in `make soak`
#   unsanitized      never in a sanitizer build
#   sanitized        a test of those tiers that is repeated under the address sanitizer
#   threads          also under the thread sanitizer
if build_tests
  bash = find_program('bash')
  subdir('api')
  subdir('config')
  subdir('conformance')
  subdir('net')
  if have_msg
    subdir('msg')
  endif
  if have_quic
    subdir('quic')
  endif
  if have_cluster
    subdir('cluster')
  endif
  subdir('http')
  subdir('db')
  subdir('deploy')
  subdir('drill')
  subdir('formats')
  subdir('gdb')
  subdir('inject')
  subdir('kit')
  subdir('misuse')
  subdir('node')
  subdir('operations')
  if have_tls
    subdir('tls')
  endif
  subdir('packaging')
  subdir('shapes')
  subdir('scenario')
  subdir('telemetry')
  subdir('websocket')
  subdir('admin')
  if have_http2
    subdir('rpc')
    subdir('cpp')
  endif

  test('harness', find_program('harness/harness_test.py'), args: skein_exe,
    suite: ['program', 'unsanitized'], timeout: 300)
  test('docs', find_program('docs/docs_test.py'), suite: 'unsanitized')
  test('docs_commands', find_program('docs/commands_test.py'), suite: 'unsanitized')
  test('docs_store', find_program('docs/store_test.py'), suite: 'unsanitized')
  test('manual', find_program('docs/manual_test.py'), args: meson.project_build_root(),
    depends: installable, suite: ['program', 'long', 'unsanitized'], timeout: 900)
  test('layers', find_program('tools/layers_test.sh'), args: files('../tools/check-layers'),
    suite: 'unsanitized')

  # Every option has a reader, and the check would notice one that has none.
  foreach name, flags : {'options': [], 'options_self_test': ['--self-test']}
    test(name, find_program('../tools/check-options'), args: flags + meson.project_build_root(),
      suite: ['full', 'unsanitized'], timeout: 900)
  endforeach

  refuse_io_uring = executable('refuse_io_uring', 'cli/refuse_io_uring.c')
  if have_http2 and have_msg
    test('instructions', find_program('instructions/instructions_test.py'), args: meson.project_build_root(),
      depends: [skein_exe, refuse_io_uring, http_examples['http_server']],
      suite: ['program', 'full', 'unsanitized'], timeout: 900)
  endif

  # The program. Each row is a name, a script, its arguments after the program, and suites.
  foreach t : [
      ['man', 'docs/man_test.sh', [meson.project_source_root() / 'docs/man'], []],
      ['reference', 'docs/reference_test.py', [meson.project_source_root() / 'docs'], ['unsanitized']],
      ['backend', 'cli/backend_test.py', [refuse_io_uring], []],
      ['dev', 'cli/dev_test.py', [], []],
      ['redis_compare', 'kv/redis_compare.py', [], []],
      ['aside', 'replica/aside_test.py', [], ['long']],
      ['cli', 'cli/cli_test.py', [], ['long', 'sanitized']],
      ['copies', 'replica/copies_test.py', [], ['long']],
      ['damage', 'replica/damage_test.py', [], ['long', 'sanitized']],
      ['members', 'replica/members_test.py', [], ['long']],
      ['members_groups', 'replica/members_test.py', ['4'], ['full']],
      ['recover', 'replica/recover_test.py', [], ['long']],
      ['recover_lmdb', 'replica/recover_test.py', ['lmdb'], ['full']],
      ['snapshot', 'replica/snapshot_test.py', [], ['long']],
      ['snapshot_groups', 'replica/snapshot_test.py', ['memory', '4'], ['full']],
      ['snapshot_lmdb', 'replica/snapshot_test.py', ['lmdb', '3'], ['long', 'sanitized']],
    ]
    test(t[0], find_program(t[1]), args: [skein_exe] + t[2], suite: ['program'] + t[3], timeout: 300)
  endforeach
  foreach t : [
      ['redis_types', 'kv/redis_types.py', ['1', '1000'], []],
      ['redis_types_resp3_lmdb', 'kv/redis_types.py', ['6', '3000'], ['full']],
      ['redis_types_partitions', 'kv/redis_types.py', ['5', '2500', '--partitions', '8', '--shards', '2'], ['long', 'sanitized']],
      ['redis_long_work', 'kv/redis_long_work.py', [], ['full', 'unsanitized']],
      ['redis_long_work_elections', 'kv/redis_long_work.py', ['--elections'], ['soak']],
      ['redis_long_work_partitions', 'kv/redis_long_work.py', ['--elections', '--partitions', '4'], ['soak']],
      ['redis_current', 'kv/redis_current.py', ['3', '2500'], ['long', 'sanitized']],
      ['redis_current_more', 'kv/redis_current.py', ['1', '8000'], ['full']],
      ['redis_current_partitions', 'kv/redis_current.py', ['2', '2500', '--partitions', '8', '--shards', '2'], ['full']],
      ['redis_current_soak', 'kv/redis_current.py', ['4', '25000'], ['soak']],
      ['redis_states', 'kv/redis_states.py', [], ['full']],
      ['put_back', 'replica/put_back_test.py', [], ['long']],
      ['redis_states_partitions', 'kv/redis_states.py', ['--partitions', '4', '--shards', '2'], ['soak']],
      ['redis_limits', 'kv/redis_limits.py', [], ['long', 'sanitized']],
      ['redis_follow', 'kv/redis_follow.py', [], ['long', 'sanitized']],
      ['redis_follow_celery', 'kv/redis_follow_celery.py', [], ['soak']],
      ['redis_discovery', 'kv/redis_discovery.py', [], ['long', 'sanitized']],
      ['redis_operators', 'kv/redis_operators.py', [], ['long', 'sanitized']],
      ['redis_eviction', 'kv/redis_eviction.py', ['allkeys-lru', 'allkeys-random'], ['long']],
      ['redis_eviction_all', 'kv/redis_eviction.py', [], ['soak']],
      ['redis_queue_drill', 'kv/redis_queue_drill.py', ['20'], ['soak']],
      ['redis_queue_drill_lmdb', 'kv/redis_queue_drill.py', ['20', '--store', 'lmdb'], ['soak']],
    ]
    test(t[0], find_program(t[1]), args: [skein_exe] + t[2], suite: ['program'] + t[3], timeout: 600)
  endforeach
  if have_redis
    redis_workload = executable('redis_workload', 'kv/redis_workload.c', dependencies: sim)
    moves = 'master,replica,refusals,lacking,cluster_queue,cluster_changes,cluster_commands'
    moves += ',large_keys,large_rename,lost_connection,certificates'
    recent_moves = 'differences,cluster_atomic_migration,' + moves
    foreach t : [
        ['redis_moves_valkey', ['valkey9:replica,differences'], ['full', 'sanitized']],
        ['redis_moves_cluster', ['debian:refusals,lacking,cluster_queue,cluster_changes'], ['full', 'sanitized']],
        ['redis_moves_faults', ['debian:large_keys,lost_connection,certificates'], ['full', 'sanitized']],
        ['redis_moves_all', ['debian:' + moves, 'redis8:' + recent_moves, 'valkey9:' + recent_moves], ['soak']],
      ]
      test(t[0], find_program('kv/redis_moves.py'), args: [skein_exe, redis_workload] + t[1],
        suite: ['program'] + t[2], timeout: 1200)
    endforeach
  endif
  test('redis_stack', find_program('kv/redis_stack.py'),
    args: [skein_exe, shared_module('redis_module', 'kv/redis_module.c', override_options: ['b_sanitize=none'])],
    suite: ['program', 'full'], timeout: 300)
  foreach library : ['redis-py', 'go-redis']
    test('redis_suites_' + library, find_program('kv/redis_suites.py'), args: [skein_exe, library],
      suite: ['program', 'soak', 'unsanitized'], timeout: 3600)
    test('redis_suites_' + library + '_partitions', find_program('kv/redis_suites.py'),
      args: [skein_exe, library, '--partitions', '4'], suite: ['program', 'soak', 'unsanitized'], timeout: 3600)
  endforeach
  test('redis_tools', find_program('kv/redis_tools.py'), args: [skein_exe], suite: 'program', timeout: 300)
  test('redis_nodes', find_program('kv/redis_nodes.py'), args: [skein_exe], suite: ['program', 'long'], timeout: 300)
  test('redis_random', find_program('kv/redis_random.py'), args: [skein_exe, '1', '3000'],
    suite: 'program', timeout: 300)
endif
if get_option('fuzz')
  subdir('fuzz')
endif

# Every command and every management operation, in the simulator.
foreach name, args : {
  'commands': ['--seeds', '3', '--set', 'commands=on,leaks=on'],
  'api': ['--seeds', '2', '--everything', '--set', 'api=on,leaks=on'],
}
  test('sim/' + name, skein_exe, args: ['sim', '--jobs', '1'] + args, suite: 'long', timeout: 300)
endforeach
