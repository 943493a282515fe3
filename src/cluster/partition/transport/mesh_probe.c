/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whether a connected node answers. TCP needs 10 s to notice a link that drops every packet, and a
 * write that was sent into such a link needs an inquiry (call_inquiry.c). One Raft group notices it
 * by its heartbeats, but idle partitions send none, and a node without a replica gets none.
 *
 * So a node that has been quiet is probed when it is about to be called. Any message of it counts
 * as the answer. A busy or an idle cluster therefore sends no probes.
 */
#include "base/amount.h"
#include "cluster/partition/internal.h"
#include "replica/link/pulse.h"
#include "skein/timer.h"

/* A probe is a call for a partition that no node has, which every version answers at once. */
#define NO_PARTITION (PARTITION_ASK - 1)

static uint64_t
timeout_ns(const struct partition_shard *shard)
{
    const struct replica_options *options = &shard->part_replica_options;
    return options->election_ticks * options->tick_ns;
}

static uint64_t
patience_ns(const struct partition_shard *shard)
{
    return timeout_ns(shard) / 2;
}

/* No call has the id 0, so the reply is dropped once it has been heard. */
static void
probe(struct partition_shard *shard, uint32_t node)
{
    struct mesh_head head = {MESH_CALL, shard->node, shard->index, NO_PARTITION};
    uint8_t call[CALL_HEAD_BYTES] = {[10] = PARTITION_GENERATION, [11] = REPLICA_READ};
    wire_store(call + 8, shard->index, 2);
    (void)mesh_send(shard, node, &head, bytes_borrow(call, sizeof call), (struct bytes){0}, true);
}

enum mesh_reach
mesh_reach(struct partition_shard *shard, uint32_t node, uint64_t now_ns)
{
    if (node == shard->node)
        return MESH_HEARD;
    struct pulse *pulse = link_pulse(shard->host->options.link);
    if (pulse_is_silent(pulse, node))
        return MESH_SILENT;
    struct mesh_peer *peer = mesh_peer(shard, node);
    if (probe_is_mute(&peer->calls, &shard->part_replica_options, now_ns)) {
        mesh_watch(shard, node, now_ns);
        return MESH_SILENT;
    }
    if (peer->heard_ns && now_ns < peer->heard_ns + timeout_ns(shard))
        return MESH_HEARD;
    if (!peer->asked_ns || now_ns >= peer->probed_ns + patience_ns(shard)) {
        probe(shard, node);
        peer->probed_ns = now_ns;
    }
    if (!peer->asked_ns)
        peer->asked_ns = now_ns;
    if (now_ns >= peer->asked_ns + patience_ns(shard))
        return MESH_SILENT;
    /* A follower trusts its leader for up to this long too. */
    return peer->heard_ns && now_ns < peer->heard_ns + 2 * timeout_ns(shard) ? MESH_HEARD
                                                                             : MESH_ASKED;
}

int
mesh_await_answer(struct partition_shard *shard, uint32_t node, uint64_t deadline_ns)
{
    const struct mesh_peer *peer = mesh_peer(shard, node);
    uint64_t until_ns = amount_min(peer->asked_ns + patience_ns(shard), deadline_ns);
    struct pulse *pulse = link_pulse(shard->host->options.link);
    int rc = 0;
    skein_hurry(true);
    while (rc != -SKEIN_ECANCELED && peer->asked_ns && !pulse_is_silent(pulse, node) &&
           skein_now_ns() < until_ns)
        rc = skein_wait(&shard->mesh.answered,
                        amount_min(until_ns, pulse_await(pulse, node, peer->asked_ns)));
    skein_hurry(false);
    return rc == -SKEIN_ECANCELED ? rc : 0;
}

void
mesh_on_heard(struct partition_shard *shard, uint32_t node)
{
    if (node == shard->node)
        return;
    struct mesh_peer *peer = mesh_peer(shard, node);
    peer->heard_ns = skein_coarse_now_ns();
    pulse_note_heard(link_pulse(shard->host->options.link), node, peer->heard_ns);
    if (peer->asked_ns)
        skein_wake_all(&shard->mesh.answered);
    peer->asked_ns = 0;
}

bool
mesh_is_mute(struct partition_shard *shard, uint32_t node, uint64_t now_ns)
{
    return pulse_is_silent(link_pulse(shard->host->options.link), node) ||
           probe_is_mute(&mesh_peer(shard, node)->calls, &shard->part_replica_options, now_ns);
}

void
mesh_watch(struct partition_shard *shard, uint32_t node, uint64_t now_ns)
{
    if (probe_take_turn(&mesh_peer(shard, node)->calls, &shard->part_replica_options, now_ns))
        probe(shard, node);
}

void
mesh_on_answer(struct partition_shard *shard, uint32_t node)
{
    if (node == shard->node)
        return;
    struct mesh_peer *peer = mesh_peer(shard, node);
    probe_on_answer(&peer->calls, &shard->part_replica_options, peer->heard_ns);
}
