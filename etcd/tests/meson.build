# SPDX-License-Identifier: Apache-2.0
test('etcd/gateway', find_program('gateway_test.py'), args: skein_etcd_exe, suite: 'program', timeout: 180)
test('etcd/sim', skein_etcd_exe, args: ['sim', '--seeds', '7'], suite: 'unit', timeout: 300)
test('etcd/sim_soak', skein_etcd_exe, args: ['sim', '--seeds', '5000'], suite: 'soak', timeout: 7200)
