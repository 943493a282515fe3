/* SPDX-License-Identifier: Apache-2.0 */
#include "node/watches.h"

#include "cluster/partition/node.h"
#include "node/service.h"
#include "replica/control.h"
#include "replica/inspect.h"
#include "replica/replica.h"
#include "replica/snapshot/backup.h"
#include "skein/shard.h"

#define WAIT_NS_MAX UINT64_C(1000000000)
#define REST_FACTOR 20u
#define REST_NS_PER_WATCH UINT64_C(100000)
#define TURN_NS UINT64_C(200000)
/* If the state is on other nodes or shards, the watches poll, at a combined rate of up to 2,000
 * times a second. */
#define POLL_NS_MIN UINT64_C(50000000)
#define POLL_NS_PER_WATCH UINT64_C(500000)

struct watch {
    struct skein_list link;
    struct bytes query;
    uint64_t answer_hash;
    struct skein_waitq changed;
};

static bool
has_state(const struct skein_node *node)
{
    const struct replica *root = node->replicas.root;
    return root && !control_is_witness(root) && replica_machine_is_whole(root) &&
           replica_check_unpartitioned(root) == 0;
}

void
node_query_local(const struct skein_node *node, struct bytes query, struct wire_writer *out)
{
    struct replica *root = node->replicas.root;
    const struct replica_command command = {replica_applied_index(root), replica_log_time_ms(root),
                                            query};
    adapter_query(replica_machine(root), &command, out);
}

static bool
has_changed(const struct skein_node *node, const struct watch *watch)
{
    struct wire_writer answer = {0};
    uint64_t hash = UINT64_C(0xcbf29ce484222325);
    node_query_local(node, watch->query, &answer);
    for (size_t i = 0; i < answer.count; i++)
        hash = (hash ^ answer.data[i]) * UINT64_C(0x100000001b3);
    wire_writer_deinit(&answer);
    return hash != watch->answer_hash;
}

/*
 * Re-runs each watch's query, and wakes the watches whose answer has changed. It rotates the list
 * instead of iterating, because watches are added and removed while it yields.
 * **Returns** how long to sleep before the next sweep.
 */
static uint64_t
sweep(struct skein_node *node)
{
    struct node_watches *watches = &node->watches;
    uint64_t worked_ns = 0, least_ns = 0, begun_ns = skein_now_ns();
    for (uint32_t left = watches->count; left > 0 && !list_is_empty(&watches->list); left--) {
        struct watch *watch = LIST_ENTRY(list_pop_front(&watches->list), struct watch, link);
        list_push_back(&watches->list, &watch->link);
        if (!has_state(node) || has_changed(node, watch))
            skein_wake_all(&watch->changed);
        else
            least_ns += REST_NS_PER_WATCH;
        if (skein_now_ns() - begun_ns >= TURN_NS) {
            worked_ns += skein_now_ns() - begun_ns;
            skein_yield();
            begun_ns = skein_now_ns();
        }
    }
    worked_ns += skein_now_ns() - begun_ns;
    return worked_ns * REST_FACTOR > least_ns ? worked_ns * REST_FACTOR : least_ns;
}

static void
run(void *arg)
{
    struct skein_node *node = arg;
    uint64_t seen = 0;
    while (node->watches.count > 0 && skein_node_wait_change(node, &seen, SKEIN_NEVER) == 0)
        if (skein_sleep(skein_deadline_in(sweep(node))) < 0)
            return;
}

int
node_watch(struct skein_node *node, struct bytes query, uint64_t answer_hash)
{
    struct node_watches *watches = &node->watches;
    struct watch watch = {.query = query, .answer_hash = answer_hash};
    uint64_t wait_ns = POLL_NS_MIN + watches->count * POLL_NS_PER_WATCH;
    if (!watches->is_open) {
        list_init(&watches->list);
        skein_scope_init(&watches->scope);
        watches->is_open = true;
    }
    if (has_state(node) && has_changed(node, &watch))
        return 0;
    bool is_swept = has_state(node) &&
                    (watches->scope.live_count > 0 ||
                     skein_spawn(&watches->scope, "watches", run, node, SKEIN_STACK_LARGE) == 0);
    if (is_swept || wait_ns > WAIT_NS_MAX)
        wait_ns = WAIT_NS_MAX;
    skein_waitq_init(&watch.changed);
    list_push_back(&watches->list, &watch.link);
    watches->count++;
    int rc = skein_wait(&watch.changed, skein_deadline_in(wait_ns));
    watches->count--;
    list_remove(&watch.link);
    return rc == -SKEIN_ECANCELED ? rc : 0;
}

void
node_watches_stop(struct node_watches *watches)
{
    skein_assert(watches->count == 0);
    if (!watches->is_open)
        return;
    skein_scope_cancel(&watches->scope);
    skein_scope_join(&watches->scope);
}
