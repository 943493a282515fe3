/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lets the simulator compare the states of a machine that is not a table.
 *
 * The bytes of snapshot_save prove nothing, because equal states may be saved in another order, or
 * with padding, capacities and seeds. Two things must be equal on all replicas at one log index:
 * the machine's digest, if it has one, and its answers. So each replica takes some digests unasked,
 * and answers the queries that clients have sent to any of them.
 */
#include "core/stand_in.h"
#include "replica/api/adapter.h"
#include "replica/audit.h"
#include "replica/digest.h"
#include "replica/pruning.h"
#include "replica/replica.h"
#include "replica/state/replica.h"

/* A busy replica takes a digest at every multiple of this index. */
#define DIGEST_ENTRY_COUNT 32u

static bool
is_compared(const struct adapted *adapted)
{
    return !adapted->adapter->is_table && !adapted->adapter->is_compared_by_binding &&
           adapted->replica && adapted->replica->raft && !adapted->replica->host->options.witness;
}

static struct audit_event
event_of(struct adapted *adapted, enum audit_kind kind, struct audit_probe *probe)
{
    return (struct audit_event){kind, audit_replica_of(adapted->replica), .request.address = probe,
                                .effect.version = adapter_upgrade_ops.digest_tag(adapted)};
}

void
adapter_audit_query(struct adapted *adapted, struct bytes query)
{
    struct audit_probe probe = {query.data, query.count};
    if (!is_compared(adapted))
        return;
    const struct audit_event event = event_of(adapted, AUDIT_QUERY, &probe);
    (void)audit_hook(&event);
}

/* The order of the bytes is ignored, because an answer may list a hash table. */
static uint64_t
hash_unordered(const struct wire_writer *answer)
{
    uint64_t counts[256] = {0};
    for (size_t i = 0; i < answer->count; i++)
        counts[answer->data[i]]++;
    return audit_hash(counts, sizeof counts) | 1;
}

/* **Returns** the hash of the answer, or 0 if it may depend on more than the state. */
static uint64_t
ask(struct adapted *adapted, const struct audit_probe *probe)
{
    const struct replica *replica = adapted->replica;
    const struct replica_command query = {replica->applied_index, replica->log_time_ms,
                                          bytes_borrow(probe->query, probe->query_bytes)};
    struct wire_writer answer = {0};
    char why[512] = "";
    bool is_pure = adapter_probe(adapted, &query, &answer);
    uint64_t hash = hash_unordered(&answer);
    wire_writer_deinit(&answer);
    return is_pure && adapted->adapter->ops.failure(adapted, why) == 0 ? hash : 0;
}

void
adapter_audit_state(void *machine, struct replica *replica, bool has_applied)
{
    struct adapted *adapted = machine;
    char why[512] = "";
    if (!stand_in || !is_compared(adapted) || replica->phase != REPLICA_RUNNING ||
        !replica_machine_is_whole(replica) || replica->quarantine.cause != QUARANTINE_NONE ||
        adapted->entry_index > replica->applied_index || pruning_holds_keyless(replica) ||
        adapted->adapter->ops.failure(adapted, why) < 0)
        return;
    struct audit_probe probe = {.has_applied = has_applied};
    struct audit_event event = event_of(adapted, AUDIT_PROBE, &probe);
    for (; audit_hook(&event), probe.query; event.ordinal++)
        event.request.reply = ask(adapted, &probe);
    bool is_due = has_applied ? replica->applied_index % DIGEST_ENTRY_COUNT == 0 : probe.is_idle;
    if (probe.compares && is_due)
        digest_sample(replica);
}
