/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_BUFFER_H
#define KV_CONN_BUFFER_H

#include <sys/types.h>

#include "base/bytes.h"
#include "base/wire.h"
#include "kv/server/conn/outgoing.h"
#include "skein/fiber.h"

struct kv_command;
struct kv_conn;
struct kv_server;

/*
 * A connection's bytes, which flow in both directions at once:
 *
 *   socket --> ahead --> input --> commands --> pending replies --> unsent replies --> socket
 *          conn_input.c                          conn_buffer.c      conn_output.c
 */

/* What all connections of a server share. */
struct kv_buffers {
    uint64_t query_bytes;     /* held by input, transactions, watches and subscriptions */
    uint64_t reply_bytes;     /* of all unsent replies */
    bool has_sent_long_reply; /* see kv/server/conn/lent.h */
    /* Small buffers for commands. It is a stack because the last one used is in the CPU's cache. */
    uint32_t spare_count;
    struct skein_bytes_buf *spares[1024];
};

/* ---- input ---- */

/* The most input that is executed together, unless round trips between the nodes are long. */
#define KV_WINDOW_BYTES_MIN ((size_t)64 << 10)
/* The largest window. TCP keeps two thirds of its send buffer in flight per round trip, and buffer
 * sizes are powers of two. So 10 MiB nearly fills a whole number of round trips, whereas 8 MiB
 * would leave the last round trip half empty. */
#define KV_WINDOW_BYTES_MAX ((size_t)10 << 20)
/* A client counts as streaming its commands, and its window is adapted, only if at least this much
 * input is waiting. */
#define KV_STREAM_BYTES_MIN (KV_WINDOW_BYTES_MIN / 4)

struct kv_conn_input {
    uint8_t *data;
    size_t begin, end, capacity; /* begin to end has not been parsed yet */
    struct wire_writer ahead;    /* received while the connection was busy; it follows `data` */
    size_t ahead_begin;          /* the offset of the first byte of `ahead` not yet consumed */
    struct skein_scope *reader;  /* the scope of the fiber that reads ahead, or NULL */
    uint64_t round_trip_ns;      /* how long a window of the minimum size took to execute */
    uint8_t window_shift;        /* the window is KV_WINDOW_BYTES_MIN << window_shift */
    bool is_wide;                /* the last receive has brought more than the smallest window */
    /* The connection waits for something other than a commit, as in a blocking command, so it may
     * read further ahead. */
    bool is_held_up;
    bool has_ended; /* the fiber that reads ahead has reached the end of the stream */
};

/* conn_input_receive - wait for input, and append as much as the window allows. Suspends. Returns
 * as skein_stream_read, or -SKEIN_ENOMEM at the limit of all connections together. */
