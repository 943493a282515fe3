/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One round of the driver for one host. It runs the tick if that is due, steps the messages that
 * have arrived, gives a turn to each Raft group that has work, and sends what all of that produced.
 * Messages and log writes of one round are thus batched without any timer.
 */
#include "base/amount.h"
#include "core/housekeeping.h"
#include "peer/durations.h"
#include "replica/apply/internal.h"
#include "replica/apply/fatal.h"
#include "replica/apply/load.h"
#include "replica/upgrade/edition_raise.h"
#include "replica/upgrade/upgrade.h"
#include "replica/driver/driver.h"
#include "replica/driver/ready.h"
#include "replica/driver/view.h"
#include "replica/membership/indexes.h"
#include "replica/peer/loading.h"
#include "replica/peer/foreign_cluster.h"
#include "replica/peer/peer.h"
#include "replica/propose/propose.h"
#include "replica/reconfig/keys.h"
#include "replica/reconfig/members.h"
#include "replica/replica.h"
#include "replica/request/answer.h"
#include "replica/request/internal.h"
#include "replica/request/forward.h"
#include "replica/request/group_commit.h"
#include "replica/request/parking.h"
#include "replica/request/reads.h"
#include "replica/request/request.h"
#include "replica/request/wave.h"
#include "replica/send/send.h"
#include "replica/send/busy.h"
#include "replica/send/outbox.h"
#include "replica/snapshot/log_hold.h"
#include "replica/state/log.h"
#include "skein/shard.h"
#include "replica/peer/status_msg.h"
#include "replica/reconfig/reconfig.h"
#include "replica/reconfig/member_change_groups.h"
#include "replica/state/prefetch.h"
#include "replica/recovery/recovery.h"
#include "skein/error.h"

#include <inttypes.h>

#include "base/units.h"

#define CLOCK_LOOK_NS (10000 * MS_NS)
#define CLOCK_AHEAD_MS 10000u

/* Returns whether the replica has no waiting work and its Raft core needs no ticks. A pause counts
 * as work even if its requests are gone, because end_batching finds only the awake groups. */
static bool
may_sleep(struct replica *replica, uint64_t now_ns)
{
    return (!replica->raft || raft_asleep(replica->raft)) && !replica->ready &&
           !replica->is_batching && list_is_empty(&replica->queue) &&
           list_is_empty(&replica->reads.batches) && list_is_empty(&replica->forwarded) &&
           list_is_empty(&replica->remotes) && list_is_empty(&replica->parking.parked) &&
           list_is_empty(&replica->sequence.held) &&
           replica->change.status.state != REPLICA_CHANGE_RUNNING && !replica->load &&
           replica->backlog.count == 0 && !members_must_follow(replica) &&
           !state_copy_is_busy(replica, now_ns) && !migration_is_pending(replica);
}

/* Advances the Raft core's timers, which decide on elections and heartbeats. */
static void
tick_raft(struct replica *replica, uint64_t now_ns)
{
    if (replica->host->options.lease_drift_ppm)
        raft_clock(replica->raft, skein_boot_ns());
    beat_tick_group(replica, now_ns);
    silence_tick_group(replica, now_ns);
    state_copy_tick(replica, now_ns);
    if (busy_tick(replica, now_ns))
        return;
    /* Do not tick a follower that is loading its state machine. It could not serve as leader, so it
     * leaves elections to the others. */
    if (!replica->load || load_is_early(replica) || raft_role(replica->raft) != RAFT_FOLLOWER)
        raft_tick(replica->raft);
}

/* Looks after the reads and forwarded requests whose answer is overdue. */
static void
tick_requests(struct replica *replica, uint64_t now_ns)
{
    reads_tick(replica, now_ns);
    read_round_on_tick(replica);
    log_hold_tick(replica);
    forward_tick(replica, now_ns);
    follower_reads_review(replica);
    read_report_tick(replica);
}

/* Advances the slow work: changes of members, of the leader and of the edition, and recovery. */
static void
tick_maintenance(struct replica *replica, uint64_t now_ns)
{
    members_follow(replica, now_ns);
    members_turn(replica, now_ns);
    status_msg_yield(replica, now_ns);
    stall_tick(replica, now_ns);
    loading_tick(replica);
    if (replica->fatal.halted_index)
        fatal_tick(replica, now_ns);
    edition_tick(replica, now_ns);
    txn_unpark(replica);
    if (load_wanted(replica))
        snapshot_receive_signal(replica);
}

