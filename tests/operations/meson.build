# SPDX-License-Identifier: Apache-2.0
test('operations/restore', find_program('restore_test.py'), args: skein_exe,
  suite: ['program', 'long'], timeout: 600)
foreach name, preload : {'clock': 'wrong_clock', 'process': 'large_pages'}
  module = shared_module(preload, preload + '.c')
  test('operations/' + name, find_program(name + '_test.py'), args: skein_exe, depends: module,
    env: {'PRELOAD': module.full_path()}, suite: ['program', 'long', 'unsanitized'], timeout: 600)
endforeach
