/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A subscriber on another shard (conn_lend.c). Its subscriptions and rules stay on shard 0, which
 * fills its outbox as ever. A courier takes all outboxes for one shard there in a single call, and
 * that shard encrypts and sends them. Any input ends the loan, so the copy executes no command.
 *
 *   the connection's outbox --> in_transit --> arrived --> the copy's outbox --> socket
 */
#include "cluster/partition/node.h"
#include "kv/server/conn.h"
#include "skein/shard.h"

struct trip {
    struct skein_list loans;
    uint64_t outbox_bytes_max;
};

static void
join_writers(struct wire_writer *first, struct wire_writer second)
{
    if (first->count == 0) {
        wire_writer_deinit(first);
        *first = second;
        return;
    }
    wire_put_raw(first, second.data, second.count);
    wire_writer_deinit(&second);
}

/* ---- the other shard ---- */

static int64_t
unload(void *arg)
{
    struct trip *trip = arg;
    list_for_each (link, &trip->loans) {
        struct kv_loan *loan = LIST_ENTRY(link, struct kv_loan, push.link);
        loan->copy.face->pubsub.outbox_bytes_max = trip->outbox_bytes_max;
        join_writers(&loan->push.arrived, loan->push.in_transit);
        /* The copy may not have begun yet, or have ended. */
        if (loan->push.is_taking)
            kv_conn_push_take(&loan->copy, &loan->push.arrived);
    }
    return 0;
}

int
kv_conn_serve_listener(struct kv_conn *conn)
{
    struct kv_loan *loan = conn->loan;
    int rc = conn_buffer_room(conn);
    if (rc < 0 || (rc = kv_conn_push_open(conn)) < 0)
        return rc;
    loan->push.is_taking = true;
    kv_conn_push_take(conn, &loan->push.arrived);
    ssize_t n = conn->ahead.count
                    ? (ssize_t)kv_conn_take_ahead(conn, conn->in, conn->in_capacity)
                    : skein_stream_read(conn->stream, conn->in, conn->in_capacity, SKEIN_NEVER);
    loan->push.is_taking = false;
    if (n > 0) {
        conn_buffer_received(conn, (size_t)n);
        rc = kv_conn_push_pause(conn, skein_deadline_in(conn->face->options.send_timeout_ns));
    }
    loan->push.unsent = kv_conn_push_yield(conn);
    kv_conn_push_close(conn);
    return n > 0 ? rc : n < 0 ? (int)n : -SKEIN_EEOF;
}

/* ---- shard 0 ---- */

static void
make_trip(struct kv_courier *courier)
{
    struct trip trip;
    struct skein_list *link;
    list_init(&trip.loans);
    while ((link = list_pop_front(&courier->loans))) {
        struct kv_loan *loan = LIST_ENTRY(link, struct kv_loan, push.link);
        skein_assert(loan->push.is_queued && !loan->push.is_carried &&
                     loan->shard == courier->shard);
        trip.outbox_bytes_max = loan->conn->face->pubsub.outbox_bytes_max;
        loan->push.is_carried = true;
        loan->push.in_transit = kv_conn_push_yield(loan->conn);
        list_push_back(&trip.loans, link);
    }
    partition_on_shard(courier->shard, unload, &trip);
    while ((link = list_pop_front(&trip.loans))) {
        struct kv_loan *loan = LIST_ENTRY(link, struct kv_loan, push.link);
        skein_assert(loan->push.is_carried);
        loan->push.is_carried = loan->push.is_queued = false;
        skein_wake_one(&loan->wake);
        kv_conn_push_wake(loan->conn);
    }
}

static void
courier_main(void *arg)
{
    struct kv_courier *courier = arg;
    while (!list_is_empty(&courier->loans) || skein_wait(&courier->wake, SKEIN_NEVER) == 0)
        if (!list_is_empty(&courier->loans))
            make_trip(courier);
    courier->is_running = false;
}

void
kv_courier_start(struct kv_face *face, unsigned shard)
{
    struct kv_courier *courier = &face->couriers[shard - 1];
    *courier = (struct kv_courier){.shard = shard};
    list_init(&courier->loans);
    skein_waitq_init(&courier->wake);
    courier->is_running =
        skein_spawn(&face->scope, "courier", courier_main, courier, SKEIN_STACK_SMALL) == 0;
}

void
kv_loan_forward(struct kv_loan *loan)
{
    struct kv_courier *courier = &loan->conn->face->couriers[loan->shard - 1];
    skein_assert(loan->listens && courier->shard == loan->shard);
    if (loan->push.is_queued)
        return;
    loan->push.is_queued = true;
    list_push_back(&courier->loans, &loan->push.link);
    skein_wake_one(&courier->wake);
}

void
kv_loan_take_back_pushes(struct kv_loan *loan)
{
    struct kv_conn *conn = loan->conn;
    while (loan->push.is_carried)
        (void)!skein_wait(&loan->wake, SKEIN_NEVER);
    if (loan->push.is_queued)
        list_remove(&loan->push.link);
    join_writers(&loan->push.unsent, loan->push.arrived);
    join_writers(&loan->push.unsent, kv_conn_push_yield(conn));
    kv_conn_push_take(conn, &loan->push.unsent);
}
