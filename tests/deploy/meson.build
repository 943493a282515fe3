# SPDX-License-Identifier: Apache-2.0
if not (have_cluster and have_quic and jansson.found())
  subdir_done()
endif
foreach scenario, tier : {'values': 'long', 'life': 'full', 'lost_volumes': 'full',
    'history': 'long', 'regrowth': 'soak', 'scaling': 'soak'}
  test('deploy/chart_' + scenario, find_program('chart_test.py'), args: [skein_exe, scenario],
    suite: ['program', tier], timeout: 900)
endforeach
test('deploy/chart_released', find_program('../compat/run.sh'), depends: skein_exe,
  args: [meson.project_build_root(), 'with', '0.10.0', files('chart_test.py'), skein_exe.full_path(), 'released'],
  suite: ['program', 'full', 'unsanitized'], timeout: 900)
test('deploy/kubernetes_api', find_program('kubernetes_test.py'), args: 'api', suite: 'soak',
  timeout: 1800)
test('deploy/kubernetes_pods', find_program('kubernetes_test.py'), args: 'pods', suite: 'soak',
  timeout: 9000, is_parallel: false)

alerts_test = find_program('alerts_test.py')
test('deploy/alerts', alerts_test, args: [skein_exe, 'short'], suite: ['program', 'long'],
  timeout: 900)
test('deploy/alerts_whole', find_program('../compat/run.sh'), depends: skein_exe,
  args: [meson.project_build_root(), 'with', '0.10.0', alerts_test.full_path(),
    skein_exe.full_path(), 'whole'],
  suite: ['program', 'soak'], timeout: 3600)
