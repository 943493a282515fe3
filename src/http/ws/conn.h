/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HTTP_WS_CONN_H
#define HTTP_WS_CONN_H

#include "base/hash/table.h"
#include "base/list.h"
#include "core/owner.h"
#include "http/ws/decoder.h"
#include "net/progress.h"
#include "skein/fiber.h"
#include "skein/sync.h"
#include "skein/timer.h"
#include "skein/websocket.h"

/*
 * An open connection. The user's fiber reads the stream. Senders only queue complete frames, which
 * a fiber writes that exists while the queue is not empty. So a timeout never leaves half a frame
 * on the wire, and answering a ping never blocks the reader.
 */

#define WS_INPUT_BYTES ((size_t)16 << 10)
#define WS_SMALL_INPUT_BYTES ((size_t)1280)
/* A receiver pauses for a turn of the shard after this much. A writer may get only one write in
 * each turn, so that write takes at least twice as much, and keeps up with a broadcast of it. */
#define WS_BURST_BYTES ((size_t)64 << 10)

struct ws_queue {
    struct skein_list frames; /* struct ws_queued */
    size_t bytes;             /* including the records of the frames */
};

/* What the opening handshake settled. */
struct ws_agreement {
    bool is_client;
    const char *protocol; /* borrowed; may be NULL */
    bool compression, peer_keeps_context;
    int window_bits; /* that the peer can decompress; 0 means 15 */
};

/* Closing a connection that is too old, or whose server stops (leave.c). */
struct ws_leaving {
    struct skein_timer timer;
    struct skein_abort_subscription server_stop;
    bool due;          /* the close frame is sent as soon as the user is idle */
    bool has_received; /* so the user may be busy with a message */
};

/* Reading while the user does not (read_ahead.c). */
struct ws_read_ahead {
    struct skein_timer timer;
    struct skein_scope scope;
    bool is_allowed, is_timer_armed, has_fiber;
    struct skein_list events; /* that the user has yet to receive */
    size_t bytes;
    bool has_close;
    int failure;  /* comes after the events */
    void *in_use; /* the memory of the user's message, unless the decoder owns it */
};

struct skein_ws {
    uint64_t magic; /* base/usage.h */
    struct skein_shard *shard;
    struct skein_stream *stream;
    struct skein_ws_options options; /* without the lists */
    bool is_client;
    bool half_close; /* the peer's close frame is not answered until we shut down */
    char *protocol;
    int failure;
    struct hash_table memberships; /* by the address of the group (group.c) */
    struct ws_leaving leaving;
    struct http_warrant *warrant; /* may be NULL */

    struct ws_decoder decoder;
    size_t allowed_bytes, first_allowed_bytes; /* of an unfinished message (stream.h), or 0 */
    struct ws_read_ahead ahead;
    struct skein_fiber *reader; /* while it waits for the stream */
    uint8_t *input_at;
    size_t input_count;
    size_t burst_bytes;       /* the messages that the user has received since the last pause */
    uint64_t silent_since_ns; /* when bytes last came, or a ping was sent for lack of them */
    bool probed;              /* such a ping is unanswered */
    struct net_progress backlog;
    uint64_t round_trip_ns;
    int close_code, own_close_code;
    bool is_cut; /* the peer's close frame does not mean that it has sent everything */
    char close_reason[WS_CONTROL_BYTES_MAX];

    int window_bits; /* for compressing; 0: send uncompressed */
    struct ws_queue queue;
    struct ws_queue held;    /* messages that wait for the end of a fragmented one */
    uint8_t fragment_opcode; /* of that message; 0: there is none */
    struct utf8_state fragment_utf8;
    bool close_queued, writing, write_failed;
    /* When a broadcast first found the queue full, unless a write has ended since; or 0. */
    uint64_t stalled_since_ns;
    struct skein_scope writer;
    struct skein_waitq drained;

