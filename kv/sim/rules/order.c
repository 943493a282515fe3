/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/audit.h"
#include "replica/control.h"
#include "replica/txn/participant.h"
#include "kv/sim/rules/record.h"
#include "sim/world/raft_judge.h"

/* Checks the four rules and the barriers of replica/order.h, and the inquiries of replica/outcome.h
 * that rely on those rules. It also checks which writes may precede a script in the script's log
 * entry (replica/propose/resolve.h). */

static uint64_t
stamp_hash(struct order_stamp stamp)
{
    return rules_hash(rules_hash(stamp.origin, stamp.serial), stamp.term);
}

void
order_on_queued(const struct rules_act *act)
{
    const struct request *request = act->subject;
    if (request->kind == REPLICA_WRITE)
        rules_set(act, KEY(FACT_STAMP, (uintptr_t)request),
                  request->stamp.origin ? stamp_hash(request->stamp) : 0);
}

/* Checks rule 1 of replica/order.h: a node must not change the stamp of a write that it passes on.
 * **Returns** whether the write arrived with a stamp. */
static bool
check_unchanged(const struct rules_act *act, const struct request *request)
{
    uint64_t arrived = rules_get(act, KEY(FACT_STAMP, (uintptr_t)request));
    if (arrived && arrived != stamp_hash(request->stamp))
        rules_broken(act, "it has changed the stamp of a write that it relays");
    return arrived != 0;
}

static void
note_sent(const struct rules_act *act, struct order_stamp stamp)
{
    if (stamp.number && act->log->index > 0)
        (void)rules_agree(act, KEY(FACT_SENT_BEFORE, act->log->key, stamp.origin, stamp.number),
                          act->log->index + 1);
}

/* Checks an inquiry, which asks whether an earlier write was applied. Its serial must exceed the
 * write's, so that the write cannot be appended later. The answer covers only the entries after the
 * inquiry's index, so that index must precede every entry that could hold the write. */
static void
check_inquiry(const struct rules_act *act, const struct request *request)
{
    struct wire_reader in = wire_reader_of(request->command.data, request->command.count);
    (void)wire_get_raw(&in, SESSIONS_HEAD_BYTES);
    uint64_t origin = wire_get_u64(&in);
    uint64_t serial = wire_get_u64(&in);
    uint64_t number = wire_get_u64(&in);
    uint64_t index = wire_get_u64(&in);
    uint64_t next_index = rules_get(act, KEY(FACT_SENT_BEFORE, act->log->key, origin, number));
    if (index == 0) /* it only fetches a reply, and order_on_void checks that it decides nothing */
        return;
    if (request->stamp.origin != origin || request->stamp.serial <= serial)
        rules_broken(act, "the stamp of an inquiry does not shut out its write");
    if (next_index > 0 && index >= next_index && !rules_was_recovered(act, act->log->partition))
        rules_broken(act, "an inquiry skips index %" PRIu64 ", which could hold its write", index);
}

enum foresight { FORESEEN = 1, FORESEEN_BRIEFLY, UNFORESEEN };

/* How well the leader can predict this request's effect by running it on its scratch copy of the
 * state. That copy executes neither a transaction's request nor a write with metadata. A write in a
 * session is skipped if it is a retry, which the leader can tell only from the applied sessions and
 * from the one entry in flight that it replays. */
static enum foresight
foresight_of(const struct request *request)
{
    if (!request->in_session || request->command.count < SESSIONS_HEAD_BYTES)
        return FORESEEN;
    uint64_t session = wire_load(request->command.data, 8);
    uint64_t sequence = wire_load(request->command.data + 8, 8);
    if (session == TXN_SESSION || (session == 0 && sequence == CONTROL_TAGGED))
        return UNFORESEEN;
    if (session == 0 || sequence == SESSIONS_OPEN || sequence == SESSIONS_CLOSE)
        return FORESEEN;
    return FORESEEN_BRIEFLY;
}

/* Checks that the leader runs a script only if it can predict the effect of every entry that it has
 * not applied yet. The log holds the script's effects, so the script must run on the same state to
 * which they will be applied. Only plain writes that this leader has proposed are predictable. */
static void
check_resolved(const struct rules_act *act, const struct request *request)
{
    const struct proposal *proposal = request->proposal;
    const struct rules_key own = {FACT_FORESIGHT, act->log->key, proposal->term, proposal->index};
    bool is_resolved =
        request->resolve_need == RESOLVE_YES || request->resolve_need == RESOLVE_LONG;
    rules_raise(act, own, FORESEEN);
    for (uint64_t i = act->replica->applied_index + 1; is_resolved && i <= proposal->index; i++) {
        uint64_t foresight = rules_get(act, KEY(FACT_FORESIGHT, act->log->key, proposal->term, i));
        if (foresight != FORESEEN && !(foresight == FORESEEN_BRIEFLY && i + 1 >= proposal->index))
            rules_broken(act, "it resolves a write without knowing the effect of entry %" PRIu64,
                         i);
    }
    rules_raise(act, own, foresight_of(request));
}

