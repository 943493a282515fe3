/* SPDX-License-Identifier: Apache-2.0 */
/* Committed entries reach the machine, and their replies whoever waits for them. */
#include "base/mem.h"
#include "base/mutation.h"
#include "skein/shard.h"
#include "obs/log.h"
#include "raft/codec.h"
#include "raft/confchange.h"
#include "replica/control/control.h"
#include "replica/session/sessions_internal.h"
#include "replica/wire/entry.h"
#include "replica/state.h"
#include "skein/error.h"

#include <inttypes.h>

/* Replies to reads that one turn makes: the heartbeats of a leader that copies for seconds come too
 * late. */
#define TURN_REPLY_BYTES ((uint64_t)16 << 20)
#define TURN_READ_NS UINT64_C(20000000)

static void
finish_proposal(struct replica *replica, struct proposal *proposal, int status)
{
    while (!list_is_empty(&proposal->requests)) {
        struct request *request = LIST_ENTRY(proposal->requests.next, struct request, link);
        skein_assert(request->state == REQUEST_PROPOSED);
        if (request_repeatable(request) && request->origin == 0)
            request_repeat(replica, request);
        else
            request_finish(replica, request, status, NULL, 0);
    }
    list_remove(&proposal->link);
    mem_free(proposal);
}

/*
 * The proposal that became @entry, or NULL. Another one that hoped for this index has lost it, and
 * will never be applied: a term's entry is in one place only.
 */
static struct proposal *
claim(struct replica *replica, const struct raft_entry *entry)
{
    struct proposal *found = NULL;
    list_for_each_safe (link, &replica->proposals) {
        struct proposal *proposal = LIST_ENTRY(link, struct proposal, link);
        if (proposal->term >= entry->term && proposal->index > entry->index)
            break;
        if (proposal->index != entry->index)
            continue;
        skein_assert(!found || proposal->term != entry->term);
        if (proposal->term == entry->term)
            found = proposal;
        else
            finish_proposal(replica, proposal, -SKEIN_ENOLEADER);
    }
    return found;
}

static struct request *
waiter_of(struct proposal *proposal, uint32_t ordinal)
{
    if (!proposal || list_is_empty(&proposal->requests))
        return NULL;
    struct request *first = LIST_ENTRY(proposal->requests.next, struct request, link);
    return first->ordinal == ordinal || mutation_on(MUTATION_REPLY_TO_NEXT) ? first : NULL;
}

/* True if the command is a transaction's request or waits for a lock, and has been dealt with. */
static bool
apply_locking(struct replica *replica, struct replica_command *command, bool in_session,
              struct request *waiter)
{
    struct wire_writer *out = &replica->host->reply;
    struct txn_request request;
    uint64_t blocker = txn_write_blocker(replica, command->data, in_session);
    command->locks = txn_held_locks(replica);
    if (blocker && waiter)
        txn_park(replica, waiter, blocker);
    if (blocker || !in_session || !txn_decode(replica, command->data, &request))
        return blocker != 0;
    txn_apply(replica, &request, command, waiter ? out : NULL);
    bool has_failed = persist_machine_failed(replica);
    if (waiter && !has_failed)
        request_finish(replica, waiter, 0, out->data, out->count);
    out->count = 0;
    /* The next command of the entry may lock the same keys again. */
    if (!has_failed && request.op != TXN_LOCK)
        txn_answer_parked(replica);
    return true;
}

/* One command of an entry, and the answer to whoever waits for it. */
static void
apply_one(struct replica *replica, struct replica_command *command, bool in_session,
          struct request *waiter)
{
    struct wire_writer *out = &replica->host->reply;
    struct bytes kept = {0};
    int rc = 1;
    if ((in_session || replica->sessions->locks.held_count) &&
        apply_locking(replica, command, in_session, waiter))
        return;
    if (in_session && control_is(command->data)) {
        rc = control_take(replica, command, &kept);
        in_session = false;
    }
    if (in_session && replica->edition.log >= REPLICA_EDITION_COMPARES) {
        sessions_compare(replica->sessions, replica->host->options.machine_ops->head_bytes);
        sessions_set_resolver(replica->sessions, replica->host->options.machine_ops->resolver);
    }
    if (in_session)
        rc = sessions_take(replica->sessions, command->data, command->time_ms, &command->data,
                           &kept);
    if (rc == 1)
        replica->host->options.machine_ops->apply(replica->machine, command,
                                                  waiter || in_session ? out : NULL);
    if (rc == 1 && persist_machine_failed(replica)) {
        out->count = 0;
        return; /* whoever waits is told with all others */
    }
    if (rc == 1 && in_session)
        sessions_keep(replica->sessions, out->data, out->count);
    if (waiter && rc == 1)
        request_finish(replica, waiter, 0, out->data, out->count);
    else if (waiter)
        request_finish(replica, waiter, rc, kept.data, kept.count);
    bytes_unref(&kept);
    out->count = 0;
}

void
apply_fail_unreadable(struct replica *replica, const struct raft_entry *entry)
{
    host_fail(replica->host, -SKEIN_EFORMAT,
              "%.300s: entry %" PRIu64
              " of the log is of a kind that this version does not know; start "
              "this node with the version that the others run",
              replica->host->data_dir, entry->index);
}

