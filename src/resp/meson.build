# SPDX-License-Identifier: Apache-2.0
resp_lib = static_library('skein_resp', 'resp.c', 'resp3.c', 'resp_inline.c', 'resp_reply.c',
  include_directories: inc)
resp = declare_dependency(link_with: resp_lib, dependencies: base)
libskein_parts += resp_lib # the testing kit reads replies with it

if build_tests
  foreach t : ['resp', 'resp3', 'resp_reply']
    test('resp/' + t, executable('resp_' + t + '_test', t + '_test.c', dependencies: [resp, cmocka]),
      suite: 'unit', protocol: 'exitcode')
  endforeach
endif
