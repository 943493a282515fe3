/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Removes from a user's state machine what a split has given away, and hides it meanwhile
 * (docs/design/services.md).
 *
 * Invariants:
 * - What is hidden follows from the record of replica/pruning.h alone.
 * - A drop command removes only hidden rows, so the machine cannot observe its progress.
 * - No hidden row is written, so none is left behind the cursor.
 */
#include <string.h>

#include "base/mutation.h"
#include "base/units.h"
#include "cluster/partition/api/api_table.h"
#include "cluster/partition/api/commands.h"
#include "replica/control.h"
#include "replica/fence.h"
#include "replica/locks/locks.h"
#include "replica/pruning.h"
#include "replica/replica.h"
#include "skein/shard.h"
#include "table/api.h"

/* These two must never change, because they determine the effect of a log entry. */
#define DROP_VISIT_COUNT 512u /* the rows that one drop command examines */
#define KEPT_COUNT_MAX 1024u  /* the keys in the removed slots that a machine may write again */

/* A simulation's table is small, so its first step is short, and a pause follows. */
#define SIMULATED_VISIT_COUNT_MAX 16u
#define SIMULATED_PAUSE_NS_MAX (500 * MS_NS)

/* ---- rules ---- */

enum rule_kind { RULE_GIVEN, RULE_STRAYS };

static void
put_rule(struct wire_writer *out, enum rule_kind kind, struct partition_slots slots)
{
    wire_put_u8(out, (uint8_t)kind);
    wire_put_u16(out, slots.first);
    wire_put_u16(out, slots.end);
}

static bool
is_removed(const struct table_mask *mask, struct bytes row_key)
{
    const struct adapted *adapted = mask->owner;
    /* A Raft group that forgot its count of messages would repeat their ids. */
    if (adapted->adapter->extras.outbox_edition && outbox_area_of(row_key) == OUTBOX_CLOCK)
        return false;
    const struct bytes key = partition_table_routing_key(adapted->adapter, row_key);
    struct wire_reader in = wire_reader_of(mask->rule.data, mask->rule.count);
    uint8_t kind = wire_get_u8(&in);
    struct partition_slots slots = {.first = wire_get_u16(&in)};
    slots.end = wire_get_u16(&in);
    if (kind == RULE_GIVEN) {
        uint32_t slot = skein_partition_slot(key.data, key.count);
        if (slot < slots.first || slot >= slots.end)
            return false;
    } else if (!partition_table_is_stray(slots, key)) {
        return false;
    }
    for (uint64_t hash = txn_key_hash(row_key.data, row_key.count); wire_left(&in) >= 8;)
        if (wire_get_u64(&in) == hash)
            return false;
    return true;
}

int
partition_fence_split(struct replica *replica, uint32_t generation, struct partition_slots given,
                      uint64_t deadline_ns)
{
    struct wire_writer body = {0};
    skein_assert(pruning_is_offered(replica));
    wire_put_u32(&body, generation);
    put_rule(&body, RULE_GIVEN, given);
    return control_change(replica, CONTROL_FENCE, &body, deadline_ns);
}

/* ---- hiding ---- */

/* The machine cannot have seen a hidden row, so what it writes there is a new entry of its own,
 * such as a timer's total. The rule lists that key from now on, so that it stays. */
static const char *
keep_written_row(const struct table_mask *mask, struct bytes row_key)
{
    struct adapted *adapted = mask->owner;
    struct wire_writer rule = {0};
    if (!is_removed(mask, row_key))
        return NULL;
    if (audit_is_on())
        partition_table_audit(adapted, AUDIT_FOREIGN,
                              partition_table_routing_key(adapted->adapter, row_key));
    if (mask->rule.count >= PRUNING_RULE_BYTES + 8 * KEPT_COUNT_MAX)
        return "a split is removing the entry's hash slot; give the entries that belong to a whole "
               "partition an empty routing_key";
    struct pruning pruning = pruning_get(adapted->replica);
    wire_put_raw(&rule, pruning.rule.data, pruning.rule.count);
    wire_put_u64(&rule, txn_key_hash(row_key.data, row_key.count));
    bytes_unref(&pruning.rule);
    pruning.rule = txn_view(&rule);
    pruning_set(adapted->replica, pruning);
    wire_writer_deinit(&rule);
    partition_update_mask(adapted);
    return NULL;
}

