/* SPDX-License-Identifier: Apache-2.0 */
/* Basic queries about one Raft group, which all parts of the replica use. */
#include "replica/state/replica.h"

#include "base/audit_act.h"
#include "base/units.h"
#include "peer/durations.h"
#include "replica/control.h"
#include "replica/fence.h"
#include "replica/membership/indexes.h"
#include "peer/liveness/peer_table.h"
#include "replica/replica.h"
#include "replica/session/fence_record.h"
#include "replica/session/sessions_internal.h"
#include "replica/submit.h"
#include "peer/timeouts.h"
#include "skein/shard.h"

/* The limit on the size of the entries that are logged while earlier entries wait to be applied. */
#define BACKLOG_BYTES_MAX (UINT64_C(64) << 20)

uint64_t
replica_applied_index(const struct replica *replica)
{
    return replica->applied_index;
}

uint64_t
replica_applied_term(const struct replica *replica)
{
    return replica->applied_term;
}

bool
replica_is_leader(const struct replica *replica)
{
    return replica->raft && raft_role(replica->raft) == RAFT_LEADER;
}

bool
replica_leads(const struct replica *replica)
{
    return replica->phase == REPLICA_RUNNING && replica_is_leader(replica) &&
           replica->quarantine.cause == QUARANTINE_NONE &&
           replica->applied_term == raft_term(replica->raft);
}

struct peer_view *
replica_view(struct replica *replica, uint32_t node)
{
    const struct peer *peer = host_peer(replica->host, node);
    return peer ? &replica->views[peer - replica->host->peers] : NULL;
}

bool
replica_has_quorum_before(struct replica *replica, uint32_t node, const uint64_t *ranks)
{
    struct host *host = replica->host;
    const struct raft_config *config = &replica->config;
    const struct peer *peer = host_peer(host, node);
    uint32_t voters = 0, before = 0;
    for (uint32_t i = 0; peer && i < config->count; i++) {
        if (config->roles[i] & (RAFT_OUTGOING | RAFT_WITNESS))
            return false;
        if (!(config->roles[i] & RAFT_VOTER))
            continue;
        const struct peer *other = host_peer(host, replica_raft_node(id_at(config, i)));
        voters++;
        before += other ? ranks[other - host->peers] < ranks[peer - host->peers]
                        : id_at(config, i) == host->raft_id;
    }
    return before > voters / 2;
}

bool
replica_has_leases(const struct replica *replica)
{
    return replica->host->options.lease_drift_ppm != 0;
}

const struct roster *
members_roster(const struct replica *replica)
{
    return replica->roster.count ? &replica->roster : &replica->host->configured;
}

int
members_find(const struct replica *replica, uint32_t node)
{
    for (uint32_t i = 0; i < replica->config.count; i++)
        if (replica_raft_node(id_at(&replica->config, i)) == node)
            return (int)i;
    return -1;
}

bool
members_answers(const struct replica *replica, uint32_t node)
{
    uint64_t timeout_ns = replica->host->options.election_ticks * replica->host->options.tick_ns;
    if (node == replica->host->options.node)
        return true;
    const struct peer *peer = host_peer(replica->host, node);
    if (replica->host->schedule.is_dormant) {
        timeout_ns += PEER_DORMANT_NS;
        peer = peer && replica->host->link->ops->connected(replica->host->link, node) ? peer : NULL;
    }
    return peer && peer->path.heard_ns && skein_now_ns() - peer->path.heard_ns <= timeout_ns;
}

bool
witness_is_self(const struct replica *replica)
{
    return witness_is(replica->host->identity.incarnation);
}

bool
control_is_witness(const struct replica *replica)
{
    return replica->host->options.witness;
}

struct table *
control_registry(const struct replica *replica)
{
    /* Return NULL until the Raft core exists, because the checkpoint may still be loading. */
    return replica->raft && !replica->load && !control_is_witness(replica)
               ? replica->sessions->table
               : NULL;
}

