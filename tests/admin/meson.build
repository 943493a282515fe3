# SPDX-License-Identifier: Apache-2.0
if not (jansson.found() and have_quic)
  subdir_done()
endif
admin_api_test = find_program('api_test.py')
test('admin/node', admin_api_test, args: [skein_exe, 'node', 'guarded'], suite: 'program',
  timeout: 300)
test('admin/insight', find_program('insight_test.py'),
  args: [skein_exe, 'open', 'guarded', 'standbys'], suite: ['program', 'long'], timeout: 600)
acl_test = find_program('acl_test.py')
test('admin/acl', acl_test, args: [skein_exe, 'confined', 'audited', 'locked_out'],
  suite: ['program', 'long', 'sanitized'], timeout: 600)
test('admin/acl_cluster', acl_test, args: [skein_exe, 'everywhere'], suite: ['program', 'full'], timeout: 600)
test('admin/acl_redis', acl_test, args: [skein_exe, 'like_redis'], suite: 'program', timeout: 300)
test('admin/roles', find_program('roles_test.py'), args: skein_exe, suite: ['program', 'long'],
  timeout: 600)
foreach case : ['denials', 'permissions']
  test('admin/rights_' + case, find_program('rights_test.py'), args: [skein_exe, case],
    suite: ['program', case == 'permissions' ? 'long' : 'full'], timeout: 600)
endforeach
foreach case : ['defaults', 'tools', 'lost_requests']
  test('admin/messages_' + case, find_program('messages_test.py'), args: [skein_exe, case],
    suite: case == 'defaults' ? 'program' : ['program', 'full'], timeout: 600)
endforeach
test('admin/cluster', admin_api_test, args: [skein_exe, 'cluster', 'witness'],
  suite: ['program', 'long'], timeout: 600)
admin_paths_test = find_program('paths_test.py')
test('admin/paths', admin_paths_test, args: [skein_exe, 'rows'], suite: 'program', timeout: 300)
test('admin/actions', admin_paths_test, args: [skein_exe, 'replies', 'actions'],
  suite: ['program', 'full'], timeout: 600)
test('admin/service', admin_paths_test, args: [skein_exe, 'service'], depends: job_queue,
  env: {'SERVICE': job_queue.full_path()}, suite: ['program', 'long'], timeout: 600)
test('admin/schemathesis', find_program('schema_test.py'), args: skein_exe, suite: 'soak',
  timeout: 1800)
test('admin/browser', find_program('browser_test.py'), args: skein_exe, depends: job_queue,
  env: {'SERVICE': job_queue.full_path()}, suite: 'soak', timeout: 600)
browser_troubles = find_program('browser_troubles_test.py')
test('admin/browser_users', browser_troubles, suite: ['program', 'long'], timeout: 600,
  args: [skein_exe, 'chromium', 'a_change_of_user_leaves_nothing', 'the_page_can_be_read'])
test('admin/browser_networks', browser_troubles, suite: ['program', 'full'], timeout: 600,
  args: [skein_exe, 'chromium', 'https_through_a_reverse_proxy', 'a_cut_off_node_advises_no_recovery',
    'the_page_follows_when_the_browser_is_cut_off', 'a_paused_node_blames_itself',
    'a_search_names_the_missing_partitions', 'the_lag_is_that_of_all_replicas'])
foreach browser : ['chromium', 'firefox']
  test('admin/browser_troubles_' + browser, browser_troubles,
    args: [skein_exe, browser], suite: 'soak', timeout: 900)
endforeach
foreach case : ['certificates', 'http_servers', 'users', 'logins', 'audits']
  test('admin/credentials_' + case, find_program('credentials_test.py'),
    args: [skein_exe, http_examples['http_server'], case], suite: ['program', case in ['certificates', 'users'] ? 'long' : 'full'], timeout: 600)
endforeach
test('admin/patience', find_program('patience_test.py'), args: skein_exe, suite: 'program',
  timeout: 300)
any_node_test = find_program('any_node_test.py')
foreach kind : ['follower', 'witness', 'data_node']
  foreach path : ['resp', 'http', 'quic']
    test('admin/through_@0@_@1@'.format(kind, path), any_node_test, args: [skein_exe, kind, path],
      suite: ['program', 'full'], timeout: 900)
  endforeach
endforeach
foreach case : ['groups', 'logins', 'lost_leader']
  test('admin/through_' + case, any_node_test, args: [skein_exe, case], suite: ['program', 'full'],
    timeout: 600)
endforeach