void
partition_update_mask(struct adapted *adapted)
{
    struct skein_table *table = adapted->user;
    struct table_mask mask = {.rule = pruning_get(adapted->replica).rule};
    /* Keep an unchanged mask, because it may have counted its rows. */
    if (skein_bytes_equal(bytes_to_public(mask.rule), bytes_to_public(table->mask.rule))) {
        bytes_unref(&mask.rule);
        return;
    }
    if (mask.rule.count > 0)
        mask = (struct table_mask){is_removed, keep_written_row, adapted, mask.rule};
    if (mutation_on(MUTATION_SPLIT_HIDES_NOTHING))
        mask.hides = NULL;
    table_set_mask(table, mask);
}

bool
partition_shows_foreign(const struct adapted *adapted, bool is_pruning)
{
    struct pruning pruning = pruning_get(adapted->replica);
    bytes_unref(&pruning.rule);
    if (pruning.state == PRUNING_NONE || pruning.generation != fence_generation(adapted->replica))
        return is_pruning;
    return pruning.state != PRUNING_DONE && !adapted->adapter->extras.routing_key;
}

/* ---- dropping ---- */

struct drop {
    struct skein_partition_range keep;
    struct bytes from; /* it travels in the command, so that every replica removes the same rows */
    unsigned visit_count;
    bool follows_mask; /* otherwise everything outside `keep` goes, as before log edition 8 */
};

static bool
drops(const struct adapted *adapted, const struct drop *drop, struct bytes row_key)
{
    if (drop->follows_mask)
        return is_removed(&((const struct skein_table *)adapted->user)->mask, row_key);
    const struct bytes key = partition_table_routing_key(adapted->adapter, row_key);
    return !skein_partition_contains(&drop->keep, key.data, key.count);
}

static bool
drop_rows(struct adapted *adapted, const struct drop *drop, struct wire_writer *out_next)
{
    struct table *table = ((struct skein_table *)adapted->user)->inner;
    /* Iterate over a snapshot, because its cursor stays valid while rows are removed. */
    struct table_snapshot *snapshot = table->ops->snapshot_take(table);
    struct table_cursor *cursor =
        table->ops->cursor_open(table, snapshot, drop->from.data, drop->from.count);
    struct bytes key = {0}, value;
    int rc = table->ops->cursor_next(cursor, &key, &value);
    for (unsigned count = 0; rc == 0 && count < drop->visit_count; count++) {
        if (drops(adapted, drop, key))
            rc = table_remove_any(adapted->user, key, value.count);
        if (rc == 0)
            rc = table->ops->cursor_next(cursor, &key, &value);
    }
    if (rc < 0 && rc != -SKEIN_ENOTFOUND && adapted->failure == 0)
        adapted->failure = rc;
    if (rc == 0)
        wire_put_raw(out_next, key.data, key.count);
    table->ops->cursor_close(cursor);
    table->ops->snapshot_release(snapshot);
    return rc == -SKEIN_ENOTFOUND;
}

/* **Returns** whether nothing is left to remove. */
static bool
drop_some(struct adapted *adapted, const struct drop *drop, struct wire_writer *out_next)
{
    const struct skein_partitions_options *options = partition_api_options_of(adapted);
    if (adapted->adapter->extras.routing_key)
        return drop_rows(adapted, drop, out_next);
    if (!options->drop) {
        adapted->failure = -SKEIN_EFORMAT;
        adapted->failure_text =
            "the cluster is partitioned, and this version of the program cannot "
            "be; run one that has a routing_key, or drop and merge";
        return false;
    }
    owner_forbid_suspending(
        "a state machine's drop callback suspended; do not sleep, wait or do I/O in it");
    bool is_done = options->drop(adapted->user, &drop->keep);
    owner_forbid_suspending(NULL);
    return is_done;
}

