/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_MOVES_H
#define KV_CONN_MOVES_H

#include "base/list.h"
#include "kv/command/batch.h"

/*
 * The clients of this node that wait in BLMOVE or BRPOPLPUSH.
 *
 * Redis moves an element before it runs the command after the push, through a whole chain of
 * blocked clients. Here each move is a log entry of its own. So a read or a watched transaction
 * that names one of their lists first waits for the moves that are due. Writes do not wait, because
 * producers and workers would pay a commit for each job. Nothing but the order depends on this.
 */

struct kv_conn;
struct kv_server;

struct kv_move {
    struct skein_list link;
    uint64_t number; /* in the order of arrival; 0: it has not entered */
    uint8_t db;
    struct kv_arg source, destination;
};

/* kv_move_enter - the current command of @conn is a move that may wait. */
void kv_move_enter(struct kv_conn *conn, struct kv_move *move);
/* kv_move_leave - does nothing unless @move has entered. */
void kv_move_leave(struct kv_server *server, struct kv_move *move);

/* kv_moves_concern - whether one of @args may be a list of a waiting move. */
bool kv_moves_concern(const struct kv_server *server, const struct kv_arg *args, uint32_t count);
/* kv_moves_await - wait, at most a second, for the moves that would change the lists among @args,
 * or among the arguments of @batch. */
void kv_moves_await(struct kv_conn *conn, const struct kv_arg *args, uint32_t count);
void kv_moves_await_batch(struct kv_conn *conn, struct bytes batch);

#endif
