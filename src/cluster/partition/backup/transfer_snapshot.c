/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A consistent snapshot of all partitions (docs/design/recovery.md). Replicas are chosen and
 * prepared first, so that writers wait only while a transaction locks every partition, has them
 * capture their states, and releases the locks. The states are then fetched one by one.
 *
 *   prepare_all -> hold_all (lock, capture_all, unlock) -> transfer_snapshot_fetch_next
 *
 * Invariant: all captures of a snapshot are made under the locks of one transaction. If a partition
 * loses all its sources, no capture is reused, and the backup starts again.
 *
 * Nothing here is durable. If this node crashes, transaction recovery releases the locks, and the
 * sources time out.
 */
#include <errno.h>

#include "base/audit_outbox.h"
#include "base/mem.h"
#include "base/sometimes.h"
#include "base/units.h"
#include "cluster/partition/transport/router.h"
#include "cluster/partition/backup/transfer_part.h"
#include "cluster/partition/timeouts.h"
#include "replica/txn/txn_snapshot.h"
#include "skein/shard.h"

/* The interval between KEEP requests. It does not scale with the link's round trip, because a
 * source of an older release waits for a fixed time. */
#define KEEP_GAP_NS (2 * SECOND_NS)
#define STALL_NS_MAX UINT64_C(3000000000) /* the longest stall that capture_all injects */
/*
 * How many times a backup waits for a source that is busy, such as with writing a checkpoint. Each
 * wait is twice as long as the last, so together they take about a quarter of an hour.
 */
#define WAIT_COUNT_MAX 7u

/*
 * Each partition has up to two sources: the first source and a spare. A source without a node is
 * unused.
 */
#define COPY_COUNT 2u

struct transfer_snapshot {
    struct transfer_fetch *fetch;
    /* Each partition's first source and its spare. Partitions are ordered by key range. */
    struct transfer_part *sources;
    uint32_t count;           /* the number of partitions */
    uint32_t next;            /* the index of the next partition to fetch */
    uint32_t failed;          /* the partition that made the attempt fail */
    uint32_t silent_node;     /* the last node to fail; its sources are tried last */
    struct skein_scope scope; /* holds the fiber that keeps the sources alive */
};

/*
 * Sends @op to all sources of the partitions from @first up to @end. It forgets any source that no
 * longer exists and, with @must_succeed, any source that fails. **Returns** the number of sources
 * that did not succeed.
 */
static uint32_t
tell(struct transfer_snapshot *snapshot, enum transfer_op op, uint32_t first, uint32_t end,
     uint64_t patience_ns, bool must_succeed)
{
    struct partition_call *calls = mem_alloc((size_t)snapshot->count * COPY_COUNT * sizeof *calls);
    uint32_t *places = mem_alloc((size_t)snapshot->count * COPY_COUNT * sizeof *places);
    uint32_t count = 0, refused_count = 0;
    for (uint32_t i = first * COPY_COUNT; i < end * COPY_COUNT; i++) {
        places[count] = i;
        if (snapshot->sources[i].node)
            calls[count++] = transfer_call(snapshot->fetch, &snapshot->sources[i], op);
    }
    partition_call_all(snapshot->fetch->shard, calls, count, skein_deadline_in(patience_ns));
    for (uint32_t i = 0; i < count; i++) {
        struct replica_call *call = &calls[i].call;
        bool agrees = call->status == 0 && call->reply.count == 1 && call->reply.data[0] == 1;
        refused_count += !agrees;
        if (call->status < 0 && call->status != -SKEIN_ENOTFOUND)
            snapshot->sources[places[i]].failure = call->status;
        if (op == TRANSFER_CLOSE || call->status == -SKEIN_ENOTFOUND ||
            call->status == -SKEIN_EMOVED || (must_succeed && !agrees))
            snapshot->sources[places[i]].node = 0;
        bytes_unref(&call->command);
        bytes_unref(&call->reply);
    }
    mem_free(calls);
    mem_free(places);
    return refused_count;
}

/* Keeps the sources from timing out while a slow client delays the fetch. It also closes unused
 * spares, so that the fetch never waits for a spare whose node is down. */
static void
keeper_main(void *arg)
{
    struct transfer_snapshot *snapshot = arg;
    while (skein_sleep(skein_deadline_in(KEEP_GAP_NS)) == 0) {
        (void)tell(snapshot, TRANSFER_KEEP, snapshot->next, snapshot->count,
                   timeouts_ns(partition_timeouts(snapshot->fetch->shard), TIMEOUT_COMMIT), false);
        (void)tell(snapshot, TRANSFER_CLOSE, 0, snapshot->next,
                   timeouts_ns(partition_timeouts(snapshot->fetch->shard), TIMEOUT_BARRIER), false);
    }
}

