/* SPDX-License-Identifier: Apache-2.0 */
/* What the verifier has found, as operations, problems and metrics. Every member has its record. */
#include <inttypes.h>

#include "cluster/admin/internal.h"
#include "replica/edition.h"
#include "replica/replica.h"
#include "skein/metrics.h"

/* A replacement stays a notice for this long, because its cause may be the node's hardware. */
#define NOTICE_MS INT64_C(86400000)
#define FIGURE(type, member) type, SKEIN_FIELD(struct verify_gauges, member)

static const struct skein_metric metrics[] = {
    {"skein_cluster_diverged_replicas",
     "Replicas whose data is damaged or differs from their peers', confirmed by a second checksum.",
     FIGURE(SKEIN_GAUGE, finding_count)},
    {"skein_cluster_replaced_replicas_total",
     "Replicas that differed and were given a peer's state.",
     FIGURE(SKEIN_COUNTER, replaced_count)},
    {"skein_cluster_verified_age_seconds",
     "The time since all replicas were last compared; -1 if they never were.",
     FIGURE(SKEIN_GAUGE, age_s)},
};

static int64_t
age_ms(uint64_t time_ms)
{
    return imaxabs((int64_t)(skein_wall_ns() / MS_NS - time_ms));
}

static const char *
kind_of(const struct skein_admin *admin, uint32_t group)
{
    return group < admin->group_count ? "Raft group" : "partition";
}

const char *
verify_describe(const struct skein_admin *admin, const struct verify_finding *finding,
                char out[160])
{
    const char *kind = kind_of(admin, finding->group);
    if (finding->fault == VERIFY_NO_MAJORITY)
        snprintf(out, 160, "the replicas of %s %u differ, and no majority agrees", kind,
                 finding->group);
    else
        snprintf(
            out, 160, "the replica of %s %u on node %u %s", kind, finding->group, finding->node,
            finding->fault == VERIFY_DAMAGED ? "has a damaged value" : "differs from the majority");
    return out;
}

/* ---- operations ---- */

static json_t *
time_or_null(uint64_t time_ms)
{
    return admin_json_count(time_ms ? (int64_t)time_ms : -1);
}

static json_t *
describe_finding(const struct skein_admin *admin, const struct verify_finding *finding)
{
    char text[160];
    return json_pack("{s:I,s:o,s:s}", "group", (json_int_t)finding->group, "node",
                     admin_json_count(finding->node ? finding->node : -1), "message",
                     verify_describe(admin, finding, text));
}

static void
reply_with_record(struct admin_call *call, uint64_t request)
{
    const struct skein_admin *admin = call->admin;
    struct verify_record record;
    json_t *findings = json_array(), *skipped = json_null();
    verify_record_read(admin, &record);
    for (uint32_t i = 0; i < record.finding_count; i++)
        json_array_append_new(findings, describe_finding(admin, &record.findings[i]));
    if (record.skipped_count)
        skipped = admin_json_format("%s %u on node %u", kind_of(admin, record.first_skipped.group),
                                    record.first_skipped.group, record.first_skipped.node);
    admin_reply(call, json_pack("{s:I,s:I,s:b,s:I,s:I,s:I,s:o,s:o,s:o,s:o}", "requested",
                                (json_int_t)request, "begun", (json_int_t)record.request, "running",
                                record.is_running, "groups", (json_int_t)record.group_count,
                                "differed", (json_int_t)record.found_count, "skipped",
                                (json_int_t)record.skipped_count, "first_skipped", skipped,
                                "ended_ms", time_or_null(record.ended_ms), "complete_ms",
                                time_or_null(record.complete_ms), "findings", findings));
}

