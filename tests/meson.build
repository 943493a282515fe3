# SPDX-License-Identifier: Apache-2.0
# A test's suites, here and in every layer, say where it runs:
#   (none of these)  `make test`, and again under the address sanitizer in .ci/run
#   long             once in .ci/run
#   full             only in `.ci/run full`
#   soak             only in `make soak`
#   unsanitized      never in a sanitizer build
#   sanitized        a test of those tiers that is repeated under the address sanitizer
#   threads          also under the thread sanitizer
if build_tests
  bash = find_program('bash')
  subdir('api')
  subdir('config')
  subdir('conformance')
  subdir('net')
  if have_msg
    subdir('msg')
  endif
  if have_quic
    subdir('quic')
  endif
  if have_cluster
    subdir('cluster')
  endif
  if have_cluster and have_quic and have_http2
    # The servers end with their simulated machines, which cannot free what GnuTLS has allocated.
    test('conformance/guard', executable('conformance_guard_test', 'conformance/guard_test.c',
        dependencies: [without_debug_info, sim_user, node, cluster, rpc]),
      suite: ['unit', 'unsanitized'], timeout: 180)
  endif
  subdir('http')
  subdir('db')
  subdir('deploy')
  subdir('drill')
  subdir('formats')
  subdir('gdb')
  subdir('inject')
  subdir('interleavings')
  subdir('kit')
  subdir('misuse')
  subdir('node')
  subdir('operations')
  if have_tls
    subdir('tls')
  endif
  subdir('packaging')
  subdir('scenario')
  subdir('sim')
  subdir('struct')
  subdir('telemetry')
  subdir('websocket')
  subdir('admin')
  if have_http2
    subdir('rpc')
    subdir('cpp')
  endif

  test('harness', find_program('harness/harness_test.py'), args: skein_exe,
    suite: ['program', 'unsanitized'], timeout: 300)
  test('docs', find_program('docs/docs_test.py'), suite: 'unsanitized')
  test('docs_commands', find_program('docs/commands_test.py'), suite: 'unsanitized')
  test('docs_store', find_program('docs/store_test.py'), suite: 'unsanitized')
  test('docs_performance', find_program('docs/performance_test.py'), suite: 'unsanitized')
  test('manual', find_program('docs/manual_test.py'), args: meson.project_build_root(),
    depends: installable, suite: ['program', 'long', 'unsanitized'], timeout: 900)
  test('record', find_program('tools/record_test.sh'), args: files('../tools/run-tests'),
    suite: ['long', 'unsanitized'])
  test('layers', find_program('tools/layers_test.sh'), args: files('../tools/check-layers'),
    suite: 'unsanitized')

  # Every option has a reader, and the check would notice one that has none.
  foreach name, flags : {'options': [], 'options_self_test': ['--self-test']}
    test(name, find_program('../tools/check-options'), args: flags + meson.project_build_root(),
      suite: ['full', 'unsanitized'], timeout: 900)
  endforeach

  refuse_io_uring = executable('refuse_io_uring', 'cli/refuse_io_uring.c')
  if have_http2 and have_msg
    test('instructions', find_program('instructions/instructions_test.py'), args: meson.project_build_root(),
      depends: [skein_exe, refuse_io_uring, http_examples['http_server']],
      suite: ['program', 'full', 'unsanitized'], timeout: 900)
  endif

  # The program. Each row is a name, a script, its arguments after the program, and suites.
  foreach t : [
      ['man', 'docs/man_test.sh', [meson.project_source_root() / 'docs/man'], []],
      ['reference', 'docs/reference_test.py', [meson.project_source_root() / 'docs'], ['unsanitized']],
      ['backend', 'cli/backend_test.py', [refuse_io_uring], []],
      ['dev', 'cli/dev_test.py', [], []],
      ['aside', 'replica/aside_test.py', [], ['long']],
      ['cli', 'cli/cli_test.py', [], ['long', 'sanitized']],
      ['copies', 'replica/copies_test.py', [], ['long']],
      ['damage', 'replica/damage_test.py', [], ['long', 'sanitized']],
      ['members', 'replica/members_test.py', [], ['long']],
      ['members_groups', 'replica/members_test.py', ['4'], ['full']],
      ['put_back', 'replica/put_back_test.py', [], ['long']],
      ['recover', 'replica/recover_test.py', [], ['long']],
      ['recover_lmdb', 'replica/recover_test.py', ['lmdb'], ['full']],
      ['snapshot', 'replica/snapshot_test.py', [], ['long']],
      ['snapshot_groups', 'replica/snapshot_test.py', ['memory', '4'], ['full']],
      ['snapshot_lmdb', 'replica/snapshot_test.py', ['lmdb', '3'], ['long', 'sanitized']],
    ]
    test(t[0], find_program(t[1]), args: [skein_exe] + t[2], suite: ['program'] + t[3], timeout: 300)
  endforeach
endif
if get_option('fuzz')
  subdir('fuzz')
endif
