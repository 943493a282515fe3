# SPDX-License-Identifier: Apache-2.0
# What net's own tests try on the kernel's sockets, in virtual time.
test('net/sim', executable('net_sim_test', 'net_sim_test.c',
    '../conformance/stream_builtin.c',
    include_directories: inc, dependencies: [net_cases, stream_suite, sim_world, net, cmocka]),
  suite: 'unit', protocol: 'exitcode', timeout: 120)
test('net/link_sim', executable('net_link_sim_test', 'link_sim_test.c',
    include_directories: inc, dependencies: [sim_world, replica, net, cmocka]),
  suite: 'unit', protocol: 'exitcode')
if have_tls
  test('tls/key', executable('tls_key_test', 'key_test.c',
      dependencies: [tls_pair, stream_suite, sim_world, tls, cmocka]), suite: 'unit', protocol: 'exitcode', timeout: 120)
  test('tls/stream', executable('tls_stream_test', 'tls_stream_test.c',
      dependencies: [tls_fixture, tls_pair, stream_suite, tls, cmocka]), suite: 'unit', protocol: 'exitcode', timeout: 120)
endif
test('net/resolver', find_program('resolver_test.py'),
  args: executable('resolve', 'resolve.c', dependencies: [net, without_debug_info]),
  suite: ['program', 'long', 'unsanitized'], timeout: 300)
