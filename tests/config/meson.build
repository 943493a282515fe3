# SPDX-License-Identifier: Apache-2.0
if config_json.found() and config_yaml.found()
  test('config/config', executable('config_test', 'config_test.c', dependencies: [replica, config, cmocka]),
    suite: 'unit', protocol: 'exitcode', timeout: 120)
  test('config/files', find_program('files_test.py'), args: skein_exe, suite: 'program', timeout: 300,
    env: {'PYTHONDONTWRITEBYTECODE': '1'})
endif
test('config/toml_suite', find_program('toml_suite_test.py'), suite: ['program', 'long'], timeout: 300,
  args: skein_exe)
