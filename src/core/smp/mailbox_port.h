/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_MAILBOX_PORT_H
#define CORE_MAILBOX_PORT_H

#include "core/smp/mailbox.h"
#include "core/smp/mailbox_inbox.h"
#include "core/smp/poll_budget.h"
#include "skein/call.h"
#include "skein/fiber.h"

/*
 * A port is a shard's end of all its mailboxes. A group, here, is the set of connected shards.
 *
 *   fibers run -> port_turn: flush what they sent, take what came, again ... -> nothing to do:
 *      port_rest: say "asleep", look once more -> backend wait -> port_awake
 *
 * No wake-up is lost, because the sleeper sets `sleeping` and then checks for messages again, while
 * the sender writes its message and then checks `sleeping`. At least one of them sees the other's
 * write. That needs a full memory barrier on both sides, between the write and the check. The
 * sleeper's membarrier call imposes one on every running thread of the process, so the many senders
 * need only a compiler barrier. If the kernel lacks membarrier, or the shards sleep without polling
 * first, both sides use a fence. On a single thread (the simulator), neither does.
 *
 * The same handshake covers the return of slots. A shard sets `wanted` in the ring if it sleeps
 * while its messages are outstanding, or while it has more to send than fits. The reader then wakes
 * it when it returns slots. Only the sleeper clears that flag, once it is awake. A reader cannot
 * know whether the flag refers to the slots that it has just returned or to later ones.
 *
 * Memory ordering: `sleeping` pairs port_rest with port_wake, `wanted` pairs port_rest with
 * receive, and `returned` pairs port_give_back with port_take_returned. The tests in
 * tests/interleavings run these handshakes in every order.
 */

#define SHARD_COUNT_MAX 256u
#define CALL_COUNT_DEFAULT 256u
#define CALL_ID_OWN (UINT32_C(1) << 31) /* in a call's message: it is the library's own */
#define INBOX_COUNT_DEFAULT 1024u

enum port_fence {
    PORT_FENCE_NONE,       /* all shards on one thread */
    PORT_FENCE_MEMBARRIER, /* the sleeper's membarrier call replaces the senders' fences */
    PORT_FENCE_BOTH
};

/* A list node for an object that is handed back to its home shard. @fn is called on that shard. */
struct port_return {
    struct port_return *next;
    void (*fn)(struct port_return *node);
};

struct port_served;
struct call;

/* The calls of one scheduling group that have reached this shard, but have not begun. */
struct call_backlog {
    struct call_backlog *next;
    struct skein_list waiting; /* struct port_served that has no fiber yet, FIFO */
    uint32_t ready_count;      /* calls whose fibers have not run yet; at most call_count_max */
    uint32_t group_tag;
};

/* A shard's state for one peer shard, which may be the shard itself. */
struct port_peer {
    struct mailbox_out out;
    struct mailbox_in in;
    struct skein_list calls;   /* struct call: waits for mailbox space, FIFO */
    struct skein_list cancels; /* struct call: sent, and its cancellation is still to be sent */
    struct skein_list replies; /* struct port_served: finished, with the reply still unsent */
    struct skein_waitq room;   /* fibers that wait for mailbox space in order to post */
    /* The outstanding calls to the peer, indexed by id, and the ids that are free. */
    struct call **calls_there;
    uint32_t *free_ids;
    uint32_t free_id_count, id_count;
    /* The peer's calls that run on this shard, indexed by the peer's id for them. */
    struct port_served **served;
    uint32_t served_capacity;
};

struct shard_port {
    struct skein_runtime *group;
    struct skein_shard *shard;
    unsigned index;
    struct port_peer *peers; /* an array of group->count peers */
    struct skein_scope served_scope;
    /* The keepers of services (service.c) that have outlived skein_shard_scope. */
    struct skein_scope keeper_scope;
    struct skein_list served_free;
    struct call_backlog backlog; /* that of the group "normal", followed by the others */
    uint32_t waiting_call_count; /* in all backlogs */
    bool closing;                /* calls are refused */
    struct skein_mailbox_stats stats;
    uint64_t idle_poll_ns_max; /* 0: sleep at once */
    uint64_t idle_poll_ns;     /* the current polling window; see mailbox_idle.c */
    /* Returns how often this thread has been preempted. May be NULL. */
    uint64_t (*preempted_count)(void);
    uint64_t preempted_seen_count;
    /* Yields the CPU to other threads. It is set only if the shard polls according to `budget`
     * instead of the window.
     */
    void (*yield)(void);
    struct poll_budget budget;
    struct inbox inbox;
    _Alignas(128) uint32_t sleeping;
    _Alignas(128) struct port_return *returned;
};

