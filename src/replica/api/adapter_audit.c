/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lets the simulator compare the replicas of a user's machine, whichever versions they run.
 *
 * Each command must get the same reply, and have the same net effect on a table. Any other machine
 * is compared by its state. The bytes of snapshot_save prove nothing, because equal states may be
 * saved in another order, or with padding, capacities and seeds. Two things must be equal on all
 * replicas at one log index: the machine's digest, if it has one, and its answers. So each replica
 * takes some digests unasked, and answers the queries that clients have sent to any of them.
 */
#include "base/hash/table.h"
#include "base/mem_faults.h"
#include "core/stand_in.h"
#include "replica/api/adapter.h"
#include "replica/audit.h"
#include "replica/digest.h"
#include "replica/pruning.h"
#include "replica/replica.h"
#include "replica/state/replica.h"
#include "table/api.h"
#include "table/changes.h"

/* A busy replica takes a digest at every multiple of this index. */
#define DIGEST_ENTRY_COUNT 32u

/* ---- the effects of commands ---- */

void
adapter_audit_begin(struct adapted *adapted, struct table_guard *guard)
{
    adapted->audited_changes.count = 0;
    adapted->audited_fault_count = mem_fault_count();
    if (!guard->changes)
        guard->changes = &adapted->audited_changes;
    guard->lists_replaced = true;
}

enum value_form { VALUE_IGNORED, VALUE_STORED, VALUE_CANONICAL };

/*
 * Sums the rows that @changes add, minus those that they replace, so that neither their order nor a
 * write without an effect counts. **Returns** false if a value has no canonical form.
 */
static bool
sum_changes(const struct adapted *adapted, struct bytes changes, enum value_form form,
            uint64_t *out_sum)
{
    struct wire_reader in = wire_reader_of(changes.data, changes.count);
    struct wire_writer scratch = {0};
    bool is_readable = true;
    *out_sum = 0;
    for (struct table_change change; is_readable && table_change_next(&in, &change);) {
        bool is_row = change.kind == TABLE_CHANGE_PUT || change.kind == TABLE_CHANGE_BEFORE;
        struct bytes value = form == VALUE_STORED ? change.value : (struct bytes){0};
        if (change.kind == TABLE_CHANGE_REMOVAL)
            continue;
        if (is_row && form == VALUE_CANONICAL) {
            scratch.count = 0;
            is_readable = adapted->adapter->extras.digest_value(
                change.value.data, change.value.count, &(struct skein_reply){&scratch});
            value = bytes_borrow(scratch.data, scratch.count);
        }
        const uint64_t parts[] = {is_row ? TABLE_CHANGE_PUT : change.kind,
                                  hash_bytes(0, change.key.data, change.key.count),
                                  hash_bytes(0, value.data, value.count)};
        uint64_t hash = hash_bytes(0, parts, sizeof parts);
        *out_sum += change.kind == TABLE_CHANGE_BEFORE ? 0 - hash : hash;
    }
    wire_writer_deinit(&scratch);
    return is_readable;
}

static bool
is_equivalent(const struct audit_changes *own, const void *other, uint64_t other_bytes)
{
    uint64_t own_sum, other_sum;
    return !sum_changes(own->owner, bytes_borrow(own->list, own->list_bytes), VALUE_CANONICAL,
                        &own_sum) ||
           !sum_changes(own->owner, bytes_borrow(other, other_bytes), VALUE_CANONICAL,
                        &other_sum) ||
           own_sum == other_sum;
}

static struct audit_event
event_at(struct adapted *adapted, enum audit_kind kind, const struct replica_command *command)
{
    struct audit_event event = {kind, audit_replica_of(adapted->replica),
                                .version = adapter_upgrade_ops.digest_tag(adapted)};
    event.replica.index = command->index;
    event.replica.time_ms = command->time_ms;
    return event;
}

void
adapter_audit_effect(struct adapted *adapted, const struct replica_command *command,
                     uint64_t ordinal, const struct table_guard *guard,
                     const struct wire_writer *out, size_t reply_at)
{
    const struct adapter *adapter = adapted->adapter;
    char why[512] = "";
    if (!adapted->replica || !adapted->replica->raft || adapter->is_compared_by_binding ||
        adapter->ops.failure(adapted, why) < 0)
        return;
    struct bytes list = bytes_borrow(guard->changes->data, guard->changes->count);
    if (guard->undo && adapter_undo_cause(guard) != UNDO_NONE)
        list = (struct bytes){0};
    struct audit_changes changes = {.list = list.data, .list_bytes = list.count, .owner = adapted};
    (void)sum_changes(adapted, list, VALUE_IGNORED, &changes.key_sum);
    (void)sum_changes(adapted, list, VALUE_STORED, &changes.sum);
    changes.is_equivalent = adapter->extras.digest_value ? is_equivalent : NULL;
    struct audit_event event = event_at(adapted, AUDIT_EFFECT, command);
    event.ordinal = (uint32_t)ordinal;
    event.request.address = &changes;
    event.request.command = audit_hash(command->data.data, command->data.count);
    /* A replica that lacked the memory for its reply may answer with an error, as skein-etcd does.
     * Its changes must still equal those of the others. */
    if (out && mem_fault_count() == adapted->audited_fault_count) {
        size_t count = out->count - reply_at;
        event.request.reply = audit_hash(count ? out->data + reply_at : NULL, count) | 1;
    }
    (void)audit_hook(&event);
}

void
adapter_audit_torn(struct adapted *adapted, const struct replica_command *command)
{
    if (!adapted->replica->raft) /* a tool replays the log */
        return;
    const struct audit_event event = event_at(adapted, AUDIT_TORN, command);
    (void)audit_hook(&event);
}

/* ---- the states of machines that are not tables ---- */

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
                                .version = adapter_upgrade_ops.digest_tag(adapted)};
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
