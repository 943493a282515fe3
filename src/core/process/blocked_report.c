/* SPDX-License-Identifier: Apache-2.0 */
#include "core/process/blocked_report.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#ifdef __linux__
#include <sys/syscall.h>
#endif

#include "base/units.h"
#include "core/backend/descriptor.h"
#include "core/sched/internal.h"
#include "obs/log_thread.h"

/*
 * Copies memory that the blocked shard may free at any moment, if it wakes up. The bytes pass
 * through a pipe, because write returns an error for an invalid address where memcpy would crash.
 * The raw system call keeps the sanitizers from reporting that race.
 */
static bool
copy_safely(const int pipe_ends[2], void *to, const void *from, size_t bytes)
{
#ifdef __linux__
    ssize_t n = syscall(SYS_write, pipe_ends[1], from, bytes);
#else
    ssize_t n = write(pipe_ends[1], from, bytes);
#endif
    return n > 0 && read(pipe_ends[0], to, bytes) == (ssize_t)bytes;
}

static const void *
load_pointer(const int pipe_ends[2], const void *variable)
{
    const void *pointer = NULL;
    return copy_safely(pipe_ends, (void *)&pointer, variable, sizeof(pointer)) ? pointer : NULL;
}

static void
read_fiber_name(struct blocked_report *report, const int pipe_ends[2],
                const struct skein_shard *shard)
{
    const struct skein_fiber *fiber = load_pointer(pipe_ends, (const void *)&shard->running);
    const char *name = fiber ? load_pointer(pipe_ends, (const void *)&fiber->name) : NULL;
    for (size_t i = 0; name && i + 1 < sizeof(report->fiber); i++)
        if (!copy_safely(pipe_ends, &report->fiber[i], &name[i], 1) || !report->fiber[i])
            break;
}

/*
 * Chooses where the report goes: to the shard's log sink if this thread can call it, and otherwise
 * to standard error.
 */
static void
choose_sink(struct blocked_report *report, const int pipe_ends[2], const void *variable)
{
    struct skein_log_sink copy;
    const struct skein_log_sink *sink = load_pointer(pipe_ends, variable);
    if (!sink) {
        /*
         * Treat a program without a log sink as a command-line tool, which may legitimately block
         * on its terminal or a pipe. Suppress the report unless the thread waits for a lock (a
         * futex).
         */
        if (!strstr(report->wait, "futex"))
            report->sink.write = NULL;
        return;
    }
    if (!copy_safely(pipe_ends, &copy, sink, offsetof(struct skein_log_sink, counts)) ||
        !log_is_thread_safe(&copy))
        return;
    report->sink.owner = copy.owner;
    report->sink.write = copy.write;
}

static void
read_thread_file(long thread_id, const char *name, char *out, size_t out_bytes)
{
    char path[64];
    snprintf(path, sizeof(path), "/proc/self/task/%ld/%s", thread_id, name);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    ssize_t n = fd < 0 ? 0 : read(fd, out, out_bytes - 1);
    out[n > 0 ? n : 0] = '\0';
    if (fd >= 0)
        close(fd);
}

bool
blocked_report_is_runnable(long thread_id)
{
    char status[64];
    read_thread_file(thread_id, "stat", status, sizeof(status));
    const char *state = strrchr(status, ')');
    return state && strncmp(state, ") R", 3) == 0;
}

void
blocked_report_init(struct blocked_report *report, const struct watchdog_entry *entry)
{
    int pipe_ends[2];
    *report = (struct blocked_report){.sink = skein_log_stderr(SKEIN_LOG_WARN),
                                      .fiber = "unknown",
                                      .thread_id = entry->thread_id,
                                      .stuck_ns = entry->stuck_ns};
    read_thread_file(entry->thread_id, "wchan", report->wait, sizeof(report->wait));
    if (strlen(report->wait) <= 1)
        snprintf(report->wait, sizeof(report->wait), "unknown");
    if (descriptor_pipe(pipe_ends, true) < 0)
        return;
    read_fiber_name(report, pipe_ends, entry->shard);
    choose_sink(report, pipe_ends, (const void *)entry->sink);
    close(pipe_ends[0]);
    close(pipe_ends[1]);
}

void
blocked_report_log(struct blocked_report *report)
{
    if (!report->sink.write)
        return;
    skein_log_set_sink(&report->sink);
    skein_log(SKEIN_LOG_ERROR, "stall",
              report->ends_process ? "exiting, because a blocked shard cannot shut down"
                                   : "a shard is blocked",
              "at_least_ms=%" PRIu64
              " fiber=\"%s\" thread=%ld wait=%s hint=\"use skein_mutex between "
              "fibers, and run blocking calls with skein_work; for a backtrace, run: gdb -batch "
              "-ex bt -p %ld\"",
              report->stuck_ns / MS_NS, report->fiber, report->thread_id, report->wait,
              report->thread_id);
    skein_log_set_sink(NULL);
}