static void
tick_replica(struct replica *replica, uint64_t now_ns)
{
    skein_assert(replica->awake);
    if (replica->raft) { /* there is none before the bootstrap */
        tick_raft(replica, now_ns);
        tick_requests(replica, now_ns);
        tick_maintenance(replica, now_ns);
    }
    request_expire(replica, now_ns);
    if (replica->awaits)
        driver_note_awaiting(replica);
    bool needs_turn = replica->raft && !replica->ready && !ready_send(replica);
    if (needs_turn || !list_is_empty(&replica->queue)) {
        replica_signal(replica);
    } else if (may_sleep(replica, now_ns)) {
        list_remove(&replica->awake_link);
        replica->awake = false;
    }
}

/* Ticks all awake Raft groups. The prefetch pointer `ahead` stays valid, because a tick removes
 * only its own group from the list, and `ahead` has already passed that group. */
static void
tick_awake(struct host *host, uint64_t now_ns)
{
    struct prefetch prefetch = {0};
    struct skein_list *ahead = host->schedule.awake.next;
    for (uint32_t i = 1; i < PREFETCH_LEAD && ahead != &host->schedule.awake; i++)
        ahead = ahead->next;
    list_for_each_safe (link, &host->schedule.awake) {
        if (ahead != &host->schedule.awake)
            ahead = ahead->next;
        if (ahead != &host->schedule.awake)
            prefetch_step(&prefetch, LIST_ENTRY(ahead, struct replica, awake_link));
        tick_replica(LIST_ENTRY(link, struct replica, awake_link), now_ns);
    }
}

/*
 * Warns if log time is ahead of the wall clock. This happens after a leader's clock was ahead, and
 * lasts 64 times as long as the clock's error. Meanwhile keys with an absolute expiry time expire
 * too early, for no visible reason.
 */
static void
watch_clock(struct host *host, uint64_t now_ns)
{
    if (now_ns < host->next_clock_look_ns)
        return;
    host->next_clock_look_ns = now_ns + CLOCK_LOOK_NS;
    uint64_t wall_ms = skein_wall_ns() / MS_NS, log_ms = 0;
    for (uint32_t i = 0; i < host->group_count; i++)
        if (host->groups[i]->clock.time_ms > log_ms)
            log_ms = host->groups[i]->clock.time_ms;
    bool was_ahead = host->clock_is_ahead;
    host->clock_is_ahead = log_ms >= wall_ms + CLOCK_AHEAD_MS;
    if (host->clock_is_ahead && !was_ahead)
        host_log(host, OBS_WARN, "log time is ahead of this node's clock",
                 "ahead_s=%" PRIu64
                 " why=\"a leader's clock was wrong, or this node's clock is wrong, so keys with "
                 "an absolute expiry time expire too early\" remedy=\"correct the clocks of all "
                 "nodes; the difference then shrinks by one second every 64 seconds, or at once "
                 "with skein snapshot restore --reset-clock\"",
                 (log_ms - wall_ms) / 1000);
}

static void
tick(struct host *host, uint64_t now_ns)
{
    /* After a stall, run one tick instead of all the missed ticks, so that a paused process does
     * not depose a leader. */
    host->schedule.next_tick_ns = housekeeping_deadline(host->options.tick_ns);
    tick_awake(host, now_ns);
    members_tick(host, now_ns);
    forward_long_expire(host);
    outcomes_expire(host, now_ns);
    beat_tick(host, now_ns);
    former_tick(host, now_ns);
    foreign_cluster_tick(host, now_ns);
    write_limit_tick(host, now_ns);
    status_msg_tick(host, now_ns);
    pending_change_tick(host, now_ns);
    hint_tick(host, now_ns);
    keys_tick(host, now_ns);
    watch_clock(host, now_ns);
}

static void
report_lost_to(struct replica *replica, const struct peer *peer)
{
    uint32_t node = peer->node;
    forward_lost(replica, node);
    for (uint32_t v = 0; replica->raft && v < replica->config.count; v++)
        if (replica_raft_node(id_at(&replica->config, v)) == node)
            raft_report_unreachable(replica->raft, id_at(&replica->config, v));
    /* A replica that is loading a snapshot leaves elections to the others, as in tick_replica. */
    if (peer->has_hung_up && replica->raft && !replica->load && !quarantine_is_unfit(replica) &&
        replica_raft_node(raft_leader(replica->raft)) == node)
        raft_report_down(replica->raft, raft_leader(replica->raft));
    /* The reports above may have woken the Raft core. */
    if (replica->raft && (raft_has_ready(replica->raft) || !raft_asleep(replica->raft)))
        replica_signal(replica);
}

