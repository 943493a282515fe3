/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_NODES_WORLD_H
#define SIM_NODES_WORLD_H

#include "base/units.h"
#include "skein/cluster.h"
#include "skein/fiber.h"
#include "skein/sim.h"

/* What the nodes of a run have done. It lives outside the machines, and survives their crashes. */

#define NODE_COUNT 3u
#define MESSAGES_MAX 2048u
#define NO_OUTCOME 1

struct sent {
    uint32_t from, from_process;
    uint32_t to; /* with any_one, 0 until the addressee shows */
    struct skein_cluster_send_options options;
    size_t bytes;
    /* What the handler does with it. */
    uint64_t handling_ns;
    uint32_t failure_count;
    bool is_refused, wants_reply, is_reply;

    uint64_t id;
    uint64_t excused_ns; /* when its sender last had a reason to wait */
    bool is_sending, is_queued;
    uint32_t offer_count;
    uint64_t handled_ns; /* when a handler first gave its final verdict, or 0 */
    bool was_accepted;
    int outcome;
};

struct node {
    uint32_t number, process;
    struct skein_key key;
    struct skein_cluster *cluster;
    /* The latest ordered messages that this process has handled, by sender and its process. */
    const struct sent *newest_durable[NODE_COUNT + 1], *newest[NODE_COUNT + 1][256];
};

extern struct world {
    struct skein_sim *sim;
    bool has_faults, is_ending;
    bool is_pipeline; /* handlers send only to higher nodes, so their waits form no cycle */
    bool has_slow_handlers, has_failing_handlers;
    size_t queue_bytes_max;
    uint64_t sent_bytes;
    uint64_t now_ns, progress_ns; /* by the workload's clock, since each machine has its own */
    struct node nodes[NODE_COUNT + 1];
    struct sent sent[MESSAGES_MAX];
    uint32_t sent_count;
} world;

void judge_send(struct sent *sent, int rc);
void judge_offer(struct node *node, struct sent *sent, const struct skein_cluster_message *message);
void judge_verdict(struct node *node, struct sent *sent, bool is_accepted);
void judge_outcome(void *arg, uint64_t id, const struct skein_public_key *to, int status);
/* judge_progress - look for delays that no fault explains. **Returns** whether all is settled. */
bool judge_progress(void);

#endif