uint64_t
control_registry_last(const struct replica *replica)
{
    return sessions_summary(replica->sessions)->registry_last;
}

uint32_t
fence_generation(const struct replica *replica)
{
    if (replica->edition.log < REPLICA_EDITION_CONTROL || !control_registry(replica))
        return 0;
    return sessions_summary(replica->sessions)->generation;
}

uint32_t
fence_offline_generation(const struct replica *replica)
{
    return sessions_summary(replica->sessions)->generation;
}

bool
persist_is_machines(const struct replica *replica)
{
    return replica->host->options.machine_ops->persist != NULL;
}

bool
persist_machine_failed(struct replica *replica)
{
    const struct replica_machine_ops *ops = replica->host->options.machine_ops;
    char why[512];
    why[0] = '\0'; /* clear only the first byte, because this runs after each command */
    int rc = ops->failure ? ops->failure(replica->machine, why) : 0;
    if (rc < 0 && quarantine_can_repair(replica, rc))
        quarantine_begin(replica, QUARANTINE_DAMAGED, "a command has found a damaged value");
    else if (rc < 0)
        host_fail(replica->host, rc, "%s", why);
    return rc < 0;
}

uint64_t
replica_stamp(struct replica *replica)
{
    uint64_t time_ms = log_clock_stamp(&replica->clock, trusted_time_ms(replica), skein_now_ns());
    audit_act(AUDIT_ACT_TELLS_TIME, replica, NULL, time_ms);
    return time_ms;
}

uint64_t
replica_now_ms(struct replica *replica)
{
    struct log_clock clock = replica->clock;
    uint64_t time_ms = log_clock_stamp(&clock, trusted_time_ms(replica), skein_now_ns());
    audit_act(AUDIT_ACT_TELLS_TIME, replica, NULL, time_ms);
    return time_ms;
}

bool
replica_is_held(const struct replica *replica)
{
    const struct replica_machine_ops *ops = replica->host->options.machine_ops;
    return ops->holds_entries && ops->holds_entries(replica->machine);
}

bool
backlog_is_long(const struct replica *replica)
{
    return replica->backlog.logged_bytes > BACKLOG_BYTES_MAX;
}

struct progress_board *
replica_progress(const struct replica *replica)
{
    return replica->host->options.progress;
}

void
replica_progress_begin(const struct replica *replica, struct progress_task *task,
                       enum progress_kind kind, uint32_t peer)
{
    const struct replica_options *options = &replica->host->options;
    progress_begin(task, options->progress, kind,
                   options->is_partition ? options->partition : replica->group, peer);
}

bool
replica_peer_loading(const struct replica *replica, uint32_t node,
                     struct progress_figures *out_task)
{
    const struct peer *peer = host_peer(replica->host, node);
    const struct peer_loading *loading = &peer_table_profile(replica->host->nodes, node)->loading;
    if (!peer || peer->path.heard_ns >= loading->answered_ns ||
        skein_now_ns() >= loading->answered_ns + LOADING_VALID_NS ||
        skein_now_ns() >= loading->advanced_ns + PROGRESS_PATIENCE_NS)
        return false;
    const struct link_loading *figures = &loading->figures;
    if (out_task)
        *out_task = (struct progress_figures){.kind = PROGRESS_LOAD,
                                              .phase = "starting",
                                              .done_bytes = figures->done_bytes,
                                              .total_bytes = figures->total_bytes,
                                              .elapsed_ns = figures->elapsed_s * SECOND_NS,
                                              .left_s = figures->left_s};
    return true;
}

struct timeouts
replica_timeouts(const struct replica *replica)
{
    const struct replica_options *options = &replica->host->options;
    return (struct timeouts){options->election_ticks * options->tick_ns,
                             peer_table_round_trip_max_ns(replica->host->driver->peer_table)};
}
