/* SPDX-License-Identifier: Apache-2.0 */
/* The state machine of one partition on this node, and the fibers that run beside it. */
#include <stdio.h>

#include "base/amount.h"
#include "kv/command/edition.h"
#include "kv/group/group.h"
#include "kv/machine/exec.h"
#include "kv/partition/shards.h"
#include "replica/driver/offline.h"
#include "replica/fence.h"
#include "replica/inspect.h"
#include "replica/replica.h"
#include "skein/metrics.h"
#include "skein/shard.h"

#define PRUNE_STEPS_MAX 16u
#define PRUNE_ROW_BYTES 1024u

/* A node's limits are sized for about this many partition replicas together. */
#define PART_REPLICAS_EXPECTED 8u
#define DORMANT_SURVEY_NS UINT64_C(10000000000)

struct kv_slots
kv_part_replica_slots(const struct kv_part_replica *part_replica)
{
    const struct kv_shard *shard = part_replica->shard;
    struct partition_map *map = partition_shard_map(shard->partitions);
    uint32_t generation = fence_generation(part_replica->replica);
    if (!map)
        return part_replica->is_home && generation == 0 ? part_replica->first_slots : KV_SLOTS_NONE;
    /* A map that is newer than the replica is safe to use, because it never shows more slots than
     * the replica has. */
    const struct partition *partition = partition_map_find(map, part_replica->id);
    bool is_known = partition && !partition_is_child(map, partition) &&
                    partition->generation >= generation && !partition_is_empty(map, partition);
    return is_known ? kv_layout_slots(map, partition) : KV_SLOTS_NONE;
}

static struct kv_slots
slots_of(void *part_replica)
{
    return kv_part_replica_slots(part_replica);
}

static struct kv_part_replica *
add_part_replica(struct kv_shard *shard, uint32_t id, struct replica *replica)
{
    struct kv_part_replica *part_replica = mem_alloc(sizeof(*part_replica));
    *part_replica = (struct kv_part_replica){.shard = shard, .id = id, .replica = replica};
    kv_feed_init(part_replica);
    if (!list_is_empty(&shard->part_replicas))
        replica_share_shard(
            replica, LIST_ENTRY(shard->part_replicas.next, struct kv_part_replica, link)->replica);
    list_push_back(&shard->part_replicas, &part_replica->link);
    kv_machine_follow_slots(replica_machine(replica), slots_of, part_replica);
    return part_replica;
}

static void
remove_part_replica(struct kv_part_replica *part_replica)
{
    kv_feed_release(part_replica);
    void *machine = replica_machine(part_replica->replica);
    kv_machine_place(machine, kv_part_replica_slots(part_replica), skein_now_ns);
    kv_machine_keys(machine)->listener = (struct keyspace_listener){0};
    kv_feed_clear(part_replica);
    list_remove(&part_replica->link);
    if (list_is_empty(&part_replica->shard->part_replicas))
        feed_server_clear(&part_replica->shard->feeds.server);
    mem_free(part_replica);
}

void
kv_part_replicas_adopt_root(struct kv_shard *shard, struct replica *root)
{
    for (uint32_t i = 0; i < shard->server->group_count; i++) {
        struct kv_part_replica *part_replica = add_part_replica(shard, i, replica_group(root, i));
        part_replica->is_home = true;
        part_replica->first_slots = shard->server->layout->parts[i].slots;
    }
}

void
kv_part_replicas_release_root(struct kv_shard *shard)
{
    shard->partitions = NULL;
    list_for_each_safe (link, &shard->part_replicas) {
        struct kv_part_replica *part_replica = LIST_ENTRY(link, struct kv_part_replica, link);
        skein_assert(part_replica->is_home);
        remove_part_replica(part_replica);
    }
}

/* ---- partition replicas ---- */

static struct kv_machine_config
machine_for(const struct kv_shards *shards, const char *dir, char out_why[512])
{
    struct kv_machine_config machine = shards->machine;
    machine.data_dir = dir;
    machine.memory_bytes_max /= PART_REPLICAS_EXPECTED;
    machine.out_why = out_why;
    return machine;
}

int
kv_part_replica_rescue(void *owner, struct rescue_options *options,
                       struct rescue_report *out_report, char out_why[512])
{
    struct kv_machine_config machine = machine_for(owner, options->data_dir, out_why);
    options->machine_config = &machine;
    int rc = rescue_run(options, out_report, out_why);
    options->machine_config = NULL;
    return rc;
}

