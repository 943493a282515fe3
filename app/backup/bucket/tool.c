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
#include "base/units.h"
#include "replica/membership/peers.h"
#include "skein/process.h"

#define READ_BYTES ((size_t)16 << 10)
#define OUTPUT_BYTES_MAX ((size_t)1 << 30) /* enough for a listing of ten million pieces */

/* This state can be global, because a process runs only one command. */
static struct {
    const char *name;
    struct bucket_text connect;
    struct bucket_text path; /* this program's path, where an upgrade installs the new version */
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

int
tool_parse_nodes(const struct flags_row *row, const char *text, void *field,
                 char out_why[SKEIN_WHY_BYTES_MAX])
{
    own.connect = bucket_text("%s", text);
    return nodes_parse(row, text, field, out_why);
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

static struct bucket_text
relays_text(const struct replica_relays *relays)
{
    struct bucket_text list = {""};
    char key[SKEIN_PUBLIC_KEY_TEXT_BYTES], address[REPLICA_RELAY_PLACE_BYTES];
    for (uint32_t i = 0; i < relays->count; i++)
        list = bucket_text("%s%s%s@%s", list.text, i > 0 ? "," : "",
                           skein_public_key_format(&relays->list[i].key, key),
                           replica_relays_format_place(relays, i, address));
    return list;
}

void
tool_begin(const char *name, const struct nodes *nodes, uint64_t timeout_ns)
{
    const struct nodes_access *access = &nodes->access;
    const struct bucket_text timeout = bucket_text("%" PRIu64, timeout_ns / MS_NS);
    const struct bucket_text relays = relays_text(&access->relays);
    const char *const variables[][2] = {
        {"SKEIN_CONNECT", nodes->is_default ? NULL : own.connect.text},
        {"SKEIN_TIMEOUT_MS", flags_was_given("timeout-ms") ? timeout.text : NULL},
        {"SKEIN_RELAY", relays.text[0] ? relays.text : NULL},
        {"SKEIN_CONTEXT", access->context},
        {"SKEIN_USER", access->user},
        {"SKEIN_PASSWORD", access->password},
        {"SKEIN_PASSWORD_FILE", access->password_file},
        {"SKEIN_TLS", access->tls ? "yes" : NULL},
        {"SKEIN_TLS_CA", access->tls_ca_file},
        {"SKEIN_TLS_NAME", access->tls_name},
        {"SKEIN_CLIENT_TLS_CERT", access->tls_certificate_file},
        {"SKEIN_CLIENT_TLS_KEY", access->tls_key_file},
        {"SKEIN_TOKEN", access->token},
        {"SKEIN_TOKEN_FILE", access->token_file},
        {"SKEIN_CLIENT_KEY", access->client_key_file}};
    for (size_t i = 0; i < BASE_COUNT_OF(variables); i++)
        if (variables[i][1])
            setenv(variables[i][0], variables[i][1], 1);
    own.name = name;
    own.has_journal = is_journal(STDERR_FILENO);
    /* Avoid a path with an equals sign, because env(1) would treat it as a variable assignment. */
    if (readlink("/proc/self/exe", own.path.text, sizeof own.path.text - 1) < 0 ||
        strchr(own.path.text, '='))
        own.path = bucket_text("skein");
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

void
tool_add(struct tool *tool, const char *flag, const char *value)
{
    size_t count = 0;
    while (tool->argv[count])
        count++;
    skein_assert(count + 2 < BASE_COUNT_OF(tool->argv));
    if (flag && value)
        tool->argv[count++] = flag;
    tool->argv[count] = value;
}

static const char *
program_of(const struct tool *tool)
{
    return strcmp(tool->argv[0], "skein") == 0 ? own.path.text : tool->argv[0];
}

int
tool_become(const struct tool *tool)
{
    execvp(program_of(tool), (char *const *)tool->argv);
    return tool_error(1, "cannot run %s: %s", program_of(tool), strerror(errno));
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
    argv[1] = program_of(tool);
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
