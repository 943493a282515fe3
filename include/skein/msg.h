/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_MSG_H
#define SKEIN_MSG_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "skein/bytes.h"
#include "skein/error.h"
#include "skein/shard.h"
#include "skein/stream.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Messaging sockets without a broker. They talk to each other and to msg-rs, nng and ZeroMQ.
 *
 *     struct skein_msg_socket *socket;
 *     struct skein_msg request = skein_msg_of("hello", 5), reply;
 *     char why[SKEIN_WHY_BYTES_MAX];
 *
 *     rc = skein_msg_open(&socket, SKEIN_MSG_REQ, NULL, why);
 *     rc = skein_msg_connect(socket, "tcp://127.0.0.1:7000", NULL, why);
 *     rc = skein_msg_request(socket, &request, &reply, deadline_ns);
 *     fwrite(reply.body.data, 1, reply.body.count, stdout);
 *     skein_msg_release(&reply, 1);
 *     skein_msg_close(socket, deadline_ns, NULL);
 *
 * A socket has one pattern and any number of endpoints, each of which listens or connects. Every
 * connection is a peer. A socket belongs to the shard that opened it, and any number of that
 * shard's fibers may use it at once.
 *
 * A function that takes a deadline runs in a fiber and may suspend. Besides the errors that it
 * names, it returns -SKEIN_ETIMEDOUT, -SKEIN_ECANCELED, -SKEIN_ECLOSED if another fiber closes the
 * socket, and -EOPNOTSUPP if the pattern does not have the operation. Sending, replying and
 * receiving also accept the deadline SKEIN_MSG_NOW: they then never suspend, may be called outside
 * a fiber, and return -SKEIN_EAGAIN instead of waiting.
 *
 * Sending queues a message. The queue is written as soon as the sending fiber suspends, so a lone
 * message is not delayed and a burst shares one system call.
 */

struct skein_dns;
struct skein_msg_socket;
struct skein_msg_transport;

#define SKEIN_MSG_NOW UINT64_C(0)
#define SKEIN_MSG_URL_BYTES 256
#define SKEIN_MSG_TOPIC_BYTES_MAX 65000
#define SKEIN_MSG_PART_COUNT_MAX 1024
#define SKEIN_MSG_ROUTING_ID_BYTES_MAX 255
/* A counted body (skein_bytes_alloc, skein_bytes_wrap, or a received one) of at least this size is
 * queued by reference, and must not be modified afterwards. In a message with parts, that holds
 * for received bytes, and for other counted ones only with SKEIN_MSG_SHARE_PARTS. */
#define SKEIN_MSG_NO_COPY_BYTES 2048

enum skein_msg_pattern {
    SKEIN_MSG_REQ,        /* sends requests to its peers in turn; talks to REP and ROUTER */
    SKEIN_MSG_REP,        /* receives requests and replies in any order */
    SKEIN_MSG_PUB,        /* sends each message to the subscribers of its topic */
    SKEIN_MSG_SUB,        /* receives the topics that it subscribed to */
    SKEIN_MSG_PUSH,       /* sends each message to one peer, in turn */
    SKEIN_MSG_PULL,       /* receives from all peers */
    SKEIN_MSG_SURVEYOR,   /* asks all peers and collects responses for a limited time */
    SKEIN_MSG_RESPONDENT, /* receives surveys and may reply */
    SKEIN_MSG_PAIR,       /* a two-way channel with one peer */
    SKEIN_MSG_BUS,        /* sends to all directly connected peers and receives from all */
    SKEIN_MSG_DEALER,     /* sends in turn and receives from all; talks to ROUTER, REP, DEALER */
    SKEIN_MSG_ROUTER,     /* receives from all and sends to the peer that a message names */
    /*
     * A PUB that also receives its subscriptions, as ZeroMQ's XPUB does. The body of such a message
     * is the byte 1 (subscribe) or 0 (cancel) and then a prefix. It arrives when the first peer
     * wants that prefix, and when the last one cancels it or leaves. A dotted filter is reported as
     * its text up to the first wildcard.
     */
    SKEIN_MSG_XPUB,
    /* A SUB with prefix_topics that also takes subscriptions as messages to send, in the form that
     * XPUB receives. Any other message goes to its ZMTP peers as it is. */
    SKEIN_MSG_XSUB,
    SKEIN_MSG_PATTERN_COUNT
};

enum skein_msg_dialect {
    SKEIN_MSG_DIALECT_MSG,  /* msg-rs, with negotiated extensions between Skein peers */
    SKEIN_MSG_DIALECT_SP,   /* nng, nanomsg and mangos */
    SKEIN_MSG_DIALECT_ZMTP, /* ZeroMQ, which has no survey and no bus */
    SKEIN_MSG_DIALECT_COUNT
};

/* ---- messages ---- */

/* In skein_msg.flags: the first publication after a reconnect, also one behind a proxy. Any number
 * may have been missed. */
#define SKEIN_MSG_RECONNECTED 1u
/* In skein_msg.flags: the body starts with the topic, so SP and ZMTP do not send it again, and
 * prefix filters are compared with the body. A publication without a topic is treated alike. */
#define SKEIN_MSG_TOPIC_IN_BODY 2u
/* In skein_msg.flags: the topic is empty, but is still sent as a separate part in ZMTP. */
#define SKEIN_MSG_TOPIC_EMPTY 4u
/* In skein_msg.flags, when sending: the body and the parts stay unchanged, so those that are
 * counted or lent (skein_msgt_send_lent) need no copy. */
#define SKEIN_MSG_SHARE_PARTS 8u

/*
 * A message to send starts zeroed, and the socket copies or references what it needs. A received
 * message holds references until skein_msg_release. It may be copied by value, passed to a send
 * function as it is, and outlive its socket. It keeps a receive buffer of up to 256 KiB alive, so
 * copy a small body that you want to keep for long.
 */
