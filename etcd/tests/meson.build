# SPDX-License-Identifier: Apache-2.0
test('etcd/gateway', find_program('gateway_test.py'), args: skein_etcd_exe, suite: 'program', timeout: 180)
test('etcd/sim', skein_etcd_exe, args: ['sim', '--seeds', '7'], suite: 'unit', timeout: 300)
test('etcd/sim_soak', skein_etcd_exe, args: ['sim', '--seeds', '5000'], suite: 'soak', timeout: 7200)
test('etcd/nodes', find_program('nodes_test.py'), args: [skein_etcd_exe, skein_exe],
  suite: 'program', timeout: 180)
test('etcd/state', executable('etcd_state_test', 'state_test.c', dependencies: etcd),
  args: files('commands-1.txt'), suite: 'unit')
