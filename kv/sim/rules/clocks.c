/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/rules/record.h"

#include "replica/replica.h"

/* The rules for log time (replica/state/trusted_time.h) and for the failure detector. The bounds
 * are those that the design notes promise, and deliberately not the product's constants. */

#define SKEW_MS 2000
/* The allowance for drift, because a leader extrapolates a voter's last report by its own clock. */
#define DRIFT_DIVISOR 1000u
#define AWAITS_CLOCKS_NS SECOND_NS
/* The shortest silence after which a peer may be suspected, as a percentage of the election
 * timeout. The promise is 20 %, or 100 ms at the default timeout, and one point is deducted for
 * rounding. */
#define SILENCE_PERCENT_MIN 19u

static bool
majority_has_reached(const struct rules_act *act, int64_t ahead_ms)
{
    const struct raft_config *config = &act->replica->config;
    int64_t slack_ms = SKEW_MS + 2 + (int64_t)(act->now_ns / MS_NS / DRIFT_DIVISOR);
    uint32_t count = 0;
    for (uint32_t i = 0; i < config->count; i++) {
        uint32_t node = replica_raft_node(config->ids[i]);
        count += (config->roles[i] & RAFT_VOTER) &&
                 ahead_ms <= act->rules->clock_ahead_ms[node - 1] + slack_ms;
    }
    return 2 * count > raft_config_count(config, RAFT_VOTER);
}

void
clocks_on_time(const struct rules_act *act)
{
    struct rules *rules = act->rules;
    int64_t ahead_ms = (int64_t)(act->number - (SIM_WALL_START + act->now_ns) / MS_NS);
    if (act->number < act->replica->log_time_ms)
        rules_broken(act, "its clock is %" PRIu64 " ms behind the log time that it has applied",
                     act->replica->log_time_ms - act->number);
    if (ahead_ms <= rules->log_ahead_ms)
        return;
    /* The first entry is exempt, because a new log has only its leader's clock. */
    if (act->replica->log_time_ms > 0 && ahead_ms > rules->log_ahead_ms + 1 &&
        !majority_has_reached(act, ahead_ms))
        rules_broken(act,
                     "log time is %" PRId64 " ms ahead, as no majority's clocks have ever been",
                     ahead_ms);
    rules->log_ahead_ms = ahead_ms;
}

void
clocks_on_proposed(const struct rules_act *act)
{
    const struct replica *replica = act->replica;
    const struct raft_config *config = &replica->config;
    uint32_t count = 0;
    if (replica->log_time_ms == 0 || skein_now_ns() >= replica->leader_since_ns + AWAITS_CLOCKS_NS)
        return;
    for (uint32_t i = 0; i < config->count; i++) {
        const struct peer *peer = host_peer(replica->host, replica_raft_node(config->ids[i]));
        bool is_known =
            !peer || peer_table_remarks(host_table(replica->host), peer->node).clock_offset_ms != 0;
        count += (config->roles[i] & RAFT_VOTER) && is_known;
    }
    if (2 * count <= raft_config_count(config, RAFT_VOTER))
        rules_broken(act, "a new leader stamps a write before it knows a majority's clocks");
}

void
clocks_on_suspect(const struct rules_act *act)
{
    if (act->number < SILENCE_PERCENT_MIN)
        rules_broken(act, "it finds a peer silent after %" PRIu64 " %% of an election timeout",
                     act->number);
}

void
clocks_on_depose(const struct rules_act *act)
{
    const struct peer *leader = act->subject;
    if (act->replica->host->options.lease_drift_ppm || skein_now_ns() < leader->busy_until_ns)
        rules_broken(act, "silence starts an election in spite of leases or announced work");
    if (act->replica->load)
        rules_broken(act, "silence starts an election on a replica that could not serve");
}
