# SPDX-License-Identifier: Apache-2.0
# The second world. Nothing in src/ includes it.
subdir('linear')

sim_world_lib = static_library('skein_sim_world',
  'world/backend.c', 'world/backend_file.c', 'world/disk.c', 'world/disk_audit.c', 'world/disk_crash.c', 'world/disk_names.c', 'world/disk_watch.c', 'world/net.c',
  'world/net_datagram.c', 'world/net_options.c',
  'world/heap.c', 'world/net_stream.c', 'world/queue.c', 'world/setting_text.c', 'world/trace.c', 'world/world.c',
  include_directories: inc, dependencies: [core, obs])
sim_world = declare_dependency(link_with: sim_world_lib, include_directories: inc,
  dependencies: [base, obs, core])

# What users get: their own programs on simulated machines (skein/sim.h).
sim_user_lib = static_library('skein_sim_user', 'user/user.c', 'user/user_faults.c', 'user/user_log.c', 'user/user_settings.c',
  include_directories: inc)
sim_user = declare_dependency(link_with: sim_user_lib, dependencies: [sim_world, linear])
libskein_sim_parts += [sim_world_lib, sim_user_lib, linear_lib]

# Whole clusters of the store.
draw_page = custom_target('draw_page', input: 'draw_page.html', output: 'draw_page.c',
  command: [find_program('../tools/text-to-c'), 'sim_draw_page', '@INPUT@'], capture: true)
commands_sources = files('commands/commands.c', 'commands/exchange.c', 'commands/generate.c', 'commands/reference.c',
  'commands/scripts.c', 'commands/turn_special.c', 'commands/turn_table.c', 'commands/values.c',
  'commands/turn_api.c', 'commands/turn_export.c', 'commands/turn_scatter.c', 'commands/payloads.c', 'commands/edges.c')
commands_sources += custom_target('model_script', input: 'commands/model.lua', output: 'model_script.c',
  command: [find_program('../tools/text-to-c'), 'sim_model_script', '@INPUT@'], capture: true)
# Their replies are parsed as by the Redis client, also where that is not built.
if not have_redis
  commands_sources += files('../src/db/redis/reply.c')
endif
dialogue_sources = files('dialogue/dialogue.c', 'dialogue/manage.c', 'dialogue/pattern.c', 'dialogue/schema.c',
  'dialogue/talk.c', 'dialogue/trouble.c')
dialogue_sources += [files('inspection.c'), custom_target('inspection_text', input: 'inspection.txt',
  output: 'inspection_text.c', command: [find_program('../tools/text-to-c'), 'sim_inspection_text', '@INPUT@'],
  capture: true)]
sim_lib = static_library('skein_sim', draw_page, commands_sources, dialogue_sources,
  'faults_midway.c', 'lmdb.c', 'node_discovery.c', 'replicas.c',
  'operator/backup.c', 'operator/layout.c', 'operator/ledger.c', 'operator/operator.c', 'operator/recover.c', 'operator/upkeep.c',
  'oracle/oracle_calm.c', 'oracle/oracle_idle.c', 'oracle/oracle_store.c', 'oracle/oracle_words.c',
  'oracle/oracle_ledger.c', 'oracle/oracle_one_cluster.c', 'oracle/oracle_ownership.c', 'oracle/oracle_ready.c',
  'draw.c', 'faults.c', 'faults_disk.c', 'faults_staged.c', 'groups.c', 'keys.c', 'link.c', 'link_keys.c', 'members.c', 'node.c', 'oracle/oracle.c', 'oracle/oracle_append_only.c', 'oracle/oracle_commit.c',
  'oracle/oracle_completeness.c', 'oracle/oracle_durability.c', 'oracle/oracle_election.c', 'oracle/oracle_forgery.c',
  'oracle/oracle_history.c', 'oracle/oracle_lease.c', 'oracle/oracle_log_matching.c', 'oracle/oracle_memory.c', 'oracle/oracle_progress.c', 'oracle/oracle_removal.c',
  'oracle/oracle_state.c', 'oracle/oracle_state_machine.c', 'oracle/oracle_vote.c', 'run.c', 'scenario.c', 'settings.c', 'shrink.c', 'sweep.c', 'upgrade.c', 'workload.c', 'workload_draw.c',
  'partitions/partitions_machine.c',
  'transactions/appends.c', 'transactions/graph.c', 'transactions/serial.c', 'transactions/tokens.c',
  'transactions/transactions.c', 'transactions/wide.c',
  'workload_bank.c', 'workload_call.c',
  'workload_fields.c', 'workload_pubsub.c', 'workload_queue.c', 'workload_tracking.c', 'workload_users.c',
  include_directories: inc, dependencies: lmdb, c_args: have_cluster ? ['-DSKEIN_HAVE_CLUSTER'] : [])
