# SPDX-License-Identifier: Apache-2.0
# Short programs that use nothing but include/skein; each is run by a test, and
# installed as source. tests/packaging/install_test.sh compiles them from what is installed.
example = {'include_directories': include_directories('../include')}
example_load_balancer = executable('04_load_balancer', '04_load_balancer.c',
  kwargs: example, dependencies: [net, core])

example_fibers = []
foreach e : ['01_echo_server', '02_chat']
  example_fibers += executable(e, e + '.c', kwargs: example,
    dependencies: [net, core])
endforeach

example_machines = []
foreach e : ['07_counter', '08_bank']
  example_machines += executable(e, e + '.c', kwargs: example, dependencies: [replica])
endforeach

example_shards = []
foreach e : ['03_parallel_hash', '05_worker_pool']
  example_shards += executable(e, e + '.c', kwargs: example, dependencies: core)
endforeach

http_examples = {}
foreach e : ['http_hello', 'http_server', 'http_proxy', 'websocket_chat']
  http_examples += {e: executable(e, e + '.c', kwargs: example, dependencies: http)}
  install_data(e + '.c', install_dir: get_option('datadir') / 'doc/skein/examples')
endforeach

example_simulate = executable('06_simulate', '06_simulate.c', kwargs: example,
  dependencies: [sim_user, core])

example_testing = executable('testing', 'testing.c', kwargs: example,
  dependencies: testkit)

example_quic_echo = executable('quic_echo', 'quic_echo.c', kwargs: example,
  dependencies: quic)
example_quic_protocol = executable('quic_protocol', 'quic_protocol.c',
  kwargs: example, dependencies: quic)

if build_tests
  test('examples/simulate', find_program('bash'), args: [files('simulate_test.sh'), example_simulate],
    suite: 'program', protocol: 'exitcode', timeout: 120)
  test('examples/shards', find_program('bash'), args: [files('shards_test.sh'), meson.current_build_dir()],
    depends: example_shards, suite: 'program', protocol: 'exitcode')
  test('examples/fibers', find_program('bash'), args: [files('fibers_test.sh'), meson.current_build_dir()],
    depends: example_fibers, suite: 'program', protocol: 'exitcode')
  test('examples/machines', find_program('bash'), args: [files('machines_test.sh'), meson.current_build_dir()],
    depends: example_machines, suite: ['program', 'long'], protocol: 'exitcode')
  test('examples/load_balancer', executable('load_balancer_test', 'load_balancer_test.c',
      include_directories: inc, dependencies: [net, core, cmocka]),
    args: example_load_balancer, suite: 'program', protocol: 'exitcode')
endif

# tests/tls/examples_test.py runs these against other programs' TLS.
example_tls = []
foreach e : ['tls_echo', 'tls_mutual']
  example_tls += executable(e, e + '.c', kwargs: example, dependencies: tls)
  install_data(e + '.c', install_dir: get_option('datadir') / 'doc/skein/examples')
endforeach

if have_http2
  subdir('grpc')
  subdir('cpp')
endif

example_msg = []
if have_msg
  install_data('msg_example.h', install_dir: get_option('datadir') / 'doc/skein/examples')
  foreach e : ['bus', 'client', 'pair', 'pipeline', 'publish', 'request', 'router', 'survey']
    install_data('msg_' + e + '.c', install_dir: get_option('datadir') / 'doc/skein/examples')
    example_msg += executable('msg_' + e, 'msg_' + e + '.c', kwargs: example,
      dependencies: msg)
  endforeach
endif

if have_cluster
  example_cluster = executable('cluster_hello', 'cluster_hello.c', kwargs: example,
    dependencies: cluster)
  example_partitions = executable('10_partitions', '10_partitions.c',
    kwargs: example, dependencies: partition)
endif

install_subdir('drop', install_dir: get_option('datadir') / 'doc/skein/examples')
install_subdir('notes', install_dir: get_option('datadir') / 'doc/skein/examples')
example_notes = executable('db_notes', 'notes/notes.c', kwargs: example,
  dependencies: [telemetry, db])
example_drop = executable('web_drop', 'drop/drop.c', kwargs: example,
  dependencies: [telemetry, config, db])

install_subdir('blobs', install_dir: get_option('datadir') / 'doc/skein/examples')
executable('blob_store', 'blobs/main.c', 'blobs/blobs.c', kwargs: example, dependencies: core)
example_blobs_sim = executable('blobs_simulate', 'blobs/simulate.c', 'blobs/blobs.c',
  kwargs: example, dependencies: [sim_user, core])
if build_tests
  test('examples/blobs', example_blobs_sim, args: ['--seeds', '20'], suite: ['unit', 'unsanitized'],
    timeout: 300)
endif

# tests/cpp builds this one, because the library's own build needs no C++ compiler.
install_subdir('jobs', install_dir: get_option('datadir') / 'doc/skein/examples')
install_subdir('tickets', install_dir: get_option('datadir') / 'doc/skein/examples')
executable('tickets_reporter', 'tickets/reporter.c', kwargs: example, dependencies: [telemetry, db])
if have_cluster and have_quic and not link_static and build_tests
  tickets_modules = [shared_module('provider', 'tickets/provider.c', name_prefix: '', dependencies: skein_dep)]
  foreach name, version : {'tickets': 1, 'tickets2': 2}
    tickets_modules += shared_module(name, 'tickets/machine.c', 'tickets/service.c', name_prefix: '',
      c_args: '-DVERSION=@0@'.format(version), dependencies: skein_dep)
  endforeach
  tickets_sim = executable('tickets_simulate', 'tickets/simulate.c', dependencies: skein_sim_dep)
  foreach name, run : {'tickets': ['4', 'long'], 'tickets_soak': ['1000', 'soak']}
    test('examples/' + name, tickets_sim, args: ['--seeds', run[0], '--jobs', '1'],
      depends: [tickets_modules, libskein_files], workdir: meson.current_build_dir(),
      suite: [run[1], 'unsanitized'], timeout: 7200)
  endforeach
endif
install_subdir('counters', install_dir: get_option('datadir') / 'doc/skein/examples')
example_counters = executable('counters', 'counters/counters.c', kwargs: example, dependencies: node)
executable('counters_simulate', 'counters/simulate.c', kwargs: example,
  dependencies: [http, sim_user])
example_transactions = executable('11_transactions', '11_transactions.c', kwargs: example,
  dependencies: node)
example_pinboard = executable('pinboard', 'pinboard.c', kwargs: example,
  dependencies: node)
executable('raft_core', 'raft_core.c', kwargs: example, dependencies: [raft, base])
install_subdir('sqlite', install_dir: get_option('datadir') / 'doc/skein/examples')
example_sqlite = []
if 'sqlite' in db_clients
  foreach e : [['journal', 'main.c', node], ['journal_check', 'check.c', testkit]]
    example_sqlite += executable(e[0], 'sqlite' / e[1], 'sqlite/journal.c',
      kwargs: example, dependencies: [e[2], db_clients['sqlite']])
  endforeach
endif
install_subdir('libuv', install_dir: get_option('datadir') / 'doc/skein/examples')
libuv = dependency('libuv', required: false)
if libuv.found() and build_tests
  test('examples/libuv', executable('libuv_guest', 'libuv/guest.c', kwargs: example,
    dependencies: [core, libuv]), suite: 'program')
endif
