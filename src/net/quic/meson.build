# SPDX-License-Identifier: Apache-2.0
# QUIC. Without the feature the functions still link, and skein_quic_open_why fails with -EOPNOTSUPP.
quic_deps = []
have_quic = have_tls
foreach name : have_tls ? ['libngtcp2', 'libngtcp2_crypto_gnutls'] : []
  quic_deps += libs[name]
  have_quic = have_quic and quic_deps[-1].found()
endforeach
if have_quic
  quic_deps += gnutls
  quic_sources = files('budget.c', 'buffer.c', 'conn.c', 'datagram.c', 'dial.c', 'endpoint.c',
    'fill.c', 'greet.c', 'handshake.c', 'ids.c', 'mtu.c', 'packet.c', 'path.c', 'pool.c',
    'receive.c', 'refusal.c', 'retire.c',
    'address_book.c', 'tunnel.c', 'punch.c', 'relay_admission.c', 'relay_channel.c',
    'relay_client.c', 'relay_server.c', 'send.c', 'shards.c', 'stream.c', 'stream_events.c')
else
  quic_deps = []
  quic_sources = files('disabled.c')
endif
quic_lib = static_library('skein_quic', quic_sources, include_directories: inc,
  dependencies: quic_deps)
quic = declare_dependency(link_with: quic_lib, dependencies: [tls, quic_deps])
libskein_parts += quic_lib
libskein_deps += quic_deps
