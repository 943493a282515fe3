# SPDX-License-Identifier: Apache-2.0
# The program always has the API. Without the `json` feature, only the library lacks it.
admin_json = libs['jansson']
admin_role_sources = files('access.c', 'access_log.c', 'role.c', 'root.c', 'root_file.c',
  'root_follow.c', 'root_news.c', 'schema.c', 'settings.c')
admin_sources = admin_role_sources + files(
  'admin.c', 'arguments.c', 'audit.c', 'call.c', 'crashes.c', 'credentials.c', 'events.c',
  'relays.c', 'restored.c',
  'footprint.c',
  'forward.c', 'json.c', 'openapi.c', 'operations.c', 'peers.c', 'places.c', 'report.c', 'rights.c',
  'status.c', 'watch.c', 'work.c', 'handlers/op_access.c', 'handlers/op_history.c',
  'handlers/op_entries.c', 'handlers/op_insight.c', 'handlers/op_members.c', 'handlers/op_node.c',
  'handlers/op_partitions.c', 'handlers/op_outbox.c', 'handlers/op_rows.c', 'handlers/op_settings.c', 'handlers/op_storage.c', 'health/health.c',
  'health/health_backup.c', 'health/health_discovery.c', 'health/health_groups.c',
  'health/health_history.c', 'health/health_nodes.c', 'health/health_shipping.c',
  'fingerprints.c', 'health/replaced.c',
  'health/storage_risk.c', 'transport/client.c', 'transport/command.c', 'transport/command_text.c',
  'transport/command_words.c', 'transport/http.c', 'transport/http_origin.c',
  'transport/http_stream.c', 'transport/quic.c', 'verify/verify.c', 'verify/verify_compare.c',
  'verify/verify_record.c', 'verify/verify_report.c', 'verify/verify_rounds.c')
admin_sources += files('health/health_access.c')
admin_sources += files('health/health_joining.c', 'health/health_zones.c', 'transport/library.c')
admin_sources += custom_target('admin-assets', output: 'assets.h', capture: true,
  input: ['dashboard/index.html', 'dashboard/dashboard.js', 'dashboard/api.js', 'dashboard/keys.js',
    'dashboard/login.js', 'dashboard/overview.js'],
  command: [find_program('../../../tools/embed'), '@INPUT@'])
if not jansson.found()
  admin_sources += http_json_dump
endif
admin_lib = static_library('skein_admin', admin_sources, include_directories: inc,
  dependencies: admin_json)
admin = declare_dependency(link_with: admin_lib, include_directories: inc,
  dependencies: [replica, partition, history, http, config, admin_json])
if jansson.found()
  libskein_parts += admin_lib
else
  libskein_parts += static_library('skein_admin_off', admin_role_sources, 'off.c',
    include_directories: inc)
endif

if build_tests and jansson.found()
  test('cluster/admin', executable('admin_test', 'admin_test.c', dependencies: [admin, cmocka]),
    suite: 'unit', timeout: 180)
  foreach path : ['access', 'transport/command', 'verify/verify']
    name = fs.name(path)
    test('cluster/admin_' + name, executable('admin_' + name + '_test', path + '_test.c',
      dependencies: [admin, cmocka]), suite: 'unit', protocol: 'exitcode')
  endforeach
endif
