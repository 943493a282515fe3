# SPDX-License-Identifier: Apache-2.0
history_lib = static_library('skein_history',
  'catalog.c', 'retention.c', 'keeper.c', 'serve.c', 'streams.c', 'stopped.c',
  'moment.c', 'cursor.c', 'fetcher.c', 'fetch.c', 'export.c',
  'archive.c', 'start.c', 'track.c', 'track_memory.c', 'replay.c',
  include_directories: inc)
history = declare_dependency(link_with: history_lib, dependencies: partition)
libskein_parts += history_lib

if build_tests
  test('history/track', executable('history_track_test', 'track_test.c', dependencies: [history, cmocka]),
    suite: 'unit', protocol: 'exitcode')
  test('history/retention', executable('history_retention_test', 'retention_test.c', dependencies: [history, cmocka]),
    suite: 'unit', protocol: 'exitcode')
endif
