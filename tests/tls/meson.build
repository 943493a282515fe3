# SPDX-License-Identifier: Apache-2.0
# TLS and passwords on real ports, with other programs as peers.
tls_test_env = {'PYTHONDONTWRITEBYTECODE': '1'}
test('tls/access', find_program('access_test.py'), args: [skein_exe, make_certificates],
  env: tls_test_env, suite: 'program', timeout: 300)
test('tls/stall', find_program('stall_test.py'), args: [skein_exe, make_certificates],
  env: tls_test_env, suite: ['program', 'long', 'unsanitized'], timeout: 300)
test('tls/examples', find_program('examples_test.py'),
  args: [skein_exe, make_certificates, example_tls], env: tls_test_env, suite: 'program',
  timeout: 300)
