# SPDX-License-Identifier: Apache-2.0
etcd_feature = get_option('etcd')
etcd_protoc = find_program('protoc', required: etcd_feature)
etcd_outside = [libs['libprotobuf-c'], libs['libcrypt'], gnutls, jansson]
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
etcd_sources = files(
  'wire/buffer.c', 'wire/errors.c', 'wire/json_read.c', 'wire/json_write.c', 'wire/message.c',
  'wire/pool.c', 'state/cost.c', 'api/memory.c',
  'state/access.c', 'state/history.c', 'state/lease.c', 'state/machine.c', 'state/range.c',
  'state/members.c', 'state/store.c', 'state/txn.c', 'state/upkeep.c', 'state/users.c',
  'api/auth.c', 'api/call.c', 'api/candidates.c',
  'api/election.c', 'api/inbox.c', 'api/interests.c', 'api/kv.c',
  'api/lease_clock.c', 'api/stalls.c', 'api/waits.c', 'api/index.c', 'api/lag.c', 'api/members.c', 'api/metrics.c',
  'api/lease.c', 'api/maintenance.c', 'api/methods.c', 'api/pages.c', 'api/server.c',
  'api/slices.c', 'api/snapshot.c', 'api/ticker.c', 'api/token.c', 'api/validate.c', 'api/watch.c',
  'port/gateway.c', 'port/port.c', 'port/probes.c',
  'service/service.c',
)
etcd_lib = static_library('skein_etcd', etcd_sources, etcd_proto_sources, c_args: program_args,
  dependencies: etcd_headers)
etcd = declare_dependency(link_with: etcd_lib, dependencies: [etcd_headers,
  declare_dependency(dependencies: [node, rpc, table_lmdb]).partial_dependency(links: true, link_args: true)])
subdir('sim')
skein_etcd_exe = executable('skein-etcd', 'program/dev.c', 'program/import.c', 'program/main.c',
  'program/import_users.c', 'program/remote.c', dependencies: etcd_sim, install: true)

if build_tests
  subdir('tests')
endif
