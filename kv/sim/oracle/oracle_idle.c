/* SPDX-License-Identifier: Apache-2.0 */
/* A node keeps many running totals, which decide what it admits and when it waits. A total that
 * drifts would do harm only after hours, but each must be back at zero once the clients have
 * gone. */
#include "kv/server/pubsub/feed/follower.h"
#include "replica/inspect.h"
#include "kv/sim/oracle/oracle.h"

#include "cluster/partition/internal.h"
#include "disk/wal/wal_int.h"
#include "kv/server/conn/evict.h"
#include "kv/server/server.h"
#include "raft/internal.h"
#include "replica/replica.h"
#include "replica/white_box.h"

/* The first total that is not zero. */
struct finding {
    const char *name;
    uint64_t value;
    bool has_lacked_memory;
};

static void
note(struct finding *finding, const char *name, uint64_t value)
{
    if (!finding->name && value != 0)
        *finding = (struct finding){name, value, finding->has_lacked_memory};
}

#define EXPECT_ZERO(total) note(finding, #total, total)
#define EXPECT_EMPTY(list) note(finding, "the length of " #list, length_of(&(list)))

static uint64_t
length_of(const struct skein_list *list)
{
    uint64_t count = 0;
    for (const struct skein_list *link = list->next; link && link != list; link = link->next)
        count++;
    return count;
}

static void
look_at_server(struct finding *finding, const struct kv_server *server)
{
    EXPECT_ZERO(server->clients.count);
    EXPECT_ZERO(server->clients.api_call_count);
    EXPECT_ZERO(server->blocked.count);
    EXPECT_ZERO(server->downloads.count);
    EXPECT_ZERO(server->buffers.query_bytes);
    EXPECT_ZERO(server->buffers.reply_bytes);
    EXPECT_ZERO(server->clients.waiting_count);
    EXPECT_ZERO(kv_server_is_evicting(server));
    EXPECT_ZERO(server->access.leaving_count);
    EXPECT_ZERO(server->pause.held_count);
    EXPECT_ZERO(kv_follower_waiter_count(server));
    EXPECT_ZERO(server->txn.paused_count);
    EXPECT_ZERO(server->pubsub.client_count);
    EXPECT_ZERO(server->pubsub.outbox_bytes);
    EXPECT_ZERO(server->tracking.tracker_count);
    EXPECT_ZERO(server->tracking.key_count);
    EXPECT_ZERO(server->tracking.distinct_count);
    EXPECT_ZERO(server->tracking.bytes);
    EXPECT_ZERO(server->pubsub.monitors != NULL);
    EXPECT_ZERO(server->pubsub.event_key != NULL);
    for (size_t kind = 0; kind < KV_TOPIC_KINDS; kind++)
        EXPECT_ZERO(server->pubsub.counts[kind]);
    EXPECT_EMPTY(server->clients.open);
    EXPECT_EMPTY(server->clients.done);
    EXPECT_EMPTY(server->tracking.trackers);
    EXPECT_EMPTY(server->combiner.open);
    EXPECT_EMPTY(server->combiner.sent);
    EXPECT_EMPTY(server->mixed_combiner.open);
    EXPECT_EMPTY(server->mixed_combiner.sent);
    EXPECT_ZERO(server->combiner.spare_count - length_of(&server->combiner.spare));
    for (size_t i = 0; i < KV_COMBINE_OPEN_COUNT; i++)
        EXPECT_ZERO(server->combiner.open_of_part[i] != NULL);
    for (uint32_t i = 0; server->workers.push_forwarders && i < server->workers.count; i++)
        EXPECT_EMPTY(server->workers.push_forwarders[i].migrations);
}

