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
  test('rpc/grpcurl', find_program('grpcurl_test.py'), args: grpc_examples[0], suite: 'soak', timeout: 180)
endif
