# SPDX-License-Identifier: Apache-2.0
disk_lib = static_library('skein_disk',
  'account.c',
  'checkpoint/checkpoint_block.c', 'checkpoint/checkpoint_dir.c', 'checkpoint/checkpoint_identity.c', 'checkpoint/checkpoint_read.c', 'checkpoint/checkpoint_receive.c', 'checkpoint/checkpoint_set.c',
  'checkpoint/checkpoint_write.c', 'crash_log.c', 'explain.c', 'foreign.c', 'pace.c', 'read_ahead.c', 'smallfile.c', 'wal/wal.c', 'wal/wal_block.c', 'wal/wal_carry.c', 'wal/wal_frame.c',
  'wal/wal_frame_read.c', 'wal/wal_group.c', 'wal/wal_inspect.c', 'wal/wal_metrics.c', 'wal/wal_move.c', 'wal/wal_newest.c', 'wal/wal_reached.c', 'wal/wal_read.c', 'wal/wal_recover.c', 'wal/wal_reference.c', 'wal/wal_reload.c', 'wal/wal_shared.c', 'wal/wal_salvage.c', 'wal/wal_scan.c', 'wal/wal_scrub.c',
  'wal/wal_queue.c', 'wal/wal_segment.c', 'wal/wal_write.c',
  'progress.c', 'sync_meter.c',
  include_directories: inc, dependencies: [base, raft, core, obs])
disk = declare_dependency(link_with: disk_lib, include_directories: inc, dependencies: [base, raft, core, obs])

if build_tests
  foreach t : ['checkpoint/checkpoint', 'checkpoint/checkpoint_receive', 'pace', 'smallfile', 'wal/wal', 'wal/wal_block', 'wal/wal_group', 'wal/wal_read', 'wal/wal_salvage', 'wal/wal_segment', 'wal/wal_shared']
    test('disk/' + fs.name(t),
      executable('disk_' + fs.name(t) + '_test', t + '_test.c',
        dependencies: [wal_fixture, disk_fixture, disk, cmocka]),
      suite: 'unit', protocol: 'exitcode', timeout: 120)
  endforeach
  foreach t : ['publish', 'wal/wal_crash']
    test('disk/' + fs.name(t),
      executable('disk_' + fs.name(t) + '_test', t + '_test.c',
        dependencies: [wal_disk_model, wal_fixture, disk_fixture, disk, cmocka]),
      suite: ['unit'] + (t == 'wal/wal_crash' ? ['long'] : []), protocol: 'exitcode', timeout: 120)
  endforeach
endif
