/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>

#include "base/assert.h"
#include "base/usage.h"
#include "core/backoff.h"
#include "core/io/accept.h"
#include "net/guard.h"
#include "net/listen.h"
#include "obs/log.h"
#include "skein/file.h"
#include "skein/net.h"

#define PAUSE_NS_MIN UINT64_C(10000000)
#define PAUSE_NS_MAX UINT64_C(1000000000)

void
skein_acceptor_init(struct skein_acceptor *acceptor, int listener, uint32_t live_count_max)
{
    USAGE_NOT_NULL(acceptor);
    USAGE_REQUIRE(live_count_max > 0, "`live_count_max` is 0; pass at least 1");
    *acceptor = (struct skein_acceptor){.listener = listener, .live_count_max = live_count_max};
    skein_waitq_init(&acceptor->released);
}

/* Whether the error is permanent, so that a retry cannot help. */
static bool
is_final(int rc)
{
    return rc == -EBADF || rc == -ENOTSOCK || rc == -EINVAL || rc == -EOPNOTSUPP;
}

/* Whether the error concerned only one incoming connection, which is gone. */
static bool
is_of_the_peer(int rc)
{
    return rc == -ECONNABORTED || rc == -EPROTO || rc == -ENETDOWN || rc == -ENOPROTOOPT ||
           rc == -EHOSTDOWN || rc == -ENONET || rc == -EHOSTUNREACH || rc == -ENETUNREACH;
}

/* Takes a descriptor from a stalled connection, if accepting has failed for lack of one. */
static bool
reclaim_descriptor(int rc)
{
    if ((rc != -EMFILE && rc != -ENFILE) || !net_guard_free_descriptor())
        return false;
    (void)skein_sleep(skein_deadline_in(MS_NS)); /* the next accept reports an interruption */
    return true;
}

int
net_accept(int listener, uint32_t wanted_count, struct skein_addr *out_peer)
{
    for (bool is_waiting = false;;) {
        int rc = socket_accept_within(listener, wanted_count, out_peer, SKEIN_NEVER);
        if (is_of_the_peer(rc) || (is_waiting && reclaim_descriptor(rc)))
            continue;
        if (rc != -EMFILE || is_waiting)
            return rc;
        /* The kernel reserves the descriptor first, so accept fails even if no client is
         * connecting. Wait for a client, and then try once more. */
        if ((rc = skein_wait_readable(listener, SKEIN_NEVER)) < 0)
            return rc;
        is_waiting = true;
    }
}

static int
pause_for(struct skein_acceptor *acceptor, struct backoff *backoff, uint64_t deadline_ns)
{
    uint64_t until_ns = backoff_until(backoff, deadline_ns);
    acceptor->pause_count++;
    int rc = skein_wait(&acceptor->released, until_ns);
    return rc == -SKEIN_ETIMEDOUT && until_ns < deadline_ns ? 0 : rc;
}

static int
accept_one(struct skein_acceptor *acceptor, struct skein_addr *out_peer, uint64_t deadline_ns)
{
    struct backoff backoff = backoff_of(PAUSE_NS_MIN, PAUSE_NS_MAX);
    deadline_ns = skein_deadline_nearest(deadline_ns);
    for (;;) {
        int rc;
        if (acceptor->live_count >= acceptor->live_count_max) {
            rc = skein_wait(&acceptor->released, deadline_ns);
            if (rc < 0)
                return rc;
            continue;
        }
        uint32_t wanted_count = acceptor->live_count_max - acceptor->live_count;
        rc = socket_accept_within(acceptor->listener, wanted_count, out_peer, deadline_ns);
        if (rc >= 0) {
            acceptor->live_count++;
            return rc;
        }
        if (rc == -SKEIN_ETIMEDOUT || rc == -SKEIN_ECANCELED || rc == -ECONNRESET)
            return rc;
        if (is_of_the_peer(rc) || reclaim_descriptor(rc))
            continue;
        if (is_final(rc) || backoff.pause_ns == PAUSE_NS_MIN)
            obs_log(is_final(rc) ? OBS_ERROR : OBS_WARN, "net",
                    is_final(rc) ? "accepts no more" : "cannot accept", "error=%s connections=%u",
                    skein_error_name(rc), acceptor->live_count);
        if (!is_final(rc))
            rc = pause_for(acceptor, &backoff, deadline_ns);
        if (rc < 0)
            return rc;
    }
}

int
skein_acceptor_accept(struct skein_acceptor *acceptor, struct skein_addr *out_peer,
                      uint64_t deadline_ns)
{
    USAGE_INITIALIZED(acceptor, live_count_max, "skein_acceptor_init");
    int rc = accept_one(acceptor, out_peer, deadline_ns);
    /* This fiber may have been woken for a free slot that it did not use, so wake the next
     * waiter. */
    if (rc < 0 && acceptor->live_count < acceptor->live_count_max)
        skein_wake_one(&acceptor->released);
    return rc;
}

void
skein_acceptor_release(struct skein_acceptor *acceptor)
{
    USAGE_INITIALIZED(acceptor, live_count_max, "skein_acceptor_init");
    USAGE_REQUIRE(acceptor->live_count > 0,
                  "no connection is live; release once for each accepted connection");
    acceptor->live_count--;
    skein_wake_one(&acceptor->released);
}
