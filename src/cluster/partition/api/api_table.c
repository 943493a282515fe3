/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/partition/api/api_table.h"

#include <string.h>

#include "base/mutation.h"
#include "base/hash/hash_slot.h"
#include "cluster/partition/api/commands.h"
#include "core/story.h"
#include "replica/audit.h"
#include "replica/divide.h"
#include "replica/fence.h"
#include "replica/locks/locks.h"
#include "replica/replica.h"
#include "table/api.h"

struct bytes
partition_table_routing_key(const struct adapter *adapter, struct bytes row_key)
{
    const void *key = NULL;
    size_t key_bytes = adapter_routing_key(adapter, row_key)(row_key.data, row_key.count, &key);
    return key ? bytes_borrow(key, key_bytes) : bytes_borrow("", 0);
}

struct slot_rule {
    struct table_guard guard;
    const struct adapted *adapted;
    struct bytes key; /* of the command */
    bool is_keyed;    /* it has a key, and is not the timer's */
};

/* Most entries have the command's own key, which saves computing both slots. */
static bool
shares_slot(const struct slot_rule *rule, struct bytes key)
{
    if (key.count == rule->key.count && memcmp(key.data, rule->key.data, key.count) == 0)
        return true;
    return hash_slot(key.data, key.count) == hash_slot(rule->key.data, rule->key.count);
}

/*
 * Refuses a write to a row outside the hash slot of the command's key. This applies even without
 * partitions, so that the mistake shows before a split loses the row.
 */
static const char *
refuse_other_slots(const void *arg, const void *row_key, size_t count)
{
    const struct slot_rule *rule = arg;
    if (!row_key)
        return "a command with a key may not clear the entries of all keys";
    if (shares_slot(rule, partition_table_routing_key(rule->adapted->adapter,
                                                      bytes_borrow(row_key, count))))
        return NULL;
    return "the entry's routing_key is in another hash slot than the command's key_of; give both "
           "the same {tag}, or use a transaction";
}

/* An entry with an empty routing key belongs to every partition. */
static bool
is_in_other_slot(const void *arg, const void *row_key, size_t count)
{
    const struct slot_rule *rule = arg;
    const struct adapted *adapted = rule->adapted;
    struct bytes key = partition_table_routing_key(adapted->adapter, bytes_borrow(row_key, count));
    return key.count > 0 && !shares_slot(rule, key);
}

/* Once a Raft group has been fenced, it cannot tell a missing entry from one that another partition
 * owns. */
static bool
is_partial(struct adapted *adapted)
{
    return adapted->replica && fence_offline_generation(adapted->replica) > 0 &&
           adapter_has_undo(adapted);
}

/* Confines @command to the hash slot of its key. A command without one concerns the whole
 * partition. */
static void
aim(struct adapted *adapted, struct bytes command, struct table_guard *guard)
{
    struct slot_rule *rule = BASE_CONTAINER_OF(guard, struct slot_rule, guard);
    const void *key = NULL;
    if (!adapted->adapter->extras.routing_key)
        return;
    size_t key_bytes = partition_key_of(adapted, command, &key);
    rule->is_keyed = key && !partition_is_timer(adapted, command);
    rule->adapted = adapted;
    rule->key = key ? bytes_borrow(key, key_bytes) : (struct bytes){0};
    guard->refusal = key ? refuse_other_slots : NULL;
    guard->is_foreign = rule->is_keyed && is_partial(adapted) ? is_in_other_slot : NULL;
    guard->arg = rule;
}

static void
aim_write(struct adapted *adapted, struct bytes command, struct table_guard *guard)
{
    const struct slot_rule *rule = BASE_CONTAINER_OF(guard, struct slot_rule, guard);
    aim(adapted, command, guard);
    if (audit_is_on() && rule->is_keyed)
        partition_table_audit(adapted, AUDIT_KEYED, rule->key);
}

void
partition_table_apply(struct adapted *adapted, const struct replica_command *command,
                      struct wire_writer *reply)
{
    struct slot_rule rule = {0};
    aim_write(adapted, command->data, &rule.guard);
    adapter_apply_guarded(adapted, command, &rule.guard, reply);
}

