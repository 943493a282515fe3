# SPDX-License-Identifier: Apache-2.0
install_data('echo.proto', 'grpc_client.c', 'grpc_server.c',
  install_dir: get_option('datadir') / 'doc/skein/examples/grpc')
protoc = find_program('protoc', required: false)
protobuf_c = dependency('libprotobuf-c', required: false)
have_protobuf = protoc.found() and protobuf_c.found() and find_program('protoc-gen-c', required: false).found()
if have_protobuf
  echo_stubs = custom_target('echo_stubs', input: 'echo.proto',
    output: ['echo.pb-c.c', 'echo.pb-c.h', 'echo.skein.c', 'echo.skein.h'], depends: protoc_gen_skein,
    command: [protoc, '--plugin=' + protoc_plugin, '--skein_opt=messages',
      '--skein_out=@OUTDIR@', '-I@CURRENT_SOURCE_DIR@', '@INPUT@'])
  grpc_examples = []
  foreach e : ['grpc_server', 'grpc_client']
    grpc_examples += executable(e, e + '.c', echo_stubs, kwargs: example,
      dependencies: [rpc, protobuf_c])
  endforeach
endif
