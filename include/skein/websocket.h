/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_WEBSOCKET_H
#define SKEIN_WEBSOCKET_H

#include "skein/http.h"
#include "skein/http_client.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * WebSocket (RFC 6455) with permessage-deflate (RFC 7692), as a server and as a client.
 *
 *     static int
 *     echo(struct skein_http_exchange *x, void *arg)
 *     {
 *         struct skein_ws *ws;
 *         struct skein_ws_message m;
 *         int rc = skein_ws_accept(x, NULL, &ws);
 *         if (rc < 0)
 *             return rc;
 *         while (skein_ws_recv(ws, &m, SKEIN_NEVER) == 0 &&
 *                skein_ws_send(ws, m.type, m.data, m.count, SKEIN_NEVER) == 0)
 *             continue;
 *         skein_ws_close(ws, skein_deadline_in(SKEIN_SECOND));
 *         return 0;
 *     }
 *
 * A connection belongs to one shard. One fiber receives, and any number may send meanwhile. Pings
 * are answered unless 256 KiB of messages wait to be received before them. A silent peer and a
 * close frame are noticed only while a fiber receives. A function that takes a
 * deadline suspends, and may return -SKEIN_ETIMEDOUT or -SKEIN_ECANCELED; the connection is still
 * usable then. Once a connection has failed, every call returns the reason:
 *
 *     -SKEIN_EPROTO    the peer broke the protocol or sent text that is not UTF-8
 *     -SKEIN_ETOOBIG   the peer sent a message above `message_bytes_max`
 *     -SKEIN_EEOF      the connection ended without a close frame
 *     -SKEIN_ENOMEM    memory ran out
 *     -ETIMEDOUT       the peer did not answer a ping or our going away, or read nothing
 *                      for `write_ns`
 *     -ENOBUFS         the peer was too slow for a broadcast
 *     -ECONNRESET ...  an error of the transport
 */

struct skein_ws;
struct skein_ws_group;

enum skein_ws_type { SKEIN_WS_TEXT = 1, SKEIN_WS_BINARY = 2 };

/* Close codes (RFC 6455, section 7.4). Applications may also use 3000 to 4999. */
#define SKEIN_WS_NORMAL 1000
#define SKEIN_WS_GOING_AWAY 1001
#define SKEIN_WS_PROTOCOL_ERROR 1002
#define SKEIN_WS_NO_CODE 1005 /* the peer's close frame was empty; never sent */
#define SKEIN_WS_INVALID_DATA 1007
#define SKEIN_WS_POLICY 1008
#define SKEIN_WS_TOO_BIG 1009
#define SKEIN_WS_INTERNAL_ERROR 1011

struct skein_ws_options {
    /* Subprotocols, best first, ending in NULL; borrowed for the call. NULL: none. If the two sides
     * have none in common, the connection opens without one. */
    const char *const *protocols;
    /* On a server, the foreign origins whose pages may connect, such as "https://example.org", or
     * "*"; the list ends in NULL. Pages of the server's own host, and clients that send no Origin,
     * always may. */
    const char *const *origins;
    bool compress;            /* negotiate permessage-deflate */
    size_t message_bytes_max; /* of a received message, after decompression */
    size_t queue_bytes_max;   /* waiting to be sent; an empty queue takes a message of any size */
    uint64_t ping_ns;  /* silence until a ping is sent, and again until giving up; 0: no pings */
    uint64_t write_ns; /* for the peer to take each 256 KiB */
    /* At this age, give or take a tenth, the connection is closed with SKEIN_WS_GOING_AWAY, as it
     * is when its server stops. 0: no limit. */
    uint64_t age_ns_max;
    bool ignore_server_stop; /* leave the connection open when its server stops */
    uint64_t reserved[8];
};

#define SKEIN_WS_OPTIONS_INIT                                                         \
    {                                                                                 \
        NULL, NULL, true, 1048576, 1048576, 30000000000ull, 30000000000ull, 0, false, \
            SKEIN_ZEROED,                                                             \
    }

/*
 * skein_ws_accept - upgrade the request of an HTTP handler. @options may be NULL. A request that is
 * refused has been answered: with 426 if it is not a WebSocket request of version 13, with 400 if
 * it is malformed, and with 403 if it comes from a foreign origin. Suspends.
 *
 * When the server stops, the connection gets a close frame with SKEIN_WS_GOING_AWAY. A handler that
 * is busy with a message first has 3 s to answer, and then the peer has 3 s to close.
 *
 * **Ownership**: close *@out_ws with skein_ws_close; it may outlive the handler.
 * **Returns** 0; -SKEIN_EPROTO after 426 or 400; -SKEIN_EREFUSED after 403; an error of
 * skein_http_upgrade.
 */
int skein_ws_accept(struct skein_http_exchange *x, const struct skein_ws_options *options,
                    struct skein_ws **out_ws) SKEIN_MUST_CHECK;

/*
 * skein_ws_connect - open a connection to @request->url, "ws://..." or "wss://...", with the TLS
 * settings and resolver of @client. Only `url`, `headers` and `out_why` of @request are used.
 * @options and @out_status, the HTTP status of the answer or 0, may be NULL.
 * **Ownership**: close *@out_ws with skein_ws_close; it may outlive the client.
 * **Returns** 0; -SKEIN_EINVALID for a malformed URL, header or subprotocol; -SKEIN_EREFUSED if the
 * status is not 101; -SKEIN_EPROTO for a wrong handshake; an error of skein_http_fetch.
 */
