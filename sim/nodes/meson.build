# SPDX-License-Identifier: Apache-2.0
if not have_cluster
  subdir_done()
endif
sim_nodes = executable('sim_nodes', 'judge.c', 'main.c', dependencies: [cluster, sim_user],
  build_by_default: build_tests)
if build_tests
  # A simulated crash cannot free what GnuTLS has allocated, which a sanitizer would report.
  test('sim/nodes', sim_nodes, args: ['--seeds', '16'], suite: ['unit', 'unsanitized'], timeout: 300)
  test('sim/nodes_300', sim_nodes, args: ['--seeds', '300', '--seed', '17'],
    suite: ['unit', 'full', 'unsanitized'], timeout: 1800)
endif
