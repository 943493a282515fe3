/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/conn/following.h"

#include <string.h>

#include "kv/command/command.h"
#include "kv/server/conn.h"

bool
kv_conn_is_read_only(const struct kv_conn *conn, const struct kv_command *command,
                     const struct kv_arg *argv)
{
    /* The copy may have begun, or this node have learned of it, after the writes were queued. */
    bool changes_data = kv_conn_is_exec(conn, command) ? conn->multi.changes_data
                                                       : kv_command_changes_data(command, argv);
    return conn->server->options.is_following && changes_data &&
           strcmp(conn->info.name, KV_FOLLOWER_NAME) != 0;
}

const struct kv_command *
kv_conn_restrict_script(struct kv_conn *conn, const struct kv_command *command)
{
    static const struct kv_arg eval_ro = {(const uint8_t *)"eval_ro", 7},
                               fcall_ro = {(const uint8_t *)"fcall_ro", 8};
    if (!command->counts_keys || !command->script ||
        !kv_conn_is_read_only(conn, command, conn->parser.argv))
        return command;
    conn->parser.argv[0] = command->special == KV_SPECIAL_FCALL ? fcall_ro : eval_ro;
    return kv_command_find(conn->parser.argv[0]);
}

void
kv_conn_refuse_read_only(struct kv_conn *conn)
{
    kv_reply_error(conn_buffer_out(conn), KV_REPLY_FOLLOWING);
    if (conn->multi.open)
        kv_conn_multi_spoil(conn);
}
