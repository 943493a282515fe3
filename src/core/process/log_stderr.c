/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <syslog.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/have.h"
#include "core/backend/io_plain.h"
#include "core/backend/quiet.h"
#include "obs/log_fields.h"
#include "obs/log_json.h"
#include "obs/log_thread.h"
#include "skein/log.h"

#define LINES_PER_SECOND 100
#define PREFIX_BYTES 3

#if HAVE_PWRITEV2 && defined(__linux__) && !defined(RWF_NOSIGNAL)
#define RWF_NOSIGNAL 0x100 /* since Linux 6.18 */
#endif

struct style {
    bool is_json;
    bool is_journal; /* systemd takes a line's priority from a prefix such as <4> */
};

/* These belong to the process, as standard error does. */
static _Atomic uint64_t lost_count;
static _Atomic bool ends_within_line;

static uint64_t
wall_ns(void *owner)
{
    return plain_wall_ns();
}

/* Like write, but a service must outlive the reader of its log, so it raises no SIGPIPE. Blocking
 * that signal takes two more system calls, which cost as much as the rest of a line. */
static ssize_t
write_quietly(const char *text, size_t bytes)
{
    ssize_t count;
#if HAVE_PWRITEV2 && defined(RWF_NOSIGNAL)
    static _Atomic bool lacks_flag;
    if (!atomic_load_explicit(&lacks_flag, memory_order_relaxed)) {
        count = pwritev2(STDERR_FILENO, &(struct iovec){(void *)text, bytes}, 1, -1, RWF_NOSIGNAL);
        if (count >= 0 || errno == EINTR || errno == EAGAIN || errno == EPIPE)
            return count;
        lacks_flag = true;
    }
#endif
    struct quiet quiet;
    quiet_begin(&quiet);
    count = write(STDERR_FILENO, text, bytes);
    quiet_end(&quiet, count != (ssize_t)bytes);
    return count;
}

/* Returns how many bytes were written. */
static size_t
write_out(const char *text, size_t bytes)
{
    size_t done = 0;
    while (done < bytes) {
        ssize_t count = write_quietly(text + done, bytes - done);
        if (count < 0 && errno == EINTR)
            continue;
        if (count <= 0)
            break;
        done += (size_t)count;
    }
    return done;
}

/*
 * Returns whether standard error is the systemd journal. It compares the device and inode, because
 * JOURNAL_STREAM is inherited even if standard error has been redirected (systemd.exec(5)).
 */
static bool
writes_to_journal(void)
{
    const char *stream = getenv("JOURNAL_STREAM");
    struct stat status;
    char own[48];
    if (!stream || fstat(STDERR_FILENO, &status) < 0)
        return false;
    snprintf(own, sizeof own, "%ju:%ju", (uintmax_t)status.st_dev, (uintmax_t)status.st_ino);
    return strcmp(stream, own) == 0;
}

/*
 * Returns the syslog priority of a log line. A sink receives only the formatted text, so the level
 * is parsed from the line's second word.
 */
static int
priority_of(const char *line, size_t line_bytes)
{
    static const int priorities[SKEIN_LOG_OFF] = {LOG_DEBUG, LOG_INFO, LOG_WARNING, LOG_ERR};
    const char *space = memchr(line, ' ', line_bytes);
    for (int level = 0; space && level < SKEIN_LOG_OFF; level++) {
        const char *name = skein_log_level_name((enum skein_log_level)level);
        if (strncmp(space + 1, name, strlen(name)) == 0)
            return priorities[level];
    }
    return LOG_INFO;
}

/* Writes the line with a single call, so that the lines of two shards do not mix. Returns whether
 * all of it was written. */
static bool
write_as(const struct style *style, const char *line, uint64_t line_bytes)
{
    char text[PREFIX_BYTES + LOG_JSON_BYTES];
    size_t count = 0;
    skein_assert(line_bytes <= LOG_JSON_BYTES);
    if (style->is_journal)
        count = (size_t)snprintf(text, sizeof text, "<%d>", priority_of(line, line_bytes));
    if (style->is_json) {
        count += log_json(line, line_bytes, text + count);
    } else {
        memcpy(text + count, line, line_bytes);
        count += line_bytes;
    }
    size_t done = write_out(text, count);
    if (done > 0 && done < count)
        atomic_store(&ends_within_line, true);
    return done == count;
}

/* A full disk or a full non-blocking pipe loses lines, and the next line that fits says so. */
static void
write_line(const struct style *style, const char *line, uint64_t line_bytes)
{
    struct log_text report;
    uint64_t count = atomic_load(&lost_count) > 0 ? atomic_exchange(&lost_count, 0) : 0;
    if (count > 0 && atomic_load(&ends_within_line) && write_out("\n", 1) == 1)
        atomic_store(&ends_within_line, false);
    if (count > 0 && !write_as(style, report.text, log_loss_line(&report, plain_wall_ns(), count)))
        atomic_fetch_add(&lost_count, count + 1);
    else if (!write_as(style, line, line_bytes))
        atomic_fetch_add(&lost_count, 1);
}

static void
write_plain(void *owner, const char *line, uint64_t line_bytes)
{
    write_line(&(const struct style){0}, line, line_bytes);
}

static void
write_styled(void *style, const char *line, uint64_t line_bytes)
{
    write_line(style, line, line_bytes);
}

struct skein_log_sink
skein_log_stderr(enum skein_log_level level)
{
    return (struct skein_log_sink){.levels.fallback = level,
                                   .wall_ns = wall_ns,
                                   .write = write_plain,
                                   .lines_per_second = LINES_PER_SECOND};
}

struct skein_log_sink
skein_log_stderr_as(enum skein_log_level level, enum skein_log_format format)
{
    static const struct style styles[2][2] = {{{false, false}, {false, true}},
                                              {{true, false}, {true, true}}};
    const struct style *style = &styles[format == SKEIN_LOG_JSON][writes_to_journal()];
    struct skein_log_sink sink = skein_log_stderr(level);
    if (style->is_json || style->is_journal) {
        sink.owner = (void *)style;
        sink.write = write_styled;
        log_declare_thread_safe(&sink);
    }
    return sink;
}