int
kv_part_replica_open_offline(void *owner, struct replica **out_replica,
                             const struct replica_machine_ops *ops,
                             const struct history_chain *chain, const char *dir, char out_why[512])
{
    struct kv_machine_config machine = machine_for(owner, dir, out_why);
    return offline_open(out_replica, ops, &machine, chain, dir, out_why);
}

int
kv_part_replica_open(void *owner, uint32_t id, struct replica_options *options,
                     struct replica **out_replica, char out_why[512])
{
    struct kv_shards *shards = owner;
    struct kv_machine_config machine = machine_for(shards, options->data_dir, out_why);
    options->machine_config = &machine;
    int rc = replica_open(out_replica, options, out_why);
    options->machine_config = NULL;
    if (rc < 0)
        return rc;
    struct replica *replica = *out_replica;
    kv_machine_place(replica_machine(replica), KV_SLOTS_NONE, skein_now_ns);
    struct kv_part_replica *part_replica = add_part_replica(kv_shard_here(shards), id, replica);
    part_replica->blocking = kv_blocking_open(kv_machine_keys(replica_machine(replica)));
    replica_set_sequencer(replica, kv_blocking_sequencer(part_replica->blocking));
    part_replica->expirer =
        (struct kv_expirer){.timer.replica = replica,
                            .timer.group_count = 1,
                            .limits = shards->options.server.limits,
                            .timer.command_timeout_ns = shards->options.command_timeout_ns};
    kv_feed_attach(part_replica);
    kv_node_metrics_open(replica);
    replica_add_partition_metrics(replica, id);
    skein_scope_init(&part_replica->scope);
    if ((rc = kv_expirer_start(&part_replica->expirer, &part_replica->scope)) < 0) {
        snprintf(out_why, 512, "cannot start the expirer: %s", skein_error_text(rc));
        kv_part_replica_close(shards, id, replica);
        replica_stop(replica, 0);
    }
    return rc;
}

struct kv_part_replica *
kv_part_replica_of(const struct kv_shard *shard, const struct replica *replica)
{
    struct kv_part_replica *part_replica = NULL;
    list_for_each (link, &shard->part_replicas)
        if (LIST_ENTRY(link, struct kv_part_replica, link)->replica == replica)
            part_replica = LIST_ENTRY(link, struct kv_part_replica, link);
    skein_assert(part_replica);
    return part_replica;
}

void
kv_part_replica_close(void *owner, uint32_t id, struct replica *replica)
{
    struct kv_part_replica *part_replica = kv_part_replica_of(kv_shard_here(owner), replica);
    skein_scope_cancel(&part_replica->scope);
    skein_scope_join(&part_replica->scope);
    skein_assert(!part_replica->is_home &&
                 !kv_machine_keys(replica_machine(replica))->expires_soon);
    skein_metrics_remove(skein_shard_metrics(), replica);
    replica_set_sequencer(replica, NULL);
    kv_blocking_close(part_replica->blocking);
    kv_machine_close_slowly(replica_machine(replica)); /* other partitions share this shard */
    remove_part_replica(part_replica);
}

/* The number of pruning steps in one log entry. Each entry waits for a sync, which favours many
 * steps, but blocks the shard while it runs. A step takes longer with large rows, several databases
 * or a table on disk. */
static uint8_t
prune_step_count(struct replica *replica)
{
    const struct keyspace *keys = kv_machine_keys(replica_machine(replica));
    struct table_stats stats;
    if (keys->table->ops->disk)
        return 1;
    keys->table->ops->stats(keys->table, &stats);
    uint64_t cost = stats.data_bytes / (stats.key_count + 1) / PRUNE_ROW_BYTES;
    for (size_t i = 0; i < KV_DB_COUNT; i++)
        cost += keys->dbs[i].key_count > 0;
    return (uint8_t)amount_max(PRUNE_STEPS_MAX / amount_max(cost, 1), 1);
}

