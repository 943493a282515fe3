/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/oracle/oracle.h"

#include "kv/sim/commands/reference.h"

/* A checksum walks the whole state, so it is taken only at every CHECKSUM_EVERY-th check. A state
 * whose index has not changed is summed again only at every AGAIN_EVERY-th check. */
#define CHECKSUM_EVERY 20
#define LARGE_EVERY 4000
#define AGAIN_EVERY 200
#define STORE_CHECK_EVERY 80

static bool
is_due(const struct oracle_view *view, uint64_t applied)
{
    struct summed *summed = &view->known->summed[view->number - 1];
    uint64_t sample = view->oracle->sample_count;
    bool is_large = view->cluster->plan.large || view->cluster->plan.copies;
    if (sample % (is_large ? LARGE_EVERY : CHECKSUM_EVERY) != 0)
        return false;
    if (summed->boot == view->life && summed->applied == applied &&
        sample - summed->sample < AGAIN_EVERY)
        return false;
    *summed = (struct summed){view->life, applied, sample};
    return true;
}

/* Checks the store's internal consistency. Call it first after oracle_enter. Its allocations are
 * excluded from injected failures and from their countdown, so that the check does not change the
 * run. */
static const char *
check_store(const struct oracle_view *view)
{
    const struct sim_host *host = view->node->host;
    mem_fail_at(0);
    const char *fault = NULL;
    /* An unfinished child of a split is skipped while it has no generation, because it serves
     * nobody. */
    if (!fence_is_unfinished(view->replica) || fence_offline_generation(view->replica) > 0)
        fault = oracle_store_fault(kv_machine_keys(view->replica->machine));
    mem_fail_at(host->memory_error_per_mille > 0 ? host->failing_in : 0);
    return fault;
}

static void
check_digest(const struct oracle_view *view)
{
    const struct digest_job *job = &view->replica->digest;
    if (job->result.state == DIGEST_DAMAGED ||
        replica_quarantine(view->replica, NULL) == QUARANTINE_DAMAGED)
        oracle_violation(view, "node %u finds damage in its table", view->number);
    if (job->index == 0 || job->index > ORACLE_NUMBER_MAX || job->result.state != DIGEST_DONE)
        return;
    struct seen *seen = oracle_seen_at(view->known, job->index);
    if (seen->digest && seen->digest != job->result.hash)
        oracle_violation(view,
                         "the digest of node %u at index %" PRIu64 " differs from the others'",
                         view->number, job->index);
    seen->digest = job->result.hash;
}

void
oracle_state(const struct oracle_view *view)
{
    uint64_t applied = view->replica->applied_index;
    check_digest(view);
    if (view->loading || witness_is_self(view->replica) || applied == 0 ||
        applied > ORACLE_NUMBER_MAX || !is_due(view, applied))
        return;
    struct seen *seen = oracle_seen_at(view->known, applied);
    struct oracle_visit visit = oracle_enter(view->node);
    const char *fault =
        view->oracle->sample_count % STORE_CHECK_EVERY == 0 ? check_store(view) : NULL;
    uint32_t checksum = sim_state_checksum(kv_machine_keys(view->replica->machine)) ^
                        sessions_checksum(view->replica->sessions);
    oracle_leave(visit);
    if (fault)
        oracle_violation(view, "in the state of node %u, %s", view->number, fault);
    if (seen->has_checksum && seen->checksum != checksum)
        oracle_violation(view, "the state of node %u at index %" PRIu64 " differs from the others'",
                         view->number, applied);
    seen->has_checksum = true;
    seen->checksum = checksum;
}
