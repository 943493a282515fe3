/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/request/wave.h"

#include "base/sometimes.h"
#include "peer/durations.h"
#include "peer/liveness/peer_table.h"
#include "replica/replica.h"
#include "replica/request/request.h"
#include "replica/state/replica.h"
#include "skein/shard.h"

/* Texts do not enter the log, so they do not fill a wave. Those of a shorter write hardly matter.
 */
#define MEASURED_BYTES_MIN 2048u
/* A sign of several readers is remembered for this many waves. */
#define SHARED_WAVE_COUNT 8u

static void
on_timer(void *arg)
{
    struct wave *wave = arg;
    wave_turn(wave, skein_now_ns());
    /* A member has given up since the timer was set, so the wave is no longer complete. */
    if (wave->commit.held_count > 0)
        skein_timer_arm(&wave->timer, wave->commit.end_ns);
}

void
wave_init(struct wave *wave)
{
    group_commit_init(&wave->commit);
    skein_timer_init(&wave->timer, on_timer, wave);
}

void
wave_deinit(struct wave *wave)
{
    skein_assert(wave->commit.held_count == 0);
    skein_timer_cancel(&wave->timer);
}

bool
wave_is_on(const struct host *host)
{
    return host->driver->group_count > 1;
}

/* Returns NULL if @write belongs to a call for another shard. */
static struct request *
request_of(struct group_commit_write *write)
{
    struct wave_member *member = BASE_CONTAINER_OF(write, struct wave_member, write);
    return member->released ? NULL : BASE_CONTAINER_OF(member, struct request, wave);
}

/* The driver or the timer releases the wave, so that the clients that are ready to run can still
 * join it. */
static void
reschedule(struct wave *wave)
{
    const struct request *first =
        request_of(LIST_ENTRY(wave->commit.held.next, struct group_commit_write, link));
    uint64_t due_ns = group_commit_due_ns(&wave->commit), timer_ns = wave->commit.end_ns;
    if (due_ns <= skein_coarse_now_ns() && first)
        driver_signal(first->replica->host);
    else if (due_ns == 0)
        timer_ns = skein_coarse_now_ns();
    if (timer_ns != skein_timer_deadline_ns(&wave->timer))
        skein_timer_arm(&wave->timer, timer_ns);
}

static struct wave *
wave_for(struct driver *driver, enum replica_kind kind)
{
    return kind == REPLICA_WRITE ? &driver->wave : &driver->read_wave;
}

static struct wave *
wave_of(const struct request *request)
{
    return wave_for(request->replica->host->driver, request->kind);
}

/* Reads that always arrive at once come from one pipeline, or have been collected already. Nobody
 * else will return, even if the last wave was larger. */
static void
note_read(struct wave *wave)
{
    struct group_commit *commit = &wave->commit;
    uint64_t now_ns = skein_coarse_now_ns();
    if (commit->unanswered_count > 0 || (commit->held_count > 0 && now_ns != wave->joined_ns))
        wave->shared_until = commit->number + SHARED_WAVE_COUNT;
    wave->joined_ns = now_ns;
    if (commit->number >= wave->shared_until)
        commit->expected_count = 0;
}

static void
hold(struct driver *driver, enum replica_kind kind, struct wave_member *member, size_t bytes)
{
    struct wave *wave = wave_for(driver, kind);
    if (kind == REPLICA_READ)
        note_read(wave);
    if (group_commit_hold(&wave->commit, &member->write, bytes))
        reschedule(wave);
}

static bool
are_all_near(const struct driver *driver)
{
    return peer_table_round_trip_max_ns(driver->peer_table) < PEER_NEAR_ROUND_TRIP_NS;
}

/* Whether the group's rounds are slow because of distance. If all nodes are near, slow rounds come
 * from load, which waves relieve. */
static bool
is_distant(const struct replica *replica)
{
    return replica->reads.returning.round_ns >= PEER_NEAR_ROUND_TRIP_NS &&
           !are_all_near(replica->host->driver);
}

/* Whether @read needs a round, and will probably get it soon. The next wave waits for this one, so
 * a slow group would delay the reads of all others. */
