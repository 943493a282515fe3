/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/conn/following.h"

#include <string.h>

#include "kv/command/command.h"
#include "kv/server/conn.h"

bool
kv_conn_is_read_only(const struct kv_conn *conn, const struct kv_command *command)
{
    return conn->server->options.is_following && command->kind == KV_WRITE && !command->publishes &&
           strcmp(conn->info.name, KV_FOLLOWER_NAME) != 0;
}

void
kv_conn_refuse_read_only(struct kv_conn *conn)
{
    kv_reply_error(conn_buffer_out(conn),
                   "READONLY this cluster takes writes only from skein follow until its "
                   "--cut-over; to abandon that copy, run: skein cluster set following no");
    if (conn->multi.open)
        kv_conn_multi_spoil(conn);
}
