# SPDX-License-Identifier: Apache-2.0
test('cluster/library', executable('cluster_test', 'main.c', 'formation_cases.c', 'node_cases.c',
  'recovery_cases.c', 'source_cases.c', dependencies: [recovery, cmocka]), suite: 'unit', timeout: 180)

# A simulated crash cannot free what GnuTLS has allocated, which a sanitizer would report.
cluster_sim_test = executable('cluster_sim_test', 'sim_test.c', dependencies: [cluster, sim_user])
foreach scenario : ['formation', 'messages']
  test('cluster/sim_' + scenario, cluster_sim_test, args: [scenario, '1', '2'],
    suite: ['unit', 'unsanitized'], timeout: 180)
  test('cluster/seeds_' + scenario, cluster_sim_test, args: [scenario, '3', '10'], suite: 'long',
    timeout: 300)
  test('cluster/soak_' + scenario, cluster_sim_test, args: [scenario, '1', '200'], suite: 'soak',
    timeout: 3600)
endforeach

foreach kind : ['plain', 'partitions']
  test('cluster/regions_' + kind, find_program('regions_test.py'), args: [skein_exe, kind],
    suite: ['program', kind == 'plain' ? 'long' : 'full'], timeout: 600)
endforeach
guide_test = find_program('guide_test.py')
test('cluster/guide', guide_test, args: [skein_exe, 'life'], suite: ['program', 'long'], timeout: 600)
test('cluster/guide_ipv6', guide_test, args: [skein_exe, 'ipv6'], suite: ['program', 'full'], timeout: 600)
test('cluster/guide_older', guide_test, args: [skein_exe, 'older'], suite: ['program', 'full'],
  timeout: 600)
foreach page : ['recovery', 'undo', 'crashes', 'full', 'disks', 'lost_majority', 'lost_cluster', 'partitions']
  test('cluster/emergency_' + page, find_program('emergency_test.py'), args: [skein_exe, page],
    suite: ['program', 'full', 'unsanitized'], timeout: 900)
endforeach
if is_variable('skein_etcd_exe')
  test('cluster/guide_etcd', guide_test, args: [skein_exe, 'etcd', skein_etcd_exe],
    suite: ['program', 'full'], timeout: 600)
endif
if have_tls and have_quic
  foreach case, tiers : {'files': [], 'incomplete': [], 'cluster': ['long']}
    test('cluster/setup_' + case, find_program('setup_test.py'), args: [skein_exe, case],
      suite: ['program'] + tiers, timeout: 600)
  endforeach
  foreach case, tier : {'copies': 'long', 'restore': 'long', 'recover': 'full', 'guards': 'full',
                        'bucket': 'full', 'certificates': 'full', 'race': 'full', 'files': 'long',
      'overtaken': 'full', 'revoked': 'long'}
    test('cluster/later_days_' + case, find_program('later_days_test.py'), args: [skein_exe, case],
      suite: ['program', tier], timeout: 600)
  endforeach
  test('cluster/setup_interrupted', find_program('setup_test.py'),
    args: [skein_exe, 'interrupted',
      shared_module('failing_disk', 'failing_disk.c', override_options: ['b_sanitize=none'])],
    suite: ['program', 'full'], timeout: 600)
endif
procedures_test = find_program('procedures_test.py')
test('cluster/procedures', procedures_test, suite: ['program', 'full'], timeout: 900,
  args: [skein_exe, 'order', '1', 'partition', 'region', 'keys', 'restore'])
foreach store_kind, seed : {'memory': '1', 'lmdb': '2'}
  test('cluster/procedures_full_' + store_kind, procedures_test, args: [skein_exe, 'full', store_kind, seed],
    suite: ['program', 'soak', 'unsanitized'], timeout: 14400)
endforeach
foreach seed : range(1, 11)
  test('cluster/procedures_@0@'.format(seed), procedures_test,
    args: [skein_exe, 'order', seed.to_string()], suite: ['program', 'soak'], timeout: 3600)
endforeach
foreach scenario, tier : {'dns': 'long', 'mdns': 'long', 'seeds': 'full', 'moving': 'soak',
    'return': 'soak', 'witness': 'long', 'witness_by_hand': 'soak', 'example': 'soak',
    'founder': 'soak', 'stuck': 'soak', 'compose': 'soak'}
  test('cluster/serve_' + scenario, find_program('serve_test.py'), args: [skein_exe, scenario],
    depends: example_cluster, suite: ['program', tier], timeout: 600)
endforeach
test('cluster/streams', find_program('streams_test.py'), args: skein_exe, suite: ['program', 'long'],
  timeout: 600)
test('cluster/deploy', find_program('deploy_test.sh'), suite: 'soak', timeout: 600)

foreach mode, tier : {'keys': 'long', 'plaintext': 'soak'}
  test('partition/processes_' + mode, find_program('partitions_test.py'),
    args: [example_partitions, skein_exe, mode], suite: ['program', tier], timeout: 600)
