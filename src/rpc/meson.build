# SPDX-License-Identifier: Apache-2.0
# gRPC needs HTTP/2 and no library of its own: only generated code calls protobuf-c.
if not have_http2
  subdir_done()
endif
rpc_lib = static_library('skein_rpc', 'call.c', 'client.c', 'codec.c', 'gzip.c', 'health.c',
  'metrics.c',
  'protobuf.c', 'quic.c', 'reflection.c', 'request.c', 'serve.c', 'server.c', 'text.c',
  'codec_protobuf.c', jansson.found() ? ['codec_json.c'] : [],
  c_args: http_args, include_directories: inc, dependencies: http_deps)
rpc = declare_dependency(link_with: rpc_lib, dependencies: [http, quic])
libskein_parts += rpc_lib

protoc_gen_skein = executable('protoc-gen-skein', 'generator/adjust.c', 'generator/main.c',
  'generator/messages.c', 'generator/names.c', 'generator/output.c', 'generator/stubs.c',
  'generator/types.c', 'protobuf.c', dependencies: base,
  install: not meson.is_subproject(), build_by_default: not meson.is_subproject())
meson.override_find_program('protoc-gen-skein', protoc_gen_skein)
# protoc starts the generator itself, so a cross file names a script that runs it in an emulator.
protoc_plugin = meson.get_external_property('protoc_plugin', protoc_gen_skein.full_path())

if build_tests
  test('rpc/calls', executable('rpc_test', 'rpc_test.c', c_args: http_args,
    dependencies: [rpc, cmocka]), suite: 'unit', timeout: 180)
endif
