/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_READS_H
#define REPLICA_READS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"
#include "raft/raft.h"
#include "replica/request/group_commit.h"

struct replica;
struct request;

/* Reads that share one raft_read_index. */
struct read_batch {
    struct skein_list link;
    uint64_t context;
    uint64_t index; /* 0: not settled */
    uint64_t begun_ns, begun_boot_ns;
    uint64_t apply_by_ns;       /* a follower then forwards the reads; 0: not set yet */
    uint32_t repeat_count;      /* of a follower's question */
    struct skein_list requests; /* none: for what the round shows */
};

/* ---- reads.c ---- */
/* reads_take - what becomes of every queued read that this node sees to. */
void reads_take(struct replica *replica, uint64_t now_ns);
/* reads_is_local - answered by the node that was asked, out of its own state. */
bool reads_is_local(const struct request *request);
/* reads_drop - the core dropped every read that is not settled: they begin again. */
void reads_drop(struct replica *replica);
void reads_tick(struct replica *replica, uint64_t now_ns);
/* reads_prove - the state holds what was committed before @since_boot_ns, by the boot clock; false:
 * not proven yet, and a round for it is in flight if there is anybody to ask. */
bool reads_prove(struct replica *replica, uint64_t since_boot_ns, uint64_t now_ns);
/* reads_answered - @batch, @count reads. */
void reads_answered(struct replica *replica, const struct read_batch *batch, uint32_t count);

/* ---- read_round.c ---- */
/* read_round_on_tick - the heartbeats that come next are a tick's. */
void read_round_on_tick(struct replica *replica);
/* read_round_on_answer - @node answered a heartbeat. */
void read_round_on_answer(struct replica *replica, uint32_t node);
/* read_round_on_lost - the link to the peer in @slot broke. */
void read_round_on_lost(struct replica *replica, uint32_t slot);
/* read_round_spares - @message asks a peer whose answer a round of reads does not need. */
bool read_round_spares(struct replica *replica, const struct raft_message *message);

#endif
