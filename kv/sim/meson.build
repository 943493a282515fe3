# SPDX-License-Identifier: Apache-2.0
# Whole clusters of the store.
commands_sources = files('commands/commands.c', 'commands/exchange.c', 'commands/generate.c', 'commands/reference.c',
  'commands/scripts.c', 'commands/turn_special.c', 'commands/turn_table.c', 'commands/values.c',
  'commands/turn_api.c', 'commands/turn_export.c', 'commands/turn_scatter.c', 'commands/payloads.c', 'commands/edges.c')
commands_sources += custom_target('model_script', input: 'commands/model.lua', output: 'model_script.c',
  command: [find_program('../../tools/text-to-c'), 'sim_model_script', '@INPUT@'], capture: true)
# Their replies are parsed as by the Redis client, also where that is not built.
if not have_redis
  commands_sources += files('../../src/db/redis/reply.c')
endif
transcript_sources = files('transcript/transcript.c', 'transcript/manage.c', 'transcript/pattern.c', 'transcript/schema.c',
  'transcript/talk.c', 'transcript/trouble.c')
transcript_sources += [files('inspection.c'), custom_target('inspection_text', input: 'inspection.txt',
  output: 'inspection_text.c', command: [find_program('../../tools/text-to-c'), 'sim_inspection_text', '@INPUT@'],
  capture: true)]
sim_lib = static_library('skein_sim', commands_sources, transcript_sources,
  'faults/cold.c', 'dense.c', 'distances.c', 'kinds.c', 'lines.c', 'transactions/crowd.c', 'transactions/abandoned.c',
  'faults/faults_midway.c', 'node_discovery.c', 'replicas.c', 'routers.c', 'sites.c', 'transactions/clock.c', 'transactions/delivery.c', 'transactions/flicker.c', 'transactions/hot.c',
  'operator/backup.c', 'operator/shipping.c', 'operator/careless.c', 'operator/careless_check.c',
  'operator/large.c', 'operator/layout.c', 'operator/ledger.c', 'operator/mistakes.c',
  'operator/operator.c', 'operator/recover.c', 'operator/undo.c', 'operator/upkeep.c',
  'oracle/oracle_answers.c', 'oracle/oracle_calm.c', 'oracle/oracle_idle.c', 'oracle/oracle_store.c', 'oracle/oracle_words.c',
  'oracle/oracle_health.c', 'oracle/oracle_learner.c',
  'oracle/oracle_ledger.c', 'oracle/oracle_one_cluster.c', 'oracle/oracle_ownership.c', 'oracle/oracle_ready.c',
  'digests.c', 'draw.c', 'faults/faults.c', 'faults/faults_disk.c', 'faults/faults_staged.c', 'groups.c', 'keys.c', 'link.c', 'link_keys.c', 'members.c', 'node.c', 'oracle/oracle.c',
  'oracle/oracle_forgery.c',
  'oracle/oracle_history.c', 'oracle/oracle_memory.c', 'oracle/oracle_progress.c', 'oracle/oracle_removal.c',
  'oracle/oracle_state.c', 'oracle/oracle_state_machine.c', 'run.c', 'scenario.c', 'settings.c', 'shrink.c', 'sweep.c', 'tables.c', 'upgrade.c', 'workload/workload.c', 'workload/workload_draw.c',
  'transactions/appends.c', 'transactions/deadlines.c', 'transactions/graph.c', 'transactions/jobs.c', 'transactions/order.c', 'transactions/pipelines.c', 'transactions/serial.c', 'transactions/tokens.c',
  'transactions/transactions.c', 'transactions/wide.c',
  'rules/clocks.c', 'rules/commit.c', 'rules/copies.c', 'rules/freshness.c', 'rules/order.c', 'rules/pinned.c',
  'rules/placement.c', 'rules/record.c', 'rules/splits.c', 'transactions/churn.c',
  'workload/workload_bank.c', 'workload/workload_call.c', 'workload/workload_consumers.c', 'faults/spells.c', 'oracle/oracle_excuses.c',
  'workload/workload_fields.c', 'workload/workload_pubsub.c', 'workload/workload_queue.c', 'workload/workload_expiry.c', 'workload/workload_insist.c', 'workload/workload_probe.c', 'workload/workload_access.c', 'workload/workload_workers.c',
  'workload/workload_tracking.c', 'workload/workload_users.c',
  include_directories: inc, c_args: program_args + (have_cluster ? ['-DSKEIN_HAVE_CLUSTER'] : []))
sim = declare_dependency(link_with: sim_lib, include_directories: inc,
  dependencies: [sim_counters, sim_small, sim_world, sim_user, linear, shipping, partition, kv, db, replica, base, have_cluster ? recovery : []])

if build_tests
  foreach t : ['commands/generate', 'oracle/oracle_fire', 'settings']
    test('sim/' + fs.name(t), executable('sim_' + fs.name(t) + '_test', t + '_test.c',
        dependencies: [sim, cmocka]), suite: 'unit', protocol: 'exitcode')
  endforeach
  test('sim/serial', executable('sim_serial_test', 'transactions/serial_test.c',
    dependencies: [sim, cmocka]), suite: 'unit', protocol: 'exitcode')
  replies_test = executable('sim_replies_test', 'commands/replies_test.c',
    c_args: '-DSOURCE_DIR="@0@"'.format(meson.project_source_root()), dependencies: [without_debug_info, sim])
  test('sim/replies', replies_test, args: 'usual', suite: 'unit', timeout: 180)
  foreach part : ['edges', 'scripts']
    test('sim/replies_' + part, replies_test, args: part, suite: ['unit', 'long', 'unsanitized'], timeout: 600)
  endforeach
  if have_cluster
    commits_test = executable('sim_commits_test', 'commands/commits_test.c',
      dependencies: [without_debug_info, sim])
    test('sim/commits', commits_test, suite: ['unit', 'long', 'unsanitized'], timeout: 600)
    test('sim/commits_contended', commits_test, args: '--contended', suite: ['unit', 'long'], timeout: 600)
    traffic_test = executable('sim_traffic_test', 'traffic_test.c', dependencies: [without_debug_info, sim])
    test('sim/traffic', traffic_test, args: ['6', '32', '6', '256', '12', '64', '24', '256'],
      suite: ['unit', 'full', 'unsanitized'], timeout: 1800)
    test('sim/traffic_soak', traffic_test, args: ['6', '32', '100', '512'], suite: 'soak', timeout: 3600)
  endif
  test('sim/scenario', executable('sim_scenario_test', 'scenario_test.c', dependencies: [sim, cmocka]),
    suite: ['unit', 'long'], protocol: 'exitcode', timeout: 600)
  test('sim/run', executable('sim_run_test', 'run_test.c', dependencies: [sim, cmocka]),
    suite: ['unit', 'full'], protocol: 'exitcode', timeout: 1200, priority: 1)
endif