static bool
catch_up(struct admin_call *call)
{
    const struct skein_admin *admin = call->admin;
    if (admin_is_witness(admin)) {
        admin_fail(call, 503, "witness",
                   "this node is a witness, which has no data to compare; ask another node");
        return false;
    }
    if (!admin->verification) {
        admin_fail(call, 409, "refused",
                   "this service cannot compute digests; it needs a node of skein/node.h, and "
                   "`digest` in its skein_machine_extras");
        return false;
    }
    int rc = control_catch_up(admin->replica, call->deadline_ns);
    if (rc == 0 && !control_registry(admin->replica))
        rc = -SKEIN_EBUSY;
    if (rc < 0)
        admin_fail_with(call, rc, "");
    return rc == 0;
}

void
admin_get_verification(struct admin_call *call)
{
    if (catch_up(call))
        reply_with_record(call, verify_last_request(call->admin));
}

void
admin_verify(struct admin_call *call)
{
    struct replica *root = call->admin->replica;
    struct verify_record record;
    uint8_t value[8];
    if (!catch_up(call))
        return;
    verify_record_read(call->admin, &record);
    uint64_t request = verify_last_request(call->admin);
    request = (request > record.request ? request : record.request) + 1;
    wire_store(value, request, sizeof value);
    const struct registry_update update = {
        REGISTRY_PUT, bytes_borrow(VERIFY_REQUEST_NAME, strlen(VERIFY_REQUEST_NAME)),
        bytes_borrow(value, sizeof value)};
    int rc = control_update(root, &update, call->deadline_ns);
    if (rc == 0)
        rc = control_catch_up(root, call->deadline_ns);
    if (rc == -SKEIN_EFORMAT || (rc == 0 && replica_edition(root).log < REPLICA_EDITION_DIGESTS))
        admin_fail(call, 409, "refused",
                   "a member is down or runs an older version; replicas can be compared once all "
                   "members have run this version together");
    else if (rc == -SKEIN_EAGAIN)
        admin_fail(call, 409, "refused",
                   "the cluster has %u tokens, grants, users and settings; remove some",
                   REGISTRY_RECORD_COUNT_MAX);
    else if (rc < 0)
        admin_fail_with(call, rc, "");
    else
        reply_with_record(call, request);
}

/* ---- problems and metrics ---- */

void
health_judge_digests(struct health *health)
{
    struct verify_record record;
    char text[160];
    verify_record_read(health->admin, &record);
    for (uint32_t i = 0; i < record.finding_count; i++) {
        const struct verify_finding *finding = &record.findings[i];
        struct health_problem problem = {PROBLEM_DIVERGED, finding->node};
        if (finding->node)
            problem.fix =
                "the replica gets a peer's state once all nodes run one version and skein cluster "
                "can-stop allows its node to stop; check that node's memory and disk";
        else
            problem.fix = "start every node that is down; if there is still no majority that "
                          "agrees, empty the data directory of the node that you distrust";
        health_add(health, problem, "%s", verify_describe(health->admin, finding, text));
    }
    const struct verify_finding *last = &record.last_ordered;
    if (record.replaced_ms && age_ms(record.replaced_ms) < NOTICE_MS)
        health_add(health,
                   (struct health_problem){PROBLEM_REPLACED, last->node,
                                           "check that node's memory and disk"},
                   "the replica of %s %u on node %u was wrong, and has been given a peer's state",
                   kind_of(health->admin, last->group), last->group, last->node);
}

void
verify_gauges_tick(struct skein_admin *admin)
{
    struct verify_gauges *gauges = &admin->verify_gauges;
    struct verify_record record;
    if (!admin->verification)
        return;
    if (!gauges->is_exported) {
        *gauges = (struct verify_gauges){.age_s = -1, .is_exported = true};
        (void)!skein_metrics_add(skein_shard_metrics(), gauges, metrics, BASE_COUNT_OF(metrics),
                                 NULL, 0);
    }
    if (!control_registry(admin->replica)) /* a snapshot is being loaded */
        return;
    verify_record_read(admin, &record);
    gauges->age_s = record.complete_ms ? age_ms(record.complete_ms) / 1000 : -1;
    gauges->finding_count = record.finding_count;
    gauges->replaced_count = record.replaced_count;
}
