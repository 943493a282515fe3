# SPDX-License-Identifier: Apache-2.0
# The program always has the API. Without the `json` feature, only the library lacks it.
admin_json = libs['jansson']
admin_role_sources = files('access.c', 'access_log.c', 'role.c', 'root.c', 'settings.c')
admin_sources = admin_role_sources + files('admin.c', 'arguments.c', 'audit.c', 'call.c',
  'client.c', 'command.c', 'command_text.c', 'command_words.c', 'crashes.c', 'credentials.c', 'events.c',
  'forward.c', 'health.c', 'health_backup.c', 'health_history.c', 'health_shipping.c', 'places.c',
  'health_discovery.c',
  'health_groups.c', 'health_nodes.c',
  'http.c', 'http_origin.c', 'http_stream.c', 'json.c', 'op_access.c', 'op_history.c', 'op_insight.c', 'op_members.c',
  'op_node.c', 'op_partitions.c', 'op_settings.c', 'op_storage.c',
  'openapi.c', 'operations.c', 'peers.c',
  '../compat/admin/forward.c', '../compat/admin/reports.c', 'quic.c', 'report.c', 'rights.c', 'status.c',
  'storage_risk.c', 'verify.c', 'verify_compare.c', 'verify_record.c', 'verify_report.c', 'watch.c', 'work.c')
admin_sources += custom_target('admin-assets', output: 'assets.h', capture: true,
  input: ['dashboard/index.html', 'dashboard/dashboard.css', 'dashboard/dashboard.js',
    'dashboard/keys.js', 'dashboard/view.js', 'dashboard/icon.svg'],
  command: [find_program('../../../tools/embed'), '@INPUT@'])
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
  foreach name : ['access', 'command', 'verify']
    test('cluster/admin_' + name, executable('admin_' + name + '_test', name + '_test.c',
      dependencies: [admin, cmocka]), suite: 'unit', protocol: 'exitcode')
  endforeach
endif
