/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Probes a shard's connection to a node, and reports the results to the table of peers
 * (peer/liveness/peer_path.h).
 *
 * TCP needs 10 s to notice a link that drops every packet, and a write sent over such a link needs
 * an inquiry into its outcome (call_inquiry.c). Raft heartbeats would reveal the failure, but idle
 * partitions send none, and a node without a replica gets none. So a node that has been quiet is
 * probed just before it is called. A cluster that is steadily busy or completely idle sends no
 * probes.
 */
#include "base/amount.h"
#include "cluster/partition/transport/attempt.h"
#include "peer/liveness/peer_table.h"
#include "skein/timer.h"
#include "skein/unstable/shard.h"

/* A probe is a call for a partition that no node has, which every version answers at once. */
#define NO_PARTITION (UINT32_MAX - 2)

/* A probe has the id 0, which no call has, so its reply is only noted and then dropped. */
static void
send_probe(void *owner, uint32_t node)
{
    struct partition_shard *shard = owner;
    struct peer_head head = {MESH_CALL, shard->node, shard->index, NO_PARTITION};
    uint8_t call[CALL_HEAD_BYTES] = {[10] = PARTITION_GENERATION, [11] = REPLICA_READ};
    wire_store(call + 8, shard->index, 2);
    (void)mesh_send(shard, node, &head, bytes_borrow(call, sizeof call), (struct bytes){0}, true);
}

static struct peer_path
path_of(struct partition_shard *shard, struct mesh_peer *peer)
{
    return (struct peer_path){.evidence = &peer->path,
                              .table = link_peer_table(shard->host->options.link),
                              .tick_ns = shard->part_replica_options.tick_ns,
                              .election_ticks = shard->part_replica_options.election_ticks,
                              .node = peer->diallers[0].node,
                              .send_probe = send_probe,
                              .owner = shard};
}

struct peer_path
partition_peer_path(struct partition_shard *shard, uint32_t node)
{
    return path_of(shard, mesh_peer(shard, node));
}

static void
wake_call(struct pending_call *pending, void *unused)
{
    skein_wake_all(BASE_CONTAINER_OF(pending, struct attempt, pending)->wake);
}

bool
mesh_is_mute(struct partition_shard *shard, uint32_t node, uint64_t now_ns)
{
    struct mesh_peer *peer = mesh_peer(shard, node);
    const struct peer_path path = path_of(shard, peer);
    bool was_mute = peer->was_mute;
    peer->was_mute = peer_path_is_silent(&path, now_ns);
    /* Wake all calls when the node becomes mute, because long polls send no probes and depend on
     * what other calls find. */
    if (peer->was_mute && !was_mute)
        pending_visit(&shard->calls, wake_call, NULL);
    return peer->was_mute;
}

enum peer_reach
mesh_reach(struct partition_shard *shard, uint32_t node, uint64_t now_ns)
{
    if (node == shard->node)
        return PEER_ANSWERS;
    const struct peer_path path = partition_peer_path(shard, node);
    return peer_path_reach(&path, now_ns);
}

void
mesh_watch(struct partition_shard *shard, uint32_t node, uint64_t now_ns)
{
    const struct peer_path path = partition_peer_path(shard, node);
    peer_path_probe(&path, now_ns);
}

int
mesh_await_answer(struct partition_shard *shard, uint32_t node, uint64_t deadline_ns)
{
    struct peer_table *table = link_peer_table(shard->host->options.link);
    uint64_t since_ns = skein_now_ns(), now_ns = since_ns;
    int rc = 0;
    deadline_ns = amount_min(deadline_ns, skein_deadline_ns());
    skein_hurry(true);
    while (rc != -SKEIN_ECANCELED && now_ns < deadline_ns && mesh_connected(shard, node) &&
           mesh_reach(shard, node, now_ns) == PEER_ASKED) {
        uint64_t look_ns = amount_min(now_ns + shard->part_replica_options.tick_ns,
                                      peer_table_await(table, node, since_ns));
        rc = skein_wait(&shard->mesh.answered, amount_min(look_ns, deadline_ns));
        now_ns = skein_now_ns();
    }
    skein_hurry(false);
    return rc == -SKEIN_ECANCELED ? rc : 0;
}

void
mesh_on_answer(struct partition_shard *shard, uint32_t node, bool is_probe)
{
    if (node == shard->node)
        return;
    struct mesh_peer *peer = mesh_peer(shard, node);
    const struct peer_path path = path_of(shard, peer);
    peer->was_mute = false;
    peer_path_on_answer(&path, is_probe, is_probe ? skein_now_ns() : peer->path.heard_ns);
}
