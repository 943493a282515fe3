# SPDX-License-Identifier: Apache-2.0
# The plain RESP2 connection of the program's own commands, the drills and the simulator.
redis_lib = static_library('skein_redis', 'redis/client.c', include_directories: inc)
redis = declare_dependency(link_with: redis_lib, dependencies: [net, resp])

# skein/db.h always links; a URL of a database that is switched off fails with -EOPNOTSUPP.
db_sources = files('number.c', 'url.c', 'sql/call.c', 'sql/connection.c', 'sql/migrate.c',
  'sql/array.c', 'sql/error_names.c', 'sql/json.c', 'sql/pool_calls.c',
  'sql/migrate_lock.c', 'sql/migrate_session.c', 'sql/pool.c', 'sql/query.c', 'sql/text.c',
  'sql/listener.c', 'sql/span.c', 'sql/transaction.c', 'sql/value.c', 'sql/md5.c',
  'sql/migrate_settings.c')
db_args = []
db_deps = []
db_drivers = []
db_clients = {}
db_libs = []
foreach name, driver : {
    'postgres': ['libpq',
      ['connect.c', 'copy.c', 'current_types.c', 'date_style.c', 'driver.c', 'hosts.c',
        'param_types.c', 'pooler.c', 'reset.c', 'shared_call.c', 'shared_conn.c', 'values.c',
        'zone.c']],
    'mysql': ['libmariadb',
      ['connect.c', 'delimiter.c', 'driver.c', 'error_names.c', 'placeholders.c', 'server.c',
        'reset.c', 'shapes.c', 'tls.c', 'values.c']],
    'sqlite': ['sqlite3',
      ['driver.c', 'error_names.c', 'recovered_log.c', 'rounding.c', 'run.c', 'simulated.c',
        'task.c', 'vfs.c']],
  }
  client = libs[driver[0]]
  if client.found()
    driver_sources = []
    foreach source : driver[1]
      driver_sources += files(name / source)
    endforeach
    has_hook = name == 'sqlite' and cc.has_function('sqlite3_preupdate_hook', dependencies: client)
    db_libs += static_library('skein_db_' + name, driver_sources, include_directories: inc,
      c_args: has_hook ? ['-DHAVE_SQLITE_PREUPDATE'] : [], dependencies: client)
    db_clients += {name: client}
    db_args += '-DHAVE_' + name.to_upper()
    db_deps += client
    db_drivers += name
  endif
endforeach
have_redis = get_option('redis').allowed()
if have_redis
  db_libs += static_library('skein_db_redis', 'redis/call.c', 'redis/commands.c', 'redis/dial.c',
    'redis/link.c', 'redis/multi.c', 'redis/node.c', 'redis/open.c', 'redis/reply.c',
    'redis/scripts.c', 'redis/session.c', 'redis/subscriber.c', 'redis/wait.c', 'redis/wire.c',
    'redis/fan_out.c', 'redis/role.c',
    include_directories: inc)
endif
db_libs += static_library('skein_db', db_sources, c_args: db_args, include_directories: inc)
db = declare_dependency(link_with: db_libs, dependencies: [tls, net, resp] + db_deps)
libskein_parts += db_libs
libskein_deps += db_deps

if build_tests and have_redis
  test('db/redis_node', executable('db_redis_node_test', 'redis/node_test.c', dependencies: db), suite: 'unit')
endif
