# SPDX-License-Identifier: Apache-2.0
# These drive the nodes through their management API too.
if jansson.found() and have_quic
  foreach name, run : {
      'growth': ['full', []],
      'growth_kill': ['long', ['--kill', '2']],
      'growth_soak': ['soak', ['--kill', '6', '--rounds', '3', '--keys', '50000', '--shards', '2']]}
    test('partition/store_' + name, find_program('growth_test.py'), args: [skein_exe, run[1]],
      suite: ['program', run[0], 'unsanitized'], timeout: 1800)
  endforeach
  foreach case : ['commands', 'one_group', 'four_groups', 'lmdb', 'zones', 'recover',
      'recover_root', 'keep_partitions', 'witness', 'plaintext']
    test('partition/store_' + case, find_program('operator_test.py'), args: [skein_exe, case],
      suite: ['program', case == 'commands' ? 'long' : 'soak'], timeout: 600)
  endforeach
  foreach name, run : {'memory': ['long', []], 'lmdb': ['full', ['--store', 'lmdb']]}
    test('partition/transactions_' + name, find_program('transactions_test.py'),
      args: [skein_exe, run[1]], suite: ['program', run[0]], timeout: 600)
  endforeach
  test('partition/combine', find_program('combine_test.py'), args: skein_exe,
    suite: ['program', 'long'], timeout: 600)
  test('partition/store_redirect', find_program('redirect_test.py'), args: skein_exe,
    suite: ['program', 'long'], timeout: 600)
  foreach case, tier : {'best_replica': 'long', 'emptied_node': 'long', 'lagging_member': 'full',
      'lost_node': 'full', 'same_results': 'full', 'move_to_lost_node': 'full',
      'deleted_directory': 'long', 'other_key': 'full', 'data_node_yields': 'full',
      'data_node_copied_or_left_behind': 'full', 'withdrawn_add': 'soak',
      'settled_means_voting': 'full', 'overlapping_saves': 'full', 'too_few_nodes': 'full',
      'missed_move': 'full', 'slow_replacement': 'soak',
      'outdated_root': 'soak', 'new_members': 'soak', 'all_partitions_lost': 'soak',
      'witness': 'soak', 'empty_beside_old_copy': 'soak'}
    test('partition/lost_replicas_' + case, find_program('lost_replicas_test.py'), args: [skein_exe, case],
      suite: ['program', tier], timeout: 600)
  endforeach
  foreach case, tier : {'management': 'long', 'keys': 'full', 'gone': 'full', 'starting': 'long'}
    test('partition/data_node_' + case, find_program('data_node_test.py'), args: [skein_exe, case],
      suite: ['program', tier], timeout: 600)
  endforeach
  foreach case : ['shard_count', 'only_replica', 'returned_replica', 'identity_sample']
    test('partition/log_' + case, find_program('shard_log_test.py'), args: [skein_exe, case],
      suite: ['program', case in ['shard_count', 'identity_sample'] ? 'long' : 'full'], timeout: 600)
  endforeach
  foreach case : ['memory', 'table']
    test('cluster/verify_' + case, find_program('verify_test.py'), args: [skein_exe, case],
      suite: ['program', 'long'], timeout: 600)
  endforeach
  test('partition/load', find_program('load_test.py'), args: [skein_exe],
    suite: ['program', 'full'], timeout: 600)
  test('partition/shards', find_program('shards_test.py'), args: skein_exe,
    suite: ['program', 'long'], timeout: 600)
  if have_tls
    test('partition/shards_tls', find_program('shards_test.py'), args: [skein_exe, 'tls'],
      suite: ['program', 'full'], timeout: 600)
  endif
  test('partition/split', find_program('split_test.py'), args: skein_exe,
    suite: ['program', 'full'], timeout: 600)
  test('cluster/outcome-sample', find_program('outcome_sample_test.py'), args: skein_exe,
    suite: ['program', 'long'], timeout: 600)
  test('cluster/watch-sample', find_program('watch_sample_test.py'), args: skein_exe,
    suite: ['program', 'long'], timeout: 600)
  test('partition/units-sample', find_program('units_sample_test.py'), args: skein_exe,
    suite: ['program', 'long'], timeout: 600)
  test('partition/split-sample', find_program('split_sample_test.py'), args: skein_exe,
    suite: ['program', 'long'], timeout: 600)
  test('partition/messages', find_program('messages_test.py'), args: skein_exe,
    suite: ['program', 'full'], timeout: 600)
  foreach name, run : {'features': ['full', []], 'features_lmdb': ['soak', ['--store', 'lmdb']]}
    test('partition/store_' + name, find_program('store_partitions_test.py'),
      args: [skein_exe, run[1]], suite: ['program', run[0]], timeout: 600)
  endforeach
  test('partition/applications', find_program('applications_test.py'), args: skein_exe,
    suite: ['program', 'soak'], timeout: 1200)
  test('partition/store_clients', find_program('clients_test.py'), args: skein_exe, suite: 'soak',
    timeout: 1200)
endif
