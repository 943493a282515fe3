/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_REDIS_H
#define SKEIN_REDIS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "skein/error.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * A client for Redis, Redis Cluster and Skein, which the fibers of one shard share.
 *
 *     rc = skein_redis_open(&redis, "redis://localhost:6379", NULL, why, deadline_ns);
 *     struct skein_redis_reply reply;
 *     rc = skein_redis_command(redis, &reply, deadline_ns, "GET", key, NULL);
 *     if (rc < 0)
 *         fprintf(stderr, "%s\n", reply.data);
 *     skein_redis_reply_deinit(&reply);
 *     skein_redis_close(redis);
 *
 * Commands that fibers issue in the same turn leave in one write on one connection (automatic
 * pipelining). A blocking command such as BLPOP gets a connection of its own. The client
 * reconnects, finds the primary among the hosts of the URL, and follows a cluster's redirects.
 *
 * It repeats a command only when that is safe: if the command was never sent, was refused with an
 * error such as LOADING, or only reads. Against Skein, single writes run in a session, so they are
 * repeated too and applied exactly once.
 *
 * Every function runs in a fiber and suspends, unless it says otherwise. Each @out_reply may be
 * NULL. Otherwise it is always filled in and needs skein_redis_reply_deinit; after a failure it is
 * an error with a message. The codes are:
 * - -SKEIN_EREFUSED: the server replied with an error.
 * - -SKEIN_EUNKNOWN: a write was sent, and may or may not be applied; or WAIT has found that
 * earlier writes may be lost.
 * - -SKEIN_ECLOSED: a blocking XREAD from the ID $ was interrupted, and is not repeated.
 * - -SKEIN_EREPEATED: a write was applied once, but Skein no longer has its reply.
 * - -SKEIN_ETIMEDOUT: the deadline or retry_ns passed, and nothing was or will be written.
 * - -SKEIN_ECANCELED: the fiber was cancelled; a write may still be applied.
 * - -SKEIN_EIDENTITY: the password or a certificate was refused.
 * - -SKEIN_EINVALID: the command is empty, would change a shared connection's state, or would cover
 *   only one node of a cluster.
 * - -SKEIN_ETOOBIG: the command exceeds queue_bytes_max, or a read's reply exceeds reply_bytes_max.
 * - -SKEIN_EPROTO, -SKEIN_ENOMEM.
 *
 * A command that the client does not know counts as a write. After SCRIPT LOAD, the client sends
 * the script to any server that lacks it, but only for a single EVALSHA, so use EVAL in pipelines
 * and transactions. A blocking command whose reply is later than its own timeout by silence_ns ends
 * once the server also fails to answer a new connection. A reply may be nested 32 levels deep.
 *
 * A URL with a single host may name a replica, which refuses PUBLISH. In a cluster, DBSIZE, KEYS,
 * RANDOMKEY, FLUSHDB, FLUSHALL, SCRIPT FLUSH and the commands that change functions cover every
 * primary, and need the right to run CLUSTER SLOTS. They are refused in a transaction. INFO and
 * keyspace notifications concern only one node. With TLS, the certificate of a node that is
 * announced by its address may have the URL's name instead.
 */

struct skein_dns;
struct skein_redis;
struct skein_redis_subscriber;
struct skein_redis_watch;
struct skein_tls;

/* ---- replies ---- */

enum skein_redis_type {
    SKEIN_REDIS_NULL,
    SKEIN_REDIS_STRING, /* simple, bulk and verbatim strings, and big numbers */
    SKEIN_REDIS_ERROR,
    SKEIN_REDIS_INTEGER,
    SKEIN_REDIS_ARRAY,
    /* RESP3 only */
    SKEIN_REDIS_DOUBLE,
    SKEIN_REDIS_BOOLEAN,
    SKEIN_REDIS_MAP, /* keys and values alternate in `elements` */
    SKEIN_REDIS_SET,
    SKEIN_REDIS_PUSH
};

