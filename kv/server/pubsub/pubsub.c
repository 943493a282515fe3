/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/pubsub/pubsub.h"

#include <string.h>

#include "kv/command/glob.h"
#include "kv/server/conn.h"
#include "kv/server/pubsub/feed/follower.h"
#include "kv/server/pubsub/pubsub_remote.h"
#include "obs/log.h"
#include "table/table.h"

#define TOPIC_HEAD_BYTES 6
#define CLIENT_HEAD_BYTES 10
#define ID_BYTES 8
/* The memory that a subscription takes besides its name, which is stored twice. */
#define ROW_BYTES 128
/* Seeking in the table costs about as much as trying this many patterns. */
#define SKIP_AFTER_MISS_COUNT 8
#define SKIP_PREFIX_BYTES_MAX 256

static void
topic_key(struct kv_pubsub *pubsub, enum kv_topic_kind kind, const struct kv_arg *name)
{
    pubsub->key.count = 0;
    wire_put_u8(&pubsub->key, 't');
    wire_put_u8(&pubsub->key, (uint8_t)kind);
    if (!name)
        return;
    wire_put_u32(&pubsub->key, (uint32_t)name->count);
    wire_put_raw(&pubsub->key, name->data, name->count);
}

static void
client_key(struct kv_conn *conn, enum kv_topic_kind kind, struct kv_arg name)
{
    struct wire_writer *key = &conn->server->pubsub.key;
    key->count = 0;
    wire_put_u8(key, 'c');
    wire_put_u64(key, conn->id);
    wire_put_u8(key, (uint8_t)kind);
    wire_put_raw(key, name.data, name.count);
}

/* A walk over the rows that begin with pubsub->key, which must not change meanwhile. */
struct walk {
    struct kv_pubsub *pubsub;
    struct table_cursor *cursor;
    struct bytes key, value;
};

static struct walk
walk_open(struct kv_pubsub *pubsub)
{
    struct table *table = pubsub->table;
    return (struct walk){pubsub,
                         table->ops->cursor_open(table, NULL, pubsub->key.data, pubsub->key.count)};
}

static bool
walk_next(struct walk *walk)
{
    const struct wire_writer *prefix = &walk->pubsub->key;
    return walk->pubsub->table->ops->cursor_next(walk->cursor, &walk->key, &walk->value) == 0 &&
           walk->key.count >= prefix->count &&
           memcmp(walk->key.data, prefix->data, prefix->count) == 0;
}

static void
walk_close(struct walk *walk)
{
    walk->pubsub->table->ops->cursor_close(walk->cursor);
}

static struct kv_arg
walk_topic(const struct walk *walk)
{
    return (struct kv_arg){walk->key.data + TOPIC_HEAD_BYTES,
                           walk->key.count - TOPIC_HEAD_BYTES - ID_BYTES};
}

static struct kv_conn *
walk_conn(const struct walk *walk)
{
    void *conn;
    memcpy(&conn, walk->value.data, sizeof(conn));
    return conn;
}

void
kv_pubsub_deinit(struct kv_pubsub *pubsub)
{
    skein_assert(pubsub->client_count == 0 && !pubsub->monitors);
    if (pubsub->table) {
        struct table_stats stats;
        pubsub->table->ops->stats(pubsub->table, &stats);
        skein_assert(stats.key_count == 0);
        pubsub->table->ops->close(pubsub->table);
    }
    wire_writer_deinit(&pubsub->key);
}

/* The removal must not fail, because a row that remained would point to a freed connection. */
static void
remove_row(struct kv_pubsub *pubsub)
{
    if (pubsub->table->ops->remove(pubsub->table, pubsub->key.data, pubsub->key.count) < 0)
        mem_exhausted("no memory to end a subscription");
}

static bool
is_subscribed(struct kv_conn *conn, enum kv_topic_kind kind, struct kv_arg name)
{
    struct kv_pubsub *pubsub = &conn->server->pubsub;
    struct bytes value = {0};
    if (!conn->subscriber || !conn->subscriber->counts[kind] ||
        name.count > KV_PUBSUB_NAME_BYTES_MAX)
        return false;
    client_key(conn, kind, name);
    int rc = pubsub->table->ops->get(pubsub->table, pubsub->key.data, pubsub->key.count, &value);
    bytes_unref(&value);
    return rc == 0;
}