struct skein_msg {
    struct skein_bytes body;
    /*
     * PUB and SUB: ZMTP carries the topic as the first part, and SP puts it before the body. A
     * message that arrives in one piece in those dialects stays whole in `body`, and `topic` is its
     * longest subscribed prefix.
     * ROUTER: the routing id of the sender, or empty if it has none. When sending, it names the
     * addressee if `peer` is 0. The peer chooses its routing id, so it proves nothing.
     */
    struct skein_bytes topic;
    /* The parts that follow `body`. They are appended to it for SP and msg-rs peers. */
    const struct skein_bytes *parts;
    uint32_t part_count;
    /*
     * Received by REQ: 0 for a reply; -EREMOTEIO for an error reply, whose text is the body;
     * -SKEIN_ETIMEDOUT; -ECONNRESET if the connection ended first; -SKEIN_ECORRUPT or
     * -SKEIN_ETOOBIG if the reply could not be decompressed. Received by SURVEYOR: 0 for a
     * response; -SKEIN_EEOF once, when the survey is over. In a reply: negative for an error reply.
     */
    int32_t status;
    uint64_t peer; /* the sender; for a ROUTER also the addressee. Never reused by a socket. */
    uint64_t tag;  /* REQ and SURVEYOR: any value; it comes back with the outcome */
    /* REQ and SURVEYOR, when sending: when to give up; 0 means after the socket's timeout_ns. With
     * SKEIN_MSG_SEND_DEADLINES a job may have one too, and the receiver finds it here, or 0. */
    uint64_t deadline_ns;
    /* Who sent it, as proved by the transport, the hook or ZMTP. NULL only without a peer. */
    const struct skein_identity *identity;
    /* SUB: how many messages a Skein publisher dropped just before this one. What was dropped on
     * the way to a proxy counts for all its subscribers. */
    uint32_t gap_count;
    uint32_t flags;
    struct {
        const uint8_t *route;
        uint32_t route_bytes_or_id;
        uint32_t queued_bytes;
    } internal;
};

/* skein_msg_of - make a message to send, with a body that is borrowed for the call. */
static inline struct skein_msg
skein_msg_of(const void *data, size_t count)
{
    /* Field by field: memset becomes a string instruction that costs as much as the send. */
    struct skein_msg message;
    message.body.data = (const uint8_t *)data;
    message.body.count = count;
    message.body.buf = message.topic.buf = NULL;
    message.topic.data = message.internal.route = NULL;
    message.topic.count = 0;
    message.parts = NULL;
    message.identity = NULL;
    message.status = 0;
    message.peer = message.tag = message.deadline_ns = 0;
    message.part_count = message.gap_count = message.flags = 0;
    message.internal.route_bytes_or_id = message.internal.queued_bytes = 0;
    return message;
}

struct skein_trace_context;

/*
 * skein_msg_trace - get the context of the span in which a received message was sent, to use as a
 * parent (skein/trace.h). It is valid until the message is released, or its parts are changed.
 * **Returns** NULL if the sender had no span or is not a Skein socket, and for replies.
 */
const struct skein_trace_context *skein_msg_trace(const struct skein_msg *message);

/*
 * skein_msg_error - get the negative code that the replier gave an error reply, such as the result
 * of its handler. An errno value is that of the replier's system. **Runs on** any thread.
 * **Returns** that code; -EREMOTEIO if the reply came without one; the status of any other message.
 */
int skein_msg_error(const struct skein_msg *message);

/*
 * skein_msg_error_is_temporary - whether the code of skein_msg_error says that the same request may
 * succeed later or at another replier, as after an overload, a timeout, a lost connection or a
 * change of leader. The failed request may have taken effect. **Runs on** any thread.
 */
bool skein_msg_error_is_temporary(const struct skein_msg *message);

/* skein_msg_release - drop the references of @count received messages, on the shard that received
 * them. Releasing the same struct again, or a zeroed one, does nothing. Does not suspend. */
void skein_msg_release(struct skein_msg *messages, size_t count);

/* ---- options of a socket ---- */

/*
 * What PUB, BUS and SURVEYOR do when the queue of one peer is full. skein_msg_send_batch says what
 * a ROUTER does, and other patterns wait. A SUB with CONFLATE keeps only the latest unread message
 * of each topic, and counts the others as SKEIN_MSG_DROP_REPLACED.
 */
enum skein_msg_overflow {
    SKEIN_MSG_OVERFLOW_DROP_OLDEST,
    SKEIN_MSG_OVERFLOW_DROP_NEWEST,
    SKEIN_MSG_OVERFLOW_BLOCK,      /* wait until every addressee has room */
    SKEIN_MSG_OVERFLOW_CONFLATE,   /* keep the latest message of each topic, then drop the oldest */
    SKEIN_MSG_OVERFLOW_DISCONNECT, /* close the slow peer's connection */
};

/* How much a busy sender queues before it lets the socket write. */
enum skein_msg_profile {
    SKEIN_MSG_BALANCED,
    SKEIN_MSG_LATENCY,    /* small batches, and no completion batching while it is open */
    SKEIN_MSG_THROUGHPUT, /* large batches, and a dense feed gathers (SKEIN_MSG_GATHER_NS) */
};

enum skein_msg_compression {
    SKEIN_MSG_COMPRESS_NONE,
    SKEIN_MSG_COMPRESS_GZIP,
    SKEIN_MSG_COMPRESS_ZSTD,
    SKEIN_MSG_COMPRESS_SNAPPY,
    SKEIN_MSG_COMPRESS_LZ4,
};

