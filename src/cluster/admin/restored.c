/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/admin/restored.h"

#include <inttypes.h>

#include "base/units.h"
#include "replica/api/adapter.h"
#include "replica/status.h"
#include "table/table.h"

static bool
sends_messages(const struct skein_admin *admin)
{
    const struct adapter *machine = admin ? admin->insight.service.machine : NULL;
    return machine && machine->ops.outbox_edition > 0;
}

/* Stores @update together with the audit record of @call. */
static bool
store(struct admin_call *call, struct registry_update *update)
{
    update->journal = ADMIN_JOURNAL_AUDIT;
    int rc = admin_journal(call->admin, update, admin_audit_record(call), call->deadline_ns);
    if (rc == -SKEIN_EAGAIN)
        admin_fail(call, 409, "refused",
                   "the cluster has %u tokens, grants, users and settings; remove some",
                   REGISTRY_RECORD_COUNT_MAX);
    else if (rc < 0)
        admin_fail_with(call, rc, "");
    else /* a follower hears the outcome before it has applied the entry itself */
        (void)!root_access_sync(call->admin->root, call->deadline_ns);
    return rc == 0;
}

void
admin_start_handlers(struct admin_call *call)
{
    struct replica_status status;
    replica_status(call->admin->root->replica, &status);
    if (!call->admin->insight.service.machine)
        admin_fail(call, 409, "refused", "this cluster runs no service, so it has no handlers");
    else
        (void)store(call, outbox_update_copy(&(struct outbox_update){0}, status.cluster_id, true));
}

bool
admin_record_doubt(struct admin_call *call, enum outbox_doubt_cause cause)
{
    const struct outbox_doubt doubt = {cause, skein_wall_ns() / MS_NS};
    return !sends_messages(call->admin) ||
           store(call, outbox_update_doubt(&(struct outbox_update){0}, doubt));
}

bool
admin_check_origin(struct admin_call *call, const char *origin)
{
    uint8_t own[CLUSTER_ID_BYTES], other[CLUSTER_ID_BYTES];
    struct table *registry;
    if (!call->admin->insight.service.has_handlers)
        return true;
    int rc = root_access_snapshot(call->admin->root, call->deadline_ns, &registry, own);
    if (rc < 0) {
        admin_fail_with(call, rc, "");
        return false;
    }
    bool is_safe = outbox_holds_handlers(registry, own) ||
                   (cluster_id_parse(origin, other) &&
                    (cluster_id_shares_line(own, other) || cluster_id_copies(own, other)));
    registry->ops->close(registry);
    if (!is_safe)
        admin_fail(call, 409, "refused",
                   "the backup is of another cluster, and its messages would run this one's "
                   "handlers; load it into a cluster from skein snapshot restore --without-keys");
    return is_safe;
}

static const char *
describe(enum outbox_doubt_cause cause)
{
    if (cause == OUTBOX_DOUBT_STALE_BACKUP)
        return "the data comes from a stale backup";
    if (cause == OUTBOX_DOUBT_MIXED_LOAD)
        return "a backup was loaded over existing data";
    return "a lost majority was recovered";
}

void
health_judge_restored(struct health *health)
{
    const struct skein_admin *admin = health->admin;
    struct table *registry = root_access_view(admin->root).registry;
    struct replica_status status;
    if (!sends_messages(admin) || !registry || !admin->root->replica)
        return;
    replica_status(admin->root->replica, &status);
    if (admin->insight.service.has_handlers && outbox_holds_handlers(registry, status.cluster_id))
        health_add(health,
                   (struct health_problem){PROBLEM_HANDLERS_HELD, 0,
                                           "if it may act on the outside world, run: skein cluster "
                                           "start-handlers"},
                   "this cluster is a test copy, so its messages to handlers wait");
    const struct outbox_doubt doubt = outbox_get_doubt(registry);
    int64_t age_ms = (int64_t)(skein_wall_ns() / MS_NS - doubt.since_ms);
    if (doubt.cause != OUTBOX_DOUBT_NONE && imaxabs(age_ms) < (int64_t)DAY_MS)
        health_add(health,
                   (struct health_problem){PROBLEM_MESSAGES_IN_DOUBT, 0,
                                           "compare the data that messages change with its source"},
                   "%s, so messages of that time may have been lost or repeated; delivery goes on",
                   describe(doubt.cause));
}