static void
apply_commands(struct replica *replica, const struct raft_entry *entry, struct proposal *proposal)
{
    struct entry_reader reader;
    if (entry->data.count == 0)
        return;
    if (entry_is_word(entry->data)) {
        edition_apply(replica, entry);
        return;
    }
    if (entry_open(&reader, entry->data) < 0) {
        apply_fail_unreadable(replica, entry);
        return;
    }
    if (reader.time_ms > replica->log_time_ms)
        replica->log_time_ms = reader.time_ms;
    if (reader.time_ms > replica->clock.time_ms) /* the log of an earlier start */
        log_clock_see(&replica->clock, reader.time_ms, skein_now_ns());
    for (uint32_t ordinal = 0; reader.left > 0 && replica->phase != REPLICA_FAILED; ordinal++) {
        bool in_session;
        struct bytes data = entry_next(&reader, &in_session);
        struct replica_command command = {
            .index = entry->index, .time_ms = replica->log_time_ms, .data = data};
        if (mutation_on(MUTATION_LOCAL_CLOCK))
            command.time_ms = skein_wall_ns() / 1000000;
        apply_one(replica, &command, in_session, waiter_of(proposal, ordinal));
    }
}

static void
apply_config(struct replica *replica, const struct raft_entry *entry)
{
    struct raft_status status;
    struct raft_conf_change change;
    const struct raft_config before = replica->config;
    if (raft_decode_conf_change(entry->type, entry->data, &change) < 0) {
        apply_fail_unreadable(replica, entry);
        return;
    }
    int rc = raft_apply_config(replica->raft, entry);
    raft_status(replica->raft, &status);
    replica->config = status.config;
    if (rc == 0) {
        members_apply_roster(replica, entry, &before);
        members_sync_peers(replica->host);
    }
    obs_log(OBS_INFO, "replica", "configuration changed",
            "node=%u index=%" PRIu64 " voters=%u members=%u result=%s", replica->host->options.node,
            entry->index, raft_config_count(&replica->config, RAFT_VOTER), replica->config.count,
            rc < 0 ? skein_error_name(rc) : "applied");
    membership_refresh(replica);
}

void
apply_entries(struct replica *replica, const struct raft_entry *entries, size_t count)
{
    uint64_t turn_end_ns = backlog_turn_end_ns(replica);
    for (size_t i = 0; i < count && replica->phase != REPLICA_FAILED; i++) {
        const struct raft_entry *entry = &entries[i];
        if (backlog_takes(replica, entry, count - i, turn_end_ns))
            break;
        persist_prepare_entry(replica, entry);
        if (replica->phase == REPLICA_FAILED)
            return;
        skein_assert(entry->index == replica->applied_index + 1);
        skein_assert(entry->term >= replica->applied_term);
        struct proposal *proposal = claim(replica, entry);
        if (raft_entry_is_config(entry->type))
            apply_config(replica, entry);
        else if (entry->type == RAFT_ENTRY_NORMAL && !replica->host->options.witness)
            apply_commands(replica, entry, proposal);
        if (replica->phase == REPLICA_FAILED)
            return;
        replica->applied_index = entry->index;
        replica->applied_term = entry->term;
        replica->entries_applied++;
        raft_applied(replica->raft, entry->index);
        if (replica->fence.tap)
            replica->fence.tap->on_entry(replica->fence.tap, entry);
        if (proposal) {
            propose_answered(replica, proposal);
            finish_proposal(replica, proposal, -SKEIN_EUNKNOWN);
        }
        checkpoint_note_applied(replica, entry->index, entry->data.count + 64);
    }
    if (replica->parking.has_released && replica->phase != REPLICA_FAILED)
        txn_unpark(replica);
    if (replica->host->reply.capacity > ENVELOPE_FORWARD_BYTES_MAX)
        wire_writer_deinit(&replica->host->reply);
    if (count > 0 && (replica->fence.holds_writes || replica->resolve_waits) &&
        !list_is_empty(&replica->queue))
        replica_signal(replica);
    if (count > 0)
        apply_reads(replica);
}

/* As apply_config and the core do it: what cannot be read ends it, what cannot be done is skipped.
 */
static void
apply_config_alone(struct replica *replica, const struct raft_entry *entry)
{
    struct raft_conf_change change;
    struct raft_next next;
    if (raft_decode_conf_change(entry->type, entry->data, &change) < 0)
        apply_fail_unreadable(replica, entry);
    else if (raft_next(&replica->config, &change, &next) == RAFT_REFUSAL_NONE)
        replica->config = next.config;
}

void
apply_alone(struct replica *replica, const struct raft_entry *entry)
{
    skein_assert(entry->index == replica->applied_index + 1);
    persist_prepare_entry(replica, entry);
    if (replica->phase == REPLICA_FAILED)
        return;
    if (entry->type == RAFT_ENTRY_NORMAL)
        apply_commands(replica, entry, NULL);
    else if (raft_entry_is_config(entry->type))
        apply_config_alone(replica, entry);
    if (replica->phase == REPLICA_FAILED)
        return;
    replica->applied_index = entry->index;
    replica->applied_term = entry->term;
}

