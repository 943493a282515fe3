# SPDX-License-Identifier: Apache-2.0
# What `make install` puts in place besides the program and the libraries.
prefix = get_option('prefix')
install_subdir('../include/skein', install_dir: get_option('includedir'))

list_files = ['sh', '-c', 'cd "$1" && ls $2 | grep -v _test', '-', meson.current_source_dir()]
doc_dir = get_option('datadir') / 'doc/skein'
install_man(run_command(list_files, '../docs/man/*.?', check: true).stdout().split())
install_subdir('../docs', strip_directory: true, exclude_directories: ['man'], install_dir: doc_dir)
install_data(run_command(list_files, '../examples/*.[ch]', check: true).stdout().split(),
  install_dir: doc_dir / 'examples')
man3 = custom_target('man3', output: 'man3', depfile: 'man3.d',
  command: [find_program('../tools/man-from-headers'), meson.project_version(),
    meson.project_source_root() / 'include/skein', '@OUTPUT@', '@DEPFILE@'],
  install: true, install_dir: get_option('mandir'))

introductions = []
foreach page : import('fs').read('../docs/man/INTRODUCTIONS').split()
  introductions += files('../docs' / page)
endforeach
man7 = custom_target('man7', input: introductions, output: 'man7',
  command: [find_program('../tools/man-from-markdown'), meson.project_version(), '@OUTPUT@', '@INPUT@'],
  install: true, install_dir: get_option('mandir'))

# Everything that has to be built for an installation, without tests and examples.
installable = [skein_exe, archives, libskein_files, man3, man7]
if is_variable('protoc_gen_skein')
  installable += protoc_gen_skein
endif
if have_etcd
  installable += skein_etcd_exe
endif
alias_target('installable', installable)

systemd_dir = prefix / 'lib/systemd/system'
units = ['skein@.service', 'skein-prepare@.service', 'skein-snapshot.service', 'skein-ship.service']
foreach unit : units + (have_etcd ? ['skein-etcd@.service'] : [])
  configure_file(input: unit + '.in', output: unit,
    configuration: {'BINDIR': prefix / get_option('bindir'),
      'LIBEXECDIR': prefix / get_option('libexecdir')}, install_dir: systemd_dir)
endforeach
install_data('skein-snapshot.timer', install_dir: systemd_dir)
install_data('skein-prepare', install_dir: get_option('libexecdir'), install_mode: 'rwxr-xr-x')

# gdb looks for a library's script beside it, and in its own folder, which alone it trusts.
install_data('../tools/gdb/skein-gdb.py', install_dir: get_option('datadir') / 'skein')
library_dir = prefix / get_option('libdir')
install_data('../tools/gdb/skein-gdb.py',
  rename: 'libskein-core.so.@0@-gdb.py'.format(meson.project_version()),
  install_dir: prefix in ['/usr', '/usr/local'] ? '/usr/share/gdb/auto-load' + library_dir : library_dir)

pkgconfig = import('pkgconfig')
# Requires.private would make a static link ask for our libraries' own dependencies too, which
# distributions do not install with them.
all_outside = []
foreach one_or_more : libskein_deps
  all_outside += one_or_more
endforeach
outside = {'all': all_outside}
foreach name, part : parts
  outside += {name: part['outside']}
endforeach
direct_libraries = {}
foreach name, libraries : outside
  flags = []
  foreach library : libraries
    if library.found() and library.type_name() == 'pkgconfig'
      flags += run_command('pkg-config', '--libs', library.name(), check: true).stdout().split()
    elif library.found() and library.type_name() == 'internal'
      flags += library.get_variable(internal: 'link_flag', default_value: '').split()
    endif
  endforeach
  direct_libraries += {name: flags + ['-lm']}
endforeach
# The dynamic loader does not search other prefixes, so a program has to record where to look.
rpath = prefix in ['/usr', '/usr/local'] ? [] : ['-Wl,-rpath,${libdir}']
# Public functions take and return jansson's values, so their callers call jansson too.
public_libraries = ['-pthread'] + (jansson.found() ? ['-ljansson'] : [])
pkgconfig.generate(name: 'skein', extra_cflags: consumer_args,
  libraries: ['-L${libdir}', '-lskein'] + public_libraries + rpath,
  libraries_private: direct_libraries['all'],
  description: 'Shard-per-core runtime, networking, messaging and Raft consensus')
pkgconfig.generate(name: 'skein-sim', requires: 'skein',
  libraries: ['-L${libdir}', '-lskein-sim'],
  description: 'Deterministic simulator and linearizability checker for programs on Skein')
pkgconfig.generate(name: 'skein-test', requires: 'skein',
  libraries: ['-L${libdir}', '-lskein-test'],
  description: 'Property tests, load generation, network emulation and fault injection')
runtime_libraries = direct_libraries['core']
pkgconfig.generate(name: 'skein-runtime', extra_cflags: consumer_args,
  libraries: ['-L${libdir}', '-l:libskein.a', '-pthread'] + runtime_libraries,
  description: 'Skein linked statically, for programs that use no layer with outside libraries')

cmake_parts = []
foreach name, part : parts
  if part['kind'] == 'add-on'
    continue
  endif
  needs = []
  foreach lower : part['needs']
    needs += 'skein-' + lower
  endforeach
  public = name in ['web', 'rpc', 'cluster'] ? public_libraries : ['-pthread']
  # Nothing refers to a plug-in, so a static link has to ask for it.
  private = ('table' in part ? ['-Wl,-u,skein__' + part['table']] : []) + direct_libraries[name]
  pkgconfig.generate(name: 'skein-' + name, description: 'Skein: ' + part['text'], requires: needs,
    extra_cflags: consumer_args, libraries: ['-L${libdir}', '-lskein-' + name] + public + rpath,
    libraries_private: private)
  cmake_parts += '_skein_part(@0@ "@1@" "@2@")'.format(name,
    ';'.join(needs + public).replace('skein-', 'skein::'), ';'.join(private))
endforeach

cmake_values = {
  'PARTS': '\n'.join(cmake_parts),
  'VERSION': meson.project_version(),
  'SOVERSION': soversion,
  'CFLAGS': ';'.join(consumer_args),
  'PUBLIC_LIBRARIES': ';'.join(public_libraries),
  'RUNTIME_LIBRARIES': ';'.join(runtime_libraries),
  'LIBDIR_TO_INCLUDEDIR': run_command('realpath', '-ms', '--relative-to', prefix / get_option('libdir'),
    prefix / get_option('includedir'), check: true).stdout().strip(),
}
foreach name : ['skeinConfig.cmake', 'skeinConfigVersion.cmake']
  configure_file(input: name + '.in', output: name, configuration: cmake_values, format: 'cmake@',
    install_dir: get_option('libdir') / 'cmake/skein')
endforeach

install_subdir('../deploy/helm/skein/monitoring', install_dir: get_option('datadir') / 'skein')