struct skein_redis_reply {
    enum skein_redis_type type;
    int64_t integer;  /* INTEGER and BOOLEAN */
    double real;      /* DOUBLE */
    const char *data; /* STRING, ERROR and DOUBLE, followed by a NUL; otherwise "" */
    size_t bytes;
    const struct skein_redis_reply *elements;
    size_t count;
    void *owned; /* internal */
};

/* skein_redis_reply_deinit - free a reply with all its elements. Does not suspend. */
void skein_redis_reply_deinit(struct skein_redis_reply *reply);

/* ---- clients ---- */

struct skein_redis_options {
    unsigned protocol; /* 2 or 3 */
    bool sessions;     /* use Skein's sessions; the first write finds out if the server has them */
    struct skein_tls *tls; /* for rediss://; retained; NULL: made from the URL's parameters */
    struct skein_dns *dns; /* borrowed; NULL: the client opens its own when it needs one */
    uint64_t connect_ns;   /* for one attempt, with its handshake */
    /* drop a connection that owes a reply and sends nothing for this long */
    uint64_t silence_ns;
    uint64_t retry_ns;      /* start no new attempt after this long, whatever the deadline */
    size_t queue_bytes_max; /* of a connection's unanswered commands; further callers wait */
    size_t reply_bytes_max; /* of one reply in memory */
    uint64_t reserved[8];
};

#define SKEIN_REDIS_OPTIONS_INIT                                                                 \
    {                                                                                            \
        2, true, NULL, NULL, 3000000000ull, 10000000000ull, 60000000000ull, 67108864, 536870912, \
            SKEIN_ZEROED,                                                                        \
    }

/*
 * skein_redis_open - connect to the first primary of @url that answers. If only a replica does, the
 * client opens too, and its calls wait for a primary. @options and @out_why may be NULL.
 *
 *     redis://user:password@host:6379,host:6380/0
 *     rediss://host?cacert=ca.pem&cert=client.pem&key=client.key
 *     redis+unix:///run/redis.sock?db=1
 *
 * **Returns** 0; -SKEIN_EINVALID for a malformed URL or option; -SKEIN_EIDENTITY; -SKEIN_EREFUSED
 * if the server lacks that protocol or database; or the last host's error, such as -ECONNREFUSED.
 */
