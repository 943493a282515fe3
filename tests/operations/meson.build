# SPDX-License-Identifier: Apache-2.0
# Each script's cases: those that take a second or two are in the long suite, the rest in the soak.
operations_cases = {
  'restore': {'long': ['status_notices_two_clusters', 'a_volume_may_have_other_files'],
              'soak': ['a_second_restore_is_refused']},
  'names': {'long': ['the_listening_address_may_differ'],
            'soak': ['names_are_stored_and_followed', 'plaintext_stays_on_loopback']},
  'resources': {
    'long': ['one_short_voter_stops_growth', 'the_smallest_voter_bounds_a_write',
             'history_gives_way', 'a_service_gives_way', 'full_disk_in_memory', 'full_disk_with_lmdb',
             'clients_leave_descriptors_for_files', 'lmdb_shares_the_address_space',
             'expired_keys_leave_an_idle_node', 'the_limit_is_followed'],
    'full': ['growing_values_do_not_end_a_node', 'a_cache_keeps_within_the_limit'],
    'soak': ['the_limit_follows_the_rlimit', 'full_disk_with_small_values_in_lmdb',
             'deleted_data_is_given_back', 'a_vanished_client_is_closed']},
  'clients': {'long': ['an_http_body_is_not_executed', 'a_long_read_leaves_room'],
              'soak': ['a_long_read_yields', 'long_writes_are_applied', 'the_cluster_map_is_true']},
  'clock': {'long': ['a_jump_is_not_followed', 'a_restore_resets_log_time',
                     'the_history_follows_log_time'],
            'soak': ['the_majority_bounds_a_leader']},
  'process': {'long': ['tells_the_manager_and_survives_sighup', 'runs_with_large_pages',
                       'logs_json_with_priorities'],
              'soak': ['takes_values_as_typed']},
  'progress': {'long': ['a_loading_node_is_shown_and_passed_over'],
               'soak': ['tools_outlast_their_default_timeouts', 'a_wait_without_progress_ends']},
  'table_file': {'long': ['an_idle_file_shrinks_or_is_named', 'a_restore_names_its_room'],
                 'full': ['a_backup_hurries_and_leaves_no_waste', 'partitions_shrink_and_are_measured']},
  'batching': {'long': []},
  'libraries': {'soak': []},
}
operations_preloads = {'clock': shared_module('wrong_clock', 'wrong_clock.c'),
                       'process': shared_module('large_pages', 'large_pages.c')}
foreach name, suites : operations_cases
  script = find_program(name + '_test.py')
  preload = name in operations_preloads ? [operations_preloads[name]] : []
  service = name == 'resources' ? [job_queue] : []
  foreach suite, cases : suites
    test('operations/' + name + (suite == 'long' ? '' : '_' + suite), script, args: [skein_exe, cases],
      depends: preload + service,
      env: {'PRELOAD': preload.length() > 0 ? preload[0].full_path() : '',
            'SERVICE': service.length() > 0 ? service[0].full_path() : ''},
      suite: ['program', suite, 'unsanitized'], timeout: 1200)
  endforeach
endforeach

# Ten minutes for each shape in the soak.
extremes_test = find_program('extremes_test.py')
foreach shape : ['plain', 'partitions', 'lmdb']
  test('operations/extremes_' + shape, extremes_test, args: [skein_exe, shape], env: {'DURATION': '8'},
    suite: ['program', shape == 'plain' ? 'long' : 'full', 'unsanitized'], timeout: 600)
  test('operations/extremes_' + shape + '_soak', extremes_test, args: [skein_exe, shape],
    env: {'DURATION': '600', 'SEED': '2'}, suite: ['program', 'soak', 'unsanitized'], timeout: 1800)
endforeach
foreach case : ['crowd', 'costly']
  test('operations/extremes_' + case, extremes_test, args: [skein_exe, case],
    suite: ['program', 'full', 'unsanitized'], timeout: 600)
endforeach
test('operations/extremes_cgroup_soak', extremes_test, args: [skein_exe, 'cgroup'],
  env: {'DURATION': '600', 'SEED': '2'}, suite: ['program', 'soak', 'unsanitized'], timeout: 1800)

foreach mode : ['busy', 'quota']
  test('operations/false_elections_' + mode, find_program('false_elections_test.py'), args: [skein_exe, mode],
    suite: ['program', 'soak', 'unsanitized'], is_parallel: false, timeout: 7200)
endforeach

full_size_test = find_program('full_size_test.py')
foreach store_kind, sizes : {'memory': ['--size', '2G'], 'lmdb': ['--size', '3G', '--memory', '512M']}
  test('operations/full_size_' + store_kind, full_size_test, args: [skein_exe, '--store', store_kind, sizes],
    suite: ['program', 'soak', 'unsanitized'], is_parallel: false, timeout: 7200)
endforeach

test('operations/cold_keys', find_program('cold_keys_test.py'), args: skein_exe,
  suite: ['program', 'full', 'unsanitized'], timeout: 600)
test('operations/cold_data', find_program('cold_data_test.py'), args: skein_exe,
  suite: ['program', 'soak', 'unsanitized'], is_parallel: false, timeout: 3600)

test('operations/overload', find_program('overload_test.py'),
  args: executable('long_polls', 'long_polls.c', dependencies: http),
  suite: ['program', 'full', 'unsanitized'], timeout: 600)
host_cases = {
  'long': ['data_on_tmpfs_is_a_notice', 'starts_without_proc', 'many_cores_fit_little_memory',
           'a_dead_name_server_is_named', 'mdns_beside_bridges_with_late_addresses'],
  'full': ['a_given_address_may_come_late', 'an_ipv6_address_may_be_tentative',
           'a_running_node_gets_another_address', 'clients_leave_stacks_for_peers']}
foreach suite, cases : host_cases
  test('operations/host_' + suite, find_program('host_test.py'), args: [skein_exe, cases],
    suite: ['program', suite, 'unsanitized'], timeout: 600)
endforeach

relief_test = find_program('relief_test.py')
foreach store_kind, size : {'memory': '100M', 'lmdb': '150M'}
  test('operations/relief_' + store_kind, relief_test,
    args: [skein_exe, '--store', store_kind, '--size', size, '--rate', '300', '--patient'],
    suite: ['program', 'full', 'unsanitized'], timeout: 900)
endforeach
test('operations/relief_memory_soak', relief_test, args: [skein_exe, '--store', 'memory'],
  suite: ['program', 'soak', 'unsanitized'], is_parallel: false, timeout: 7200)

test('operations/ageing', find_program('ageing_test.py'), args: skein_exe,
  suite: ['program', 'long', 'unsanitized'], timeout: 600)
endurance_test = find_program('endurance_test.py')
test('operations/endurance', endurance_test, args: skein_exe,
  suite: ['program', 'long', 'unsanitized'], timeout: 600)
test('operations/endurance_soak', endurance_test, args: [skein_exe, '--hour'],
  suite: ['program', 'soak', 'unsanitized'], timeout: 7200)

foreach shape : ['plain', 'partitioned']
  test('operations/faults_' + shape, find_program('faults_test.py'), args: [skein_exe, shape],
    suite: ['program', 'full', 'unsanitized'], is_parallel: false, timeout: 3600)
endforeach