/* What a peer wants to do with a topic. */
enum skein_msg_access {
    SKEIN_MSG_ACCESS_SUBSCRIBE, /* at a PUB: the filter as given; empty for an SP subscriber */
    SKEIN_MSG_ACCESS_RECEIVE,   /* at a PUB: each message that matches the peer's filters */
    SKEIN_MSG_ACCESS_PUBLISH,   /* at a SUB: each message from the peer */
};

enum skein_msg_event_kind {
    SKEIN_MSG_CONNECTED,
    SKEIN_MSG_DISCONNECTED,
    SKEIN_MSG_FAILED, /* an attempt to connect, or a handshake in either direction */
    /* This socket or its peer refused a subscription, a message or a routing id, and the connection
     * stays open. Each reason is reported at most once a second for each peer. A message that could
     * not be sent has no peer and no identity, and the endpoint -1. With the error -ENOBUFS, a
     * ROUTER or DEALER also reports a peer that has accepted nothing for a second, if it has
     * stopped reading from that peer too. The text then says who waits for whom. */
    SKEIN_MSG_REFUSED,
};

/* Valid during the call of on_event. */
struct skein_msg_event {
    enum skein_msg_event_kind kind;
    int endpoint;
    uint64_t peer;                         /* 0 for FAILED */
    const struct skein_identity *identity; /* NULL for FAILED */
    int error;                             /* 0 for CONNECTED; -SKEIN_EEOF for an orderly end */
    const char *text;                      /* the address and the cause, for a person */
    struct skein_bytes routing_id;         /* the peer's, if it is known by now */
    uint64_t reserved[2];
};

/* Zero selects the default of every field. */
struct skein_msg_options {
    const char *name; /* the label socket="NAME" in the metrics; copied; default: PATTERN-N */
    enum skein_msg_profile profile;
    enum skein_msg_overflow overflow;

    /*
     * Budgets. A larger incoming message ends its connection. A full receive queue stops reading,
     * which slows the sender down. An empty queue always takes one message, so a budget can be
     * exceeded by one message for each peer. Replies are limited by the socket's budgets only, and
     * a peer whose replies exceed its own send budget is not read from, except that a ROUTER reads
     * from a DEALER at intervals. Between a ROUTER and a DEALER, a peer's budget that is left at
     * zero gives way to the socket's budget where each would wait for the other to receive.
     *
     * A message above 64 KiB counts against recv_bytes_max from its first byte, except over
     * WebSocket, where it counts once it is whole. A peer that stops in the middle of one for
     * heartbeat_timeout_ns is disconnected if others wait for that memory.
     */
    size_t message_bytes_max;   /* also after decompression; 16 MiB; at most 1 GiB */
    size_t peer_send_bytes_max; /* 4 MiB */
    size_t peer_recv_bytes_max; /* 1 MiB */
    size_t send_bytes_max;      /* of all peers; half is shared, half divided evenly; 256 MiB */
    size_t recv_bytes_max;      /* of all peers; 256 MiB */
    /* 16,384. At the limit a new connection replaces an unfinished handshake, if any. */
    uint32_t peer_count_max;
    /* Outstanding requests or surveys; 65,536. For other patterns, the handlers that
     * skein_msg_serve runs at once; 4,096. */
    uint32_t request_count_max;

    uint64_t timeout_ns;       /* of a request, 5 s; of a survey, 1 s; or SKEIN_NEVER */
    uint64_t handshake_ns;     /* to connect, run the hook and agree on a dialect; 10 s */
    uint64_t reconnect_ns_min; /* 50 ms, doubling after each failure, with jitter */
    uint64_t reconnect_ns_max; /* 5 s */
    /* In the ZeroMQ dialect, a SUB or PULL sends heartbeats only if one of these two is set. A
     * heartbeat that reaches a libzmq sender while it closes resets the connection, and that can
     * lose the sender's last messages. Without heartbeats, quic:// still gives a silent peer up
     * after about 40 s, through QUIC's idle timeout. */
    uint64_t heartbeat_ns;         /* 5 s; SKEIN_NEVER: no heartbeats and no timeout */
    uint64_t heartbeat_timeout_ns; /* of a silent peer; 3 heartbeats */
    uint64_t linger_ns;            /* of closing; by default, see skein_msg_close */

    /* In the msg dialect. Every algorithm is always accepted from peers. */
    enum skein_msg_compression compression;
    int compression_level;     /* gzip and zstd */
    size_t compress_bytes_min; /* bodies above this size are compressed if they shrink; 8 KiB */

    /* REQ: when a connection ends, send its unanswered requests again instead of failing them. A
     * request may then be executed twice, unless the replier's dedup_bytes_max covers it. */
    bool resend;
    /* REP: remember this many bytes of replies to Skein peers that resend, and answer a repeated
     * request from there instead of delivering it again; 4 MiB. Only in the msg dialect. */
    size_t dedup_bytes_max;

    /* SUB: filters are prefixes instead of dotted patterns. msg-rs publishers have no prefixes. */
    bool prefix_topics;
    /* PUB: keep the latest message of each topic, up to this many bytes in all, and send it to each
     * new subscription that matches; default: no cache. A proxy passes its publishers' values on
     * without one, and its own cache forgets what may be outdated. */
    size_t last_value_bytes_max;

    uint32_t peer_metrics_count_max; /* peers that get their own series in the metrics; 32 */
    struct skein_dns *dns; /* borrowed; default: a resolver with the system's configuration */

    /* Callbacks may be NULL. They must not suspend or call the socket. */
    bool (*authorize)(void *arg, const struct skein_identity *identity,
                      enum skein_msg_access access, const char *topic, size_t topic_bytes);
    void (*on_event)(void *arg, const struct skein_msg_event *event);
    void *arg;

