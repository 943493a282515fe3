# SPDX-License-Identifier: Apache-2.0
test('formats/list', find_program('list_test.py'), suite: 'unsanitized', timeout: 120)
if have_cluster
  test('formats/samples', find_program('samples_test.py'),
    args: [skein_exe, executable('gossip_pair', 'gossip_pair.c', dependencies: [cluster, without_debug_info])],
    suite: ['program', 'long', 'unsanitized'], timeout: 300)
endif
