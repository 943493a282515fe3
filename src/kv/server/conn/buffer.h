/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_BUFFER_H
#define KV_CONN_BUFFER_H

#include "base/bytes.h"
#include "kv/command/command.h"

struct kv_conn;

/* A connection's input and output, and what all connections share of them (conn_buffer.c). */

struct kv_buffers {
    uint64_t query_bytes; /* held by receive buffers, transactions, watches and subscriptions */
    uint64_t reply_bytes; /* of all replies being sent */
    /* Small buffers for commands. It is a stack because the last one used is in the CPU's cache. */
    uint32_t spare_count;
    struct bytes_buf *spares[1024];
};

struct kv_conn_input {
    uint8_t *data;
    size_t begin, end, capacity; /* begin to end has not been parsed yet */
    struct wire_writer ahead;    /* received while blocked or migrating; it follows `data` */
};

/* CLIENT REPLY */
enum kv_replies { KV_REPLIES_ON, KV_REPLIES_OFF, KV_REPLIES_SKIP_NEXT, KV_REPLIES_SKIP };

/* Replies that have not been sent. */
struct kv_conn_output {
    struct bytes single;       /* one reply of the replica, which saves a copy */
    struct wire_writer joined; /* or any number of replies */
    size_t resp3_begin;        /* `joined` is converted to RESP3 from this byte on */
    size_t muted_begin;        /* unless replies are on, `joined` is dropped from this byte on */
    enum kv_replies mode;
    bool is_held; /* a turn is being replayed, and nothing may be sent (conn_turn.c) */
};

/* conn_buffer_room - make room for at least one byte after input.end. -SKEIN_ENOMEM: the limit of
 * all connections together is reached. */
int conn_buffer_room(struct kv_conn *conn) SKEIN_MUST_CHECK;
/* conn_buffer_is_big - whether an idle connection should give memory back; conn_buffer_shrink does.
 */
bool conn_buffer_is_big(const struct kv_conn *conn);
void conn_buffer_shrink(struct kv_conn *conn);
/* conn_buffer_received - @count bytes have been put at input.end. */
void conn_buffer_received(struct kv_conn *conn, size_t count);
void conn_buffer_deinit(struct kv_conn *conn);
/* conn_buffer_out - where replies are appended; a pending single reply is first copied there. */
struct wire_writer *conn_buffer_out(struct kv_conn *conn);
/* conn_buffer_reply - append a reply of the replica. **Ownership**: takes @reply. */
void conn_buffer_reply(struct kv_conn *conn, struct bytes reply);
size_t conn_buffer_pending(const struct kv_conn *conn);
/* conn_buffer_count_reply - kv_stats_count_reply, of the reply that was appended when @mark bytes
 * were pending. */
void conn_buffer_count_reply(struct kv_conn *conn, const struct kv_command *command, size_t mark,
                             bool rejected);
/* conn_buffer_speak - switch between RESP2 and RESP3, starting with the next reply. */
void conn_buffer_speak(struct kv_conn *conn, bool resp3);
/* conn_buffer_set_replies - it applies to the replies that are appended from now on. */
void conn_buffer_set_replies(struct kv_conn *conn, enum kv_replies replies);
/* conn_buffer_command - a buffer of at least @bytes for commands on their way to the replica, with
 * one reference: the last that conn_buffer_command_done kept, when it fits. NULL: no memory. */
struct bytes_buf *conn_buffer_command(struct kv_conn *conn, size_t bytes) SKEIN_MUST_CHECK;
/* conn_buffer_command_done - as bytes_unref; a small buffer that nobody else has is kept. */
void conn_buffer_command_done(struct kv_conn *conn, struct bytes *command);
/* conn_buffer_send - send what is pending. Suspends. */
int conn_buffer_send(struct kv_conn *conn, uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* conn_buffer_send_if_long - the same if much is pending, because replies can be far longer than
 * their commands. */
int conn_buffer_send_if_long(struct kv_conn *conn) SKEIN_MUST_CHECK;

#endif
