# SPDX-License-Identifier: Apache-2.0
test('gdb', find_program('bash'), args: [files('gdb_test.sh'),
    executable('gdb_parked', 'parked.c', dependencies: core),
    files('../../tools/gdb/skein-gdb.py')],
  # The sanitizer builds have no debug information for types.
  suite: ['integration', 'unsanitized'], timeout: 120)