endforeach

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
    test('partition/mishap_' + case, find_program('mishaps_test.py'), args: [skein_exe, case],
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
  test('partition/split-sample', find_program('split_sample_test.py'), args: skein_exe,
    suite: ['program', 'long'], timeout: 600)
  test('partition/messages', find_program('messages_test.py'), args: skein_exe,
    suite: ['program', 'full'], timeout: 600)
  foreach name, run : {'features': ['full', []], 'features_lmdb': ['soak', ['--store', 'lmdb']]}
    test('partition/store_' + name, find_program('store_partitions_test.py'),
      args: [skein_exe, run[1]], suite: ['program', run[0]], timeout: 600)
  endforeach
  foreach case, tiers : {'sample': [], 'selective': ['long'], 'whole': ['soak'], 'moving': ['full'],
      'moving_lmdb': ['soak'], 'failures': ['soak']}
    test('partition/backup_' + case, find_program('backup_test.py'), args: [skein_exe, case],
      suite: ['program'] + tiers, timeout: 600)
  endforeach
  foreach case : ['pipes', 'owner', 'recipe', 'cut_upload', 'stale', 'recover_all']
    test('cluster/offsite_' + case, find_program('offsite_test.py'), args: [skein_exe, case],
      suite: ['program', case in ['pipes', 'recipe'] ? 'long' : 'full'], timeout: 600)
  endforeach
  foreach case : ['pieces', 'timelines', 'retention', 'stall', 'two', 'rclone_variables', 'successor',
                  'keys', 'health', 'damage', 'split', 'full_hold', 'downloads', 'outage', 'promise',
                  'not_found', 'renumbered', 'slips', 'leap', 'lost_base', 'undo', 'undo_choice']
    test('cluster/shipping_' + case, find_program('shipping_test.py'), args: [skein_exe, case],
      suite: ['program', case in ['pieces', 'keys', 'health', 'promise', 'undo'] ? 'long' : 'full'], timeout: 600)
  endforeach
  foreach kind : ['memory', 'lmdb']
    test('partition/directory_' + kind, find_program('directory_test.py'),
      args: [skein_exe, kind], suite: ['program', kind == 'memory' ? 'long' : 'full'], timeout: 600)
  endforeach
  foreach kind : ['peers', 'tickets', 'discovery']
    foreach layout : ['whole', 'partitioned']
      test('cluster/routine_@0@_@1@'.format(kind, layout), find_program('routine_test.py'),
        args: [skein_exe, kind, layout], suite: ['program', 'soak'], timeout: 900)
    endforeach
  endforeach
  foreach kind, run : {'tickets': ['whole', 'replace', 'move'],
      'discovery': ['partitioned', 'backup', 'replace', 'move', 'restore']}
    test('cluster/routine_short_' + kind, find_program('routine_test.py'),
      args: [skein_exe, kind, run], suite: ['program', kind == 'tickets' ? 'long' : 'full'], timeout: 600)
  endforeach
  foreach case, tiers : {'backup_through_witness': [], 'emptied_founder': ['long'],
      'restored_beside': ['long'], 'scale_up': ['full'], 'gossip_meeting': ['full'],
      'emptied_plaintext_founder': ['soak'], 'unproven_claim': ['soak'],
      'discovery_restored_twice': ['soak'], 'discovery_recovered': ['soak'],
      'discovery_partitions_recovered': ['soak']}
    test('cluster/' + case, find_program('one_cluster_test.py'), args: [skein_exe, case],
      suite: ['program'] + tiers, timeout: 600)
  endforeach
  test('partition/bank', find_program('bank_test.py'), args: [skein_exe, '3', '2'],
    suite: ['program', 'long'], timeout: 600)
  test('history/bank', find_program('undo_test.py'), args: [skein_exe, 'bank'],
    suite: ['program', 'full'], timeout: 600)
  test('history/undo', find_program('undo_test.py'),
    args: [skein_exe, 'times', 'packed', 'sample', 'wrong_writes', 'limits', 'long_hold', 'stopped', 'repair'],
    suite: 'program', timeout: 600)
  test('history/exact', find_program('undo_exact_test.py'), args: [skein_exe, 'choice', 'expiry', 'report',
      'later', 'released', 'backup'],
    suite: ['program', 'long'], timeout: 600)
  test('history/exact_full', find_program('undo_exact_test.py'),
    args: [skein_exe, 'twice', 'whole', 'killed', 'routine', 'split', 'loops', 'partitioned_loops', 'large', 'cache',
      'hot', 'paced'], suite: ['program', 'full'], timeout: 900)
  test('history/seeds', find_program('undo_seeds_test.py'), args: [skein_exe, '0', '10'],
    suite: ['program', 'long'], timeout: 600)
  test('history/seeds_full', find_program('undo_seeds_test.py'), args: [skein_exe, '0', '500'],
    suite: ['program', 'full', 'unsanitized'], timeout: 3600)
  test('history/size', find_program('undo_size_test.py'), args: [skein_exe, 'nodes', 'bucket', 'tools', 'split'],
    suite: ['program', 'full', 'unsanitized'], timeout: 1200)
  test('history/size_with_partitions', find_program('undo_size_test.py'), args: [skein_exe, 'nodes', '--partitions', '8'],
    suite: ['program', 'full', 'unsanitized'], timeout: 1200)
  test('history/large_split', find_program('undo_size_test.py'), args: [skein_exe, 'split', '--size', '1100', '--memory', '512'],
    suite: ['program', 'soak', 'unsanitized'], timeout: 1800)
  foreach case : ['minority', 'large_table', 'aborted_split', 'routine']
    test('history/' + case, find_program('undo_test.py'), args: [skein_exe, case],
      suite: ['program', case == 'minority' ? 'long' : 'full'], timeout: 600)
  endforeach
  test('partition/bank_soak', find_program('bank_test.py'), args: [skein_exe, '50', '20'],
    suite: ['program', 'soak'], timeout: 3600)
  test('partition/applications', find_program('applications_test.py'), args: skein_exe,
    suite: ['program', 'soak'], timeout: 1200)
  test('partition/store_clients', find_program('clients_test.py'), args: skein_exe, suite: 'soak',
    timeout: 1200)
endif
