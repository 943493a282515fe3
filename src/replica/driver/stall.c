/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A disk that neither fails nor answers. Its node goes on talking, so nobody elects another leader,
 * but it applies nothing that is not durable here, and so answers nobody: it has to let others
 * lead.
 */
#include <inttypes.h>

#include "replica/driver/driver.h"
#include "replica/state/log.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/shard.h"

/* Election timeouts for which nothing has become durable. */
#define STALL_TIMEOUTS 4u
/* A disk that is merely busy completes some write in this time. */
#define HUNG_NS UINT64_C(5000000000)

uint64_t
replica_disk_stall_ns(const struct replica *replica)
{
    if (replica->writes.pending_count == 0)
        return 0;
    uint64_t waited_ns = skein_now_ns() - replica->writes.pending_since_ns;
    return waited_ns >= HUNG_NS ? waited_ns : 0;
}

/* Others have made durable what this disk has not: they can do without it. */
static bool
is_left_behind(const struct replica *replica)
{
    struct raft_status status;
    raft_status(replica->raft, &status);
    return status.hard_state.commit > replica->applied_index;
}

void
stall_tick(struct replica *replica, uint64_t now_ns)
{
    const struct replica_options *options = &replica->host->options;
    uint64_t timeout_ns = options->election_ticks * options->tick_ns;
    if (replica->writes.ahead == 0 || !replica_is_leader(replica) ||
        now_ns - replica->writes.moved_ns < STALL_TIMEOUTS * timeout_ns || !is_left_behind(replica))
        return;
    /* Given up after an election timeout; then it is tried again. */
    replica->writes.moved_ns = now_ns - (STALL_TIMEOUTS - 1) * timeout_ns;
    int rc = raft_transfer(replica->raft, RAFT_NONE);
    replica_signal(replica);
    replica_log(replica, OBS_WARN, "the disk does not answer; handing leadership to another node",
                "term=%" PRIu64 " result=%s", raft_term(replica->raft),
                rc < 0 ? skein_error_name(rc) : "begun");
}
