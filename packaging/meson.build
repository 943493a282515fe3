# SPDX-License-Identifier: Apache-2.0
# What `make install` puts in place besides the program and the libraries.
prefix = get_option('prefix')
install_subdir('../include/skein', install_dir: get_option('includedir'))
install_man(run_command('sh', '-c', 'ls "$1"/docs/man/*.?', '-', meson.project_source_root(),
  check: true).stdout().strip().split('\n'))

systemd_dir = prefix / 'lib/systemd/system'
foreach unit : ['skein@.service', 'skein-snapshot.service']
  configure_file(input: unit + '.in', output: unit,
    configuration: {'BINDIR': prefix / get_option('bindir')}, install_dir: systemd_dir)
endforeach
install_data('skein-snapshot.timer', install_dir: systemd_dir)

pkgconfig = import('pkgconfig')
# The dynamic loader does not search other prefixes, so a program has to record where to look.
rpath = prefix in ['/usr', '/usr/local'] ? [] : ['-Wl,-rpath,${libdir}']
pkgconfig.generate(name: 'skein', extra_cflags: consumer_args,
  libraries: ['-L${libdir}', '-lskein', '-pthread'] + rpath, libraries_private: libskein_deps,
  description: 'Shard-per-core runtime, networking, messaging and Raft consensus')
pkgconfig.generate(name: 'skein-sim', requires: 'skein',
  libraries: ['-L${libdir}', '-lskein-sim'],
  description: 'Deterministic simulator and linearizability checker for programs on Skein')
runtime_libraries = ['-luring', '-lcares', '-lm'] + (libdw.found() ? ['-ldw'] : [])
pkgconfig.generate(name: 'skein-runtime', extra_cflags: consumer_args,
  libraries: ['-L${libdir}', '-l:libskein.a', '-pthread'] + runtime_libraries,
  description: 'Skein linked statically, for programs that use no layer with outside libraries')

cmake_values = {
  'VERSION': meson.project_version(),
  'SOVERSION': soversion,
  'CFLAGS': ';'.join(consumer_args),
  'RUNTIME_LIBRARIES': ';'.join(runtime_libraries),
  'LIBDIR_TO_INCLUDEDIR': run_command('realpath', '-ms', '--relative-to', prefix / get_option('libdir'),
    prefix / get_option('includedir'), check: true).stdout().strip(),
}
foreach name : ['skeinConfig.cmake', 'skeinConfigVersion.cmake']
  configure_file(input: name + '.in', output: name, configuration: cmake_values, format: 'cmake@',
    install_dir: get_option('libdir') / 'cmake/skein')
endforeach
