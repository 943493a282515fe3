# SPDX-License-Identifier: Apache-2.0
# skein/cluster.h. It needs no library beyond those of messaging and TLS.
have_cluster = have_msg and have_tls
if not have_cluster
  subdir_done()
endif
cluster_lib = static_library('skein_cluster',
  'address.c', 'connection.c', 'datagram.c', 'file.c', 'members.c', 'ticket.c',
  '../api/open.c', '../formation/founding.c',
  '../discovery/discovery.c', '../discovery/mdns.c', '../discovery/mdns_wire.c',
  '../discovery/source.c', '../formation/formation.c', '../formation/placement.c',
  '../message/channel.c', '../message/outbox.c', '../message/post.c', '../message/receive.c',
  '../message/handler.c', '../message/inbox.c', '../message/room.c',
  include_directories: inc, dependencies: msg_libraries)
cluster = declare_dependency(link_with: cluster_lib, dependencies: [gossip, msg, tls])
libskein_parts += cluster_lib

if build_tests
  test('cluster/mdns_wire', executable('cluster_mdns_wire_test', '../discovery/mdns_wire_test.c',
    dependencies: [cluster, cmocka]), suite: 'unit', protocol: 'exitcode')
endif