sim = declare_dependency(link_with: sim_lib, include_directories: inc,
  dependencies: [sim_world, sim_user, linear, partition, kv, db, replica, base, have_cluster ? recovery : []])

if build_tests
  foreach t : ['disk', 'net']
    test('sim/' + t, executable('sim_' + t + '_test', 'world' / t + '_test.c',
        dependencies: [sim_world, cmocka]), suite: 'unit', protocol: 'exitcode')
  endforeach
  test('sim/user_log', executable('sim_user_log_test', 'user/user_log_test.c',
    c_args: (have_tls ? ['-DHAVE_TLS'] : []) + (have_msg ? ['-DHAVE_MSG'] : []),
    dependencies: [sim_user, testkit, db, gnutls, cmocka]),
    suite: 'unit', protocol: 'exitcode')
  test('sim/user', executable('sim_user_test', 'user/user_test.c', dependencies: [sim_user, net, cmocka]),
    suite: 'unit', protocol: 'exitcode')
  foreach t : ['commands/generate', 'oracle/oracle', 'oracle/oracle_fire', 'settings']
    test('sim/' + fs.name(t), executable('sim_' + fs.name(t) + '_test', t + '_test.c',
        dependencies: [sim, cmocka]), suite: 'unit', protocol: 'exitcode')
  endforeach
  partitions_test = executable('sim_partitions_test', 'partitions/partitions_test.c', 'partitions/script.c',
    'partitions/script_call.c', 'partitions/script_part_replica.c', 'partitions/script_round.c',
    'partitions/script_controller.c', 'partitions/script_coordinator.c', 'partitions/script_directory.c',
    'partitions/script_interface.c', 'partitions/script_operator.c', 'partitions/script_participant.c',
    'partitions/script_planner.c', 'partitions/script_shortage.c', 'partitions/script_split.c',
    'partitions/script_admission.c', 'partitions/script_steps.c', 'partitions/script_transfer.c',
    'partitions/script_files.c', 'partitions/script_members.c', 'partitions/script_mesh.c', 'partitions/script_store.c',
    'partitions/script_plan_rules.c',
    have_tls ? ['partitions/script_keys.c'] : [], c_args: have_tls ? ['-DHAVE_TLS'] : [], dependencies: sim)
  test('sim/partitions', partitions_test, suite: ['unit', 'unsanitized'], timeout: 600)
  test('sim/partitions_soak', partitions_test, args: ['', '2', '40'], suite: 'soak', timeout: 1800)
  test('sim/serial', executable('sim_serial_test', 'transactions/serial_test.c',
    dependencies: [sim, cmocka]), suite: 'unit', protocol: 'exitcode')
  mdns_link = declare_dependency(sources: 'mdns_link.c', link_args: '-Wl,--wrap=ioctl,--wrap=if_nametoindex')
  dialogue_test = executable('sim_dialogue_test', 'dialogue/dialogue_test.c', 'dialogue/equipment.c',
    'dialogue/multicast.c', 'dialogue/offline.c', 'dialogue/stage.c', dependencies: [sim, gnutls, mdns_link],
    c_args: ['-DDIALOGUE_DIR="@0@"'.format(meson.current_source_dir() / 'dialogue')] + (have_tls ? ['-DHAVE_TLS'] : []))
  # Seed 3 of partitions forwards a write to a replica that has been reopened.
  dialogue_seeds = {'partitions': '3', 'splits': '1', 'large': '1', 'options': '1', 'refusals': '1', 'imports': '1',
    'limits': '1', 'losses': '1', 'older': '1', 'strangers': '1'}
  long_dialogues = ['bounds', 'contention', 'distance', 'long_reply', 'mdns', 'memory', 'reports', 'reports_partitions',
    'reports_roles', 'waste']
  # tools/sim-runs lists the dialogues. A simulated crash cannot free what GnuTLS has allocated, which
  # a sanitizer would report.
  foreach line : have_cluster ? fs.read('../tools/sim-runs').split('\n') : []
    if not line.contains('sim_dialogue_test')
      continue
    endif
    name = line.split()[2]
    is_long = name in long_dialogues
    test('sim/dialogue_' + name, dialogue_test, args: [name, '1', is_long ? '1' : dialogue_seeds.get(name, '2')],
      suite: ['unit', 'unsanitized'] + (is_long ? ['long'] : []), timeout: 300)
    test('sim/dialogue_soak_' + name, dialogue_test, args: [name, '3', name == 'long_reply' ? '5' : '50'],
      suite: 'soak', timeout: 1800)
  endforeach
  replies_test = executable('sim_replies_test', 'commands/replies_test.c',
    c_args: '-DSOURCE_DIR="@0@"'.format(meson.project_source_root()), dependencies: sim)
  machine_test = executable('sim_machine_test', 'machine/damage.c', 'machine/estimates.c', 'machine/eviction.c',
    'machine/growth.c', 'machine/isolation.c', 'machine/machine_test.c', 'machine/patience.c', 'machine/transfer.c',
    'machine/geometry.c', 'machine/payloads.c', 'machine/shares.c', 'machine/answers.c', 'machine/fences.c',
    'machine/contracts.c', 'machine/steps.c', 'machine/batches.c', 'machine/files.c', 'machine/tables.c', 'machine/traces.c',
    'machine/formats.c', 'machine/overlays.c', 'machine/turns.c',
    c_args: '-DSOURCE_DIR="@0@"'.format(meson.project_source_root()), dependencies: sim)
  foreach part : ['answers', 'batches', 'contracts', 'damage', 'estimates', 'eviction', 'fences', 'files', 'geometry', 'growth',
    'formats', 'isolation', 'libraries', 'overlays', 'patience', 'payloads', 'shares', 'steps', 'tables', 'traces', 'transfer',
    'turns']
    test('sim/machine_' + part, machine_test, args: part, timeout: 300,
      suite: part == 'isolation' ? ['unit', 'long', 'unsanitized'] : ['unit'])
  endforeach
  test('sim/replies', replies_test, args: 'usual', suite: 'unit', timeout: 180)
  foreach part : ['edges', 'scripts']
    test('sim/replies_' + part, replies_test, args: part, suite: ['unit', 'long', 'unsanitized'], timeout: 600)
  endforeach
  foreach name : have_cluster ? ['gossip', 'members'] : []
    test('sim/' + name, executable('sim_' + name + '_test', name + '_test.c', dependencies: [sim_user, replica, cluster]),
      suite: ['unit', 'unsanitized'], timeout: 180)
  endforeach
  if have_cluster
    scenes_test = executable('sim_scenes_test', 'scenes/scenes_test.c', 'scenes/cluster.c', 'scenes/formation.c',
      'scenes/gossip.c', 'scenes/link.c', 'scenes/mdns.c', 'scenes/messages.c', 'scenes/replica.c', 'scenes/requests.c',
      'scenes/link_sockets.c', 'scenes/shortage.c',
      'scenes/admin.c', 'scenes/admin_http.c', 'scenes/admin_peers.c', 'scenes/admin_status.c',
      'scenes/cluster_limits.c', 'scenes/data_node.c', 'scenes/reconciler.c', '../tests/support/dns_fake.c',
      dependencies: [sim_user, replica, recovery, node, sodium, mdns_link])
    foreach part : ['admin', 'admin_http', 'admin_peers', 'admin_status', 'cluster_limits', 'data_node', 'reconciler',
        'cluster', 'formation', 'gossip', 'link', 'link_sockets', 'mdns', 'messages', 'replica', 'requests', 'shortage']
      test('sim/scenes_' + part, scenes_test, args: [part, '1'], suite: ['unit', 'unsanitized'], timeout: 300)
      test('sim/scenes_soak_' + part, scenes_test, args: [part, '2', '100'], suite: 'soak', timeout: 1800)
    endforeach
  endif
  errors_test = executable('sim_disk_errors_test', 'disk_errors_test.c', dependencies: [sim_user, replica])
  # Seed 1 has lost a restored directory, and recovered one of two Raft groups.
  test('sim/disk_errors', errors_test, args: ['1'], suite: ['unit', 'long', 'unsanitized'], timeout: 600)
  test('sim/disk_errors_soak', errors_test, args: ['2', '60'], suite: 'soak', timeout: 1800)
  # The replica's own tests, on a simulated machine. Each file's main becomes cases_NAME.
  case_files = {'api': 'api/api', 'api_members': 'api/api_members', 'backlog': 'apply/backlog', 'status_msg': 'peer/status_msg',
    'checkpoint': 'snapshot/checkpoint', 'edition': 'control/edition', 'groups': 'groups',
    'log_repair': 'recovery/log_repair', 'member_change': 'reconfig/member_change',
    'member_change_groups': 'reconfig/member_change_groups', 'quorum_rescue': 'recovery/quorum_rescue',
    'reads': 'request/replica_reads', 'replica': 'replica', 'scrub': 'recovery/scrub',
    'session': 'session/replica_session', 'snapshot': 'snapshot/snapshot'}
  case_libs = []
  foreach name, path : case_files
    case_libs += static_library('cases_' + name, '../src/replica' / path + '_test.c', dependencies: [replica, cmocka],
      c_args: ['-Dmain=cases_' + name, '-Wno-missing-prototypes'])
  endforeach
  cases_test = executable('sim_cases_test', 'cases/cases_test.c', 'cases/cases.c', 'cases/damage.c',
    'cases/driver.c', 'cases/log.c', 'cases/log_races.c', 'cases/opening.c', 'cases/peers.c', 'cases/tools.c', 'cases/transfers.c',
    'cases/durability.c', 'cases/log_keeper.c', 'cases/proposals.c',
    'cases/checkpoint_files.c', 'cases/driver_limits.c', 'cases/log_fixture.c', 'cases/log_limits.c',
    'cases/abandoned.c', 'cases/admission.c', 'cases/changes.c', 'cases/control.c', 'cases/leaders.c', 'cases/requests.c',
    'cases/parking.c', 'cases/upkeep.c',
    'cases/adapter.c', 'cases/coordinator.c', 'cases/loading.c', 'cases/wakeups.c',
    replica_cluster_common, link_whole: case_libs, dependencies: [sim_user, replica, cmocka])
  foreach line : fs.read('../tools/sim-runs').split('\n')
    if line.contains('sim_cases_test')
      name = line.split()[2]
      test('sim/cases_' + name, cases_test, args: [name, '1'], suite: ['unit', 'unsanitized'], timeout: 300)
      test('sim/cases_soak_' + name, cases_test, args: [name, '2', '30'], suite: 'soak', timeout: 1800)
    endif
  endforeach
  test('sim/raft', executable('sim_raft_test', 'raft_test.c', 'oracle/oracle_raft.c',
    dependencies: [raft, base]), suite: 'unit')
  test('sim/replica', executable('sim_replica_test', 'replica_test.c', dependencies: [sim_user, replica]),
    suite: ['unit', 'unsanitized'])
  test('sim/library', executable('sim_library_test', 'partitions/library_test.c', dependencies: sim),
    suite: ['unit', 'long', 'unsanitized'], timeout: 600)
  test('sim/scenario', executable('sim_scenario_test', 'scenario_test.c', dependencies: [sim, cmocka]),
    suite: ['unit', 'long'], protocol: 'exitcode', timeout: 600)
  test('sim/run', executable('sim_run_test', 'run_test.c', dependencies: [sim, cmocka]),
    suite: ['unit', 'long'], protocol: 'exitcode', timeout: 1200, priority: 1)
endif
