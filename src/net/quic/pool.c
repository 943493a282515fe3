/* SPDX-License-Identifier: Apache-2.0 */
/* A pool that shares one connection among all streams to a peer. QUIC's own keep-alive and idle
 * timeout are its health check, with shorter times than the endpoint's. */
#include <stdio.h>

#include "base/options.h"
#include "base/usage.h"
#include "core/failure.h"
#include "net/quic/internal.h"

#define HEALTH_MISS_COUNT 3
#define HEALTH_INTERVAL_NS_MAX (3600 * SECOND_NS)

/* Compared as bytes. */
struct pool_key {
    char protocol[QUIC_PROTOCOL_BYTES];
    struct skein_public_key key;
    uint8_t ip[16];
    uint16_t port;
    char name[TLS_NAME_BYTES];
};

struct entry {
    struct skein_list link; /* most recently used first */
    struct pool_key key;
    /* NULL while dialing, and after a failure. If the dialing fiber has given up, this may be a
     * handshake that goes on. Otherwise a peer whose handshake takes longer than any one caller
     * waits could never be reached. */
    struct skein_quic_conn *conn;
    unsigned user_count; /* calls in progress */
    bool dialing;
    int dial_result;
    struct skein_tls_error dial_error;
    struct skein_waitq dialed;
};

struct skein_quic_pool {
    uint64_t magic; /* base/usage.h */
    struct skein_quic *quic;
    struct skein_quic_pool_options options;
    struct skein_list entries;
    size_t entry_count;
    struct skein_timer sweeper;
};

/* An entry that calls still use leaves the list now, and is freed by the last of them. */
static void
retire(struct skein_quic_pool *pool, struct entry *entry)
{
    pool->entry_count -= list_is_linked(&entry->link);
    list_remove(&entry->link);
    if (entry->user_count > 0)
        return;
    skein_quic_conn_close(entry->conn);
    mem_free(entry);
}

static bool
is_dead(const struct entry *entry)
{
    return !entry->dialing && (!entry->conn || entry->conn->error);
}

static bool
is_connected(const struct entry *entry)
{
    return entry->conn && entry->conn->established;
}

static bool
is_unused(const struct entry *entry)
{
    return is_dead(entry) || (entry->user_count == 0 && entry->conn->held_stream_count == 0);
}

static void
sweep(void *arg)
{
    struct skein_quic_pool *pool = arg;
    uint64_t now_ns = skein_now_ns();
    list_for_each_safe (link, &pool->entries) {
        struct entry *entry = LIST_ENTRY(link, struct entry, link);
        if (is_dead(entry) ||
            (is_unused(entry) && now_ns - entry->conn->last_used_ns >= pool->options.idle_ns))
            retire(pool, entry);
    }
    if (pool->entry_count > 0)
        skein_timer_arm(&pool->sweeper, skein_deadline_in(MIN(pool->options.idle_ns / 4 + MS_NS,
                                                              pool->options.health_interval_ns)));
}

struct skein_quic_pool *
skein_quic_pool_open(struct skein_quic *quic, const struct skein_quic_pool_options *given)
{
    OBJECT_CHECK(quic);
    OWNER_CHECK(quic->shard);
    OPTIONS_REQUIRE(quic_pool_options, given);
    struct skein_quic_pool *pool = mem_zalloc(sizeof(*pool));
    OBJECT_OPEN(pool);
    struct skein_quic_pool_options *options = &pool->options;
    if (given)
        *options = *given;
    if (!options->idle_ns)
        options->idle_ns = 60 * SECOND_NS;
    if (!options->health_interval_ns)
        options->health_interval_ns = 5 * SECOND_NS;
    options->health_interval_ns =
        MAX(MIN(options->health_interval_ns, HEALTH_INTERVAL_NS_MAX), MS_NS);
    if (!options->connection_count_max)
        options->connection_count_max = 1024;
    pool->quic = quic;
    quic->ref_count++;
    list_init(&pool->entries);
    skein_timer_init(&pool->sweeper, sweep, pool);
    return pool;
}

void
skein_quic_pool_close(struct skein_quic_pool *pool)
{
    OBJECT_CHECK_OR_NULL(pool);
    if (!pool)
        return;
    OWNER_CHECK(pool->quic->shard);
    skein_timer_cancel(&pool->sweeper);
    list_for_each_safe (link, &pool->entries) {
        struct entry *entry = LIST_ENTRY(link, struct entry, link);
        USAGE_REQUIRE(entry->user_count == 0,
                      "fibers are still in skein_quic_pool_stream; join them first");
        retire(pool, entry);
    }
    quic_unref(pool->quic);
    OBJECT_CLOSE(pool);
    mem_free(pool);
}

