/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_REDIRECT_H
#define KV_CONN_REDIRECT_H

#include <stdbool.h>

struct kv_command;
struct kv_conn;

/* MOVED and ASK (conn_redirect.c). The functions judge the command just parsed. */
struct kv_conn_redirect {
    bool is_wanted; /* otherwise this node forwards the command */
    bool asking;    /* ASKING came before this command or transaction */
};

/* kv_conn_is_misplaced - as far as this shard knows, the client should go to another node. */
bool kv_conn_is_misplaced(const struct kv_conn *conn, const struct kv_command *command);
/* kv_conn_redirect - if the partition confirms that, reply so and return true. Suspends. */
bool kv_conn_redirect(struct kv_conn *conn, const struct kv_command *command);

#endif