/* Tells each Raft group which peers may have missed messages, so that it sends them again. */
static void
report_lost(struct host *host)
{
    host->schedule.has_dropped_messages = false;
    for (uint32_t i = 0; i < host->peer_count; i++) {
        struct peer *peer = peer_at(host, i);
        if (!peer->has_dropped_messages)
            continue;
        forward_forget_token(host, peer);
        peer_path_forget(&peer->path);
        peer->has_dropped_messages = false;
        for (uint32_t g = 0; g < host->group_count; g++)
            report_lost_to(host->groups[g], peer);
    }
}

/* Tells the followers of a commit, unless an append will soon do that (send/commit_notice.c). */
static void
tell_commit(struct replica *replica)
{
    uint64_t due_ns = commit_notice_due_ns(replica);
    if (due_ns == SKEIN_NEVER || group_commit_until(replica, due_ns, skein_now_ns()))
        return;
    commit_notice_send(replica);
    ready_take(replica);
}

/* Takes up what has finished since the last turn, or had to wait then. This comes first, because a
 * commit or an applied entry may let the next entry be proposed. */
static void
resume_work(struct replica *replica)
{
    if (replica->writes.held || !list_is_empty(&replica->writes.durable))
        ready_complete(replica);
    if (replica->load)
        load_complete(replica);
    backlog_turn(replica);
    if (replica->quarantine.cause != QUARANTINE_NONE)
        state_copy_turn(replica);
    /* Propose a migration's next step at once, without waiting for a tick. */
    if (replica->next_edition_ns == 0 && replica_is_leader(replica) &&
        migration_is_pending(replica))
        edition_tick(replica, skein_now_ns());
}

/* Passes the queued requests to the Raft core or to the leader. */
static void
dispatch_requests(struct replica *replica)
{
    forward_turn(replica);
    propose_queue(replica);
    if (replica->reads.more) {
        replica->reads.more = false;
        apply_reads(replica);
    }
}

/* Acts on the new state of the log at once, where waiting for a tick would be too slow. */
static void
end_turn(struct replica *replica)
{
    tell_commit(replica);
    if (!list_is_empty(&replica->reads.batches))
        follower_reads_review(replica);
    replica->reads.beat_for_all = false;
    repair_turn(replica);
    members_hasten(replica);
    driver_note_awaiting(replica);
}

static void
take_turn(struct replica *replica)
{
    replica->ready = false;
    replica->is_batching = false;
    if (!replica->raft)
        return;
    resume_work(replica);
    dispatch_requests(replica);
    ready_take(replica);
    end_turn(replica);
}

/* Gives one turn to each Raft group that has work now. Work that remains or arrives meanwhile waits
 * for the next round. */
static void
take_turns(struct host *host)
{
    struct skein_list end = {0};
    list_push_back(&host->schedule.ready, &end);
    while (host->failure == 0 && host->schedule.ready.next != &end)
        take_turn(LIST_ENTRY(list_pop_front(&host->schedule.ready), struct replica, ready_link));
    list_remove(&end);
}

/* Gives a turn to the groups whose wait for more requests may be over (group_commit_until). */
static void
end_batching(struct host *host, uint64_t now_ns)
{
    if (host->schedule.batch_end_ns == 0 || now_ns < host->schedule.batch_end_ns)
        return;
    host->schedule.batch_end_ns = 0;
    list_for_each (link, &host->schedule.awake) {
        struct replica *replica = LIST_ENTRY(link, struct replica, awake_link);
        if (replica->is_batching)
            replica_signal(replica);
    }
}

/*
 * Returns when a dormant host next wakes: at the next multiple of PEER_DORMANT_NS on the wall
 * clock, so that all nodes wake together. A dormant host answers each status message with its own,
 * so nodes that woke at different times would exchange more messages. A wrong clock costs only
 * those messages. The extra millisecond keeps a slightly fast timer from firing twice.
 */
static uint64_t
dormant_deadline_ns(void)
{
    return skein_deadline_in(PEER_DORMANT_NS - skein_wall_ns() % PEER_DORMANT_NS + MS_NS);
}

