# SPDX-License-Identifier: Apache-2.0
test('properties', executable('properties_test', 'properties_test.c', c_args: testkit_args,
  dependencies: [without_debug_info, testkit, kv, table]), suite: 'unit', timeout: 120)
test('examples/testing', example_testing, args: http_examples['http_hello'], suite: 'program',
  timeout: 120)

kit_commands = find_program('commands_test.py')
foreach t : ['bench', 'netem', 'reports']
  test('kit_' + t, kit_commands, args: [skein_exe, t, http_examples['http_hello']], suite: 'program',
    timeout: 180)
endforeach
if have_http2 and have_protobuf
  test('kit_grpc', kit_commands, args: [skein_exe, 'grpc', grpc_examples[0]], suite: 'program',
    timeout: 180)
endif
test('kit_finds_loss', kit_commands, args: [skein_exe, 'finds_loss'], suite: ['program', 'long'],
  timeout: 300)
# Also partitions, full disks, and CPU and memory pressure.
test('chaos_all_faults', skein_exe, args: ['chaos', '--rounds', '70', '--nodes', '5'],
  suite: ['program', 'soak'], timeout: 1200)
