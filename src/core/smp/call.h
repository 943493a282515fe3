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
};

/* call_start - start @call. Set fn, arg, done, owner and shard, and zero the other fields. */
void call_start(struct shard_port *port, struct call *call);
/* call_cancel - ask for @call to end early. `done` is still called. */
void call_cancel(struct call *call);

/*
 * call_post_surely - like skein_post, but waits if the mailbox is full. **Runs on** a fiber that is
 * shielded or not cancelled.
 */
void call_post_surely(unsigned shard, void (*fn)(void *arg), void *arg);

#endif
