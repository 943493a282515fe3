/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_FOLLOWING_H
#define KV_CONN_FOLLOWING_H

#include <stdbool.h>

/*
 * While skein follow copies a Redis into this cluster, its cut-over would erase any other client's
 * write. Such writes are therefore refused, as a replica of Redis refuses them. This guards against
 * a mistake and is no access control, so the follower is recognized by its connection's name.
 */

#define KV_FOLLOWER_NAME "skein-follow"

struct kv_arg;
struct kv_command;
struct kv_conn;

/* kv_conn_is_read_only - whether @command must be refused for that reason. */
bool kv_conn_is_read_only(const struct kv_conn *conn, const struct kv_command *command,
                          const struct kv_arg *argv);
/* kv_conn_restrict_script - turn an EVAL or FCALL that would be refused into its read-only form, so
 * that it fails only if it writes. **Returns** the command to run. */
const struct kv_command *kv_conn_restrict_script(struct kv_conn *conn,
                                                 const struct kv_command *command);
/* kv_conn_refuse_read_only - append the error, and make an open MULTI fail. */
void kv_conn_refuse_read_only(struct kv_conn *conn);

#endif
