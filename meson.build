# SPDX-License-Identifier: Apache-2.0
project('skein', 'c',
  version: '0.3.0',
  license: 'Apache-2.0',
  meson_version: '>=1.0',
  default_options: ['c_std=gnu11', 'warning_level=2', 'buildtype=debugoptimized', 'b_ndebug=false'])

cc = meson.get_compiler('c')
add_project_arguments('-D_GNU_SOURCE', '-fno-strict-aliasing', language: 'c')
add_project_arguments(cc.get_supported_arguments([
  '-Wstrict-prototypes', '-Wmissing-prototypes', '-Wold-style-definition', '-Wvla',
  '-Wshadow', '-Wpointer-arith', '-Wwrite-strings', '-Wno-unused-parameter',
  '-Wno-missing-field-initializers', '-Wimplicit-fallthrough', '-Wunused-result',
  '-fno-omit-frame-pointer', '-ffp-contract=off',
  # The static libraries are position independent. Nobody replaces their functions one by one, so these may be
  # inlined, and their thread's variables (64 bytes) need no call to be found, also after dlopen.
  '-fno-semantic-interposition', '-ftls-model=initial-exec',
  '-fstack-clash-protection', # a large frame touches the guard below its stack, never what is under it
]), language: 'c')
# With a profile: what the load never reached has none.
if get_option('b_pgo') == 'use'
  add_project_arguments('-Wno-missing-profile', language: 'c')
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
# A project that wraps Skein gets the libraries alone.
build_tests = get_option('tests') and not meson.is_subproject() and not libraries_only

inc = include_directories('include', 'src', '.')
threads = dependency('threads')
want_io_uring = host_machine.system() == 'linux' and not get_option('portable')
liburing = dependency(want_io_uring ? 'liburing' : '', required: want_io_uring ? get_option('io_uring') : false)
cmocka = dependency('cmocka', required: build_tests)

fs = import('fs')
# A timeout only ends a test that hangs, so it leaves room for a busy machine.
add_test_setup('default', timeout_multiplier: 4, is_default: true)

# Each layer is one static library and one dependency object named after it. A layer that users
# link adds its library to libskein_parts (or libskein_sim_parts), and the outside libraries that it
# calls to libskein_deps.
libskein_parts = []
libskein_sim_parts = []
libskein_deps = []
subdir('tests/support')
subdir('src')
libskein_parts += [base_lib, raft_lib, obs_lib, core_lib, net_lib, disk_lib, store_lib, replica_lib]
libskein_deps += [threads, liburing, libdw, cc.find_library('m')]
if libraries_only
  subdir('packaging/portable')
  subdir_done()
endif
subdir('sim')
subdir('testkit')

# The installed libraries export only skein_*; tools/pack-libraries explains how.
# Raise soversion in a release that changes the layout of a public struct.
soversion = '1'
archives = custom_target('archives', input: libskein_parts + libskein_sim_parts + testkit_lib,
  output: ['libskein.a', 'libskein-sim.a', 'libskein-test.a', 'libskein.map'],
  command: [find_program('tools/pack-libraries'), meson.project_version(), '@OUTPUT@',
    libskein_parts, '--', libskein_sim_parts, '--', testkit_lib],
  env: {'AR': find_program('ar').full_path(), 'NM': find_program('nm').full_path(),
    'OBJCOPY': find_program('objcopy').full_path()},
  install: not meson.is_subproject(),
  install_dir: [get_option('libdir'), get_option('libdir'), get_option('libdir'), false])
# Symbols are bound at load time, because the lazy resolver needs kilobytes of a fiber's stack.
shared_args = ['-Wl,-z,now', '-Wl,-Bsymbolic-functions']
libskein = shared_library('skein', link_whole: archives[0], dependencies: libskein_deps,
  link_args: shared_args + ['-Wl,--version-script=' + archives[3].full_path()],
  version: meson.project_version(), soversion: soversion, install: true)
add_ons = []
foreach index, name : {'1': 'skein-sim', '2': 'skein-test'}
  add_ons += shared_library(name, link_whole: archives[index.to_int()], link_with: libskein,
    dependencies: [threads, cc.find_library('m')], link_depends: 'packaging/public-symbols.map',
    link_args: shared_args + [
      '-Wl,--version-script=' + meson.current_source_dir() / 'packaging/public-symbols.map'],
    install_rpath: get_option('prefix') == '/usr' ? '' : '$ORIGIN',
    version: meson.project_version(), soversion: soversion, install: true)
endforeach
libskein_sim = add_ons[0]
libskein_test = add_ons[1]

# Code that runs in a fiber needs this flag, or a large frame can jump over the stack's guard page.
consumer_args = ['-fstack-clash-protection']
link_static = get_option('default_library') == 'static'
skein_dep = declare_dependency(include_directories: 'include', compile_args: consumer_args,
  link_with: link_static ? archives[0] : libskein, dependencies: link_static ? libskein_deps : threads)
skein_sim_dep = declare_dependency(link_with: link_static ? archives[1] : libskein_sim,
  dependencies: skein_dep)
skein_test_dep = declare_dependency(link_with: link_static ? archives[2] : libskein_test,
  dependencies: skein_dep)
meson.override_dependency('skein', skein_dep)
meson.override_dependency('skein-sim', skein_sim_dep)
meson.override_dependency('skein-test', skein_test_dep)
if meson.is_subproject()
  subdir_done()
endif

subdir('app')
skein_exe = executable('skein', app_sources, app_version, c_args: app_args,
  include_directories: inc, dependencies: app_dependencies, install: true)

subdir('packaging')
subdir('examples')
subdir('tests')
subdir('bench')
