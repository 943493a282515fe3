/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/rules/record.h"

/* The invariants of replica/txn/participant.c, coordinator.c and control/txn_recovery.c. */

static uint64_t
hash_of(struct txn_id id)
{
    return rules_hash(id.timestamp, id.random);
}

/* Whether the rules are checked for this entry. They are checked only on the first replica to apply
 * it, and copies.c compares the other replicas with that one. The child of a pending split is
 * skipped, because it only repeats its parent's requests and is not a participant. */
static bool
is_judged(const struct rules_act *act)
{
    struct partition_map *map = act->rules->map;
    uint32_t partition = act->log->partition;
    if (act->replica->applied_index < act->log->index || rules_was_recovered(act, partition))
        return false;
    return !map || (partition_map_find(map, partition) && !partition_map_child(map, partition));
}

static const struct txn_record *
record_of(const struct rules_act *act)
{
    const struct txn_request *request = act->subject;
    return txn_record_find(&act->replica->sessions->locks, request->id);
}

/* Whether a participant has been recovered. The facts about such a participant are incomplete, so
 * only the rules within one log are checked. */
static bool
has_recovered_participant(const struct rules_act *act, const struct txn_record *record)
{
    const struct bytes list = txn_view(&record->participants);
    for (size_t i = 0; i < list.count / TXN_PARTICIPANT_BYTES; i++)
        if (rules_was_recovered(act, txn_participant_at(list, i).partition))
            return true;
    return false;
}

/* Whether each of the record's participants has @fact. */
static bool
holds_for_all(const struct rules_act *act, const struct txn_record *record, enum rules_fact fact)
{
    const struct bytes list = txn_view(&record->participants);
    for (size_t i = 0; i < list.count / TXN_PARTICIPANT_BYTES; i++)
        if (!rules_get(act, KEY(fact, hash_of(record->id), txn_participant_at(list, i).partition)))
            return false;
    return true;
}

/* Whether an earlier log entry has frozen transaction @id in this partition. The current entry does
 * not count, because it is checked a second time if a node crashes while applying it. */
static bool
was_frozen(const struct rules_act *act, struct txn_id id)
{
    uint64_t index = rules_get(act, KEY(FACT_FROZEN, hash_of(id), act->log->partition));
    return index > 0 && index <= act->replica->applied_index;
}

/* ---- locks ---- */

static bool
conflicts(struct txn_lock lock, struct bytes list)
{
    for (size_t at = 0; at < list.count; at += TXN_LOCK_BYTES) {
        const struct txn_lock other = txn_lock_at(list, at);
        if ((lock.hash == other.hash || lock.hash == TXN_ALL || other.hash == TXN_ALL) &&
            (lock.is_exclusive || other.is_exclusive))
            return true;
    }
    return false;
}

static void
check_exclusion(const struct rules_act *act, const struct txn_record *record, struct bytes granted)
{
    list_for_each (link, &act->replica->sessions->locks.holding) {
        const struct txn_record *other = LIST_ENTRY(link, struct txn_record, link);
        for (size_t at = 0; other != record && at < granted.count; at += TXN_LOCK_BYTES)
            if (conflicts(txn_lock_at(granted, at), txn_view(&other->locks)))
                rules_broken(act, "it grants a lock that another transaction holds");
    }
}

void
commit_on_locked(const struct rules_act *act)
{
    const struct txn_request *request = act->subject;
    const struct txn_record *record = record_of(act);
    uint64_t id = hash_of(request->id);
    if (!is_judged(act))
        return;
    check_exclusion(act, record, request->locks);
    if (was_frozen(act, request->id))
        rules_broken(act, "it grants a lock to a transaction that it has frozen");
    if (request->generation != fence_offline_generation(act->replica))
        rules_broken(act, "it grants a lock of generation %u in another", request->generation);
    if (!rules_agree(act, KEY(FACT_RECORD_NUMBER, act->log->key, record->number), id))
        rules_broken(act, "it gives two transactions the record number %" PRIu64, record->number);
    const struct rules_key first = {FACT_FIRST_STEP, act->log->key, record->number};
    rules_raise(act, first, request->step == 1);
    if (!rules_get(act, first))
        rules_broken(act, "it grants a further lock to a transaction that has lost its first");
    if (request->participants.count > 0)
        rules_set(act, KEY(FACT_PREPARED, id, act->log->partition, record->number), true);
}

