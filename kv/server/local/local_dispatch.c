/* SPDX-License-Identifier: Apache-2.0 */
/* Commands with subcommands, each described by one table. */
#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "kv/server/local.h"
#include "kv/server/nodes/fanout.h"

#define NAME_BYTES 32
#define QUOTED_BYTES_MAX 128

static const char *
recase(const char *name, int (*convert)(int), char out[NAME_BYTES])
{
    size_t count = 0;
    for (; name[count] && count + 1 < NAME_BYTES; count++)
        out[count] = (char)convert(name[count]);
    out[count] = 0;
    return out;
}

static void
put_help(struct kv_local *local, const char *command, const struct kv_subcommand *rows,
         size_t count)
{
    char name[NAME_BYTES];
    kv_reply_array(local->out, 3 + 2 * count);
    kv_reply_simplef(local->out, "%s <subcommand> [<arg> ...]. Subcommands are:", command);
    for (const struct kv_subcommand *row = rows; row < rows + count; row++) {
        kv_reply_simplef(local->out, "%s%s%s", recase(row->name, toupper, name),
                         row->usage[0] ? " " : "", row->usage);
        kv_reply_simplef(local->out, "    %s", row->summary);
    }
    kv_reply_simple(local->out, "HELP");
    kv_reply_simple(local->out, "    Print this help.");
}

void
kv_local_dispatch(struct kv_local *local, const char *command, const struct kv_subcommand *rows,
                  size_t count, const struct kv_arg *argv, uint32_t argc)
{
    static const struct kv_subcommand help = {.name = "help", .arity = 2};
    const struct kv_subcommand *row = kv_local_is(&argv[1], "help") ? &help : NULL;
    char name[NAME_BYTES];
    for (size_t i = 0; i < count && !row; i++)
        row = kv_local_is(&argv[1], rows[i].name) ? &rows[i] : NULL;
    if (!row || (local->is_for_peer && row->nodes == KV_ON_THIS_NODE))
        kv_local_unknown_subcommand(local, &argv[1], command);
    else if (row->arity > 0 ? argc != (uint32_t)row->arity : argc < (uint32_t)-row->arity)
        kv_local_wrong_arity(local, recase(command, tolower, name), row->name);
    else if (row == &help)
        put_help(local, command, rows, count);
    else if (row->nodes != KV_ON_THIS_NODE && local->conn && kv_fanout_is_on(local->server))
        kv_local_run_on_nodes(local, row, argv, argc);
    else
        row->run(local, argv, argc);
}

void
kv_local_bulk(struct kv_local *local, const char *text)
{
    kv_reply_bulk(local->out, text, strlen(text));
}

void
kv_local_error_about(struct kv_local *local, const char *before, const struct kv_arg *arg,
                     const char *after)
{
    kv_reply_errorf(local->out, "%s%.*s%s", before,
                    (int)(arg->count < QUOTED_BYTES_MAX ? arg->count : QUOTED_BYTES_MAX),
                    (const char *)arg->data, after);
}
