/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_DELIVERY_H
#define REPLICA_DELIVERY_H

#include "replica/outcome.h"

/*
 * The pure state machine that takes one request to its leader (docs/design/replication.md). Its
 * owner, which is the link or the partitions' mesh of connections, reports events and carries out
 * the action that each step returns. Each message that carries the request is an *attempt*, with an
 * id of its own. An *inquiry* asks the Raft group whether an attempt was applied.
 *
 * 1. A write outside a session is sent again only if its last attempt is known to have no effect.
 * 2. A refusal counts only for its own attempt.
 * 3. A result ends the request, even if it belongs to an earlier attempt.
 * 4. A write fails with a definite error only if none of its attempts can be applied.
 */

enum delivery_kind {
    DELIVERY_ONCE,       /* a write that must not be applied twice */
    DELIVERY_IN_SESSION, /* a write whose session skips a second copy */
    DELIVERY_HARMLESS    /* a read or an inquiry */
};

/* How the outcome of an attempt can be found out without its reply. */
enum delivery_form {
    DELIVERY_INERT,    /* the outcome is irrelevant, as the attempt changes no data */
    DELIVERY_BLIND,    /* the outcome cannot be looked up */
    DELIVERY_NUMBERED, /* this process can send an inquiry */
    DELIVERY_DETOURED  /* only the process that originated the request can send an inquiry */
};

enum delivery_state {
    DELIVERY_IDLE,
    DELIVERY_AWAITING,
    /* An inquiry is in progress. In this state and the next, a late reply is still accepted. */
    DELIVERY_INQUIRING,
    DELIVERY_UNDECIDED, /* an inquiry was undecided, or a repetition got -SKEIN_EREPEATED */
    DELIVERY_DONE
};

/* The state of one request. Initialize only `kind` and `status`, which leaves it idle. After that,
 * only delivery_step may change it. */
struct delivery {
    enum delivery_kind kind;
    enum delivery_state state;
    enum delivery_form form; /* the form of the last attempt */
    int status;              /* the last refusal, and in the end the status for the caller */
    uint64_t attempt;        /* the id of the last attempt */
    /* How often the request has given up on a target (peer/liveness/peer_path.h). */
    uint32_t suspicion_count;
    bool has_open_attempt; /* an attempt that is no longer awaited may still be executed */
    bool is_reply_lost;    /* the last attempt's reply is lost */
};

/* An event that names an attempt other than the awaited one is ignored, unless it is a result. */
enum delivery_event_type {
    DELIVERY_ON_SENT,     /* only while idle */
    DELIVERY_ON_REPLY,    /* the status is 0, -SKEIN_EUNKNOWN or a final refusal */
    DELIVERY_ON_REDIRECT, /* refused, but another target, form or time may succeed */
    DELIVERY_ON_LOST,     /* no reply is to be expected */
    /* The connection broke. The next TICK, SUSPECTED or GONE event acts on that. */
    DELIVERY_ON_BROKEN,
    DELIVERY_ON_TICK,      /* time has passed, and the target is not suspected */
    DELIVERY_ON_SUSPECTED, /* the target is deposed or its path is mute, but it may still reply */
    DELIVERY_ON_GONE,      /* the target has been suspected for too long */
    DELIVERY_ON_ANSWER,    /* the inquiry has ended; a negative status means that it failed */
    DELIVERY_ON_END /* the request ends with this status, as at its deadline; valid in any state */
};

struct delivery_event {
    enum delivery_event_type type;
    uint64_t attempt;
    int status;
    enum delivery_form form;    /* set for DELIVERY_ON_SENT */
    enum write_outcome outcome; /* set for DELIVERY_ON_ANSWER */
};

enum delivery_action {
    DELIVERY_WAIT,
    DELIVERY_SEND,    /* send a new attempt; the owner chooses when and where */
    DELIVERY_INQUIRE, /* ask for the outcome of the last attempt */
    /* End the request with `status`. If that is 0, the reply came with this event. */
    DELIVERY_FINISH
};

/* delivery_step - process one event, and return the action to take. After DELIVERY_SEND, the state
 * is idle. */
enum delivery_action delivery_step(struct delivery *delivery, struct delivery_event event);

/* delivery_takes_reply - whether a reply with @status to @attempt would count now. */
bool delivery_takes_reply(const struct delivery *delivery, uint64_t attempt, int status);

/* delivery_is_abandoned - whether a copy of this finished write may still be in flight. The sender
 * must then raise the serial number that it puts on its writes, so that the leader refuses the copy
 * if it arrives after a later write (replica/order.h). */
bool delivery_is_abandoned(const struct delivery *delivery);

/* delivery_is_repeatable - whether the request may be resent regardless of what happened to its
 * earlier attempts. */
static inline bool
delivery_is_repeatable(const struct delivery *delivery)
{
    return delivery->kind != DELIVERY_ONCE;
}

/* delivery_is_doubtful - whether an attempt that is no longer awaited may still change the data. */
static inline bool
delivery_is_doubtful(const struct delivery *delivery)
{
    return delivery->has_open_attempt && delivery->kind != DELIVERY_HARMLESS;
}

static inline bool
delivery_can_inquire(const struct delivery *delivery)
{
    return delivery->state == DELIVERY_AWAITING && delivery->form == DELIVERY_NUMBERED;
}

#endif
