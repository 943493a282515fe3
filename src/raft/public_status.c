/* SPDX-License-Identifier: Apache-2.0 */
/* skein/raft.h: snapshots, and what the core knows of itself and of its peers. */
#include "base/usage.h"
#include "raft/public.h"

void
skein_raft_snapshot_point(const struct skein_raft *raft, struct skein_raft_snapshot *out_snapshot)
{
    OBJECT_CHECK(raft);
    *out_snapshot = (struct skein_raft_snapshot){0};
    if (raft_snapshot_pending(raft->core))
        return;
    struct raft_status status;
    raft_status(raft->core, &status);
    *out_snapshot =
        (struct skein_raft_snapshot){.index = status.applied,
                                     .term = raft_entry_term(raft->core, status.applied),
                                     .members = public_members_of(&status.config)};
}

void
skein_raft_compact(struct skein_raft *raft, const struct skein_raft_snapshot *snapshot,
                   uint64_t keep_count)
{
    OBJECT_CHECK(raft);
    struct raft_snapshot inner = {snapshot->index, snapshot->term,
                                  public_config_of(&snapshot->members)};
    struct raft_status status;
    raft_status(raft->core, &status);
    /* It may come from a disk: others would be sent it, and believe it. */
    if (snapshot->index > status.applied || !inner.config.count ||
        !raft_config_valid(&inner.config) ||
        raft_entry_term(raft->core, snapshot->index) != snapshot->term)
        return;
    uint64_t keep_from = keep_count > snapshot->index ? 1 : snapshot->index + 1 - keep_count;
    raft_compact(raft->core, &inner, keep_from);
}

void
skein_raft_status(const struct skein_raft *raft, struct skein_raft_status *out_status)
{
    OBJECT_CHECK(raft);
    struct raft_status status;
    raft_status(raft->core, &status);
    *out_status = (struct skein_raft_status){
        .id = status.id,
        .leader = status.leader,
        .role = (enum skein_raft_role)status.role,
        .hard_state = public_hard_state_of(&status.hard_state),
        .applied = status.applied,
        .first_index = status.first_index,
        .last_index = status.last_index,
        .log_bytes = status.log_bytes,
        .dropped = status.dropped,
        .wants_snapshot = status.wants_checkpoint,
        .members = public_members_of(&status.config),
    };
}

int
skein_raft_progress(const struct skein_raft *raft, uint64_t member,
                    struct skein_raft_progress *out_progress)
{
    OBJECT_CHECK(raft);
    struct raft_status status;
    raft_status(raft->core, &status);
    if (status.role != RAFT_LEADER)
        return -SKEIN_ENOTLEADER;
    const struct raft_peer_status *peer = raft_status_peer(&status, member);
    if (!peer)
        return -SKEIN_ENOTFOUND;
    *out_progress = (struct skein_raft_progress){
        .match = peer->match,
        .active = peer->recent_active,
        .takes_a_snapshot = peer->state == RAFT_SNAPSHOTTING,
    };
    return 0;
}
