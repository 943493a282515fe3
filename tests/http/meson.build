# SPDX-License-Identifier: Apache-2.0
http_fixture = static_library('http_fixture', 'fixture.c',
  c_args: have_tls ? ['-DHAVE_TLS'] : [], dependencies: [have_tls ? tls_fixture : [], http, sim])
http_test_programs = []
foreach t : ['exchange', 'wire', 'middleware', 'files', 'form', 'client', 'failover', 'keepalive']
  http_test_programs += executable('http_' + t + '_test', t + '_test.c', c_args: http_args,
    link_with: http_fixture, dependencies: [without_debug_info, http, sim])
  test('http/' + t, http_test_programs[-1], suite: 'unit', timeout: 300)
endforeach
test('http/reverse_proxy', executable('http_reverse_proxy_test', 'reverse_proxy_test.c',
  link_with: http_fixture, dependencies: [without_debug_info, http, sim]), suite: 'unit', timeout: 300)
foreach t : ['sharing', 'forwarding']
  test('http/' + t, executable('http_' + t + '_test', t + '_test.c', link_with: http_fixture,
    dependencies: [without_debug_info, http, sim]), suite: 'unit', timeout: 300)
endforeach
test('http/beside_nginx', find_program('beside_nginx_test.py'),
  args: executable('http_gateway', 'gateway.c',
    dependencies: [without_debug_info, http]), suite: ['program', 'long'],
  timeout: 300)

if have_http2
  test('http/newest_nghttp2', bash, args: [files('newest_nghttp2_test.sh'), http_test_programs],
    suite: ['program', 'full'], timeout: 900)
  test('http/h2spec', bash, args: [files('h2spec_test.sh'), http_examples['http_server']],
    suite: ['program', 'soak'], timeout: 1200)
endif

test('http/main', find_program('main_test.py'),
  args: executable('http_hooks', 'hooks.c', c_args: have_http2 ? ['-DHAVE_RPC'] : [],
    dependencies: [without_debug_info, telemetry, config, have_http2 ? rpc : []]),
  suite: 'program', timeout: 300)
foreach kind, row : {'sqlite': ['sqlite', []], 'postgres': ['postgres', ['long']],
    'browser': ['sqlite', ['soak']]}
  if row[0] in db_drivers
    test('http/drop_' + kind, find_program('drop_test.py'), args: [example_drop, kind],
      suite: ['program'] + row[1], timeout: 300)
  endif
endforeach

if have_http2 and have_tls
  http_fetch = executable('http_fetch', 'fetch.c', dependencies: [without_debug_info, http])
  foreach part, suites : {'curl': [], 'nginx': [], 'proxy': [], 'renewal': [],
      'idle': ['unsanitized']}
    test('http/' + part, find_program('peers_test.py'),
      args: [part, meson.project_build_root() / 'examples', http_fetch, make_certificates],
      depends: [http_examples['http_hello'], http_examples['http_server'], http_examples['http_proxy']],
      suite: ['program'] + suites, timeout: 300)
  endforeach
  test('http/nginx_reload', find_program('reload_test.py'),
    args: [executable('http_traffic', 'traffic.c',
      dependencies: [without_debug_info, rpc]), make_certificates, skein_exe],
    suite: ['program', 'full', 'sanitized'], timeout: 900)
endif

test('http/request', executable('http_request_test', 'request_test.c',
    c_args: http_args + db_args + (have_http2 ? ['-DHAVE_RPC'] : []) + (have_redis ? ['-DHAVE_REDIS'] : []),
    link_with: http_fixture, dependencies: [without_debug_info, have_http2 ? rpc : http, db, sim]),
  suite: 'unit', timeout: 300)
