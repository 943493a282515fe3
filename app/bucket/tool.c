/* SPDX-License-Identifier: Apache-2.0 */
/* Runs another program to its end. */
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>

#include "app/bucket/bucket.h"
#include "skein/process.h"

#define READ_BYTES ((size_t)16 << 10)
#define OUTPUT_BYTES_MAX ((size_t)1 << 30) /* a listing of ten million pieces */

struct run {
    const struct tool *tool;
    struct skein_child *child;
    uint64_t deadline_ns;
};

struct bucket_text
bucket_text(const char *format, ...)
{
    struct bucket_text out;
    va_list args;
    va_start(args, format);
    vsnprintf(out.text, sizeof out.text, format, args);
    va_end(args);
    return out;
}

char *
tool_text(struct wire_writer *collected)
{
    wire_put_u8(collected, 0);
    collected->count--;
    return (char *)collected->data;
}

static int
collect(const struct run *run, enum skein_child_stream stream, struct wire_writer *out)
{
    for (ssize_t count = 1; out && count > 0;) {
        if (out->count > OUTPUT_BYTES_MAX)
            return -SKEIN_ETOOBIG;
        count = skein_child_read(run->child, stream, wire_put_space(out, READ_BYTES), READ_BYTES,
                                 run->deadline_ns);
        out->count -= READ_BYTES;
        if (count < 0)
            return (int)count;
        out->count += (size_t)count;
    }
    return 0;
}

static int
serve_stream(void *arg, size_t stream)
{
    const struct run *run = arg;
    const struct tool *tool = run->tool;
    if (stream == SKEIN_CHILD_STDOUT)
        return collect(run, SKEIN_CHILD_STDOUT, tool->output);
    if (stream == SKEIN_CHILD_STDERR)
        return collect(run, SKEIN_CHILD_STDERR, tool->errors);
    /* The exit status tells whether the program has missed its input. */
    if (tool->input.count > 0) {
        (void)!skein_child_write(run->child, tool->input.data, tool->input.count, run->deadline_ns);
        skein_child_end_input(run->child);
    }
    return 0;
}

int
tool_run(struct bucket *bucket, const struct tool *tool)
{
    /* env searches PATH, and names a program that is missing. */
    const char *argv[BASE_COUNT_OF(tool->argv) + 2] = {"env"};
    memcpy((void *)(argv + 1), (const void *)tool->argv, sizeof tool->argv);
    struct skein_child_options options = {"/usr/bin/env", argv, .parent_death_signal = SIGTERM};
    struct run run = {tool, .deadline_ns = tool->deadline_ns ? tool->deadline_ns : SKEIN_NEVER};
    struct skein_child_status status = {0};
    if (tool->input.count > 0)
        options.streams[SKEIN_CHILD_STDIN] = SKEIN_CHILD_PIPE;
    if (tool->output)
        options.streams[SKEIN_CHILD_STDOUT] = SKEIN_CHILD_PIPE;
    else if (tool->shares_output)
        options.streams[SKEIN_CHILD_STDOUT] = SKEIN_CHILD_INHERIT;
    options.streams[SKEIN_CHILD_STDERR] = tool->errors ? SKEIN_CHILD_PIPE : SKEIN_CHILD_INHERIT;
    int rc = skein_child_open(&run.child, &options);
    if (rc == 0) {
        rc = skein_for_each(3, 3, serve_stream, &run);
        if (rc == 0)
            rc = skein_child_wait(run.child, &status, run.deadline_ns);
        skein_child_close(run.child);
    }
    if (rc < 0) {
        place_say(&bucket->place, PLACE_ERROR, "%s %s: %s", tool->argv[0], tool->argv[1],
                  skein_error_text(rc));
        return rc;
    }
    if (status.exited)
        return status.code;
    place_say(&bucket->place, PLACE_ERROR, "%s was ended by signal %d", tool->argv[0], status.code);
    return -SKEIN_EREFUSED;
}