bool
kv_pubsub_add(struct kv_conn *conn, enum kv_topic_kind kind, struct kv_arg name)
{
    struct kv_server *server = conn->server;
    struct kv_pubsub *pubsub = &server->pubsub;
    const struct wire_writer *key = &pubsub->key;
    uint64_t bytes = ROW_BYTES + 2 * name.count;
    void *pointer = conn;
    if (is_subscribed(conn, kind, name))
        return true;
    /* Subscriptions may use only half of the memory for input, so that the rest stays free for
     * commands. */
    if (server->buffers.query_bytes + bytes > kv_server_query_bytes_max(server) / 2 ||
        (!pubsub->table && table_memtable_open(&pubsub->table) < 0))
        return false;
    const struct table_ops *ops = pubsub->table->ops;
    client_key(conn, kind, name);
    if (ops->put(pubsub->table, key->data, key->count, (struct bytes){0}) < 0)
        return false;
    topic_key(pubsub, kind, &name);
    wire_put_u64(&pubsub->key, conn->id);
    if (ops->put(pubsub->table, key->data, key->count, bytes_borrow(&pointer, sizeof(pointer))) <
        0) {
        client_key(conn, kind, name);
        remove_row(pubsub);
        return false;
    }
    server->buffers.query_bytes += bytes;
    pubsub->client_count += kv_conn_subscriptions(conn) == 0;
    pubsub->counts[kind]++;
    conn->subscriber->counts[kind]++;
    kv_pubsub_announce(server, kind, name, +1);
    return true;
}

void
kv_pubsub_remove(struct kv_conn *conn, enum kv_topic_kind kind, struct kv_arg name)
{
    struct kv_pubsub *pubsub = &conn->server->pubsub;
    if (!is_subscribed(conn, kind, name))
        return;
    client_key(conn, kind, name);
    remove_row(pubsub);
    topic_key(pubsub, kind, &name);
    wire_put_u64(&pubsub->key, conn->id);
    remove_row(pubsub);
    conn->server->buffers.query_bytes -= ROW_BYTES + 2 * name.count;
    pubsub->counts[kind]--;
    conn->subscriber->counts[kind]--;
    pubsub->client_count -= kv_conn_subscriptions(conn) == 0;
    kv_pubsub_announce(conn->server, kind, name, -1);
    kv_follower_on_leave(conn->server);
}

bool
kv_pubsub_first(struct kv_conn *conn, enum kv_topic_kind kind, struct wire_writer *out_name)
{
    if (!conn->subscriber || !conn->subscriber->counts[kind])
        return false;
    client_key(conn, kind, (struct kv_arg){0});
    struct walk walk = walk_open(&conn->server->pubsub);
    bool found = walk_next(&walk);
    skein_assert(found);
    out_name->count = 0;
    wire_put_raw(out_name, walk.key.data + CLIENT_HEAD_BYTES, walk.key.count - CLIENT_HEAD_BYTES);
    walk_close(&walk);
    return true;
}

void
kv_pubsub_remove_all(struct kv_conn *conn)
{
    struct wire_writer name = {0};
    for (enum kv_topic_kind kind = 0; kind < KV_TOPIC_KINDS; kind++)
        while (kv_pubsub_first(conn, kind, &name))
            kv_pubsub_remove(conn, kind, (struct kv_arg){name.data, name.count});
    wire_writer_deinit(&name);
}

bool
kv_pubsub_is_allowed(struct kv_conn *conn)
{
    bool allowed = true;
    for (enum kv_topic_kind kind = 0; conn->subscriber && kind < KV_TOPIC_KINDS; kind++) {
        if (!conn->subscriber->counts[kind])
            continue;
        client_key(conn, kind, (struct kv_arg){0});
        struct walk walk = walk_open(&conn->server->pubsub);
        while (allowed && walk_next(&walk))
            allowed = kv_rules_allow_channel(kv_login_rules(&conn->user),
                                             (struct kv_arg){walk.key.data + CLIENT_HEAD_BYTES,
                                                             walk.key.count - CLIENT_HEAD_BYTES},
                                             kind == KV_PATTERN);
        walk_close(&walk);
    }
    return allowed;
}

