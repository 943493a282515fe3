# SPDX-License-Identifier: Apache-2.0
protobuf_cpp = dependency('protobuf', required: false, method: 'pkg-config', include_type: 'system')
if not (protoc.found() and protobuf_cpp.found() and add_languages('cpp', native: false, required: false))
  subdir_done()
endif
# Without optimization C++ compiles much faster, and needs the most stack.
cpp_test = {'dependencies': [rpc, telemetry, protobuf_cpp, without_debug_info],
  'override_options': ['cpp_std=c++17', 'optimization=0']}

test('cpp/header', executable('cpp_header_test', 'header_test.cc', cpp_args: ['-Wshadow', '-Wpedantic'],
  kwargs: cpp_test), suite: 'unit', timeout: 120)

test('cpp/gateway', find_program('gateway_test.py'), suite: ['program', 'long'], timeout: 120,
  args: executable('cpp_gateway', 'gateway.cc', kwargs: cpp_test))

shop_messages = custom_target('shop_messages', input: '../../examples/cpp/shop.proto',
  output: ['shop.pb.cc', 'shop.pb.h'],
  command: [protoc, '--cpp_out=@OUTDIR@', '-I', meson.project_source_root() / 'examples/cpp', 'shop.proto'])
test('cpp/example', find_program('example_test.py'), suite: 'program', timeout: 120,
  args: executable('shop', '../../examples/cpp/shop.cc', shop_messages,    kwargs: cpp_test))

if not jansson.found()
  subdir_done()
endif
rest_test = {'dependencies': [telemetry, db, without_debug_info],
  'cpp_args': ['-Wshadow', '-Wpedantic'], 'override_options': cpp_test['override_options']}
cpp_rest_test = executable('cpp_rest_test', 'rest_test.cc', kwargs: rest_test)
cpp_values_test = executable('cpp_values_test', 'values_test.cc', kwargs: rest_test)
# A simulation ends without unwinding its machines' fibers.
test('cpp/service', executable('cpp_service_test', 'service_test.cc',
  dependencies: [node, sim_user, without_debug_info], cpp_args: rest_test['cpp_args'],
  override_options: rest_test['override_options']), args: files('stored_sample.txt'), suite: 'unit',
  timeout: 180, env: {'LSAN_OPTIONS': 'detect_leaks=0'})
foreach name : db_drivers
  if name == 'sqlite'
    test('cpp/values', cpp_values_test, suite: 'unit', timeout: 120)
  else
    test('cpp/values_' + name, bash, args: [files('with_server.sh'), name, cpp_values_test], suite: 'long', timeout: 300)
  endif
endforeach
if 'sqlite' in db_drivers
  test('cpp/rest', cpp_rest_test, suite: 'unit', timeout: 120)
endif
if 'postgres' in db_drivers
  test('cpp/rest_postgres', bash, args: [files('with_server.sh'), 'postgres', cpp_rest_test], suite: 'full', timeout: 300)
  test('cpp/notes', bash, suite: ['program', 'full'], timeout: 300,
    args: [files('../db/notes_test.sh'), executable('cpp_notes', '../../examples/notes/notes.cc', kwargs: rest_test)])
endif
