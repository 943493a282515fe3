/* SPDX-License-Identifier: Apache-2.0 */
/* Faults that know how a node stores its data: a damaged log and an emptied disk. */
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <string.h>
#include <unistd.h>

#include "app/kit/chaos.h"
#include "base/wire.h"

#define BLOCK_BYTES 4096

static bool
is_zero(const char *data, size_t count)
{
    return data[0] == 0 && memcmp(data, data + 1, count - 1) == 0;
}

/* A block names its segment. In a recycled file, stale blocks name another. */
static bool
is_live(const char block[BLOCK_BYTES], uint32_t number)
{
    return wire_load(block + 16, 4) == number;
}

/*
 * Visits the written blocks of the log in order. Without @last, it finds the last live block. With
 * @last, it flips a bit in one of @one_in blocks and returns their number. The last block is
 * spared, because without it the node cannot tell what it promised, and refuses to start.
 */
static int
walk_log(const char *folder, uint32_t last, uint32_t one_in, struct prng *prng, uint32_t *out_last)
{
    char path[PATH_MAX], block[BLOCK_BYTES];
    uint32_t seen = 0;
    int hit = 0;
    for (uint32_t number = 1; number < 1000000; number++) {
        snprintf(path, sizeof(path), "%s/%08u.wal", folder, number);
        int fd = open(path, O_RDWR | O_CLOEXEC);
        if (fd < 0 && seen == 0 && number < 10000)
            continue;
        if (fd < 0)
            break;
        for (off_t at = 0; pread(fd, block, sizeof(block), at) == BLOCK_BYTES; at += BLOCK_BYTES) {
            if (is_zero(block, sizeof(block)))
                continue;
            seen += at > 0; /* a header says nothing of what was promised */
            if (at > 0 && is_live(block, number))
                *out_last = seen;
            bool chosen = last && seen != last &&
                          (prng_below(prng, one_in) == 0 || (hit == 0 && seen == last / 2));
            if (!chosen)
                continue;
            uint64_t byte = prng_below(prng, BLOCK_BYTES);
            block[byte] ^= (char)(1u << prng_below(prng, 8));
            hit += pwrite(fd, &block[byte], 1, at + (off_t)byte) == 1;
        }
        close(fd);
    }
    return hit;
}

/* Waits a little. Returns 0 unless a node has ended or @deadline_ns has passed. */
static int
keep_waiting(struct chaos *chaos, uint64_t deadline_ns, const char *what, char *message)
{
    if (skein_now_ns() > deadline_ns || skein_sleep(skein_deadline_in(100 * MS_NS)) < 0)
        return CHAOS_FAIL(-SKEIN_ETIMEDOUT, message, "waited a minute for %s", what);
    return chaos_rig_result(chaos, skein_rig_check(chaos->rig), message);
}

int
chaos_damage_log(struct chaos *chaos, char *message)
{
    int leader = chaos_await_leader(chaos, message);
    if (leader < 0)
        return leader;
    uint32_t node = (uint32_t)leader, last = 0, again = 0;
    node = prng_chance(&chaos->prng, 1, 3) ? node : node % chaos->options.node_count + 1;
    const char *name = chaos_node_name(node);
    const char *folder = skein_rig_expand(chaos->rig, name, "{dir}/wal");
    skein_sleep(skein_deadline_in(prng_range(&chaos->prng, 200, 700) * MS_NS));
    skein_rig_kill(chaos->rig, name);
    walk_log(folder, 0, 100, &chaos->prng, &last);
    int block_count = last > 2 ? walk_log(folder, last, 100, &chaos->prng, &again) : 0;
    if (block_count == 0)
        return CHAOS_FAIL(-SKEIN_ENOTFOUND, message, "%s has no log to damage", name);
    int rc = chaos_rig_result(chaos, skein_rig_start(chaos->rig, name), message);
    uint64_t deadline_ns = skein_deadline_in(CHAOS_PATIENCE_NS);
    while (rc == 0 && (chaos_node_info(chaos, node, "applied") <= 0 ||
                       chaos_node_info(chaos, node, "log_repairing") != 0))
        rc = keep_waiting(chaos, deadline_ns, "the repair", message);
    if (rc < 0)
        return rc;
    bool repaired = chaos_node_info(chaos, node, "log_repairs") > 0;
    chaos->repair_count += repaired;
    snprintf(message, CHAOS_MESSAGE_BYTES, "%d blocks of %s, %s", block_count, name,
             repaired ? "repaired from its peers" : "none of which was in use");
    return 0;
}

int
chaos_wipe_follower(struct chaos *chaos, char *message)
{
    int rc = chaos_await_leader(chaos, message);
    if (rc < 0)
        return rc;
    uint32_t leader = (uint32_t)rc, node = leader % chaos->options.node_count + 1;
    const char *name = chaos_node_name(node);
    uint64_t deadline_ns = skein_deadline_in(CHAOS_PATIENCE_NS);
    rc = 0;
    for (uint32_t i = 1; rc == 0 && chaos_node_info(chaos, leader, "log_first") <= 1; i++) {
        /* INFO describes the first Raft group, which the keys of one round may all miss. */
        chaos->history.round += i % 10 == 0;
        rc = keep_waiting(chaos, deadline_ns, "the leader to compact its log", message);
    }
    if (rc < 0)
        return rc;
    skein_rig_kill(chaos->rig, name);
    rc = skein_rig_wipe(chaos->rig, name);
    rc = chaos_rig_result(chaos, rc < 0 ? rc : skein_rig_start(chaos->rig, name), message);
    int64_t commit = chaos_node_info(chaos, leader, "commit");
    deadline_ns = skein_deadline_in(CHAOS_PATIENCE_NS);
    while (rc == 0 && (chaos_node_info(chaos, node, "applied") < commit ||
                       chaos_node_info(chaos, node, "snapshots_installed") <= 0))
        rc = keep_waiting(chaos, deadline_ns, "the snapshot", message);
    if (rc == 0)
        snprintf(message, CHAOS_MESSAGE_BYTES, "%s caught up from a snapshot", name);
    return rc;
}
