# SPDX-License-Identifier: Apache-2.0
gossip_lib = static_library('skein_gossip', 'broadcast.c', 'gossip.c', 'packet.c', 'probe.c',
  'report.c', 'table.c', include_directories: inc)
gossip = declare_dependency(link_with: gossip_lib, include_directories: inc, dependencies: base)
libskein_parts += gossip_lib

if build_tests
  test('cluster/gossip', executable('cluster_gossip_test', 'gossip_test.c',
    dependencies: [gossip_net, gossip, cmocka]), suite: 'unit', protocol: 'exitcode', timeout: 120)
endif