int skein_redis_open(struct skein_redis **out_redis, const char *url,
                     const struct skein_redis_options *options, char out_why[SKEIN_WHY_BYTES_MAX],
                     uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_redis_close - free a client that has no call, watch or subscriber left, or NULL. */
void skein_redis_close(struct skein_redis *redis);

struct skein_redis_stats {
    uint64_t command_count;
    uint64_t write_count; /* to sockets; far fewer than commands when pipelining works */
    uint64_t connect_count;
    uint64_t retry_count;
    uint64_t redirect_count;
    uint64_t reserved[8];
};

/* skein_redis_stats_read - get the client's totals. Does not suspend. */
void skein_redis_stats_read(const struct skein_redis *redis, struct skein_redis_stats *out_stats);

/* ---- commands ---- */

struct skein_redis_arg {
    const void *data;
    size_t bytes;
};

/* skein_redis_text - make an argument that borrows a string. */
static inline struct skein_redis_arg
skein_redis_text(const char *text)
{
    struct skein_redis_arg arg = {text, strlen(text)};
    return arg;
}

/* skein_redis_call - run one command, whose arguments may be any bytes. **Returns** 0. */
int skein_redis_call(struct skein_redis *redis, const struct skein_redis_arg *argv, size_t argc,
                     struct skein_redis_reply *out_reply, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_redis_command - like skein_redis_call, with up to 32 strings that end with NULL. */
int skein_redis_command(struct skein_redis *redis, struct skein_redis_reply *out_reply,
                        uint64_t deadline_ns, ...) SKEIN_MUST_CHECK __attribute__((sentinel));

struct skein_redis_step {
    const struct skein_redis_arg *argv;
    size_t argc;
};

/*
 * skein_redis_pipeline - send @count commands at once, and store a reply for each in @out_replies.
 * They are not atomic, and use no session. Only redirects are followed; nothing else is repeated.
 * **Returns** 0, or the code of the first command that failed, which may also be -SKEIN_ECLOSED or
 * an error of connecting.
 */
int skein_redis_pipeline(struct skein_redis *redis, const struct skein_redis_step *steps,
                         size_t count, struct skein_redis_reply *out_replies,
                         uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- transactions ---- */

/*
 * skein_redis_watch_open - WATCH @count keys on a connection of their own. Read them through the
 * client as usual, then pass the watch to skein_redis_exec or skein_redis_watch_close.
 * **Returns** 0.
 */
int skein_redis_watch_open(struct skein_redis *redis, const struct skein_redis_arg *keys,
                           size_t count, struct skein_redis_watch **out_watch,
                           struct skein_redis_reply *out_reply,
                           uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_redis_watch_close - give up a watch. @watch may be NULL. */
void skein_redis_watch_close(struct skein_redis_watch *watch);

/*
 * skein_redis_exec - run @count commands between MULTI and EXEC. The reply is an array with each
 * command's reply, which may be an error. @watch may be NULL, and is always consumed. A transaction
 * uses no session, so one whose reply is lost fails with -SKEIN_EUNKNOWN.
 * **Returns** 0; -SKEIN_EBUSY if nothing ran because a watched key changed or the watch was lost.
 */
int skein_redis_exec(struct skein_redis *redis, struct skein_redis_watch *watch,
                     const struct skein_redis_step *steps, size_t count,
                     struct skein_redis_reply *out_reply, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * ---- publish and subscribe ----
 *
 * A subscriber has its own connection, and one fiber uses it at a time. To publish, run PUBLISH.
 */

enum skein_redis_subscription {
    SKEIN_REDIS_CHANNEL, /* SUBSCRIBE */
    SKEIN_REDIS_PATTERN  /* PSUBSCRIBE */
};

/* The strings end with a NUL, and are borrowed until the next call on the subscriber. */
struct skein_redis_message {
    /* This marks a gap instead of a message: the connection was lost and every subscription is
     * renewed. What was published in between is gone. */
    bool gap;
    const char *channel;
    const char *pattern; /* the pattern that matched, or NULL */
    const char *data;
    size_t bytes;
    uint64_t reserved[4];
};

/* skein_redis_subscriber_open - create a subscriber without connecting. Does not suspend. */
struct skein_redis_subscriber *skein_redis_subscriber_open(struct skein_redis *redis);

/* skein_redis_subscriber_close - free a subscriber. @subscriber may be NULL. */
void skein_redis_subscriber_close(struct skein_redis_subscriber *subscriber);

/*
 * skein_redis_subscribe, skein_redis_unsubscribe - add or remove a subscription, and wait for the
 * server to confirm it. Messages that arrive meanwhile are kept, up to queue_bytes_max; beyond
 * that, they are dropped and a gap is reported. **Returns** 0.
 */
int skein_redis_subscribe(struct skein_redis_subscriber *subscriber,
                          enum skein_redis_subscription kind, const char *name,
                          uint64_t deadline_ns) SKEIN_MUST_CHECK;
int skein_redis_unsubscribe(struct skein_redis_subscriber *subscriber,
                            enum skein_redis_subscription kind, const char *name,
                            uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_redis_receive - wait for the next message, reconnecting as needed until the deadline. A
 * timeout loses nothing. **Returns** 0.
 */
int skein_redis_receive(struct skein_redis_subscriber *subscriber,
                        struct skein_redis_message *out_message,
                        uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_redis_subscriber_why - describe the subscriber's latest failure. Does not suspend. */
const char *skein_redis_subscriber_why(const struct skein_redis_subscriber *subscriber);

#ifdef __cplusplus
}
#endif

#endif
