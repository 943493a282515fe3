# SPDX-License-Identifier: Apache-2.0
base_lib = static_library('skein_base',
  'arena.c', 'base64.c', 'sha1.c', 'utf8.c', 'bytes.c', 'crc32c.c', 'die.c', 'error.c', 'mem.c', 'mutation.c', 'prng.c', 'version.c',
  include_directories: inc)
base = declare_dependency(link_with: base_lib, include_directories: inc)

if build_tests
  foreach t : ['arena', 'base', 'crc32c', 'mem', 'text']
    test('base/' + t, executable('base_' + t + '_test', t + '_test.c', dependencies: [base, cmocka]),
      suite: 'unit', protocol: 'exitcode')
  endforeach
endif