/*
 * Returns when the host needs its next round. While all its Raft groups sleep, it ticks only as
 * often as the beats require. Waking a Raft group also wakes the driver, which then runs the
 * overdue tick at once.
 */
static uint64_t
next_deadline_ns(struct host *host)
{
    const struct host_schedule *schedule = &host->schedule;
    uint64_t due_ns = schedule->next_tick_ns;
    if (schedule->is_dormant)
        due_ns = dormant_deadline_ns();
    else if (list_is_empty(&schedule->awake) && host->options.quiesce_ticks)
        due_ns += beat_period_ns(host) - host->options.tick_ns;
    if (schedule->batch_end_ns != 0)
        due_ns = amount_min(due_ns, schedule->batch_end_ns);
    due_ns = amount_min(due_ns, schedule->outbox_due_ns);
    due_ns = amount_min(due_ns, silence_due_ns(host));
    return amount_min(due_ns, host->next_gossip_ns);
}

/* A host on a shared driver is dormant while all its Raft groups sleep. */
static void
note_dormancy(struct host *host)
{
    struct host_schedule *schedule = &host->schedule;
    bool was_dormant = schedule->is_dormant;
    schedule->is_dormant = host->options.driver && host->failure == 0 && host->groups[0]->raft &&
                           list_is_empty(&schedule->awake);
    if (was_dormant == schedule->is_dormant)
        return;
    if (was_dormant) {
        host->driver->dormant_count--;
        skein_wake_all(&schedule->awakened);
    } else {
        host->driver->dormant_count++;
        host->driver->dormant_ns = skein_now_ns();
        checkpoint_signal(host->groups[0]); /* a dormant host has a smaller log budget */
    }
}

/* Peers are judged only after their messages, so that a stall of this node blames nobody else. */
static void
receive(struct host *host, bool is_tick, uint64_t now_ns)
{
    if (host->inbox.count > 0)
        inbox_process(host);
    if (host->schedule.has_dropped_messages)
        report_lost(host);
    if (is_tick || silence_has_work(host, now_ns))
        silence_turn(host, now_ns);
}

/* Sends what the turns of all groups have queued, so that they share their packets. */
static void
flush(struct host *host, uint64_t now_ns)
{
    if (now_ns >= host->schedule.outbox_due_ns)
        outbox_flush(host);
    if (host->schedule.has_forwards) {
        host->schedule.has_forwards = false;
        forward_flush(host);
        forward_flush_replies(host);
    }
}

/* A lone request needs two or three rounds, so each part is entered only if it has work. */
static void
step(struct host *host, uint64_t now_ns)
{
    bool is_tick = now_ns >= host->schedule.next_tick_ns;
    if (is_tick)
        tick(host, now_ns);
    end_batching(host, now_ns);
    if (is_tick || !membership_is_settled(host))
        membership_turn(host, now_ns);
    receive(host, is_tick, now_ns);
    if (host->driver->wave.commit.held_count > 0)
        wave_turn(&host->driver->wave, now_ns);
    if (host->driver->read_wave.commit.held_count > 0)
        wave_turn(&host->driver->read_wave, now_ns);
    take_turns(host);
    flush(host, now_ns);
    busy_end_round(host);
}

uint64_t
round_run(struct host *host)
{
    uint64_t now_ns = skein_now_ns();
    if (host->failure == 0)
        step(host, now_ns);
    /* A host that has failed, perhaps in this very round, will never answer its requests. */
    for (uint32_t i = 0; host->failure < 0 && i < host->group_count; i++) {
        request_finish_all(host->groups[i], host_refusal(host));
        driver_note_awaiting(host->groups[i]);
    }
    if (host->view_watch)
        view_end_round(host->groups[0], host->view_watch);
    note_dormancy(host);
    return host->failure < 0 ? SKEIN_NEVER : next_deadline_ns(host);
}

bool
replica_driver_is_dormant(const struct replica *replica)
{
    return replica->host->driver->dormant_count == replica->host->driver->host_count;
}

bool
replica_driver_was_dormant(const struct replica *replica, uint64_t since_ns)
{
    return replica_driver_is_dormant(replica) && replica->host->driver->dormant_ns < since_ns;
}

struct skein_waitq *
replica_dormancy(struct replica *replica)
{
    struct host_schedule *schedule = &replica->host->schedule;
    return schedule->is_dormant ? &schedule->awakened : NULL;
}
