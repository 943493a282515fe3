# SPDX-License-Identifier: Apache-2.0
db_test = executable('db_test', 'main.c', 'sql.c', 'sql_failovers.c', 'sql_failures.c',
  'sql_migrations.c', 'sql_pools.c', 'sql_statements.c', 'sql_streams.c', 'sql_verdicts.c',
  'sql_json.c', 'sql_sharing.c', 'sql_sharing_random.c', 'sql_sessions.c', 'sql_servers.c',
  have_redis ? ['redis.c', 'redis_cluster.c', 'redis_codec.c', 'redis_trickle.c'] : [],
  c_args: (have_redis ? ['-DHAVE_REDIS'] : []) +
    (get_option('b_sanitize') == 'none' ? [] : ['-DSANITIZED']),
  dependencies: db)
db_run = [files('run.sh'), db_test, have_tls ? make_certificates : '-']
foreach name : db_drivers
  test('db/' + name, bash, args: db_run + [name], suite: name == 'sqlite' ? 'unit' : 'long',
    timeout: 300)
  test('db/' + name + '_epoll', bash, args: db_run + [name], env: {'SKEIN_TEST_BACKEND': 'epoll'},
    suite: 'soak', timeout: 300)
endforeach
if 'postgres' in db_drivers
  test('db/pgbouncer', bash, args: db_run + ['pgbouncer'], suite: 'full', timeout: 300)
endif
# The matrix of servers; run.sh explains the variants. The gate has a short pass over Debian's.
db_matrix = {}
foreach name : ['postgres', 'mysql']
  if name in db_drivers
    db_matrix += {name: ['quick_tls_foreign', 'tls_foreign', 'conda', 'conda_tls_foreign']}
  endif
endforeach
if 'postgres' in db_drivers
  db_matrix += {'pgbouncer': ['tls_foreign', 'conda']}
endif
if have_redis
  db_matrix += {'redis': ['tls', 'conda', 'conda_tls'], 'redis-cluster': ['tls', 'conda', 'conda_tls']}
endif
foreach name, variants : db_matrix
  foreach variant : variants
    test('db/' + name.underscorify() + '_' + variant, bash, args: db_run + [name],
      env: {'DB_VARIANTS': variant}, suite: variant.contains('quick') ? 'long' : 'full', timeout: 900)
  endforeach
endforeach
if have_redis
  test('db/redis', bash, args: db_run + ['redis'], suite: 'unit', timeout: 300)
  test('db/redis_cluster', bash, args: db_run + ['redis-cluster'], suite: 'long', timeout: 300)
  foreach kills, tier : {'4': 'full', '20': 'soak'}
    test('db/leader_kills_' + kills, bash, args: db_run + ['leader-kills', skein_exe, kills],
      suite: ['program', tier], timeout: 600)
  endforeach
endif
if 'postgres' in db_drivers
  test('db/notes', bash, args: [files('notes_test.sh'), example_notes], suite: ['program', 'full'],
    timeout: 300)
endif