    /* The name by which a ROUTER knows this socket across reconnects, in the msg and ZMTP dialects:
     * any 1 to 255 bytes that do not start with a zero byte; copied. A later connection takes the
     * name over from an earlier one, unless their authenticated identities differ in kind or name.
     * A certificate's key is not compared, and with pins alone a peer chooses its subject. */
    const void *routing_id;
    size_t routing_id_bytes;
    /*
     * ROUTER and DEALER: messages have the parts that they have in ZeroMQ, envelope included, with
     * the first part in `body`. At a ROUTER the first part is the routing id, which is generated
     * for a peer that has none, and the second part of a message from or to a REQ starts its
     * envelope, which ends with an empty part. Skein's and SP's REQ put a request id there, as
     * ZMQ_REQ_CORRELATE does. Such a ROUTER answers with a send function, not skein_msg_reply.
     */
    bool raw;
    /* XPUB: receive every peer's subscriptions and cancellations, as with ZMQ_XPUB_VERBOSER. */
    bool verbose_subscriptions;
    /* SUB, PULL and DEALER: keep only the latest unread message, whatever its topic, as with
     * ZMQ_CONFLATE. The others count as SKEIN_MSG_DROP_REPLACED. */
    bool latest_only;
    uint64_t reserved[16];
};

#define SKEIN_MSG_OPTIONS_INIT SKEIN_ZEROED

/* ---- options of an endpoint ---- */

/* A connection before its first frame. */
struct skein_msg_handshake {
    struct skein_stream *stream;    /* a hook may replace it with a stream that wraps it */
    bool accepted;                  /* this side listened */
    struct skein_identity identity; /* the transport's; a hook may replace it */
    const char *failure;            /* a hook that fails may name the cause, as a static text */
    void *internal;
    uint64_t reserved[4];
};

/*
 * Any handshake that precedes the messages. `run` is called in the connection's own fiber, after
 * every connect or accept, and must not read beyond its own protocol. It returns 0 to continue, or
 * an error (-EACCES for a refusal) to close the connection. `arg` outlives the endpoint.
 */
struct skein_msg_hook {
    int (*run)(void *arg, struct skein_msg_handshake *handshake, uint64_t deadline_ns);
    void *arg;
};

enum skein_msg_mechanism { SKEIN_MSG_ZMTP_NULL, SKEIN_MSG_ZMTP_PLAIN, SKEIN_MSG_ZMTP_CURVE };

/* ZeroMQ's security. Texts are copied, and keys are 40 characters of Z85. An endpoint with PLAIN or
 * CURVE speaks only ZMTP, because the other dialects would bypass the check. */
struct skein_msg_zmtp_options {
    enum skein_msg_mechanism mechanism;
    bool reverse_roles; /* normally the side that listens is the server */
    /* PLAIN. A server without `admit` accepts exactly this pair. */
    const char *username;
    const char *password;
    /* CURVE. A client without one gets a random key for each connection, or one for all the
     * endpoint's connections if it has a routing id. */
    const char *secret_key;
    const char *server_key; /* CURVE client: the server's public key */
    /* Server: whether to admit a user name with @password, or a public key (@password is NULL). The
     * name or the key becomes the peer's identity. May suspend. Without it CURVE admits any key. */
    bool (*admit)(void *arg, const char *name, const char *password);
    void *arg;
    const char *routing_id; /* overrides the socket's routing_id on this endpoint */
    uint64_t reserved[8];
};

#define SKEIN_MSG_ZMTP_OPTIONS_INIT SKEIN_ZEROED

/* Zero selects the default of every field. */
struct skein_msg_endpoint_options {
    enum skein_msg_dialect dialect; /* connect: the dialect to speak */
    unsigned dialect_mask;          /* listen: 1 << dialect for each one to serve; default: all */
    bool no_extensions;             /* in the msg dialect, behave exactly as msg-rs does */
    struct skein_msg_hook hook;
    struct skein_msg_zmtp_options zmtp;
    /* A transport of your own (skein/msg_transport.h); default: the one for the URL's scheme. */
    const struct skein_msg_transport *transport;
    /* Borrowed until the endpoint is closed; the transport names the type. For tcp:// and ipc:// it
     * is a struct skein_net_options, or NULL. */
    const void *transport_options;
    /* connect, at a ROUTER: the routing id of the peer, overriding the one that the peer announces;
     * copied. */
    const char *peer_routing_id;
    uint64_t reserved[8];
};

#define SKEIN_MSG_ENDPOINT_OPTIONS_INIT SKEIN_ZEROED

/* ---- opening and closing ---- */

/*
 * skein_msg_open - open a socket without endpoints. @options and @out_why may be NULL. Does not
 * suspend. **Returns** 0; -SKEIN_EINVALID if an option is out of range, which @out_why explains.
 */
