# SPDX-License-Identifier: Apache-2.0
# The program. The executable itself is made in the root, so that it lands in build/skein.
app_flag_sources = files('flags.c', 'serve_access.c', 'serve_admin.c', 'serve_config.c', 'serve_keys.c', 'serve_names.c')
app_flag_sources += files('serve_cluster_check.c')
app_sources = app_flag_sources + files(
  'cmd_check_history.c',
  'cluster_init.c',
  'cluster_invite.c',
  'cluster_recover.c', 'cluster_replicas.c', 'cluster_show.c', 'cluster_transfer.c', 'cmd_client.c', 'cmd_cluster.c', 'cmd_dev.c', 'cmd_iotune.c', 'cmd_log.c', 'cmd_metrics.c', 'cmd_serve.c', 'cmd_sim.c', 'cmd_snapshot.c', 'snapshot_load.c', 'snapshot_rdb.c', 'cmd_status.c', 'cmd_version.c', 'dev_log.c', 'json.c',
  'dev_node.c', 'dev_screen.c', 'dev_status.c', 'main.c', 'notify.c', 'nodes.c', 'output.c', 'tell.c', 'world.c')
app_sources += files('cmd_key.c', 'nodes_access.c')
app_sources += files('cluster_map.c', 'cluster_rebalance.c')
app_sources += files('cmd_relay.c', 'snapshot_fit.c')
app_sources += files('log_check.c')
app_sources += files('serve_resources.c')
app_sources += files('cmd_completion.c', 'cmd_config.c')
app_version = vcs_tag(command: ['git', 'rev-parse', '--short=12', 'HEAD'],
  input: 'version.h.in', output: 'version.h', fallback: 'unknown revision')
app_args = ['-DSKEIN_VERSION="@0@"'.format(meson.project_version())]
app_dependencies = [kv, replica, sim, linear]
app_dependencies += quic
app_dependencies += telemetry

app_sources += files('kit/bench.c', 'kit/chaos.c', 'kit/chaos_cluster.c', 'kit/chaos_counters.c',
  'kit/chaos_history.c', 'kit/chaos_repair.c', 'kit/kit.c', 'kit/netem.c', 'kit/netem_control.c')
app_dependencies += testkit

if jansson.found()
  app_sources += files('manage/call.c', 'manage/cmd_api.c', 'manage/cmd_events.c',
    'manage/cmd_top.c', 'manage/translate.c')
  app_args += '-DSKEIN_HAVE_ADMIN'
else
  app_sources += files('manage/off.c')
endif
app_sources += files('serve_cluster.c')
if have_cluster
  app_args += '-DSKEIN_HAVE_CLUSTER'
  app_dependencies += recovery
endif

if have_redis
  app_sources += files('follow/apply.c', 'follow/cmd_follow.c', 'follow/compare.c',
    'follow/cut_over.c', 'follow/feed.c', 'follow/source.c', 'follow/sync.c', 'follow/target.c',
    'follow/value.c')
  app_args += '-DSKEIN_HAVE_FOLLOW'
  app_dependencies += db
endif

if have_msg
  app_sources += files('msg/bench.c', 'msg/cmd_msg.c', 'msg/connect.c', 'msg/modes.c',
    'msg/options.c', 'msg/secure.c', 'msg/text.c')
  app_args += '-DSKEIN_HAVE_MSG'
  app_dependencies += msg
endif

# kv_node_options_init lies beside the whole node, so the test links what the program links.
if build_tests
  test('app/flags', executable('app_flags_test', app_flag_sources, 'flags_test.c',
    dependencies: [kv, replica, cmocka]), suite: 'unit', protocol: 'exitcode')
  test('app/serve_names', executable('app_serve_names_test', 'serve_names.c', 'serve_names_test.c',
    dependencies: [kv, replica, cmocka]), suite: 'unit', protocol: 'exitcode')
  test('app/tell', executable('app_tell_test', 'tell.c', 'tell_test.c',
    include_directories: inc, dependencies: cmocka), suite: 'unit', protocol: 'exitcode')
endif
