# SPDX-License-Identifier: Apache-2.0
test('msg/thread', executable('msg_thread_test', 'thread_test.c', dependencies: [msg, cmocka]),
  suite: 'unit', timeout: 120)
test('msg/thread_wait', executable('msg_thread_wait_test', 'thread_wait_test.c',
  dependencies: [msg, cmocka]), suite: 'unit', timeout: 120)
test('msg/thread_exit', executable('msg_thread_exit_test', 'thread_exit_test.c',
  dependencies: [msg, cmocka]), suite: ['unit', 'unsanitized'], timeout: 120)
test('msg/lend', executable('msg_lend_test', 'lend_test.c', dependencies: msg), suite: 'unit',
  timeout: 120)
test('msg/lend_patterns', executable('msg_lend_patterns_test', 'lend_patterns_test.c',
  dependencies: msg), suite: 'unit', timeout: 120)
msg_bad_input = executable('msg_bad_input_test', 'bad_input_test.c', dependencies: [msg, cmocka])
test('msg/bad_input', msg_bad_input, suite: 'unit', timeout: 120)
test('msg/bad_input_large', msg_bad_input, args: 'large', suite: ['unit', 'long'], timeout: 240)
msg_sim = executable('msg_sim_test', 'sim_test.c', dependencies: [msg, sim_user])
test('msg/sim', msg_sim, args: '8', suite: 'unit', timeout: 120)
test('msg/sim_200', msg_sim, args: '200', suite: ['unit', 'long'], timeout: 600)
test('msg/sim_5000', msg_sim, args: ['5000', '201'], suite: ['unit', 'soak'], timeout: 3600)
test('msg/prompt_feed', executable('msg_prompt_feed_test', 'prompt_feed_test.c',
  dependencies: [msg, sim_user]), suite: 'unit', timeout: 120)
test('msg/frozen_publisher', find_program('../sandboxed.py'), suite: ['program', 'unsanitized'],
  args: executable('msg_frozen_publisher_test', 'frozen_publisher_test.c', dependencies: msg),
  timeout: 120)

msg_python = find_program('python3')
if cc.has_header('valgrind/callgrind.h')
  test('msg/scale', msg_python, args: [files('scale_test.py'), executable('msg_scale', 'scale.c',
    dependencies: msg)], suite: ['program', 'full', 'unsanitized'], timeout: 900)
endif
foreach t : ['tool', 'nng', 'zmq', 'msgrs']
  test('msg/' + t, msg_python, args: ['-B', files(t + '_test.py'), skein_exe], depends: example_msg,
    suite: ['program'] + (t == 'msgrs' ? ['soak'] : []), timeout: 300)
endforeach
foreach name, speedups : {'python': 'yes', 'python_ctypes': 'no'}
  foreach suffix, script : {'': 'skein_test.py', '_native': 'native_test.py',
      '_pool': 'pool_test.py', '_pickle': 'pickle_test.py'}
    test('msg/' + name + suffix, msg_python, args: ['-B', files('../../bindings/python' / script)],
      env: {'SKEIN_LIBRARY': libskein.full_path(), 'SKEIN_PYTHON_SPEEDUPS': speedups},
      depends: [libskein_files, python_speedups],
      suite: ['program', 'unsanitized'] + (speedups == 'no' ? ['long'] : []), timeout: 120)
  endforeach
endforeach
msg_python_env = {'SKEIN_LIBRARY': libskein.full_path(), 'PYTHONDONTWRITEBYTECODE': '1'}
test('msg/copies', msg_python, args: [files('copies_test.py'), shared_module('copy_counter',
  'copy_counter.c', override_options: ['b_sanitize=none', 'b_lto=false'])], env: msg_python_env,
  depends: libskein_files, suite: ['program', 'unsanitized'], timeout: 240)
foreach form, suite : {'short': 'long', 'long': 'soak'}
  test('msg/differential_' + form, find_program('differential_test.py'), args: form,
    env: msg_python_env, depends: libskein_files, suite: ['program', suite], timeout: 900)
endforeach
test('msg/vanish', msg_python, args: files('vanish_test.py'), env: msg_python_env,
  depends: libskein_files, suite: ['program', 'full', 'unsanitized'], timeout: 300)
test('msg/jupyter', msg_python, args: files('jupyter_test.py'), env: msg_python_env,
  depends: libskein_files, suite: ['program', 'soak'], timeout: 300)
test('msg/pip', find_program('pip_test.sh'), suite: ['program', 'soak'], timeout: 900)
if have_quic
  msg_listener = executable('msg_listener_test', 'listener_test.c', dependencies: msg)
  test('msg/listener', msg_listener, suite: 'unit', protocol: 'exitcode', timeout: 240)
  test('msg/crowd_quic_short', msg_listener, args: ['quic', '1120'],
    suite: ['unit', 'long', 'unsanitized'], protocol: 'exitcode', timeout: 300)
  foreach scheme : ['ipc', 'tcp', 'tls', 'ws', 'wss', 'quic']
    test('msg/crowd_' + scheme, msg_listener, args: [scheme, '16384'],
      suite: ['unit', 'full', 'unsanitized'], protocol: 'exitcode', timeout: 900)
  endforeach
endif
if have_tls
  test('msg/tls', executable('msg_tls_test', 'tls_test.c',
    dependencies: [tls_fixture, msg_transport_suite, msg, cmocka]), suite: 'unit', protocol: 'exitcode', timeout: 120)
endif