void
transfer_snapshot_close(struct transfer_fetch *fetch)
{
    struct transfer_snapshot *snapshot = fetch->snapshot;
    if (!snapshot)
        return;
    skein_shield(true);
    skein_scope_cancel(&snapshot->scope);
    skein_scope_join(&snapshot->scope);
    skein_shield(false);
    (void)tell(snapshot, TRANSFER_CLOSE, 0, snapshot->count,
               timeouts_ns(partition_timeouts(fetch->shard), TIMEOUT_BARRIER), false);
    mem_free(snapshot->sources);
    mem_free(snapshot);
    fetch->snapshot = NULL;
}

/* ---- choosing the sources ---- */

static struct transfer_snapshot *
list_partitions(struct transfer_fetch *fetch, const struct partition_map *map, uint8_t parts,
                uint8_t first_parts)
{
    struct transfer_snapshot *snapshot = mem_zalloc(sizeof *snapshot);
    snapshot->fetch = fetch;
    snapshot->sources = mem_zalloc((size_t)map->count * COPY_COUNT * sizeof *snapshot->sources);
    skein_scope_init(&snapshot->scope);
    for (uint32_t slot = 0; slot < SKEIN_PARTITION_SLOT_COUNT; snapshot->count++) {
        struct transfer_part *copies = &snapshot->sources[(size_t)snapshot->count * COPY_COUNT];
        skein_assert(snapshot->count < map->count);
        copies[0] = copies[1] = transfer_part_at(map, parts | (slot ? 0 : first_parts), slot);
        slot = copies[0].request.last_slot + 1u;
    }
    return snapshot;
}

/* Returns another node that is up and has a replica that is not leaving, or 0. */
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
prepare_copies(struct transfer_snapshot *snapshot, uint32_t copy, uint64_t patience_ns)
{
    struct partition_call *calls = mem_alloc(snapshot->count * sizeof *calls);
    uint32_t *places = mem_alloc(snapshot->count * sizeof *places), count = 0;
    int rc = 0;
    for (uint32_t i = 0; i < snapshot->count; i++) {
        struct transfer_part part = snapshot->sources[(size_t)i * COPY_COUNT];
        part.node = copy ? choose_spare(snapshot->fetch->shard, &part) : 0;
        places[count] = i;
        if (copy == 0 || part.node)
            calls[count++] = transfer_call(snapshot->fetch, &part, TRANSFER_PREPARE);
    }
    partition_call_all(snapshot->fetch->shard, calls, count, skein_deadline_in(patience_ns));
    for (uint32_t i = 0; i < count; i++) {
        struct replica_call *call = &calls[i].call;
        if (call->status == 0)
            call->status = transfer_take_source(
                &snapshot->sources[(size_t)places[i] * COPY_COUNT + copy], call->reply);
        if (rc == 0 && (rc = call->status) < 0)
            snapshot->failed = places[i];
        bytes_unref(&call->command);
        bytes_unref(&call->reply);
    }
    mem_free(calls);
    mem_free(places);
    return rc;
}

static bool
has_all_partitions(struct transfer_snapshot *snapshot)
{
    for (uint32_t i = 0; i < snapshot->count; i++) {
        const struct transfer_part *copies = &snapshot->sources[(size_t)i * COPY_COUNT];
        snapshot->failed = i;
        if (!copies[0].node && !copies[1].node)
            return false;
    }
    return true;
}

static int
prepare_all(struct transfer_snapshot *snapshot, uint32_t wait_count)
{
    struct transfer_fetch *fetch = snapshot->fetch;
    for (uint32_t i = 0; i < snapshot->count; i++) {
        snapshot->failed = i;
        if (transfer_awaits_pruning(fetch, &snapshot->sources[(size_t)i * COPY_COUNT]))
            return -SKEIN_EMOVED;
    }
    int rc = prepare_copies(snapshot, 0, fetch->timeout_ns);
    if (rc == 0 && fetch->has_spares)
        (void)prepare_copies(
            snapshot, 1, timeouts_ns(partition_timeouts(snapshot->fetch->shard), TIMEOUT_BARRIER));
    if (rc == 0)
        rc = skein_spawn(&snapshot->scope, "backup-keeper", keeper_main, snapshot,
                         SKEIN_STACK_LARGE);
    /*
     * A source may have to wait for a checkpoint that is being written, or for another backup. Two
     * backups can deadlock that way on different nodes, so each abandons its attempt after a random
     * time.
     */
    uint64_t until_ns = skein_deadline_in(
        (timeouts_ns(partition_timeouts(snapshot->fetch->shard), TIMEOUT_COMMIT) +
         skein_random() % timeouts_ns(partition_timeouts(snapshot->fetch->shard), TIMEOUT_COMMIT))
        << wait_count);
    while (rc == 0 && !fetch->has_spares &&
           tell(snapshot, TRANSFER_KEEP, 0, snapshot->count,
                timeouts_ns(partition_timeouts(snapshot->fetch->shard), TIMEOUT_COMMIT), false) > 0)
        rc = skein_now_ns() < until_ns ? transfer_tick(fetch) : -EINPROGRESS;
    return rc == 0 && !has_all_partitions(snapshot) ? -SKEIN_ENOLEADER : rc;
}