/* Checks the rules for each message, because the client may have logged in as another user since it
 * subscribed, and a keyspace event also reveals its key. */
static bool
may_receive(const struct walk *walk, struct kv_arg channel)
{
    const struct kv_conn *conn = walk_conn(walk);
    const struct kv_arg *key = walk->pubsub->event_key;
    return kv_rules_allow_channel(kv_login_rules(&conn->user), channel, false) &&
           (!key || kv_conn_may_see_key(conn, *key));
}

void
kv_pubsub_each_topic(struct kv_pubsub *pubsub, enum kv_topic_kind kind, kv_topic_visit_fn *visit,
                     void *arg)
{
    struct wire_writer topic = {0};
    if (!pubsub->counts[kind])
        return;
    topic_key(pubsub, kind, NULL);
    struct walk walk = walk_open(pubsub);
    for (bool has_row = walk_next(&walk); has_row;) {
        uint32_t count = 0;
        topic.count = 0;
        wire_put_raw(&topic, walk.key.data, walk.key.count - ID_BYTES);
        skein_assert(topic.count >= TOPIC_HEAD_BYTES);
        do {
            count++;
            has_row = walk_next(&walk);
        } while (has_row && walk.key.count == topic.count + ID_BYTES &&
                 memcmp(walk.key.data, topic.data, topic.count) == 0);
        visit(arg, (struct kv_arg){topic.data + TOPIC_HEAD_BYTES, topic.count - TOPIC_HEAD_BYTES},
              count);
    }
    walk_close(&walk);
    wire_writer_deinit(&topic);
}

static uint64_t
deliver_exact(struct kv_pubsub *pubsub, enum kv_topic_kind kind, struct kv_arg channel,
              const struct kv_arg *message, struct bytes *shared)
{
    uint64_t count = 0;
    if (!pubsub->counts[kind] || channel.count > KV_PUBSUB_NAME_BYTES_MAX)
        return 0;
    topic_key(pubsub, kind, &channel);
    struct walk walk = walk_open(pubsub);
    for (; walk_next(&walk); count++) {
        if (!message || !may_receive(&walk, channel))
            continue;
        const struct kv_arg parts[] = {kv_arg_of(kind == KV_CHANNEL ? "message" : "smessage"),
                                       channel, *message};
        kv_conn_push_shared(walk_conn(&walk), parts, BASE_COUNT_OF(parts), shared);
    }
    walk_close(&walk);
    return count;
}

/*
 * The current pattern does not match @channel. If a literal byte at its start is the reason, this
 * moves the walk past the patterns of the same length that fail there too. Those are adjacent, up
 * to the next that has the channel's byte or a special one in that position.
 */
static void
skip_similar_patterns(struct walk *walk, struct kv_arg channel)
{
    static const char specials[] = "*?[\\";
    struct kv_arg pattern = walk_topic(walk);
    const uint8_t *literal = (const uint8_t *)pattern.data, *wanted = (const uint8_t *)channel.data;
    uint8_t key[TOPIC_HEAD_BYTES + SKIP_PREFIX_BYTES_MAX];
    for (size_t at = 0; at < pattern.count && at < SKIP_PREFIX_BYTES_MAX; at++) {
        if (literal[at] == UINT8_MAX || memchr(specials, literal[at], sizeof(specials) - 1))
            return;
        if (at < channel.count && literal[at] == wanted[at])
            continue;
        uint8_t next = at < channel.count && wanted[at] > literal[at] ? wanted[at] : UINT8_MAX;
        for (const char *special = specials; *special; special++)
            if ((uint8_t)*special > literal[at] && (uint8_t)*special < next)
                next = (uint8_t)*special;
        *(uint8_t *)mempcpy(key, walk->key.data, TOPIC_HEAD_BYTES + at) = next;
        struct table *table = walk->pubsub->table;
        walk_close(walk);
        walk->cursor = table->ops->cursor_open(table, NULL, key, TOPIC_HEAD_BYTES + at + 1);
        return;
    }
}

