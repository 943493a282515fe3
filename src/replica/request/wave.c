/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/request/wave.h"

#include "base/sometimes.h"
#include "replica/replica.h"
#include "replica/request/request.h"
#include "replica/state/replica.h"
#include "skein/shard.h"

/* Texts do not enter the log, so they do not fill a wave. Those of a shorter write hardly matter.
 */
#define MEASURED_BYTES_MIN 2048u

static void
on_timer(void *wave)
{
    wave_turn(wave, skein_now_ns());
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

/* The driver releases the wave, so that the clients that are ready to run can still join it. */
static void
reschedule(struct wave *wave)
{
    if (wave->commit.end_ns != skein_timer_deadline_ns(&wave->timer))
        skein_timer_arm(&wave->timer, wave->commit.end_ns);
    driver_signal(LIST_ENTRY(wave->commit.held.next, struct request, wave.link)->replica->host);
}

bool
wave_join(struct host *host, struct request *request)
{
    struct wave *wave = &host->driver->wave;
    if (!wave_is_on(host) || request->kind != REPLICA_WRITE)
        return false;
    size_t bytes = request->command.count;
    if (bytes >= MEASURED_BYTES_MIN && !request->in_session)
        bytes -= texts_measure(host->options.machine_ops, request->command);
    if (group_commit_hold(&wave->commit, &request->wave, bytes))
        reschedule(wave);
    return true;
}

bool
wave_holds(const struct request *request)
{
    return group_commit_holds(&request->wave);
}

void
wave_leave(struct wave *wave, struct request *request)
{
    if (group_commit_end(&wave->commit, &request->wave))
        reschedule(wave);
}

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
    struct replica *replica = BASE_CONTAINER_OF(write, struct request, wave)->replica;
    replica->host->driver->wave.asked |= bit_of_leader(replica);
    replica_signal(replica);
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
