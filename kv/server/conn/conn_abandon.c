/* SPDX-License-Identifier: Apache-2.0 */
#include "base/units.h"
#include "cluster/partition/node.h"
#include "core/fiber/fiber.h"
#include "kv/server/conn/abandon.h"
#include "replica/inspect.h"
#include "replica/withdraw.h"

#define LOOK_NS (20 * MS_NS)

/* The replica in whose queue a write to @slots waits, if there is no partition map. */
static struct replica *
home_of(const struct kv_conn *conn, struct kv_slots slots)
{
    const struct kv_layout *layout = conn->server->layout;
    const struct kv_part *part = layout->epoch ? NULL : kv_layout_find(layout, slots);
    return part && !conn->migration.current ? part->replica : NULL;
}

static bool
lacks_leader(const struct kv_conn *conn, struct kv_slots slots)
{
    const struct kv_server *server = conn->server;
    const struct kv_layout *layout = server->layout;
    for (const struct kv_part *part = layout->parts; part < layout->parts + layout->count; part++) {
        if (part->slots.last < slots.first || part->slots.first > slots.last)
            continue;
        const struct replica *home = home_of(conn, part->slots);
        if (home && replica_leader(home) == 0)
            return true;
        if (layout->epoch && partition_lacks_leader(server->partitions, part->id))
            return true;
    }
    return false;
}

/* A replica's queue shows whether the write has been submitted, and then it stays to get its reply.
 * A call to a partition, a transaction or a pop is cancelled, which makes no further attempt. */
static void
drop(struct kv_abandon *abandon)
{
    struct replica *home = home_of(abandon->conn, abandon->slots);
    if (!home || abandon->conn->is_popping) {
        fiber_recall(abandon->fiber);
        abandon->state = KV_WRITE_CANCELLED;
    } else if (replica_withdraw(home, abandon->command)) {
        abandon->state = KV_WRITE_WITHDRAWN;
    }
}

static void
on_look(void *arg)
{
    struct kv_abandon *abandon = arg;
    struct kv_conn *conn = abandon->conn;
    if (lacks_leader(conn, abandon->slots)) {
        if (conn->input.has_ended)
            drop(abandon);
        else
            conn_input_read_ahead(conn, true); /* only a read notices the end */
    }
    if (abandon->state == KV_WRITE_WAITS)
        skein_timer_arm(&abandon->timer, skein_deadline_in(LOOK_NS));
}

void
kv_abandon_begin(struct kv_abandon *abandon, struct kv_conn *conn, struct kv_slots slots,
                 struct bytes command)
{
    skein_assert(!conn->block); /* a blocking command watches its client itself */
    abandon->conn = conn;
    abandon->fiber = skein_fiber_self();
    abandon->slots = kv_slots_is_empty(slots) ? (struct kv_slots){0, 0} : slots;
    abandon->command = command;
    abandon->state = KV_WRITE_WAITS;
    skein_timer_init(&abandon->timer, on_look, abandon);
    skein_timer_arm(&abandon->timer, skein_coarse_now_ns() + KV_ABANDON_FIRST_LOOK_NS);
}

void
kv_abandon_end(struct kv_abandon *abandon)
{
    skein_timer_cancel(&abandon->timer);
    if (abandon->state == KV_WRITE_CANCELLED)
        fiber_end_recall();
    if (abandon->state != KV_WRITE_WAITS)
        abandon->conn->closing = abandon->conn->has_dropped_write = true;
}
