/* SPDX-License-Identifier: Apache-2.0 */
/* The streams of the net layer as subjects of the suite, and a stream as a user would write it. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "skein/file.h"
#include "skein/pool.h"
#include "tests/conformance/stream_suite.h"

#define PATIENCE_NS UINT64_C(30000000000)

static const struct skein_endpoint loopback = {
    .addr = {.ip = {[10] = 0xff, [11] = 0xff, [12] = 127, [15] = 1}},
};

static int
open_sockets(void *arg, struct skein_stream *out_ends[2])
{
    struct skein_endpoint endpoint;
    int listener = skein_net_listen(arg, NULL);
    if (listener < 0)
        return listener;
    int rc = skein_net_local(listener, &endpoint);
    if (rc == 0)
        rc = skein_stream_connect(&out_ends[0], &endpoint, NULL, skein_deadline_in(PATIENCE_NS));
    if (rc == 0)
        rc = skein_socket_accept(listener, NULL, skein_deadline_in(PATIENCE_NS));
    if (rc >= 0)
        out_ends[1] = skein_stream_from_socket(rc);
    skein_close(listener);
    return rc < 0 ? rc : 0;
}

static int
open_pipe(void *arg, struct skein_stream *out_ends[2])
{
    return skein_stream_pipe(out_ends, 1000);
}

/* A user's stream: it wraps another and reads at most three bytes at a time. */
struct trickle {
    struct skein_stream base;
    struct skein_stream *inner;
};

static struct skein_stream *
inner_of(struct skein_stream *stream)
{
    return ((struct trickle *)stream)->inner;
}

static ssize_t
trickle_read(struct skein_stream *stream, void *data, size_t count, uint64_t deadline_ns)
{
    return skein_stream_read(inner_of(stream), data, count < 3 ? count : 3, deadline_ns);
}

static int
trickle_writev(struct skein_stream *stream, struct iovec *iov, int iov_count, uint64_t deadline_ns)
{
    return skein_stream_writev(inner_of(stream), iov, iov_count, deadline_ns);
}

static int
trickle_shutdown(struct skein_stream *stream, uint64_t deadline_ns)
{
    return skein_stream_shutdown(inner_of(stream), deadline_ns);
}

static void
trickle_close(struct skein_stream *stream)
{
    skein_stream_close(inner_of(stream));
    free(stream);
}

static const struct skein_stream_ops trickle_ops = {.read = trickle_read,
                                                    .writev = trickle_writev,
                                                    .shutdown = trickle_shutdown,
                                                    .close = trickle_close};

static int
wrap(void *arg, struct skein_stream **stream, struct skein_target_id target, uint64_t deadline_ns)
{
    struct trickle *trickle = malloc(sizeof(*trickle));
    if (!trickle)
        return -ENOMEM;
    skein_stream_init(&trickle->base, &trickle_ops);
    trickle->inner = *stream;
    *stream = &trickle->base;
    return 0;
}

static int
open_trickle(void *arg, struct skein_stream *out_ends[2])
{
    int rc = skein_stream_pipe(out_ends, 0);
    for (size_t i = 0; i < 2 && rc == 0; i++)
        rc = wrap(NULL, &out_ends[i], (struct skein_target_id){0}, SKEIN_NEVER);
    return rc;
}

static void
pool_hands_out_streams(struct check *check)
{
    uint64_t deadline_ns = skein_deadline_in(PATIENCE_NS);
    struct skein_pool_options options = SKEIN_POOL_OPTIONS_INIT;
    options.prepare = wrap;
    options.trust_ns = 0;
    struct skein_pool *pool;
    struct skein_pool_conn conn;
    struct skein_endpoint endpoint;
    int listener = skein_net_listen(&loopback, NULL), server = -1;
    if (!CHECK(check, listener >= 0 && skein_net_local(listener, &endpoint) == 0 &&
                          skein_pool_open_why(&pool, &options, NULL) == 0))
        return;
    CHECK(check, skein_pool_add(pool, (struct skein_target_id){1}, &endpoint, 1) == 0);
    for (int round = 0; round < 2; round++) {
        char text[8];
        if (!CHECK(check, skein_pool_acquire(pool, NULL, &conn, deadline_ns) == 0))
            break;
        if (round == 0)
            server = skein_socket_accept(listener, NULL, deadline_ns);
        CHECK(check, conn.stream->ops == &trickle_ops);
        CHECK(check, skein_socket_send(server, "hello", 5, deadline_ns) == 0);
        CHECK(check, skein_stream_read_all(conn.stream, text, 5, deadline_ns) == 0);
        skein_pool_release(pool, &conn, SKEIN_OUTCOME_OK);
    }
    struct skein_pool_stats stats;
    skein_pool_stats_read(pool, &stats);
    CHECK(check, stats.connect_count == 1 && stats.reused_count == 1);
    skein_pool_close(pool);
    if (server >= 0)
        skein_close(server);
    skein_close(listener);
}

int
stream_suite_builtin(void *arg)
{
    struct skein_endpoint tcp = loopback, local = {.is_unix = true};
    snprintf(local.unix_addr.path, sizeof(local.unix_addr.path), "@skein-stream-%" PRIx64,
             skein_random());
    const struct stream_subject subjects[] = {
        {"tcp", open_sockets, &tcp, true, SKEIN_IDENTITY_NONE},
        {"unix", open_sockets, &local, true, SKEIN_IDENTITY_USER},
        {"pipe", open_pipe, NULL, false, SKEIN_IDENTITY_NONE},
        {"a user's stream", open_trickle, NULL, false, SKEIN_IDENTITY_NONE},
    };
    for (size_t i = 0; i < sizeof(subjects) / sizeof(subjects[0]); i++)
        stream_suite_run(arg, &subjects[i]);
    pool_hands_out_streams(arg);
    return 0;
}
