# SPDX-License-Identifier: Apache-2.0
test('struct/values', executable('struct_values_test', 'struct_test.c', '../fuzz/struct_fuzz.c',
  dependencies: [core, cmocka, cc.find_library('m')]), suite: 'unit', protocol: 'exitcode')
test('struct/mistakes', find_program('mistakes_test.sh'), suite: ['unit', 'unsanitized'],
  args: [meson.project_source_root() / 'include', cc.cmd_array()])
