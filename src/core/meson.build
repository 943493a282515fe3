# SPDX-License-Identifier: Apache-2.0
# Several shards: skein/call.h and skein/runtime.h.
core_shards = files('smp/call.c', 'smp/call_post.c', 'smp/call_serve.c', 'smp/mailbox.c', 'smp/mailbox_group.c',
  'smp/mailbox_idle.c', 'smp/mailbox_inbox.c', 'smp/mailbox_port.c', 'smp/placement.c',
  'smp/poll_budget.c', 'mem/heap.c',
  'mem/heap_budget.c', 'mem/heap_chunk.c', 'mem/heap_huge.c', 'smp/runtime.c',
  'smp/runtime_main.c', 'smp/runtime_thread.c', 'smp/group_all.c', 'smp/service.c',
  'mem/slice.c', 'mem/slice_chain.c', 'smp/slice_travel.c')

# Backends and files.
backend_sources = files('backend/descriptor.c', 'backend/io_storage.c', 'backend/send_cached.c', 'backend/ready/kqueue.c', 'backend/io_backend.c', 'backend/io_helper.c', 'backend/io_plain.c', 'backend/io_plain_file.c', 'backend/io_plain_more.c',
  'io/io_file_map.c', 'io/io_file_reader.c', 'io/io_file_send.c', 'io/io_file_stream.c',
  features.get('HAVE_INOTIFY') == 1 ? 'io/io_file_watch.c' : 'io/io_file_poll.c',
  'io/io_file_tree.c', 'io/piece.c', 'backend/helper_queue.c', 'io/io_file_whole.c', 'io/io_file_writer.c', 'io/poll_set.c', 'io/text_file.c',
  'backend/ready/io_ready.c', 'backend/ready/io_ready_try.c', 'backend/ready/poll.c', 'backend/path_watch.c', 'backend/quiet.c', 'backend/thread.c', 'io/echo.c', 'io/io_socket_splice.c', 'backend/splice.c', 'backend/socket/socket_call.c', 'backend/socket/socket_message.c', 'backend/socket/socket_option.c')
if liburing.found()
  backend_sources += files('backend/uring/uring.c', 'backend/uring/uring_buffers.c', 'backend/uring/uring_gather.c',
    'backend/uring/uring_prepare.c', 'backend/uring/uring_stream.c')
endif
if features.get('HAVE_EPOLL') == 1
  backend_sources += files('backend/ready/epoll.c')
endif
# valgrind is told where stacks are, when its header is there.
core_args = cc.has_header('valgrind/valgrind.h') ? ['-DSKEIN_VALGRIND=1'] : []
# Waiting: skein/sync.h and skein/channel.h.
core_sync = files('sync/abort.c', 'sync/barrier.c', 'sync/channel.c', 'sync/cond.c', 'sync/gate.c', 'sync/mutex.c', 'sync/once.c',
  'sync/rwlock.c', 'sync/select.c', 'sync/semaphore.c', 'sync/waitgroup.c')
core_tests_fibers = ['sync/channel', 'sched/chaos', 'fiber/each', 'fiber/fiber', 'sync/future', 'sync/future_shards', 'fiber/overflow', 'stack/stack',
  'sync/sync', 'sync/sync_property', 'fiber/task', 'sched/timer', 'sched/timer_public', 'fiber/wait_metrics']
core_future = files('sync/future.c', 'sync/future_derive.c', 'sync/future_shards.c', 'sync/promise.c')
# Scheduling groups, the watch on a shard's thread. Backtraces have lines with libdw, functions or
# offsets without.
core_sched = files('sched/group.c', 'sched/group_commit.c', 'sched/io_class.c', 'io/io_properties.c', 'smp/metrics_gather.c', 'process/process_backtrace.c',
  'process/admission.c',
  'process/free_blocks.c', 'process/headroom.c', 'process/limits.c', 'process/plugin.c', 'process/process_child.c', 'process/process_shutdown.c',
  'process/process_signals.c', 'sched/run_queue.c', 'sched/stall.c', 'stack/symbol.c', 'sched/watch.c', 'sched/fork.c',
  'process/blocked_report.c', 'process/watchdog.c')
