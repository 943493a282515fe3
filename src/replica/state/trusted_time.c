/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/cluster_time.h"
#include "replica/state/trusted_time.h"

#include "base/units.h"
#include "replica/fence.h"
#include "replica/membership/indexes.h"
#include "replica/replica.h"
#include "replica/state/replica.h"
#include "skein/shard.h"

uint64_t
steady_clock_read(struct steady_clock *clock, uint64_t wall_ms, uint64_t boot_ms)
{
    int64_t now_ms = (int64_t)boot_ms + 1, offset_ms = (int64_t)wall_ms - now_ms;
    bool jumped = clock->offset_ms != 0 && offset_ms - clock->offset_ms > TRUSTED_JUMP_MS;
    if (jumped && clock->jumped_at_ms == 0)
        clock->jumped_at_ms = now_ms;
    if (!jumped || now_ms - clock->jumped_at_ms >= TRUSTED_JUMP_LASTS_MS)
        *clock = (struct steady_clock){.offset_ms = offset_ms};
    return (uint64_t)(now_ms + clock->offset_ms);
}

uint64_t
trusted_own_ms(struct steady_clock *clock)
{
    return steady_clock_read(clock, skein_wall_ns() / MS_NS, skein_boot_ns() / MS_NS);
}

int64_t
trusted_offset_ms(uint64_t wall_ms)
{
    /* A peer without a usable clock limits nothing. */
    if (wall_ms == 0 || wall_ms > INT64_MAX / 4)
        return INT64_MAX / 4;
    return (int64_t)wall_ms - (int64_t)(skein_boot_ns() / MS_NS);
}

/* Gets the offset of the latest clock that a majority of the voters has reached. Returns false if
 * too few of them have reported their clocks. */
static bool
find_majority_offset(const struct replica *replica, int64_t own_offset_ms, int64_t *out_offset_ms,
                     uint32_t *out_voter_count)
{
    struct host *host = replica->host;
    const struct raft_config *config = &replica->config;
    int64_t offsets_ms[RAFT_MEMBERS_MAX];
    uint32_t voter_count = 0, known_count = 0;
    for (uint32_t i = 0; i < config->count; i++) {
        if (!(config->roles[i] & RAFT_VOTER))
            continue;
        voter_count++;
        const uint32_t node = replica_raft_node(id_at(config, i));
        int64_t offset_ms = 0; /* an earlier incarnation of this node has no clock */
        if (id_at(config, i) == host->raft_id)
            offset_ms = own_offset_ms;
        else if (node != host->options.node)
            offset_ms = peer_table_remarks(host_table(host), node).clock_offset_ms;
        if (offset_ms == 0)
            continue;
        uint32_t at = known_count++; /* sorted, the latest clock first */
        for (; at > 0 && offsets_ms[at - 1] < offset_ms; at--)
            offsets_ms[at] = offsets_ms[at - 1];
        offsets_ms[at] = offset_ms;
    }
    *out_voter_count = voter_count;
    if (known_count <= voter_count / 2)
        return false;
    *out_offset_ms = offsets_ms[voter_count / 2];
    return true;
}

uint64_t
replica_cluster_time_ms(const struct replica *replica)
{
    struct steady_clock steady = replica->host->steady_clock;
    struct log_clock clock = replica->clock;
    uint64_t time_ms = trusted_own_ms(&steady);
    int64_t offset_ms;
    uint32_t voter_count;
    if (find_majority_offset(replica, steady.offset_ms, &offset_ms, &voter_count))
        time_ms += (uint64_t)(offset_ms - steady.offset_ms);
    return log_clock_stamp(&clock, time_ms, skein_now_ns());
}

uint64_t
trusted_time_ms(struct replica *replica)
{
    uint64_t own_ms = trusted_own_ms(&replica->host->steady_clock);
    int64_t majority_offset_ms = 0, own_offset_ms = replica->host->steady_clock.offset_ms;
    uint32_t voter_count;
    bool is_known = find_majority_offset(replica, own_offset_ms, &majority_offset_ms, &voter_count);
    /* A split's child begins with one voter, whose clock no other voter can check. Until the others
     * have joined, it goes on from its parent's time. */
    if (voter_count == 1 && replica->clock.time_ms > 0 &&
        fence_generation(replica) < replica->fence.least_generation)
        return replica->clock.time_ms;
    /* Until a majority has reported, log time goes on from its last stamp. A new log has none. */
    if (!is_known)
        return replica->clock.time_ms == 0 ? own_ms : 0;
    int64_t ahead_ms = own_offset_ms - majority_offset_ms - TRUSTED_SLACK_MS;
    return ahead_ms <= 0 ? own_ms : (uint64_t)ahead_ms < own_ms ? own_ms - (uint64_t)ahead_ms : 0;
}
