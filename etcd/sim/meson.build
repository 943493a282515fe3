# SPDX-License-Identifier: Apache-2.0
etcd_sim_lib = static_library('skein_etcd_sim', 'client.c', 'command.c', 'model.c', 'record.c',
  'expiry.c', 'neighbours.c', 'sim.c', 'watcher.c', 'workload.c', dependencies: etcd_headers)
etcd_sim = declare_dependency(link_with: etcd_sim_lib,
  dependencies: [etcd, sim_user.partial_dependency(links: true, link_args: true)])

if build_tests
  test('etcd/record', executable('etcd_record_test', 'record_test.c', dependencies: [etcd_sim, cmocka]),
    suite: ['unit', 'unsanitized'], timeout: 120)
endif
