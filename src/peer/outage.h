/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_OUTAGE_H
#define PEER_OUTAGE_H

#include "peer/durations.h"
#include "skein/log.h"
#include "skein/shard.h"

/* How a dialler logs a peer that it cannot reach. A restart breaks and refuses connections, so
 * those failures are worth a warning only once they have outlasted one. */

/* Zeroed while the peer is connected. */
struct link_outage {
    uint64_t due_ns;
};

/* link_outage_level - the level of a single failure. No restart explains a wrong key or protocol.
 */
static inline enum skein_log_level
link_outage_level(int rc)
{
    return rc == -SKEIN_EIDENTITY || rc == -SKEIN_EPROTO ? SKEIN_LOG_WARN : SKEIN_LOG_INFO;
}

/* link_outage_is_due - note a failure. **Returns** true once, when it is time for the warning. */
static inline bool
link_outage_is_due(struct link_outage *outage)
{
    if (outage->due_ns == 0)
        outage->due_ns = skein_deadline_in(PEER_RESTART_NS);
    if (skein_now_ns() < outage->due_ns)
        return false;
    outage->due_ns = SKEIN_NEVER;
    return true;
}

#endif