/* ---- the snapshot ---- */

static int
capture_all(void *arg, uint64_t patience_ns)
{
    struct transfer_snapshot *snapshot = arg;
    (void)audit_outbox(AUDIT_OUTBOX_CAPTURING, skein_fiber_self());
    /* Simulate a stall of this node between two requests, which may outlast its locks. */
    if (buggify("backup.captures_apart")) {
        (void)tell(snapshot, TRANSFER_CAPTURE, 0, snapshot->count / 2, patience_ns, true);
        (void)!skein_sleep(skein_deadline_in(skein_random() % STALL_NS_MAX));
    }
    (void)tell(snapshot, TRANSFER_CAPTURE, 0, snapshot->count, patience_ns, true);
    return has_all_partitions(snapshot) ? 0 : -SKEIN_ENOLEADER;
}

static int
hold_all(struct transfer_snapshot *snapshot, uint32_t attempt)
{
    struct transfer_fetch *fetch = snapshot->fetch;
    struct partition_router router;
    partition_router_init(&router, fetch->shard, NULL);
    struct txn_target *targets = mem_alloc(snapshot->count * sizeof *targets);
    for (uint32_t i = 0; i < snapshot->count; i++) {
        const struct transfer_part *part = &snapshot->sources[(size_t)i * COPY_COUNT];
        targets[i] = (struct txn_target){part->id, part->request.generation};
    }
    const struct txn_snapshot hold = {targets, snapshot->count, attempt, capture_all, snapshot};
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
            struct transfer_snapshot *snapshot = list_partitions(fetch, map, parts, first_parts);
            fetch->snapshot = snapshot;
            rc = prepare_all(snapshot, wait_count);
            if (rc == 0 && (rc = hold_all(snapshot, hold_count++)) == 0)
                return 0;
            sometimes("backup.snapshot_attempt_failed");
            failed = snapshot->sources[(size_t)snapshot->failed * COPY_COUNT];
            transfer_snapshot_close(fetch);
        }
        /* An edition without locks cannot hold the partitions, so take them one by one. */
        if (rc == -SKEIN_EFORMAT)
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
    struct transfer_snapshot *snapshot = fetch->snapshot;
    struct transfer_part *copies = &snapshot->sources[(size_t)snapshot->next * COPY_COUNT];
    int rc = -SKEIN_ENOTFOUND;
    skein_assert(snapshot->next < snapshot->count && copies->request.first_slot == slot);
    *out_next_slot = copies->request.last_slot + 1u;
    uint32_t first = copies[0].node == snapshot->silent_node;
    for (uint32_t turn = 0; turn < COPY_COUNT && rc < 0; turn++) {
        uint32_t i = (first + turn) % COPY_COUNT;
        /* Copy the source, because keeper_main may clear it meanwhile. */
        const struct transfer_part part = copies[i];
        /*
         * A live source answers a READ within half a second plus the network delay. If it is silent
         * for longer, the spare source is used instead.
         */
        uint64_t silent_ns =
            SECOND_NS / 2 + timeouts_ns(partition_timeouts(fetch->shard), TIMEOUT_COMMIT);
        bool has_spare = copies[1 - i].node && fetch->timeout_ns > silent_ns;
        if (!part.node)
            continue;
        sometimes_if(i == 1, "backup.spare_source_used");
        rc = transfer_read_all(fetch, &part, has_spare ? silent_ns : fetch->timeout_ns);
        snapshot->silent_node = rc < 0 ? part.node : snapshot->silent_node;
        copies[i].node = 0;
        if (fetch->why[0] || skein_cancelled())
            return rc < 0 ? rc : -SKEIN_ECANCELED;
    }
    if (rc < 0) {
        sometimes("backup.snapshot_lost");
        (void)transfer_give_up(fetch, copies, rc);
        return -SKEIN_EAGAIN;
    }
    snapshot->next++;
    return 0;
}
