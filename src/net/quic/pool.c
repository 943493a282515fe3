/* SPDX-License-Identifier: Apache-2.0 */
/* A pool that shares one connection among all streams to a peer. QUIC's own keep-alive and idle
 * timeout are its health check, with shorter times than the endpoint's. */
#include <stdio.h>

#include "base/options.h"
#include "base/usage.h"
#include "core/failure.h"
#include "core/fiber/fiber.h"
#include "net/dialer.h"
#include "net/quic/internal.h"

#define HEALTH_MISS_COUNT 3
#define HEALTH_INTERVAL_NS_MAX (3600 * SECOND_NS)
/* How long the newer of two attempts runs before it may be replaced. */
#define RESTART_NS (2 * SECOND_NS)

/* Compared as bytes. */
struct pool_key {
    char protocol[QUIC_PROTOCOL_BYTES];
    struct skein_public_key key;
    uint8_t ip[16];
    uint16_t port;
    char name[TLS_NAME_BYTES];
};

/*
 * An attempt to connect (net/dialer.h), with a copy of its peer. It frees itself.
 *
 * Nothing like TCP's reset tells a handshake that its peer has restarted or moved. So once the
 * caller that began an attempt has left, the next one begins a second attempt beside it.
 */
struct dial {
    struct net_attempt attempt;
    struct skein_quic *quic;
    struct entry *entry; /* NULL once the result is not wanted */
    bool is_abandoned;
    uint64_t idle_timeout_ns;
    struct skein_quic_peer peer;
    struct skein_public_key key;
    char *name;
    struct skein_addr addrs[SKEIN_QUIC_ADDR_COUNT_MAX];
    char protocol[QUIC_PROTOCOL_BYTES];
    struct skein_quic_conn *conn;
    struct skein_tls_error error;
};

struct entry {
    struct skein_list link; /* most recently used first */
    struct pool_key key;
    struct skein_quic_conn *conn; /* NULL while dialing, and after a failure */
    unsigned user_count;          /* calls in progress */
    struct dial *newer, *older;   /* `newer` is set while any attempt runs */
    uint64_t dial_count;
    int dial_result; /* negative once dialing has failed */
    struct skein_tls_error dial_error;
    struct skein_waitq changed;
};

struct skein_quic_pool {
    uint64_t magic; /* base/usage.h */
    struct skein_quic *quic;
    struct skein_quic_pool_options options;
    struct skein_list entries;
    size_t entry_count;
    struct skein_timer sweeper;
    struct skein_group *group; /* the home group of the attempts */
};

static void
drop_dial(struct dial **dial)
{
    if (!*dial)
        return;
    (*dial)->entry = NULL;
    net_attempt_cancel(&(*dial)->attempt);
    *dial = NULL;
}

/* An entry that calls still use leaves the list now, and is freed by the last of them. */
static void
retire(struct skein_quic_pool *pool, struct entry *entry)
{
    pool->entry_count -= list_is_linked(&entry->link);
    list_remove(&entry->link);
    if (entry->user_count > 0)
        return;
    drop_dial(&entry->newer);
    drop_dial(&entry->older);
    skein_quic_conn_close(entry->conn);
    mem_free(entry);
}

static bool
is_dead(const struct entry *entry)
{
    return !entry->newer && (!entry->conn || entry->conn->error);
}

static bool
is_unused(const struct entry *entry)
{
    bool has_streams = entry->conn && entry->conn->held_stream_count > 0;
    return is_dead(entry) || (entry->user_count == 0 && !has_streams);
}