static void
look_at_raft(struct finding *finding, const struct raft *raft)
{
    uint64_t entry_bytes = 0, witnessed_count = 0;
    for (size_t i = raft->log.head; i < raft->log.head + raft->log.count; i++) {
        entry_bytes += raft->log.entries[i].data.count;
        witnessed_count += raft->log.entries[i].type == RAFT_ENTRY_WITNESSED;
    }
    EXPECT_ZERO(raft->log.bytes - entry_bytes);
    EXPECT_ZERO(raft->log.witnessed - witnessed_count);
    EXPECT_ZERO(raft->log.applying_bytes);
    EXPECT_ZERO(raft->log.applying_paused);
    EXPECT_ZERO(raft->uncommitted_bytes);
    EXPECT_ZERO(raft->read_count);
    EXPECT_ZERO(raft->transferee);
    for (uint32_t i = 0; raft->role == RAFT_LEADER && i < raft->config.count; i++) {
        if (raft->peers[i].match < raft->log.base_index + raft->log.count)
            continue; /* the node may be down */
        EXPECT_ZERO(raft->peers[i].inflights.count);
        EXPECT_ZERO(raft->peers[i].inflights.bytes);
    }
}

static void
look_at_log(struct finding *finding, const struct wal *wal)
{
    EXPECT_ZERO(wal->queue.urgent_count);
    EXPECT_ZERO(wal->queue.lingering_count);
    EXPECT_ZERO(wal->batch.effect_count);
    EXPECT_ZERO(wal->mover.move != NULL);
    EXPECT_EMPTY(wal->queue.encoded);
    if (list_is_empty(&wal->queue.waiting)) {
        EXPECT_ZERO(wal->queue.bytes);
        EXPECT_ZERO(wal->queue.lazy_count);
    }
}

/* Checks that the checkpoint's `samples`, which are log positions, are in order and refer to
 * entries that are still in the log. */
static void
look_at_samples(struct finding *finding, const struct replica *replica)
{
    const struct replica_checkpoint *checkpoint = &replica->checkpoint;
    for (uint32_t i = 1; i < checkpoint->sample_count; i++)
        EXPECT_ZERO(checkpoint->samples[i].bytes < checkpoint->samples[i - 1].bytes);
    EXPECT_ZERO(checkpoint->covered_log_bytes > checkpoint->log_bytes);
    EXPECT_ZERO(checkpoint->sample_count > 1 &&
                checkpoint->samples[1].index < replica->raft->log.base_index);
}

static void
look_at_requests(struct finding *finding, const struct replica *replica)
{
    const struct host *host = replica->host;
    EXPECT_EMPTY(replica->queue);
    /* Proposals may remain without a known leader, because a deposed leader that has missed its
     * removal never learns the fate of its last entries. */
    if (replica_leader(replica) != 0)
        EXPECT_EMPTY(replica->proposals);
    EXPECT_EMPTY(replica->forwarded);
    EXPECT_EMPTY(replica->remotes);
    EXPECT_EMPTY(replica->parking.parked);
    EXPECT_EMPTY(replica->sequence.held);
    EXPECT_EMPTY(replica->writes.durable);
    EXPECT_EMPTY(host->forwarding.long_replies);
    EXPECT_ZERO(replica->backlog.count);
    EXPECT_ZERO(replica->writes.held != NULL);
    EXPECT_ZERO(replica->is_batching);
    EXPECT_ZERO(host->pause.is_active);
    for (size_t i = 0; replica->group == 0 && i < REPLICA_FORWARD_BUCKETS; i++)
        list_for_each (link, &host->driver->attempts.buckets[i])
            EXPECT_ZERO(LIST_ENTRY(link, struct request_attempt, link)->request->replica->host ==
                        host);
}

static void
look_at_transfers(struct finding *finding, const struct replica *replica)
{
    const struct host *host = replica->host;
    EXPECT_ZERO(replica->load != NULL);
    EXPECT_ZERO(replica->receive.busy);
    EXPECT_ZERO(replica->receive.transfer &&
                replica->receive.snapshot.index <= replica->applied_index);
    /* Some pending chunks are allowed, because an abandoned transfer may keep chunks that came
     * early. */
    EXPECT_ZERO(replica->receive.pending_count > REPLICA_CHUNKS_PENDING / 2);
    for (uint32_t i = 0; i < host->peer_count; i++) {
        EXPECT_ZERO(host->peers[i].forwards.count);
        EXPECT_ZERO(host->peers[i].replies.count);
    }
}

