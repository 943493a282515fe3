# SPDX-License-Identifier: Apache-2.0
# Skein as other projects and operators get it. Sanitized libraries cannot be linked or loaded as
# a user would, so these tests are all `unsanitized`.
build_root = meson.project_build_root()
test('symbols', bash, args: [files('symbols_test.sh'), build_root, meson.project_version()],
  depends: installable, suite: ['program', 'unsanitized'], timeout: 120)
test('install', bash, args: [files('install_test.sh'), build_root],
  depends: installable, suite: ['program', 'long', 'unsanitized'], timeout: 600)
test('wrap', bash, args: files('wrap_test.sh'),
  suite: ['program', 'soak', 'unsanitized'], timeout: 1200)
# What was written against release 0.1.0, and what it stored.
foreach check : ['api', 'data']
  test('compat_' + check, bash, args: [files('../compat/run.sh'), build_root, check],
    depends: installable, suite: ['program', 'long', 'unsanitized'], timeout: 600)
endforeach
test('units', bash, args: [files('units_test.sh'), skein_exe, build_root / 'packaging'],
  suite: ['program', 'unsanitized'], timeout: 120)