static void
sweep(void *arg)
{
    struct skein_quic_pool *pool = arg;
    uint64_t now_ns = skein_now_ns();
    list_for_each_safe (link, &pool->entries) {
        struct entry *entry = LIST_ENTRY(link, struct entry, link);
        if (is_dead(entry) || (entry->conn && is_unused(entry) &&
                               now_ns - entry->conn->last_used_ns >= pool->options.idle_ns))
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
    pool->group = fiber_current_group();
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
    skein_waitq_init(&entry->changed);
    list_push_front(&pool->entries, &entry->link);
    pool->entry_count++;
    if (!skein_timer_is_armed(&pool->sweeper))
        skein_timer_arm(&pool->sweeper, 0);
    return entry;
}

static int
connect_dial(struct net_attempt *attempt, uint64_t deadline_ns)
{
    struct dial *dial = BASE_CONTAINER_OF(attempt, struct dial, attempt);
    /* The default keep-alive is a third of the idle timeout, and heeds a peer's shorter one. */
    const struct quic_dial how = {
        .peer = &dial->peer, .protocol = dial->protocol, .idle_timeout_ns = dial->idle_timeout_ns};
    if (!dial->entry)
        return -SKEIN_ECANCELED;
    return quic_dial(dial->quic, &how, &dial->conn, &dial->error, deadline_ns);
}

/* The failure of the older attempt decides nothing, because its peer or address may be gone. */
static void
settle_dial(struct net_attempt *attempt)
{
    struct dial *dial = BASE_CONTAINER_OF(attempt, struct dial, attempt);
    struct entry *entry = dial->entry;
    if (!entry) {
        skein_quic_conn_close(dial->conn);
    } else if (attempt->result < 0 && dial == entry->older) {
        entry->older = NULL;
    } else {
        entry->conn = dial->conn;
        entry->dial_result = attempt->result;
        entry->dial_error = dial->error;
        if (entry->conn)
            entry->conn->last_used_ns = skein_now_ns();
        drop_dial(&entry->newer);
        drop_dial(&entry->older);
        skein_wake_all(&entry->changed);
    }
    quic_unref(dial->quic);
    mem_free(dial->name);
    mem_free(dial);
}

/* The endpoint's handshake timeout ends the attempt. It runs in the shard's scope, so that closing
 * the pool need not wait for it. */
static int
begin_dial(struct skein_quic_pool *pool, struct entry *entry, const struct skein_quic_peer *peer)
{
    static const struct net_attempt_kind kind = {"quic-dial", SKEIN_STACK_LARGE, connect_dial,
                                                 settle_dial};
    struct dial *dial = mem_zalloc(sizeof(*dial));
    int rc =
        net_attempt_begin(&dial->attempt, &kind, skein_shard_scope(), pool->group, SKEIN_NEVER);
    if (rc < 0) {
        mem_free(dial);
        return rc;
    }
    dial->quic = pool->quic;
    dial->quic->ref_count++;
    dial->entry = entry;
    dial->idle_timeout_ns = HEALTH_MISS_COUNT * pool->options.health_interval_ns;
    dial->key = entry->key.key;
    dial->name = peer->name ? mem_strdup(peer->name) : NULL;
    memcpy(dial->protocol, entry->key.protocol, sizeof(dial->protocol));
    /* quic_dial refuses a peer that has more addresses. */
    for (size_t i = 0; i < MIN(peer->addr_count, BASE_COUNT_OF(dial->addrs)); i++)
        dial->addrs[i] = peer->addrs[i];
    dial->peer = (struct skein_quic_peer){peer->key ? &dial->key : NULL, dial->name, dial->addrs,
                                          peer->addr_count};
    if (entry->older)
        drop_dial(&entry->newer);
    else
        entry->older = entry->newer;
    entry->newer = dial;
    entry->dial_count++;
    return 0;
}

static bool
needs_dial(const struct entry *entry, const struct skein_quic_peer *peer)
{
    const struct dial *dial = entry->newer;
    if (!dial || !dial->is_abandoned)
        return !dial;
    if (!entry->older || skein_now_ns() - dial->attempt.begun_ns >= RESTART_NS ||
        dial->peer.addr_count != peer->addr_count)
        return true;
    for (size_t i = 0; i < MIN(peer->addr_count, BASE_COUNT_OF(dial->addrs)); i++)
        if (!quic_addr_equal(&dial->addrs[i], &peer->addrs[i]))
            return true;
    return false;
}

static int
await_conn(struct skein_quic_pool *pool, struct entry *entry, const struct skein_quic_peer *peer,
           struct skein_tls_error *out_error, uint64_t deadline_ns)
{
    uint64_t own_number = 0; /* of the attempt that this call has begun */
    int rc = 0;
    while (rc == 0 && !entry->conn && entry->dial_result == 0) {
        if (needs_dial(entry, peer) && (rc = begin_dial(pool, entry, peer)) == 0)
            own_number = entry->dial_count;
        if (rc == 0 || entry->newer)
            rc = skein_wait(&entry->changed, deadline_ns);
    }
    if (entry->dial_result < 0)
        *out_error = entry->dial_error;
    if (entry->conn || entry->dial_result < 0)
        return entry->dial_result;
    if (entry->newer && own_number == entry->dial_count) {
        entry->newer->is_abandoned = true;
        skein_wake_all(&entry->changed);
    }
    if (rc == -SKEIN_ETIMEDOUT) {
        out_error->failure = SKEIN_TLS_TIMEOUT;
        snprintf(out_error->text, sizeof(out_error->text), "%s", QUIC_SILENCE_TEXT);
    }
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
    struct entry *entry = NULL;
    int rc = -SKEIN_EINVALID;
    if (quic_protocol_is_valid(protocol)) {
        entry = find_live(pool, &key);
        entry = entry ? entry : add(pool, &key);
        rc = -SKEIN_EBUSY;
    }
    if (entry) {
        entry->user_count++;
        rc = await_conn(pool, entry, peer, &error, deadline_ns);
        if (rc == 0)
            rc = skein_quic_stream_open(entry->conn, out_stream, deadline_ns);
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
