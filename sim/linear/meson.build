# SPDX-License-Identifier: Apache-2.0
linear_lib = static_library('skein_linear', 'check.c', 'history.c', 'id_map.c', 'interest.c',
  'layout.c', 'model.c', 'print.c', 'read.c', 'read_edn.c', 'read_jepsen.c', 'search.c', 'values.c',
  'write.c',
  include_directories: inc)
linear = declare_dependency(link_with: linear_lib, dependencies: [base])

if build_tests
  test('sim/linear', executable('sim_linear_test', 'linear_test.c', dependencies: [linear, cmocka]),
    suite: 'unit', timeout: 120)
  test('sim/linear_verdict', executable('sim_linear_verdict_test', 'verdict_test.c',
    dependencies: [linear, cmocka]), suite: 'unit', timeout: 120)
  read_test = executable('sim_linear_read_test', 'read_test.c', dependencies: [linear, cmocka])
  test('sim/linear_formats', read_test, suite: 'unit', timeout: 120)
  # Histories that other projects publish; skipped unless SKEIN_TEST_DATA has them.
  test('sim/linear_read', read_test, args: '--published', suite: 'unit', timeout: 120)
endif
