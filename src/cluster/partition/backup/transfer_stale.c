/* SPDX-License-Identifier: Apache-2.0 */
/* A partition for a stale backup, which needs no leader: of the replicas that answer, the one that
 * has applied the most sends its state as it is. */
#include <inttypes.h>
#include <stdio.h>

#include "cluster/partition/backup/transfer_part.h"
#include "replica/snapshot/backup_sink.h"
#include "skein/shard.h"

#define PAUSE_NS UINT64_C(200000000)

/* **Returns** the node, or 0. */
static uint32_t
most_advanced(const struct replica_reports *reports, uint32_t partition)
{
    const struct replica_report *best = NULL;
    for (size_t i = 0; i < reports->count; i++) {
        const struct replica_report *one = replica_reports_at(reports, i);
        if (one->partition == partition && replica_report_is_listed(one) &&
            one->applied_index > (best ? best->applied_index : 0))
            best = one;
    }
    return best ? best->node : 0;
}

static int
try_fetch(struct transfer_fetch *fetch, uint8_t parts, uint32_t slot,
          struct transfer_part *out_part)
{
    struct partition_map *map = partition_map_ref(partition_shard_map(fetch->shard));
    *out_part = transfer_part_at(map, parts, slot);
    if (fetch->awaits_pruning && out_part->pruning)
        out_part->request.parts |= TRANSFER_PRUNING;
    /* Asking waits for the nodes that are down, so the answers serve until a transfer fails. */
    if (fetch->reports.count == 0)
        replica_reports_collect(fetch->shard, map, REPLICA_REPORTS_ALL, &fetch->reports);
    partition_map_unref(map);
    out_part->node = most_advanced(&fetch->reports, out_part->id);
    int rc =
        out_part->node ? transfer_open(fetch, out_part, TRANSFER_OPEN_STALE) : -SKEIN_ENOTFOUND;
    if (rc == 0)
        rc = transfer_read_all(fetch, out_part, fetch->timeout_ns);
    return rc;
}

static void
name_part(const struct transfer_part *part, char out_name[64])
{
    if (part->request.parts == TRANSFER_ROOT)
        snprintf(out_name, 64, "the root");
    else
        snprintf(out_name, 64, "partition %" PRIu32 " (slots %u-%u)", part->id,
                 part->request.first_slot, part->request.last_slot);
}

/* Only a partition without any replica is skipped, and never one whose transfer has failed. A
 * backup must have some data, or it would only look like a rescue. */
static bool
may_skip(const struct transfer_fetch *fetch, const struct transfer_part *part)
{
    uint32_t slot_count = part->request.last_slot + 1u - part->request.first_slot;
    return fetch->sink && fetch->sink->leave_out && !part->node &&
           part->request.parts != TRANSFER_ROOT &&
           fetch->missing_slot_count + slot_count < SKEIN_PARTITION_SLOT_COUNT;
}

static int
skip(struct transfer_fetch *fetch, const struct transfer_part *part)
{
    char name[64];
    name_part(part, name);
    fetch->missing_slot_count += part->request.last_slot + 1u - part->request.first_slot;
    fetch->bytes = 0;
    int rc = fetch->sink->leave_out(fetch->sink, name);
    return rc < 0 ? rc : TRANSFER_SKIPPED;
}

static int
give_up(struct transfer_fetch *fetch, const struct transfer_part *part, int rc)
{
    const char *cause = skein_error_text(rc);
    char name[64];
    name_part(part, name);
    if (!part->node && part->request.parts != TRANSFER_ROOT && fetch->missing_slot_count == 0)
        cause = "no node that answers has its data; start a node that has the data, or give "
                "--partial to save the other partitions";
    else if (!part->node)
        cause = "no node that answers has its data; start a node that has the data";
    else if (rc == -SKEIN_EMOVED)
        cause = "its most recent replica has other slots than this node's map shows; ask another "
                "node, or "
                "recover the cluster";
    else if (rc == -SKEIN_EBUSY && fetch->awaits_pruning)
        cause = "it is in the middle of a migration, a load or the removal of a split's keys; copy "
                "the data directories instead, and recover the cluster";
    else if (rc == -SKEIN_EPROTO)
        cause = "the node with its best replica runs an older version";
    snprintf(fetch->why, 512, "%s is unavailable: %s", name, cause);
    return rc;
}

int
transfer_stale_fetch(struct transfer_fetch *fetch, uint8_t parts, uint32_t slot,
                     uint32_t *out_next_slot)
{
    struct transfer_part part = {0};
    uint64_t until_ns = skein_deadline_in(TRANSFER_TIMEOUT_COUNT * fetch->timeout_ns);
    if (!partition_shard_map(fetch->shard))
        return transfer_give_up(fetch, &part, -SKEIN_ENOLEADER);
    for (;;) {
        int rc = try_fetch(fetch, parts, slot, &part);
        *out_next_slot = part.request.last_slot + 1u;
        if (rc == 0 || fetch->why[0] || skein_cancelled())
            return rc;
        /* The nodes that are down have been waited for at the first partition that was skipped. */
        bool is_late = skein_now_ns() >= until_ns || (!part.node && fetch->missing_slot_count > 0);
        if (is_late && may_skip(fetch, &part))
            return skip(fetch, &part);
        if (is_late)
            return give_up(fetch, &part, rc);
        replica_reports_deinit(&fetch->reports);
        fetch->reports = (struct replica_reports){0};
        if ((rc = transfer_tick(fetch)) < 0 || (rc = skein_sleep(skein_deadline_in(PAUSE_NS))) < 0)
            return rc;
    }
}
