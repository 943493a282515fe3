# SPDX-License-Identifier: Apache-2.0
project('skein', 'c',
  version: '0.11.0',
  license: 'Apache-2.0',
  meson_version: '>=1.0',
  default_options: ['c_std=gnu11', 'warning_level=2', 'buildtype=debugoptimized', 'b_ndebug=false'])

cc = meson.get_compiler('c')
add_project_arguments('-D_GNU_SOURCE', '-fno-strict-aliasing', language: 'c')
add_project_arguments(cc.get_supported_arguments([
  '-Wstrict-prototypes', '-Wmissing-prototypes', '-Wold-style-definition', '-Wvla',
  '-Wshadow', '-Wpointer-arith', '-Wwrite-strings', '-Wno-unused-parameter',
  '-Wno-missing-field-initializers', '-Wimplicit-fallthrough', '-Wunused-result',
  '-Wno-gnu-variable-sized-type-not-at-end', # struct bytes_owned begins with a buffer's header
  '-fno-omit-frame-pointer',
  '-ffp-contract=off', # fused multiply-adds would make scores and distances differ between processors
  # The static libraries are position independent. Nobody replaces their functions one by one, so these may be
  # inlined, and their thread's variables (64 bytes) need no call to be found, also after dlopen.
  '-fno-semantic-interposition', '-ftls-model=initial-exec',
  '-fstack-clash-protection', # a large frame touches the guard below its stack, never what is under it
]), language: 'c')
# A plain char is unsigned on ARM, which would make comparisons of text differ between processors.
if host_machine.cpu_family() != 'x86_64'
  add_project_arguments('-fsigned-char', language: 'c')
endif
if host_machine.system() != 'linux'
  add_project_arguments('-include', meson.current_source_dir() / 'src/base/compat.h',
    cc.get_supported_arguments('-Wno-implicit-fallthrough'), '-I' + meson.current_build_dir() / 'src',
    language: 'c')
endif
if host_machine.system() == 'darwin'
  add_project_arguments('-I' + meson.current_source_dir() / 'src/base/compat', '-D__APPLE_USE_RFC_3542',
    language: 'c')
endif
# Fibers have small stacks, and an idle client keeps the pages of its frames. So inlining across files
# must not merge large frames. Both builds of tools/pgo need the same limits, or their branches differ.
if get_option('b_pgo') != 'off' and cc.get_id() == 'gcc'
  add_project_arguments('--param=large-stack-frame=512', '--param=large-stack-frame-growth=100', language: 'c')
endif
# Code that the training never reached is optimized as usual, and not for size.
if get_option('b_pgo') == 'use'
  add_project_arguments(cc.get_supported_arguments('-Wno-missing-profile', '-fprofile-partial-training'),
    language: 'c')
endif
if get_option('mutations')
  add_project_arguments('-DSKEIN_MUTATIONS=1', language: 'c')
endif

if get_option('fuzz')
  # So that the fuzzer sees which branches of the libraries an input takes.
  add_project_arguments('-fsanitize=fuzzer-no-link', language: 'c')
  add_project_link_arguments('-fsanitize=fuzzer-no-link', language: 'c')
endif

# Link-time optimisation is for the program; the installed libraries need machine code.
if get_option('b_lto')
  add_project_arguments(cc.get_supported_arguments('-ffat-lto-objects'), language: 'c')
endif

# The program, the simulator and tools/pack-libraries need Linux and GNU's tools.
libraries_only = get_option('libraries_only') or host_machine.system() != 'linux'
linux_calls = host_machine.system() == 'linux' and not get_option('portable')

inc = include_directories('include', 'src', '.')
threads = dependency('threads')
subdir('packaging/outside')
liburing = libs['liburing']
# A project that wraps Skein gets no tests. A build of the libraries alone has theirs if it finds cmocka.
build_tests = get_option('tests') and not meson.is_subproject()
cmocka = dependency('cmocka', required: build_tests and not libraries_only,
  not_found_message: 'only the tests need cmocka; `tools/install-deps test` has it')
build_tests = build_tests and cmocka.found()
# Each of 400 test programs would copy the libraries' debug information, which is most of its size and
# of the time to link it. For a debugger, there is "make test PROFILE=dev".
without_debug_info = declare_dependency()
# Nobody links against the code of the programs, so it needs only the names and lines that a backtrace
# or a profile shows. It then compiles a sixth faster.
program_args = []
# A unit test spends its time in the libraries, and its own code takes longer to optimize than to run.
unit_test_args = []
if get_option('debug') and get_option('optimization') != '0'
  # Several links run at once, so a linker's own threads would only compete with each other.
  quick_link_args = ['-Wl,-S'] + cc.get_supported_link_arguments('-Wl,--build-id=none', '-Wl,--no-threads')
  without_debug_info = declare_dependency(compile_args: '-g0', link_args: quick_link_args)
  program_args = ['-g1']
  unit_test_args = ['-O0']
endif
cmocka = declare_dependency(compile_args: unit_test_args, dependencies: [cmocka, without_debug_info])

fs = import('fs')
# A timeout only ends a test that hangs, so it leaves room for a busy machine.
add_test_setup('default', timeout_multiplier: 4, is_default: true)

# Each layer is one static library and one dependency object named after it. A layer that users
# link adds its library to libskein_parts (or libskein_sim_parts), and the outside libraries that it
# calls to libskein_deps. packaging/parts/meson.build says which installed library it belongs to.
libskein_parts = []
libskein_sim_parts = []
libskein_deps = []
subdir('tests/support')
subdir('src')
libskein_parts += [base_lib, raft_lib, obs_lib, core_lib, net_lib, disk_lib, table_lib, peer_lib,
  replica_lib]
