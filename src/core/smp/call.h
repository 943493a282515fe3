/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_CALL_H
#define CORE_CALL_H

#include "base/list.h"
#include "core/smp/mailbox_port.h"

/*
 * The caller's side of a call to another shard.
 *
 *   call_start -> QUEUED --mailbox space--> THERE --the reply--> DONE
 *                   +--------- call_cancel: withdrawn -------------^
 *
 * call_start never fails and never suspends. `done` is called exactly once, between two fibers or
 * from call_cancel. The struct must not be moved or freed until then.
 */

enum call_state { CALL_QUEUED = 1, CALL_THERE, CALL_DONE };

struct call {
    int64_t (*fn)(void *arg);
    void *arg;
    void (*done)(struct call *call);
    void *owner;
    int64_t result;
    struct skein_list link;
    struct shard_port *port;
    unsigned shard;
    uint32_t id;
    uint32_t group_tag; /* the caller's scheduling group */
    enum call_state state;
    bool cancel_asked;
    bool is_own; /* see call_own */
};

/* call_start - start @call. Set fn, arg, done, owner and shard, and zero the other fields. */
void call_start(struct shard_port *port, struct call *call);
/* call_cancel - ask for @call to end early. `done` is still called. */
void call_cancel(struct call *call);

/*
 * call_own, call_own_all, call_own_service - like skein_call, skein_call_all and
 * skein_service_invoke_all, for the library's own work, such as stopping or collecting metrics. The
 * call begins ahead of all that are waiting in its scheduling group. Do not use these for a user's
 * requests, which must keep their order and feel back-pressure.
 */
struct skein_service;
int64_t call_own(unsigned shard, int64_t (*fn)(void *arg), void *arg, uint64_t deadline_ns);
int call_own_all(int64_t (*fn)(void *arg), void *arg, uint64_t deadline_ns) SKEIN_MUST_CHECK;
int call_own_service(struct skein_service *service, int64_t (*fn)(void *local, void *arg),
                     void *arg) SKEIN_MUST_CHECK;

/*
 * call_yield_own - skein_yield for a loop of the library's own work. While the shard has a backlog
 * of calls, each yield waits for hundreds of them, so it then yields only every few milliseconds.
 * *@turn_end_ns is the loop's state, and starts at 0.
 */
void call_yield_own(uint64_t *turn_end_ns);

/*
 * call_post_surely - like skein_post, but waits if the mailbox is full. **Runs on** a fiber that is
 * shielded or not cancelled.
 */
void call_post_surely(unsigned shard, void (*fn)(void *arg), void *arg);

#endif
