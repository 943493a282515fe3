/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Carries out the Raft core's work. Each Ready (raft/raft.h) passes three steps in this order: its
 * messages are sent, its log write is begun, and its committed entries are applied. The followers'
 * disks and this node's disk thus work while the state machine does.
 *
 * Invariants:
 * 1. An acknowledgement or a vote promises durability, so it takes effect only after its write.
 * 2. Writes reach the log in order. While one is held because the log's queue is full, no further
 *    Ready is taken.
 */
#include "base/mem.h"
#include "disk/explain.h"
#include "replica/apply/apply.h"
#include "replica/apply/internal.h"
#include "replica/apply/load.h"
#include "replica/driver/ready.h"
#include "replica/peer/balance.h"
#include "replica/replica.h"
#include "replica/request/answer.h"
#include "replica/request/forward.h"
#include "replica/request/reads.h"
#include "replica/request/timing.h"
#include "replica/request/wave.h"
#include "replica/send/send.h"
#include "replica/send/outbox.h"
#include "replica/state/audit_raft.h"
#include "replica/state/log.h"
#include "replica/wire/entry.h"
#include "replica/snapshot/transfer.h"
#include "replica/state/replica.h"
#include "skein/error.h"

#include <inttypes.h>

/* The most Readies that a Raft group gets in one turn, so that the other groups need not wait. */
#define TURN_READIES 8u

/* ---- send ---- */

/* A snapshot message is sent only after its file has been transferred. */
static void
send_message(struct replica *replica, const struct raft_message *message)
{
    if (audit_is_on())
        audit_raft_sends(replica, message);
    if (message->type == RAFT_SNAPSHOT)
        snapshot_send_begin(replica, message);
    else
        outbox_send_raft(replica, message);
}

static void
send_messages(struct replica *replica, const struct raft_message *messages, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (!read_round_spares(replica, &messages[i]))
            send_message(replica, &messages[i]);
}

static void
send_ready(struct replica *replica, const struct raft_ready *ready)
{
    send_messages(replica, ready->messages, ready->message_count);
    /* Send entries before writing them locally, because a follower's write takes longer (Raft
     * thesis, 10.2.1). If other groups could share the message, it leaves when the round ends. */
    if (ready->entry_count > 0 && !wave_is_on(replica->host))
        outbox_flush(replica->host);
}

/* ---- persist: beginning a write ---- */

/* The log calls this outside the driver, so it leaves the Raft core to ready_complete. */
static void
on_durable(struct wal_write *write, int status)
{
    struct durable_write *done = write->owner;
    done->status = status;
    if (--done->replica->writes.pending_count > 0)
        done->replica->writes.pending_since_ns = skein_coarse_now_ns();
    list_push_back(&done->replica->writes.durable, &done->link);
    replica_signal(done->replica);
}

static void
free_write(struct durable_write *write)
{
    raft_ready_deinit(&write->ready);
    mem_free(write);
}

static void
submit_write(struct replica *replica, struct durable_write *write)
{
    skein_assert(!replica->writes.held || replica->writes.held == write); /* invariant 2 */
    int rc = wal_submit(replica->host->wal, &write->write);
    if (rc == -SKEIN_EAGAIN) {
        replica->writes.held = write;
        list_remove(&replica->writes.held_link);
        list_push_back(&replica->host->driver->held, &replica->writes.held_link);
        return;
    }
    replica->writes.held = NULL;
    if (rc < 0) {
        free_write(write);
        host_fail(replica->host, rc, "%s: the log no longer accepts writes (%s)",
                  replica->host->wal_dir, skein_error_name(rc));
        return;
    }
    if (replica->writes.pending_count++ == 0)
        replica->writes.pending_since_ns = skein_coarse_now_ns();
    if (write->ready.entry_count > 0 && replica->writes.ahead++ == 0)
        replica->writes.moved_ns = skein_now_ns();
}

/* Takes over from @ready what the write needs until it is durable. The rest is freed sooner, while
 * it is still in the processor's cache, and the next group's turn reuses that memory. */
