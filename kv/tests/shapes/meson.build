# SPDX-License-Identifier: Apache-2.0
if have_cluster and jansson.found() and have_quic
  foreach name, run : {
      'single_sample': [[], ['single', '--sample']],
      'replicated_sample': [['long', 'sanitized'], ['replicated', '--sample']],
      'partitioned': [['long', 'sanitized'], ['partitioned']],
      'single': [['soak'], ['single']],
      'replicated': [['soak'], ['replicated']]}
    test('shapes/' + name, find_program('run.py'), args: [skein_exe, run[1]],
      suite: ['program'] + run[0], timeout: 1200)
  endforeach
  test('shapes/libraries', find_program('libraries_test.py'), args: skein_exe,
    suite: ['program', 'soak', 'unsanitized'], timeout: 1800)
endif
