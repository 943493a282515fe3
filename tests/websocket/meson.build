# SPDX-License-Identifier: Apache-2.0
foreach t, source : {'conn': 'conn_test.c', 'decoder': '../../src/http/ws/decoder_test.c'}
  test('websocket/' + t, executable('websocket_' + t + '_test', source,
    dependencies: [stream_suite, http, cmocka]), suite: 'unit', timeout: 180)
endforeach
websocket_direct_test = executable('websocket_direct_test', 'direct_test.c', dependencies: [http, cmocka])
foreach backend : test_backends
  test('websocket/direct_' + backend, websocket_direct_test, env: {'SKEIN_TEST_BACKEND': backend},
    suite: 'unit', timeout: 180)
endforeach
websocket_client = executable('websocket_client', 'client.c', dependencies: http)
test('websocket/websockets', find_program('websockets_test.py'), suite: 'program', timeout: 180,
  args: [http_examples['http_server'], http_examples['websocket_chat'], websocket_client, have_tls ? [make_certificates] : []])
test('websocket/browser', find_program('browser_test.py'), args: http_examples['websocket_chat'],
  suite: 'soak', timeout: 300)
test('websocket/autobahn', find_program('autobahn_test.py'), args: http_examples['http_server'],
  suite: 'soak', timeout: 3600)
