# SPDX-License-Identifier: Apache-2.0
# README.md explains the checker. It takes the place of ThreadSanitizer's library, so it cannot run
# beside a sanitizer, and it needs GCC to hide that instrumentation from Skein's own headers.
if cc.get_id() != 'gcc' or get_option('b_sanitize') != 'none' or get_option('b_lto') or not linux_calls
  subdir_done()
endif
checker_lib = static_library('checker', 'atomics.c', 'checker.c', 'races.c', 'waiting.c',
  dependencies: core, implicit_include_directories: false, override_options: ['optimization=2'])
checked_args = ['-fsanitize=thread', '-U__SANITIZE_THREAD__',
  '-include', meson.current_source_dir() / 'intercept.h']
checked_files = ['core/smp/call.c', 'core/smp/call_post.c', 'core/smp/call_serve.c', 'core/smp/mailbox.c',
  'core/smp/mailbox_group.c', 'core/smp/mailbox_inbox.c', 'core/smp/mailbox_port.c', 'core/mem/heap.c',
  'core/backend/helper_queue.c', 'core/backend/io_helper.c']
checked_subjects = ['shards', 'helpers']
checked_deps = [core]
if have_msg
  foreach name : ['calls', 'condition', 'exit', 'handoff', 'inbox', 'job', 'mailbox', 'outbox', 'poll', 'proxy',
      'request', 'socket', 'subscribe']
    checked_files += 'msg/thread' / name + '.c'
  endforeach
  checked_subjects += 'messaging'
  checked_deps += msg
endif
checked_sources = []
foreach file : checked_files
  checked_sources += files('../../src' / file)
endforeach
# This comes first in a link, so the linker leaves out the originals of its files.
checked_lib = static_library('checked', checked_sources, 'shards.c', c_args: checked_args,
  dependencies: checked_deps, implicit_include_directories: false)
checker = declare_dependency(compile_args: checked_args, link_whole: checker_lib, link_with: checked_lib,
  link_args: '-Wl,--wrap=mem_free', dependencies: checked_deps)

checked_programs = {}
foreach name : checked_subjects + 'model'
  program = executable('interleavings_' + name + '_test', name + '_test.c', dependencies: checker,
    implicit_include_directories: false)
  checked_programs += {name: program}
  test('interleavings/' + name, program, suite: 'unsanitized', timeout: 120)
  if name in ['shards', 'messaging']
    test('interleavings/' + name + '_slow', program, args: '--slow', suite: 'full', timeout: 1800)
  endif
endforeach

# Faults that the checker must find: a file, sed's edit of it, and the case with what it reports.
clear_wanted = '/if (__atomic_load_n(&in->ring->wanted/a __atomic_store_n(&in->ring->wanted, 0, __ATOMIC_RELAXED),'
checked_faults = {
  'reader_clears_wanted': ['core/smp/mailbox_port.c', clear_wanted, # as in 0.10.0
    'shards', 'message_comes_home', 'deadlock'],
  # A sleeper that ignores the flag in its last look is still lost, if a second message follows.
  'reader_clears_wanted_later': ['core/smp/mailbox_port.c',
    '/ring->wanted, __ATOMIC_RELAXED) &&/s/__atomic_load_n([^)]*)/peer->out.home_count/;' + clear_wanted,
    'shards', 'two_messages_come_home', 'deadlock'],
  'sleeper_lacks_fence': ['core/smp/mailbox_port.c', 's/^    heavy_fence(port->group);/(void)heavy_fence;/',
    'shards', 'message_comes_home_with_membarrier', 'deadlock'],
  'reader_lacks_fence': ['core/smp/mailbox_port.c', '/^    light_fence(port->group);/d',
    'shards', 'message_comes_home', 'deadlock'],
  'inbox_lacks_release': ['core/smp/mailbox_inbox.c', 's/position + 1, __ATOMIC_RELEASE/position + 1, __ATOMIC_RELAXED/',
    'shards', 'thread_posts_twice', 'data race'],
  'heap_lacks_acquire': ['core/mem/heap.c', 's/__ATOMIC_ACQUIRE/__ATOMIC_RELAXED/',
    'shards', 'memory_goes_home', 'data race'],
  'helper_stays_waking': ['core/backend/io_helper.c', '/lane->is_waking = false;/d',
    'helpers', 'idle_helper_is_woken_again', 'deadlock'],
}
if have_msg
  checked_faults += {'broadcast_keeps_sequence': ['msg/thread/condition.c', '/atomic_fetch_add(&condition->sequence/d',
    'messaging', 'broadcast_wakes_waiter', 'deadlock']}
endif
foreach name, fault : checked_faults
  edited = custom_target(name, input: '../../src' / fault[0], output: name + '.c', capture: true,
    command: ['sed', fault[1], '@INPUT@'])
  test('interleavings/' + name, executable('interleavings_' + name, edited, dependencies: checker,
      objects: checked_programs[fault[2]].extract_all_objects(recursive: false), implicit_include_directories: false),
    args: ['--slow', '--expect', fault[4], fault[3]], suite: 'unsanitized')
endforeach