static void
begin_write(struct replica *replica, struct raft_ready *ready, uint32_t linger_ns)
{
    struct durable_write *write = mem_alloc(sizeof *write);
    struct raft_ready *own = &write->ready;
    write->replica = replica;
    write->link = (struct skein_list){0};
    write->status = 0;
    raft_ready_move_append(ready, own);
    /* invariant 1 */
    skein_assert(own->must_sync || (own->entry_count == 0 && own->response_count == 0));
    write->write =
        (struct wal_write){.group = replica->log_group,
                           .hard_state = own->hard_state_changed ? &own->hard_state : NULL,
                           .snapshot = own->snapshot.index ? &own->snapshot : NULL,
                           .entries = own->entries,
                           .entry_count = own->entry_count,
                           .sync = own->must_sync,
                           .linger_ns = linger_ns,
                           .on_durable = on_durable,
                           .owner = write};
    submit_write(replica, write);
}

/* Advances the log clock past these entries, so that log time does not go back if this node becomes
 * the leader before it has applied them. */
static void
note_log_times(struct replica *replica, const struct raft_ready *ready)
{
    uint64_t now_ns = ready->entry_count ? skein_now_ns() : 0;
    for (size_t i = 0; i < ready->entry_count; i++)
        if (ready->entries[i].type == RAFT_ENTRY_NORMAL)
            log_clock_see(&replica->clock, entry_time_ms(ready->entries[i].data), now_ns);
}

static void
persist_ready(struct replica *replica, struct raft_ready *ready)
{
    if (ready->snapshot.index != 0)
        load_begin(replica, &ready->snapshot);
    if (ready->entry_count > 0 && replica_is_leader(replica))
        commit_notice_on_entries(replica);
    note_log_times(replica, ready);
    backlog_note_logged(replica, ready->entries, ready->entry_count);
    /* The write may wait briefly for other groups' entries, with which it then shares a sync. */
    if (ready->has_append)
        begin_write(replica, ready, ready->entry_count > 0 ? wave_on_entries(replica) : 0);
}

/* ---- persist: completing a write ---- */

/* Wakes every replica whose write is held, because the log's queue may have space again. */
static void
signal_held(struct host *host)
{
    struct skein_list *first;
    while ((first = list_pop_front(&host->driver->held)))
        replica_signal(LIST_ENTRY(first, struct replica, writes.held_link));
}

/* Releases the responses that have waited for this write (invariant 1). A leader acknowledges its
 * own entries in the same way, so it counts towards a majority only once they are on its disk. */
static void
release_responses(struct replica *replica, struct raft_ready *ready)
{
    for (size_t i = 0; i < ready->response_count; i++) {
        struct raft_message *response = &ready->responses[i];
        if (response->to != replica->host->raft_id) {
            send_message(replica, response);
            continue;
        }
        raft_step(replica->raft, response);
        if (audit_is_on())
            audit_raft_stepped(replica, response);
    }
}

static void
finish_write(struct replica *replica, struct durable_write *write)
{
    struct raft_ready *ready = &write->ready;
    if (ready->entry_count > 0) {
        /* Only this completion can make these entries, or those that replaced them, durable. */
        skein_assert(!raft_entry_is_durable(replica->raft, ready->entries[0].index));
        skein_assert(replica->writes.ahead > 0);
        replica->writes.ahead--;
        replica->writes.moved_ns = skein_now_ns();
        timing_synced(replica, ready->entries[ready->entry_count - 1].index,
                      replica->writes.moved_ns);
    }
    if (write->status == 0) {
        if (audit_is_on() && write->write.sync)
            audit_raft_synced(replica, ready);
        release_responses(replica, ready);
    } else {
        /* After a failed sync, the disk's content is unknown, so the write is never retried. */
        char why[512];
        disk_explain(write->status, "no more writes are acknowledged, because a write failed in",
                     replica->host->wal_dir, why);
        host_fail(replica->host, write->status, "%s", why);
    }
    free_write(write);
}

void
ready_complete(struct replica *replica)
{
    if (!list_is_empty(&replica->writes.durable))
        signal_held(replica->host);
    while (!list_is_empty(&replica->writes.durable) && replica->phase != REPLICA_FAILED)
        finish_write(replica, LIST_ENTRY(list_pop_front(&replica->writes.durable),
                                         struct durable_write, link));
    if (replica->writes.held && replica->phase != REPLICA_FAILED)
        submit_write(replica, replica->writes.held);
}