static void
look_at_replica(struct finding *finding, const struct replica *replica)
{
    const struct host *host = replica->host;
    EXPECT_ZERO(host->requests.pending_bytes);
    EXPECT_ZERO(host->requests.local_count);
    EXPECT_ZERO(host->inbox.bytes);
    EXPECT_ZERO(host->sends.active);
    EXPECT_ZERO(host->sends.silent);
    EXPECT_ZERO(host->checkpoints.backups_open);
    if (!finding->has_lacked_memory) /* decoding a message may have lacked memory */
        EXPECT_ZERO(host->counters.undecodable_dropped);
    EXPECT_ZERO(replica->writes.ahead);
    EXPECT_ZERO(replica->checkpoint.busy);
    EXPECT_ZERO(replica->checkpoint.is_claimed);
    look_at_requests(finding, replica);
    look_at_transfers(finding, replica);
    if (replica->raft) {
        look_at_raft(finding, replica->raft);
        look_at_samples(finding, replica);
    }
    if (host->wal)
        look_at_log(finding, host->wal);
}

static void
look_at_shard(struct finding *finding, const struct partition_shard *shard)
{
    EXPECT_ZERO(shard->mesh.conns.strangers.count);
    list_for_each (link, &shard->part_replicas) {
        const struct part_replica *part_replica = LIST_ENTRY(link, struct part_replica, link);
        EXPECT_ZERO(part_replica->currency.barrier_count);
        EXPECT_ZERO(part_replica->user_count);
        if (part_replica->replica && !part_replica->is_home)
            look_at_replica(finding, part_replica->replica);
    }
}

bool
oracle_is_idle(struct kv_node *node, bool has_lacked_memory, char out_why[ORACLE_WHY_BYTES])
{
    const struct kv_server *server = kv_node_server(node);
    const struct partition_shard *first = kv_node_partitions(node);
    struct replica *root = kv_node_replica(node);
    struct finding finding = {.has_lacked_memory = has_lacked_memory};
    look_at_server(&finding, server);
    for (uint32_t i = 0; i < server->workers.count; i++)
        look_at_server(&finding, server->workers.servers[i]);
    for (uint32_t i = 0; root && i < replica_group_count(root); i++)
        look_at_replica(&finding, replica_group(root, i));
    for (unsigned i = 0; first && i < first->host->shard_count; i++)
        look_at_shard(&finding, first->host->shards[i]);
    if (finding.name)
        snprintf(out_why, ORACLE_WHY_BYTES, "%s stays at %" PRId64, finding.name,
                 (int64_t)finding.value);
    return !finding.name;
}

void
sim_oracle_idle(struct sim_cluster *cluster)
{
    char why[ORACLE_WHY_BYTES];
    bool has_lacked_memory =
        cluster->fault_counts[SIM_FAULT_MEMORY] > 0 || cluster->plan.always.memory_error > 0;
    for (const struct sim_node *node = cluster->nodes;
         node < cluster->nodes + cluster->plan.node_count; node++) {
        uint64_t end_ns = cluster->world.now_ns + sim_stretch_ns(&cluster->plan, ORACLE_IDLE_NS);
        while (cluster->verdict == SIM_PASSED && sim_node_up(node) && node->kv &&
               !oracle_is_idle(node->kv, has_lacked_memory, why)) {
            if (cluster->world.now_ns >= end_ns ||
                !sim_world_run(&cluster->world, cluster->world.now_ns + ORACLE_IDLE_LOOK_NS))
                sim_violation(cluster, SIM_LIVENESS, "node %u has no clients, but %s",
                              node->host->number, why);
        }
    }
}
