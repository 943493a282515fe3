# SPDX-License-Identifier: Apache-2.0
peer_lib = static_library('skein_peer',
  'timeouts.c',
  'wire/link_frame.c',
  'transport/link_secure.c', 'transport/socket.c',
  'table/addresses.c', 'table/listing.c', 'table/place.c', 'table/rotation.c', 'table/table.c',
  'liveness/peer_path.c',
  'liveness/peer_table.c', 'liveness/ping.c', 'liveness/ping_meter.c',
  'conn/conn.c', 'conn/dial.c', 'conn/dialler.c', 'conn/handshake.c', 'conn/queue.c', 'conn/set.c',
  'conn/ping_handshake.c',
  'conn/mesh.c', 'conn/mesh_accept.c', 'conn/mesh_dial.c', 'conn/mesh_hop.c',
  'previous/handshake.c',
  'conn/bulk.c', 'conn/link_relay.c', 'conn/link_tcp.c',
  'conn/link_tcp_in.c', 'conn/link_tcp_out.c', 'conn/message.c',
  'conn/node.c',
  'call/caller.c', 'call/calls.c', 'call/serve.c',
  'previous/call.c', 'previous/news.c',
  'report/figures.c', 'report/reports.c', 'report/shortage.c', 'previous/report.c',
  include_directories: inc)
peer = declare_dependency(link_with: peer_lib, include_directories: inc,
  dependencies: [quic, tls, net, disk, core, obs, base])

if build_tests
  foreach t : ['conn/link_tcp', 'liveness/peer_table', 'timeouts']
    test('peer/' + fs.name(t),
      executable('peer_' + fs.name(t) + '_test', t + '_test.c', dependencies: [peer, cmocka]),
      suite: 'unit', protocol: 'exitcode')
  endforeach
  if have_tls
    foreach t : ['listing', 'rotation']
      test('peer/' + t, executable('peer_' + t + '_test', 'table' / t + '_test.c',
        dependencies: [disk_fixture, peer, cmocka]), suite: 'unit', protocol: 'exitcode')
    endforeach
  endif
  # A function that this test defines replaces the library's.
  test('peer/call', executable('peer_call_test', 'call/call_test.c', dependencies: [peer, cmocka],
    link_args: '-Wl,--allow-multiple-definition'), suite: 'unit', protocol: 'exitcode')
  test('peer/reports', executable('peer_reports_test', 'report/reports_test.c', dependencies: peer,
    link_args: '-Wl,--allow-multiple-definition'), suite: 'unit', protocol: 'exitcode')
endif
