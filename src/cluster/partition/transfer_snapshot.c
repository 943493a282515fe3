/* SPDX-License-Identifier: Apache-2.0 */
/*
 * All partitions at one instant (docs/design/0010-backups.md). Replicas are chosen and prepared
 * first, so that writers wait only while a transaction locks every partition, has them capture
 * their states, and releases the locks. The states are then fetched one by one.
 */
#include <errno.h>

#include "base/mem.h"
#include "cluster/partition/router.h"
#include "cluster/partition/transfer_part.h"
#include "replica/txn/txn_snapshot.h"
#include "skein/shard.h"

#define MS_NS UINT64_C(1000000)
/* For a call that the backup can do without. */
#define BRIEF_NS (500 * MS_NS)
#define KEEP_NS (2000 * MS_NS)
/* A source answers a READ within half a second, so after this long its spare is the better hope. */
#define SILENT_NS (2500 * MS_NS)
/* The waits for checkpoints double, so this many take about a quarter of an hour. */
#define WAIT_COUNT_MAX 7u

/* A partition's first source, and its spare. A source without a node does not exist. */
#define COPY_COUNT 2u

struct transfer_snapshot {
    struct transfer_fetch *fetch;
    struct transfer_part *sources; /* COPY_COUNT for each partition, in the order of the slots */
    uint32_t count;                /* of partitions */
    uint32_t next;                 /* to be fetched */
    uint32_t failed;               /* the partition that has spoilt the attempt */
    uint32_t silent_node;          /* whose source failed last; its others are tried second */
    struct skein_scope scope;      /* of the fiber that keeps the sources alive */
};

/* Calls all sources of the partitions from @first to @end. One that is gone is forgotten, and with
 * @must_succeed so is any that does not say yes. **Returns** how many have not said yes. */
static uint32_t
tell(struct transfer_snapshot *instant, enum transfer_op op, uint32_t first, uint32_t end,
     uint64_t patience_ns, bool must_succeed)
{
    struct partition_call *calls = mem_alloc((size_t)instant->count * COPY_COUNT * sizeof *calls);
    uint32_t *places = mem_alloc((size_t)instant->count * COPY_COUNT * sizeof *places);
    uint32_t count = 0, refused_count = 0;
    for (uint32_t i = first * COPY_COUNT; i < end * COPY_COUNT; i++) {
        places[count] = i;
        if (instant->sources[i].node)
            calls[count++] = transfer_call(instant->fetch, &instant->sources[i], op);
    }
    partition_call_all(instant->fetch->shard, calls, count, skein_deadline_in(patience_ns));
    for (uint32_t i = 0; i < count; i++) {
        struct replica_call *call = &calls[i].call;
        bool agrees = call->status == 0 && call->reply.count == 1 && call->reply.data[0] == 1;
        refused_count += !agrees;
        if (call->status < 0 && call->status != -SKEIN_ENOTFOUND)
            instant->sources[places[i]].failure = call->status;
        if (op == TRANSFER_CLOSE || call->status == -SKEIN_ENOTFOUND ||
            call->status == -SKEIN_EMOVED || (must_succeed && !agrees))
            instant->sources[places[i]].node = 0;
        bytes_unref(&call->command);
        bytes_unref(&call->reply);
    }
    mem_free(calls);
    mem_free(places);
    return refused_count;
}

/* A slow client may hold the fetch up for longer than a source waits. The unused spares are closed
 * here too, so that the fetch does not wait for one whose node is down. */
static void
keeper_main(void *arg)
{
    struct transfer_snapshot *instant = arg;
    while (skein_sleep(skein_deadline_in(KEEP_NS)) == 0) {
        (void)tell(instant, TRANSFER_KEEP, instant->next, instant->count, KEEP_NS, false);
        (void)tell(instant, TRANSFER_CLOSE, 0, instant->next, BRIEF_NS, false);
    }
}

void
transfer_snapshot_close(struct transfer_fetch *fetch)
{
    struct transfer_snapshot *instant = fetch->instant;
    if (!instant)
        return;
    skein_shield(true);
    skein_scope_cancel(&instant->scope);
    skein_scope_join(&instant->scope);
    skein_shield(false);
    (void)tell(instant, TRANSFER_CLOSE, 0, instant->count, BRIEF_NS, false);
    mem_free(instant->sources);
    mem_free(instant);
    fetch->instant = NULL;
}

/* ---- choosing the sources ---- */

