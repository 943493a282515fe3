# SPDX-License-Identifier: Apache-2.0
have_msg = true
msg_libraries = []
foreach name : ['zlib', 'libzstd', 'liblz4', 'snappy', 'libsodium']
  library = dependency(name, required: get_option('msg'))
  have_msg = have_msg and library.found()
  msg_libraries += library
endforeach
if not have_msg
  subdir_done()
endif

msg_sources = files(
  'pattern/topic.c',
  'wire/compress.c',
  'wire/curve.c',
  'wire/curve_handshake.c',
  'wire/zmtp_handshake.c',
)
msg_lib = static_library('skein_msg', msg_sources, include_directories: inc,
  dependencies: msg_libraries)
msg = declare_dependency(link_with: msg_lib, include_directories: inc,
  dependencies: [net, msg_libraries])
libskein_parts += msg_lib
libskein_deps += msg_libraries

if build_tests
  foreach t : [
      'pattern/topic',
      'wire/compress',
      'wire/zmtp_handshake',
    ]
    test('msg/' + fs.name(t), executable('msg_' + fs.name(t) + '_test', t + '_test.c',
      dependencies: [msg, cmocka]), suite: 'unit', protocol: 'exitcode', timeout: 120)
  endforeach
endif
