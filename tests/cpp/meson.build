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
test('cpp/service', executable('cpp_service_test', 'service_test.cc',
  dependencies: [node, sim_user, without_debug_info], cpp_args: rest_test['cpp_args'],
  override_options: rest_test['override_options']), args: files('stored_sample.txt'), suite: 'unit',
  timeout: 180)
test('cpp/languages', executable('cpp_languages_test', 'languages_test.cc', 'languages.c',
  dependencies: [node, sim_user, without_debug_info], cpp_args: rest_test['cpp_args'],
  override_options: rest_test['override_options']), suite: 'unit', timeout: 180)

# examples/jobs is compiled once, for the program and for the shared object that the simulator loads.
if have_cluster and have_msg and have_quic and not link_static
  jobs_build = {'cpp_args': ['-Wno-missing-field-initializers'],
    'override_options': rest_test['override_options']}
  jobs_module = shared_module('jobs', '../../examples/jobs/jobs.cc', name_prefix: '',
    dependencies: [skein_dep, jansson, without_debug_info], kwargs: jobs_build)
  jobs_program = executable('cpp_jobs', objects: jobs_module.extract_all_objects(recursive: false),
    dependencies: [skein_dep, jansson], link_language: 'cpp')
  jobs_next = executable('cpp_jobs_next', 'jobs_next.cc',
    dependencies: [skein_dep, jansson, without_debug_info], kwargs: jobs_build)
  test('cpp/jobs', find_program('jobs_test.py'), env: msg_python_env, depends: libskein_files,
    args: [skein_exe, jobs_program, jobs_next], suite: ['program', 'full', 'unsanitized'], timeout: 900)
  jobs_sim = executable('cpp_jobs_simulate', '../../examples/jobs/simulate.cc',
    dependencies: [skein_sim_dep, jansson, without_debug_info], kwargs: jobs_build)
  foreach name, run : {'sim': ['6', 'long'], 'soak': ['1000', 'soak']}
    test('cpp/jobs_' + name, jobs_sim, args: ['--seeds', run[0], '--jobs', '1'],
      depends: [jobs_module, libskein_files], workdir: meson.current_build_dir(),
      suite: [run[1], 'unsanitized'], timeout: 3600)
  endforeach
  jobs_released = shared_module('jobs_released', 'jobs_released.cc', name_prefix: '',
    dependencies: [skein_dep, jansson, without_debug_info], kwargs: jobs_build)
  test('cpp/jobs_workers', executable('cpp_jobs_workers_test', 'jobs_workers_test.cc',
    dependencies: [skein_sim_dep, jansson, without_debug_info], kwargs: jobs_build),
    depends: [jobs_module, jobs_released, libskein_files], workdir: meson.current_build_dir(),
    suite: ['long', 'unsanitized'], timeout: 300)
endif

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