int skein_ws_connect(struct skein_http_client *client, const struct skein_http_request *request,
                     const struct skein_ws_options *options, struct skein_ws **out_ws,
                     int *out_status, uint64_t deadline_ns) SKEIN_MUST_CHECK;

struct skein_ws_message {
    enum skein_ws_type type;
    const char *data; /* followed by a NUL; valid until the next skein_ws_recv */
    size_t count;
};

/*
 * skein_ws_recv - receive the next message, joined from its fragments and decompressed.
 * **Returns** 0; -SKEIN_ECLOSED once the peer has sent its close frame, which is answered.
 */
int skein_ws_recv(struct skein_ws *ws, struct skein_ws_message *out_message,
                  uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_ws_send - queue a copy of one message, waiting while the queue is full. Sending begins
 * no later than when the caller suspends. After a timeout nothing was queued; a deadline of 0 never
 * waits.
 * **Returns** 0; -SKEIN_EINVALID for text that is not UTF-8; -SKEIN_ECLOSED after our close frame.
 */
int skein_ws_send(struct skein_ws *ws, enum skein_ws_type type, const void *data, size_t count,
                  uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_ws_send_fragment - send a message whose size is not known, piece by piece and uncompressed;
 * @last ends it. Only one such message can be in progress, and other messages wait behind it.
 * **Returns** as skein_ws_send.
 */
int skein_ws_send_fragment(struct skein_ws *ws, enum skein_ws_type type, const void *data,
                           size_t count, bool last, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_ws_flush - wait until everything queued was given to the transport. **Returns** 0. */
int skein_ws_flush(struct skein_ws *ws, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_ws_ping - queue a ping, whose answer sets `round_trip_ns` of skein_ws_info. Does not
 * suspend. **Returns** 0; -SKEIN_ECLOSED after our close frame. */
int skein_ws_ping(struct skein_ws *ws) SKEIN_MUST_CHECK;

/*
 * skein_ws_shutdown - queue our close frame, after which nothing can be sent. Messages arrive until
 * the peer answers it. @reason may be NULL. Does not suspend.
 * **Returns** 0, also if it was sent before; -SKEIN_EINVALID if @code may not be sent, or @reason
 * is not UTF-8 of at most 123 bytes.
 */
int skein_ws_shutdown(struct skein_ws *ws, int code, const char *reason) SKEIN_MUST_CHECK;

/*
 * skein_ws_close - finish the closing handshake, waiting until @deadline_ns at most (a cancelled
 * fiber does not wait), then free the connection. It leaves its groups. No other call on it may be
 * in progress. @ws may be NULL.
 */
void skein_ws_close(struct skein_ws *ws, uint64_t deadline_ns);

struct skein_ws_info {
    const char *protocol; /* the subprotocol, or NULL */
    bool compressed;      /* permessage-deflate was negotiated */
    int close_code;       /* of the peer's close frame; 0 until it arrives */
    const char *close_reason;
    size_t queued_bytes;
    uint64_t round_trip_ns; /* of the last ping that was answered; 0 if none was */
    uint64_t reserved[4];
};

/* skein_ws_info - describe the connection. The strings live as long as it. Does not suspend. */
void skein_ws_info(const struct skein_ws *ws, struct skein_ws_info *out_info);

/*
 * skein_ws_stream - turn the connection into a byte stream (skein/stream.h) that is carried in
 * binary messages. Its protocol is the subprotocol, and its peer and identity are the transport's.
 * A read returns 0 after a normal close, and -ECONNRESET after any other.
 * **Ownership**: the stream owns @ws. Does not suspend and does not fail.
 */
struct skein_stream *skein_ws_stream(struct skein_ws *ws);

/* ---- broadcast: the members of a group belong to its shard; none of these suspends ---- */

/* skein_ws_group_open - an empty group on the current shard. */
struct skein_ws_group *skein_ws_group_open(void);
/* skein_ws_group_close - free the group; its members stay open. @group may be NULL. */
void skein_ws_group_close(struct skein_ws_group *group);
/* skein_ws_group_join - add @ws, unless it is a member. A connection can be in several groups. */
void skein_ws_group_join(struct skein_ws_group *group, struct skein_ws *ws);
/* skein_ws_group_leave - remove @ws, if it is a member. */
void skein_ws_group_leave(struct skein_ws_group *group, struct skein_ws *ws);

/*
 * skein_ws_broadcast - queue one message for every member; it is encoded and compressed once. A
 * member that stalls with a full queue fails with -ENOBUFS, so no peer misses a message unnoticed.
 * If members are far behind, a fiber suspends after queueing, until they catch up or stall.
 *
 * A member stalls if its queue is full and it takes more than 3 s to read 256 KiB. A burst may fill
 * a queue to four times its limit before senders wait. At 64 times, the member fails at once.
 *
 * **Returns** the number of members that got it; -SKEIN_EINVALID for text that is not UTF-8.
 */
ssize_t skein_ws_broadcast(struct skein_ws_group *group, enum skein_ws_type type, const void *data,
                           size_t count);

/* skein_ws_group_dropped_count - how many members were disconnected for being too slow. */
uint64_t skein_ws_group_dropped_count(const struct skein_ws_group *group);

#ifdef __cplusplus
}
#endif

#endif