/* Reads are answered in turns, so that heartbeats go out in between. */
struct read_turn {
    uint64_t reply_bytes, begun_ns;
    bool is_over;
};

/* False if the machine gave up, and wants the long work announced first. */
static bool
query(struct replica *replica, struct request *request, uint64_t now_ms)
{
    const struct replica_machine_ops *ops = replica->host->options.machine_ops;
    struct replica_command command = {.index = replica->applied_index,
                                      .time_ms = replica->log_time_ms,
                                      .data = request->command,
                                      .now_ms = now_ms,
                                      .edition = replica->edition.machine,
                                      .is_long = request->resolve_need == RESOLVE_LONG};
    command.pause = command.is_long ? pause_work : NULL;
    command.pause_owner = replica->host;
    command.locks = txn_held_locks(replica);
    ops->query(replica->machine, &command, &replica->host->reply);
    pause_end(replica->host);
    if (command.is_long || !ops->resolver || !ops->resolver->gave_up(replica->machine))
        return true;
    request->resolve_need = RESOLVE_LONG;
    return false;
}

bool
apply_parked_read(struct replica *replica, struct request *request)
{
    struct wire_writer *out = &replica->host->reply;
    /* Long work must be announced first, which a new round of reads does. */
    bool answered = request->resolve_need != RESOLVE_LONG &&
                    request->generation == fence_generation(replica) &&
                    query(replica, request, replica_now_ms(replica));
    bool has_failed = persist_machine_failed(replica);
    if (answered && !has_failed)
        request_finish(replica, request, 0, out->data, out->count);
    else if (!has_failed)
        request_requeue(replica, request);
    out->count = 0;
    return !has_failed;
}

static void
answer_batch(struct replica *replica, struct read_batch *batch, struct read_turn *turn)
{
    skein_assert(batch->index != 0 && batch->index <= replica->applied_index);
    if (batch->begun_boot_ns > replica->reads.fresh_ns)
        replica->reads.fresh_ns = batch->begun_boot_ns;
    struct wire_writer *out = &replica->host->reply;
    uint64_t now_ns = skein_now_ns(), now_ms = replica_now_ms(replica);
    uint32_t count = 0, generation = fence_generation(replica);
    while (!list_is_empty(&batch->requests)) {
        if (turn->is_over)
            return;
        struct request *request = LIST_ENTRY(batch->requests.next, struct request, link);
        skein_assert(request->kind == REPLICA_READ && request->state == REQUEST_READING);
        request->timing.committed_ns = now_ns;
        /* An empty query only waits for this node to catch up. */
        if (request->generation != generation && request->command.count > 0 &&
            !mutation_on(MUTATION_STALE_MAP)) {
            request_finish(replica, request, -SKEIN_EMOVED, NULL, 0);
            continue;
        }
        uint64_t blocker = replica->sessions->locks.held_count && !request->is_barrier
                               ? txn_read_blocker(replica, request->command)
                               : 0;
        if (blocker) {
            txn_park(replica, request, blocker);
            continue;
        }
        bool answered = request->is_barrier || query(replica, request, now_ms);
        if (persist_machine_failed(replica) || !answered) {
            out->count = 0;
            turn->is_over = true;
            return;
        }
        turn->reply_bytes += out->count;
        turn->is_over = turn->reply_bytes >= TURN_REPLY_BYTES ||
                        skein_now_ns() - turn->begun_ns >= TURN_READ_NS;
        request_finish(replica, request, 0, out->data, out->count);
        out->count = 0;
        count++;
    }
    reads_answered(replica, batch, count);
    list_remove(&batch->link);
    mem_free(batch);
}

void
apply_reads(struct replica *replica)
{
    bool answered = false;
    if (replica->load || replica->reads.more || list_is_empty(&replica->reads.batches))
        return;
    persist_prepare_reads(replica);
    struct read_turn turn = {.begun_ns = skein_now_ns()};
    list_for_each_safe (link, &replica->reads.batches) {
        struct read_batch *batch = LIST_ENTRY(link, struct read_batch, link);
        if (batch->index == 0 || batch->index > replica->applied_index)
            continue;
        answer_batch(replica, batch, &turn);
        if (replica->phase == REPLICA_FAILED)
            return;
        replica->reads.more = turn.is_over;
        if (replica->reads.more)
            break;
        answered = true;
    }
    if (replica->reads.more || (answered && !list_is_empty(&replica->queue)))
        replica_signal(replica);
    /* The turns of many Raft groups add up in one round of the driver. */
    if (replica->reads.more)
        busy_expect(replica->host, (skein_now_ns() - turn.begun_ns) / 1000000);
}

/* What was proposed up to there may or may not be in the state that is installed. */
void
apply_forget_proposals(struct replica *replica, uint64_t index)
{
    list_for_each_safe (link, &replica->proposals) {
        struct proposal *proposal = LIST_ENTRY(link, struct proposal, link);
        if (proposal->index <= index)
            finish_proposal(replica, proposal, -SKEIN_EUNKNOWN);
    }
}
