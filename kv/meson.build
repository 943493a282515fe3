# SPDX-License-Identifier: Apache-2.0
# The machine's side: what every member executes alike.
kv_machine_sources = files('command/batch.c', 'command/category.c', 'command/command.c', 'machine/exec/command_data.c', 'machine/exec/exec.c', 'machine/exec/exec_bit.c',
  'machine/exec/exec_expire.c', 'machine/exec/exec_float.c', 'machine/exec/exec_key.c', 'machine/exec/exec_look.c', 'machine/exec/exec_scan.c', 'machine/exec/exec_string_set.c', 'machine/exec/exec_watch.c', 'machine/exec/exec_string.c', 'command/glob.c',
  'machine/keyspace/keyspace.c', 'machine/machine.c', 'machine/machine_disk.c', 'machine/machine_open.c', 'machine/scratch.c', 'machine/machine_prepare.c', 'machine/summary.c', 'machine/takes.c', 'command/reply.c')
kv_machine_sources += files('compat/batch.c', 'compat/machine/commands.c', 'compat/machine/plain_layout.c', 'compat/machine/scripts.c', 'compat/script/eval.c',
  'compat/machine/payloads.c', 'compat/machine/revisions.c',
  'compat/script/script_compile.c', 'compat/script/script_lex.c', 'compat/script/script_lib.c', 'compat/script/script_run.c', 'compat/script/script_value.c')
kv_machine_sources += files('machine/exec/exec_stream.c', 'machine/exec/exec_stream_claim.c', 'machine/exec/exec_stream_delete.c', 'machine/exec/exec_stream_group.c',
  'machine/exec/exec_stream_info.c', 'machine/exec/exec_stream_read.c', 'machine/exec/exec_stream_shared.c', 'machine/types/stream.c',
  'machine/types/stream_group.c', 'machine/types/stream_idempotence.c', 'machine/exec/exec_stream_idempotence.c',
  'machine/exec/exec_stream_release.c', 'machine/exec/exec_increx.c', 'machine/script_report.c', 'rdb/module.c')
kv_machine_sources += files('machine/exec/exec_bitmap.c', 'machine/exec/exec_geo.c', 'machine/exec/exec_geo_search.c',
  'machine/exec/exec_hyperloglog.c', 'machine/exec/exec_lcs.c', 'machine/exec/exec_sort.c', 'machine/types/geo.c', 'machine/keyspace/keyspace_edit.c',
  'machine/exec/exec_evict.c', 'machine/keyspace/usage.c', 'machine/types/bits.c', 'machine/repeats.c')
kv_machine_sources += files('command/command_keys.c', 'machine/exec/exec_args.c', 'machine/exec/exec_block.c',
  'machine/exec/exec_hash.c', 'machine/exec/exec_list.c', 'machine/exec/exec_pop.c', 'machine/types/collection.c', 'machine/exec/exec_sets.c',
  'machine/exec/exec_combine.c', 'machine/exec/exec_random.c', 'machine/exec/exec_zset.c', 'machine/exec/exec_zset_range.c',
  'machine/keyspace/keyspace_flush.c', 'machine/keyspace/keyspace_state.c', 'machine/keyspace/keyspace_walk.c', 'machine/types/object.c',
  'machine/types/tree_object.c', 'machine/types/tree_read.c', 'machine/types/tree_write.c')
# The server's side: what clients see.
kv_server_sources = files('caller.c', 'server/local/command_local.c', 'server/conn/conn.c', 'server/conn/conn_buffer.c', 'server/conn/conn_input.c', 'server/conn/conn_output.c',
  'server/conn/conn_crash.c', 'server/conn/conn_error.c',
  'server/combine.c', 'server/conn/conn_turn.c', 'server/conn/conn_turn_end.c',
  'server/conn/conn_turn_submit.c', 'server/conn/conn_turn_repeat.c', 'server/conn/conn_multi.c', 'server/conn/conn_session.c', 'server/conn/conn_snapshot.c', 'server/conn/conn_scatter.c', 'server/conn/conn_watch.c',
  'group/expire.c', 'server/server.c', 'server/server_metrics.c', 'group/group_stats.c', 'server/local/local_client.c', 'server/local/local_cluster.c', 'server/local/local_command.c', 'server/local/local_config.c', 'server/local/local_info.c',
  'server/local/local_script.c', 'server/local/local_session.c', 'server/local/local_skein.c', 'daemon/daemon.c', 'directory.c', 'node.c', 'group/node_metrics.c',
  'command/route.c', 'settings.c', 'lua/script_cache.c')
