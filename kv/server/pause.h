/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_PAUSE_H
#define KV_PAUSE_H

#include "skein/fiber.h"

/*
 * CLIENT PAUSE: the commands of this node's clients wait before they start (conn/conn_pause.c).
 * Commands in flight and expiry go on. In standalone mode every node gets the command.
 */

struct kv_arg;
struct kv_command;
struct kv_conn;
struct kv_local;

struct kv_pause {
    uint64_t until_ns; /* 0: there is no pause */
    bool holds_reads;
    uint32_t held_count;
    struct skein_waitq ended;
};

/* kv_conn_is_paused - whether the command just parsed must wait. */
bool kv_conn_is_paused(struct kv_conn *conn, const struct kv_command *command);
/* kv_conn_await_unpause - send the earlier replies, and wait until that command may run. The turn
 * has been ended. Suspends. Negative: the connection is to be closed, as when the client's input
 * has ended meanwhile. */
int kv_conn_await_unpause(struct kv_conn *conn, const struct kv_command *command) SKEIN_MUST_CHECK;
/* kv_conn_await_fresh_rules - kv_conn_settle, which holds a command up as a pause does. So it also
 * refuses the writes of a client whose input has ended meanwhile. */
bool kv_conn_await_fresh_rules(struct kv_conn *conn, const struct kv_command *command);

void kv_local_pause(struct kv_local *local, const struct kv_arg *argv, uint32_t argc);
void kv_local_unpause(struct kv_local *local, const struct kv_arg *argv, uint32_t argc);

#endif
