# SPDX-License-Identifier: Apache-2.0
sim_messaging = executable('sim_messaging', 'company.c', 'exchange.c', 'feed.c', 'feed_judge.c',
  'main.c', 'mesh.c', 'pool.c', 'socket.c', dependencies: [msg, sim_user],
  build_by_default: build_tests)
if build_tests
  test('sim/messaging', sim_messaging, args: ['--seeds', '36'], suite: 'unit', timeout: 300)
  # A subscriber lacks the memory to decompress a publication, and must report the gap.
  test('sim/messaging_undecoded', sim_messaging, args: ['--seed', '37'], suite: 'unit')
  test('sim/messaging_1000', sim_messaging, args: ['--seeds', '1000', '--seed', '37'],
    suite: ['unit', 'full', 'unsanitized'], timeout: 1800)
endif
