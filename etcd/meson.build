# SPDX-License-Identifier: Apache-2.0
etcd_feature = get_option('etcd')
etcd_protoc = find_program('protoc', required: etcd_feature)
etcd_outside = [dependency('libprotobuf-c', required: etcd_feature),
  dependency('libcrypt', required: etcd_feature), gnutls, jansson]
have_etcd = have_http2 and etcd_protoc.found()
foreach needed : etcd_outside + [find_program('protoc-gen-c', required: etcd_feature)]
  have_etcd = have_etcd and needed.found()
endforeach
if not have_etcd
  subdir_done()
endif
subdir('proto')

# Without src/ in the path, only the public headers can be included.
etcd_headers = declare_dependency(include_directories: include_directories('../include', '..'),
  sources: etcd_proto_headers, dependencies: etcd_outside)
etcd_sources = files('wire/buffer.c', 'wire/errors.c', 'wire/message.c')
etcd_sources += files('wire/json_read.c', 'wire/json_write.c', 'port/gateway.c', 'port/probes.c')
etcd_lib = static_library('skein_etcd', etcd_sources, etcd_proto_sources, dependencies: etcd_headers)
etcd = declare_dependency(link_with: etcd_lib, dependencies: [etcd_headers,
  declare_dependency(dependencies: [node, rpc, store_lmdb]).partial_dependency(links: true, link_args: true)])
