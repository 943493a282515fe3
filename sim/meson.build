# SPDX-License-Identifier: Apache-2.0
# The second world. Nothing in src/ includes it.
subdir('linear')

draw_page = custom_target('draw_page', input: 'draw/draw_page.html', output: 'draw_page.c',
  command: [find_program('../tools/text-to-c'), 'sim_draw_page', '@INPUT@'], capture: true)
sim_world_lib = static_library('skein_sim_world', draw_page, 'draw/draw.c',
  'world/backend.c', 'world/backend_file.c', 'world/disk.c', 'world/disk_audit.c', 'world/disk_crash.c', 'world/disk_names.c', 'world/disk_watch.c', 'world/net/net.c',
  'world/disk_damage.c', 'world/disk_data.c', 'world/disk_journal.c', 'world/disk_map.c', 'world/extents.c',
  'world/story.c', 'world/story_op.c',
  'world/net/nat.c', 'world/net/net_datagram.c', 'world/net/net_line.c', 'world/net/net_options.c', 'world/marks.c', 'hunt/coverage.c', 'hunt/guide.c', 'hunt/hunt.c',
  'runner/runner.c', 'runner/loop.c', 'runner/repeat.c', 'runner/shrinker.c', 'runner/tail.c',
  'world/judge.c', 'world/judge_effects.c', 'world/judge_outbox.c', 'world/raft_judge.c',
  'world/heap.c', 'world/net/net_stream.c', 'world/queue.c', 'world/setting_text.c', 'world/trace.c', 'world/world.c',
  include_directories: inc, dependencies: [core, obs])
sim_world = declare_dependency(link_with: sim_world_lib, include_directories: inc,
  dependencies: [base, obs, core])

if cc.has_header_symbol('stdlib.h', '__GLIBC__')
  sim_loader_sources = files('libc/clock.c', 'libc/entropy.c', 'libc/escape.c', 'libc/handles.c', 'libc/hooks.c', 'libc/life.c',
    'libc/tls_descriptor.S', 'program/elf_file.c', 'program/image.c', 'program/output.c')
else
  sim_loader_sources = files('program/without_glibc.c')
endif

# What users get: their own programs on simulated machines (skein/sim.h).
sim_user_lib = static_library('skein_sim_user', 'user/user.c', 'user/user_faults.c', 'user/user_log.c', 'user/user_main.c', 'user/user_marks.c', 'user/user_settings.c',
  'user/user_direct.c', 'user/user_network.c', 'user/user_draw.c', 'user/user_setup.c',
  'user/user_cluster.c', 'user/user_story.c',
  sim_loader_sources, 'libc/linkage.c', 'libc/report.c',
  'program/command.c', 'program/files.c',
  'program/process.c', 'program/signals.c',
  include_directories: inc)
sim_user = declare_dependency(link_with: sim_user_lib, dependencies: [sim_world, linear])
libskein_sim_parts += [sim_world_lib, sim_user_lib, linear_lib]

subdir('small')
if have_msg
  subdir('messaging')
  subdir('nodes')
endif

# Counters on skein/partition.h.
sim_counters = declare_dependency(dependencies: [sim_user, partition],
  link_with: static_library('skein_sim_counters', 'partitions/partitions_machine.c', include_directories: inc))

if build_tests
  foreach t : ['disk', 'disk_model', 'judge', 'raft_judge']
    test('sim/' + t, executable('sim_' + t + '_test', 'world' / t + '_test.c',
        dependencies: [sim_world, cmocka]), suite: 'unit', protocol: 'exitcode')
  endforeach
  test('sim/net', executable('sim_net_test', 'world/net/net_test.c', dependencies: [sim_world, cmocka]),
    suite: 'unit', protocol: 'exitcode')
  test('sim/user_log', executable('sim_user_log_test', 'user/user_log_test.c',
    c_args: (have_tls ? ['-DHAVE_TLS'] : []) + (have_msg ? ['-DHAVE_MSG'] : []),
    dependencies: [sim_user, testkit, db, gnutls, cmocka]),
    suite: 'unit', protocol: 'exitcode')
  test('sim/hunt', executable('sim_hunt_test', 'hunt/hunt_test.c', '../kv/sim/kinds.c', dependencies: [sim_user, cmocka]),
    suite: 'unit', protocol: 'exitcode', timeout: 180)
  test('sim/user', executable('sim_user_test', 'user/user_test.c', dependencies: [sim_user, net, cmocka]),
    suite: 'unit', protocol: 'exitcode')
  foreach name : have_cluster ? ['gossip', 'members'] : []
    test('sim/' + name, executable('sim_' + name + '_test', name + '_test.c',
      dependencies: [without_debug_info, sim_user, replica, cluster]),
      suite: ['unit', 'unsanitized'], timeout: 180)
  endforeach
  errors_test = executable('sim_disk_errors_test', 'disk_errors_test.c',
    dependencies: [without_debug_info, sim_user, replica])
  test('sim/disk_errors', errors_test, args: ['1'], suite: ['unit', 'long', 'unsanitized'], timeout: 600)
  test('sim/disk_errors_soak', errors_test, args: ['2', '60'], suite: 'soak', timeout: 1800)
  test('sim/raft', executable('sim_raft_test', 'raft_test.c', 'small/raft_recount.c',
    dependencies: [without_debug_info, raft, base]), suite: 'unit')
  test('sim/replica', executable('sim_replica_test', 'replica_test.c',
    dependencies: [without_debug_info, sim_user, replica]),
    suite: ['unit', 'unsanitized'])
  test('sim/library', executable('sim_library_test', 'partitions/library_test.c',
    dependencies: [without_debug_info, sim_counters]),
    suite: ['unit', 'long', 'unsanitized'], timeout: 600)
endif
