/* SPDX-License-Identifier: Apache-2.0 */
#include "raft/audit.h"

#include "raft/internal.h"

_Static_assert(RAFT_MEMBERS_MAX <= AUDIT_VOTERS_MAX, "every voter fits");

static uint64_t
term_at(const void *log, uint64_t index)
{
    return raft_log_term(log, index);
}

static void
list_voters(const struct raft_config *config, enum raft_member role, struct audit_voters *out)
{
    out->count = 0;
    for (uint32_t i = 0; i < config->count; i++)
        if (config->roles[i] & role)
            out->ids[out->count++] = config->ids[i];
}

void
raft_describe(const struct raft *raft, uint64_t now_ns, struct audit_core *out)
{
    const struct raft_options *options = &raft->options;
    out->id = raft->id;
    out->term = raft->term;
    out->vote = raft->vote;
    out->commit = raft->log.commit;
    out->leads = raft->role == RAFT_LEADER;
    out->last = (struct audit_position){raft_log_last(&raft->log), raft_log_last_term(&raft->log)};
    out->lost = (struct audit_position){0};
    if (raft_repairing(raft))
        out->lost = (struct audit_position){options->promised_index, options->promised_term};
    out->term_at = term_at;
    out->log = &raft->log;
    out->promise_ns = options->lease_ns;
    out->is_unbound = raft->promise_ticks == 0;
    out->drift_ns = options->lease_ns / 1000000 * options->drift_ppm;
    out->lease_left_ns = raft_lease_left_ns(raft, now_ns);
    list_voters(&raft->config, RAFT_VOTER, &out->voters);
    list_voters(&raft->config, RAFT_OUTGOING, &out->outgoing);
}
