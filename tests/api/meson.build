# SPDX-License-Identifier: Apache-2.0
# The public headers as a whole.
foreach name, flags : {'api/dialect': [], 'api/dialect_self_test': ['--self-test']}
  test(name, find_program('../../tools/check-dialect'), args: flags, suite: 'unsanitized', timeout: 120)
endforeach
if have_cluster and have_redis and have_quic and have_http2
  api_test = executable('api_test', 'api_test.c', 'conventions.c', 'functions.c', 'seastar_io.c',
    'seastar_runtime.c',
    dependencies: [without_debug_info, sim_user, admin, cluster, config, db, msg, partition, redis, replica, rpc,
      telemetry, testkit])
  foreach name : ['conventions', 'functions', 'seastar']
    test('api/' + name, api_test, args: name, suite: 'unit', timeout: 120)
  endforeach
  test('api/back_ends', find_program('../sandboxed.py'), suite: ['program', 'long', 'unsanitized'],
    args: executable('api_back_ends_test', 'back_ends_test.c',
      dependencies: [without_debug_info, db, redis, replica, rpc]), timeout: 120)
endif
