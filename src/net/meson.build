# SPDX-License-Identifier: Apache-2.0
net_lib = static_library('skein_net', 'acceptor.c', 'addr.c', 'addr_name.c', 'authorities.c',
  'pool/balancer.c', 'pool/balancer_pick.c', 'pool/breaker.c',
  'dial.c', 'dialer.c', 'dns/dns.c', 'dns/dns_cache.c', 'dns/dns_config.c', 'dns/dns_files.c', 'dns/dns_query.c', 'dns/dns_wire.c',
  'listen.c', 'listener.c', 'metrics.c', 'pool/options.c', 'pool/pool.c', 'pool/pool_conn.c', 'pool/pool_dial.c', 'pool/pool_keeper.c', 'pool/retry.c', 'socket.c',
  'guard.c', 'notify.c', 'progress.c', 'socket_stream.c',
  'stream/borrowed.c',
  'stream/pipe.c', 'stream/reader.c', 'stream/socket.c', 'stream/stream.c', 'stream/writer.c',
  include_directories: inc)
net = declare_dependency(link_with: net_lib, include_directories: inc, dependencies: core)
subdir('tls')
subdir('quic')

if build_tests
  foreach t : ['addr', 'pool/balancer', 'pool/breaker', 'listen']
    test('net/' + fs.name(t), executable('net_' + fs.name(t) + '_test', t + '_test.c', dependencies: [net, core, cmocka]),
      suite: 'unit', protocol: 'exitcode')
  endforeach
  foreach t : ['acceptor', 'dial', 'dns/dns', 'metrics', 'pool/pool', 'socket', 'socket_stream']
    net_test = executable('net_' + fs.name(t) + '_test', t + '_test.c',
      dependencies: [net_cases, net, core, cmocka])
    foreach backend : test_backends
      test('net/' + fs.name(t) + '_' + backend, net_test, env: {'SKEIN_TEST_BACKEND': backend},
        suite: 'unit', protocol: 'exitcode')
      if t == 'socket'
        test('net/multicast_' + backend, find_program('../../tests/support/isolated.sh'),
          args: [net_test, 'multicast'], env: {'SKEIN_TEST_BACKEND': backend}, suite: 'unit',
          protocol: 'exitcode')
      endif
    endforeach
  endforeach
endif
