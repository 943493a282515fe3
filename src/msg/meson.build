# SPDX-License-Identifier: Apache-2.0
# The program's `msg` command uses the hooks that need libsodium.
have_msg = get_option('msg').allowed() and (libraries_only or get_option('sodium').allowed())
if not have_msg
  subdir_done()
endif
msg_libraries = []
have_compression = true
foreach name : ['zlib', 'libzstd', 'liblz4', 'snappy']
  library = get_option('compression').allowed() ? libs[name] : not_found
  have_compression = have_compression and library.found()
  msg_libraries += library
endforeach
sodium = libs['libsodium']
msg_libraries += sodium

msg_sources = files(
  'api/endpoint.c',
  'pattern/backlog.c',
  'pattern/balance.c',
  'pattern/conflate.c',
  'pattern/fetch.c',
  'pattern/gather.c',
  'pattern/held.c',
  'pattern/last_value.c',
  'pattern/leftover.c',
  'pattern/publish.c',
  'pattern/raw.c',
  'pattern/xpub_xsub.c',
  'pattern/reply.c',
  'pattern/request.c',
  'pattern/router.c',
  'pattern/source.c',
  'pattern/subscribe.c',
  'pattern/worker.c',
  'topic/topic.c',
  'peer/control.c',
  'peer/handshake.c',
  'peer/neighbour.c',
  'peer/peer.c',
  'peer/reader.c',
  'peer/refusal.c',
  'peer/stall.c',
  'peer/target.c',
  'peer/watch.c',
  'peer/writer.c',
  'api/linger.c',
  'api/proxy.c',
  'queue/buffer.c',
  'queue/send_queue.c',
  'queue/spare.c',
  'queue/store.c',
  'api/recv.c',
  'api/send.c',
  'api/serve.c',
  'api/socket.c',
  'stats.c', 'story.c', 'codec/error.c', 'codec/trace.c',
  'transport/address.c',
  'transport/builtin.c',
  'transport/fork.c',
  'transport/inproc.c',
  'transport/inproc_link.c',
  'transport/ip.c',
  'transport/quic.c',
  'transport/socket.c',
  'transport/tls.c',
  have_compression ? 'codec/compress.c' : 'codec/compress_off.c',
  'wire/native.c',
  'wire/sp.c',
  'wire/zmtp.c',
  'wire/zmtp_greet.c',
  'wire/zmtp_handshake.c',
)
if sodium.found()
  msg_sources += files('auth/challenge.c', 'auth/curve_keys.c', 'auth/token.c', 'codec/curve.c',
    'wire/curve_handshake.c')
else
  msg_sources += files('wire/curve_off.c')
endif
msg_sources += files(
  'thread/background.c', 'thread/calls.c', 'thread/condition.c', 'thread/exit.c', 'thread/handoff.c',
  'thread/inbox.c', 'thread/job.c', 'thread/mailbox.c', 'thread/outbox.c', 'thread/poll.c',
  'thread/proxy.c', 'thread/request.c', 'thread/socket.c', 'thread/subscribe.c')
msg_lib = static_library('skein_msg', msg_sources, include_directories: inc,
  dependencies: msg_libraries)
msg_ws_lib = static_library('skein_msg_ws', 'transport/ws.c', include_directories: inc)
msg = declare_dependency(link_with: [msg_lib, msg_ws_lib], include_directories: inc,
  dependencies: [http, net, tls, quic, msg_libraries])
libskein_parts += [msg_lib, msg_ws_lib]
libskein_deps += msg_libraries

if build_tests
  foreach t : [
      'topic/topic',
      'pattern/gather',
      'codec/compress',
      'wire/zmtp_handshake',
    ]
    test('msg/' + fs.name(t), executable('msg_' + fs.name(t) + '_test', t + '_test.c',
      dependencies: [msg, cmocka]), suite: 'unit', protocol: 'exitcode', timeout: 120)
  endforeach
  test('msg/publish', executable('msg_publish_test', 'pattern/publish_test.c',
    dependencies: [msg, cmocka]), suite: 'unit', protocol: 'exitcode', timeout: 120)
  test('msg/inproc', executable('msg_inproc_test', 'transport/inproc_test.c',
    dependencies: [msg, cmocka]), suite: ['unit', 'threads'], protocol: 'exitcode', timeout: 120)
  foreach t : ['pattern/feed', 'pattern/leftover', 'pattern/pool', 'pattern/router',
      'pattern/balance', 'peer/refusal', 'peer/throttle', 'api/proxy', 'api/serve', 'transport/address']
    test('msg/' + fs.name(t), executable('msg_' + fs.name(t) + '_test', t + '_test.c',
      dependencies: [msg, cmocka]), suite: 'unit', protocol: 'exitcode', timeout: 120)
  endforeach
  foreach t : ['pattern/pattern', 'peer/loss', 'api/socket', 'wire/native']
    msg_test = executable('msg_' + fs.name(t) + '_test', t + '_test.c', dependencies: [msg, cmocka])
    foreach backend : test_backends
      test('msg/' + fs.name(t) + '_' + backend, msg_test, env: {'SKEIN_TEST_BACKEND': backend},
        suite: 'unit', protocol: 'exitcode', timeout: 120)
    endforeach
  endforeach
endif
