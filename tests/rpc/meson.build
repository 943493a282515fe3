# SPDX-License-Identifier: Apache-2.0
if have_quic
  test('rpc/quic', executable('rpc_quic_test', 'quic_test.c',
    dependencies: [quic_fixture, tls_fixture, rpc, cmocka]), suite: 'unit', timeout: 180)
endif
if have_protobuf
  test('rpc/grpcio', find_program('grpcio_test.py'),
    args: [grpc_examples, files('../../examples/grpc/echo.proto')], suite: 'program', timeout: 180)
  test('rpc/stubs', find_program('stubs_test.sh'), suite: ['program', 'unsanitized'], timeout: 180,
    args: [protoc_gen_skein, meson.project_source_root() / 'include'])
  test('rpc/names', find_program('names_test.sh'), suite: 'program', timeout: 180,
    args: [protoc_gen_skein, meson.project_source_root() / 'include'])
  test('rpc/grpcurl', find_program('grpcurl_test.py'), args: grpc_examples[0], suite: 'soak', timeout: 180)
endif

# The well-known .proto files come with the headers of Google's library.
if not have_protobuf or not dependency('protobuf', required: false, method: 'pkg-config').found()
  subdir_done()
endif
generate_unit = [find_program('generate-unit'), protoc_plugin]
unit_deps = [rpc, protobuf_c, without_debug_info]
mirror_unit = custom_target('mirror_unit', input: 'mirror.proto', output: ['mirror_unit.c', 'mirror_unit.h'],
  command: [generate_unit, meson.current_source_dir(), 'mirror.proto', '@OUTDIR@/mirror_unit'],
  depends: protoc_gen_skein)
test('rpc/messages', find_program('messages_test.py'), suite: 'program', timeout: 180,
  args: executable('mirror', 'mirror.c', mirror_unit, dependencies: unit_deps,
    c_args: '-I' + meson.current_build_dir() / 'mirror_unit.d'))
test('rpc/corpus', find_program('corpus_test.sh'), args: protoc_gen_skein, suite: 'full', timeout: 600)

if fs.is_dir('/usr/share/grpc-proto')
  interop_unit = custom_target('interop_unit', output: ['interop_unit.c', 'interop_unit.h'],
    command: [generate_unit, '/usr/share/grpc-proto', 'grpc/testing/test.proto', '@OUTDIR@/interop_unit'],
    depends: protoc_gen_skein)
  interop_programs = []
  foreach name : ['interop_server', 'interop_client']
    interop_programs += executable(name, name + '.c', interop_unit, dependencies: unit_deps,
      c_args: '-I' + meson.current_build_dir() / 'interop_unit.d', override_options: 'optimization=0')
  endforeach
  test('rpc/interop', find_program('interop_test.py'), args: interop_programs, suite: 'full', timeout: 900)
endif
