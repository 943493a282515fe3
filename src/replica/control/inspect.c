/* SPDX-License-Identifier: Apache-2.0 */
#include "raft/inspect.h"
#include "raft/unloaded.h"

#include "replica/control.h"
#include "replica/lag.h"
#include "peer/conn/link_relay.h"
#include "peer/transport/link_secure.h"
#include "replica/send/send.h"
#include "replica/state/replica.h"
#include "skein/shard.h"

struct control_figures
control_figures(const struct replica *replica)
{
    const struct raft *raft = replica->raft;
    return (struct control_figures){.checkpoint_index = replica->checkpoint.index,
                                    .checkpoint_count = replica->counters.checkpoints_taken,
                                    .checkpoint_failure_count = replica->checkpoint.failures,
                                    .checkpoint_failure = replica->checkpoint.failure,
                                    .file_index = replica->checkpoint.file_index,
                                    .term = raft ? raft_term(raft) : 0,
                                    .request_count =
                                        replica->counters.proposals + replica->counters.reads,
                                    .commit_index = raft ? raft_figures(raft).commit : 0,
                                    .applied_index = replica->applied_index,
                                    .leader = beat_leader(replica)};
}

bool
replica_is_left_behind(const struct replica *replica)
{
    return replica->raft && raft_is_left_behind(replica->raft);
}

const struct raft_entry *
control_entry(const struct replica *replica, uint64_t index)
{
    const struct raft_entry *entry = replica->raft ? raft_entry_at(replica->raft, index) : NULL;
    return entry && !raft_entry_is_unloaded(entry) ? entry : NULL;
}

const char *
control_data_dir(const struct replica *replica)
{
    return replica->host->data_dir;
}

const char *
control_cluster_name(const struct replica *replica)
{
    return replica->host->bootstrap.name;
}

struct replica_link *
replica_link_of(const struct replica *replica)
{
    return replica->host->link;
}

const struct skein_public_key *
control_own_key(const struct replica *replica)
{
    return replica->host->keys->own ? &replica->host->keys->own->key : NULL;
}

uint64_t
control_silence_ns(const struct replica *replica, uint32_t node)
{
    const struct peer *peer = host_peer(replica->host, node);
    if (node == replica->host->options.node)
        return 0;
    return skein_now_ns() -
           (peer && peer->path.heard_ns ? peer->path.heard_ns : replica->host->started_ns);
}
