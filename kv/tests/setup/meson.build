# SPDX-License-Identifier: Apache-2.0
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
      'overtaken': 'full', 'revoked': 'long', 'emptied': 'full', 'damaged': 'full',
      'unrelated': 'long', 'copy': 'full', 'access': 'long', 'lost_passwords': 'full', 'partitions': 'full',
      'former_access': 'full', 'repartition': 'full'}
    test('cluster/stale_folder_' + case, find_program('stale_folder_test.py'), args: [skein_exe, case],
      suite: ['program', tier], timeout: 600)
  endforeach
  if is_variable('skein_etcd_exe')
    test('cluster/stale_folder_etcd', find_program('stale_folder_test.py'),
      args: [skein_exe, 'etcd', skein_etcd_exe], suite: ['program', 'full'], timeout: 600)
  endif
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
test('cluster/deploy', find_program('deploy_test.sh'), suite: 'soak', timeout: 600)

# These drive the nodes through their management API too.
if jansson.found() and have_quic
  foreach kind : ['memory', 'lmdb']
    test('partition/directory_' + kind, find_program('directory_test.py'),
      args: [skein_exe, kind], suite: ['program', kind == 'memory' ? 'long' : 'full'], timeout: 600)
  endforeach
  foreach kind : ['peers', 'tickets', 'discovery']
    foreach layout : ['whole', 'partitioned']
      test('cluster/maintenance_@0@_@1@'.format(kind, layout), find_program('maintenance_test.py'),
        args: [skein_exe, kind, layout], suite: ['program', 'soak'], timeout: 900)
    endforeach
  endforeach
  foreach kind, run : {'tickets': ['whole', 'replace', 'move'],
      'discovery': ['partitioned', 'backup', 'replace', 'move', 'restore']}
    test('cluster/maintenance_short_' + kind, find_program('maintenance_test.py'),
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
endif