    bool is_trimmed;    /* nothing has come since it gave up its spare memory */
    bool is_input_full; /* the last read has filled its buffer */
    /* WS_INPUT_BYTES while more input is expected, and otherwise NULL, so that an idle connection
     * waits with only the small buffer. */
    uint8_t *large_input;
    uint8_t input[WS_SMALL_INPUT_BYTES];
};

/* ws_open - a connection that owns @stream. */
struct skein_ws *ws_open(struct skein_stream *stream, const struct skein_ws_options *options,
                         const struct ws_agreement *agreement);
/* ws_fail - record the first failure, and wake every fiber that waits in a call. */
void ws_fail(struct skein_ws *ws, int rc);
/* ws_fill - replace the input, which is used up, by reading once. **Returns** as
 * skein_stream_read. */
ssize_t ws_fill(struct skein_ws *ws, uint64_t deadline_ns);
/* ws_is_over_allowance - whether an unfinished message has outgrown `allowed_bytes`. */
static inline bool
ws_is_over_allowance(const struct skein_ws *ws)
{
    return ws->allowed_bytes > 0 && ws->decoder.message_opcode != 0 &&
           ws->decoder.message_count > ws->allowed_bytes;
}
/* ws_on_control - act on a ping, a pong or a close frame. */
void ws_on_control(struct skein_ws *ws, const struct ws_event *event);

void ws_read_ahead_init(struct skein_ws *ws);
/* ws_read_ahead_pause - leave the stream and the decoder to the caller, and free the user's last
 * message. It may suspend. */
void ws_read_ahead_pause(struct skein_ws *ws);
void ws_read_ahead_resume(struct skein_ws *ws);
/* ws_read_ahead_take - the oldest event that was read ahead. Returns as ws_decoder_feed, or a
 * failure of the stream. */
int ws_read_ahead_take(struct skein_ws *ws, struct ws_event *out_event);
void ws_read_ahead_deinit(struct skein_ws *ws);

/* ws_message_valid - whether a user may send this as a complete message. */
bool ws_message_valid(enum skein_ws_type type, const void *data, size_t count);
/* ws_encode - a frame as this connection sends it; without a buffer if memory ran out. */
struct bytes ws_encode(const struct skein_ws *ws, uint8_t first, const void *data, size_t count,
                       int window_bits);
/* ws_has_room - whether a message of @count bytes may be queued now. */
bool ws_has_room(const struct skein_ws *ws, size_t count);
/* ws_bytes_behind_first - the size of the queue without the frame that is being written. */
size_t ws_bytes_behind_first(const struct skein_ws *ws);
/* ws_queue_message - queue a complete message, taking the reference. Returns 0 or the failure. */
int ws_queue_message(struct skein_ws *ws, struct bytes frame);
/* ws_queue_control - queue a ping or a pong, unless the peer has stopped reading. */
void ws_queue_control(struct skein_ws *ws, enum ws_opcode opcode, const void *data, size_t count);
/* ws_queue_close - queue our close frame, unless that was done. */
void ws_queue_close(struct skein_ws *ws, int code, const char *reason);
/* ws_queue_drain - wait until the writer has ended. Returns 0 or an error of skein_wait. */
int ws_queue_drain(struct skein_ws *ws, uint64_t deadline_ns);
void ws_queue_clear(struct ws_queue *queue);

/* ws_leaving_init - begin to count the connection's age. */
void ws_leaving_init(struct skein_ws *ws);
/* ws_leaving_subscribe - also go away once @server_stop is requested. */
void ws_leaving_subscribe(struct skein_ws *ws, struct skein_abort *server_stop);
/* ws_leave_if_due - the user is idle, so send the close frame if it is due. */
void ws_leave_if_due(struct skein_ws *ws);
/* ws_leaving_share - also end with @warrant (http/warrant.h). */
void ws_leaving_share(struct skein_ws *ws, struct http_warrant *warrant);
void ws_leaving_deinit(struct skein_ws *ws);

/* ws_leave_groups - remove the connection from all its groups. */
void ws_leave_groups(struct skein_ws *ws);

#endif
