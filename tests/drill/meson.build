# SPDX-License-Identifier: Apache-2.0
# Nodes are killed, frozen, damaged and emptied under load. The history must be linearizable, and
# counters must count exactly.
chaos = ['chaos', '--faults', 'kill,kill-all,pause', '--wipe', '--serve-within-ms', '30s']
# With frequent checkpoints a flush is nearly always in flight, so the kills meet it.
flushing = ['--', '--checkpoint-log-bytes', '64K']
drills = {
  'chaos': ['--rounds', '8', '--damage', '6'],
  'chaos_groups': ['--rounds', '6', '--seed', '2', flushing, '--groups', '8'],
  'chaos_lmdb': ['--rounds', '4', '--seed', '3', flushing, '--store', 'lmdb'],
  'chaos_lmdb_groups': ['--rounds', '4', '--seed', '4', flushing, '--store', 'lmdb', '--groups', '4'],
}
if have_quic
  drills += {'chaos_quic': ['--rounds', '4', '--seed', '5', '--transport', 'quic']}
endif
foreach name, flags : drills
  test(name, skein_exe, args: chaos + flags, suite: ['program', name in ['chaos', 'chaos_lmdb_groups'] ? 'long' : 'full'],
    timeout: 300)
endforeach

if have_quic
  keys_tiers = {'capture': 'long', 'refusals': 'long', 'rotate': 'long'}
  foreach t : ['capture', 'killed', 'killed_ipv6', 'migrate', 'names', 'refusals', 'rotate']
    test('keys_' + t, find_program('keys_test.py'), args: [skein_exe, t],
      suite: ['program'] + (t == 'migrate' ? [] : [keys_tiers.get(t, 'full')]), timeout: 300)
  endforeach
endif