static uint64_t
deliver_matching(struct kv_pubsub *pubsub, struct kv_arg channel, const struct kv_arg *message,
                 struct bytes *shared)
{
    uint64_t count = 0;
    if (!pubsub->counts[KV_PATTERN])
        return 0;
    topic_key(pubsub, KV_PATTERN, NULL);
    struct walk walk = walk_open(pubsub);
    for (unsigned miss_count = 0; walk_next(&walk);) {
        struct kv_arg pattern = walk_topic(&walk);
        if (!kv_glob_match(pattern.data, pattern.count, channel.data, channel.count)) {
            if (++miss_count % SKIP_AFTER_MISS_COUNT == 0)
                skip_similar_patterns(&walk, channel);
            continue;
        }
        count++;
        if (!message || !may_receive(&walk, channel))
            continue;
        const struct kv_arg parts[] = {kv_arg_of("pmessage"), pattern, channel, *message};
        kv_conn_push_shared(walk_conn(&walk), parts, BASE_COUNT_OF(parts), shared);
    }
    walk_close(&walk);
    return count;
}

uint64_t
kv_pubsub_count(struct kv_pubsub *pubsub, enum kv_topic_kind kind, struct kv_arg name)
{
    return deliver_exact(pubsub, kind, name, NULL, NULL);
}

uint64_t
kv_pubsub_publish(struct kv_pubsub *pubsub, bool sharded, struct kv_arg channel,
                  const struct kv_arg *message)
{
    uint64_t count = message ? 0 : kv_pubsub_remote_receivers(pubsub, sharded, channel);
    struct bytes shared = {0};
    count +=
        deliver_exact(pubsub, sharded ? KV_SHARD_CHANNEL : KV_CHANNEL, channel, message, &shared);
    if (!sharded)
        count += deliver_matching(pubsub, channel, message, &shared);
    bytes_unref(&shared);
    return count;
}

static bool
has_shard_channel_in(struct kv_conn *conn, uint32_t first_slot, uint32_t last_slot)
{
    bool has_one = false;
    client_key(conn, KV_SHARD_CHANNEL, (struct kv_arg){0});
    struct walk walk = walk_open(&conn->server->pubsub);
    while (!has_one && walk_next(&walk)) {
        uint32_t slot = kv_slot(
            (struct kv_arg){walk.key.data + CLIENT_HEAD_BYTES, walk.key.count - CLIENT_HEAD_BYTES});
        has_one = first_slot <= slot && slot <= last_slot;
    }
    walk_close(&walk);
    return has_one;
}

void
kv_pubsub_report_gap(struct kv_server *server)
{
    kv_pubsub_report_gap_in(server, 0, KV_SLOT_COUNT - 1);
}

/* A client that only receives invalidations is not closed, because it is told to drop its whole
 * cache instead. */
void
kv_pubsub_report_gap_in(struct kv_server *server, uint32_t first_slot, uint32_t last_slot)
{
    uint32_t count = 0;
    if (server->pubsub.client_count == 0)
        return;
    list_for_each (link, &server->clients.open) {
        struct kv_conn *conn = LIST_ENTRY(link, struct kv_conn, link);
        bool takes_invalidations = is_subscribed(conn, KV_CHANNEL, kv_arg_of(KV_TRACKING_CHANNEL));
        if (kv_conn_subscriptions(conn) == 0 || conn->subscriber->dropped)
            continue;
        const uint64_t *counts = conn->subscriber->counts;
        if (counts[KV_CHANNEL] + counts[KV_PATTERN] > takes_invalidations ||
            has_shard_channel_in(conn, first_slot, last_slot)) {
            kv_conn_push_drop(conn);
            count++;
        }
    }
    server->pubsub.gap_count += count;
    if (count > 0)
        obs_log(OBS_WARN, "kv", "closing subscribers because this node may have missed messages",
                "clients=%u", count);
}