/* A group of connected shards. The public API calls it a runtime. */
struct skein_runtime {
    uint64_t magic; /* detects misuse; see base/usage.h */
    unsigned count;
    uint32_t call_count_max;
    enum port_fence fence;
    struct shard_port *ports[SHARD_COUNT_MAX];
};

/* ---- setup: group_open, then port_open on each shard's thread, then port_connect ---- */

/*
 * group_open - create a group of @count shards. PORT_FENCE_MEMBARRIER falls back to PORT_FENCE_BOTH
 * if the kernel lacks membarrier.
 */
struct skein_runtime *group_open(unsigned count, uint32_t call_count_max, enum port_fence fence);
/* group_close - free the group. All its ports must be closed. */
void group_close(struct skein_runtime *group);
/*
 * port_open - add @shard to the group as number @index. @inbox_count_max limits the pending posts
 * from threads that are not shards. It is rounded up to a power of two, and 0 selects the default.
 */
struct shard_port *port_open(struct skein_runtime *group, unsigned index, struct skein_shard *shard,
                             uint32_t inbox_count_max);
/* port_connect - call this after every port of the group is open, and before the shard runs. */
void port_connect(struct shard_port *port);
/*
 * port_drain - after all shards of the group have stopped, call `home` for this shard's outstanding
 * messages, and run the callbacks that others have posted or handed back to it.
 */
void port_drain(struct shard_port *port);
void port_close(struct shard_port *port);

/* port_current - return the current shard's port, or NULL if the shard belongs to no group. */
struct shard_port *port_current(void);

/* ---- running ---- */

/*
 * port_turn - send to and receive from all other shards. Returns whether anything was transferred.
 */
bool port_turn(struct shard_port *port);
/*
 * port_rest - announce that the shard will sleep. Returns false if something has arrived, in which
 * case it must not sleep.
 */
bool port_rest(struct shard_port *port);
/* port_awake - announce that the shard is running again. */
void port_awake(struct shard_port *port);
/*
 * port_idle - poll for a while, because no fiber is ready. Returns whether the shard should now
 * sleep in the backend, after which it must call port_slept.
 */
bool port_idle(struct shard_port *port, uint64_t deadline_ns);
/* port_slept - record that the shard has woken from a sleep of @slept_ns. */
void port_slept(struct shard_port *port, uint64_t slept_ns);
/* port_wake - wake @to if it sleeps. Call this after writing something for it. */
void port_wake(struct shard_port *from, struct shard_port *to);
/* port_give_back - hand @node to @home from any thread. */
void port_give_back(struct shard_port *home, struct port_return *node);
/*
 * port_take_returned - run the callbacks of the nodes that port_give_back has queued, oldest first,
 * and return their number.
 */
uint32_t port_take_returned(struct shard_port *port);
/*
 * port_post_foreign - post from a thread that is not a shard.
 * **Returns** the same as skein_thread_post.
 */
int port_post_foreign(struct shard_port *port, void (*fn)(void *arg), void *arg) SKEIN_MUST_CHECK;

/* ---- call.c and call_serve.c: sending and serving calls between shards ---- */
void call_reply(struct shard_port *port, unsigned from, uint32_t id, int64_t result);
/* call_flush - move the waiting calls and cancellations for shard @to into its mailbox's batch. */
void call_flush(struct shard_port *port, unsigned to);
void serve_call(struct shard_port *port, unsigned from, const struct mailbox_item *item);
void serve_cancel(struct shard_port *port, unsigned from, uint32_t id);
/* serve_backlogs - give fibers to the waiting calls whose turn has come. Returns their number. */
uint32_t serve_backlogs(struct shard_port *port);
/* serve_flush - send the replies for shard @to that were waiting for mailbox space. */
void serve_flush(struct shard_port *port, unsigned to);
/* serve_local - run @fn(@arg) in a fiber of this shard; @done(@owner, result) is called in it.
 * **Returns** 0, or as fiber_spawn. */
int serve_local(struct shard_port *port, int64_t (*fn)(void *arg), void *arg,
                void (*done)(void *owner, int64_t result), void *owner) SKEIN_MUST_CHECK;
/* serve_stop - refuse calls from now on, cancel those that run and wait for them. Suspends. */
void serve_stop(struct shard_port *port);
/* serve_close - free the backlogs and the cached records of served calls. */
void serve_close(struct shard_port *port);

#endif