kv_server_sources += files('server/blocking.c', 'server/blocking_order.c', 'server/conn/conn_block.c', 'server/conn/moves.c', 'server/conn/conn_evict.c')
kv_server_sources += files('server/access.c', 'server/conn/conn_access.c', 'server/users.c')
kv_server_sources += files('server/capacity.c', 'server/write_target.c', 'server/conn/conn_shortage.c', 'evictor.c', 'shortage.c', 'group/long_read.c')
kv_machine_sources += files('machine/machine_divide.c')
kv_machine_sources += files('machine/changes.c', 'machine/types/fields.c', 'machine/exec/exec_hash_expire.c', 'machine/long_work.c', 'machine/exec/exec_prune.c')
kv_server_sources += files('partition/part_replica.c', 'server/functions.c', 'partition/feed.c', 'partition/relay.c', 'compat/server/relay_old.c', 'partition/serve.c', 'partition/shards.c',
  'server/wait.c', 'server/wait_serve.c', 'server/conn/conn_migrate.c', 'server/conn/conn_migrate_push.c', 'compat/server/multi_mset.c',
  'server/conn/conn_redirect.c', 'server/conn/conn_scatter_reply.c', 'server/server_workers.c', 'server/submit.c')
kv_server_sources += files('server/slowlog.c', 'group/layout.c', 'server/command_stats.c', 'compat/server/server_edition.c', 'compat/server/edition_wait.c',
  'compat/server/anonymous_role.c', 'compat/server/key_versions.c', 'compat/server/scan_groups.c',
  'server/local/local_monitor.c', 'server/local/local_running.c', 'server/local/local_sentinel.c',
  'server/local/local_tracking.c', 'server/tracking.c', 'server/feed/catch_up.c', 'server/feed/fetch.c',
  'server/feed/filter.c', 'server/feed/follower.c', 'server/feed/stream.c', 'partition/feed_shared.c')
kv_server_sources += files('server/conn/conn_pause.c', 'server/local/local_latency.c', 'server/local/local_save.c')
kv_server_sources += files('fanout_link.c', 'server/census.c', 'server/fanout.c', 'server/local/local_fanout.c', 'server/pubsub_remote.c')
if not have_redis # caller.c needs the client even if the library leaves it out
  foreach name : ['call', 'commands', 'link', 'node', 'open', 'reply', 'scripts', 'session', 'wait', 'wire']
    kv_server_sources += files('../src/db/redis' / name + '.c')
  endforeach
endif
kv_server_sources += files('admin/browse.c', 'admin/report.c')
kv_server_sources += files('admin/admin.c', 'server/local/local_manage.c', 'server/local/local_slots.c')
kv_machine_sources += files('machine/exec/exec_dump.c', 'machine/exec/exec_function.c', 'machine/exec/exec_lua.c',
  'machine/exec/exec_publish.c', 'machine/machine_resolve.c', 'machine/rehearsal.c',
  'lua/lib_bit.c', 'lua/lib_json.c', 'lua/lib_json_decode.c', 'lua/lib_msgpack.c', 'lua/lib_redis.c',
  'lua/lib_struct.c', 'lua/library.c', 'lua/pattern.c', 'lua/reply.c', 'lua/sandbox.c', 'lua/vm.c',
  'rdb/crc64.c', 'rdb/import.c', 'rdb/input.c', 'rdb/packed.c', 'rdb/read_file.c', 'rdb/read_value.c', 'rdb/stream_read.c',
  'rdb/stream_write.c', 'rdb/write.c')
kv_server_sources += files('server/conn/conn_push.c', 'server/conn/conn_sync.c', 'server/local/local_acl.c',
  'server/local/local_dispatch.c', 'server/local/local_docs.c', 'server/local/local_pubsub.c', 'server/notify.c', 'server/pubsub.c')
kv_server_sources += files('backup/checkpoint_scan.c', 'backup/commands.c', 'backup/export.c', 'backup/past.c', 'backup/source.c')

kv_machine_sources += files('acl/rules.c', 'lua/heap.c', 'lua/limits.c')
kv_machine_sources += files('command/budget.c', 'command/room.c', 'machine/classify.c', 'machine/reply_bound.c', 'machine/shared.c', 'machine/trial.c', 'machine/trial_resolve.c')
kv_server_sources += files('acl/account.c', 'server/acl_cache.c', 'server/acl_log.c', 'server/conn/conn_login.c', 'server/conn/conn_permit.c',
  'server/conn/conn_witness.c')
kv_machine_sources += files('machine/exec/exec_txn.c', 'machine/locking.c', 'machine/noop.c')
kv_server_sources += files('server/txn/attempt.c', 'server/txn/divide.c', 'server/txn/execute.c', 'server/txn/remote.c',
  'server/txn/remote_keys.c', 'server/txn/remote_pages.c', 'server/txn/remote_emit.c',
  'server/txn/contention.c', 'server/txn/explain.c', 'server/txn/request.c',
  'server/barrier.c', 'server/txn/forecast.c', 'server/txn/forward.c', 'server/txn/large.c',
  'partition/turn_order.c', 'partition/turn_place.c', 'partition/turn_submit.c', 'server/conn/turn_plan.c')