enum undo_cause
partition_table_deliver(struct adapted *adapted, const struct replica_command *command,
                        struct wire_writer *reply)
{
    struct slot_rule rule = {.guard.drains = true};
    aim_write(adapted, command->data, &rule.guard);
    adapter_apply_guarded(adapted, command, &rule.guard, reply);
    return adapter_undo_cause(&rule.guard);
}

/* Whether @query gives @answer again under a copy of @guard. */
static bool
answers_again(struct adapted *adapted, const struct replica_command *query,
              struct table_guard guard, struct bytes answer)
{
    struct wire_writer again = {0};
    adapter_query_guarded(adapted, query, &guard, &again);
    bool is_same = again.count == answer.count &&
                   (answer.count == 0 || memcmp(again.data, answer.data, answer.count) == 0);
    wire_writer_deinit(&again);
    return is_same;
}

/*
 * Whether the answer depends on counts, or on the rows of other slots that a cursor has returned,
 * and so would be another without partitions. Seeing such rows is no mistake, because a scan of a
 * prefix ends at the first of them. An answer that differs in any case, as by padding, shows
 * nothing.
 */
static bool
needs_other_slots(struct adapted *adapted, const struct replica_command *query,
                  const struct table_guard *guard, struct bytes answer)
{
    if (guard->overview.foreign_count == 0 && !guard->overview.has_counted)
        return false;
    struct table_guard withholding = *guard;
    withholding.overview.is_withheld = true;
    return !answers_again(adapted, query, withholding, answer) &&
           answers_again(adapted, query, *guard, answer);
}

void
partition_table_query(struct adapted *adapted, const struct replica_command *query,
                      struct wire_writer *reply)
{
    struct slot_rule rule = {0};
    size_t reply_at = reply->count;
    aim(adapted, query->data, &rule.guard);
    uint64_t line = story_is_on() ? adapter_story_query(adapted, query) : 0;
    adapter_query_guarded(adapted, query, &rule.guard, reply);
    if (line)
        adapter_story_reply(line, &rule.guard, reply, reply_at);
    if (rule.guard.is_foreign && !rule.guard.has_read_foreign) {
        struct bytes answer = {0};
        if (reply->count > reply_at)
            answer = bytes_borrow(reply->data + reply_at, reply->count - reply_at);
        rule.guard.has_read_foreign = needs_other_slots(adapted, query, &rule.guard, answer);
    }
    if (rule.guard.is_unconverted ||
        (adapted->adapter->extras.routing_key && adapter_has_undo(adapted)))
        adapter_mark_answer(&rule.guard, reply, reply_at);
}

/* A trial keeps no replies, so the commands run once more, at the same place in the log. */
static void
put_refusal(struct adapted *adapted, const struct replica_command *query, struct bytes commands,
            struct wire_writer *out)
{
    struct slot_rule rule = {.guard.is_trial = true};
    struct wire_writer refusal = {0};
    (void)adapter_dry_run(adapted, query, commands, 0, &rule.guard, aim_write, &refusal);
    if (adapter_undo_cause(&rule.guard) == UNDO_WANTED && refusal.count > 0)
        wire_put_raw(out, refusal.data, refusal.count);
    wire_writer_deinit(&refusal);
}

void
partition_table_try(struct adapted *adapted, const struct replica_command *query,
                    struct wire_writer *reply)
{
    if (query->data.count < 2)
        return;
    struct slot_rule rule = {0};
    const struct bytes commands = bytes_borrow(query->data.data + 2, query->data.count - 2);
    bool must_not_grow = query->data.data[1] != 0;
    enum undo_cause cause;
    bool is_recalled = adapter_recall_trial(query->record, must_not_grow, &cause);
    if (!is_recalled)
        cause = adapter_try(adapted, query, commands, must_not_grow, &rule.guard, aim_write);
    wire_put_u8(reply, (uint8_t)cause);
    /* Release 0.10.0 accepts only the cause, but no trial is kept while a node runs it. */
    if (is_recalled && cause == UNDO_WANTED && adapted->adapter->extras.schema)
        put_refusal(adapted, query, commands, reply);
}

