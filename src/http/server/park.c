/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Idle HTTP/1 connections wait without a fiber, because the stack would be most of their memory.
 *
 * Invariants:
 * 1. A parked connection has an entry in the poll set and no fiber. It still counts against every
 *    limit, and can be drained or evicted like any other.
 * 2. It always gets a fiber again, even if it is only to be closed.
 * 3. The keeper runs exactly while a connection is parked, so a drain also waits for its end.
 */
#include "base/list.h"
#include "http/server/server.h"

#define RETRY_NS (10 * MS_NS)

static void
wake(void *arg)
{
    struct http_conn *conn = arg;
    list_remove(&conn->parking.link);
    poll_set_cancel(conn->parking.entry);
}

static void
give_way(void *arg)
{
    struct http_conn *conn = arg;
    conn->aged_ns = 0;
    wake(conn);
}

/* Wakes the connections that have been idle for too long. Returns when the next one is due. */
static uint64_t
expire(struct http_front *front)
{
    struct skein_list *waiting = &front->parked.waiting;
    while (!list_is_empty(waiting)) {
        struct http_conn *conn = LIST_ENTRY(waiting->next, struct http_conn, parking.link);
        uint64_t due_ns = http_after(conn->share.idle_since_ns, front->options->idle_ns);
        if (due_ns > skein_now_ns())
            return due_ns;
        wake(conn);
    }
    return SKEIN_NEVER;
}

/* Returns false if the shard has no fiber to spare. */
static bool
resume_ready(struct http_front *front)
{
    for (struct http_conn *conn; (conn = poll_set_peek(&front->parked.set));) {
        if (skein_spawn_in(conn->parking.group, &front->accepted, "http-connection",
                           http_conn_resume, conn, front->options->stack) < 0)
            return false;
        poll_set_take(conn->parking.entry);
        conn->parking.entry = NULL;
        list_remove(&conn->parking.link);
        /* The new fiber checks for itself whether the connection has to end. */
        conn->drain = conn->give_way = NULL;
        front->parked.count--;
    }
    return true;
}

static void
keeper_main(void *arg)
{
    struct http_front *front = arg;
    skein_shield(true);
    for (;;) {
        uint64_t until_ns = expire(front);
        if (!resume_ready(front))
            until_ns = http_min(until_ns, skein_deadline_in(RETRY_NS));
        if (front->parked.count == 0)
            break;
        (void)!skein_wait(&front->parked.changed, until_ns);
    }
    front->parked.has_keeper = false;
    skein_shield(false);
}

void
http_parked_init(struct http_parked *parked)
{
    skein_waitq_init(&parked->changed);
    poll_set_init(&parked->set, &parked->changed);
    list_init(&parked->waiting);
}

bool
http_park(struct http_conn *conn)
{
    struct http_front *front = conn->front;
    struct http_parked *parked = &front->parked;
    int handle = skein_stream_socket(conn->stream);
    skein_assert(conn->share.is_accepted && handle >= 0 && !conn->parking.entry);
    if (front->draining || conn->share.standing == HTTP_UNCOUNTED || skein_cancelled())
        return false;
    if (!parked->has_keeper && skein_spawn_in(conn->parking.group, &front->accepted, "http-idle",
                                              keeper_main, front, SKEIN_STACK_SMALL) < 0)
        return false;
    parked->has_keeper = true;
    if (list_is_empty(&parked->waiting))
        skein_wake_one(&parked->changed); /* it has no deadline yet */
    list_push_back(&parked->waiting, &conn->parking.link);
    parked->count++;
    conn->parking.entry = poll_set_add(&parked->set, handle, conn);
    conn->share.fiber = NULL;
    conn->drain = wake;
    conn->give_way = give_way;
    conn->drain_arg = conn;
    return true;
}