void
ready_drop_writes(struct replica *replica)
{
    while (!list_is_empty(&replica->writes.durable))
        free_write(
            LIST_ENTRY(list_pop_front(&replica->writes.durable), struct durable_write, link));
    if (replica->writes.held)
        free_write(replica->writes.held);
    list_remove(&replica->writes.held_link);
    /* They may have been all that other hosts of the log were waiting for. */
    signal_held(replica->host);
}

/* ---- apply ---- */

/* Gives each batch of reads the index that the leader has confirmed for it (ReadIndex). */
static void
settle_reads(struct replica *replica, const struct raft_ready *ready)
{
    for (size_t i = 0; i < ready->read_state_count; i++)
        list_for_each (link, &replica->reads.batches) {
            struct read_batch *batch = LIST_ENTRY(link, struct read_batch, link);
            if (batch->context == ready->read_states[i].context)
                batch->index = ready->read_states[i].index;
        }
    if (ready->reads_dropped)
        reads_drop(replica);
    if (ready->read_state_count > 0)
        apply_reads(replica);
}

static void
apply_ready(struct replica *replica, const struct raft_ready *ready)
{
    if (ready->apply_count > 0) {
        uint64_t last_index = ready->apply[ready->apply_count - 1].index;
        skein_assert(last_index + 1 == ready->apply->index + ready->apply_count); /* no gaps */
        timing_committed(replica, last_index);
    }
    /* While a snapshot is being loaded, the entries wait for it. */
    if (!load_holds(replica, ready->apply, ready->apply_count))
        apply_entries(replica, ready->apply, ready->apply_count);
    settle_reads(replica, ready);
}

/* ---- taking Readies ---- */

/* Logs the new role or leader, and reconsiders the requests that wait for the former leader. */
static void
on_leader_changed(struct replica *replica)
{
    uint64_t leader = raft_leader(replica->raft);
    replica->leader_since_ns = skein_now_ns();
    balance_led(replica, replica->leader_since_ns);
    replica->host->former.had_leader |= leader != RAFT_NONE;
    replica->leader_changes++;
    obs_log(OBS_INFO, "raft", raft_role_name(raft_role(replica->raft)),
            "node=%u group=%u term=%" PRIu64 " leader=%u", replica->host->options.node,
            replica_number(replica), raft_term(replica->raft), replica_raft_node(leader));
    forward_retry_reads(replica, replica_raft_node(leader));
    forward_review(replica, replica->leader_since_ns);
    if (!list_is_empty(&replica->queue))
        replica_signal(replica);
}

/* Returns whether the links and the log should run before the next Ready is taken. */
static bool
handle_ready(struct replica *replica)
{
    struct raft_ready ready;
    raft_take_ready(replica->raft, &ready);
    if (audit_is_on())
        audit_raft_taken(replica, &ready);
    send_ready(replica, &ready);
    persist_ready(replica, &ready);
    if (replica->phase == REPLICA_FAILED) {
        raft_ready_deinit(&ready);
        return false;
    }
    apply_ready(replica, &ready);
    bool has_new_leader = ready.leader_changed, is_apply_deferred = ready.apply_deferred;
    raft_ready_deinit(&ready);
    if (has_new_leader)
        on_leader_changed(replica);
    return is_apply_deferred;
}

static bool
may_take_ready(const struct replica *replica)
{
    return replica->phase != REPLICA_FAILED && !replica->writes.held; /* invariant 2 */
}

bool
ready_send(struct replica *replica)
{
    const struct raft_message *messages;
    if (!may_take_ready(replica))
        return false;
    size_t count = raft_take_messages(replica->raft, &messages);
    send_messages(replica, messages, count);
    if (count > 0)
        replica->reads.beat_for_all = false;
    return !raft_has_ready(replica->raft);
}

void
ready_take(struct replica *replica)
{
    for (uint32_t i = 0; i < TURN_READIES; i++) {
        if (!may_take_ready(replica) || !raft_has_ready(replica->raft))
            return;
        if (handle_ready(replica))
            break;
    }
    replica_signal(replica); /* the rest follows in the next round */
}