ssize_t conn_input_receive(struct kv_conn *conn, uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* conn_input_adapt - adjust the window, given that executing @bytes of streamed input took
 * @took_ns. */
void conn_input_adapt(struct kv_conn *conn, size_t bytes, uint64_t took_ns);
/* conn_input_read_ahead - keep reading input in another fiber while the connection is busy.
 * conn_input_stop_reading ends that fiber. It suspends, and must be called before the next
 * receive. */
void conn_input_read_ahead(struct kv_conn *conn, bool is_held_up);
void conn_input_stop_reading(struct kv_conn *conn);
/* conn_input_fill_ahead - the loop of a fiber that reads ahead into `ahead`. Returns false if the
 * stream has ended or failed. */
bool conn_input_fill_ahead(struct kv_conn *conn);
/* conn_input_shrink - give back the memory that an idle connection does not need. */
void conn_input_shrink(struct kv_conn *conn);
void conn_input_deinit(struct kv_conn *conn);

/* ---- output ---- */

/* CLIENT REPLY */
enum kv_replies { KV_REPLIES_ON, KV_REPLIES_OFF, KV_REPLIES_SKIP_NEXT, KV_REPLIES_SKIP };

/* The pending replies, which may still be converted or dropped. */
struct kv_conn_output {
    struct bytes single;       /* one reply of the replica, which saves a copy */
    struct wire_writer joined; /* or any number of replies */
    size_t resp3_begin;        /* `joined` is converted to RESP3 from this byte on */
    size_t muted_begin;        /* unless replies are on, `joined` is dropped from this byte on */
    enum kv_replies mode;
};

/* The unsent replies, and the fiber that writes them. Zeroed memory has neither. */
struct kv_conn_sender {
    struct kv_unsent *first, *last; /* the queue, without the piece that is being written */
    /* The bytes in the queue and in the piece that is being written. It is 0 if and only if the
     * fiber is not running. */
    size_t unsent_bytes;
    size_t peak_bytes;    /* the peak of unsent_bytes since the client was last idle */
    uint64_t progress_ns; /* when a write last made progress, or the fiber began */
    struct skein_scope scope;
    struct skein_waitq progress;
    int failure;
    /* The kernel's buffer for unsent bytes was made small, so that even a slow client's progress is
     * noticed. */
    bool is_paced;
};

/* conn_buffer_out - where replies are appended; a pending single reply is first copied there. */
struct wire_writer *conn_buffer_out(struct kv_conn *conn);
/* conn_buffer_put - append replies. Without memory for them, the connection is killed. */
void conn_buffer_put(struct kv_conn *conn, const uint8_t *data, size_t count);
/* conn_buffer_reply - the same for a reply of the replica. **Ownership**: takes @reply. */
void conn_buffer_reply(struct kv_conn *conn, struct bytes reply);
/* conn_buffer_count_reply - count the latest reply in the statistics (kv_stats_count_reply). It
 * begins at offset @reply_start of the pending replies. */
void conn_buffer_count_reply(struct kv_conn *conn, const struct kv_command *command,
                             size_t reply_start, bool rejected);
/* conn_buffer_speak - switch between RESP2 and RESP3, starting with the next reply. */
void conn_buffer_speak(struct kv_conn *conn, bool resp3);
/* conn_buffer_set_replies - set the CLIENT REPLY mode for the replies that are appended from now
 * on. */
void conn_buffer_set_replies(struct kv_conn *conn, enum kv_replies replies);
/* conn_buffer_unmute - what was appended from byte @begin on is a push, which CLIENT REPLY does not
 * suppress. */
void conn_buffer_unmute(struct kv_conn *conn, size_t begin);
/* conn_buffer_finish - give the pending replies their final form. The caller takes them. */
void conn_buffer_finish(struct kv_conn *conn);
/* conn_buffer_command - get a buffer of at least @bytes for commands on their way to the replica.
 * It reuses a buffer that conn_buffer_command_done has kept, if that is large enough. Returns the
 * buffer with one reference, or NULL if there is no memory. */
struct skein_bytes_buf *conn_buffer_command(struct kv_conn *conn, size_t bytes) SKEIN_MUST_CHECK;
/* conn_buffer_command_done - release @command like bytes_unref, but keep its buffer for reuse if it
 * is small and has no other reference. */
void conn_buffer_command_done(struct kv_conn *conn, struct bytes *command);
void conn_buffer_deinit(struct kv_conn *conn);

/* conn_output_charge - change what counts against the budget for replies. */
void conn_output_charge(struct kv_server *server, uint64_t more, uint64_t less);

/* These suspend, and return a negative code if the connection is broken. */

/* conn_output_send - hand the pending replies to the sender. It waits only while the client is
 * catching up, or while the server's budget for replies is used up. */
int conn_output_send(struct kv_conn *conn) SKEIN_MUST_CHECK;
/* conn_output_send_last - the same, when no command is left to execute. */
int conn_output_send_last(struct kv_conn *conn) SKEIN_MUST_CHECK;
/* conn_output_send_lent - as conn_output_send, with @reply after the pending replies. It empties
 * @reply, which is in its final form (lent.h). */
int conn_output_send_lent(struct kv_conn *conn, struct kv_outgoing *reply) SKEIN_MUST_CHECK;
/* conn_output_drain - wait until the fiber that sends replies has ended. It has ended even if the
 * result is an error. conn_output_flush - call conn_output_send, and then wait in the same way. */
int conn_output_drain(struct kv_conn *conn) SKEIN_MUST_CHECK;
int conn_output_flush(struct kv_conn *conn) SKEIN_MUST_CHECK;
/* conn_output_write_pushes - write a subscriber's pushes to the stream. The send timeout applies to
 * each piece and not to the whole, so it ends only a client that has stopped reading. */
int conn_output_write_pushes(struct kv_conn *conn, struct kv_outgoing *pushes) SKEIN_MUST_CHECK;
/* conn_output_is_done_soon - whether the sender ends within a few milliseconds. */
bool conn_output_is_done_soon(struct kv_conn *conn);

#endif
