/* SPDX-License-Identifier: Apache-2.0 */
/* Runs another program and waits for it to exit. */
#include "app/backup/bucket/tool.h"

#include <ctype.h>
#include <inttypes.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "app/setup/folder/lines.h"
#include "skein/process.h"

#define READ_BYTES ((size_t)16 << 10)
#define OUTPUT_BYTES_MAX ((size_t)1 << 30) /* enough for a listing of ten million pieces */

/* This state can be global, because a process runs only one command. */
static struct {
    const char *name;
    bool has_journal;
} own;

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

struct bucket_text
tool_time(uint64_t time_ms)
{
    return bucket_text("@%" PRIu64 ".%03" PRIu64, time_ms / 1000, time_ms % 1000);
}

static bool
is_journal(int file)
{
    const char *stream = getenv("JOURNAL_STREAM");
    struct stat status;
    return stream && fstat(file, &status) == 0 &&
           strcmp(
               stream,
               bucket_text("%ju:%ju", (uintmax_t)status.st_dev, (uintmax_t)status.st_ino).text) ==
               0;
}

void
tool_begin(const char *name)
{
    own.name = name;
    own.has_journal = is_journal(STDERR_FILENO);
}

/* Prints a message. The systemd journal reads a line's priority from its prefix. */
void
tool_say(struct place *place, enum place_priority priority, const char *text)
{
    fflush(stdout);
    if (own.has_journal)
        fprintf(stderr, "<%d>%s: %s\n", priority, own.name, text);
    else
        fprintf(stderr, "%s: %s\n", own.name, text);
}

int
tool_error(int status, const char *format, ...)
{
    char text[1024];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    place_say(&(struct place){.say = tool_say}, PLACE_ERROR, "%s", text);
    return status;
}

struct bucket_text
tool_ask(const char *question)
{
    char line[64] = "";
    printf("%s: ", question);
    fflush(stdout);
    if (!fgets(line, sizeof line, stdin) || !isatty(STDIN_FILENO))
        putchar('\n');
    for (char *at = line; *at; at++)
        *at = (char)tolower((unsigned char)*at);
    return bucket_text("%s", lines_trim(line));
}

bool
tool_find(const char *program, struct bucket_text *out_path)
{
    const char *at = getenv("PATH");
    for (at = at ? at : "/bin:/usr/bin"; *at;) {
        size_t count = strcspn(at, ":");
        *out_path = bucket_text("%.*s/%s", (int)count, at, program);
        if (access(out_path->text, X_OK) == 0)
            return true;
        at += count + (at[count] == ':');
    }
    return false;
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
    /* Ignore errors in writing the input, because a program that needed the input reports that
     * through its exit status. */
    if (tool->input.count > 0) {
        (void)!skein_child_write(run->child, tool->input.data, tool->input.count, run->deadline_ns);
        skein_child_end_input(run->child);
    }
    return 0;
}

int
tool_run(const struct tool *tool)
{
    /* Run the program through env(1), which searches PATH and reports a missing program by name. */
    const char *argv[BASE_COUNT_OF(tool->argv) + 2] = {"env"};
    memcpy((void *)(argv + 1), (const void *)tool->argv, sizeof tool->argv);
    fflush(stdout);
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
    int rc = skein_child_open_why(&run.child, &options, NULL);
    if (rc == 0) {
        rc = skein_for_each(3, 3, serve_stream, &run);
        if (rc == 0)
            rc = skein_child_wait(run.child, &status, run.deadline_ns);
        skein_child_close(run.child);
    }
    if (rc < 0)
        return tool_error(rc, "%s %s: %s", tool->argv[0], tool->argv[1], skein_error_text(rc));
    if (status.exited)
        return status.code;
    return tool_error(-SKEIN_EREFUSED, "%s was ended by signal %d", tool->argv[0], status.code);
}
