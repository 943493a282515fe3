# SPDX-License-Identifier: Apache-2.0
quic_test = executable('quic_test', 'main.c', 'connection_cases.c', 'limit_cases.c',
  'network_cases.c', 'pool_cases.c', 'relay_cases.c', 'stream_cases.c', quic_fixture, tls_fixture,
  stream_suite, include_directories: inc, dependencies: [sim_world, quic, cmocka])
test('quic/sim', quic_test, args: 'sim', suite: 'unit', timeout: 300)
test('quic/io_uring', quic_test, args: 'kernel', suite: 'unit', timeout: 300)
test('quic/epoll', quic_test, args: 'kernel', env: {'SKEIN_TEST_BACKEND': 'epoll'},
  suite: 'long', timeout: 300)
