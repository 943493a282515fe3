/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The callee's side of calls between shards.
 *
 *   serve_call -> waits in its group's backlog -> has a fiber that has not run yet -> has begun
 *
 * Only the middle state is limited, to call_count_max calls for each scheduling group. A fiber
 * leaves that state as soon as it runs, so a call that waits holds nothing that another call needs.
 * A call in a backlog costs only its record, and its caller's fiber is what bounds their number.
 * The library's own calls skip the backlog, and their fibers overtake those that have not run yet.
 */
#include "base/mem.h"
#include "core/sched/internal.h"
#include "core/smp/mailbox_port.h"

struct port_served {
    struct skein_list link; /* in the free list, a backlog, or the queue of unsent replies */
    struct shard_port *port;
    struct call_backlog *backlog; /* NULL for a local call, and for the library's own */
    struct skein_fiber *fiber;    /* NULL until the call starts to run */
    int64_t (*fn)(void *arg);
    void *arg;
    int64_t result;
    /* A local call has a `done` handler. A call from another shard has `from`, and its `id` on that
     * shard.
     */
    void (*done)(void *owner, int64_t result);
    void *owner;
    unsigned from;
    uint32_t id;
    bool cancelled;
    bool is_waiting; /* it is in its backlog's list */
};

/* Records are reused and not freed. */
static struct port_served *
acquire(struct shard_port *port)
{
    struct skein_list *link = list_pop_front(&port->served_free);
    struct port_served *served =
        link ? LIST_ENTRY(link, struct port_served, link) : mem_alloc(sizeof(*served));
    *served = (struct port_served){.port = port};
    return served;
}

static void
release(struct port_served *served)
{
    list_push_front(&served->port->served_free, &served->link);
}

static void
send_reply(struct port_peer *peer, struct port_served *served)
{
    mailbox_push(&peer->out, MAILBOX_REPLY, (uint64_t)served->result, NULL, served->id);
    release(served);
}

static void
finish(struct port_served *served, int64_t result)
{
    struct port_peer *peer = &served->port->peers[served->from];
    served->result = result;
    if (served->done) {
        served->done(served->owner, result);
        release(served);
        return;
    }
    peer->served[served->id] = NULL;
    if (list_is_empty(&peer->replies) && mailbox_has_room(&peer->out))
        send_reply(peer, served);
    else
        list_push_back(&peer->replies, &served->link);
}

void
serve_flush(struct shard_port *port, unsigned to)
{
    struct port_peer *peer = &port->peers[to];
    while (!list_is_empty(&peer->replies) && mailbox_has_room(&peer->out))
        send_reply(peer, LIST_ENTRY(list_pop_front(&peer->replies), struct port_served, link));
}

static void
served_fiber(void *arg)
{
    struct port_served *served = arg;
    served->fiber = skein_fiber_self();
    if (served->backlog) {
        skein_assert(served->backlog->ready_count > 0);
        served->backlog->ready_count--;
    }
    if (served->cancelled)
        fiber_cancel(served->fiber);
    finish(served, served->fn(served->arg));
}

static int
begin(struct shard_port *port, struct port_served *served)
{
    if (port->closing)
        return -SKEIN_ECLOSED;
    return fiber_spawn(port->shard, &port->served_scope, "call", served_fiber, served,
                       SKEIN_STACK_SMALL);
}

/* Returns a group's backlog. Unused ones are reassigned, so closed groups leave nothing behind. */
static struct call_backlog *
backlog_of(struct shard_port *port, uint32_t tag)
{
    struct call_backlog *unused = NULL;
    if (tag == 0)
        return &port->backlog;
    for (struct call_backlog *backlog = port->backlog.next; backlog; backlog = backlog->next) {
        if (backlog->group_tag == tag)
            return backlog;
        if (backlog->ready_count == 0 && list_is_empty(&backlog->waiting))
            unused = backlog;
    }
    if (!unused) {
        unused = mem_zalloc(sizeof(*unused));
        list_init(&unused->waiting);
        unused->next = port->backlog.next;
        port->backlog.next = unused;
    }
    unused->group_tag = tag;
    return unused;
}

/* Gives a call its fiber, in the scheduling group that has the same name as the caller's, or else
 * answers it with the reason. */
static void
admit(struct shard_port *port, struct port_served *served)
{
    port->shard->sched.spawn_in = group_of_tag(port->shard, served->backlog->group_tag);
    int rc = begin(port, served);
    port->shard->sched.spawn_in = NULL;
    if (rc < 0)
        finish(served, rc);
    else
        served->backlog->ready_count++;
}

