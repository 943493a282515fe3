/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/log_timer.h"

#include "base/amount.h"
#include "base/mem.h"
#include "base/units.h"
#include "core/housekeeping.h"
#include "obs/log.h"
#include "replica/control.h"
#include "replica/fence.h"
#include "replica/replica.h"
#include "replica/session/sessions.h"
#include "replica/state/replica.h"
#include "replica/submit.h"
#include "peer/timeouts.h"
#include "replica/txn/participant.h"
#include "skein/error.h"
#include "skein/shard.h"

/* The limit on timer commands in one round, for all Raft groups together. */
#define ROUND_COMMANDS_MAX 256u
#define DORMANT_CHECK_MS 5000u
#define LOCKED_TIMEOUT_FACTOR 12u
/* The time limit on a round's work, because clients wait until that work is done. On a cold table
 * the work takes far longer than the commit. */
#define ROUND_WORK_NS (25 * MS_NS)

static void
wake_reads(struct replica *replica)
{
    replica->reads.time.is_wanted = false;
    replica->reads.more = true;
    replica_signal(replica);
}

/* Wakes the reads that wait for log time, after a timer command that was submitted at @begun_ns.
 * Reads that began later ask for another command, and so do all reads if @status is a failure. */
static int
release_reads(struct replica *replica, int status, uint64_t begun_ns, uint64_t deadline_ns)
{
    if (!replica->reads.time.is_wanted)
        return status;
    /* The leader's reply can come before this node has applied the command. */
    if (status == 0 && !replica_leads(replica))
        status = control_catch_up(replica, deadline_ns);
    if (status == 0)
        replica->reads.time.advanced_ns = begun_ns;
    wake_reads(replica);
    return status;
}

/* Submits @each commands to every one of @groups, and returns the first failure. */
static int
submit(struct log_timer *timer, struct replica **groups, uint32_t group_count, uint32_t each,
       uint64_t timeout_ns)
{
    struct wire_writer out = {0};
    timer->ops->put_command(timer, &out);
    struct bytes command = bytes_copy(out.data, out.count);
    uint32_t count = group_count * each;
    struct replica_call *calls = mem_alloc(count * sizeof(*calls));
    int rc = 0;
    wire_writer_deinit(&out);
    for (uint32_t i = 0; i < count; i++)
        calls[i] = (struct replica_call){.replica = groups[i / each],
                                         .kind = REPLICA_WRITE,
                                         .generation = fence_generation(groups[i / each]),
                                         .command = command,
                                         .is_timer = true};
    for (uint32_t i = 0; i < group_count; i++)
        groups[i]->timer_work_ns = 0;
    uint64_t begun_ns = skein_now_ns(), deadline_ns = skein_deadline_in(timeout_ns);
    replica_submit_all(calls, count, deadline_ns);
    timer->commit_ns = skein_now_ns() - begun_ns;
    timer->work_ns = 0;
    for (uint32_t i = 0; i < group_count; i++)
        timer->work_ns += groups[i]->timer_work_ns;
    for (uint32_t i = 0; i < count; i++) {
        bytes_unref(&calls[i].reply);
        int status = release_reads(calls[i].replica, calls[i].status, begun_ns, deadline_ns);
        rc = rc < 0 ? rc : status;
    }
    mem_free(calls);
    bytes_unref(&command);
    return rc;
}

/* Any entry removes expired borrowed sessions, so the machine's timer command serves them too. */
static uint64_t
next_ms_of(const struct log_timer *timer, struct replica *replica)
{
    if (fence_is_unfinished(replica))
        return UINT64_MAX;
    return amount_min(timer->ops->next_ms(replica_machine(replica)),
                      sessions_sweep_ms(replica->sessions));
}

/* Returns whether work remains that was already due at the last applied entry. It is false while a
 * transaction holds locks, because more commands could not touch the locked keys. */
static bool
is_behind(const struct log_timer *timer, struct replica *replica)
{
    return replica_leads(replica) && !txn_held_locks(replica) &&
           next_ms_of(timer, replica) <= replica_log_time_ms(replica);
}

/* The timer of a service waits until its partition has no lock. The store's timer skips locked keys
 * instead. */
static bool
waits_for_locks(const struct log_timer *timer)
{
    struct replica *replica = timer->replica;
    return replica->host->options.machine_ops->is_keyless && replica_leads(replica) &&
           txn_held_locks(replica);
}

static struct replica *
group_of(const struct log_timer *timer, uint32_t index)
{
    return timer->group_count > 1 ? timer->replica->host->groups[index] : timer->replica;
}

/* Returns whether the last round has waited too long for a table on disk. *@least_ns tracks the
 * fastest recent round, as an estimate of the time for the commit alone. */
static bool
was_slow(const struct log_timer *timer, uint64_t *least_ns)
{
    if (timer->effort == 0 || timer->commit_ns < *least_ns)
        *least_ns = timer->commit_ns;
    return persist_is_machines(timer->replica) && timer->commit_ns > 2 * *least_ns + ROUND_WORK_NS;
}

/* Returns the effort at which the next round is expected to stay within ROUND_WORK_NS. */
static uint32_t
next_effort(const struct log_timer *timer, bool is_slow)
{
    uint32_t effort = is_slow ? timer->effort - 1 : timer->effort + 1;
    while (effort > 0 && (timer->work_ns << effort >> timer->effort) > ROUND_WORK_NS)
        effort--;
    return effort;
}

/* Fires what is due in every group that this node leads or whose reads wait, and returns how
 * long to wait. */
