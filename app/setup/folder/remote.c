/* SPDX-License-Identifier: Apache-2.0 */
#include "app/setup/folder/remote.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "skein/shard.h"

#define PAUSE_NS UINT64_C(200000000)
#define COMMAND_BYTES_MAX 700
#define OUTPUT_BYTES_MAX ((size_t)128 << 20)

static const char *const names[REMOTE_COUNT] = {"COPY", "STOP", "START", "RUN", "DATA"};

static void
set_defaults(struct remote *remote, const struct folder *folder)
{
    const char *target = "root@$HOST:/etc/skein/";
    folder_for_each (machine, folder->machines)
        if (machine->host[0] == '[') /* rsync would end an IPv6 address at its first colon */
            target = "\"root@[$HOST]:/etc/skein/\"";
    struct folder_text dir = folder_data_dir(folder, 0);
    *remote = (struct remote){{
        folder_format("rsync -rc $FILES %s", target),
        {"ssh root@$HOST systemctl stop $UNIT"},
        folder_format("ssh root@$HOST systemctl enable --now %s",
                      folder->kind == FOLDER_SERVICE ? "/etc/skein/$UNIT.service" : "$UNIT"),
        {"ssh root@$HOST \"$COMMAND\""},
        folder_format("%.*s$NODE", (int)strlen(dir.text) - 1, dir.text),
    }};
}

/* **Returns** what is wrong, or NULL. */
static const char *
check(const char *name, const char *text, size_t *out_at)
{
    for (*out_at = 0; strcasecmp(names[*out_at], name) != 0;)
        if (++*out_at == REMOTE_COUNT)
            return "the commands are COPY, STOP, START, RUN and DATA";
    if (strlen(text) > COMMAND_BYTES_MAX || strpbrk(text, "\r\n"))
        return "a command is one line of up to 700 bytes; put a longer one into a script";
    if (*out_at == REMOTE_DATA && text[0] && (text[0] != '/' || strlen(text) > 150))
        return "DATA is an absolute path of up to 150 bytes, such as /srv/skein/$NODE";
    return NULL;
}

bool
remote_load(struct remote *out_remote, const struct folder *folder)
{
    struct lines lines = {0};
    struct lines_variable variable;
    bool ok = !folder_has(folder, REMOTE_FILE) || folder_load(folder, REMOTE_FILE, &lines);
    set_defaults(out_remote, folder);
    for (size_t i = 0, at = 0; ok && i < lines.count; i++) {
        const char *line = lines_trim(lines.list[i]);
        if (!line[0])
            continue;
        const char *mistake = lines_parse(line, &variable)
                                  ? check(variable.name, variable.value, &at)
                                  : "a line is NAME=COMMAND";
        if (mistake)
            ok = folder_say(folder, "%s:%zu: %s", folder_path(folder, REMOTE_FILE).text, i + 1,
                            mistake);
        else if (variable.value[0])
            out_remote->commands[at] = folder_format("%s", variable.value);
    }
    lines_deinit(&lines);
    return ok;
}

bool
remote_store(const struct folder *folder, const char *name, const char *text)
{
    size_t at;
    const char *mistake = check(name, text, &at);
    if (mistake)
        return folder_say(folder, "%s", mistake);
    return (folder_has(folder, REMOTE_FILE) ||
            folder_write(folder, REMOTE_FILE,
                         "# How to reach the machines; see: man skein-setup\n")) &&
           folder_set(folder, REMOTE_FILE, names[at], text[0] ? text : NULL);
}

void
remote_print(const struct remote *remote, enum remote_command end, FILE *to)
{
    for (size_t i = 0; i < end; i++)
        fprintf(to, "  %-5s  %s\n", names[i], remote->commands[i].text);
}

struct folder_text
remote_data_dir(const struct remote *remote, uint32_t node)
{
    static const char *const marks[] = {"$NODE", "${NODE}"};
    struct folder_text dir = remote->commands[REMOTE_DATA];
    for (size_t i = 0; i < BASE_COUNT_OF(marks); i++)
        for (const char *at; (at = strstr(dir.text, marks[i]));)
            dir = folder_format("%.*s%u%s", (int)(at - dir.text), dir.text, node,
                                at + strlen(marks[i]));
    return dir;
}

struct folder_text
remote_quote(const char *text)
{
    struct folder_text word = {"'"};
    /* A word that is cut off lacks its closing quote, so the shell refuses it. */
    for (; *text; text++)
        word = folder_format("%s%c%s", word.text, *text, *text == '\'' ? "\\''" : "");
    return folder_format("%s'", word.text);
}

void
remote_export(const struct folder *folder, uint32_t node, const char *host)
{
    setenv("NODE", folder_format("%u", node).text, 1);
    setenv("HOST", folder_bare_host(host).text, 1);
    if (!folder)
        return;
    setenv("UNIT", folder_unit(folder, node).text, 1);
    setenv("FILES", folder_files_of(folder, node, host, false).text, 1);
}

