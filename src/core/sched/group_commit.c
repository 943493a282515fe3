/* SPDX-License-Identifier: Apache-2.0 */
#include "core/group_commit.h"

#include "skein/shard.h"
#include "skein/timer.h"

/*
 * A wave (a batch of writes) of this size is sent at once, because it is large enough to justify
 * its own syncs. The clients prepare more writes while it is in flight.
 */
#define WAVE_BYTES ((size_t)256 << 10)
#define WAIT_NS_MIN UINT64_C(2000000)
#define WAIT_NS_EACH UINT64_C(50000)
#define WAIT_NS_PER_BYTE UINT64_C(20)
#define WAIT_NS_MAX UINT64_C(10000000)

/*
 * Returns how long writes may be held back to form the next wave (batch of writes). The limit grows
 * with the size of the last wave, because a large wave keeps the nodes busy for longer. Sending the
 * next wave early would only add work for those busy nodes, since every wave costs a log entry in
 * each Raft group on each node.
 */
static uint64_t
wait_ns_max(const struct group_commit *commit)
{
    uint64_t wait_ns =
        WAIT_NS_MIN + commit->count * WAIT_NS_EACH + commit->bytes * WAIT_NS_PER_BYTE;
    return wait_ns < WAIT_NS_MAX ? wait_ns : WAIT_NS_MAX;
}

/*
 * Returns whether the next wave is ready to be sent. Clients are counted as well as writes, because
 * a client may return with fewer writes than before.
 */
static bool
is_complete(const struct group_commit *commit)
{
    if (commit->held_bytes >= WAVE_BYTES)
        return true;
    return commit->unanswered_count == 0 &&
           (commit->held_count >= commit->expected_count ||
            commit->held_client_count >= commit->expected_client_count);
}

void
group_commit_init(struct group_commit *commit)
{
    *commit = (struct group_commit){0};
    list_init(&commit->held);
}

bool
group_commit_hold(struct group_commit *commit, struct group_commit_write *write, size_t bytes)
{
    skein_assert(!group_commit_holds(write));
    skein_assert(bytes <= UINT32_MAX);
    write->bytes = (uint32_t)bytes;
    commit->held_client_count += !write->is_companion;
    list_push_back(&commit->held, &write->link);
    commit->held_bytes += bytes;
    return ++commit->held_count == 1 || is_complete(commit);
}

bool
group_commit_end(struct group_commit *commit, struct group_commit_write *write)
{
    if (group_commit_holds(write)) {
        list_remove(&write->link);
        commit->held_count--;
        commit->held_client_count -= !write->is_companion;
        commit->held_bytes -= write->bytes;
        return false;
    }
    /*
     * Ignore a write that is not part of the latest wave (batch of writes). Only the latest wave's
     * answers are awaited, so that writes stuck in a Raft group without a leader delay one wave
     * instead of every later wave.
     */
    if (write->wave == 0 || write->wave != commit->number)
        return false;
    write->wave = 0;
    skein_assert(commit->unanswered_count > 0);
    /*
     * When the first write of this wave (batch) is answered, predict the size of the next wave. The
     * writes that are held now come from other clients, and this wave's clients will probably write
     * again. So expect the held writes, plus 95% of this wave's number of writes.
     */
    if (commit->unanswered_count == commit->count) {
        commit->expected_count = commit->held_count + commit->count * 19 / 20;
        commit->expected_client_count = commit->held_client_count + commit->client_count;
    }
    if (--commit->unanswered_count > 0)
        return false;
    uint64_t now_ns = skein_now_ns(), took_ns = now_ns - commit->begun_ns;
    commit->end_ns = now_ns + (took_ns < wait_ns_max(commit) ? took_ns : wait_ns_max(commit));
    return commit->held_count > 0;
}

uint64_t
group_commit_due_ns(const struct group_commit *commit)
{
    return commit->held_count == 0 ? SKEIN_NEVER : is_complete(commit) ? 0 : commit->end_ns;
}

void
group_commit_release(struct group_commit *commit, uint64_t now_ns,
                     void (*on_release)(struct group_commit_write *write))
{
    skein_assert(commit->held_count > 0);
    commit->number++;
    commit->begun_ns = now_ns;
    commit->count = commit->unanswered_count = commit->held_count;
    commit->client_count = commit->held_client_count;
    commit->bytes = commit->held_bytes;
    commit->end_ns = now_ns + wait_ns_max(commit);
    commit->held_count = commit->held_client_count = 0;
    commit->held_bytes = 0;
    for (struct skein_list *link; (link = list_pop_front(&commit->held));) {
        struct group_commit_write *write = LIST_ENTRY(link, struct group_commit_write, link);
        write->wave = commit->number;
        if (on_release)
            on_release(write);
    }
}
