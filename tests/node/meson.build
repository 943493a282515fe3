# SPDX-License-Identifier: Apache-2.0
# A service in C whose state is not a table. The tests of other folders use it too.
job_queue_sources = files('job_queue/queue.c', 'job_queue/service.c')
job_queue = executable('jobs', 'job_queue/main.c', job_queue_sources, dependencies: node)
job_queue_sim = executable('job_queue_sim', 'job_queue/simulate.c', job_queue_sources,
  dependencies: [node, sim_user])

test('node/service', executable('node_service_test', 'service_test.c',
  dependencies: [node, sim_user, cmocka]), suite: 'unit', timeout: 180)
test('node/session', executable('node_session_test', 'session_test.c',
  dependencies: [node, sim_user, cmocka]), suite: 'unit', timeout: 180)
test('node/adoption', executable('node_adoption_test', 'adoption_test.c',
  dependencies: [without_debug_info, node, sim_user, cmocka]), suite: 'unit', timeout: 180)
test('node/typed', executable('node_typed_test', 'typed_test.c', 'typed_old.c',
  dependencies: [without_debug_info, node, sim_user, cmocka]), suite: 'unit', timeout: 180)
# It keeps its debug information, by which the simulator finds a clock in a static link.
test('node/safety', executable('node_safety_test', 'safety_test.c',
  dependencies: [node, sim_user, dependency('cmocka')]), suite: 'unit', timeout: 180,
  env: {'LSAN_OPTIONS': 'detect_leaks=0'})
# So does this one.
test('node/divergence', executable('node_divergence_test', 'divergence_test.c',
  dependencies: [node, sim_user, dependency('cmocka')]), suite: 'unit', timeout: 180,
  env: {'LSAN_OPTIONS': 'detect_leaks=0'})
test('node/commit', executable('node_commit_test', 'commit_test.c',
  dependencies: [node, sim_user, cmocka]), suite: 'unit', timeout: 180,
  env: {'LSAN_OPTIONS': 'detect_leaks=0'})
test('node/transactions', executable('node_transactions_test', 'transactions_test.c',
  dependencies: [node, sim_user, cmocka]), suite: 'unit', timeout: 180)
# A simulated crash cannot free what jansson has allocated, which a sanitizer reports as a leak
# (docs/library/embedding.md).
test('node/job_queue_sim', job_queue_sim, args: ['1', '2'], suite: ['unit', 'unsanitized'],
  timeout: 180)
inventory_sim = executable('inventory_sim', 'inventory_sim.c',
  dependencies: [without_debug_info, node, sim_user])
test('node/inventory_sim', inventory_sim, args: ['--seeds', '6', '--jobs', '1'],
  suite: ['unit', 'unsanitized'], timeout: 180)
test('node/inventory_hunt', inventory_sim, args: ['--hunt', '1200'], suite: 'soak', timeout: 3600)
feed_sim = executable('feed_sim', 'feed_sim.c', dependencies: [without_debug_info, node, sim_user])
test('node/feed_sim', feed_sim, args: ['--seeds', '6', '--jobs', '1'],
  suite: ['unit', 'unsanitized'], timeout: 300)
test('node/feed_hunt', feed_sim, args: ['--hunt', '600'], suite: 'soak', timeout: 3600)
test('node/outbox', executable('node_outbox_test', 'outbox_test.c',
  dependencies: [without_debug_info, node, sim_user, cmocka]), suite: 'unit', timeout: 300,
  env: {'LSAN_OPTIONS': 'detect_leaks=0'})
if have_tls and jansson.found()
  letters_sim = executable('letters_sim', 'letters_sim.c',
    dependencies: [without_debug_info, node, sim_user])
  test('node/letters_sim', letters_sim, args: ['--seeds', '7', '--jobs', '1'],
    suite: ['unit', 'unsanitized'], timeout: 300)
  test('node/letters_hunt', letters_sim, args: ['--hunt', '600'], suite: 'soak', timeout: 3600)
endif
test('node/extras', executable('node_extras_test', 'extras_test.c',
  dependencies: [node, testkit, sim_user, cmocka]), suite: 'unit', timeout: 180,
  env: {'LSAN_OPTIONS': 'detect_leaks=0'})
test('node/table', executable('node_table_test', 'table_test.c',
  dependencies: [node, sim_user, cmocka]), suite: 'unit', timeout: 180,
  env: {'LSAN_OPTIONS': 'detect_leaks=0'})
test('node/upgrade', executable('node_upgrade_test', 'upgrade_test.c',
  dependencies: [node, sim_user, cmocka]), suite: 'unit', timeout: 300,
  env: {'LSAN_OPTIONS': 'detect_leaks=0'})
test('node/binding', executable('node_binding_test', 'binding_test.c',
  dependencies: [node, sim_user, cmocka]), suite: 'unit', timeout: 180,
  env: {'LSAN_OPTIONS': 'detect_leaks=0'})
