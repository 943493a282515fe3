# SPDX-License-Identifier: Apache-2.0
etcd_proto_sources = []
etcd_proto_headers = []
foreach name : ['auth', 'election', 'header', 'import', 'kv', 'lease', 'lock', 'maintenance', 'pair',
    'permission', 'stored', 'watch']
  generated = custom_target(name + '_proto', input: name + '.proto',
    output: [name + '.pb-c.c', name + '.pb-c.h'],
    command: [etcd_protoc, '--c_out=@BUILD_ROOT@', '-I@SOURCE_ROOT@', '@INPUT@'])
  etcd_proto_sources += generated[0]
  etcd_proto_headers += generated[1]
endforeach
