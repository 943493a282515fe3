/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_DIALER_H
#define NET_DIALER_H

#include "core/backoff.h"
#include "skein/fiber.h"

/*
 * How every protocol dials. tests/conformance/dialing_test.c runs them all through these rules:
 *
 * - An attempt belongs to the pool or client that will own the connection. It runs in a fiber of
 *   its own, with its own timeout, and callers only wait for it. Callers whose deadlines are
 *   shorter than a handshake would otherwise never get a connection.
 * - A caller joins an attempt that is under way before it begins another. A stalled server
 *   therefore sees no flood of abandoned logins, for which MySQL would block the whole host.
 * - An address that has not answered within NET_STAGGER_NS is raced by the next one.
 * - An owner that dials again by itself pauses as struct net_redial says.
 */

/* The head start of each address in a race (RFC 8305, section 5). */
#define NET_STAGGER_NS UINT64_C(250000000)

struct net_attempt;
struct skein_group;

struct net_attempt_kind {
    const char *name; /* of the fiber */
    enum skein_stack_class stack;
    /* Connects and logs in. **Returns** 0 or an error. */
    int (*connect)(struct net_attempt *attempt, uint64_t deadline_ns);
    /* Runs next in the same fiber, before any waiter does. It may serve the connection, or free the
     * attempt if nobody waits. May be NULL. */
    void (*settle)(struct net_attempt *attempt);
};

/* The owner embeds this. A zeroed attempt is not running, and one that has ended may begin again.
 */
struct net_attempt {
    const struct net_attempt_kind *kind;
    struct skein_fiber *fiber; /* while it is in `connect` */
    struct skein_waitq ended;
    uint64_t begun_ns, deadline_ns;
    bool is_running, is_cancelled;
    int result; /* once it has ended */
};

/*
 * net_attempt_begin - start an attempt that may take @timeout_ns, in a fiber of the owner's @scope
 * and home @group (core/fiber/fiber.h). The fiber does not work for the caller's request.
 * **Returns** 0; or an error of skein_spawn, in which case no callback runs.
 */
int net_attempt_begin(struct net_attempt *attempt, const struct net_attempt_kind *kind,
                      struct skein_scope *scope, struct skein_group *group,
                      uint64_t timeout_ns) SKEIN_MUST_CHECK;

/* net_attempt_await - **Returns** 0 once the attempt has ended, whatever its result; or
 * -SKEIN_ETIMEDOUT or -SKEIN_ECANCELED, in which case it goes on. */
int net_attempt_await(struct net_attempt *attempt, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* net_attempt_cancel - make a running attempt end soon. This does not wait for it. */
void net_attempt_cancel(struct net_attempt *attempt);

/* The pauses between an owner's attempts. */
struct net_redial {
    struct backoff backoff;
};

static inline struct net_redial
net_redial_of(uint64_t pause_ns_min, uint64_t pause_ns_max)
{
    return (struct net_redial){backoff_of(pause_ns_min, pause_ns_max)};
}

/*
 * net_redial_at - return when to dial again, after an attempt has failed or a connection has ended.
 * The pauses double, with jitter. They start over only if the connection @was_useful, so that a
 * server that accepts and hangs up is dialed no more often than one that refuses.
 */
uint64_t net_redial_at(struct net_redial *redial, bool was_useful);

/* net_redial_is_slowest - whether the pauses have reached their maximum. */
static inline bool
net_redial_is_slowest(const struct net_redial *redial)
{
    return redial->backoff.pause_ns == redial->backoff.max_ns;
}

#endif
