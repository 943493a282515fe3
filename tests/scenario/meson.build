# SPDX-License-Identifier: Apache-2.0
# TESTS lists the tests. replica/txn/parking_test.c becomes the test scenario/replica/txn/parking, and
# a part of the program replica_test: a layer's files share a program, because every edit of the
# libraries links each program again. The program transcript_test runs the .txt files.
if not have_cluster
  subdir_done()
endif

scenario_args = ['-DSOURCE_DIR="@0@"'.format(meson.project_source_root())] + (have_tls ? ['-DHAVE_TLS'] : [])
scenario_fixtures = static_library('scenario_fixtures', 'fixture/admin.c', 'fixture/cluster.c',
  'fixture/counter.c', 'fixture/host.c', 'fixture/log.c', 'fixture/partitions.c',
  'fixture/partitions_steps.c', 'fixture/replicas.c', 'fixture/store.c',
  dependencies: sim.partial_dependency(compile_args: true, includes: true))
mdns_link = declare_dependency(link_args: '-Wl,--wrap=ioctl,--wrap=if_nametoindex',
  link_whole: static_library('mdns_link', 'fixture/mdns_link.c', include_directories: inc))
transcript_test = executable('transcript_test', 'fixture/serve.c', 'fixture/serve_equipment.c',
  'fixture/serve_main.c', 'fixture/serve_multicast.c', 'fixture/serve_offline.c',
  c_args: scenario_args, dependencies: [without_debug_info, sim, gnutls, mdns_link])

# A test builds no more layers than its fixtures need.
scenario_layers = {
  'disk': [replica_cluster_common, sim_world, replica],
  'replica': [replica_cluster_common, dns_fake, sim_counters],
  'cluster': [dns_fake, mdns_link, sim_counters, recovery, node, sodium],
  'kv': [sim],
}

scenario_rows = []
scenario_sources = {}
scenario_objects = {}
foreach line : fs.read('TESTS').split('\n')
  if line == '' or line.startswith('#') or (line.startswith('http/h2/') and not have_http2)
    continue
  endif
  path = line.split()[0]
  name = path.replace('src/', '').replace('_test.c', '').replace('.txt', '')
  layer = name.split('/')[0]
  if path in replica_cluster_tests
    scenario_objects += {layer: scenario_objects.get(layer, []) + [replica_cluster_tests[path]]}
  else
    path = layer == 'kv' ? 'kv/tests/scenario' / path.substring(3) : 'tests/scenario' / path
    if path.endswith('.c')
      scenario_sources += {layer: scenario_sources.get(layer, []) + ['../..' / path]}
    endif
  endif
  scenario_rows += {'name': name, 'layer': layer, 'path': path, 'words': line.split()}
endforeach

scenario_programs = {}
foreach layer, sources : scenario_sources
  scenario_programs += {layer: executable(layer + '_test', sources,
    link_whole: scenario_objects.get(layer, []), link_with: scenario_fixtures,
    c_args: scenario_args, dependencies: [scenario_runner, scenario_layers.get(layer, sim)],
    override_options: 'optimization=0')} # the time goes into the libraries
endforeach

foreach row : scenario_rows
  name = row['name']
  words = row['words']
  counts = {'seeds': 1, 'soak': 50}
  foreach word : words
    if word.contains('=')
      counts += {word.split('=')[0]: word.split('=')[1].to_int()}
    endif
  endforeach
  if row['path'].endswith('.txt')
    program = transcript_test
    args = files('../..' / row['path'])
  else
    program = scenario_programs[row['layer']]
    args = row['path']
  endif
  # A simulated crash cannot free what GnuTLS has allocated, which a sanitizer would report.
  suites = ['unit'] + ('long' in words ? ['long'] : []) + ('full' in words ? ['full'] : [])
  suites += 'sanitized' in words ? [] : ['unsanitized']
  test('scenario' / name, program, args: [args, '1', counts['seeds'].to_string()], suite: suites,
    timeout: 300)
  if counts['soak'] > 0
    test('scenario' / name + '_soak', program, suite: 'soak', timeout: 1800,
      args: [args, (counts['seeds'] + 1).to_string(), counts['soak'].to_string()])
  endif
endforeach
