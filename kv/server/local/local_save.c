/* SPDX-License-Identifier: Apache-2.0 */
/* SAVE: a checkpoint of this node, on request. */
#include "kv/server/local.h"
#include "replica/control.h"
#include "replica/replica.h"
#include "replica/status.h"
#include "skein/error.h"
#include "skein/shard.h"
#include "skein/timer.h"

#define POLL_NS UINT64_C(10000000)

/* Returns once a checkpoint has all that the group has applied. Suspends. */
static int
checkpoint_group(struct kv_server *server, uint32_t group)
{
    struct replica *replica = kv_server_group(server, group);
    struct replica_status status;
    replica_status(replica, &status);
    uint64_t applied = status.raft.applied;
    struct progress_watch watch = progress_watch_begin(replica_progress(replica), PROGRESS_SAVING);
    uint64_t failure_count = control_figures(replica).checkpoint_failure_count;
    int rc = 0;
    if (status.checkpoint_index < applied)
        replica_want_checkpoint(replica);
    while (rc == 0 && status.checkpoint_index < applied) {
        if (server->stopping || status.phase == REPLICA_FAILED)
            return -SKEIN_ECANCELED;
        /* A checkpoint that fails is begun again, which would pass for progress. */
        struct control_figures figures = control_figures(replica);
        if (figures.checkpoint_failure < 0 &&
            figures.checkpoint_failure_count > failure_count + PROGRESS_RESTART_COUNT_MAX)
            return figures.checkpoint_failure;
        if (progress_has_stalled(&watch))
            return -SKEIN_ETIMEDOUT;
        uint64_t index = status.checkpoint_index;
        rc = skein_sleep(skein_deadline_in(POLL_NS));
        replica_status(replica, &status);
        /* A checkpoint that had begun earlier has ended. */
        if (status.checkpoint_index != index && status.checkpoint_index < applied)
            replica_want_checkpoint(replica);
    }
    return rc;
}

void
kv_local_save(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_server *server = local->server;
    if (kv_local_is_partitioned(server)) {
        kv_reply_error(local->out, "ERR a partitioned cluster has no SAVE; for a backup use skein "
                                   "snapshot save");
        return;
    }
    int rc = kv_server_catch_up(server, server->options.command_timeout_ns);
    for (uint32_t i = 0; i < server->group_count && rc == 0; i++)
        rc = checkpoint_group(server, i);
    if (rc < 0)
        kv_reply_errorf(local->out, "ERR no checkpoint was completed: %s; see this node's log",
                        skein_error_text(rc));
    else
        kv_reply_simple(local->out, "OK");
}

/* Success would let a backup job copy a dump.rdb that is old or absent. */
void
kv_local_bgsave(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    kv_reply_error(local->out,
                   "ERR Skein writes no dump.rdb, and every acknowledged write is on disk already; "
                   "for a backup use skein snapshot save, or for an RDB file redis-cli --rdb");
}
