# SPDX-License-Identifier: Apache-2.0
# What a new user gets wrong, and what a user may rely on instead.
# A sanitizer would report the read of a closed object before the library does.
if have_cluster and have_redis
  test('misuse/messages', executable('misuse_test', 'misuse_test.c', 'rules.c', 'subjects.c',
      dependencies: [without_debug_info, sim_user, admin, cluster, config, db, msg, node, partition, redis, replica, rpc,
        telemetry, testkit]), suite: ['unit', 'unsanitized'], timeout: 180)
endif
test('misuse/replica', executable('misuse_replica_test', 'replica_test.c',
    dependencies: [sim_user, replica, cmocka]), suite: 'unit', timeout: 180)
if add_languages('cpp', native: false, required: false)
  test('misuse/exceptions', executable('misuse_exceptions_test', 'exceptions_test.cc',
      dependencies: [without_debug_info, core], override_options: ['cpp_std=c++17']), suite: 'unit', timeout: 120)
endif
