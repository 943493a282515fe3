# SPDX-License-Identifier: Apache-2.0
table_lib = static_library('skein_table',
  'api.c', 'api_wrap.c', 'undo.c', 'changes.c', 'compactor.c', 'gaps.c', 'heap.c',
  'memtable_move.c', 'disk_size.c',
  'cold.c', 'overlay.c',
  'memtable.c', 'memtable_change.c', 'memtable_cursor.c', 'memtable_find.c',
  'memtable_prefetch.c', 'node.c', 'record.c', 'slab.c', 'table_stream.c', 'view.c', 'watch.c',
  include_directories: inc, c_args: libraries_only ? [] : ['-DHAVE_LMDB'])
table = declare_dependency(link_with: table_lib, include_directories: inc, dependencies: base)
if libraries_only
  subdir_done()
endif

# A plug-in, so that only a program with a table on disk loads LMDB.
lmdb = libs['lmdb']
table_lmdb_lib = static_library('skein_table_lmdb',
  'lmdb/lmdb_base.c', 'lmdb/lmdb_cursor.c', 'lmdb/lmdb_flush.c', 'lmdb/lmdb_format.c', 'lmdb/lmdb_length.c',
  'lmdb/lmdb_shrink.c', 'lmdb/lmdb_waste.c',
  'lmdb/lmdb_level.c', 'lmdb/lmdb_simulated.c', 'lmdb/lmdb_space.c', 'lmdb/lmdb_table.c',
  'lmdb/lmdb_walk.c', 'lmdb/lmdb_warm.c', 'lmdb/lmdb_journal.c', 'lmdb/lmdb_prefetch.c',
  'lmdb/lmdb_write.c', 'lmdb/lmdb_large.c', 'lmdb/lmdb_reach.c', 'lmdb/lmdb_resident.c',
  include_directories: inc, dependencies: lmdb)
table_lmdb = declare_dependency(link_with: table_lmdb_lib, dependencies: [table, disk, lmdb])
table = table_lmdb
libskein_parts += table_lmdb_lib
libskein_deps += lmdb

if build_tests
  foreach t : ['heap', 'memtable', 'table_stream', 'undo']
    test('table/' + fs.name(t), executable('table_' + fs.name(t) + '_test', t + '_test.c', dependencies: [table, cmocka]),
      suite: 'unit', protocol: 'exitcode')
  endforeach
  test('table/compactor', executable('table_compactor_test', 'compactor_test.c', dependencies: [table, core]),
    suite: 'unit')
  test('table/lmdb_table', executable('table_lmdb_table_test', 'lmdb/lmdb_table_test.c',
    dependencies: [table_lmdb, cmocka]), suite: ['unit', 'long'], protocol: 'exitcode', timeout: 120)
  test('table/lmdb_write', executable('table_lmdb_write_test', 'lmdb/lmdb_write_test.c',
    dependencies: table_lmdb), args: files('lmdb/journal_sample.mdb.xz'), suite: 'unit', timeout: 120)
  test('table/lmdb_shrink', executable('table_lmdb_shrink_test', 'lmdb/lmdb_shrink_test.c',
    dependencies: table_lmdb), suite: 'unit', timeout: 120)
  test('table/lmdb_crash', executable('table_lmdb_crash_test', 'lmdb/lmdb_crash_test.c',
    dependencies: table_lmdb), suite: ['unit', 'long'], protocol: 'exitcode', timeout: 120)
endif