int
kv_part_replica_prune(void *owner, struct replica *replica, uint32_t generation,
                      const struct skein_partition_range *keep, struct wire_writer *cursor,
                      uint64_t deadline_ns)
{
    static const uint8_t name = KV_INTERNAL_PRUNE;
    const struct kv_shards *shards = owner;
    struct partition_slots kept = partition_range_slots(*keep);
    struct kv_slots slots = kept.first < kept.end
                                ? (struct kv_slots){kept.first, (uint16_t)(kept.end - 1)}
                                : KV_SLOTS_NONE;
    bool is_bounded = replica_edition(replica).machine >= KV_EDITION_BOUNDED;
    uint8_t what[KV_PRUNE_BYTES + 1];
    struct wire_writer out = {0};
    wire_store(what, slots.first, 2);
    wire_store(what + 2, slots.last, 2);
    wire_store(what + 4, cursor->count ? wire_load(cursor->data, 8) : 0, 8);
    what[KV_PRUNE_BYTES] = prune_step_count(replica);
    kv_batch_begin(&out, &shards->options.server.limits);
    kv_batch_add(
        &out,
        (const struct kv_arg[]){{&name, 1}, {what, is_bounded ? sizeof(what) : KV_PRUNE_BYTES}}, 2);
    if (is_bounded)
        kv_batch_require(&out, KV_EDITION_BOUNDED);
    struct replica_call call = {.replica = replica,
                                .kind = REPLICA_WRITE,
                                .generation = generation,
                                .command = bytes_copy(out.data, out.count)};
    wire_writer_deinit(&out);
    replica_submit_all(&call, 1, deadline_ns);
    int rc = call.status < 0 ? call.status : call.reply.count == 8 ? 0 : -SKEIN_EPROTO;
    if (rc == 0) {
        cursor->count = 0;
        wire_put_raw(cursor, call.reply.data, 8);
        rc = wire_load(cursor->data, 8) == 0;
    }
    skein_assert(cursor->count == 0 || cursor->count == 8);
    bytes_unref(&call.reply);
    bytes_unref(&call.command);
    return rc;
}

/* ---- surveying ---- */

static bool
reclaim_some(struct kv_shard *shard)
{
    list_for_each (link, &shard->part_replicas) {
        const struct kv_part_replica *part_replica = LIST_ENTRY(link, struct kv_part_replica, link);
        if (!part_replica->is_home &&
            kv_machine_reclaim(replica_machine(part_replica->replica), KV_RECLAIM_NODES))
            return true;
    }
    return false;
}

static void
add_surplus(struct kv_surplus *surplus, const struct kv_part_replica *part_replica,
            const struct table_stats *table)
{
    struct partition_shard *partitions = part_replica->shard->partitions;
    enum partition_contents contents =
        partitions ? partition_contents(partitions, part_replica->id) : PARTITION_HAS_OWN;
    if (contents == PARTITION_HAS_GAPS) {
        surplus->memory_bytes += amount_less(table->memory_bytes, table->current_bytes);
    } else if (contents != PARTITION_HAS_OWN) {
        surplus->memory_bytes += table->memory_bytes;
        surplus->current_bytes += table->current_bytes;
        surplus->is_mixed |= contents == PARTITION_HAS_BOTH;
    }
}

static uint32_t
partition_count_of(const struct kv_shard *shard)
{
    const struct partition_map *map = partition_shard_map(shard->partitions);
    return map ? map->count : 0;
}

struct kv_surplus
kv_part_replicas_surplus(struct kv_shards *shards, struct kv_surplus surveyed)
{
    const struct kv_shard *shard = shards->of[0];
    /* If a split was committed during the survey, a key could be counted in both the parent and the
     * child. */
    if (surveyed.partition_count != partition_count_of(shard))
        return (struct kv_surplus){UINT64_MAX, UINT64_MAX, .is_mixed = true};
    list_for_each (link, &shard->part_replicas) {
        const struct kv_part_replica *part_replica = LIST_ENTRY(link, struct kv_part_replica, link);
        struct kv_machine_stats stats;
        if (!part_replica->is_home || surveyed.partition_count == 0)
            continue;
        kv_machine_stats(replica_machine(part_replica->replica), &stats);
        add_surplus(&surveyed, part_replica, &stats.table);
    }
    return surveyed;
}

static void
add_shard(struct kv_survey *survey, const struct kv_shard *shard)
{
    kv_stats_add(&survey->stats, &shard->stats);
    survey->surplus.memory_bytes += shard->surplus.memory_bytes;
    survey->surplus.current_bytes += shard->surplus.current_bytes;
    survey->surplus.is_mixed |= shard->surplus.is_mixed;
    if (survey->surplus.partition_count != partition_count_of(shard))
        survey->surplus.partition_count = 0;
}