# As LMDB, these are for the program alone.
lua = libs['lua']
lzf = libs['liblzf']
xxhash = libs['libxxhash']
# Fused multiply-adds would make scores and distances differ between processors.
kv_lib = static_library('skein_kv', kv_machine_sources, kv_server_sources, include_directories: inc,
  c_args: '-ffp-contract=off', dependencies: [lua, lzf, xxhash, admin_json])
kv = declare_dependency(link_with: kv_lib, include_directories: inc,
  dependencies: [base, raft, obs, core, net, store, store_lmdb, resp, http, redis, db, replica, admin, partition, node, lua, lzf, xxhash, cc.find_library('m'), tls])

if build_tests
  foreach t : ['acl/account', 'command/category', 'command/glob', 'command/route', 'group/group_stats', 'machine/machine_disk', 'settings']
    test('kv/' + fs.name(t), executable('kv_' + fs.name(t) + '_test', t + '_test.c', dependencies: [kv, cmocka]),
      suite: 'unit', protocol: 'exitcode')
  endforeach
  foreach t : ['compat/machine/commands', 'lua/vm', 'machine/shortcuts', 'machine/exec/exec', 'machine/machine', 'compat/script/script']
    test('kv/' + fs.name(t), executable('kv_' + fs.name(t) + '_test', t + '_test.c',
      dependencies: [kv_machine_fixture, kv, cmocka]), suite: 'unit', protocol: 'exitcode')
  endforeach
  test('kv/limits', executable('kv_limits_test', 'lua/limits_test.c', dependencies: [kv_machine_fixture, kv, cmocka]),
    suite: ['unit', 'long', 'sanitized'], protocol: 'exitcode', timeout: 300)
  test('kv/growth', executable('kv_growth_test', 'machine/growth_test.c', dependencies: [kv_machine_fixture, kv, cmocka],
    link_args: '-Wl,--wrap=mdb_get,--wrap=mdb_cursor_get'),
    suite: ['unit', 'full'], protocol: 'exitcode', timeout: 300)
  test('kv/fields', executable('kv_fields_test', 'machine/types/fields_test.c', dependencies: [kv_machine_fixture, kv, cmocka]),
    args: files('machine/types/fields_test_sample.bin'), suite: 'unit', protocol: 'exitcode')
  test('kv/stream_idempotence', executable('kv_stream_idempotence_test', 'machine/types/stream_idempotence_test.c',
    dependencies: [kv_machine_fixture, kv, cmocka]),
    args: files('machine/types/stream_idempotence_test_sample.bin'), suite: 'unit', protocol: 'exitcode')
  test('kv/tree', executable('kv_tree_test', 'machine/types/tree_test.c', dependencies: [kv_machine_fixture, kv, cmocka]),
    args: files('machine/types/tree_test_snapshot.bin'), suite: 'unit', protocol: 'exitcode', timeout: 120)
  # The server over sockets, with a fake in place of replica and machine.
  foreach t : ['caller', 'server/client', 'server/combine', 'server/conn/conn_migrate', 'server/conn/conn_multi', 'server/server',
    'server/groups', 'server/local/local', 'server/local/local_fence', 'server/local/local_report', 'server/split', 'server/submit']
    test('kv/' + fs.name(t), executable('kv_' + fs.name(t) + '_test', t + '_test.c',
      dependencies: [server_fake, kv, cmocka]), suite: ['unit'] + (t == 'server/server' ? ['threads'] : []),
      protocol: 'exitcode')
  endforeach
  # In virtual time. A function that a test defines replaces the library's.
  foreach t : ['conn/conn_block', 'conn/conn_limits', 'conn/conn_login', 'conn/conn_snapshot',
    '../compat/server/server_edition', 'fanout', 'feed/filter', 'feed/follower', 'functions', 'acl_cache', '../partition/turn_order', 'conn/turn_plan', 'txn/attempt', 'wait']
    test('kv/' + fs.name(t), executable('kv_' + fs.name(t) + '_test', 'server' / t + '_test.c',
      dependencies: [kv_machine_fixture, kv, cmocka], link_args: '-Wl,--allow-multiple-definition'),
      suite: 'unit', protocol: 'exitcode')
  endforeach
  foreach t : ['server/blocking', 'server/capacity', 'shortage']
    test('kv/' + fs.name(t), executable('kv_' + fs.name(t) + '_test', t + '_test.c',
      dependencies: [kv_machine_fixture, kv, cmocka]), suite: 'unit', protocol: 'exitcode')
  endforeach
  foreach t : ['node', 'node_parts']
    test('kv/' + t, executable('kv_' + t + '_test', t + '_test.c', dependencies: [metric_check, kv, cmocka]),
      suite: ['unit', 'threads'], protocol: 'exitcode', timeout: 60)
  endforeach
endif
if build_tests and have_tls
  test('kv/users', executable('kv_users_test', 'server/users_test.c', dependencies: [kv, cmocka]),
    suite: 'unit', protocol: 'exitcode')
endif

subdir('sim')