int skein_msg_open(struct skein_msg_socket **out_socket, enum skein_msg_pattern pattern,
                   const struct skein_msg_options *options,
                   char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* Further options of a socket. Messages and the manual write their names in lower case. */
enum skein_msg_option_name {
    /* PUB: the subscriptions of one peer; 250,000, or peer_recv_bytes_max / 256 if that is more. A
     * proxy is one peer, with the subscriptions of all its subscribers. */
    SKEIN_MSG_SUBSCRIPTION_COUNT_MAX,
    /* PUB: the memory of all subscriptions, of which one peer may take half. Each counts 312 bytes
     * and three times its filter. The default is 2 KiB times the count, and at least 512 MiB. */
    SKEIN_MSG_SUBSCRIPTION_BYTES_MAX,
    /* The permissions of the socket files of ipc://PATH, such as 0660, from the first connection
     * on. Abstract names, which have none, are then refused. By default the umask decides. */
    SKEIN_MSG_IPC_MODE,
    /*
     * REQ, PUSH and DEALER: send each message to the peer that has the fewest outstanding, and
     * wait while every peer has this many. A request is outstanding until it is answered or
     * skipped, and a job until its worker has taken it and asks for the next one. By default the
     * peers take turns. A PULL of another library reports nothing, and just gets its turn:
     * one of every n messages, if there are n workers.
     */
    SKEIN_MSG_PEER_OUTSTANDING_MAX,
    /*
     * REQ, PUSH and DEALER: with 1, a message's deadline travels to a Skein peer, also through
     * proxies. The receiver finds it in skein_msg.deadline_ns, and skips a message that has
     * expired before it is taken. The machines' clocks need not agree.
     */
    SKEIN_MSG_SEND_DEADLINES,
    /*
     * PUB and XPUB, in a proxy or for threads: how long the publications of a dense feed may wait
     * to share a write. A feed is dense if it keeps sending 8 or more messages in that time, to a
     * proxy or to at least 4 subscribers. At most 1 s; SKEIN_NEVER turns gathering off. The default
     * is SKEIN_NEVER, or 1 ms with the profile SKEIN_MSG_THROUGHPUT.
     */
    SKEIN_MSG_GATHER_NS,
    /* REP and ROUTER: a value of enum skein_msg_hold. It may be set at any time. */
    SKEIN_MSG_HOLD,
    /* With 1, skein_msg_close waits for no peer that has made no progress for 5 s, unless
     * linger_ns is set. It is for a close on the way out of an error. It may be set at any time.
     * 2 only prepares for that. If either is set before connecting, slow Skein peers report their
     * progress, which otherwise shows in steps of half their receive queue. Over TCP, such a report
     * discards what the kernel still holds after a close has given up or the process has died. */
    SKEIN_MSG_CLOSE_GIVES_UP
};

/* How long an unanswered request stays outstanding at a worker of a pool, beyond its deadline. */
enum skein_msg_hold {
    /* Until the worker releases it. */
    SKEIN_MSG_HOLD_DEFAULT,
    /* Until the worker receives or polls again, for a worker that keeps requests which it will not
     * answer. It must try to receive before each poll of skein_msgt_fd. */
    SKEIN_MSG_HOLD_UNTIL_RECEIVE,
    /* The same as the default. */
    SKEIN_MSG_HOLD_UNTIL_RELEASE,
    /* Like UNTIL_RECEIVE, but once skein_msgt_fd has been called, taking the request is enough. */
    SKEIN_MSG_HOLD_UNTIL_TAKE
};

/*
 * skein_msg_set - set an option before the socket listens or connects. Zero selects the default.
 * @out_why may be NULL. Does not suspend.
 * **Returns** 0; -SKEIN_EINVALID if the name or value is out of range, or the socket has endpoints.
 */
int skein_msg_set(struct skein_msg_socket *socket, enum skein_msg_option_name name, uint64_t value,
                  char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/*
 * skein_msg_listen - accept peers at @url: tcp://HOST:PORT, ipc://PATH, ipc://@NAME or
 * abstract://NAME for an abstract socket, or inproc://NAME for sockets on any shard of this
 * runtime. Port 0 or * picks a free one. HOST may be the name of an interface, or * for every IPv4
 * address. A host name stands for all its local addresses. tcp4:// and tcp6:// use one address
 * family. Each peer's dialect is recognized by its first byte. @options and @out_why may be NULL.
 * Runs in a fiber and suspends.
 *
 * A ws:// or wss:// URL must name its port, and its path must have no query, no % escape and no
 * empty segment. With the dialect sp there, a hook reads and writes each WebSocket message as its
 * length, in 8 bytes and big-endian, followed by its data, and PAIR speaks only version 1.
 *
 * **Returns** the endpoint's number; -SKEIN_EINVALID for a bad URL or option; -EADDRINUSE or
 * another error of the transport. @out_why explains every error.
 */
int skein_msg_listen(struct skein_msg_socket *socket, const char *url,
                     const struct skein_msg_endpoint_options *options,
                     char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/*
 * skein_msg_connect - keep a connection to @url. It connects in the background, also to a listener
 * that starts later, and reconnects until the endpoint is closed. A PUB or SUB that repeats a URL
 * and its options gets the same endpoint, and must close it once for each call. Does not suspend.
 *
 * The addresses of a host name are tried 250 ms apart. A link-local address names its interface, as
 * in tcp://[fe80::1%eth0]:7000. A subscriber that connects to one URL twice with different options
 * gets every message twice.
 *
 * **Returns** the endpoint's number; -SKEIN_EINVALID for a bad URL or option, which @out_why
 * explains; an error of skein_spawn.
 */
int skein_msg_connect(struct skein_msg_socket *socket, const char *url,
                      const struct skein_msg_endpoint_options *options,
                      char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* skein_msg_endpoint_url - the URL of an endpoint, with the port that was picked, or NULL if there
 * is no such endpoint. The text lives as long as the endpoint. Does not suspend. */
const char *skein_msg_endpoint_url(struct skein_msg_socket *socket, int endpoint);

/* skein_msg_endpoint_close - stop listening or connecting, and disconnect the endpoint's peers.
 * Their queues are written first, for at most linger_ns. Runs in a fiber and suspends.
 * **Returns** 0; -SKEIN_ENOTFOUND if there is no such endpoint. */
int skein_msg_endpoint_close(struct skein_msg_socket *socket, int endpoint);

/* skein_msg_disconnect - end one connection and count its queue as dropped. Does not suspend.
 * **Returns** 0; -SKEIN_ENOTFOUND if the peer is gone. */
int skein_msg_disconnect(struct skein_msg_socket *socket, uint64_t peer_id);

/* skein_msg_wait_peers - wait until at least @count peers are connected. **Returns** 0. */
int skein_msg_wait_peers(struct skein_msg_socket *socket, size_t count,
                         uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_msg_wait_routing_id - wait until a ROUTER has a peer with this routing id, and store its
 * number in @out_peer, which may be NULL. With SKEIN_MSG_NOW it only looks the peer up.
 *
 * A peer keeps its routing id against peers with another identity. Certificates are compared by
 * their subjects, or with pins and no authority by their keys. A CURVE client without a secret key
 * has a new identity after each restart.
 *
 * **Returns** 0; -SKEIN_EAGAIN for SKEIN_MSG_NOW if there is no such peer.
 */
int skein_msg_wait_routing_id(struct skein_msg_socket *socket, const void *routing_id,
                              size_t routing_id_bytes, uint64_t *out_peer,
                              uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_msg_last_error - why a connection last failed or ended, or what was last refused, with the
 * address; empty if nothing was. It explains a timeout. Valid until the caller suspends. Does not
 * suspend. */
const char *skein_msg_last_error(struct skein_msg_socket *socket);

/* skein_msg_flush - wait until every queued message has been given to its transport or was counted
 * as dropped. **Returns** 0. */
int skein_msg_flush(struct skein_msg_socket *socket, uint64_t deadline_ns) SKEIN_MUST_CHECK;

struct skein_msg_close_report;

/*
 * skein_msg_close - send what is queued, wait for the peers to confirm it, and free the socket.
 * ZeroMQ and nng confirm by closing their side once they have read everything. The sp dialect over
 * WebSocket has no confirmation, so there every written message counts as delivered.
 * It gives up at @deadline_ns, after linger_ns or on cancellation, and frees the socket in every
 * case. Without linger_ns, it goes on while a peer makes progress, and gives up after 5 s without
 * any. A PUSH, PAIR or DEALER, or a socket whose overflow is BLOCK, also waits for as long as its
 * peers are connected, except for peers in this process that speak the msg dialect, which may be
 * waiting for this call. A close that takes more than 10 s logs what it waits for.
 * A quic:// peer that does not answer adds 250 ms.
 * @socket and @out_report may be NULL. It must run in a fiber, whatever the deadline.
 * **Returns** 0; -SKEIN_ETIMEDOUT if closing left messages unsent or unconfirmed.
 */
int skein_msg_close(struct skein_msg_socket *socket, uint64_t deadline_ns,
                    struct skein_msg_close_report *out_report);

/* ---- sending ---- */

/*
 * skein_msg_send_batch - queue @count messages in order, waiting for room as needed.
 *
 * PUSH, PAIR and DEALER wait for a peer, so no first message is lost. Except for a PAIR that
 * listens, they pass the unwritten messages of a broken connection on to the next peer.
 * PUB, BUS and SURVEYOR send to
 * the peers of that moment, under the overflow policy. ROUTER sends to message.peer. REQ queues
 * requests even without a peer, and each has exactly one outcome that skein_msg_recv delivers with
 * its tag. A survey's responses and its end arrive in the same way.
 *
 * A ROUTER does not let one slow peer hold up its sends to the others. Instead of waiting at
 * peer_send_bytes_max, it lets the queue grow into the shared half of send_bytes_max. Once that is
 * full, it waits only while the peer keeps reading, and refuses messages for a peer that has been
 * stuck for a second. SKEIN_MSG_NOW stays within peer_send_bytes_max, and so do three overflow
 * policies: BLOCK waits, DROP_NEWEST drops and counts the message, and DISCONNECT ends the peer.
 *
 * **Returns** how many were queued, which is less than @count only if the next one failed. If the
 * first one fails: -SKEIN_ETOOBIG if it exceeds message_bytes_max or a limit above;
 * -SKEIN_ENOTFOUND if a ROUTER's peer is gone; -ENOBUFS if that peer is stuck; -SKEIN_EINVALID if
 * it is a REQ that does not have exactly one unanswered request; -SKEIN_ENOMEM.
 */
int skein_msg_send_batch(struct skein_msg_socket *socket, const struct skein_msg *messages,
                         size_t count, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_msg_send - skein_msg_send_batch for one message with this body. **Returns** 0. */
int skein_msg_send(struct skein_msg_socket *socket, const void *data, size_t count,
                   uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_msg_publish - skein_msg_send with a topic, for PUB. **Returns** 0. */
int skein_msg_publish(struct skein_msg_socket *socket, const char *topic, const void *data,
                      size_t count, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_msg_request - send a request on a REQ socket and wait for its reply, until @deadline_ns or
 * the request's own deadline (by default timeout_ns), whichever is first. Release @out_reply
 * afterwards; after an error other than -EREMOTEIO it is empty.
 *
 * With the option resend, a Skein replier in the msg dialect answers a repeated request from its
 * cache of replies, unless it has restarted or the request went to another replier.
 *
 * **Returns** 0; a negative skein_msg.status; an error of skein_msg_send_batch.
 */
int skein_msg_request(struct skein_msg_socket *socket, const struct skein_msg *request,
                      struct skein_msg *out_reply, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_msg_reply - answer a message that REP, RESPONDENT or ROUTER received and has not released.
 * To echo, pass it as @reply too. A ROUTER must answer a REQ this way if that has several
 * requests outstanding. A negative reply->status makes it an error reply with the body as its text,
 * and a status down to -65535 reaches skein_msg_error. Peers other than Skein have no error replies
 * and get "ERROR: " and the text as an ordinary reply.
 * A ROUTER's reply follows a DEALER that has reconnected with the same routing id.
 * **Returns** 0, also if the peer is gone or stuck, which is counted as a drop; -SKEIN_EINVALID if
 * @request was not received on this socket; -SKEIN_ETOOBIG; -SKEIN_ENOMEM.
 */
int skein_msg_reply(struct skein_msg_socket *socket, const struct skein_msg *request,
                    const struct skein_msg *reply, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- receiving ---- */

/* skein_msg_recv_batch - wait for a message, and take up to @count (at least 1) that are there.
 * Peers take turns, one message each. Release the messages afterwards. **Returns** how many were
 * stored; -SKEIN_EEOF after skein_msg_leave, once nothing more will come. */
int skein_msg_recv_batch(struct skein_msg_socket *socket, struct skein_msg *out_messages,
                         size_t count, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_msg_recv - skein_msg_recv_batch for one message. **Returns** 0. */
int skein_msg_recv(struct skein_msg_socket *socket, struct skein_msg *out_message,
                   uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_msg_leave - let a PULL, REP, DEALER or ROUTER leave its pool of workers without loss. Skein
 * senders (PUSH, REQ and DEALER) give it no more work. Receiving returns what they had sent, and
 * then -SKEIN_EEOF; send the last replies and close the socket. Other senders cannot be told, so
 * they are no longer read from. A second call does nothing. Does not suspend. **Returns** 0;
 * -EOPNOTSUPP for another pattern.
 */
int skein_msg_leave(struct skein_msg_socket *socket);

/* ---- serving with a handler ---- */

/*
 * A handler gets one message, which it borrows. Its `identity` says who sent it, and its `peer`
 * names the connection on @socket. The handler may suspend.
 * @out_reply: begins empty. The handler stores its answer there, as skein_bytes_copy and
 * skein_node_request do, and the library sends and releases it.
 * **Returns** 0, or a negative code for an error reply, whose text is @out_reply or else the
 * code's. The client reads the code with skein_msg_error.
 */
typedef int skein_msg_handler(struct skein_msg_socket *socket, const struct skein_msg *request,
                              struct skein_bytes *out_reply, void *arg);

/*
 * skein_msg_serve - receive from @socket, and run @handler for each message in a fiber of its own,
 * with a large stack, a span and the message's deadline. While `request_count_max` handlers run, or
 * their messages fill `recv_bytes_max`, further messages wait in the socket. REP, RESPONDENT and
 * ROUTER answer each message once, and the other patterns discard the answer.
 *
 * To stop gracefully, call skein_msg_leave. Cancelling the caller or closing the socket cancels the
 * handlers. In every case they have all returned when this call does.
 * **Returns** 0 after skein_msg_leave; -SKEIN_ECANCELED; -SKEIN_ECLOSED; -EOPNOTSUPP for a socket
 * that receives only replies or nothing, and for a `raw` one.
 */
int skein_msg_serve(struct skein_msg_socket *socket, skein_msg_handler *handler,
                    void *arg) SKEIN_MUST_CHECK;

/* ---- subscriptions ---- */

/*
 * skein_msg_subscribe - receive the topics that match @filter, from present and future peers.
 * Topics are tokens separated by dots. In a filter, "*" matches one token and a final ">" matches
 * one or more; the empty filter matches everything. With prefix_topics, and for SP and ZMTP peers
 * if it has no wildcard, a filter matches the topics that start with it. Subscriptions are counted,
 * so each needs its own skein_msg_unsubscribe. Does not suspend.
 *
 * A filter has at most 32 wildcards.
 *
 * **Returns** 0; -SKEIN_EINVALID if ">" is not last or the filter is too long.
 */
int skein_msg_subscribe(struct skein_msg_socket *socket, const void *filter,
                        size_t filter_bytes) SKEIN_MUST_CHECK;

/* skein_msg_unsubscribe - undo skein_msg_subscribe. Messages that are on their way still arrive.
 * Does not suspend. **Returns** 0; -SKEIN_ENOTFOUND if there is no such subscription. */
int skein_msg_unsubscribe(struct skein_msg_socket *socket, const void *filter, size_t filter_bytes);

/*
 * skein_msg_wait_subscribed - wait until a SUB has a peer and its subscriptions are in effect at
 * every connected Skein publisher, also behind proxies, so that nothing published afterwards is
 * missed. Other publishers do not acknowledge; for them it waits until the subscriptions were sent.
 * A publisher of msg-rs is known only by its first message, or by the option no_extensions.
 * **Returns** 0. If a publisher has refused a subscription since the last call: -EACCES from its
 * function authorize, or -SKEIN_ETOOBIG at one of its limits, which skein_msg_last_error names.
 */
int skein_msg_wait_subscribed(struct skein_msg_socket *socket,
                              uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_msg_wait_subscribers - wait until @count peers of a PUB would receive a message with this
 * topic. **Returns** 0. */
int skein_msg_wait_subscribers(struct skein_msg_socket *socket, const void *topic,
                               size_t topic_bytes, size_t count,
                               uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- forwarding ---- */

/*
 * skein_msg_proxy - forward messages between @front and @back in both directions, as zmq_proxy
 * does. The usual pairs are ROUTER and DEALER (requests), XSUB and XPUB (publications), and PULL
 * and PUSH (jobs). Peers of all dialects can be mixed. A ROUTER and its partner are treated as
 * `raw`. @capture, which may be NULL, gets a copy of each message. Nothing else may receive from
 * the two sockets meanwhile. A message that cannot be forwarded is counted as a drop by the socket
 * that should have sent it. Runs in a fiber, until @deadline_ns, cancellation, or the closing of
 * one of the sockets. After the deadline, a call with the same sockets continues without loss.
 *
 * If a proxy misses something, it flags the next message of every subscriber, so gap_count may
 * include other topics.
 *
 * **Returns** -SKEIN_ETIMEDOUT, -SKEIN_ECANCELED or -SKEIN_ECLOSED accordingly; -SKEIN_EEOF once a
 * PULL has left its pool (skein_msg_leave) and everything is forwarded; -SKEIN_EINVALID if
 * a socket is a REQ, REP, SURVEYOR or RESPONDENT, if nothing could flow, or if @capture cannot send
 * or is a ROUTER; an error of skein_spawn.
 */
int skein_msg_proxy(struct skein_msg_socket *front, struct skein_msg_socket *back,
                    struct skein_msg_socket *capture, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- statistics ---- */

enum skein_msg_drop {
    /* Counted by the sender. */
    SKEIN_MSG_DROP_OLDEST,
    SKEIN_MSG_DROP_NEWEST,
    SKEIN_MSG_DROP_REPLACED,     /* by a later message; also by a receiver that conflates */
    SKEIN_MSG_DROP_DISCONNECTED, /* queued for a connection that ended, and not passed on */
    SKEIN_MSG_DROP_LOST,         /* written, but the peer reported later that it never arrived */
    SKEIN_MSG_DROP_CLOSED,       /* still queued when skein_msg_close gave up */
    /* Counted by the side that refuses. */
    SKEIN_MSG_DROP_DENIED, /* by the function authorize */
    /* Counted by the receiver. */
    SKEIN_MSG_DROP_MALFORMED, /* bad compression, or a bad envelope */
    SKEIN_MSG_DROP_TOO_BIG,   /* above message_bytes_max */
    SKEIN_MSG_DROP_LATE,      /* a reply that nothing awaits, or a message past its deadline */
    SKEIN_MSG_DROP_DUPLICATE, /* a resent request that had arrived before */
    SKEIN_MSG_DROP_FILTERED,  /* from an SP or ZMTP publisher, and not subscribed to */
    SKEIN_MSG_DROP_COUNT
};

/* The length of an array by reason, which leaves space for the reasons of later releases. */
#define SKEIN_MSG_DROP_COUNT_MAX 24

/*
 * Counters of one peer or of a whole socket. A message counts as sent once for each addressee, even
 * if it is dropped at once. When the queues are empty, the sent messages equal those received, plus
 * the drops of both sides, plus at most the socket's unconfirmed_count. A message that a worker
 * skips after its deadline counts both as received and as dropped.
 */
struct skein_msg_traffic {
    uint64_t sent_count, sent_bytes; /* bytes as written, with framing */
    uint64_t received_count, received_bytes;
    uint64_t send_queue_bytes, recv_queue_bytes;
    uint64_t drop_counts[SKEIN_MSG_DROP_COUNT_MAX]; /* by enum skein_msg_drop */
    uint64_t gap_count; /* SUB: messages that publishers reported as dropped */
    uint64_t reserved[4];
};

/* REQ and SURVEYOR: from sending to the reply. SUB, in the msg dialect: from publishing to arrival,
 * which needs synchronized clocks. */
struct skein_msg_latency {
    uint64_t count, p50_ns, p99_ns, p999_ns, max_ns;
    uint64_t reserved[2];
};

struct skein_msg_stats {
    struct skein_msg_traffic traffic;
    struct skein_msg_latency latency;
    /* Written to a connection that then broke, so they may or may not have arrived. When the same
     * two Skein sockets reconnect they work out which messages arrived: the count falls, and
     * DROP_LOST rises. */
    uint64_t unconfirmed_count;
    uint64_t unmatched_count; /* PUB, BUS and SURVEYOR: messages that had no addressee */
    uint64_t request_count;   /* outstanding now */
    uint64_t timeout_count, resend_count;
    uint64_t peer_count, handshake_count; /* now */
    uint64_t connect_count;               /* connections that became peers */
    uint64_t reconnect_count;             /* those that were not a dialer's first */
    uint64_t dial_failure_count;
    uint64_t handshake_failure_count; /* timed out, refused, or of an unsuitable pattern */
    uint64_t refused_count;        /* connections refused at a limit, in a shortage, or by PAIR */
    uint64_t protocol_error_count; /* connections ended by a malformed or oversized frame */
    uint64_t heartbeat_failure_count;
    uint64_t denied_count; /* PUB: subscriptions refused by authorize or at a limit */
    uint64_t reserved[8];
};

struct skein_msg_peer_info {
    uint64_t peer;
    int endpoint;
    enum skein_msg_dialect dialect;
    bool extended; /* a Skein peer that agreed to the extensions */
    const char *address;
    const struct skein_identity *identity;
    struct skein_msg_traffic traffic;
    struct skein_msg_latency latency;
    uint64_t tcp_rtt_ns, tcp_retransmit_count; /* sampled once a second while there is traffic */
    struct skein_bytes routing_id;             /* empty if the peer has none */
    uint64_t reserved[8];
};

struct skein_msg_close_report {
    uint64_t unsent_count;        /* queued messages, and requests that never had a peer */
    uint64_t unconfirmed_count;   /* written, but not confirmed in time */
    uint64_t unread_count;        /* received, but never taken by the application */
    struct skein_msg_stats stats; /* the final values */
    uint64_t reserved[4];
};

/* skein_msg_stats_read - read a socket's statistics. The shard's metrics registry has the same
 * values as skein_msg_*. Does not suspend. */
void skein_msg_stats_read(struct skein_msg_socket *socket, struct skein_msg_stats *out_stats);

/* skein_msg_peers_visit - call @visit for each connected peer. It must not suspend or call the
 * socket, and @info is valid only during the call. */
void skein_msg_peers_visit(struct skein_msg_socket *socket,
                           void (*visit)(void *arg, const struct skein_msg_peer_info *info),
                           void *arg);

/* skein_msg_pattern_name - static lower-case names: "req", "sp", "oldest" and so on. */
const char *skein_msg_pattern_name(enum skein_msg_pattern pattern);
const char *skein_msg_dialect_name(enum skein_msg_dialect dialect);
const char *skein_msg_drop_name(enum skein_msg_drop reason);

#ifdef __cplusplus
}
#endif

#endif
