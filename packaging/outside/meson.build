# SPDX-License-Identifier: Apache-2.0
# Finds other projects' libraries, and gives each to the rest of the build as libs[NAME].
#   for      the features that call it; without any, the program needs it
#   within   a feature without which it is not used at all
#   names    its names for pkg-config, which differ between systems; NAME by default
#   plain    where no .pc file is installed: the library, its header, and a symbol of that header
#   package  its row in tools/deps
#   system   warnings in its headers are ignored
outside_table = {
  'gnutls': {'for': ['tls'], 'version': ['>=3.7.3'], 'package': 'libgnutls28-dev'},
  'jansson': {'for': ['json'], 'package': 'libjansson-dev'},
  'libcrypt': {'for': ['etcd'], 'names': ['libcrypt', 'libxcrypt'], 'package': 'libcrypt-dev',
    'plain': ['crypt', 'crypt.h', 'crypt_gensalt_rn']},
  'libfyaml': {'for': ['yaml'], 'package': 'libfyaml-dev'},
  'liblz4': {'for': ['compression'], 'package': 'liblz4-dev'},
  'liblzf': {'names': ['liblzf', 'lzf'], 'package': 'liblzf-dev', 'system': true,
    'plain': ['lzf', 'lzf.h', 'lzf_decompress']},
  'libmariadb': {'for': ['mysql'], 'version': ['>=3.1'], 'package': 'libmariadb-dev'},
  'libnghttp2': {'for': ['http2'], 'version': ['>=1.52'], 'package': 'libnghttp2-dev'},
  'libngtcp2': {'for': ['quic'], 'within': 'tls', 'version': ['>=0.12.1'], 'package': 'libngtcp2-dev'},
  'libngtcp2_crypto_gnutls': {'for': ['quic'], 'within': 'tls', 'version': ['>=0.12.1'],
    'package': 'libngtcp2-crypto-gnutls-dev'},
  'libpq': {'for': ['postgres'], 'version': ['>=14'], 'package': 'libpq-dev'},
  'libprotobuf-c': {'for': ['etcd'], 'package': 'libprotobuf-c-dev'},
  'libsodium': {'for': ['sodium'], 'within': 'msg', 'package': 'libsodium-dev'},
  'liburing': {'for': ['io_uring'], 'package': 'liburing-dev'},
  'libxxhash': {'package': 'libxxhash-dev', 'system': true, 'plain': ['xxhash', 'xxhash.h', 'XXH3_64bits']},
  'libzstd': {'for': ['compression'], 'within': 'msg', 'package': 'libzstd-dev'},
  'lmdb': {'names': ['lmdb', 'liblmdb'], 'package': 'liblmdb-dev', 'plain': ['lmdb', 'lmdb.h', 'mdb_env_open']},
  # Scripts must give the same result on every replica, so neither LuaJIT nor a later Lua will do.
  'lua': {'names': ['lua5.1', 'lua-5.1', 'lua51', 'lua'], 'version': ['>=5.1', '<5.2'],
    'package': 'liblua5.1-0-dev', 'system': true, 'plain': ['lua', 'lua.h', 'LUA_GLOBALSINDEX']},
  'snappy': {'for': ['compression'], 'within': 'msg', 'package': 'libsnappy-dev',
    'plain': ['snappy', 'snappy-c.h', 'snappy_compress']},
  'sqlite3': {'for': ['sqlite'], 'version': ['>=3.37'], 'package': 'libsqlite3-dev'},
  'zlib': {'for': ['gzip', 'compression'], 'package': 'zlib1g-dev', 'plain': ['z', 'zlib.h', 'deflate']},
}

not_found = dependency('', required: false)
libs = {}
missing_lines = []
missing_packages = []
foreach name, row : outside_table
  # The management API needs jansson even without the library's feature.
  for_program = not libraries_only and ('for' not in row or name == 'jansson')
  wanted = for_program
  switches = []
  foreach feature : row.get('for', [])
    wanted = wanted or get_option(feature).allowed()
    switches += get_option(feature).enabled() ? ['-D@0@=disabled'.format(feature)] : []
  endforeach
  if ('within' in row and get_option(row['within']).disabled()) or (name == 'liburing' and not linux_calls)
    wanted = false
  endif

  found = not_found
  foreach alias : wanted ? row.get('names', [name]) : []
    if not found.found()
      found = dependency(alias, version: row.get('version', []), required: false, method: 'pkg-config',
        allow_fallback: true, include_type: 'system' in row ? 'system' : 'preserve')
    endif
  endforeach
  if wanted and not found.found() and 'plain' in row
    plain = cc.find_library(row['plain'][0], required: false)
    if plain.found() and cc.has_header_symbol(row['plain'][1], row['plain'][2])
      found = declare_dependency(dependencies: plain, variables: {'link_flag': '-l' + row['plain'][0]})
    endif
  endif
  libs += {name: found}

  if wanted and not found.found() and (for_program or switches.length() > 0)
    way_out = for_program ? [] : ['(or build without it: @0@)'.format(' '.join(switches))]
    missing_lines += '    ' + ' '.join([name] + row.get('version', []) + way_out)
    missing_packages += row['package']
  endif
endforeach

if missing_packages.length() > 0
  advice = run_command('sh', files('../../tools/install-deps'), '--advise', missing_packages, check: true)
  error('\n'.join(['these libraries are missing, or have another version:'] + missing_lines + advice.stdout().strip()))
endif
