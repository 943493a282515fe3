# SPDX-License-Identifier: Apache-2.0
# The parts into which the library is split, from the bottom up (docs/install.md). Each becomes
# libskein-NAME, shared and static, with a pkg-config file, a CMake target and a Debian package.
#   layers   its static libraries, without "skein_"; `cluster` also gets those that no row names
#   needs    all the parts that it calls, also indirectly, from the top down
#   outside  the other projects' libraries that it calls
#   table    makes it a plug-in, which is loaded on first use (src/core/process/plugin.h)
#   add_on   it is not included in `skein`
libm = cc.find_library('m')
part_table = {
  'core': {'layers': ['base', 'obs', 'core', 'net', 'resp', 'config_value'], 'needs': [],
    'outside': [liburing, libm], 'text': 'fibers, shards, files, sockets, logs and metrics'},
  'tls': {'layers': ['tls'], 'needs': ['core'], 'outside': [gnutls], 'text': 'keys and TLS'},
  'quic': {'layers': ['quic'], 'needs': ['tls', 'core'], 'outside': quic_deps, 'text': 'QUIC'},
  'config': {'layers': ['config'], 'needs': ['core'], 'outside': [config_json, config_yaml],
    'text': 'options and configuration files'},
  'compress': {'layers': ['compress'], 'needs': ['core'], 'outside': [zlib], 'text': 'deflate'},
  'web': {'layers': ['http', 'telemetry'], 'needs': ['compress', 'tls', 'core'],
    'outside': http_deps, 'text': 'HTTP, WebSocket and the export of telemetry'},
  'rpc': {'layers': ['rpc'], 'needs': ['web', 'quic', 'compress', 'tls', 'core'], 'outside': http_deps,
    'text': 'gRPC'},
  'msg': {'layers': ['msg'], 'needs': ['quic', 'compress', 'tls', 'core'],
    'outside': get_variable('msg_libraries', []), 'text': 'messaging sockets'},
  'msg-ws': {'layers': ['msg_ws'], 'needs': ['msg', 'web', 'quic', 'compress', 'tls', 'core'],
    'table': 'msg_websocket_transports', 'text': 'messaging over WebSocket'},
  'db': {'layers': ['db'], 'needs': ['core'], 'text': 'the interface to SQL databases'},
  'postgres': {'layers': ['db_postgres'], 'needs': ['db', 'core'], 'table': 'db_postgres_driver',
    'outside': db_clients.get('postgres', []), 'text': 'the driver for PostgreSQL'},
  'mysql': {'layers': ['db_mysql'], 'needs': ['db', 'core'], 'table': 'db_mysql_driver',
    'outside': db_clients.get('mysql', []), 'text': 'the driver for MySQL and MariaDB'},
  'sqlite': {'layers': ['db_sqlite'], 'needs': ['db', 'core'], 'table': 'db_sqlite_driver',
    'outside': db_clients.get('sqlite', []), 'text': 'the driver for SQLite'},
  'redis': {'layers': ['db_redis'], 'needs': ['db', 'tls', 'core'], 'text': 'the Redis client'},
  'replica': {'layers': ['raft', 'disk', 'table', 'peer', 'replica', 'failure', 'partition'],
    'needs': ['quic', 'tls', 'core'], 'outside': [lz4],
    'text': 'Raft, replicated state machines and partitions'},
  'lmdb': {'layers': ['table_lmdb'], 'needs': ['replica', 'quic', 'tls', 'core'],
    'table': 'table_lmdb_plugin', 'outside': [lmdb], 'text': 'tables on disk'},
  'cluster': {'layers': ['gossip', 'node'],
    'needs': ['replica', 'msg', 'rpc', 'web', 'config', 'quic', 'compress', 'tls', 'core'],
    'outside': [jansson],
    'text': 'discovery, gossip, the management API and whole nodes'},
  'sim': {'layers': ['sim_world', 'sim_user', 'linear'], 'needs': ['core'], 'add_on': true},
  'test': {'layers': ['testkit'], 'needs': ['replica', 'msg', 'rpc', 'web', 'quic', 'compress', 'tls', 'core'],
    'add_on': true},
}

layers_by_part = {}
foreach layer : libskein_parts + libskein_sim_parts + testkit_lib
  home = 'cluster'
  foreach name, part : part_table
    if layer.name().replace('skein_', '') in part['layers']
      home = name
    endif
  endforeach
  layers_by_part += {home: layers_by_part.get(home, []) + [layer]}
endforeach

# A part whose feature is switched off has no layers, and is left out.
parts = {}
pack_arguments = []
pack_outputs = ['libskein.a']
pack_folders = [get_option('libdir')]
foreach name, part : part_table
  if name not in layers_by_part
    continue
  endif
  needs = []
  foreach lower : part['needs']
    needs += lower in parts ? [lower] : []
  endforeach
  kind = 'add_on' in part ? 'add-on' : 'part'
  kind = 'table' in part ? 'plug-in' : kind
  outside = []
  outside += part.get('outside', [])
  parts += {name: part + {'needs': needs, 'outside': outside, 'kind': kind,
    'output': pack_outputs.length()}}
  pack_arguments += [kind + ':' + name, layers_by_part[name]]
  pack_outputs += ['libskein-' + name + '.a', 'libskein-' + name + '.map']
  pack_folders += [get_option('libdir'), false]
endforeach
