# SPDX-License-Identifier: Apache-2.0
project('skein', 'c',
  version: '0.1.0',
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

inc = include_directories('include', 'src', '.')
threads = dependency('threads')
liburing = dependency('liburing')
cmocka = dependency('cmocka', required: get_option('tests'))

fs = import('fs')

# Each layer is one static library and one dependency object named after it.
# A layer that users link adds its library to libskein_parts.
libskein_parts = []
subdir('tests/support')
subdir('src')
subdir('sim')
subdir('app')
skein_exe = executable('skein', app_sources, app_version, c_args: app_args,
  include_directories: inc, dependencies: app_dependencies, install: true)

# What `make install` puts in place.
libskein = static_library('skein', link_whole: [base_lib, raft_lib, obs_lib, core_lib, net_lib,
    disk_lib, store_lib, replica_lib] + libskein_parts, install: true)
import('pkgconfig').generate(libskein, name: 'skein', filebase: 'skein',
  description: 'Shard-per-core runtime, Raft consensus and a replicated store')
install_subdir('include/skein', install_dir: get_option('includedir'))
install_man(run_command('sh', '-c', 'cd "$1" && ls docs/man/*.?', '-', meson.project_source_root(),
  check: true).stdout().strip().split('\n'))
systemd_dir = get_option('prefix') / 'lib/systemd/system'
foreach unit : ['skein@.service', 'skein-snapshot.service']
  configure_file(input: 'tools' / unit + '.in', output: unit,
    configuration: {'BINDIR': get_option('prefix') / get_option('bindir')}, install_dir: systemd_dir)
endforeach
install_data('tools/skein-snapshot.timer', install_dir: systemd_dir)

subdir('examples')
subdir('tests')
subdir('bench')
