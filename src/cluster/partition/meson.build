# SPDX-License-Identifier: Apache-2.0
partition_lib = static_library('skein_partition',
  'agent.c', 'api.c', 'api_map.c', 'api_table.c', 'api_transaction.c', 'call.c', 'part_replica.c', 'part_replica_dir.c', 'part_replica_lead.c', 'shard_log.c', 'damage.c', 'change.c',
  'controller.c', 'directory.c', 'halted.c', 'host.c', 'map.c', 'map_codec.c', 'mesh.c', 'mesh_accept.c',
  'mesh_dial.c', 'mesh_probe.c', 'operator.c', 'owner.c', 'map_status.c',
  'replica_reports.c', 'local_report.c', 'verify_call.c', 'retire.c', 'admission.c', 'succession.c',
  'local_links.c', 'redundancy.c', 'reserve.c',
  'delta.c', 'load.c', 'move.c', 'plan.c', 'plan_leaders.c', 'plan_split.c', 'route.c', 'router.c', 'scheme.c', 'serve.c', 'split.c',
  'transfer_fetch.c', 'transfer_snapshot.c', 'transfer_source.c', 'transfer_stale.c', '../compat/partition/probe.c',
  include_directories: inc)
partition = declare_dependency(link_with: partition_lib, dependencies: [replica, failure])
libskein_parts += partition_lib

if build_tests
  test('partition/map', executable('partition_map_test', 'map_test.c',
    dependencies: [partition, cmocka]), suite: 'unit', protocol: 'exitcode', timeout: 300)
  test('partition/map_fields', executable('partition_map_fields_test', 'map_fields_test.c',
    dependencies: [partition, cmocka]), suite: 'unit', protocol: 'exitcode')
  test('partition/replica_reports', executable('partition_replica_reports_test', 'replica_reports_test.c',
    dependencies: [partition, cmocka]), suite: 'unit', protocol: 'exitcode')
endif
if build_tests and have_tls
  test('partition/succession', executable('partition_succession_test', 'succession_test.c',
    dependencies: [disk_fixture, partition, cmocka]), suite: 'unit', protocol: 'exitcode')
endif
