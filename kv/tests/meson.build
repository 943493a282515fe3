# SPDX-License-Identifier: Apache-2.0
# tests/meson.build explains the suites, and tests/scenario builds the folder scenario.
subdir('shapes')
if have_cluster
  subdir('backup')
  subdir('partition')
  subdir('setup')
endif

# Each row is a name, a script, its arguments after the program, and suites.
foreach t : [
    ['redis_compare', 'redis_compare.py', [], []],
    ['redis_types', 'redis_types.py', ['1', '1000'], []],
    ['redis_types_resp3_lmdb', 'redis_types.py', ['6', '3000'], ['full']],
    ['redis_types_partitions', 'redis_types.py', ['5', '2500', '--partitions', '8', '--shards', '2'], ['long', 'sanitized']],
    ['redis_long_work', 'redis_long_work.py', [], ['full', 'unsanitized']],
    ['redis_long_work_elections', 'redis_long_work.py', ['--elections'], ['soak']],
    ['redis_long_work_partitions', 'redis_long_work.py', ['--elections', '--partitions', '4'], ['soak']],
    ['redis_current', 'redis_current.py', ['3', '2500'], ['long', 'sanitized']],
    ['redis_current_more', 'redis_current.py', ['1', '8000'], ['full']],
    ['redis_current_partitions', 'redis_current.py', ['2', '2500', '--partitions', '8', '--shards', '2'], ['full']],
    ['redis_current_soak', 'redis_current.py', ['4', '25000'], ['soak']],
    ['redis_states', 'redis_states.py', [], ['full']],
    ['redis_states_partitions', 'redis_states.py', ['--partitions', '4', '--shards', '2'], ['soak']],
    ['redis_limits', 'redis_limits.py', [], ['long', 'sanitized']],
    ['redis_follow', 'redis_follow.py', [], ['long', 'sanitized']],
    ['redis_follow_celery', 'redis_follow_celery.py', [], ['soak']],
    ['redis_discovery', 'redis_discovery.py', [], ['long', 'sanitized']],
    ['redis_operators', 'redis_operators.py', [], ['long', 'sanitized']],
    ['redis_eviction', 'redis_eviction.py', ['allkeys-lru', 'allkeys-random'], ['long']],
    ['redis_eviction_all', 'redis_eviction.py', [], ['soak']],
    ['redis_kept_jobs_short', 'redis_kept_jobs.py', ['6', '1'], ['long', 'unsanitized']],
    ['redis_kept_jobs', 'redis_kept_jobs.py', ['100', '20'], ['full', 'unsanitized']],
    ['redis_kept_jobs_partitions', 'redis_kept_jobs.py', ['100', '20', '--partitions', '4'], ['full', 'unsanitized']],
    ['redis_queue_drill', 'redis_queue_drill.py', ['20'], ['soak']],
    ['redis_queue_drill_lmdb', 'redis_queue_drill.py', ['20', '--store', 'lmdb'], ['soak']],
  ]
  test(t[0], find_program(t[1]), args: [skein_exe] + t[2], suite: ['program'] + t[3], timeout: 600)
endforeach
if have_redis
  redis_workload = executable('redis_workload', 'redis_workload.c', dependencies: [without_debug_info, sim])
  moves = 'master,replica,refusals,lacking,cluster_queue,cluster_changes,cluster_commands'
  moves += ',large_keys,large_rename,lost_connection,certificates'
  recent_moves = 'differences,cluster_atomic_migration,' + moves
  foreach t : [
      ['redis_moves_valkey', ['valkey9:replica,differences'], ['full', 'sanitized']],
      ['redis_moves_cluster', ['debian:refusals,lacking,cluster_queue,cluster_changes'], ['full', 'sanitized']],
      ['redis_moves_faults', ['debian:large_keys,lost_connection,certificates'], ['full', 'sanitized']],
      ['redis_moves_all', ['debian:' + moves, 'redis8:' + recent_moves, 'valkey9:' + recent_moves], ['soak']],
    ]
    test(t[0], find_program('redis_moves.py'), args: [skein_exe, redis_workload] + t[1],
      suite: ['program'] + t[2], timeout: 1200)
  endforeach
endif
test('redis_stack', find_program('redis_stack.py'),
  args: [skein_exe, shared_module('redis_module', 'redis_module.c', override_options: ['b_sanitize=none'])],
  suite: ['program', 'full'], timeout: 300)
foreach library : ['redis-py', 'go-redis']
  test('redis_suites_' + library, find_program('redis_suites.py'), args: [skein_exe, library],
    suite: ['program', 'soak', 'unsanitized'], timeout: 3600)
  test('redis_suites_' + library + '_partitions', find_program('redis_suites.py'),
    args: [skein_exe, library, '--partitions', '4'], suite: ['program', 'soak', 'unsanitized'], timeout: 3600)
endforeach
test('redis_tools', find_program('redis_tools.py'), args: [skein_exe], suite: 'program', timeout: 300)
test('redis_nodes', find_program('redis_nodes.py'), args: [skein_exe], suite: ['program', 'long'], timeout: 300)
test('redis_random', find_program('redis_random.py'), args: [skein_exe, '1', '3000'],
  suite: 'program', timeout: 300)

# A leader that leaves a single voter behind has no lease.
test('sim/lease_of_leaving_leader', skein_exe, args: ['sim', '--world', 'raft', '--seed', '8675071049'])
# A Raft group runs out of work during the pause of a group commit.
test('sim/sleep_during_a_pause', skein_exe, suite: 'long', args: ['sim', '--seed', '4346696121', '--everything',
  '--set', 'strike=25%,buggify=on,aimed=30%,link=60'])

# Every command and every management operation, in the simulator.
foreach name, args : {
  'commands': ['--seeds', '3', '--set', 'commands=on,leaks=on'],
  'api': ['--seeds', '2', '--everything', '--set', 'api=on,leaks=on'],
}
  test('sim/' + name, skein_exe, args: ['sim', '--jobs', '1'] + args, suite: 'long', timeout: 300)
endforeach

# Rights that are removed during long outages, which the usual gaps between faults seldom give.
test('sim/access', skein_exe, args: ['sim', '--jobs', '1', '--seeds', '90', '--nodes', '3', '--clients', '1',
  '--seconds', '40', '--faults', 'split,isolate-leader', '--set', 'fault-gap-ms=14000'],
  suite: ['full', 'unsanitized'], timeout: 900)