static uint64_t
fire_due(struct log_timer *timer, uint64_t *least_ns)
{
    struct replica *groups[ROUND_COMMANDS_MAX]; /* the first `due` elements are set */
    uint64_t wait_ns = LOG_TIMER_CHECK_NS;
    uint32_t due = 0;
    for (uint32_t i = 0; i < timer->group_count && due < ROUND_COMMANDS_MAX; i++) {
        struct replica *replica = group_of(timer, i);
        if (timer->ops->on_look)
            timer->ops->on_look(replica_machine(replica));
        /* If no reads are waiting any more, drop their request for a timer command. Another entry
         * may have advanced log time and released them. */
        if (list_is_empty(&replica->reads.batches))
            replica->reads.time.is_wanted = false;
        if (replica->reads.time.is_wanted) {
            groups[due++] = replica;
            continue;
        }
        if (!replica_leads(replica))
            continue;
        uint64_t next_ms = next_ms_of(timer, replica);
        uint64_t log_ms = replica_stamp(replica);
        if (next_ms <= log_ms)
            groups[due++] = replica;
        else if (next_ms - log_ms < wait_ns / MS_NS)
            wait_ns = (next_ms - log_ms) * MS_NS;
    }
    if (due == 0)
        return wait_ns;
    while (due << timer->effort > ROUND_COMMANDS_MAX)
        timer->effort--;
    int rc = submit(timer, groups, due, 1u << timer->effort, timer->command_timeout_ns);
    /* A command that times out loses its place in the queue for locks, so slow transactions could
     * keep it out forever. */
    if (rc < 0 && waits_for_locks(timer))
        rc = submit(timer, groups, due, 1, LOCKED_TIMEOUT_FACTOR * timer->command_timeout_ns);
    if (rc < 0) {
        obs_log(OBS_DEBUG, "replica", "cannot advance the log time", "error=%s",
                skein_error_name(rc));
        /* Pause after a failure. Waiting reads ask again at once, so a command that fails at once
         * would otherwise cause a busy loop. */
        (void)!skein_sleep(skein_deadline_in(LOG_TIMER_GAP_NS));
        return LOG_TIMER_CHECK_NS;
    }
    bool is_slow = was_slow(timer, least_ns);
    skein_assert(!is_slow || timer->effort > 0);
    for (uint32_t i = 0; i < due; i++) {
        if (is_behind(timer, groups[i])) {
            timer->effort = next_effort(timer, is_slow);
            return 0;
        }
    }
    timer->effort -= timer->effort > 0;
    return LOG_TIMER_GAP_NS;
}

static void
attach(struct log_timer *timer, bool is_running)
{
    for (uint32_t i = 0; i < timer->group_count; i++) {
        struct replica *replica = group_of(timer, i);
        timer->ops->set_alarm(replica_machine(replica), is_running ? &timer->alarm : NULL);
        if (replica->reads.time.is_wanted)
            wake_reads(replica);
        replica->reads.time.timer = is_running && timer->ops->holds_reads ? timer : NULL;
    }
}

/*
 * Returns when a dormant replica must next check its timer. Nothing is written while a replica is
 * dormant, so only the passing of time can make a timer due. A distant timer is rechecked
 * periodically, because log time follows a clock that may be changed.
 */
static uint64_t
dormant_deadline_ns(const struct log_timer *timer)
{
    struct replica *replica = timer->replica;
    if (!replica_leads(replica))
        return SKEIN_NEVER;
    uint64_t next_ms = next_ms_of(timer, replica);
    if (next_ms == UINT64_MAX)
        return SKEIN_NEVER;
    uint64_t log_ms = replica_now_ms(replica), left_ms = next_ms > log_ms ? next_ms - log_ms : 0;
    if (left_ms >= DORMANT_CHECK_MS)
        return housekeeping_deadline(DORMANT_CHECK_MS * MS_NS);
    return skein_deadline_in(left_ms * MS_NS > LOG_TIMER_GAP_NS ? left_ms * MS_NS
                                                                : LOG_TIMER_GAP_NS);
}

void
log_timer_run(void *arg)
{
    struct log_timer *timer = arg;
    uint64_t least_ns = 0;
    skein_waitq_init(&timer->alarm);
    attach(timer, true);
    for (int rc = 0; rc == 0 || rc == -SKEIN_ETIMEDOUT;) {
        uint64_t wait_ns = fire_due(timer, &least_ns);
        struct skein_waitq *dormancy = replica_dormancy(timer->replica);
        if (dormancy && wait_ns == LOG_TIMER_CHECK_NS) {
            rc = skein_wait(dormancy, dormant_deadline_ns(timer));
            continue;
        }
        uint64_t deadline_ns = wait_ns == LOG_TIMER_CHECK_NS ? housekeeping_deadline(wait_ns)
                                                             : skein_deadline_in(wait_ns);
        /* Ignore the alarm during the minimum gap between rounds, so that writes cannot shorten the
         * gap. */
        rc = wait_ns <= LOG_TIMER_GAP_NS ? skein_sleep(deadline_ns)
                                         : skein_wait(&timer->alarm, deadline_ns);
    }
    attach(timer, false);
}

void
log_timer_run_machine(void *arg)
{
    struct replica *replica = arg;
    log_timer_run(&(struct log_timer){.ops = replica->host->options.machine_ops->timer,
                                      .replica = replica,
                                      .group_count = replica->host->group_count,
                                      .command_timeout_ns =
                                          timeouts_ns(replica_timeouts(replica), TIMEOUT_COMMAND)});
}
