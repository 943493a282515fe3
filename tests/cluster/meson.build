# SPDX-License-Identifier: Apache-2.0
test('cluster/library', executable('cluster_test', 'main.c', 'formation_cases.c', 'node_cases.c',
  'recovery_cases.c', 'source_cases.c', dependencies: [recovery, cmocka]), suite: 'unit', timeout: 180)
# A simulated crash cannot free what GnuTLS has allocated, which a sanitizer would report.
cluster_sim_test = executable('cluster_sim_test', 'sim_test.c', dependencies: [cluster, sim_user])
foreach scenario : ['formation', 'messages']
  test('cluster/sim_' + scenario, cluster_sim_test, args: [scenario, '1', '2'],
    suite: ['unit', 'unsanitized'], timeout: 180)
  test('cluster/seeds_' + scenario, cluster_sim_test, args: [scenario, '3', '10'], suite: 'long',
    timeout: 300)
  test('cluster/soak_' + scenario, cluster_sim_test, args: [scenario, '1', '200'], suite: 'soak',
    timeout: 3600)
endforeach
foreach mode, tier : {'keys': 'long', 'plaintext': 'soak'}
  test('partition/processes_' + mode, find_program('partitions_test.py'),
    args: [example_partitions, skein_exe, mode], suite: ['program', tier], timeout: 600)
endforeach
cluster_peer = executable('cluster_peer', 'peer.c', dependencies: [cluster, without_debug_info])
test('cluster/addresses', find_program('addresses_test.py'), args: cluster_peer,
  suite: ['program', 'long'], timeout: 300)
test('cluster/beside_release', find_program('releases_test.py'), args: [cluster_peer, '0.10.0'],
  suite: ['program', 'full', 'unsanitized'], timeout: 3600)