# libdw is loaded at the first backtrace, so only its header is needed here.
if cc.has_header('elfutils/libdwfl.h')
  core_args += ['-DSKEIN_LIBDW=1']
endif
core_lib = static_library('skein_core', core_sync, core_future, core_shards, core_sched,
  'sched/failure.c', 'sched/owner.c', 'sched/preempt.c', 'sched/why.c', 'stack/exceptions.c', 'stack/stand_in.c', 'io/await.c', 'io/bulk.c', 'sched/chaos.c', 'stack/context.c', 'fiber/each.c', 'fiber/fiber.c', 'io/io_file.c', 'io/io_socket.c', 'fiber/local.c',
  'process/health_watch.c', 'process/log_stderr.c', 'fiber/crash.c', 'fiber/deep_stack.c', 'fiber/overflow.c', 'sched/sanitizer.c', 'fiber/scope.c', 'shard/shard.c', 'shard/shard_metrics.c', 'stack/stack.c',
  'stack/stack_budget.c', 'stack/stack_metrics.c', 'stack/stack_slab.c', 'fiber/task.c', 'sched/timer.c', 'sched/timer_public.c', 'fiber/wait.c',
  'backend/entropy.c', 'json/check.c', 'json/explain.c', 'json/reader.c', 'json/words.c', 'json/writer.c',
  'type/arena.c', 'type/key.c', 'type/quick.c', 'type/read.c', 'type/scalar.c', 'type/type.c', 'type/write.c',
  backend_sources, 'trace/span.c', 'trace/traceparent.c',
  'stack/switch_aarch64.S', 'stack/switch_x86_64.S',
  # Files are named by their folder; a bare <sched.h> is the C library's.
  implicit_include_directories: false,
  c_args: core_args, include_directories: inc, dependencies: [obs, threads, liburing])
core = declare_dependency(link_with: core_lib, include_directories: inc,
  dependencies: [base, obs, threads, liburing])

if build_tests
  core_tests_shards = ['smp/call', 'smp/runtime', 'smp/mailbox', 'smp/placement', 'smp/poll_budget',
    'mem/heap', 'mem/slice']
  core_tests_sched = liburing.found() ? ['backend/uring/uring_gather', 'backend/uring/uring_prepare', 'backend/splice'] : []
  core_tests_sched += ['backend/io_helper', 'backend/path_watch', 'io/io_file_stream', 'io/text_file', 'sched/group', 'sched/group_queues', 'sched/group_shards', 'sched/io_class', 'smp/metrics_gather', 'process/process', 'process/shutdown', 'shard/guest', 'sched/watch']
  core_tests_threads = ['sync/future_shards', 'sched/group_queues', 'sched/group_shards', 'mem/heap', 'fiber/fiber', 'sched/timer']
  foreach t : core_tests_shards + core_tests_sched + core_tests_fibers
    test('core/' + fs.name(t),
      executable('core_' + fs.name(t) + '_test', t + '_test.c', dependencies: [core, cmocka],
        implicit_include_directories: false),
      suite: ['unit'] + (t in core_tests_threads ? ['threads'] : []), protocol: 'exitcode')
  endforeach
  foreach t : ['backend/entropy', 'json/explain', 'json/reader', 'json/words', 'json/writer']
    test('core/' + t, executable('core_' + t.underscorify() + '_test', t + '_test.c',
        dependencies: [core, cmocka], implicit_include_directories: false),
      suite: 'unit', protocol: 'exitcode')
  endforeach
  test('core/context', executable('core_context_test', 'stack/context_test.c', dependencies: core,
      implicit_include_directories: false), suite: 'unit', protocol: 'exitcode')
endif
