# SPDX-License-Identifier: Apache-2.0
token_sources = files('token/api.c', 'token/cache.c', 'token/http.c', 'token/source.c')
if have_http2
  token_sources += files('token/rpc.c')
endif
if have_msg and sodium.found()
  token_sources += files('token/msg.c')
endif
node_lib = static_library('skein_node', 'api.c', 'backup.c', 'checks.c', 'discovery.c', 'help.c', 'keys.c',
  'machine.c', 'names.c', 'node.c', 'process.c', 'replay.c', 'replicas.c', 'runtime.c', 'monitoring/scrape.c',
  'local.c', 'monitoring/log_output.c', 'owner.c', 'service.c', 'settings.c', 'monitoring/telemetry.c',
  'copy.c', 'credentials.c', 'departure.c', 'feed.c', 'files.c', 'monitoring/latency.c', 'loading.c', 'put_back.c',
  'binding/attempts.c', 'binding/execute.c', 'binding/gateway.c', 'binding/history.c', 'binding/log.c', 'binding/machine.c',
  token_sources, 'typed/adoption.c', 'typed/call.c',
  'typed/feed.c', 'typed/keys.c', 'typed/machine.c', 'typed/message.c', 'typed/schema.c', 'typed/step.c',
  'cluster/cluster.c', 'cluster/manage.c', 'cluster/protocols.c', 'cluster/view.c',
  'ports/checks.c', 'ports/messaging' + (have_msg ? '.c' : '_off.c'), 'ports/ports.c',
  'ports/stream.c',
  'outbox/batch.c', 'outbox/courier.c', 'outbox/dispatch.c', 'outbox/figures.c', 'outbox/handlers.c',
  'binding/program.c', 'binding/sim.c', 'binding/sim_link.c',
  'binding/negotiate.c', 'binding/transaction.c', 'sim/census.c', 'sim/cluster.c', 'sim/fleet.c', 'sim/splits.c',
  'memory.c', 'sim/upgrade.c', 'understood.c', 'versions.c', 'watches.c',
  c_args: have_cluster ? ['-DSKEIN_HAVE_CLUSTER'] : [], include_directories: inc)
node = declare_dependency(link_with: node_lib,
  dependencies: [admin, partition, telemetry, config] + (have_msg ? [msg] : [])
    + (have_http2 ? [rpc] : []) + (have_cluster ? [recovery] : []))
libskein_parts += node_lib

if build_tests
  test('node/names', executable('node_names_test', 'names_test.c', dependencies: [node, cmocka]),
    suite: 'unit', protocol: 'exitcode')
  # A stuck stop never frees its plan, which a sanitizer would report.
  test('node/node', executable('node_node_test', 'node_test.c', dependencies: [node, cmocka]),
    suite: ['unit', 'unsanitized'], protocol: 'exitcode')
  test('node/scrape', executable('node_scrape_test', 'monitoring/scrape_test.c',
    dependencies: [metric_check, node, cmocka]), suite: 'unit', protocol: 'exitcode')
endif
