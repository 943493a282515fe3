# SPDX-License-Identifier: Apache-2.0
# Cancellation at every suspension, failing allocations, shuffled schedules. `make soak` runs it long.
inject = executable('inject', 'main.c', 'inject.c', 'inject_backend.c', 'inject_io.c', 'inject_memory.c', 'inject_mixed.c',
  'inject_net.c', 'inject_node.c', 'inject_shards.c',
  include_directories: conformance_inc, link_with: backend_suite,
  dependencies: [without_debug_info, net_cases, sim_world, kv, replica, net, core])
test('inject', inject, args: ['--seeds', '10', '--points', '6'], suite: 'simulation', timeout: 120)
test('inject_many', inject, args: ['--seeds', '200', '--start', '1000', '--points', '2'],
  suite: ['simulation', 'soak'], timeout: 1800)
test('shuffle', skein_exe, args: ['sim', '--seeds', '4', '--shuffle'], suite: 'simulation',
  timeout: 120)
# A client that is accepted at the moment of the stop.
test('inject_accept', inject, args: ['--case', 'clients', '--start', '7164', '--kind', 'cancel',
  '--point', '34'], suite: 'simulation', timeout: 120)