/* ---- transactions ---- */

static bool
is_users(struct bytes command)
{
    return command.count > 0 && command.data[0] == COMMAND_USER;
}

static uint64_t
row_lock(const struct adapted *adapted, struct bytes row_key)
{
    if (!adapted->adapter->extras.routing_key)
        return txn_key_hash(row_key.data, row_key.count);
    const struct bytes key = partition_table_routing_key(adapted->adapter, row_key);
    return partition_scope_hash(adapted->adapter, key.data, key.count);
}

static void
prepare_record(void *machine, const struct replica_command *lock, struct txn_locks *locks,
               struct txn_record *record)
{
    struct wire_reader in = wire_reader_of(record->commands.data, record->commands.count);
    struct slot_rule rule = {0};
    while (wire_left(&in) > 0)
        if (!is_users(txn_get_list(&in)))
            return;
    adapter_prepare_record(machine, lock, locks, record, &rule.guard, aim_write, row_lock);
}

static bool
commit_record(void *machine, const struct replica_command *commit, struct txn_locks *locks,
              struct txn_record *record)
{
    struct slot_rule rule = {0};
    return adapter_commit_record(machine, commit, locks, record, &rule.guard, aim_write);
}

static uint64_t
row_blocker(void *machine, const struct replica_command *command)
{
    struct replica_command own = *command;
    if (!is_users(own.data))
        return 0;
    own.data = bytes_borrow(own.data.data + 1, own.data.count - 1);
    return adapter_row_blocker(machine, &own);
}

const struct replica_trial_ops partition_table_trial_ops = {prepare_record, commit_record,
                                                            row_blocker};

/* ---- strays ---- */

bool
partition_table_is_stray(struct partition_slots own, struct bytes routing_key)
{
    uint32_t slot = hash_slot(routing_key.data, routing_key.count);
    if (routing_key.count == 0)
        return own.first == own.end;
    return slot < own.first || slot >= own.end;
}

void
partition_table_audit(const struct adapted *adapted, enum audit_kind kind, struct bytes key)
{
    const struct bytes tag = hash_slot_tag(key.data, key.count);
    struct audit_event event = {kind, .request.command = audit_hash(tag.data, tag.count)};
    if (kind == AUDIT_FOREIGN && replica_leads(adapted->replica))
        event.replica = audit_replica_of(adapted->replica);
    if (key.count > 0)
        (void)audit_hook(&event);
}

/* ---- splits (replica/divide.h) ---- */

static struct table *
table_of(void *machine)
{
    return ((struct skein_table *)((struct adapted *)machine)->user)->inner;
}

static enum divide_row
locate(void *machine, struct bytes key, struct bytes *out_by)
{
    *out_by = partition_table_routing_key(((struct adapted *)machine)->adapter, key);
    return DIVIDE_ROUTED;
}

static void
begin_rows(void *machine, struct bytes fields, bool clears)
{
    if (clears)
        skein_table_clear(((struct adapted *)machine)->user);
}

static void
set_row(void *machine, struct bytes key, const struct bytes *value)
{
    struct adapted *adapted = machine;
    struct table *table = table_of(machine);
    if (mutation_on(MUTATION_OUTBOX_SPLIT_LOSES) && outbox_area_of(key) == OUTBOX_LATER)
        return;
    int rc = value ? table->ops->put(table, key.data, key.count, *value)
                   : table->ops->remove(table, key.data, key.count);
    if (rc < 0 && rc != -SKEIN_ENOTFOUND && adapted->failure == 0)
        adapted->failure = rc;
}

static void
end_rows(void *machine, struct bytes fields, bool is_consistent)
{
    struct adapted *adapted = machine;
    ((struct skein_table *)adapted->user)->version++;
    ((struct skein_table *)adapted->user)->reserved.is_counted = false;
    adapted->change_count++;
    skein_wake_all(&adapted->changed);
    if (is_consistent && adapted->alarm)
        skein_wake_one(adapted->alarm);
}

const struct replica_divide_ops partition_table_divide_ops = {
    .table = table_of, .locate = locate, .begin = begin_rows, .set_row = set_row, .end = end_rows};
