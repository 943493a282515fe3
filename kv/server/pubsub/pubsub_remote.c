/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Each node tells the others how many subscribers its topics have, so PUBLISH and scripts can count
 * them all without a round trip.
 *
 *   update = u64 sequence | u8 is_full | (u8 kind | u32 bytes | name | i32 change) ...
 *   answer = u8 enum outcome
 *
 * - A receiver's copy equals the sender's subscriptions at one sequence. It applies changes only to
 *   the copy of the sequence before them, and otherwise asks for a full update.
 * - SUBSCRIBE and UNSUBSCRIBE reply after the nodes that are up have applied their change.
 * - A node with subscribers sends an update every second, so a dead node's copy expires.
 */
#include "kv/server/pubsub/pubsub_remote.h"

#include "cluster/partition/node.h"
#include "kv/command/glob.h"
#include "kv/server/nodes/fanout.h"
#include "kv/server/server.h"
#include "peer/liveness/peer_table.h"
#include "skein/shard.h"
#include "skein/timer.h"
#include "table/table.h"

#define HEARTBEAT_NS UINT64_C(1000000000)
/* The limit on the size of a node's records. Other nodes do not count its topics beyond that. */
#define RECORDS_BYTES_MAX (PEER_CALL_BYTES_MAX - 2 * KV_PUBSUB_NAME_BYTES_MAX)
#define RECORD_FRAME_BYTES 9u

enum outcome { APPLIED, NEEDS_FULL };

/* The subscriptions of one other node. */
struct copy {
    uint32_t node;
    uint64_t sequence, expiry_ns;
    struct table *table; /* u8 kind | name -> u32 subscribers */
    size_t bytes;        /* the size that the copy's records would take in an update */
};

struct kv_pubsub_remote {
    struct copy *copies;
    size_t copy_count, copy_capacity;
    struct wire_writer key;
    bool is_refreshed;

    /* The state of sending. Each round announces every change that was made before it began. */
    bool is_running, needs_full;
    /* A node missed an update since the last heartbeat, and may need a full one. */
    bool has_missed_answer;
    struct wire_writer changes;
    uint64_t sequence;
    uint64_t begun_count, ended_count, wanted_count;
    struct skein_waitq wanted, ended;
};

static struct kv_pubsub_remote *
remote_of(struct kv_server *server)
{
    struct kv_pubsub_remote *remote = server->pubsub.remote;
    if (!remote) {
        remote = server->pubsub.remote = mem_zalloc(sizeof(*remote));
        /* The sequence starts at random, so that it never continues the sequence of an earlier
         * process. */
        remote->sequence = skein_random();
        skein_waitq_init(&remote->wanted);
        skein_waitq_init(&remote->ended);
    }
    return remote;
}

/* ---- receiving ---- */

static void
drop_copy(struct kv_pubsub_remote *remote, struct copy *copy)
{
    copy->table->ops->close(copy->table);
    *copy = remote->copies[--remote->copy_count];
}

/* Drops the expired copies, and returns how many remain. @remote may be NULL. */
static size_t
count_live_copies(struct kv_pubsub_remote *remote)
{
    if (!remote)
        return 0;
    for (size_t i = remote->copy_count; i-- > 0;)
        if (skein_coarse_now_ns() >= remote->copies[i].expiry_ns)
            drop_copy(remote, &remote->copies[i]);
    return remote->copy_count;
}

static void
set_key(struct wire_writer *key, uint8_t kind, struct kv_arg name)
{
    key->count = 0;
    wire_put_u8(key, kind);
    wire_put_raw(key, name.data, name.count);
}

static uint32_t
count_in(const struct copy *copy, const void *key, size_t key_bytes)
{
    struct bytes value = {0};
    if (copy->table->ops->get(copy->table, key, key_bytes, &value) < 0)
        return 0;
    uint32_t count = (uint32_t)wire_load(value.data, sizeof(count));
    bytes_unref(&value);
    return count;
}

