# SPDX-License-Identifier: Apache-2.0
# TLS and passwords on real ports, with other programs as peers.
tls_test_env = {'PYTHONDONTWRITEBYTECODE': '1'}
test('tls/access', find_program('access_test.py'), args: [skein_exe, make_certificates],
  env: tls_test_env, suite: 'program', timeout: 300)
test('tls/reload', find_program('access_test.py'), args: [skein_exe, make_certificates, 'reload'],
  env: tls_test_env, suite: ['program', 'long', 'sanitized'], timeout: 300)
test('tls/migration', find_program('migration_test.py'), args: [skein_exe, make_certificates],
  env: tls_test_env, suite: ['program', 'long', 'sanitized'], timeout: 300)
test('tls/stall', find_program('stall_test.py'), args: [skein_exe, make_certificates],
  env: tls_test_env, suite: ['program', 'full', 'unsanitized'], timeout: 300)
test('tls/examples', find_program('examples_test.py'),
  args: [skein_exe, make_certificates, example_tls], env: tls_test_env, suite: 'program',
  timeout: 300)
foreach peer : have_msg ? ['tool', 'nng', 'msg-rs'] : []
  test('tls/msg_' + peer, find_program('msg_test.py'), args: [skein_exe, make_certificates, peer],
    env: tls_test_env, suite: ['program'] + (peer == 'msg-rs' ? ['soak'] : []), timeout: 300)
endforeach
