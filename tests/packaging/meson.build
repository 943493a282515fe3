# SPDX-License-Identifier: Apache-2.0
# Skein as other projects and operators get it. Sanitized libraries cannot be linked or loaded as
# a user would, so these tests are all `unsanitized`.
build_root = meson.project_build_root()
test('symbols', bash, args: [files('symbols_test.sh'), build_root, meson.project_version()],
  depends: installable, suite: ['program', 'unsanitized'], timeout: 120)
test('install', bash, args: [files('install_test.sh'), build_root],
  depends: installable, suite: ['program', 'long', 'unsanitized'], timeout: 600)
test('parts', bash, args: [files('parts_test.sh'), build_root],
  depends: installable, suite: ['program', 'full', 'unsanitized'], timeout: 600)
test('sanitizers', bash, args: [files('sanitizers_test.sh'), build_root],
  depends: installable, suite: ['program', 'full', 'unsanitized'], timeout: 600)
test('debuggers', bash, args: [files('debuggers_test.sh'), build_root],
  depends: installable, suite: ['program', 'full', 'unsanitized'], timeout: 300)
foreach count, tier : {'180': 'full', '1000': 'soak'}
  test('service_shapes_' + count, bash, args: [files('shapes_test.sh'), build_root, count],
    depends: installable, suite: ['program', tier, 'unsanitized'], timeout: 1200)
endforeach
test('fresh', bash, args: files('fresh_test.sh'), suite: ['program', 'full', 'unsanitized'],
  timeout: 900, priority: 1)
test('bundles', find_program('bundles_test.py'), args: build_root, depends: [installable, python_speedups],
  suite: ['program', 'full', 'unsanitized'], timeout: 900)
test('outside_libraries', find_program('outside_test.py'), suite: ['program', 'full', 'unsanitized'], timeout: 300)
test('container', bash, args: files('../machine/container_test.sh'),
  suite: ['program', 'soak', 'unsanitized'], timeout: 1800)
test('wrap', bash, args: files('wrap_test.sh'),
  suite: ['program', 'soak', 'unsanitized'], timeout: 1200)
# What was written against the releases, what they stored, and their running clusters.
foreach name, arguments : {
    'api': ['api'], 'data': ['data'], 'abi': ['abi'],
    'abi_0.8.0': ['abi', '0.8.0'], 'abi_0.7.0': ['abi', '0.7.0'],
    'stopped': ['stopped', 'whole'], 'stopped_one_lost': ['stopped', 'one-lost'],
    'upgrade_0.8.0': ['upgrade', '0.8.0'],
    'upgrade_0.8.0_lmdb': ['upgrade', '0.8.0', '--store', 'lmdb'],
    'upgrade_0.8.0_keys_partitions': ['upgrade', '0.8.0', '--keys', '--partitions', '4'],
    'upgrade_0.8.0_etcd': ['upgrade-etcd', '0.8.0'],
    'upgrade_0.7.0': ['upgrade', '0.7.0'],
    'upgrade_0.7.0_groups': ['upgrade', '0.7.0', '--groups', '4'],
    'upgrade_0.7.0_lmdb': ['upgrade', '0.7.0', '--store', 'lmdb'],
    'upgrade_0.7.0_keys_partitions': ['upgrade', '0.7.0', '--keys', '--partitions', '4'],
    'upgrade_0.7.0_etcd': ['upgrade-etcd', '0.7.0'],
    'refusal_0.6.0': ['refusal', '0.6.0'],
    'refusal_0.6.0_keys_partitions': ['refusal', '0.6.0', '--keys', '--partitions', '4'],
    'refusal_0.5.0': ['refusal', '0.5.0', '--store', 'lmdb'],
    'refusal_0.5.0_keys_partitions': ['refusal', '0.5.0', '--keys', '--partitions', '4'],
    'refusal_0.5.0_etcd': ['refusal', '0.5.0', '--etcd'],
    'refusal_0.4.0': ['refusal', '0.4.0', '--store', 'lmdb', '--partitions', '4'],
    'refusal_0.3.0': ['refusal', '0.3.0', '--store', 'lmdb', '--partitions', '4'],
    'refusal_0.2.0': ['refusal', '0.2.0', '--store', 'lmdb'],
    'refusal_0.2.0_keys_partitions': ['refusal', '0.2.0', '--keys', '--partitions', '4'],
    'refusal_0.1.0': ['refusal', '0.1.0'],
    'shard_logs_0.2.0': ['with', '0.2.0', files('../../kv/tests/partition/shard_log_test.py'), skein_exe, 'downgrade']}
  # The gate builds only the last release.
  tier = name in ['api', 'data'] or '0.8.0' in arguments ? 'long' : 'full'
  test('compat_' + name, bash, args: [files('../compat/run.sh'), build_root, arguments],
    depends: installable, suite: ['program', tier, 'unsanitized'], timeout: 600,
    priority: name == 'data' ? 2 : 0)
endforeach
# The last release's own tests, with today's libraries. Those of its suite `long` take minutes.
foreach tier, arguments : {'long': [], 'full': ['--suite', 'long']}
  test('compat_behaviour_' + tier, bash,
    args: [files('../compat/run.sh'), build_root, 'behaviour', '0.8.0', arguments],
    depends: installable, suite: ['program', tier, 'unsanitized'], timeout: 900, priority: 2)
endforeach
test('units_prepare', find_program('prepare_test.sh'), suite: 'unsanitized')
test('units', bash, args: [files('units_test.sh'), skein_exe, build_root / 'packaging'],
  suite: ['program', 'unsanitized'], timeout: 120)
