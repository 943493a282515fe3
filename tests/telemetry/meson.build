# SPDX-License-Identifier: Apache-2.0
test('telemetry/trace', executable('telemetry_trace_test', 'trace_test.c',
    c_args: (have_http2 ? ['-DHAVE_RPC'] : []) + (have_msg ? ['-DHAVE_MSG'] : []),
    dependencies: [telemetry] + (have_http2 ? [rpc] : []) + (have_msg ? [msg] : [])),
  suite: 'unit', timeout: 120)
test('telemetry/host', executable('telemetry_host_test', 'host_test.c', dependencies: telemetry),
  suite: 'unit', timeout: 120)
test('telemetry/slowlog', find_program('slowlog_test.py'), args: skein_exe, suite: ['program', 'long'],
  timeout: 300, env: {'PYTHONDONTWRITEBYTECODE': '1'})
if have_http2 and http_zlib.found()
  test('telemetry/otlp', find_program('otlp_test.py'), args: skein_exe, timeout: 600,
    suite: ['program', 'long', 'sanitized'], env: {'PYTHONDONTWRITEBYTECODE': '1'})
endif
