# SPDX-License-Identifier: Apache-2.0
if not (jansson.found() and have_quic)
  subdir_done()
endif
admin_api_test = find_program('api_test.py')
test('admin/node', admin_api_test, args: [skein_exe, 'node', 'guarded'], suite: 'program',
  timeout: 300)
test('admin/roles', find_program('roles_test.py'), args: skein_exe, suite: ['program', 'long'],
  timeout: 600)
test('admin/cluster', admin_api_test, args: [skein_exe, 'cluster', 'witness'],
  suite: ['program', 'long'], timeout: 600)
test('admin/schemathesis', find_program('schema_test.py'), args: skein_exe, suite: 'soak',
  timeout: 1800)
test('admin/browser', find_program('browser_test.py'), args: skein_exe, suite: 'soak', timeout: 600)
foreach case : ['certificates', 'http_servers', 'users', 'logins', 'audits']
  test('admin/credentials_' + case, find_program('credentials_test.py'),
    args: [skein_exe, http_examples['http_server'], case], suite: ['program', 'long'], timeout: 600)
endforeach
