# SPDX-License-Identifier: Apache-2.0
# The program. The executable itself is made in the root, so that it lands in build/skein.
app_flag_sources = files('flags.c', 'help.c', 'serve/command.c')
app_sources = app_flag_sources + files('serve/cmd_serve.c', 'serve/resources.c')

app_sources += files('json.c', 'main.c', 'output.c', 'progress.c', 'world.c')
app_sources += files('client/cmd_client.c', 'client/cmd_metrics.c', 'client/nodes.c',
  'client/nodes_access.c', 'client/context.c', 'client/tour.c')
app_sources += files('cluster/names.c', 'cluster/restart.c', 'cluster/restart_check.c',
  'cluster/directory.c', 'cluster/rebuild.c', 'cluster/rebuild_plan.c', 'cluster/rebuild_site.c',
  'cluster/rebuild_access.c', 'cluster/rebuild_backup.c', 'cluster/rebuild_cluster.c',
  'cluster/rebuild_etcd.c', 'cluster/spare.c')
app_sources += files('setup/folder/folder.c', 'setup/folder/lines.c', 'setup/folder/sync.c', 'setup/folder/check.c',
  'setup/folder/login.c', 'setup/folder/record.c', 'setup/folder/remote.c', 'setup/folder/revision.c', 'setup/folder/served.c', 'setup/folder/backups.c')
app_sources += files('cluster/ask.c', 'cluster/cmd_cluster.c', 'cluster/cmd_status.c',
  'cluster/fatal.c', 'cluster/init.c', 'cluster/invite.c', 'cluster/members.c',
  'cluster/map.c', 'cluster/rebalance.c', 'cluster/recover.c', 'cluster/recover_all.c',
  'cluster/replicas.c', 'cluster/settings.c', 'cluster/show.c', 'cluster/tell.c', 'cluster/transfer.c',
  'cluster/referral.c', 'cluster/verify.c')
app_sources += files('backup/bucket/age.c', 'backup/bucket/cluster.c', 'backup/bucket/cmd_backup.c', 'backup/bucket/fetch.c',
  'backup/bucket/folder.c', 'backup/bucket/nightly.c', 'backup/bucket/remote.c', 'backup/bucket/tool.c', 'backup/bucket/guard.c',
  'backup/bucket/restore.c', 'backup/bucket/settings.c', 'backup/bucket/work.c', 'backup/history/cmd_undo.c', 'backup/history/left_out.c',
  'backup/history/places.c')
app_sources += files('dev/cmd_dev.c', 'dev/log.c', 'dev/node.c', 'dev/screen.c', 'dev/status.c')
app_sources += files('backup/history/cmd_history.c', 'backup/history/bursts.c', 'backup/history/companions.c', 'backup/history/damage.c',
  'backup/history/list.c', 'backup/history/save.c', 'backup/history/selection.c',
  'backup/history/source.c', 'backup/history/suspect.c', 'backup/history/typed.c',
  'backup/history/writes.c')
app_sources += files('log/check.c', 'log/cmd_log.c')
app_sources += files('manage/call.c', 'manage/cmd_api.c', 'manage/cmd_events.c', 'manage/cmd_rows.c', 'manage/cmd_top.c',
  'manage/cmd_outbox.c', 'manage/data.c', 'manage/patience.c', 'manage/resp.c', 'manage/wait.c')
app_sources += files('relay/cmd_relay.c')
app_sources += files('local/cmd_completion.c', 'local/cmd_config.c', 'local/cmd_iotune.c',
  'local/cmd_key.c', 'local/cmd_version.c')
app_sources += files('sim/cmd_check_history.c', 'sim/cmd_sim.c', 'sim/cmd_sim_hunt.c')
app_sources += files('backup/snapshot/clock.c', 'backup/snapshot/cmd_snapshot.c',
  'backup/snapshot/download.c', 'backup/snapshot/fit.c', 'backup/snapshot/load.c',
  'backup/snapshot/merge.c', 'backup/snapshot/origin.c', 'backup/snapshot/pipe.c', 'backup/snapshot/pipeline.c', 'backup/snapshot/room.c',
  'backup/snapshot/rdb.c', 'backup/snapshot/service.c', 'backup/snapshot/staging.c')
app_version = vcs_tag(command: ['git', 'rev-parse', '--short=12', 'HEAD'],
  input: 'version.h.in', output: 'version.h', fallback: 'unknown revision')
app_args = program_args + ['-DSKEIN_VERSION="@0@"'.format(meson.project_version())]
app_dependencies = [kv, replica, shipping, sim, linear]
app_dependencies += quic
app_dependencies += telemetry

app_sources += files('kit/bench.c', 'kit/chaos.c', 'kit/chaos_cluster.c', 'kit/chaos_counters.c',
  'kit/chaos_history.c', 'kit/chaos_repair.c', 'kit/kit.c', 'kit/netem.c', 'kit/netem_control.c')
app_dependencies += testkit

if have_tls
  app_sources += files('setup/folder/authority.c', 'setup/folder/issued.c', 'setup/cmd_setup.c',
    'setup/machine.c', 'setup/members.c', 'setup/plan.c', 'setup/secrets.c', 'setup/show.c',
    'setup/backups.c')
  app_sources += custom_target('unit', output: 'unit.h', capture: true,
    input: '../packaging/skein@.service.in', command: [find_program('../tools/embed'), '@INPUT@'])
  app_args += '-DSKEIN_HAVE_SETUP'
  app_dependencies += gnutls
endif

if have_cluster
  app_args += '-DSKEIN_HAVE_CLUSTER'
  app_dependencies += recovery
endif

if have_redis
  app_sources += files('follow/apply.c', 'follow/cmd_follow.c', 'follow/compare.c',
    'follow/cut_over.c', 'follow/replication.c', 'follow/source.c', 'follow/sync.c', 'follow/target.c',
    'follow/copy.c', 'follow/functions.c', 'follow/keys.c', 'follow/marker.c', 'follow/modules.c', 'follow/topology.c',
    'follow/guard.c', 'follow/value.c')
  app_args += '-DSKEIN_HAVE_FOLLOW'
  app_dependencies += db
endif

if have_msg
  app_sources += files('msg/bench.c', 'msg/cmd_msg.c', 'msg/connect.c', 'msg/modes.c',
    'msg/metrics.c', 'msg/options.c', 'msg/secure.c', 'msg/text.c')
  app_args += '-DSKEIN_HAVE_MSG'
  app_dependencies += msg
endif

# kv_node_options_init lies beside the whole node, so the test links what the program links.
if build_tests
  test('app/flags', executable('app_flags_test', app_flag_sources, 'flags_test.c',
    dependencies: [kv, replica, cmocka]), suite: 'unit', protocol: 'exitcode')
  test('app/progress', executable('app_progress_test', 'progress.c', 'progress_test.c',
    dependencies: [kv_machine_fixture, kv, cmocka]), suite: 'unit', protocol: 'exitcode')
  test('app/tell', executable('app_tell_test', 'cluster/tell.c', 'cluster/tell_test.c',
    include_directories: inc, dependencies: cmocka), suite: 'unit', protocol: 'exitcode')
endif
