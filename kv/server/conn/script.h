/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_SCRIPT_H
#define KV_CONN_SCRIPT_H

#include "kv/command/batch.h"
#include "kv/lua/script_cache.h"

struct kv_command;
struct kv_conn;

/* The scripts that clients have sent to this server (local/local_script.c). */
struct kv_server_scripts {
    struct kv_scripts cache;
    struct kv_lua *compiler; /* for SCRIPT LOAD; NULL until then */
    uint64_t function_ns;    /* when a client last called a function */
};

/* kv_conn_script - of a command just parsed: keep an EVAL's text, and make a known EVALSHA the EVAL
 * that it stands for (local_script.c). Returns the command that it is now. */
const struct kv_command *kv_conn_script(struct kv_conn *conn, const struct kv_command *command);

/* kv_conn_has_script - on another shard: whether its cache has the script of the EVAL or EVALSHA
 * just parsed. kv_conn_fetch_script - make it so, by way of shard 0's (local_script.c). Suspends.
 */
bool kv_conn_has_script(struct kv_conn *conn, const struct kv_command *command);
bool kv_conn_fetch_script(struct kv_conn *conn, const struct kv_command *command);
/* kv_conn_batch_add - add a client's command to a batch (local_script.c). */
void kv_conn_batch_add(struct kv_conn *conn, struct wire_writer *batch,
                       const struct kv_context *context, const struct kv_command *command,
                       const struct kv_arg *argv, uint32_t argc);

#endif