static struct transfer_snapshot *
list_partitions(struct transfer_fetch *fetch, const struct partition_map *map, uint8_t parts,
                uint8_t first_parts)
{
    struct transfer_snapshot *instant = mem_zalloc(sizeof *instant);
    instant->fetch = fetch;
    instant->sources = mem_zalloc((size_t)map->count * COPY_COUNT * sizeof *instant->sources);
    skein_scope_init(&instant->scope);
    for (uint32_t slot = 0; slot < SKEIN_PARTITION_SLOT_COUNT; instant->count++) {
        struct transfer_part *copies = &instant->sources[(size_t)instant->count * COPY_COUNT];
        skein_assert(instant->count < map->count);
        copies[0] = copies[1] = transfer_part_at(map, parts | (slot ? 0 : first_parts), slot);
        slot = copies[0].request.last_slot + 1u;
    }
    return instant;
}

/* Another node that is up and keeps its replica, or 0. */
static uint32_t
choose_spare(struct partition_shard *shard, const struct transfer_part *first)
{
    struct partition_map *map = partition_shard_map(shard);
    struct partition *partition = partition_map_find(map, first->id);
    for (uint32_t i = 0; partition && i < map->node_count; i++) {
        const struct partition_node *node = &map->nodes[(first->id + i) % map->node_count];
        const struct partition_holder *holder = partition_holder(partition, node->peer.node);
        uint8_t kind = node->flags & (PARTITION_NODE_ROOT | PARTITION_NODE_NO_DATA);
        bool holds = partition_is_home(map, partition)
                         ? kind == PARTITION_NODE_ROOT
                         : holder && holder->role != PARTITION_LEAVING;
        if (holds && node->peer.node != first->node && partition_node_is_up(shard, node->peer.node))
            return node->peer.node;
    }
    return 0;
}

/* Opens source number @copy of every partition. **Returns** the first failure. */
static int
prepare_copies(struct transfer_snapshot *instant, uint32_t copy, uint64_t patience_ns)
{
    struct partition_call *calls = mem_alloc(instant->count * sizeof *calls);
    uint32_t *places = mem_alloc(instant->count * sizeof *places), count = 0;
    int rc = 0;
    for (uint32_t i = 0; i < instant->count; i++) {
        struct transfer_part part = instant->sources[(size_t)i * COPY_COUNT];
        part.node = copy ? choose_spare(instant->fetch->shard, &part) : 0;
        places[count] = i;
        if (copy == 0 || part.node)
            calls[count++] = transfer_call(instant->fetch, &part, TRANSFER_PREPARE);
    }
    partition_call_all(instant->fetch->shard, calls, count, skein_deadline_in(patience_ns));
    for (uint32_t i = 0; i < count; i++) {
        struct replica_call *call = &calls[i].call;
        if (call->status == 0)
            call->status = transfer_take_source(
                &instant->sources[(size_t)places[i] * COPY_COUNT + copy], call->reply);
        if (rc == 0 && (rc = call->status) < 0)
            instant->failed = places[i];
        bytes_unref(&call->command);
        bytes_unref(&call->reply);
    }
    mem_free(calls);
    mem_free(places);
    return rc;
}

static bool
has_all_partitions(struct transfer_snapshot *instant)
{
    for (uint32_t i = 0; i < instant->count; i++) {
        const struct transfer_part *copies = &instant->sources[(size_t)i * COPY_COUNT];
        instant->failed = i;
        if (!copies[0].node && !copies[1].node)
            return false;
    }
    return true;
}

static int
prepare_all(struct transfer_snapshot *instant, uint32_t wait_count)
{
    struct transfer_fetch *fetch = instant->fetch;
    for (uint32_t i = 0; fetch->awaits_pruning && i < instant->count; i++) {
        instant->failed = i;
        if (instant->sources[(size_t)i * COPY_COUNT].pruning)
            return -SKEIN_EMOVED;
    }
    int rc = prepare_copies(instant, 0, fetch->timeout_ns);
    if (rc == 0 && fetch->has_spares)
        (void)prepare_copies(instant, 1, BRIEF_NS);
    if (rc == 0)
        rc = skein_spawn(&instant->scope, "backup-keeper", keeper_main, instant, SKEIN_STACK_LARGE);
    /* A source may have to wait for a checkpoint that is being written, or for another backup. That
     * backup may be waiting for this one elsewhere, so both give way after a random time. */
    uint64_t until_ns = skein_deadline_in((KEEP_NS + skein_random() % KEEP_NS) << wait_count);
    while (rc == 0 && !fetch->has_spares &&
           tell(instant, TRANSFER_KEEP, 0, instant->count, KEEP_NS, false) > 0)
        rc = skein_now_ns() < until_ns ? transfer_tick(fetch) : -EINPROGRESS;
    return rc == 0 && !has_all_partitions(instant) ? -SKEIN_ENOLEADER : rc;
}