/* False if the record is malformed, or there is no memory. */
static bool
apply_record(struct copy *copy, struct wire_writer *key, struct wire_reader *in)
{
    struct table *table = copy->table;
    uint8_t kind = wire_get_u8(in), value[sizeof(uint32_t)];
    struct kv_arg name = {.count = wire_get_u32(in)};
    name.data = wire_get_raw(in, name.count);
    int32_t change = (int32_t)wire_get_u32(in);
    if (in->failed || name.count > KV_PUBSUB_NAME_BYTES_MAX)
        return false;
    set_key(key, kind, name);
    int64_t before = count_in(copy, key->data, key->count), after = before + change;
    if (before == 0 && (after <= 0 || copy->bytes >= RECORDS_BYTES_MAX))
        return true; /* a topic beyond the limit is ignored */
    if (after <= 0) {
        copy->bytes -= RECORD_FRAME_BYTES + name.count;
        return table->ops->remove(table, key->data, key->count) >= 0;
    }
    if (before == 0)
        copy->bytes += RECORD_FRAME_BYTES + name.count;
    wire_store(value, (uint64_t)after, sizeof(value));
    return table->ops->put(table, key->data, key->count, bytes_borrow(value, sizeof(value))) >= 0;
}

/* The copy to which an update applies, or NULL. */
static struct copy *
copy_for(struct kv_pubsub_remote *remote, uint32_t node, uint64_t sequence, bool is_full)
{
    struct table *table;
    for (size_t i = count_live_copies(remote); i-- > 0;) {
        struct copy *copy = &remote->copies[i];
        if (copy->node != node)
            continue;
        if (!is_full)
            return copy->sequence + 1 == sequence ? copy : NULL;
        drop_copy(remote, copy);
    }
    if (!is_full || table_memtable_open(&table) < 0)
        return NULL;
    mem_grow(&remote->copies, &remote->copy_capacity, remote->copy_count, sizeof(*remote->copies));
    remote->copies[remote->copy_count] = (struct copy){.node = node, .table = table};
    return &remote->copies[remote->copy_count++];
}

static enum outcome
apply_update(struct kv_pubsub_remote *remote, uint32_t node, struct bytes update, uint64_t life_ns)
{
    struct wire_reader in = wire_reader_of(update.data, update.count);
    uint64_t sequence = wire_get_u64(&in);
    bool is_full = wire_get_u8(&in);
    struct copy *copy = in.failed ? NULL : copy_for(remote, node, sequence, is_full);
    if (!copy)
        return NEEDS_FULL;
    while (wire_left(&in) > 0) {
        if (!apply_record(copy, &remote->key, &in)) {
            drop_copy(remote, copy);
            return NEEDS_FULL;
        }
    }
    copy->sequence = sequence;
    copy->expiry_ns = skein_deadline_in(life_ns);
    return APPLIED;
}

/* How long a copy stays valid without an update. This includes the timeout of a request, because
 * the sender's next heartbeat is late if the sender is waiting for a dead node. */
static uint64_t
life_ns_of(const struct kv_server *server)
{
    return 3 * HEARTBEAT_NS + peer_table_timeout_ns(link_peer_table(server->options.link),
                                                    server->options.node, TIMEOUT_COMMIT);
}

struct mirroring {
    struct kv_server *worker;
    uint32_t node;
    struct bytes update;
    uint64_t life_ns;
    enum outcome outcome;
};

static int64_t
apply_on_worker(void *arg)
{
    struct mirroring *mirroring = arg;
    if (apply_update(remote_of(mirroring->worker), mirroring->node, mirroring->update,
                     mirroring->life_ns) != APPLIED)
        mirroring->outcome = NEEDS_FULL;
    return 0;
}

/* With partitions a script runs on any shard, and cannot wait for shard 0 to count. So each worker
 * has a copy for every node, including its own. Suspends. */
static enum outcome
mirror_to_workers(struct kv_server *server, uint32_t node, struct bytes update)
{
    struct mirroring mirroring = {
        .node = node, .update = update, .life_ns = life_ns_of(server), .outcome = APPLIED};
    for (uint32_t i = 0; server->layout->epoch && i < server->workers.count; i++) {
        mirroring.worker = server->workers.servers[i];
        partition_on_shard(i + 1, apply_on_worker, &mirroring);
    }
    return mirroring.outcome;
}

void
kv_pubsub_serve_update(struct kv_server *server, uint32_t from, struct bytes update,
                       struct wire_writer *out_answer)
{
    if (!kv_fanout_is_on(server))
        return;
    enum outcome outcome = apply_update(remote_of(server), from, update, life_ns_of(server));
    if (outcome == APPLIED)
        outcome = mirror_to_workers(server, from, update);
    wire_put_u8(out_answer, (uint8_t)outcome);
}

