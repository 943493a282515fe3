# SPDX-License-Identifier: Apache-2.0
partition_lib = static_library('skein_partition',
  'admission.c', 'api.c', 'api_map.c', 'api_table.c', 'api_transaction.c', 'damage.c', 'delta.c',
  'halted.c', 'host.c', 'local_links.c', 'local_report.c', 'move.c', 'operator.c', 'owner.c',
  'part_replica.c', 'part_replica_dir.c', 'part_replica_lead.c', 'redundancy.c',
  'replica_reports.c', 'reserve.c', 'retire.c', 'shard_log.c', 'split.c', 'verify_call.c',
  'news.c', 'split_copy.c', 'split_seed.c',
  'map/agent.c', 'map/change.c', 'map/directory.c', 'map/drain.c', 'map/map.c', 'map/map_codec.c',
  'map/map_status.c', 'map/scheme.c',
  'planner/controller.c', 'planner/load.c', 'planner/plan.c', 'planner/plan_leaders.c',
  'planner/plan_split.c',
  'transport/call_choice.c', 'transport/call_inquiry.c',
  'transport/call.c', 'transport/mesh.c', 'transport/mesh_accept.c', 'transport/mesh_dial.c',
  'transport/mesh_probe.c', 'transport/route.c', 'transport/router.c', 'transport/serve.c',
  'transport/succession.c', 'transport/ask.c', 'transport/ask_once.c', 'node_list.c',
  'backup/transfer_fetch.c', 'backup/transfer_snapshot.c', 'backup/transfer_source.c',
  'backup/transfer_stale.c',
  'outlook.c', 'part_replica_room.c', 'planner/measure.c', 'planner/plan_room.c', 'planner/room.c',
  'planner/plan_moves.c', 'planner/plan_relief.c',
  '../compat/partition/probe.c',
  include_directories: inc)
partition = declare_dependency(link_with: partition_lib, dependencies: [replica, failure])
libskein_parts += partition_lib

if build_tests
  test('partition/map', executable('partition_map_test', 'map/map_test.c',
    dependencies: [partition, cmocka]), suite: 'unit', protocol: 'exitcode', timeout: 300)
  test('partition/map_fields', executable('partition_map_fields_test', 'map/map_fields_test.c',
    dependencies: [partition, cmocka]), suite: 'unit', protocol: 'exitcode')
  test('partition/plan_room', executable('partition_plan_room_test', 'planner/plan_room_test.c',
    dependencies: [partition, cmocka]), suite: 'unit', protocol: 'exitcode')
  test('partition/replica_reports', executable('partition_replica_reports_test', 'replica_reports_test.c',
    dependencies: [partition, cmocka]), suite: 'unit', protocol: 'exitcode')
endif
if build_tests and have_tls
  test('partition/succession', executable('partition_succession_test', 'transport/succession_test.c',
    dependencies: [disk_fixture, partition, cmocka]), suite: 'unit', protocol: 'exitcode')
endif
