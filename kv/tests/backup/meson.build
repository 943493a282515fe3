# SPDX-License-Identifier: Apache-2.0
test('cluster/streams', find_program('streams_test.py'), args: skein_exe, suite: ['program', 'long'],
  timeout: 600)

# These drive the nodes through their management API too.
if jansson.found() and have_quic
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
                  'not_found', 'renumbered', 'slips', 'leap', 'lost_base', 'owner', 'undo', 'undo_choice']
    test('cluster/shipping_' + case, find_program('shipping_test.py'), args: [skein_exe, case],
      suite: ['program', case in ['pieces', 'keys', 'health', 'promise', 'owner', 'undo'] ? 'long' : 'full'], timeout: 600)
  endforeach
  test('cluster/shipping_released', find_program('../../../tests/compat/run.sh'), depends: skein_exe,
    args: [meson.project_build_root(), 'with', '0.9.0', files('shipping_test.py'), skein_exe.full_path(), 'released'],
    suite: ['program', 'full', 'unsanitized'], timeout: 600)
  test('partition/bank', find_program('bank_test.py'), args: [skein_exe, '3', '2'],
    suite: ['program', 'long'], timeout: 600)
  test('history/bank', find_program('undo_test.py'), args: [skein_exe, 'bank'],
    suite: ['program', 'full'], timeout: 600)
  test('history/undo', find_program('undo_test.py'),
    args: [skein_exe, 'times', 'packed', 'sample', 'wrong_writes', 'limits', 'long_hold', 'stopped', 'repair'],
    suite: 'program', timeout: 600)
  test('history/exact', find_program('undo_exact_test.py'), args: [skein_exe, 'choice', 'expiry', 'shared', 'report', 'absent', 'looks_routine',
      'later', 'released', 'backup', 'spelling', 'boundary'],
    suite: ['program', 'long'], timeout: 600)
  test('history/wrong_clocks', find_program('wrong_clocks_test.py'), args: [skein_exe],
    suite: ['program', 'long'], timeout: 600)
  test('history/exact_full', find_program('undo_exact_test.py'),
    args: [skein_exe, 'twice', 'whole', 'killed', 'routine', 'split', 'loops', 'partitioned_loops', 'large', 'cache',
      'hot', 'paced', 'stated', 'unseen', 'shipped', 'newcomer', 'running', 'beside', 'unsplit', 'memory'],
    suite: ['program', 'full'], timeout: 900)
  test('history/exact_growth', find_program('undo_exact_test.py'), args: [skein_exe, 'growth'],
    suite: ['program', 'full', 'unsanitized'], timeout: 600)
  test('history/seeds', find_program('undo_seeds_test.py'), args: [skein_exe, '0', '10'],
    suite: ['program', 'long'], timeout: 600)
  test('history/seeds_full', find_program('undo_seeds_test.py'), args: [skein_exe, '0', '500'],
    suite: ['program', 'full', 'unsanitized'], timeout: 3600)
  test('history/tools', find_program('undo_tools_test.py'), args: [skein_exe, '0', '2'],
    suite: ['program', 'long'], timeout: 600)
  test('history/tools_full', find_program('undo_tools_test.py'), args: [skein_exe, '0', '30'],
    suite: ['program', 'full', 'unsanitized'], timeout: 1200)
  test('history/tools_soak', find_program('undo_tools_test.py'), args: [skein_exe, '0', '500'],
    suite: ['program', 'soak', 'unsanitized'], timeout: 7200)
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
endif
