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

# Each takes the whole library, so that linking shows every undefined symbol.
foreach e : ['01_echo_server', '03_parallel_hash', '07_counter'] + (have_msg ? ['msg_request'] : [])
  executable(e, '../../examples' / e + '.c', include_directories: inc, link_whole: libskein,
    dependencies: libskein_deps)
endforeach
