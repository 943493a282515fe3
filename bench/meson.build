# SPDX-License-Identifier: Apache-2.0
# Programs that only bench/run needs: not built by default.
executable('floor', 'floor.c', build_by_default: false)
executable('bench_fiber', 'fiber.c', dependencies: core, build_by_default: false)
bench_hosts = executable('bench_hosts', 'hosts.c', 'hosts_node.c', include_directories: inc,
  dependencies: [replica, linear, core], build_by_default: build_tests)
if build_tests
  # Few groups and seconds: that all of it works. What it costs is for `bench/run log` to show.
  test('bench/hosts', bench_hosts, args: ['--groups', '100', '--writes', '1000', '--seconds', '1'],
    suite: ['program', 'long'], timeout: 180)
endif
executable('bench_partitions_sim', 'partitions_sim.c', dependencies: sim, build_by_default: false)
executable('bench_raft', 'raft.c', include_directories: inc, dependencies: [raft, base],
  build_by_default: false)
executable('bench_shards', 'shards.c', include_directories: inc, dependencies: core,
  build_by_default: false)
libuv = dependency('libuv', required: false)
if libuv.found()
  executable('echo', 'echo.c', 'echo_bare.c', 'echo_ours.c', 'echo_uv.c',
    include_directories: inc, dependencies: [core, liburing, libuv], build_by_default: false)
  executable('bench_shares', 'shares.c', include_directories: inc, dependencies: [core, libuv],
    build_by_default: false)
endif
executable('bench_splice', 'splice.c', include_directories: inc, dependencies: core,
  build_by_default: false)
executable('bench_store', 'store.c', include_directories: inc,
  dependencies: [table_lmdb, core], build_by_default: false)
executable('bench_counters', 'counters.c', dependencies: node, build_by_default: false)
executable('bench_holds', 'typed/holds.c', dependencies: node, build_by_default: false)
executable('bench_outbox', 'outbox.c', dependencies: node, build_by_default: false)
executable('bench_sales', 'typed/sales.c', dependencies: node, build_by_default: false)
executable('bench_tokens', 'tokens.c', dependencies: node, build_by_default: false)
if have_cluster and jansson.found() and add_languages('cpp', native: false, required: false)
  executable('bench_jobs', '../examples/jobs/jobs.cc', dependencies: node,
    cpp_args: [program_args, '-Wno-missing-field-initializers', '-fno-omit-frame-pointer'],
    override_options: ['cpp_std=c++17'], build_by_default: false)
  executable('bench_typed_table', 'typed/table.cc', dependencies: node,
    cpp_args: [program_args, '-Wno-missing-field-initializers'], override_options: ['cpp_std=c++17'],
    build_by_default: false)
  executable('bench_jobs_load', 'whole_service/load.c', dependencies: msg, build_by_default: false)
endif
executable('bench_overload', 'overload.c', 'overload_client.c', 'overload_server.c',
  include_directories: inc, dependencies: [net, core], build_by_default: false)
executable('bench_file', 'file.c', include_directories: inc, dependencies: core, build_by_default: false)
executable('bench_wal_log', 'wal_log.c', include_directories: inc, dependencies: [disk, core],
  build_by_default: false)
if have_msg
  foreach name, libraries : {'bare': [], 'skein': [msg],
      'zmq': [dependency('libzmq', required: false, disabler: true)],
      'nng': [cc.find_library('nng', required: false, disabler: true)]}
    executable('bench_msg_' + name, 'messaging/peer.c', 'messaging' / name + '.c',
      include_directories: inc, dependencies: libraries + [threads], build_by_default: false)
  endforeach
endif
executable('bench_http_bare', 'http_bare.c', build_by_default: false)
if 'postgres' in db_drivers
  executable('bench_items', 'web_database/items.c', dependencies: [telemetry, db], build_by_default: false)
  executable('bench_items_bare', 'web_database/bare.c', include_directories: inc,
    dependencies: db_clients['postgres'],
    build_by_default: false)
endif
executable('bench_proxy_bare', 'proxy_bare.c', build_by_default: false)
executable('bench_gossip', 'gossip.c', dependencies: [gossip_net, gossip, cc.find_library('m')],
  build_by_default: false)

# A program of `bench/run wide` is left out if a library of its peers is missing.
if have_tls and have_http2 and have_msg and have_redis and db_drivers.length() == 3
  executable('bench_wide_web', 'wide/web.c', dependencies: [telemetry, rpc], build_by_default: false)
  foreach source, needs : {
      'db.c': [[db], []],
      'runtime.c': [[quic], []],
      'msg.c': [[msg], ['libzmq']],
      'clients.c': [[db, rpc], ['hiredis', 'libcurl']],
      'json.cc': [[core, jansson], ['simdjson', 'RapidJSON']],
      'parts.cc': [[table, core], ['spdlog', 'prometheus-cpp-core', 'absl_btree']],
      'service.cc': [[node], []],
    }
    libraries = needs[0]
    foreach name : needs[1]
      libraries += dependency(name, method: 'pkg-config', include_type: 'system', required: false, disabler: true)
    endforeach
    if source.endswith('.c') or add_languages('cpp', native: false, required: false)
      executable('bench_wide_' + fs.stem(source), 'wide/turns.c', 'wide' / source, include_directories: inc,
        dependencies: libraries, cpp_args: ['-g0', '-Wno-missing-field-initializers'],
        override_options: ['cpp_std=c++17'], build_by_default: false)
    endif
  endforeach
endif