/* ---- the instant ---- */

static int
capture_all(void *arg, uint64_t patience_ns)
{
    struct transfer_snapshot *instant = arg;
    (void)tell(instant, TRANSFER_CAPTURE, 0, instant->count, patience_ns, true);
    return has_all_partitions(instant) ? 0 : -SKEIN_ENOLEADER;
}

static int
hold_all(struct transfer_snapshot *instant, uint32_t attempt)
{
    struct transfer_fetch *fetch = instant->fetch;
    struct partition_router router;
    partition_router_init(&router, fetch->shard, NULL);
    struct txn_target *targets = mem_alloc(instant->count * sizeof *targets);
    for (uint32_t i = 0; i < instant->count; i++) {
        const struct transfer_part *part = &instant->sources[(size_t)i * COPY_COUNT];
        targets[i] = (struct txn_target){part->id, part->request.generation};
    }
    const struct txn_snapshot hold = {targets, instant->count, attempt, capture_all, instant};
    int rc = txn_hold_snapshot(&router.coordinator, &hold, skein_deadline_in(fetch->timeout_ns));
    txn_coordinator_deinit(&router.coordinator);
    mem_free(targets);
    return rc;
}

int
transfer_fetch_snapshot(struct transfer_fetch *fetch, uint8_t parts, uint8_t first_parts)
{
    uint64_t until_ns = skein_deadline_in(TRANSFER_TIMEOUT_COUNT * fetch->timeout_ns);
    transfer_snapshot_close(fetch);
    fetch->why[0] = '\0';
    for (uint32_t hold_count = 0, wait_count = 0;;) {
        const struct partition_map *map = partition_shard_map(fetch->shard);
        struct transfer_part failed = {0};
        uint32_t epoch = map ? map->epoch : 0;
        int rc = -SKEIN_ENOLEADER;
        if (map) {
            struct transfer_snapshot *instant = list_partitions(fetch, map, parts, first_parts);
            fetch->instant = instant;
            rc = prepare_all(instant, wait_count);
            if (rc == 0 && (rc = hold_all(instant, hold_count++)) == 0)
                return 0;
            failed = instant->sources[(size_t)instant->failed * COPY_COUNT];
            transfer_snapshot_close(fetch);
        }
        /* A node of an older version prepares no source. */
        if (rc == -SKEIN_EPROTO || rc == -SKEIN_EFORMAT)
            return 0;
        if (fetch->why[0] || skein_cancelled())
            return rc;
        if (rc == -EINPROGRESS && wait_count < WAIT_COUNT_MAX) {
            wait_count++;
            until_ns = skein_deadline_in(TRANSFER_TIMEOUT_COUNT * fetch->timeout_ns);
        }
        if (skein_now_ns() >= until_ns) {
            bool knows_cause = rc == -SKEIN_ENOLEADER && failed.failure;
            (void)transfer_give_up(fetch, &failed, knows_cause ? failed.failure : rc);
            return rc;
        }
        if ((rc = transfer_tick(fetch)) < 0 ||
            (rc = partition_await_map(fetch->shard, epoch, SKEIN_NEVER)) < 0)
            return rc;
    }
}

int
transfer_snapshot_fetch_next(struct transfer_fetch *fetch, uint32_t slot, uint32_t *out_next_slot)
{
    struct transfer_snapshot *instant = fetch->instant;
    struct transfer_part *copies = &instant->sources[(size_t)instant->next * COPY_COUNT];
    int rc = -SKEIN_ENOTFOUND;
    skein_assert(instant->next < instant->count && copies->request.first_slot == slot);
    *out_next_slot = copies->request.last_slot + 1u;
    uint32_t first = copies[0].node == instant->silent_node;
    for (uint32_t turn = 0; turn < COPY_COUNT && rc < 0; turn++) {
        uint32_t i = (first + turn) % COPY_COUNT;
        const struct transfer_part part = copies[i]; /* the keeper may forget it meanwhile */
        bool has_spare = copies[1 - i].node && fetch->timeout_ns > SILENT_NS;
        if (!part.node)
            continue;
        rc = transfer_read_all(fetch, &part, has_spare ? SILENT_NS : fetch->timeout_ns);
        instant->silent_node = rc < 0 ? part.node : instant->silent_node;
        copies[i].node = 0;
        if (fetch->why[0] || skein_cancelled())
            return rc < 0 ? rc : -SKEIN_ECANCELED;
    }
    if (rc < 0) {
        (void)transfer_give_up(fetch, copies, rc);
        return -SKEIN_EAGAIN;
    }
    instant->next++;
    return 0;
}