void
commit_on_released(const struct rules_act *act)
{
    const struct txn *txn = act->subject;
    for (size_t i = 0; i < txn->part_count; i++) {
        const struct txn_part *part = txn->parts[i];
        if (part->record_number && !rules_was_recovered(act, part->partition) &&
            !rules_get(act, KEY(FACT_RELEASED, hash_of(txn->id), part->partition)))
            rules_broken(act, "a read counts without proof that its locks in partition %u held",
                         part->partition);
    }
}

/* ---- the decision ---- */

void
commit_on_decide(const struct rules_act *act)
{
    const struct txn *txn = act->subject;
    uint64_t id = hash_of(txn->id);
    for (size_t i = 0; i < txn->part_count; i++) {
        const struct txn_part *part = txn->parts[i];
        if (!rules_was_recovered(act, part->partition) &&
            !rules_get(act, KEY(FACT_PREPARED, id, part->partition, part->record_number)))
            rules_broken(act, "it commits what partition %u has not prepared", part->partition);
    }
    rules_set(act, KEY(FACT_DECIDED, id), true);
}

void
commit_on_froze(const struct rules_act *act)
{
    const struct txn_request *request = act->subject;
    const struct txn_record *record = record_of(act);
    uint64_t id = hash_of(request->id);
    if (!is_judged(act))
        return;
    if ((record && record->state == TXN_STATE_OPEN) ||
        act->replica->sessions->locks.floor < request->id.timestamp)
        rules_broken(act, "a FREEZE does not shut the coordinator out");
    (void)rules_agree(act, KEY(FACT_FROZEN, id, act->log->partition),
                      act->replica->applied_index + 1);
    if (!record || record->participants.count == 0)
        rules_set(act, KEY(FACT_DOOMED, id), true);
}

void
commit_on_commit(const struct rules_act *act)
{
    const struct txn_request *request = act->subject;
    uint64_t id = hash_of(request->id);
    bool is_forced = request->flags & TXN_FORCED;
    if (!is_judged(act))
        return;
    if (record_of(act)->number != request->record_number)
        rules_broken(act, "it commits another record than the coordinator has seen");
    if (!is_forced && was_frozen(act, request->id))
        rules_broken(act, "it lets a coordinator commit a frozen transaction");
    if (is_forced && !rules_get(act, KEY(FACT_COMMITTED, id, RULES_ANYWHERE)) &&
        !has_recovered_participant(act, record_of(act)))
        rules_broken(act, "it is forced to commit what no participant has committed");
    rules_set(act, KEY(FACT_COMMITTED, id, RULES_ANYWHERE), true);
    rules_set(act, KEY(FACT_COMMITTED, id, act->log->partition), true);
}

void
commit_on_abort(const struct rules_act *act)
{
    const struct txn_request *request = act->subject;
    const struct txn_record *record = record_of(act);
    uint64_t id = hash_of(request->id);
    bool is_recovery = request->flags & TXN_FORCED;
    if (!is_judged(act))
        return;
    if (record->state == TXN_STATE_COMMITTED)
        rules_broken(act, "it aborts a transaction that it has committed");
    bool may_commit = is_recovery || rules_get(act, KEY(FACT_DECIDED, id));
    if (may_commit && !rules_get(act, KEY(FACT_DOOMED, id)) &&
        !holds_for_all(act, record, FACT_FROZEN) && !has_recovered_participant(act, record))
        rules_broken(act, "it aborts a transaction that another participant could still commit");
    rules_set(act, KEY(FACT_DOOMED, id), true);
    if (!is_recovery)
        rules_set(act, KEY(FACT_RELEASED, id, act->log->partition), true);
}

void
commit_on_forget(const struct rules_act *act)
{
    if (is_judged(act) && !holds_for_all(act, act->subject, FACT_COMMITTED) &&
        !has_recovered_participant(act, act->subject))
        rules_broken(act, "it forgets a commit that another participant has yet to apply");
}
