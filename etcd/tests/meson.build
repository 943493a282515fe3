# SPDX-License-Identifier: Apache-2.0
test('etcd/import', find_program('import_test.py'), args: [skein_etcd_exe, 'self'],
  suite: ['program', 'long', 'sanitized'], timeout: 300)
# These build etcd and its clients with Go, or fetch Kubernetes.
foreach name, more : {'import': 'etcd', 'administration': 'etcd', 'clients': [], 'kubernetes': [], 'compare': skein_exe, 'members': skein_exe,
    'claims': shared_module('wrong_clock', '../../tests/operations/wrong_clock.c')}
  test('etcd/' + name + '_soak', find_program(name + '_test.py'), args: [skein_etcd_exe, more],
    suite: ['program', 'soak', 'unsanitized'], timeout: 3600)
endforeach
test('etcd/gateway', find_program('gateway_test.py'), args: skein_etcd_exe, suite: 'program', timeout: 180)
test('etcd/sim', skein_etcd_exe, args: ['sim', '--seeds', '25'], suite: 'unit', timeout: 300)
# The run ends with its nodes still up, and a sanitizer would report what jansson holds for them.
test('etcd/hung_disk', executable('etcd_hung_disk_test', '../../tests/operations/etcd_hung_disk_test.c',
  dependencies: [without_debug_info, etcd_sim, sim_user]), suite: ['unit', 'unsanitized'], timeout: 120)
test('etcd/lease_clock', executable('etcd_lease_clock_test', 'lease_clock_test.c',
  dependencies: [without_debug_info, etcd_sim]), suite: ['unit', 'unsanitized'], timeout: 120)
test('etcd/nodes', find_program('nodes_test.py'), args: [skein_etcd_exe, skein_exe],
  suite: 'program', timeout: 180)
test('etcd/operations', find_program('operations_test.py'), args: [skein_etcd_exe, skein_exe],
  suite: ['program', 'long', 'sanitized'], timeout: 300)
test('etcd/administration', find_program('administration_test.py'), args: [skein_etcd_exe, 'self'],
  suite: ['program', 'long', 'sanitized'], timeout: 300)
test('etcd/neighbours', find_program('neighbours_test.py'), args: skein_etcd_exe,
  suite: ['program', 'long', 'unsanitized'], timeout: 300)
test('etcd/cut', find_program('cut_test.py'), args: skein_etcd_exe,
  suite: ['program', 'full', 'unsanitized'], timeout: 300)
test('etcd/memory', find_program('memory_test.py'), args: skein_etcd_exe,
  suite: ['program', 'full', 'unsanitized'], timeout: 300)
test('etcd/state', executable('etcd_state_test', 'state_test.c', dependencies: [without_debug_info, etcd]),
  args: files('commands-1.txt', 'commands-2.txt', 'commands-3.txt'), suite: 'unit')
foreach scenario : ['api', 'pods']
  test('etcd/own_store_' + scenario, find_program('../../tests/deploy/kubernetes_test.py'),
    args: scenario, env: {'SKEIN_ETCD': skein_etcd_exe.full_path()}, depends: skein_etcd_exe,
    suite: 'soak', timeout: 9000, is_parallel: false)
endforeach
test('etcd/alerts_soak', find_program('../../tests/deploy/alerts_test.py'), args: [skein_exe, 'etcd'],
  depends: skein_etcd_exe, suite: ['program', 'soak'], timeout: 1800)
test('etcd/chart', find_program('../../tests/deploy/chart_test.py'), args: [skein_exe, 'etcd'],
  depends: skein_etcd_exe, suite: ['program', 'full'], timeout: 900)
test('etcd/full_size_soak', find_program('../../tests/operations/full_size_test.py'),
  args: [skein_exe, '--size', '1G', '--program', skein_etcd_exe],
  suite: ['program', 'soak', 'unsanitized'], is_parallel: false, timeout: 7200)
