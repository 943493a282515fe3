/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_LISTENER_H
#define SKEIN_LISTENER_H

#include <stdbool.h>
#include <stdint.h>

#include "skein/error.h"
#include "skein/net.h"
#include "skein/runtime.h"
#include "skein/stream.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * A TCP listener that serves connections on every shard.
 *
 * Each shard listens with SO_REUSEPORT, so the kernel picks a shard by hashing the addresses. That
 * hash ignores load, and a few clients can all land on one shard. A shard therefore passes a new
 * connection to the least loaded shard if its own count of live connections exceeds that shard's by
 * more than 1 plus a sixteenth. An even load is never moved.
 *
 * Each connection is served in its own fiber. When serve returns, the handle is closed.
 */

struct skein_listener;

struct skein_listener_options {
    struct skein_endpoint endpoint;            /* TCP only; port 0 picks a free port */
    const struct skein_socket_option *options; /* besides REUSEPORT; borrowed for the call */
    int option_count;
    int backlog;             /* per shard; 0 means 128 */
    uint32_t live_count_max; /* per shard; more wait in the backlog; 0 means 10000 */
    bool share;              /* let other processes share the port, for a rolling restart */
    bool keep;               /* never move a connection to another shard */
    /* Runs in a fiber of the serving shard, which is cancelled when the listener stops. */
    void (*serve)(void *arg, int handle, const struct skein_addr *peer);
    void *arg;
    enum skein_stack_class stack;
    const char *name; /* the metrics label; borrowed; NULL means the address */
    /* Set this instead of `serve` to get each connection as a stream. The function owns the stream,
     * so it may wrap it (in TLS, say), and must close it. */
    void (*serve_stream)(void *arg, struct skein_stream *stream, const struct skein_addr *peer);
    uint64_t reserved[8];
};

#define SKEIN_LISTENER_OPTIONS_INIT SKEIN_ZEROED

/*
 * skein_listener_start_why - start listening on every shard. Runs in a fiber of a runtime and
 * suspends.
 * @out_why: NULL, or receives the cause of an error and its fix.
 * **Returns** 0; an error of skein_net_listen (without `share`, -EADDRINUSE even if the port's
 * owner would share it); -SKEIN_EINVALID for a Unix path or more than 15 options; -SKEIN_EAGAIN or
 * -ENOMEM if no fiber can be spawned.
 */
int skein_listener_start_why(struct skein_listener **out_listener,
                             const struct skein_listener_options *options,
                             char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* skein_listener_port - get the port that the listener is bound to. */
uint16_t skein_listener_port(const struct skein_listener *listener);

struct skein_listener_stats {
    uint64_t accepted_count; /* accepted on this shard */
    uint64_t given_count;    /* of these, passed to another shard */
    uint64_t served_count;   /* served on this shard, including live ones */
    uint64_t live_count;     /* being served on this shard now */
    uint64_t refused_count;  /* closed unserved, for lack of a fiber or of memory */
    uint64_t pause_count;    /* see skein_acceptor */
    uint64_t reserved[8];
};

/*
 * skein_listener_stats_read - fill @out_stats with one element per shard. Suspends.
 * **Returns** 0, or an error of skein_call_all.
 */
int skein_listener_stats_read(struct skein_listener *listener,
                              struct skein_listener_stats *out_stats) SKEIN_MUST_CHECK;

/*
 * skein_listener_imbalance - compute by how many percent the busiest shard exceeds an even share.
 * It is 0 for an even load or no connections, and 100 if one of two shards served everything.
 */
uint32_t skein_listener_imbalance(const struct skein_listener_stats *stats, unsigned shard_count);

/*
 * skein_listener_stop - stop accepting, then cancel and join the serving fibers. Connections that
 * are moving between shards arrive first. Call it on the shard that started the listener. It
 * suspends and ignores cancellation. @listener may be NULL.
 */
void skein_listener_stop(struct skein_listener *listener);

#ifdef __cplusplus
}
#endif

#endif
