/* SPDX-License-Identifier: Apache-2.0 */
/* A message to PEER_DEPARTURE is u8 kind. */
#include "node/departure.h"

#include "base/units.h"
#include "obs/log.h"
#include "peer/call.h"
#include "peer/conn/link_relay.h"
#include "replica/control.h"
#include "replica/inspect.h"
#include "replica/membership/member_change.h"
#include "skein/shard.h"

/* How long the leader waits for a node to drain. A change that waits 5 s may be replaced. */
#define DRAIN_NS (4 * SECOND_NS)
/* Without a further notice for this long, the removal was given up. */
#define ABANDONED_NS (10 * SECOND_NS)

enum message_kind { MESSAGE_LEAVE = 1, MESSAGE_DRAINED };

static bool
send_message(struct node_departure *departure, uint32_t node, enum message_kind kind)
{
    const uint8_t message = kind;
    return peer_tell(replica_link_of(departure->root)->node, node, PEER_DEPARTURE,
                     bytes_borrow(&message, 1));
}

/* ---- the leader ---- */

/* The notice to @node, or else the one that was used longest ago. */
static struct departure_notice *
find_notice(struct node_departure *departure, uint32_t node)
{
    struct departure_notice *oldest = &departure->notices[0];
    for (size_t i = 0; i < BASE_COUNT_OF(departure->notices); i++) {
        struct departure_notice *notice = &departure->notices[i];
        if (notice->node == node)
            return notice;
        if (notice->last_ns < oldest->last_ns)
            oldest = notice;
    }
    return oldest;
}

static bool
may_remove(void *arg, uint32_t node)
{
    struct departure_notice *notice = find_notice(arg, node);
    uint64_t now_ns = skein_now_ns();
    if (notice->node != node || now_ns - notice->last_ns > ABANDONED_NS / 2)
        *notice = (struct departure_notice){.node = node, .first_ns = now_ns};
    notice->last_ns = now_ns;
    return !send_message(arg, node, MESSAGE_LEAVE) || notice->is_answered ||
           now_ns - notice->first_ns >= DRAIN_NS;
}

/* ---- the node that leaves ---- */

static int
on_message(void *arg, const struct peer_request *request, struct wire_writer *unused)
{
    struct node_departure *departure = arg;
    const uint32_t from = request->from;
    uint8_t kind = request->body.count > 0 ? request->body.data[0] : 0;
    if (kind == MESSAGE_DRAINED) {
        struct departure_notice *notice = find_notice(departure, from);
        notice->is_answered |= notice->node == from;
    } else if (kind == MESSAGE_LEAVE && from == replica_leader(departure->root)) {
        departure->noticed_ns = skein_now_ns();
        skein_wake_all(&departure->noticed);
        if (departure->is_drained)
            (void)send_message(departure, from, MESSAGE_DRAINED);
    }
    return 0;
}

/* A node that has missed its own removal has no leader any more. */
static bool
is_staying(const struct node_departure *departure)
{
    return skein_now_ns() - departure->noticed_ns >= ABANDONED_NS &&
           replica_phase(departure->root) == REPLICA_RUNNING &&
           replica_leader(departure->root) != 0;
}

static void
resume(struct node_departure *departure)
{
    departure->is_drained = false;
    departure->noticed_ns = 0;
    obs_log(OBS_INFO, "serve", "the removal was abandoned; serving clients again", NULL);
    while (departure->on_leave(departure->arg, false) < 0)
        if (skein_sleep(skein_deadline_in(SECOND_NS)) < 0)
            return;
}

static void
departure_main(void *arg)
{
    struct node_departure *departure = arg;
    while (departure->noticed_ns || skein_wait(&departure->noticed, SKEIN_NEVER) == 0) {
        obs_log(OBS_INFO, "serve", "draining clients before the removal", NULL);
        (void)departure->on_leave(departure->arg, true);
        departure->is_drained = true;
        do {
            if (skein_sleep(skein_deadline_in(SECOND_NS)) < 0)
                return;
        } while (!is_staying(departure));
        resume(departure);
    }
}

int
node_departure_start(struct node_departure *departure, struct replica *root,
                     int (*on_leave)(void *arg, bool is_leaving), void *arg)
{
    skein_assert(root && !departure->root);
    *departure = (struct node_departure){.on_leave = on_leave, .arg = arg};
    skein_scope_init(&departure->scope);
    skein_waitq_init(&departure->noticed);
    int rc =
        skein_spawn(&departure->scope, "departure", departure_main, departure, SKEIN_STACK_LARGE);
    if (rc < 0)
        return rc;
    departure->root = root;
    peer_serve(replica_link_of(root)->node, PEER_DEPARTURE, on_message, departure,
               &departure->scope);
    replica_ask_before_removal(root, may_remove, departure);
    return 0;
}

void
node_departure_stop(struct node_departure *departure)
{
    if (!departure->root)
        return;
    peer_withdraw(replica_link_of(departure->root)->node, PEER_DEPARTURE);
    replica_ask_before_removal(departure->root, NULL, NULL);
    skein_scope_cancel(&departure->scope);
    skein_scope_join(&departure->scope);
    departure->root = NULL;
}