static void
make_key(const struct skein_quic_peer *peer, const char *protocol, struct pool_key *out_key)
{
    memset(out_key, 0, sizeof(*out_key));
    snprintf(out_key->protocol, sizeof(out_key->protocol), "%s", protocol);
    if (peer->key) {
        out_key->key = *peer->key;
        return;
    }
    snprintf(out_key->name, sizeof(out_key->name), "%s", peer->name ? peer->name : "");
    if (peer->addr_count > 0) {
        memcpy(out_key->ip, peer->addrs[0].ip, sizeof(out_key->ip));
        out_key->port = peer->addrs[0].port;
    }
}

static struct entry *
find_live(struct skein_quic_pool *pool, const struct pool_key *key)
{
    list_for_each (link, &pool->entries) {
        struct entry *entry = LIST_ENTRY(link, struct entry, link);
        if (memcmp(&entry->key, key, sizeof(*key)) == 0 && !is_dead(entry)) {
            list_remove(link);
            list_push_front(&pool->entries, link);
            return entry;
        }
    }
    return NULL;
}

static struct entry *
add(struct skein_quic_pool *pool, const struct pool_key *key)
{
    if (pool->entry_count >= pool->options.connection_count_max) {
        struct skein_list *link = pool->entries.prev;
        while (link != &pool->entries && !is_unused(LIST_ENTRY(link, struct entry, link)))
            link = link->prev;
        if (link == &pool->entries)
            return NULL;
        retire(pool, LIST_ENTRY(link, struct entry, link));
    }
    struct entry *entry = mem_zalloc(sizeof(*entry));
    entry->key = *key;
    skein_waitq_init(&entry->dialed);
    list_push_front(&pool->entries, &entry->link);
    pool->entry_count++;
    if (!skein_timer_is_armed(&pool->sweeper))
        skein_timer_arm(&pool->sweeper, 0);
    return entry;
}

static void
dial_entry(struct skein_quic_pool *pool, struct entry *entry, const struct skein_quic_peer *peer,
           const char *protocol, uint64_t deadline_ns)
{
    struct quic_dial dial = {
        .peer = peer,
        .protocol = protocol,
        .unfinished = &entry->conn,
        .idle_timeout_ns = HEALTH_MISS_COUNT * pool->options.health_interval_ns,
        /* The default keep-alive is a third of the idle timeout, and heeds a peer's shorter one. */
    };
    entry->dialing = true;
    entry->dial_result =
        quic_dial(pool->quic, &dial, &entry->conn, &entry->dial_error, deadline_ns);
    entry->dialing = false;
    if (entry->conn)
        entry->conn->last_used_ns = skein_now_ns();
    skein_wake_all(&entry->dialed);
}

/* **Returns** -SKEIN_EAGAIN if the fiber whose dial this one shared gave up. */
static int
use_entry(struct entry *entry, bool own_dial, struct skein_stream **out_stream,
          struct skein_tls_error *out_error, uint64_t deadline_ns)
{
    while (entry->dialing) {
        int rc = skein_wait(&entry->dialed, deadline_ns);
        if (rc < 0)
            return rc;
    }
    if (is_connected(entry))
        return skein_quic_stream_open(entry->conn, out_stream, deadline_ns);
    int rc = entry->dial_result;
    skein_assert(rc < 0);
    if (!own_dial && (rc == -SKEIN_ETIMEDOUT || rc == -SKEIN_ECANCELED))
        return -SKEIN_EAGAIN;
    *out_error = entry->dial_error;
    return rc;
}

int
skein_quic_pool_stream(struct skein_quic_pool *pool, const struct skein_quic_peer *peer,
                       const char *protocol, struct skein_stream **out_stream,
                       struct skein_tls_error *out_error, uint64_t deadline_ns)
{
    OBJECT_CHECK(pool);
    OWNER_CHECK(pool->quic->shard);
    struct skein_tls_error error = {0};
    struct pool_key key;
    make_key(peer, protocol, &key);
    int rc = quic_protocol_is_valid(protocol) ? -SKEIN_EAGAIN : -SKEIN_EINVALID;
    while (rc == -SKEIN_EAGAIN) {
        struct entry *entry = find_live(pool, &key);
        bool own_dial = !entry || (!entry->dialing && !is_connected(entry));
        if (!entry && !(entry = add(pool, &key))) {
            rc = -SKEIN_EBUSY;
            break;
        }
        entry->user_count++;
        if (own_dial)
            dial_entry(pool, entry, peer, protocol, deadline_ns);
        rc = use_entry(entry, own_dial, out_stream, &error, deadline_ns);
        entry->user_count--;
        if (is_dead(entry))
            retire(pool, entry);
    }
    if (rc < 0 && error.failure == SKEIN_TLS_OK) {
        error.failure = SKEIN_TLS_TRANSPORT;
        snprintf(error.text, sizeof(error.text), "%s", skein_error_text(rc));
    }
    if (out_error)
        *out_error = error;
    return failure_of(rc, FAILURE_UPSTREAM, "opening a QUIC stream");
}
