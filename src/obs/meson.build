# SPDX-License-Identifier: Apache-2.0
obs_lib = static_library('skein_obs', 'health.c', 'log.c', 'log_fields.c', 'log_json.c',
  'log_levels.c', 'log_limit.c', 'metric_data.c', 'metric_histogram.c',
  'metric_labels.c', 'metric_registry.c', 'metric_set.c', 'metric_snapshot.c', 'metric_summary.c',
  'metric_text.c', 'metric_visit.c', include_directories: inc)
obs = declare_dependency(link_with: obs_lib, dependencies: base, include_directories: inc)

if build_tests
  foreach t : ['log', 'log_json', 'metric_histogram', 'metric_registry']
    test('obs/' + t, executable('obs_' + t + '_test', t + '_test.c', dependencies: [obs, cmocka]),
      suite: 'unit', protocol: 'exitcode')
  endforeach
  test('obs/metric_text',
    executable('obs_metric_text_test', 'metric_text_test.c',
      dependencies: [metric_check, obs, cmocka]), suite: 'unit', protocol: 'exitcode')
endif
