# SPDX-License-Identifier: Apache-2.0
# The sources of the store by folder. FOLDERS says what each folder holds.
kv_folders = {
  '.': ['caller', 'directory', 'evictor', 'node', 'settings', 'shortage'],
  'acl': ['account', 'rules'],
  'admin': ['admin', 'browse', 'report'],
  'backup': ['checkpoint_scan', 'commands', 'export', 'past', 'source', 'writes'],
  'command': ['batch', 'budget', 'category', 'command', 'command_keys', 'expiry', 'glob', 'reply',
    'room', 'route'],
  'compat': ['batch'],
  'compat/machine': ['commands', 'payloads', 'plain_layout', 'revisions', 'scripts'],
  'compat/script': ['eval', 'script_compile', 'script_lex', 'script_lib', 'script_run',
    'script_value'],
  'compat/server': ['edition_wait', 'key_versions', 'server_edition'],
  'daemon': ['daemon'],
  'group': ['expire', 'group_stats', 'layout', 'long_read', 'node_metrics'],
  'lua': ['heap', 'lib_bit', 'lib_json', 'lib_json_decode', 'lib_msgpack', 'lib_redis',
    'lib_struct', 'library', 'limits', 'numbers', 'pattern', 'reply', 'sandbox', 'script_cache', 'vm'],
  'machine': ['changes', 'classify', 'dry_run', 'loans', 'locking', 'machine', 'machine_disk',
    'machine_divide', 'machine_open', 'machine_prepare', 'machine_resolve', 'noop', 'scratch',
    'script_report', 'since', 'summary', 'unit'],
  'machine/cost': ['long_work', 'repeats', 'reply_bound', 'shared', 'takes', 'trial',
    'trial_resolve'],
  'machine/exec': ['command_data', 'exec', 'exec_args', 'exec_bit', 'exec_bitmap', 'exec_block',
    'exec_combine', 'exec_dump', 'exec_evict', 'exec_expire', 'exec_float', 'exec_function',
    'exec_geo', 'exec_geo_search', 'exec_hash', 'exec_hash_expire', 'exec_hyperloglog',
    'exec_increx', 'exec_key', 'exec_lcs', 'exec_list', 'exec_look', 'exec_lua', 'exec_pop',
    'exec_prune', 'exec_publish', 'exec_random', 'exec_scan', 'exec_sets', 'exec_sort',
    'exec_stream', 'exec_stream_claim', 'exec_stream_delete', 'exec_stream_group',
    'exec_stream_idempotence', 'exec_stream_info', 'exec_stream_read', 'exec_stream_release',
    'exec_stream_shared', 'exec_string', 'exec_string_set', 'exec_txn', 'exec_watch', 'exec_zset',
    'exec_zset_range'],
  'machine/keyspace': ['keyspace', 'keyspace_edit', 'keyspace_flush', 'keyspace_state',
    'keyspace_walk', 'usage', 'watched'],
  'machine/types': ['bits', 'collection', 'fields', 'geo', 'object', 'stream', 'stream_group',
    'stream_idempotence', 'tree_object', 'tree_read', 'tree_write'],
  'partition': ['feed', 'holders', 'part_replica', 'serve', 'shards', 'turn_order',
    'turn_place', 'turn_submit'],
  'rdb': ['crc64', 'import', 'input', 'module', 'packed', 'read_file', 'read_value', 'stream_read',
    'stream_write', 'write'],
  'server': ['capacity', 'server', 'server_workers', 'write_target'],
  'server/access': ['access', 'acl_cache', 'acl_log', 'conn_access', 'conn_login', 'conn_permit',
    'conn_witness', 'users'],
  'server/blocking': ['block_session', 'session_pool', 'blocking', 'blocking_order', 'conn_block', 'lag', 'moves',
    'pop', 'wait', 'wait_serve'],
  'server/conn': ['conn', 'conn_abandon', 'conn_buffer', 'conn_crash', 'conn_error', 'conn_evict',
    'conn_expiry', 'conn_following', 'conn_input', 'conn_lent', 'conn_migrate', 'conn_migrate_push',
    'conn_multi', 'conn_output', 'conn_pause', 'conn_redirect', 'conn_session', 'conn_shortage',
    'conn_snapshot', 'conn_sync', 'conn_watch', 'outgoing'],
  'server/local': ['command_local', 'local_acl', 'local_client', 'local_cluster', 'local_command',
    'local_config', 'local_dispatch', 'local_docs', 'local_fanout', 'local_info', 'local_latency',
    'local_manage', 'local_monitor', 'local_pubsub', 'local_running', 'local_save', 'local_script',
    'local_sentinel', 'local_session', 'local_settings', 'local_skein', 'local_slots',
    'local_tracking'],
  'server/nodes': ['census', 'fanout', 'functions'],
  'server/pubsub': ['conn_push', 'notify', 'pubsub', 'pubsub_remote', 'tracking'],
  'server/pubsub/feed': ['catch_up', 'filter', 'follower', 'stream'],
  'server/stats': ['command_stats', 'server_metrics', 'slowlog'],
  'server/turn': ['combine', 'conn_scatter', 'conn_scatter_reply', 'conn_turn', 'conn_turn_end',
    'conn_turn_repeat', 'conn_turn_submit', 'shortcut_gate', 'stamps', 'submit', 'turn_plan'],
  'server/txn': ['attempt', 'divide', 'execute', 'explain', 'forecast', 'forward',
    'group', 'large', 'mixed', 'receipt', 'remote', 'remote_emit', 'remote_keys', 'remote_pages', 'request',
    'units', 'watch'],
}
if not have_redis # caller.c needs the client even if the library leaves it out
  kv_folders += {'../src/db/redis': ['call', 'commands', 'fan_out', 'link', 'node', 'open', 'reply',
    'role', 'scripts', 'session', 'wait', 'wire']}