struct visit {
    struct kv_shards *shards;
    struct kv_survey *survey;
};

/* Whether the shard's last survey can be reused, because its replicas have been dormant. A replica
 * that has just become dormant may still take a checkpoint. So a survey that is N seconds old is
 * reused only if the shard had already been dormant for N seconds before it. */
static bool
has_fresh_stats(const struct kv_shard *shard)
{
    const struct kv_part_replica *last =
        list_is_empty(&shard->part_replicas)
            ? NULL
            : LIST_ENTRY(shard->part_replicas.prev, struct kv_part_replica, link);
    uint64_t age_ns = skein_now_ns() - shard->stats_ns;
    return last && !last->is_home && age_ns < DORMANT_SURVEY_NS && age_ns < shard->stats_ns &&
           replica_driver_was_dormant(last->replica, shard->stats_ns - age_ns);
}

static int64_t
survey_shard(void *arg)
{
    const struct visit *visit = arg;
    struct kv_survey *survey = visit->survey;
    struct kv_shard *shard = kv_shard_here(visit->shards);
    if (survey->may_reuse && !survey->checkpoints && has_fresh_stats(shard)) {
        add_shard(survey, shard);
        return 0;
    }
    while (survey->tends && reclaim_some(shard))
        skein_yield();
    shard->stats = (struct kv_machine_stats){0};
    shard->surplus = (struct kv_surplus){0};
    shard->stats_ns = survey->tends ? skein_now_ns() : shard->stats_ns;
    list_for_each (link, &shard->part_replicas) {
        const struct kv_part_replica *part_replica = LIST_ENTRY(link, struct kv_part_replica, link);
        struct kv_machine_stats stats;
        if (part_replica->is_home)
            continue;
        if (survey->tends)
            kv_usage_track(kv_machine_keys(replica_machine(part_replica->replica)), survey->policy);
        if (survey->checkpoints)
            replica_want_checkpoint(part_replica->replica);
        kv_machine_stats(replica_machine(part_replica->replica), &stats);
        kv_stats_add(&shard->stats, &stats);
        add_surplus(&shard->surplus, part_replica, &stats.table);
    }
    add_shard(survey, shard);
    return 0;
}

void
kv_part_replicas_survey(struct kv_shards *shards, struct kv_survey *survey)
{
    struct partition_shard *partitions = shards->of[0]->partitions;
    survey->stats = (struct kv_machine_stats){0};
    survey->surplus = (struct kv_surplus){.partition_count = partition_count_of(shards->of[0])};
    if (partition_shard_map(partitions))
        partition_on_all(survey_shard, &(struct visit){shards, survey});
}

struct tour {
    struct kv_shards *shards;
    kv_visit_part_replica_fn *visit;
    void *arg;
};

static int64_t
visit_shard(void *arg)
{
    const struct tour *tour = arg;
    list_for_each (link, &kv_shard_here(tour->shards)->part_replicas) {
        const struct kv_part_replica *part_replica = LIST_ENTRY(link, struct kv_part_replica, link);
        if (!part_replica->is_home)
            tour->visit(tour->arg, part_replica->id, part_replica->replica);
    }
    return 0;
}

void
kv_part_replicas_visit(void *shards, kv_visit_part_replica_fn *visit, void *arg)
{
    struct tour tour = {shards, visit, arg};
    partition_on_all(visit_shard, &tour);
}

struct notice {
    struct kv_shards *shards;
    uint64_t ms;
};

/* Warns the peers that this shard will be busy. The warning of any one replica covers all replicas
 * of the shard. */
static int64_t
announce(void *arg)
{
    const struct notice *notice = arg;
    const struct kv_shard *shard = kv_shard_here(notice->shards);
    if (!list_is_empty(&shard->part_replicas))
        replica_expect_work(
            LIST_ENTRY(shard->part_replicas.next, struct kv_part_replica, link)->replica,
            notice->ms);
    return 0;
}

void
kv_part_replicas_expect_work(struct kv_shards *shards, uint64_t ms)
{
    partition_on_all(announce, &(struct notice){shards, ms});
}
