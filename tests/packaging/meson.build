# SPDX-License-Identifier: Apache-2.0
# Skein as other projects and operators get it. Sanitized libraries cannot be linked or loaded as
# a user would, so these tests are all `unsanitized`.
build_root = meson.project_build_root()
test('symbols', bash, args: [files('symbols_test.sh'), build_root, meson.project_version()],
  depends: installable, suite: ['program', 'unsanitized'], timeout: 120)
test('growth', find_program('growth_test.py'), args: build_root,
  depends: shared_parts['core'], suite: ['program', 'unsanitized'], timeout: 120)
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
# What every release stored, and the running clusters of the last one.
foreach name, arguments : {
    'data': ['data'], 'services': ['services'], 'abi': ['abi', '0.10.0'],
    'stopped': ['stopped', 'whole'], 'stopped_one_lost': ['stopped', 'one-lost'],
    'upgrade': ['upgrade', '0.10.0'],
    'upgrade_lmdb': ['upgrade', '0.10.0', '--store', 'lmdb'],
    'upgrade_keys_partitions': ['upgrade', '0.10.0', '--keys', '--partitions', '4'],
    'upgrade_calls': ['upgrade-calls', '0.10.0'],
    'upgrade_calls_partitions': ['upgrade-calls', '0.10.0', '--partitions', '2'],
    'reports': ['with', '0.10.0', files('../compat/reports_test.py')],
    'reports_partitions': ['with', '0.10.0', files('../compat/reports_test.py'), '--partitions', '5'],
    'upgrade_connections': ['upgrade-connections', '0.10.0'],
    'upgrade_connections_relay': ['upgrade-connections', '0.10.0', '--relay'],
    'upgrade_setup': ['upgrade-setup', '0.10.0'],
    'upgrade_counters': ['upgrade-counters', '0.10.0', '--partitions', '2'],
    'upgrade_etcd': ['upgrade-etcd', '0.10.0'],
    'refusal': ['refusal', '0.9.0', '--keys', '--partitions', '4']}
  # The gate builds only the last release.
  is_gated = name in ['data', 'services'] or ('0.10.0' in arguments and name != 'upgrade_setup')
  tier = is_gated ? 'long' : 'full'
  test('compat_' + name, bash, args: [files('../compat/run.sh'), build_root, arguments],
    depends: [installable, example_counters], suite: ['program', tier, 'unsanitized'],
    timeout: name == 'data' ? 1200 : 600,
    priority: name == 'data' ? 2 : 0)
endforeach
test('units_prepare', find_program('prepare_test.sh'), suite: 'unsanitized')
test('units', bash, args: [files('units_test.sh'), skein_exe, build_root / 'packaging'],
  suite: ['program', 'unsanitized'], timeout: 120)