void
remote_export_inside(const struct folder *folder, uint32_t node, const char *host)
{
    remote_export(folder, node, host);
    setenv("FILES", folder_files_of(folder, node, host, true).text, 1);
}

/* The end is kept, because a login may print a banner first. */
static void
read_output(struct skein_child *child, struct folder_list *output)
{
    const size_t half = sizeof(output->text) / 2;
    size_t used = 0;
    for (ssize_t count; (count = skein_child_read(child, SKEIN_CHILD_STDOUT, output->text + used,
                                                  half - 1, SKEIN_NEVER)) > 0;) {
        used += (size_t)count;
        if (used > half) {
            memmove(output->text, output->text + used - half, half);
            used = half;
        }
    }
    output->text[used] = '\0';
}

static void
read_whole_output(struct skein_child *child, struct wire_writer *output)
{
    char piece[4096];
    for (ssize_t count; (count = skein_child_read(child, SKEIN_CHILD_STDOUT, piece, sizeof piece,
                                                  SKEIN_NEVER)) > 0;)
        if (output->count < OUTPUT_BYTES_MAX)
            wire_put_raw(output, piece, (size_t)count);
}

static bool
await_child(struct shell *shell, struct skein_child *child)
{
    struct skein_child_status status;
    struct skein_signal signal;
    bool is_interrupted = false;
    int rc;
    if (shell->output)
        read_output(child, shell->output);
    else if (shell->whole_output)
        read_whole_output(child, shell->whole_output);
    while ((rc = skein_child_wait(child, &status, skein_deadline_in(PAUSE_NS))) ==
           -SKEIN_ETIMEDOUT) {
        is_interrupted |=
            shell->signals && skein_signals_next(shell->signals, &signal, skein_now_ns()) == 0;
        if (is_interrupted)
            skein_child_kill(child, SIGTERM);
    }
    skein_child_close(child);
    if (rc < 0 || is_interrupted) {
        shell->why = folder_format("was interrupted");
        return false;
    }
    shell->status = status.exited ? status.code : -1;
    shell->why =
        folder_format("%s %d", status.exited ? "exited with" : "was ended by signal", status.code);
    return shell->status == 0;
}

bool
shell_run(struct shell *shell)
{
    const char *const argv[] = {"sh", "-c", shell->command, NULL};
    int input = shell->input ? open(shell->input, O_RDONLY | O_CLOEXEC) : -1;
    struct skein_child_options options = {
        .path = "/bin/sh",
        .argv = argv,
        .directory = shell->dir,
        .streams = {shell->input ? SKEIN_CHILD_HANDLE : SKEIN_CHILD_INHERIT, SKEIN_CHILD_INHERIT,
                    SKEIN_CHILD_INHERIT},
        .handles = {input, STDERR_FILENO}};
    struct skein_child *child;
    char why[SKEIN_WHY_BYTES_MAX];
    shell->status = -1;
    if (shell->input && input < 0) {
        shell->why = folder_format("cannot read %s: %s", shell->input, strerror(errno));
        return false;
    }
    if (shell->output || shell->whole_output)
        options.streams[SKEIN_CHILD_STDOUT] = SKEIN_CHILD_PIPE;
    else if (shell->shows_as_error)
        options.streams[SKEIN_CHILD_STDOUT] = SKEIN_CHILD_HANDLE;
    fflush(stdout);
    int rc = skein_child_open_why(&child, &options, why);
    if (input >= 0)
        close(input);
    if (rc < 0)
        shell->why = folder_format("cannot start: %s", why);
    return rc == 0 && await_child(shell, child);
}

void
remote_refresh_shipper(const struct remote *remote, const struct folder *folder, bool enables,
                       FILE *progress)
{
    const struct folder_machine *machine = folder_find_host(&folder->machines, folder->backup_host);
    const char *command =
        enables ? "systemctl enable --now skein-ship" : "systemctl try-restart skein-ship";
    struct shell shell = {remote->commands[REMOTE_COPY].text, "/dev/null",
                          .shows_as_error = progress == stderr, .dir = folder->dir};
    if (!folder->backup_host[0] || !folder_has(folder, FOLDER_BACKUP_ENV))
        return;
    fprintf(progress, "%s the shipper on %s\n", enables ? "starting" : "restarting",
            folder->backup_host);
    remote_export(folder, machine ? machine->node : FOLDER_BACKUPS, folder->backup_host);
    setenv("FILES", FOLDER_BACKUP_ENV " " FOLDER_BACKUP_SECRETS, 1);
    setenv("COMMAND", command, 1);
    if (shell_run(&shell)) {
        shell.command = remote->commands[REMOTE_RUN].text;
        if (shell_run(&shell))
            return;
    }
    folder_say(folder,
               "warning: SHIPPING MAY STOP, because this command %s: %s\n"
               "  Copy snapshot.* to /etc/skein on %s, and run there: %s",
               shell.why.text, shell.command, folder->backup_host, command);
}