static bool
shares_round(const struct request *read)
{
    const struct replica *replica = read->replica;
    if (read->level != REPLICA_LINEARIZABLE && read->level != REPLICA_FOLLOWER)
        return false;
    if (read->is_unconfirmed || read->is_barrier || replica->host->peer_count == 0)
        return false;
    return replica->raft && raft_leader(replica->raft) != RAFT_NONE && !is_distant(replica);
}

bool
wave_join(struct host *host, struct request *request)
{
    if (!wave_is_on(host) || (request->kind == REPLICA_READ && !shares_round(request)))
        return false;
    size_t bytes = request->command.count;
    if (bytes >= MEASURED_BYTES_MIN && !request->in_session)
        bytes -= texts_measure(host->options.machine_ops, request->command);
    hold(host->driver, request->kind, &request->wave, bytes);
    return true;
}

bool
wave_holds(const struct request *request)
{
    return group_commit_holds(&request->wave.write);
}

void
wave_leave(struct request *request)
{
    wave_end_call(request->replica->host->driver, &request->wave, request->kind);
}

/* ---- calls for other shards (replica/wave.h) ---- */

bool
wave_takes_calls(const struct driver *driver)
{
    return driver->group_count > 1 && are_all_near(driver);
}

int
wave_await(struct driver *driver, struct wave_member *member, const struct replica_call *call,
           uint64_t deadline_ns)
{
    struct skein_waitq released;
    int rc = 0;
    skein_waitq_init(&released);
    member->released = &released;
    hold(driver, call->kind, member, call->command.count);
    while (rc == 0 && group_commit_holds(&member->write))
        rc = skein_wait(&released, deadline_ns);
    if (rc < 0)
        wave_end_call(driver, member, call->kind);
    member->released = NULL;
    return rc < 0 ? rc : (int)wave_for(driver, call->kind)->commit.count;
}

void
wave_end_call(struct driver *driver, struct wave_member *member, enum replica_kind kind)
{
    struct wave *wave = wave_for(driver, kind);
    if (group_commit_end(&wave->commit, &member->write))
        reschedule(wave);
}

void
wave_hasten(struct driver *driver, enum replica_kind kind)
{
    struct wave *wave = wave_for(driver, kind);
    uint64_t now_ns = skein_coarse_now_ns();
    if (wave->commit.held_count == 0 || wave->commit.end_ns <= now_ns)
        return;
    wave->commit.end_ns = now_ns;
    reschedule(wave);
}

/* ---- releasing ---- */

/* Two nodes with one bit only end a wait early. */
static uint64_t
bit_of(uint32_t node)
{
    return UINT64_C(1) << node % 64;
}

static uint64_t
bit_of_leader(const struct replica *replica)
{
    uint32_t leader = replica->raft ? replica_raft_node(raft_leader(replica->raft)) : 0;
    return leader && leader != replica->host->options.node ? bit_of(leader) : 0;
}

static void
on_release(struct group_commit_write *write)
{
    const struct request *request = request_of(write);
    if (!request) {
        skein_wake_all(BASE_CONTAINER_OF(write, struct wave_member, write)->released);
        return;
    }
    wave_of(request)->asked |= bit_of_leader(request->replica);
    replica_signal(request->replica);
}

void
wave_turn(struct wave *wave, uint64_t now_ns)
{
    if (now_ns < group_commit_due_ns(&wave->commit))
        return;
    skein_timer_cancel(&wave->timer);
    sometimes_if(wave->commit.held_count > 1, "commit.wave_shared");
    wave->asked = 0;
    group_commit_release(&wave->commit, now_ns, on_release);
    wave->awaited = wave->asked;
    wave->linger_end_ns = now_ns + (wave->commit.end_ns - now_ns) / 3;
}

uint32_t
wave_on_entries(struct replica *replica)
{
    struct wave *wave = &replica->host->driver->wave;
    if (!wave->awaited)
        return 0;
    uint64_t bit = bit_of_leader(replica), now_ns = skein_now_ns();
    wave->awaited = now_ns < wave->linger_end_ns ? wave->awaited & ~bit : 0;
    bool is_of_wave = (wave->asked & bit) || replica_is_leader(replica);
    return wave->awaited && is_of_wave ? (uint32_t)(wave->linger_end_ns - now_ns) : 0;
}
