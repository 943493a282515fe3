# SPDX-License-Identifier: Apache-2.0
# HTTP/1.1 needs no outside library and is always built, because the metrics port uses it.
nghttp2 = libs['libnghttp2']
jansson = get_option('json').allowed() ? libs['jansson'] : not_found
http_zlib = get_option('gzip').allowed() ? libs['zlib'] : not_found
have_http2 = nghttp2.found()

http_sources = files('body.c', 'buffer.c', 'exchange.c', 'fields.c', 'gzip.c', 'io.c', 'json.c',
  'status.c', 'story.c', 'text.c', 'trace.c', 'url.c',
  'front/blocks.c', 'front/front.c', 'h1/call.c', 'h1/input.c', 'h1/output.c', 'h1/parse.c', 'h1/probe.c', 'h1/serve.c',
  'server/listen.c', 'server/main.c', 'server/observe.c', 'server/reply.c', 'server/router.c',
  'server/server.c', 'server/auth.c', 'server/limiter.c', 'server/negotiate.c',
  'server/reload.c', 'h1/repair.c', 'client/client.c', 'client/fetch.c', 'client/origin.c',
  'client/proxy.c', 'client/resend.c', 'client/resolve.c', 'client/sessions.c')
http_sources += files('ws/conn.c', 'ws/decoder.c', 'ws/deflate.c', 'ws/extension.c', 'ws/frame.c',
  'ws/group.c', 'ws/handshake.c', 'ws/leave.c', 'ws/read_ahead.c', 'ws/send.c', 'ws/stream.c')
http_sources += files('front/file_facts.c', 'files/copy.c', 'files/lookup.c', 'files/send.c', 'server/media_type.c', 'proxy/head.c',
  'proxy/pass.c', 'proxy/proxy.c', 'proxy/tunnel.c', 'proxy/watch.c', 'h1/splice.c',
  'client/events.c', 'client/verdict.c')
http_sources += files('form/cookie.c', 'form/multipart.c', 'form/multipart_write.c',
  'form/remote.c', 'form/values.c')
http_sources += files('blame.c', 'front/clients.c', 'server/value.c')
http_sources += files('dashboard/dashboard.c', 'form/save.c', 'server/hooks.c', 'server/probes.c',
  'server/events.c', 'server/park.c')
http_sources += custom_target('dashboard-assets', output: 'dashboard_assets.h', capture: true,
  input: ['dashboard/service.html', 'dashboard/service.js', 'dashboard/dashboard.css',
    'dashboard/view.js', 'dashboard/icon.svg'],
  command: [find_program('../../tools/embed'), '@INPUT@'])
http_args = libraries_only ? ['-DWITHOUT_TELEMETRY'] : []
if have_http2
  http_sources += files('h2/events.c', 'h2/keepalive.c', 'h2/ping.c', 'h2/session.c', 'h2/stream.c',
    'h2/validate.c',
                        'h2/window.c', 'h2/field.c', 'h2/flood.c', 'h2/stalls.c')
else
  http_sources += files('h2/off.c')
endif
http_sources += files('server/json_reply.c', 'server/struct.c')
http_json_dump = files('json_dump.c')
if jansson.found()
  http_sources += http_json_dump
  http_args += '-DHAVE_JANSSON'
endif
if http_zlib.found()
  http_args += '-DHAVE_ZLIB'
endif

http_deps = [nghttp2, jansson, http_zlib]
http_lib = static_library('skein_http', http_sources, c_args: http_args, include_directories: inc,
  dependencies: http_deps)
http = declare_dependency(link_with: http_lib, include_directories: inc,
  dependencies: [tls, net, core, obs, compress] + http_deps)
libskein_parts += http_lib
libskein_deps += http_deps