static void
admit_own(struct shard_port *port, struct port_served *served)
{
    struct call_backlog *backlog = served->backlog;
    struct skein_shard *shard = port->shard;
    served->backlog = NULL;
    shard->sched.spawn_in = group_of_tag(shard, backlog->group_tag);
    int rc = begin(port, served);
    shard->sched.spawn_in = NULL;
    if (rc < 0) {
        finish(served, rc);
    } else if (backlog->ready_count > 0) {
        struct skein_fiber *fiber = LIST_ENTRY(shard->fibers.prev, struct skein_fiber, shard_link);
        list_remove(&fiber->link);
        list_push_front(&fiber->group->ready, &fiber->link);
    }
}

static bool
has_room(const struct shard_port *port, const struct call_backlog *backlog)
{
    /* A shard that is closing refuses every call, and needs no fiber for that. */
    return backlog->ready_count < port->group->call_count_max || port->closing;
}

static void
leave_backlog(struct shard_port *port, struct port_served *served)
{
    skein_assert(served->is_waiting && port->waiting_call_count > 0);
    list_remove(&served->link);
    served->is_waiting = false;
    port->waiting_call_count--;
}

uint32_t
serve_backlogs(struct shard_port *port)
{
    uint32_t before_count = port->waiting_call_count;
    for (struct call_backlog *backlog = &port->backlog; backlog; backlog = backlog->next) {
        while (!list_is_empty(&backlog->waiting) && has_room(port, backlog)) {
            struct port_served *served =
                LIST_ENTRY(list_pop_front(&backlog->waiting), struct port_served, link);
            leave_backlog(port, served);
            admit(port, served);
        }
    }
    return before_count - port->waiting_call_count;
}

static void
make_room_for_id(struct port_peer *peer, uint32_t id)
{
    if (id < peer->served_capacity)
        return;
    peer->served = mem_realloc(peer->served, ((size_t)id + 1) * sizeof(peer->served[0]));
    while (peer->served_capacity <= id)
        peer->served[peer->served_capacity++] = NULL;
}

void
serve_call(struct shard_port *port, unsigned from, const struct mailbox_item *item)
{
    struct port_served *served = acquire(port);
    served->from = from;
    served->id = (uint32_t)item->tag & ~CALL_ID_OWN;
    served->fn = (int64_t(*)(void *))(uintptr_t)item->word;
    served->arg = item->arg;
    make_room_for_id(&port->peers[from], served->id);
    skein_assert(port->peers[from].served[served->id] == NULL);
    port->peers[from].served[served->id] = served;
    served->backlog = backlog_of(port, (uint32_t)(item->tag >> 32));
    if (item->tag & CALL_ID_OWN) {
        admit_own(port, served);
        return;
    }
    if (list_is_empty(&served->backlog->waiting) && has_room(port, served->backlog)) {
        admit(port, served);
        return;
    }
    served->is_waiting = true;
    list_push_back(&served->backlog->waiting, &served->link);
    port->waiting_call_count++;
}

void
serve_cancel(struct shard_port *port, unsigned from, uint32_t id)
{
    skein_assert(id < port->peers[from].served_capacity);
    struct port_served *served = port->peers[from].served[id];
    if (!served)
        return; /* the call has finished, and its reply is on the way */
    if (served->is_waiting) {
        leave_backlog(port, served);
        finish(served, -SKEIN_ECANCELED);
        return;
    }
    served->cancelled = true;
    if (served->fiber)
        fiber_cancel(served->fiber);
}

int
serve_local(struct shard_port *port, int64_t (*fn)(void *arg), void *arg,
            void (*done)(void *owner, int64_t result), void *owner)
{
    struct port_served *served = acquire(port);
    served->fn = fn;
    served->arg = arg;
    served->done = done;
    served->owner = owner;
    int rc = begin(port, served);
    if (rc < 0)
        release(served);
    return rc;
}

void
serve_stop(struct shard_port *port)
{
    port->closing = true;
    serve_backlogs(port);
    skein_scope_cancel(&port->served_scope);
    skein_scope_join(&port->served_scope);
}

void
serve_close(struct shard_port *port)
{
    struct skein_list *link;
    while (port->backlog.next) {
        struct call_backlog *backlog = port->backlog.next;
        port->backlog.next = backlog->next;
        mem_free(backlog);
    }
    while ((link = list_pop_front(&port->served_free)))
        mem_free(LIST_ENTRY(link, struct port_served, link));
}
