/* SPDX-License-Identifier: Apache-2.0 */
#include <skein/error.h>

#include "base/sometimes.h"
#include "raft/codec.h"
#include "raft/membership/confchange.h"
#include "raft/internal.h"

struct raft_progress *
raft_peer(struct raft *raft, uint64_t id)
{
    int at = raft_config_find(&raft->config, id);
    return at < 0 ? NULL : &raft->peers[at];
}

bool
raft_unapplied_config(const struct raft *raft)
{
    const struct raft_log *log = &raft->log;
    uint64_t from = log->applied > log->base_index ? log->applied + 1 : log->base_index + 1;
    /* etcd waits until raft_applied says so, too. */
    uint64_t done = raft->options.etcd_rules ? log->applied : raft->config_index;
    for (uint64_t i = from; i <= log->commit; i++)
        if (raft_entry_is_config(raft_log_at(log, i)->type) && i > done)
            return true;
    return false;
}

static void
set_kind(struct raft_progress *p, uint8_t roles)
{
    p->learner = roles & RAFT_LEARNER;
    p->witness = roles & RAFT_WITNESS;
}

/* Peers and ballots stand beside the members: move what stays, start what is new. */
static void
rearrange(struct raft *raft, const struct raft_next *next)
{
    struct raft_progress old_peers[RAFT_MEMBERS_MAX];
    enum raft_ballot old_ballots[RAFT_MEMBERS_MAX];
    struct raft_config old = raft->config;
    for (uint32_t i = 0; i < RAFT_MEMBERS_MAX; i++) {
        old_peers[i] = raft->peers[i];
        old_ballots[i] = raft->ballots[i];
        raft->peers[i] = (struct raft_progress){0};
        raft->ballots[i] = RAFT_BALLOT_NONE;
    }
    raft->config = next->config;
    for (uint32_t i = 0; i < next->config.count; i++) {
        int from = next->fresh[i] ? -1 : raft_config_find(&old, next->config.ids[i]);
        if (from >= 0) {
            raft->peers[i] = old_peers[from];
            raft->ballots[i] = old_ballots[from];
            old_peers[from] = (struct raft_progress){0};
            continue;
        }
        raft->peers[i].id = next->config.ids[i];
        /* Probed at the end of the log; taken for alive until it had the time to answer. */
        raft->peers[i].next = raft_log_last(&raft->log) ? raft_log_last(&raft->log) : 1;
        raft->peers[i].recent_active = true;
    }
    for (uint32_t i = 0; i < next->config.count; i++)
        set_kind(&raft->peers[i], next->config.roles[i]);
    for (uint32_t i = 0; i < RAFT_MEMBERS_MAX; i++)
        raft_progress_deinit(&old_peers[i]);
}

void
raft_config_foresee(struct raft *raft)
{
    const struct raft_log *log = &raft->log;
    raft->leaving_index = 0;
    if (!raft_config_count(&raft->config, RAFT_WITNESS))
        return;
    struct raft_config config = raft->config;
    for (uint64_t i = log->applied + 1; i <= raft_log_last(log); i++) {
        const struct raft_entry *entry = raft_log_at(log, i);
        struct raft_conf_change change;
        struct raft_next next;
        if (i <= raft->config_index || !raft_entry_is_config(entry->type) ||
            raft_decode_conf_change(entry->type, entry->data, &change) ||
            raft_next(&config, &change, &next))
            continue;
        config = next.config;
        if (!raft_config_is(&config, raft->id, RAFT_VOTER | RAFT_OUTGOING)) {
            raft->leaving_index = i;
            return;
        }
    }
}

void
raft_config_set(struct raft *raft, const struct raft_next *next, uint64_t index)
{
    skein_assert(raft_config_valid(&next->config));
    rearrange(raft, next);
    raft->was_witness |= raft_config_is(&raft->config, raft->id, RAFT_WITNESS);
    raft->config_index = index;
    raft->leaving_index = 0;
}

/* A smaller quorum may have more; the new ones need not wait for a heartbeat. */
static void
lead_on(struct raft *raft)
{
    if (raft_maybe_commit(raft)) {
        sometimes("raft.new_quorum_commits");
        raft_reads_start(raft);
        raft_send_appends(raft);
    } else {
        for (uint32_t i = 0; i < raft->config.count; i++)
            raft_send_one(raft, raft_peer_at(raft, i));
    }
    raft_reads_settle(raft);
    if (raft->transferee &&
        !raft_config_is(&raft->config, raft->transferee, RAFT_VOTER | RAFT_OUTGOING))
        raft->transferee = RAFT_NONE;
}

static void
take_effect(struct raft *raft)
{
    bool votes = raft_config_is(&raft->config, raft->id, RAFT_VOTER | RAFT_OUTGOING);
    if (raft->role != RAFT_LEADER) {
        sometimes_if(!votes && raft->role != RAFT_FOLLOWER, "raft.candidate_removed");
        if (!votes && !raft->options.etcd_rules && raft->role != RAFT_FOLLOWER)
            raft_become_follower(raft, raft->term, raft->leader);
        return;
    }
    if (votes) {
        lead_on(raft);
        return;
    }
    sometimes("raft.leader_removed");
    if (raft->options.step_down_on_removal)
        raft_become_follower(raft, raft->term, RAFT_NONE);
}

/* Whoever goes still learns of the commit. Nobody sends it anything again, so all that it has not
 * acknowledged comes with it, in one message: another order loses nothing. */
static void
say_goodbye(struct raft *raft, const struct raft_config *next)
{
    for (uint32_t i = 0; i < raft->config.count && !raft->options.etcd_rules; i++) {
        struct raft_progress *p = raft_peer_at(raft, i);
        if (p->state != RAFT_REPLICATE || p->match < raft->log.base_index ||
            raft_config_find(next, p->id) >= 0)
            continue;
        p->next = p->match + 1;
        raft_send_append(raft, p);
    }
    raft_flush(raft);
}

int
raft_apply_config(struct raft *raft, const struct raft_entry *entry)
{
    skein_assert(raft_entry_is_config(entry->type));
    if (entry->index <= raft->config_index)
        return 0;
    skein_assert(entry->index <= raft->log.applying);
    struct raft_conf_change change;
    struct raft_next next;
    raft->config_index = entry->index;
    if (raft_decode_conf_change(entry->type, entry->data, &change) ||
        raft_next(&raft->config, &change, &next))
        return -SKEIN_EPROTO;

    if (raft->role == RAFT_LEADER)
        say_goodbye(raft, &next.config);
    raft_config_set(raft, &next, entry->index);
    take_effect(raft);
    return 0;
}

/* A joint configuration with auto_leave ends as soon as nothing else about members is pending
 * (Raft section 6: the leader proposes the new one alone). Refused (a transfer in progress), it is
 * tried again at the next applied entry, and when the transfer is given up. */
void
raft_config_maybe_leave(struct raft *raft)
{
    uint64_t index;
    uint64_t term;
    if (!raft->config.auto_leave || raft->role != RAFT_LEADER ||
        raft->log.applied < raft->pending_config_index)
        return;
    const struct raft_conf_change leave = {0};
    (void)!raft_propose_config(raft, &leave, &index, &term);
}