endif
kv_sources = []
foreach folder, stems : kv_folders
  foreach stem : stems
    kv_sources += files((folder == '.' ? '' : folder + '/') + stem + '.c')
  endforeach
endforeach

# As LMDB, these are for the program alone.
lua = libs['lua']
lzf = libs['liblzf']
xxhash = libs['libxxhash']
kv_lib = static_library('skein_kv', kv_sources, include_directories: inc,
  c_args: program_args, dependencies: [lua, lzf, xxhash, admin_json])
kv = declare_dependency(link_with: kv_lib, include_directories: inc,
  dependencies: [base, raft, obs, core, net, table, table_lmdb, resp, http, redis, db, replica, admin, partition, node, lua, lzf, xxhash, cc.find_library('m'), tls])

if build_tests
  foreach t : ['acl/account', 'command/category', 'command/glob', 'command/route', 'command/rows', 'group/group_stats', 'machine/machine_disk', 'server/stats/latency', 'settings']
    test('kv/' + fs.name(t), executable('kv_' + fs.name(t) + '_test', t + '_test.c', dependencies: [kv, cmocka]),
      suite: 'unit', protocol: 'exitcode')
  endforeach
  foreach t : ['compat/machine/commands', 'lua/vm', 'machine/shortcuts', 'machine/exec/exec', 'machine/machine', 'compat/script/script']
    test('kv/' + fs.name(t), executable('kv_' + fs.name(t) + '_test', t + '_test.c',
      dependencies: [kv_machine_fixture, kv, cmocka]), suite: 'unit', protocol: 'exitcode')
  endforeach
  test('kv/limits', executable('kv_limits_test', 'lua/limits_test.c', dependencies: [kv_machine_fixture, kv, cmocka]),
    suite: ['unit', 'long', 'sanitized'], protocol: 'exitcode', timeout: 300)
  test('kv/growth', executable('kv_growth_test', 'machine/cost/growth_test.c', dependencies: [kv_machine_fixture, kv, cmocka],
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
  foreach t : ['caller', 'server/client', 'server/turn/combine', 'server/conn/conn_migrate', 'server/conn/conn_multi', 'server/server',
    'server/groups', 'server/conn/conn_session', 'server/local/local_fence', 'server/local/local_report', 'server/turn/split', 'server/turn/submit']
    test('kv/' + fs.name(t), executable('kv_' + fs.name(t) + '_test', t + '_test.c',
      dependencies: [server_fake, kv, cmocka]), suite: ['unit'] + (t == 'server/server' ? ['threads'] : []),
      protocol: 'exitcode')
  endforeach
  # In virtual time. A function that a test defines replaces the library's.
  foreach t : ['blocking/conn_block', 'conn/conn_limits', 'access/conn_login', 'conn/conn_snapshot',
    '../compat/server/server_edition', 'nodes/fanout', 'pubsub/feed/filter', 'pubsub/feed/follower',
    'nodes/functions', '../partition/turn_order', 'turn/turn_plan', 'txn/attempt',
    'blocking/wait']
    test('kv/' + fs.name(t), executable('kv_' + fs.name(t) + '_test', 'server' / t + '_test.c',
      dependencies: [kv_machine_fixture, kv, cmocka], link_args: '-Wl,--allow-multiple-definition'),
      suite: 'unit', protocol: 'exitcode')
  endforeach
  foreach t : ['server/blocking/blocking', 'server/capacity', 'shortage']
    test('kv/' + fs.name(t), executable('kv_' + fs.name(t) + '_test', t + '_test.c',
      dependencies: [kv_machine_fixture, kv, cmocka]), suite: 'unit', protocol: 'exitcode')
  endforeach
  foreach t : ['node', 'node_parts']
    test('kv/' + t, executable('kv_' + t + '_test', t + '_test.c', dependencies: [metric_check, kv, cmocka]),
      suite: ['unit', 'threads'], protocol: 'exitcode', timeout: 60)
  endforeach
endif
if build_tests and have_tls
  test('kv/users', executable('kv_users_test', 'server/access/users_test.c', dependencies: [kv, cmocka]),
    suite: 'unit', protocol: 'exitcode')
endif

subdir('sim')
