# SPDX-License-Identifier: Apache-2.0
if build_tests
  # Suite `unsanitized`: the sanitizer builds leave it out, as it looks at the sources, or as the same script runs
  # there with other arguments.
  # Every option has a reader; and the check would see one that has none.
  test('options', find_program('../tools/check-options'), suite: ['unsanitized', 'long'], timeout: 180)
  test('options_self_test', find_program('../tools/check-options'), args: ['--self-test'],
    suite: ['unsanitized', 'long'], timeout: 180)
  test('man', find_program('bash'), args: [files('man_test.sh'), skein_exe, meson.project_source_root() / 'docs/man'],
    suite: 'program')
  test('reference', find_program('bash'),
    args: [files('reference_test.sh'), skein_exe, meson.project_source_root() / 'docs'],
    suite: ['program', 'unsanitized'], timeout: 120)
  subdir('conformance')
  subdir('net')
  if have_quic
    subdir('quic')
  endif
  subdir('drill')
  subdir('gdb')
  subdir('inject')
  subdir('misuse')
  if have_tls
    subdir('tls')
  endif
  # Beside a redis-server; skips when there is none.
  test('redis_compare', find_program('bash'), args: [files('redis_compare.sh'), skein_exe],
    suite: 'integration', timeout: 180, is_parallel: false)
  test('redis_random', find_program('redis_random.py'), args: [skein_exe, '1', '3000'],
    suite: 'integration', timeout: 180, is_parallel: false)
  refuse_io_uring = executable('refuse_io_uring', 'refuse_io_uring.c')
  test('backend', find_program('bash'), args: [files('backend_test.sh'), skein_exe, refuse_io_uring],
    suite: 'program', timeout: 180, is_parallel: false)
  test('snapshot_lmdb', find_program('bash'), args: [files('snapshot_test.sh'), skein_exe, 'lmdb', '3'],
    suite: ['program', 'long'], timeout: 180, is_parallel: false)
  test('snapshot_groups', find_program('bash'), args: [files('snapshot_test.sh'), skein_exe, 'memory', '4'],
    suite: ['program', 'long'], timeout: 180, is_parallel: false)
  # Flushes meet kill -9, and an emptied node comes back.
  test('kill_drill_lmdb', kill_drill, args: ['--skein', skein_exe, '--rounds', '4', '--wipe',
      '--store', 'lmdb', '--serve-within-ms', '20000'],
    suite: ['program', 'long', 'unsanitized'], timeout: 180, is_parallel: false)
  test('kill_drill_lmdb_groups', kill_drill, args: ['--skein', skein_exe, '--rounds', '4', '--wipe',
      '--store', 'lmdb', '--groups', '4', '--serve-within-ms', '20000'],
    suite: ['program', 'long'], timeout: 180, is_parallel: false)
  test('recover_lmdb', find_program('bash'), args: [files('recover_test.sh'), skein_exe, 'lmdb'],
    suite: ['program', 'long'], timeout: 180, is_parallel: false)
  test('members_groups', find_program('bash'), args: [files('members_test.sh'), skein_exe, '4'],
    suite: ['program', 'long'], timeout: 180, is_parallel: false)
  test('install', find_program('bash'), suite: ['program', 'long', 'unsanitized'], timeout: 180, is_parallel: false,
    args: [files('install_test.sh'), find_program('meson').full_path(), meson.project_build_root()])
  test('units', find_program('bash'), suite: 'program', timeout: 60, is_parallel: false,
    args: [files('units_test.sh'), skein_exe, meson.project_build_root() / 'packaging'])
  foreach t : ['aside', 'cli', 'copies', 'damage', 'dev', 'members', 'recover', 'snapshot']
    test(t, find_program('bash'), args: [files(t + '_test.sh'), skein_exe],
      suite: ['program'] + (t == 'dev' ? [] : ['long']) +
        (t in ['members', 'recover', 'snapshot'] ? ['unsanitized'] : []), timeout: 180, is_parallel: false)
  endforeach
endif
if get_option('fuzz')
  subdir('fuzz')
endif
