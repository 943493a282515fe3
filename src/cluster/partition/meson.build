# SPDX-License-Identifier: Apache-2.0
partition_lib = static_library('skein_partition',
  'admission.c', 'api/api.c', 'api/api_entries.c', 'api/api_map.c', 'api/api_outbox.c', 'api/api_prune.c', 'api/api_rows.c', 'api/api_shortage.c', 'api/api_table.c', 'api/api_transaction.c', 'replica/damage.c', 'split/delta.c',
  'api/api_failed.c', 'report/halted.c', 'host.c', 'report/local_links.c', 'report/local_report.c', 'replica/move.c', 'operator.c', 'replica/owner.c',
  'replica/part_replica.c', 'replica/part_replica_dir.c', 'replica/part_replica_lead.c', 'report/redundancy.c',
  'report/replica_reports.c', 'reserve.c', 'replica/retire.c', 'replica/shard_log.c', 'split/split.c', 'report/verify_call.c',
  'report/news.c', 'split/split_copy.c', 'split/split_seed.c',
  'feed/backlog.c', 'feed/batch.c',
  'feed/cursor.c', 'feed/fetch.c', 'feed/hub.c', 'feed/reader.c', 'feed/serve.c', 'feed/service.c',
  'map/agent.c', 'map/change.c', 'map/directory.c', 'map/drain.c', 'map/map.c', 'map/map_codec.c',
  'map/map_status.c', 'map/scheme.c',
  'planner/controller.c', 'planner/load.c', 'planner/plan.c', 'planner/plan_leaders.c',
  'planner/plan_split.c',
  'transport/call_choice.c', 'transport/call_inquiry.c', 'transport/receipt.c',
  'transport/call.c', 'transport/mesh.c',
  'transport/mesh_probe.c', 'transport/renewal.c',
  'transport/route.c', 'transport/router.c', 'transport/serve.c',
  'node_list.c',
  'backup/transfer_fetch.c', 'backup/transfer_snapshot.c', 'backup/transfer_source.c',
  'backup/transfer_stale.c',
  'report/outlook.c', 'replica/part_replica_room.c', 'planner/measure.c', 'planner/plan_room.c', 'planner/room.c',
  'planner/plan_moves.c', 'planner/plan_relief.c',
  include_directories: inc)
partition = declare_dependency(link_with: partition_lib, dependencies: [replica, failure])
libskein_parts += partition_lib

if build_tests
  test('partition/map', executable('partition_map_test', 'map/map_test.c',
    dependencies: [partition, cmocka]), suite: 'unit', protocol: 'exitcode', timeout: 300)
  test('partition/map_fields', executable('partition_map_fields_test', 'map/map_fields_test.c',
    dependencies: [partition, cmocka]), suite: 'unit', protocol: 'exitcode')
  test('partition/feed_hub', executable('partition_feed_hub_test', 'feed/hub_test.c',
    dependencies: [partition, cmocka]), suite: 'unit', protocol: 'exitcode')
  test('partition/plan_room', executable('partition_plan_room_test', 'planner/plan_room_test.c',
    dependencies: [partition, cmocka]), suite: 'unit', protocol: 'exitcode')
  test('partition/replica_reports', executable('partition_replica_reports_test', 'report/replica_reports_test.c',
    dependencies: [partition, cmocka]), suite: 'unit', protocol: 'exitcode')
endif