/* Whether @term has had an elected leader, as rule 4 of replica/order.h requires of a stamp. Later
 * logs of the partition count too: a replica that has missed a recovery forwards to the log that
 * has replaced its own, and learns that log's term from the refusal. Earlier logs never count. */
static bool
has_had_leader(const struct rules_act *act, uint64_t term)
{
    const struct rules_log *end = act->rules->logs + act->rules->log_count;
    for (const struct rules_log *log = act->log; log < end; log++)
        if (log->partition == act->log->partition &&
            sim_raft_judge_has_seen_leader(log->cluster, log->partition, term))
            return true;
    return false;
}

/* Checks that a request is not forwarded in a busy loop, because each retry must wait for a reply
 * or a tick. Such a loop harms no client in the simulator, but would occupy a real core. */
static void
check_pace(const struct rules_act *act, const struct request *request)
{
    enum { PER_SECOND_MAX = 2000 };
    const struct rules_key key = {FACT_FORWARD_COUNT, (uintptr_t)request, request->timing.begun_ns,
                                  request->timing.sent_ns / SECOND_NS};
    uint64_t count = rules_get(act, key) + 1;
    rules_set(act, key, count);
    if (count > PER_SECOND_MAX)
        rules_broken(act, "it forwards one request more than %d times a second", PER_SECOND_MAX);
}

void
order_on_forward(const struct rules_act *act)
{
    const struct request *request = act->subject;
    note_sent(act, request->stamp);
    check_pace(act, request);
    if (request->kind != REPLICA_WRITE || check_unchanged(act, request) || request->keeps_stamp)
        return;
    uint64_t term = request->stamp.term;
    if (term && !has_had_leader(act, term))
        rules_broken(act, "it stamps a write with term %" PRIu64 ", which has no leader", term);
    if (request->inquiry.index > act->log->index && act->log->index > 0)
        rules_broken(act, "an inquiry would skip index %" PRIu64 ", which no replica has applied",
                     request->inquiry.index);
}

void
order_on_proposed(const struct rules_act *act)
{
    const struct request *request = act->subject;
    const struct order_stamp stamp = request->stamp;
    uint64_t term = raft_term(act->replica->raft);
    const struct rules_key highest = {FACT_SERIAL, act->log->key, term, stamp.origin};
    bool may_be_late =
        request->is_inquiry || (request->in_session && txn_is_request(request->command));
    note_sent(act, stamp);
    if (request->is_inquiry)
        check_inquiry(act, request);
    check_resolved(act, request);
    if (check_unchanged(act, request) && !may_be_late) {
        if (stamp.term != term)
            rules_broken(act, "it appends a write of term %" PRIu64 " in term %" PRIu64, stamp.term,
                         term);
        if (stamp.serial < rules_get(act, highest))
            rules_broken(act, "it appends an abandoned write after a later one of its origin");
    }
    /* A write that has waited for a lock does not raise the highest serial. It gets a new stamp,
     * but is not really later than the writes that it passes. */
    if (request->wait.order == 0)
        rules_raise(act, highest, stamp.serial);
    rules_raise(act, KEY(FACT_CARRIED_SERIAL, act->log->partition, stamp.origin), stamp.serial);
}

void
order_on_doubt(const struct rules_act *act)
{
    const struct order_stamp *stamp = act->subject;
    if (stamp->origin && act->number <= stamp->serial)
        rules_broken(act, "it keeps the serial of a write whose outcome is unknown");
}

/* Whether @partition, or a partition that it was split from, has proposed a write with @origin's
 * current serial or a higher one. A parent counts because its child has a new generation, and so
 * refuses all writes that were sent to the parent. */
static bool
has_seen_serial(const struct rules_act *act, uint64_t partition, const struct order_origin *origin)
{
    for (uint64_t at = partition + 1; at > 0; at = rules_get(act, KEY(FACT_PARENT, at - 1)))
        if (rules_get(act, KEY(FACT_CARRIED_SERIAL, at - 1, origin->id)) >= origin->serial)
            return true;
    return false;
}

void
order_on_bypass(const struct rules_act *act)
{
    const struct partition_map *map = act->rules->map;
    if (!map)
        return;
    for (const struct partition *one = map->partitions; one < map->partitions + map->count; one++)
        if (!partition_is_empty(map, one) && !has_seen_serial(act, one->id, act->subject) &&
            !rules_was_recovered(act, one->id))
            rules_broken(act,
                         "a write goes without a stamp, though partition %u could still "
                         "append an abandoned one",
                         one->id);
}

void
order_on_void(const struct rules_act *act)
{
    uint64_t loaded =
        rules_get(act, KEY(FACT_LOADED, act->log->key, act->replica->host->raft_id, act->boot));
    if (act->number == 0 || act->number < loaded)
        rules_broken(act, "it declares a write void without having executed index %" PRIu64,
                     loaded);
}
