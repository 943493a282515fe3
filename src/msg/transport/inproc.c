/* SPDX-License-Identifier: Apache-2.0 */
/* inproc://. Each shard knows its own listeners, and a dialer asks one shard after the other. */
#include "msg/transport/inproc.h"

#include <errno.h>
#include <string.h>

#include "base/mem.h"
#include "core/smp/call.h"
#include "msg/socket.h"
#include "msg/transport/builtin.h"
#include "skein/call.h"

struct listener {
    struct skein_list link;
    uint64_t hash;
    const char *name;
    struct skein_list pending; /* bounded by the number of dialers in this process */
    struct skein_waitq arrived;
};

struct pending {
    struct skein_list link;
    struct skein_stream *stream;
};

struct query {
    const char *name;
    struct msg_inproc_link *link; /* NULL: only look */
};

/* The program chooses the names itself, so the hashes need no secret seed. */
struct hash_table
msg_inproc_listeners(void)
{
    return HASH_TABLE_OF(struct listener, link, hash, 0);
}

static uint64_t
hash_of(const char *name)
{
    return hash_bytes(0, name, strlen(name));
}

/* Runs on the shard that is asked. */
static int64_t
answer(void *arg)
{
    const struct query *query = arg;
    struct msg_shard *shared = msg_shard_current();
    if (!shared)
        return -ECONNREFUSED;
    uint64_t hash = hash_of(query->name);
    struct listener *listener = NULL;
    while ((listener = hash_table_find(&shared->inproc_listeners, hash, listener))) {
        if (strcmp(listener->name, query->name) != 0)
            continue;
        if (query->link) {
            struct pending *pending = mem_zalloc(sizeof(*pending));
            pending->stream = msg_inproc_link_stream(query->link, 1);
            list_push_back(&listener->pending, &pending->link);
            skein_wake_all(&listener->arrived);
        }
        return 0;
    }
    return -ECONNREFUSED;
}

static int
ask(unsigned shard, struct query *query, uint64_t deadline_ns)
{
    return (int)(shard == skein_shard_index() ? answer(query)
                                              : call_own(shard, answer, query, deadline_ns));
}

static int
inproc_check(const struct skein_msg_place *place, char out_why[SKEIN_WHY_BYTES_MAX])
{
    return place->address[0] ? 0 : msg_explain(-SKEIN_EINVALID, out_why, "the name is empty");
}

static int
inproc_connect(const struct skein_msg_place *place, struct skein_stream **out_stream,
               char out_why[SKEIN_WHY_BYTES_MAX], uint64_t deadline_ns)
{
    for (unsigned i = 0; i < skein_shard_count() && !skein_cancelled(); i++) {
        unsigned shard = (skein_shard_index() + i) % skein_shard_count();
        struct query query = {place->address, msg_inproc_link_open(shard)};
        if (ask(shard, &query, deadline_ns) == 0) {
            *out_stream = msg_inproc_link_stream(query.link, 0);
            return 0;
        }
        msg_inproc_link_abandon(query.link);
    }
    return msg_explain(-ECONNREFUSED, out_why, "no socket of this runtime listens on the name");
}

static int
inproc_accept(void *arg, struct skein_stream **out_stream)
{
    struct listener *listener = arg;
    while (list_is_empty(&listener->pending)) {
        int rc = skein_wait(&listener->arrived, SKEIN_NEVER);
        if (rc < 0)
            return rc;
    }
    struct pending *pending = LIST_ENTRY(list_pop_front(&listener->pending), struct pending, link);
    *out_stream = pending->stream;
    mem_free(pending);
    return 0;
}

static void
inproc_close(void *arg)
{
    struct listener *listener = arg;
    hash_table_remove(&msg_shard_current()->inproc_listeners, listener);
    list_for_each_safe (link, &listener->pending) {
        struct pending *pending = LIST_ENTRY(link, struct pending, link);
        skein_stream_close(pending->stream);
        mem_free(pending);
    }
    mem_free(listener);
}

/* The name is taken here before the other shards are asked, so two shards never both get it. */
static int
inproc_listen(const struct skein_msg_place *place, void **out_listener,
              char out_address[SKEIN_MSG_URL_BYTES], char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct query query = {.name = place->address};
    if (answer(&query) == 0)
        return -EADDRINUSE;
    struct listener *listener = mem_zalloc(sizeof(*listener));
    listener->name = place->address;
    list_init(&listener->pending);
    skein_waitq_init(&listener->arrived);
    listener->hash = hash_of(listener->name);
    hash_table_add(&msg_shard_current()->inproc_listeners, listener);
    for (unsigned shard = 0; shard < skein_shard_count(); shard++) {
        if (shard != skein_shard_index() && ask(shard, &query, SKEIN_NEVER) == 0) {
            inproc_close(listener);
            return -EADDRINUSE;
        }
    }
    *out_listener = listener;
    return 0;
}

const struct skein_msg_transport msg_transport_inproc = {.scheme = "inproc",
                                                         .check = inproc_check,
                                                         .connect = inproc_connect,
                                                         .listen = inproc_listen,
                                                         .accept = inproc_accept,
                                                         .close = inproc_close};
