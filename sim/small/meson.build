# SPDX-License-Identifier: Apache-2.0
# Single mechanisms against models. None of them needs the store.
sim_small_lib = static_library('skein_sim_small',
  'small.c', 'bucket.c', 'guard.c', 'log.c', 'raft.c', 'raft_checks.c', 'raft_node.c', 'raft_recount.c',
  'delivery.c', 'replay.c', 'replay_chain.c', 'replay_cluster.c', 'shipper.c',
  include_directories: inc)
sim_small = declare_dependency(link_with: sim_small_lib, dependencies: [sim_world, shipping, replica])

if build_tests
  test('sim/small', executable('sim_small_test', 'small_test.c', dependencies: [without_debug_info, sim_small]),
    suite: 'unit', timeout: 300)
  test('sim/replay', executable('sim_replay_test', 'replay_test.c',
    dependencies: [without_debug_info, sim_small]),
    suite: 'unit')
endif