if jansson.found()
  test('node/fatal', executable('node_fatal_test', 'fatal_test.c',
    dependencies: [node, sim_user, cmocka]), suite: ['unit', 'unsanitized'], timeout: 180)
  test('node/feed', executable('node_feed_test', 'feed_test.c',
    dependencies: [node, sim_user, cmocka]), suite: 'unit', timeout: 180)
  test('node/feed_resume', executable('node_feed_resume_test', 'feed_resume_test.c',
    dependencies: [node, sim_user, cmocka]), suite: 'unit', timeout: 180)
  test('node/pruning', executable('node_pruning_test', 'pruning_test.c',
    dependencies: [node, sim_user, cmocka]), suite: 'unit', timeout: 180)
  foreach scenario : ['rescue', 'partial', 'sample', 'full', 'upgrade', 'large']
    test('node/inventory_' + scenario, find_program('inventory_test.py'),
      args: [skein_exe, example_transactions, scenario], timeout: 900,
      suite: ['program', 'unsanitized', scenario in ['rescue', 'sample', 'full'] ? 'long' : 'full'])
  endforeach
  test('node/totals', find_program('inventory_test.py'), timeout: 180, suite: ['program', 'long'],
    args: [skein_exe, executable('node_totals', 'totals.c', dependencies: [without_debug_info, node]), 'totals'])
  test('node/letters', find_program('letters_test.py'), timeout: 300, suite: ['program', 'long'],
    args: [skein_exe, executable('node_letters', 'letters.c', dependencies: [without_debug_info, node])])
  test('node/undone_sample', find_program('undone_sample_test.py'), timeout: 180,
    args: executable('node_undone', 'undone.c', dependencies: [without_debug_info, node]),
    suite: ['program', 'long'])
  test('node/upkeep', executable('node_upkeep_test', 'upkeep_test.c',
    dependencies: [node, sim_user, cmocka]), suite: 'unit', timeout: 180,
    env: {'LSAN_OPTIONS': 'detect_leaks=0'})
  test('node/slow_digest', executable('node_slow_digest_test', 'slow_digest_test.c',
    dependencies: [node, sim_user, cmocka]), suite: 'unit', timeout: 180,
    env: {'LSAN_OPTIONS': 'detect_leaks=0'})
  test('node/migration', find_program('migration_test.py'),
    args: [skein_exe, executable('node_migrating', 'migrating.c', dependencies: [without_debug_info, node])],
    suite: ['program', 'long'], timeout: 300)
  # The test reads the names in a crash's backtrace, so this program keeps its debug information.
  fatal_jobs = executable('node_fatal_jobs', 'fatal_jobs.c', job_queue_sources, dependencies: node)
  foreach scenario : ['service', 'partitions', 'killed', 'store', 'resent']
    test('node/fatal_' + scenario, find_program('fatal_test.py'),
      args: [skein_exe, fatal_jobs, scenario],
      suite: ['program', 'unsanitized', scenario == 'service' ? 'long' : 'full'], timeout: 300)
  endforeach
endif
test('node/blocked', find_program('blocked_test.py'),
  args: executable('node_blocking', 'blocking.c', dependencies: [node, without_debug_info]),
  suite: 'program', timeout: 120)
test('node/job_queue_soak', job_queue_sim, args: ['1', '300'], suite: 'soak', timeout: 3600)

if have_cluster and have_quic and jansson.found()
  test('node/cluster', executable('node_cluster_test', 'cluster_test.c',
    dependencies: [scenario_runner, node, sim_user]), suite: 'unit', timeout: 180)
  test('node/web', executable('node_web_test', 'web_test.c', dependencies: [node, sim_user, cmocka]),
    suite: 'unit', timeout: 180)
  node_web = executable('node_web', 'web.c', dependencies: [without_debug_info, node])
  test('node/web_program', find_program('web_test.py'), args: [skein_exe, node_web, make_certificates],
    suite: 'program', timeout: 300)
  node_inspected = executable('node_inspected', 'inspected.c',
    dependencies: [without_debug_info, node, sim_user])
  foreach case, tier : {'nodes': ['long'], 'story': [], 'browser': ['full']}
    test('node/inspect_' + case, find_program('inspect_test.py'),
      args: [skein_exe, node_inspected, case], suite: ['program'] + tier, timeout: 600)
  endforeach
  node_handlers = executable('node_handlers_test', 'handlers_test.c',
    dependencies: [node, sim_user, cmocka])
  test('node/handlers', node_handlers, suite: 'unit', timeout: 300,
    env: {'LSAN_OPTIONS': 'detect_leaks=0'})
  foreach case, tier : {'commands': ['long'], 'browser': ['full']}
    test('node/failed_' + case, find_program('failed_test.py'),
      args: [skein_exe, node_handlers, case], suite: ['program'] + tier, timeout: 300)
  endforeach
  test('node/paused', find_program('paused_test.py'), args: node_web, suite: ['program', 'full'],
    timeout: 300)
  if have_http2 and have_msg
    test('node/token', executable('node_token_test', 'token_test.c',
      dependencies: [scenario_runner, node, sim_user]), suite: 'unit', timeout: 180)
  endif
  test('node/pinboard', find_program('pinboard_test.py'), args: [skein_exe, example_pinboard],
    suite: ['program', 'full'], timeout: 300)
  foreach scenario : ['life', 'data_node', 'offline']
    test('node/job_queue_' + scenario, find_program('job_queue_test.py'),
      args: [skein_exe, job_queue, scenario], suite: ['program', scenario in ['life', 'offline'] ? 'long' : 'full'], timeout: 600)
  endforeach
endif

if example_sqlite.length() > 0
  test('node/sqlite', find_program('sqlite_test.py'), args: [example_sqlite, skein_exe],
    suite: 'program', timeout: 180)
endif