void
kv_pubsub_remote_close(struct kv_pubsub *pubsub)
{
    struct kv_pubsub_remote *remote = pubsub->remote;
    if (!remote)
        return;
    skein_assert(!remote->is_running);
    while (remote->copy_count > 0)
        drop_copy(remote, &remote->copies[0]);
    mem_free(remote->copies);
    wire_writer_deinit(&remote->key);
    wire_writer_deinit(&remote->changes);
    mem_free(remote);
    pubsub->remote = NULL;
}

/* ---- sending ---- */

static void
put_record(struct wire_writer *out, enum kv_topic_kind kind, struct kv_arg name, int32_t change)
{
    wire_put_u8(out, (uint8_t)kind);
    wire_put_u32(out, (uint32_t)name.count);
    wire_put_raw(out, name.data, name.count);
    wire_put_u32(out, (uint32_t)change);
}

struct full_update {
    struct wire_writer *out;
    enum kv_topic_kind kind;
};

static void
put_topic(void *arg, struct kv_arg name, uint32_t subscriber_count)
{
    const struct full_update *update = arg;
    if (update->out->count < RECORDS_BYTES_MAX)
        put_record(update->out, update->kind, name, (int32_t)subscriber_count);
}

static void
take_outcome(void *arg, struct bytes answer)
{
    struct kv_pubsub_remote *remote = arg;
    remote->needs_full |= answer.count == 1 && answer.data[0] == NEEDS_FULL;
}

static void
send_update(struct kv_server *server)
{
    struct kv_pubsub_remote *remote = server->pubsub.remote;
    struct wire_writer out = {0};
    wire_put_u64(&out, ++remote->sequence);
    wire_put_u8(&out, remote->needs_full);
    if (remote->needs_full) {
        for (enum kv_topic_kind kind = 0; kind < KV_TOPIC_KINDS; kind++)
            kv_pubsub_each_topic(&server->pubsub, kind, put_topic,
                                 &(struct full_update){&out, kind});
    } else {
        wire_put_raw(&out, remote->changes.data, remote->changes.count);
    }
    wire_writer_deinit(&remote->changes);
    remote->needs_full = false;
    struct bytes update = bytes_borrow(out.data, out.count);
    if (mirror_to_workers(server, server->options.node, update) != APPLIED)
        remote->needs_full = true;
    if (kv_fanout_ask(server, KV_FANOUT_SUBSCRIPTIONS, update, take_outcome, remote) != 0)
        remote->has_missed_answer = true;
    wire_writer_deinit(&out);
}

static void
announcer_main(void *arg)
{
    struct kv_server *server = arg;
    struct kv_pubsub_remote *remote = server->pubsub.remote;
    while (!skein_cancelled()) {
        remote->begun_count++;
        send_update(server);
        if (remote->needs_full)
            send_update(server);
        remote->ended_count = remote->begun_count;
        skein_wake_all(&remote->ended);
        if (remote->wanted_count > remote->ended_count)
            continue;
        if (server->pubsub.client_count == 0)
            break;
        /* Full updates are costly, so a missed answer causes one only at the next heartbeat. */
        if (skein_wait(&remote->wanted, skein_deadline_in(HEARTBEAT_NS)) == -SKEIN_ETIMEDOUT) {
            remote->needs_full |= remote->has_missed_answer;
            remote->has_missed_answer = false;
        }
    }
    remote->is_running = false;
    skein_wake_all(&remote->ended);
}

static uint64_t
want_round(struct kv_pubsub_remote *remote)
{
    skein_wake_one(&remote->wanted);
    return remote->wanted_count = remote->begun_count + 1;
}

void
kv_pubsub_announce(struct kv_server *server, enum kv_topic_kind kind, struct kv_arg name,
                   int32_t change)
{
    if (!kv_fanout_is_on(server) || server->stopping)
        return;
    struct kv_pubsub_remote *remote = remote_of(server);
    remote->needs_full |= !remote->is_running || remote->changes.count >= RECORDS_BYTES_MAX;
    if (!remote->needs_full)
        put_record(&remote->changes, kind, name, change);
    if (!remote->is_running)
        remote->is_running = skein_spawn(&server->scope, "announcer", announcer_main, server,
                                         SKEIN_STACK_SMALL) == 0;
    want_round(remote);
}

