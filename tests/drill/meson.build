# SPDX-License-Identifier: Apache-2.0
kill_drill = executable('kill_drill', 'kill_drill.c', 'load.c', 'procs.c',
  files('../../app/world.c', '../../app/nodes.c', '../../app/nodes_access.c',
    '../../app/flags.c'),
  dependencies: [base, core, net, obs, kv, linear], build_by_default: true)
# The leader killed and frozen under clients that count.
once_drill = executable('once_drill', 'once_drill.c', 'procs.c',
  files('../../app/world.c', '../../app/nodes.c', '../../app/nodes_access.c',
    '../../app/flags.c'),
  dependencies: [base, core, net, obs, kv], build_by_default: true)
test('once', once_drill, args: ['--skein', skein_exe, '--rounds', '3'], suite: ['program', 'long'],
  timeout: 180)
# Nodes are killed, frozen, damaged and emptied under load, and the history must be linearizable.
foreach name, flags : {
    'kill_drill': ['--rounds', '8', '--damage', '6'],
    'kill_drill_groups': ['--rounds', '6', '--groups', '8'],
    'kill_drill_lmdb': ['--rounds', '4', '--store', 'lmdb'],
    'kill_drill_lmdb_groups': ['--rounds', '4', '--store', 'lmdb', '--groups', '4'],
  }
  test(name, kill_drill, args: ['--skein', skein_exe, '--wipe', '--serve-within-ms', '20000'] + flags,
    suite: ['program', 'long'], timeout: 300)
endforeach
if have_quic
  test('kill_drill_quic', kill_drill, suite: ['program', 'long'], timeout: 300,
    args: ['--skein', skein_exe, '--wipe', '--serve-within-ms', '20000', '--rounds', '4', '--transport', 'quic'])
  foreach t : ['capture', 'migrate', 'names', 'refusals', 'rotate']
    test('keys_' + t, find_program('keys_test.py'), args: [skein_exe, t],
      suite: ['program'] + (t == 'migrate' ? [] : ['long']), timeout: 300)
  endforeach
endif
