/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RPC_CALL_H
#define RPC_CALL_H

#include "base/wire.h"
#include "core/owner.h"
#include "http/buffer.h"
#include "http/client/resend.h"
#include "http/exchange.h"
#include "skein/rpc.h"
#include "skein/sync.h"

/*
 * A call on either side. call.c has the framing and the metadata, serve.c the server's side and
 * client.c and request.c the client's. On the wire a message follows one byte that says whether it
 * is compressed and its length as a big-endian u32.
 */

#define RPC_PREFIX_BYTES 5
#define RPC_UNDECIDED (-1)

struct skein_rpc_buffer {
    struct http_buffer bytes;
    struct skein_budget *budget;
};

/* What a client's call needs to move to another connection, until the response begins. */
struct rpc_replay {
    struct http_resend resend;
    struct http_buffer sent; /* the messages of a stream so far; a single one stays in `out` */
    bool overflowed;         /* they were too many to keep */
    bool last;               /* the request is complete */
    /* The exchange on which a fiber waits for the head. If the call has moved on meanwhile, that
     * fiber closes it. */
    struct skein_http_exchange *awaited;
};

/* A binary metadata value that skein_rpc_metadata has decoded, in the memory of the exchange. */
struct rpc_decoded {
    struct rpc_decoded *next;
    const char *text; /* the value as it was received */
    ssize_t count;    /* negative if the value is malformed */
    char bytes[];
};

struct skein_rpc_call {
    uint64_t magic; /* base/usage.h */
    struct skein_shard *shard;
    const struct skein_rpc_method *method;
    struct skein_http_exchange *x;
    uint64_t deadline_ns;
    size_t message_bytes_max;
    int code;   /* RPC_UNDECIDED while the call goes on */
    char *text; /* the status message; may be NULL */

    struct skein_rpc_buffer out; /* the message being sent, with its prefix */
    bool compresses, head_sent, sending_ended;
    uint64_t sent_count;
    size_t owed_bytes; /* of a message that is being sent in pieces */

    struct http_buffer in;
    void *message;
    bool receiving_ended;
    struct rpc_decoded *decoded; /* of `x` */

    /* On a server. */
    const struct skein_rpc_server *server;
    const struct rpc_route *route;
    size_t next_interceptor;
    struct skein_fiber *handler;
    bool receiver_cancelled; /* another fiber than that was cancelled while it received */
    bool is_idle;            /* nothing happened during the last skein_rpc_wait_input */
    bool has_head_metadata, has_trailers; /* of the handler's own */

    /* On a client. */
    struct skein_rpc_channel *channel;
    struct wire_writer metadata;   /* key, NUL, value, NUL ... until the request begins */
    struct skein_mutex sending;    /* held to connect, to write and to replay */
    struct skein_fiber *connector; /* while it waits for a connection */
    struct rpc_replay replay;
    struct rpc_method_metrics *metrics; /* NULL once the end of the call is counted */
    uint64_t begun_ns;
    bool wait_for_ready;
    size_t intercepted_count;
    bool head_received;
    bool maybe_executed;        /* a server may have seen the request */
    bool maybe_executed_before; /* in an earlier attempt */
};

/* rpc_end - end the call with this status, unless it has one. Returns -SKEIN_ECLOSED. */
int rpc_end(struct skein_rpc_call *call, int code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* rpc_end_on - the same for @rc, an error of the HTTP layer. Returns @rc. */
int rpc_end_on(struct skein_rpc_call *call, int rc);

/* rpc_end_with - like rpc_end_on, with @text as the message. */
int rpc_end_with(struct skein_rpc_call *call, int rc, const char *text);

/* rpc_encode - put @message into call->out. Returns 0 or an error, which leaves it empty. */
int rpc_encode(struct skein_rpc_call *call, const void *message);
/* rpc_empty - empty @buffer, which is the call's `in` or `out`, and free its memory unless that is
 * small. */
void rpc_empty(struct skein_rpc_call *call, struct http_buffer *buffer);
/* rpc_write - send call->out, and with @last end the HTTP message. */
int rpc_write(struct skein_rpc_call *call, bool last);
/* rpc_read - read and decode the next message. Returns as skein_rpc_recv. */
int rpc_read(struct skein_rpc_call *call);
/* rpc_read_end - read up to the end of the HTTP message. With @strict more bytes fail the call. */
int rpc_read_end(struct skein_rpc_call *call, bool strict);
/* rpc_add_head - add the headers that both sides send. */
int rpc_add_head(struct skein_rpc_call *call);
/* rpc_block_has_room - whether a head or trailers can still be sent with @bytes more. */
bool rpc_block_has_room(const struct http_fields *block, size_t bytes);
/* rpc_release_message - free the last message that was received. */
void rpc_release_message(struct skein_rpc_call *call);
/* rpc_describe - name @span after the call, and note the status @code in it. */
void rpc_describe(const struct skein_rpc_call *call, struct skein_span *span, int code);
/* rpc_describe_span - the same for the span of the call's exchange, if it has one. */
void rpc_describe_span(struct skein_rpc_call *call, int code);
void rpc_call_deinit(struct skein_rpc_call *call);

/* rpc_blame_back_end - record that the result @rc of a client's call, if it is an error, comes from
 * a back end (core/failure.h). Returns @rc. */
int rpc_blame_back_end(const struct skein_rpc_call *call, int rc);

/* The client's halves of skein_rpc_send and skein_rpc_recv. */
int rpc_client_send(struct skein_rpc_call *call, const void *message);
int rpc_client_recv(struct skein_rpc_call *call);

#endif
