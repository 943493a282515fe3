/* SPDX-License-Identifier: Apache-2.0 */
#include <skein/error.h>

#include "base/mem.h"
#include "base/mutation.h"
#include "base/sometimes.h"
#include "raft/inspect.h"
#include "raft/internal.h"

static void
answer(struct raft *raft, const struct raft_message *m, uint64_t matched)
{
    raft_send(raft,
              (struct raft_message){.type = RAFT_APPEND_RESPONSE, .to = m->from, .index = matched});
}

static void
take_config(struct raft *raft, const struct raft_snapshot *snapshot)
{
    struct raft_next next = {.config = snapshot->config};
    for (uint32_t i = 0; i < next.config.count; i++)
        next.fresh[i] = true;
    raft_config_set(raft, &next, snapshot->index);
}

static void
restore(struct raft *raft, const struct raft_snapshot *snapshot)
{
    size_t kept_count = 0;
    struct raft_entry *kept = NULL;
    if (mutation_on(MUTATION_SNAPSHOT_KEEPS_LOG))
        kept = raft_log_copy(&raft->log, snapshot->index + 1, raft_log_last(&raft->log), UINT64_MAX,
                             &kept_count);
    raft_log_reset(&raft->log, snapshot->index, snapshot->term);
    for (size_t i = 0; i < kept_count; i++)
        raft_log_push(&raft->log, kept[i]);
    mem_free(kept);
    raft->requires_snapshot = false;
    raft->restored = *snapshot;
    raft->snapshot = *snapshot;
    raft->snapshot_seq = raft->write_seq + 1;
    take_config(raft, snapshot);
}

/* Section 7. */
int
raft_on_snapshot(struct raft *raft, const struct raft_message *m)
{
    const struct raft_snapshot *snapshot = m->snapshot;
    if (!raft->options.etcd_rules && raft_log_denies(&raft->log, snapshot->index, snapshot->term))
        return -SKEIN_ECORRUPT;
    if (snapshot->index <= raft->log.commit && !mutation_on(MUTATION_STALE_SNAPSHOT)) {
        sometimes("raft.snapshot_below_commit");
        answer(raft, m, raft->log.commit);
        return 0;
    }
    /* Ignore a snapshot whose configuration lacks this node, because installing it would leave the
     * node without a role. */
    if (raft->options.etcd_rules && raft_config_find(&snapshot->config, raft->id) < 0) {
        answer(raft, m, raft->log.commit);
        return 0;
    }
    /* We hold that entry: then all before it, too, and nothing behind it may be thrown away. */
    if (raft_log_matches(&raft->log, snapshot->index, snapshot->term) &&
        !mutation_on(MUTATION_SNAPSHOT_REPLACES_HELD)) {
        sometimes("raft.snapshot_already_in_log");
        raft_commit_to(raft, snapshot->index);
        answer(raft, m, raft->log.commit);
        return 0;
    }
    sometimes_if(snapshot->index < raft_log_last(&raft->log), "raft.snapshot_replaces_longer_log");
    restore(raft, snapshot);
    answer(raft, m, raft_log_last(&raft->log));
    return 0;
}

/* A checkpoint holds only committed entries, whoever has taken it. So a log that differs from it
 * has nothing after the difference that could ever be committed. */
enum raft_adoption
raft_adopt_snapshot(struct raft *raft, const struct raft_snapshot *snapshot)
{
    struct raft_log *log = &raft->log;
    skein_assert(raft->magic == RAFT_MAGIC);
    bool is_in_log = raft_log_matches(log, snapshot->index, snapshot->term);
    if (snapshot->index <= log->applied || snapshot->term > raft->term ||
        raft_snapshot_pending(raft) || raft_log_denies(log, snapshot->index, snapshot->term) ||
        (is_in_log && log->stable < snapshot->index))
        return RAFT_NOT_ADOPTED;
    raft_wake(raft);
    if (raft->role != RAFT_FOLLOWER)
        raft_step_down(raft);
    if (!is_in_log) {
        restore(raft, snapshot);
        return RAFT_ADOPTED_ANEW;
    }
    raft_commit_to(raft, snapshot->index);
    log->applied = log->applying = snapshot->index;
    log->applying_bytes = 0;
    log->applying_paused = false;
    raft->snapshot = *snapshot;
    raft_log_compact(log, snapshot->index + 1);
    take_config(raft, snapshot);
    return RAFT_ADOPTED_IN_LOG;
}

void
raft_require_snapshot(struct raft *raft)
{
    skein_assert(raft_log_last(&raft->log) == 0);
    raft->requires_snapshot = true;
}

const struct raft_snapshot *
raft_newest_snapshot(const struct raft *raft)
{
    return &raft->snapshot;
}

void
raft_report_snapshot(struct raft *raft, uint64_t peer, bool ok)
{
    struct raft_progress *p = raft->role == RAFT_LEADER ? raft_peer(raft, peer) : NULL;
    if (!p || p->state != RAFT_SNAPSHOTTING)
        return;
    sometimes_if(!ok, "raft.snapshot_failed");
    if (!ok)
        p->pending_snapshot = 0;
    raft_progress_become_probe(p);
    /* Installed or lost, it needs a moment: go on at its next answer. */
    p->paused = true;
}
