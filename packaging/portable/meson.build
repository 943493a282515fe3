# SPDX-License-Identifier: Apache-2.0
# The build with -Dlibraries_only=true: one static library, the headers, and a few examples.
libskein = static_library('skein', link_whole: libskein_parts, install: not meson.is_subproject())
public_inc = include_directories('../../include')
skein_dep = declare_dependency(include_directories: public_inc, link_with: libskein,
  compile_args: cc.get_supported_arguments('-fstack-clash-protection'), dependencies: libskein_deps)
meson.override_dependency('skein', skein_dep)
if meson.is_subproject()
  subdir_done()
endif
install_subdir('../../include/skein', install_dir: get_option('includedir'))

# The Python package's own library (bindings/python/skein_build.py): messaging and what it calls.
if have_msg and host_machine.system() == 'linux'
  shared_library('skein-msg', link_whole: [msg_lib, msg_ws_lib], build_by_default: false,
    dependencies: [http, net, tls, quic, libskein_deps],
    link_args: ['-Wl,-z,now', '-Wl,-Bsymbolic-functions',
      '-Wl,--version-script=' + meson.current_source_dir() / '../public-symbols.map'])
endif

# Each takes the whole library, so that linking shows every undefined symbol.
foreach e : ['01_echo_server', '03_parallel_hash', '07_counter'] + (have_msg ? ['msg_request'] : [])
  executable(e, '../../examples' / e + '.c', include_directories: inc, link_whole: libskein,
    dependencies: libskein_deps)
endforeach
