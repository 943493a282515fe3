/* SPDX-License-Identifier: Apache-2.0 */
/* Sends questions that must not be repeated, and decides how long to wait for their answers. */
#include "cluster/partition/transport/ask.h"

#include "base/amount.h"
#include "replica/options.h"
#include "peer/liveness/peer_table.h"

static void
stop_awaiting(struct ask_once *question, uint32_t at)
{
    skein_assert(at < question->count);
    question->nodes[at] = question->nodes[--question->count];
}

/* Probes @node, whose answer has been due since @since_ns. **Returns** when to check the node
 * again, or 0 to stop waiting for it. */
static uint64_t
look_at(const struct ask_once *question, uint32_t node, uint64_t since_ns, uint64_t now_ns)
{
    struct peer_path path;
    if (!question->path_to(question->arg, node, &path))
        return 0;
    uint64_t patience_ns = timeout_for(question->patience, path.election_ticks * path.tick_ns,
                                       peer_table_round_trip_ns(path.table, node));
    if (now_ns >= since_ns + path.tick_ns || path.evidence->asked_ns != 0)
        peer_path_probe(&path, now_ns);
    uint64_t look_ns = peer_table_await(path.table, node, since_ns);
    /* Include the time that earlier questions and requests have already waited for this node. */
    uint64_t waited_ns = amount_max(now_ns - since_ns, peer_path_unanswered_ns(&path, now_ns));
    if (waited_ns >= patience_ns || (question->is_hasty && peer_table_is_silent(path.table, node)))
        return 0;
    return amount_min(look_ns, now_ns + amount_min(path.tick_ns, patience_ns - waited_ns));
}

uint32_t
ask_once(struct pending_table *calls, struct ask_once *question, uint64_t deadline_ns)
{
    uint64_t since_ns = skein_now_ns();
    uint32_t missing_node = 0;
    pending_add(calls, &question->pending);
    for (uint32_t at = question->count; at-- > 0;)
        if (!question->send(question->arg, question->nodes[at], question->pending.id))
            stop_awaiting(question, at);
    int rc = 0;
    while (question->count > 0 && rc == 0) {
        uint64_t now_ns = skein_now_ns(), wake_ns = deadline_ns;
        uint64_t excused_ns = question->excuse ? question->excuse(question->arg) : 0;
        if (excused_ns > now_ns) {
            since_ns = now_ns;
            wake_ns = amount_min(wake_ns, excused_ns);
        }
        for (uint32_t at = question->count; excused_ns <= now_ns && at-- > 0;) {
            uint64_t look_ns = look_at(question, question->nodes[at], since_ns, now_ns);
            if (look_ns == 0) {
                missing_node = question->nodes[at];
                stop_awaiting(question, at);
            } else {
                wake_ns = amount_min(wake_ns, look_ns);
            }
        }
        if (question->count > 0)
            rc = skein_wait(&question->pending.answered, wake_ns);
        if (rc == -SKEIN_ETIMEDOUT && skein_now_ns() < amount_min(deadline_ns, skein_deadline_ns()))
            rc = 0;
    }
    pending_end(&question->pending);
    return question->count > 0 ? question->nodes[0] : missing_node;
}

void *
ask_once_on_answer(struct pending_table *calls, uint64_t id, uint32_t from)
{
    struct pending_call *pending = pending_find(calls, id);
    if (!pending)
        return NULL;
    struct ask_once *question = BASE_CONTAINER_OF(pending, struct ask_once, pending);
    for (uint32_t at = 0; at < question->count; at++) {
        if (question->nodes[at] != from)
            continue;
        stop_awaiting(question, at);
        pending_wake(pending);
        return question->arg;
    }
    return NULL;
}