libskein_deps += [threads, liburing, cc.find_library('m')]
if libraries_only
  subdir('packaging/portable')
  if build_tests
    subdir('tests/conformance')
  endif
  subdir_done()
endif
subdir('testkit')
subdir('sim')
subdir('kv')

# The installed libraries export only skein_*; tools/pack-libraries explains how.
# The soversion stays while public structs grow only into their reserved words.
soversion = '2'
subdir('packaging/parts')
# Plain ar offers each object to every installed linker plug-in, which doubles its time if LLVM's is
# among them.
archiver = meson.is_cross_build() ? find_program('ar') : find_program('gcc-ar', 'ar')
archives = custom_target('archives', input: libskein_parts + libskein_sim_parts + testkit_lib,
  output: pack_outputs,
  command: [find_program('tools/pack-libraries'), meson.project_version(), '@OUTDIR@', pack_arguments],
  env: {'AR': archiver.full_path(), 'READELF': find_program('readelf').full_path(),
    'OBJCOPY': find_program('objcopy').full_path()},
  install: not meson.is_subproject(), install_dir: pack_folders)

# Code that runs in a fiber needs this flag, or a large frame can jump over the stack's guard page.
# Without frame pointers, the backtrace of a suspended fiber stops at the program's first function.
consumer_args = ['-fstack-clash-protection', '-fno-omit-frame-pointer']
consumer = declare_dependency(include_directories: 'include', compile_args: consumer_args,
  dependencies: threads)
link_static = get_option('default_library') == 'static'
own_rpath = get_option('prefix') == '/usr' ? '' : '$ORIGIN'
# dlopen compares whole words of this string, and valgrind reports a read beyond a short one.
plugin_rpath = own_rpath == '' ? '' : own_rpath + '/././././././././.'
shared_parts = {}
part_deps = {}
linked_parts = [] # what `skein` stands for
linked_paths = []
linked_sonames = []
foreach name, part : parts
  archive = archives[part['output']]
  # Each is offered all that lies below it, and the linker keeps what it calls. Symbols are bound at
  # load time, because the lazy resolver needs kilobytes of a fiber's stack.
  library = shared_library('skein-' + name, link_whole: archive, link_with: linked_parts,
    dependencies: libskein_deps, install_rpath: part['kind'] == 'plug-in' ? plugin_rpath : own_rpath,
    link_args: ['-Wl,--as-needed', '-Wl,-z,now', '-Wl,-Bsymbolic-functions',
      '-Wl,--version-script=' + archives[part['output'] + 1].full_path()],
    version: meson.project_version(), soversion: soversion, install: true)
  shared_parts += {name: library}
  if part['kind'] == 'part'
    linked_parts += library
    linked_paths += library.full_path()
    linked_sonames += 'libskein-@0@.so.@1@'.format(name, soversion)
  endif
  below = [consumer]
  foreach lower : part['needs']
    below += part_deps[lower]
  endforeach
  part_deps += {name: declare_dependency(link_with: link_static ? archive : library,
    link_args: link_static and 'table' in part ? ['-Wl,-u,skein__' + part['table']] : [],
    dependencies: below + (link_static ? part['outside'] : []))}
  if part['kind'] != 'add-on'
    meson.override_dependency('skein-' + name, part_deps[name])
  endif
endforeach

# -lskein finds a linker script, which takes the parts that a program calls. dlopen finds
# libskein.so.2, which has no code and loads them all.
libskein_script = configure_file(input: 'packaging/libskein.so.in', output: 'libskein.so',
  configuration: {'PARTS': ' '.join(linked_sonames)}, install: true, install_dir: get_option('libdir'))
libskein = shared_library('skein', 'packaging/all_parts.c', name_suffix: 'so.' + soversion,
  link_depends: linked_parts, link_args: ['-Wl,--no-as-needed', linked_paths],
  build_rpath: '$ORIGIN', install_rpath: own_rpath, install: true)
libskein_files = [libskein]
foreach name, library : shared_parts
  libskein_files += library
endforeach

skein_dep = declare_dependency(link_with: link_static ? archives[0] : linked_parts,
  dependencies: [consumer] + (link_static ? libskein_deps : []))
meson.override_dependency('skein', skein_dep)
foreach name : ['sim', 'test']
  add_on = link_static ? archives[parts[name]['output']] : shared_parts[name]
  set_variable('skein_@0@_dep'.format(name), declare_dependency(link_with: add_on, dependencies: skein_dep))
endforeach
meson.override_dependency('skein-sim', skein_sim_dep)
meson.override_dependency('skein-test', skein_test_dep)
if meson.is_subproject()
  subdir_done()
endif

subdir('app')
skein_exe = executable('skein', app_sources, app_version, c_args: app_args,
  include_directories: inc, dependencies: app_dependencies, install: true)

subdir('etcd')
subdir('packaging')
subdir('examples')
# The Python package's optional extension module, which it looks for beside SKEIN_LIBRARY.
python_speedups = []
python_headers = dependency('python3', version: '>=3.10', required: false, method: 'pkg-config',
  include_type: 'system')
if python_headers.found() and have_msg
  python_speedups = shared_module('_speedups.abi3', 'bindings/python/speedups.c', name_prefix: '',
    include_directories: inc, dependencies: python_headers.partial_dependency(compile_args: true),
    build_by_default: build_tests)
endif
subdir('tests')
if build_tests
  subdir('kv/tests')
endif
subdir('bench')