/* Like drop_some, and takes the partition's record through its states. */
static bool
drop_recorded(struct adapted *adapted, struct drop drop, uint64_t index,
              struct wire_writer *out_next)
{
    const struct partition_slots own = partition_range_slots(drop.keep);
    uint32_t generation = fence_offline_generation(adapted->replica);
    struct pruning pruning = pruning_get(adapted->replica);
    drop.follows_mask = adapted->adapter->extras.routing_key != NULL;
    /* After a recovery, or the fence of an older edition, only this command names a range. */
    if (pruning.state == PRUNING_NONE || pruning.generation != generation) {
        struct wire_writer rule = {0};
        put_rule(&rule, RULE_STRAYS, own);
        bytes_unref(&pruning.rule);
        pruning = (struct pruning){PRUNING_FENCED, generation, bytes_copy(rule.data, rule.count)};
        wire_writer_deinit(&rule);
    }
    if (pruning.state == PRUNING_DONE)
        return true;
    if (pruning.state == PRUNING_FENCED) {
        /* A timer would search a table without slots to its end, only to find nothing. */
        pruning.state = drop.follows_mask && own.first < own.end ? PRUNING_HIDING : PRUNING_HOLDING;
        pruning_set(adapted->replica, pruning);
        /* The end of a load reaches only the partitions that own slots. */
        if (own.first == own.end)
            pruning_set_loading(adapted->replica, false);
        drop.from.count = 0;
        if (audit_is_on())
            drop.visit_count = 1 + (unsigned)(index % SIMULATED_VISIT_COUNT_MAX);
        adapter_note_change(adapted);
    }
    if (drop.follows_mask)
        partition_update_mask(adapted);
    bool is_done = drop_some(adapted, &drop, out_next);
    if (is_done) {
        pruning.state = PRUNING_DONE;
        pruning_set(adapted->replica, pruning);
        adapter_note_change(adapted);
    }
    bytes_unref(&pruning.rule);
    return is_done;
}

void
partition_apply_drop(struct adapted *adapted, const struct replica_command *command,
                     struct wire_writer *reply)
{
    const uint8_t *data = command->data.data;
    struct drop drop = {{.scheme = data[1], .endless = data[2]},
                        bytes_borrow(data + DROP_BYTES, command->data.count - DROP_BYTES),
                        DROP_VISIT_COUNT};
    struct wire_writer next = {0};
    memcpy(&drop.keep.start, data + 3, sizeof drop.keep.start);
    memcpy(&drop.keep.end, data + 3 + sizeof drop.keep.start, sizeof drop.keep.end);
    drop.keep.start.count &= SKEIN_PARTITION_BOUND_BYTES;
    drop.keep.end.count &= SKEIN_PARTITION_BOUND_BYTES;
    bool is_done = pruning_is_offered(adapted->replica)
                       ? drop_recorded(adapted, drop, command->index, &next)
                       : drop_some(adapted, &drop, &next);
    if (!adapted->adapter->extras.routing_key)
        adapter_note_drop(adapted, is_done);
    if (reply) {
        wire_put_u8(reply, is_done);
        wire_put_raw(reply, next.data, next.count);
    }
    wire_writer_deinit(&next);
    skein_wake_all(&adapted->changed);
}

/* This ignores the record, because the replayed map may precede the split that the record names. */
int
partition_api_prune_offline(struct replica *replica, const struct skein_partition_range *keep)
{
    struct adapted *adapted = replica_machine(replica);
    struct wire_writer from = {0};
    char why[512] = "";
    int rc = 0;
    for (bool is_done = false; rc == 0 && !is_done;) {
        struct wire_writer next = {0};
        is_done =
            drop_some(adapted, &(struct drop){*keep, txn_view(&from), DROP_VISIT_COUNT}, &next);
        wire_writer_deinit(&from);
        from = next;
        if (adapted->adapter->ops.failure)
            rc = adapted->adapter->ops.failure(adapted, why);
    }
    wire_writer_deinit(&from);
    return rc;
}

int
partition_api_prune(void *owner, struct replica *replica, uint32_t generation,
                    const struct skein_partition_range *keep, struct wire_writer *cursor,
                    uint64_t deadline_ns)
{
    struct wire_writer command = {0};
    wire_put_raw(&command, (uint8_t[]){COMMAND_DROP, (uint8_t)keep->scheme, keep->endless}, 3);
    wire_put_raw(&command, &keep->start, sizeof keep->start);
    wire_put_raw(&command, &keep->end, sizeof keep->end);
    wire_put_raw(&command, cursor->data, cursor->count);
    struct replica_call call = {.replica = replica,
                                .kind = REPLICA_WRITE,
                                .generation = generation,
                                .command = bytes_copy(command.data, command.count)};
    wire_writer_deinit(&command);
    replica_submit_all(&call, 1, deadline_ns);
    int rc = call.status < 0 ? call.status : call.reply.count == 1 && call.reply.data[0];
    if (rc == 0 && call.reply.count > 1) {
        if (audit_is_on() && cursor->count == 0 &&
            audit_hook(&(struct audit_event){AUDIT_MAY_DISTURB}))
            rc = skein_sleep(skein_deadline_in(skein_random() % SIMULATED_PAUSE_NS_MAX));
        cursor->count = 0;
        wire_put_raw(cursor, call.reply.data + 1, call.reply.count - 1);
    }
    bytes_unref(&call.reply);
    bytes_unref(&call.command);
    return rc;
}
