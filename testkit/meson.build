# SPDX-License-Identifier: Apache-2.0
# libskein-test, the testing kit (skein/test/*.h). Nothing in src/ includes it.
testkit_sources = files('system.c', 'table_check.c',
  'load/histogram.c', 'load/run.c', 'load/shape.c', 'load/target.c', 'load/target_http.c',
  'load/target_resp.c', 'load/write.c',
  'netem/hosts.c', 'netem/link.c', 'netem/netem.c', 'netem/proxy.c', 'netem/rule.c',
  'prop/check.c', 'prop/choose.c', 'prop/generate.c', 'prop/shrink.c',
  'report/markup.c', 'report/plot.c', 'report/report.c',
  'rig/fault.c', 'rig/folder.c', 'rig/keeper.c', 'rig/ready.c', 'rig/resources.c', 'rig/rig.c',
  'rig/schedule.c', 'rig/service.c')
testkit_args = []
testkit_deps = [http, resp, table, net, threads, cc.find_library('m')]
if have_http2
  testkit_sources += files('load/target_rpc.c')
  testkit_args += '-DSKEIN_HAVE_RPC'
  testkit_deps += rpc
endif
if have_msg
  testkit_sources += files('load/target_msg.c')
  testkit_args += '-DSKEIN_HAVE_MSG'
  testkit_deps += msg
endif
testkit_sources += files('machine_check.c')
testkit_deps += replica
testkit_lib = static_library('skein_testkit', testkit_sources, c_args: testkit_args,
  include_directories: inc)
testkit = declare_dependency(link_with: testkit_lib, include_directories: inc,
  dependencies: testkit_deps)

if build_tests
  testkit_test = executable('testkit_test', 'main_test.c', 'load/load_test.c', 'netem/netem_test.c',
    'prop/prop_test.c', 'report/report_test.c', 'rig/rig_test.c', dependencies: [testkit, cmocka])
  foreach t : ['load', 'netem', 'prop', 'report', 'rig']
    test('testkit/' + t, testkit_test, args: t, suite: 'unit', protocol: 'exitcode', timeout: 120)
  endforeach
endif