void
kv_pubsub_await_announced(struct kv_server *server)
{
    struct kv_pubsub_remote *remote = server->pubsub.remote;
    if (!remote)
        return;
    uint64_t round = want_round(remote);
    while (remote->is_running && remote->ended_count < round &&
           skein_wait(&remote->ended, SKEIN_NEVER) == 0)
        continue;
}

bool
kv_pubsub_must_refresh(const struct kv_server *server)
{
    const struct kv_pubsub_remote *remote = server->pubsub.remote;
    return kv_fanout_is_on(server) && !(remote && remote->is_refreshed);
}

void
kv_pubsub_refresh(struct kv_server *server)
{
    if (!kv_pubsub_must_refresh(server))
        return;
    kv_fanout_ask(server, KV_FANOUT_REFRESH, (struct bytes){0}, NULL, NULL);
    remote_of(server)->is_refreshed = true;
}

/* ---- counting ---- */

/* The subscribers of a topic in the first @copy_count copies. */
static uint64_t
count_in_copies(struct kv_pubsub_remote *remote, size_t copy_count, enum kv_topic_kind kind,
                struct kv_arg name)
{
    uint64_t count = 0;
    if (copy_count == 0 || name.count > KV_PUBSUB_NAME_BYTES_MAX)
        return 0;
    set_key(&remote->key, (uint8_t)kind, name);
    for (size_t i = 0; i < copy_count; i++)
        count += count_in(&remote->copies[i], remote->key.data, remote->key.count);
    return count;
}

uint64_t
kv_pubsub_remote_count(struct kv_pubsub *pubsub, enum kv_topic_kind kind, struct kv_arg name)
{
    return count_in_copies(pubsub->remote, count_live_copies(pubsub->remote), kind, name);
}

static void
each_topic_in(const struct copy *copy, uint8_t kind, kv_topic_visit_fn *visit, void *arg)
{
    const struct table_ops *ops = copy->table->ops;
    struct table_cursor *cursor = ops->cursor_open(copy->table, NULL, &kind, 1);
    struct bytes key, value;
    while (ops->cursor_next(cursor, &key, &value) == 0 && key.data[0] == kind)
        visit(arg, (struct kv_arg){key.data + 1, key.count - 1},
              (uint32_t)wire_load(value.data, sizeof(uint32_t)));
    ops->cursor_close(cursor);
}

struct receivers {
    struct kv_arg channel;
    uint64_t count;
};

static void
add_if_matching(void *arg, struct kv_arg pattern, uint32_t subscriber_count)
{
    struct receivers *receivers = arg;
    if (kv_glob_match(pattern.data, pattern.count, receivers->channel.data,
                      receivers->channel.count))
        receivers->count += subscriber_count;
}

uint64_t
kv_pubsub_remote_receivers(struct kv_pubsub *pubsub, bool sharded, struct kv_arg channel)
{
    if (sharded)
        return kv_pubsub_remote_count(pubsub, KV_SHARD_CHANNEL, channel);
    struct receivers receivers = {channel, kv_pubsub_remote_count(pubsub, KV_CHANNEL, channel)};
    for (size_t i = count_live_copies(pubsub->remote); i-- > 0;)
        each_topic_in(&pubsub->remote->copies[i], KV_PATTERN, add_if_matching, &receivers);
    return receivers.count;
}

struct listing {
    struct kv_pubsub *pubsub;
    enum kv_topic_kind kind;
    kv_topic_visit_fn *visit;
    void *arg;
    size_t listed_count; /* the copies whose topics were already listed */
};

static void
visit_if_new(void *arg, struct kv_arg name, uint32_t subscriber_count)
{
    const struct listing *listing = arg;
    if (kv_pubsub_count(listing->pubsub, listing->kind, name) == 0 &&
        count_in_copies(listing->pubsub->remote, listing->listed_count, listing->kind, name) == 0)
        listing->visit(listing->arg, name, subscriber_count);
}

void
kv_pubsub_each_remote_topic(struct kv_pubsub *pubsub, enum kv_topic_kind kind,
                            kv_topic_visit_fn *visit, void *arg)
{
    struct listing listing = {pubsub, kind, visit, arg};
    size_t copy_count = count_live_copies(pubsub->remote);
    for (; listing.listed_count < copy_count; listing.listed_count++)
        each_topic_in(&pubsub->remote->copies[listing.listed_count], (uint8_t)kind, visit_if_new,
                      &listing);
}
