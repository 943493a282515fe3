/* SPDX-License-Identifier: Apache-2.0 */
/* The cluster at a glance: this node's view, joined with the reports of the others. */
#include <inttypes.h>
#include <stdio.h>

#include "cluster/admin/internal.h"
#include "cluster/partition/operator.h"
#include "replica/membership/member_change.h"

#define LAG_ENTRIES_MAX 5000
#define DISK_FREE_PERCENT_MIN 5
#define DISK_FREE_BYTES_PLENTY (INT64_C(10) << 30)
#define MEMORY_PERCENT_MAX 90

struct view {
    struct skein_admin *admin;
    struct member_list members;
    json_t *problems;
    bool critical;
};

static const char *
role_name(uint8_t roles)
{
    if (roles & RAFT_WITNESS)
        return "witness";
    if (roles & RAFT_LEARNER)
        return "learner";
    if (!(roles & RAFT_OUTGOING))
        return roles ? "voter" : "none";
    return roles & RAFT_VOTER ? "voter" : roles & RAFT_LEARNER_NEXT ? "learner-next" : "outgoing";
}

json_t *
admin_describe_member(const struct admin_subject *subject, const struct replica_member *member)
{
    char key[SKEIN_PUBLIC_KEY_TEXT_BYTES];
    int led = 0;
    for (uint32_t i = 0; i < subject->group_count; i++)
        led += control_figures(admin_subject_group(subject, i)).leader == member->node;
    return json_pack(
        "{s:i,s:s,s:o,s:s?,s:i}", "node", (int)member->node, "role", role_name(member->roles),
        "address", admin_json_format("%s", member->place), "key",
        replica_key_is_set(&member->key) ? skein_public_key_format(&member->key, key) : NULL,
        "groups_led", led);
}

static bool
is_reachable(const struct view *view, uint32_t node)
{
    return control_silence_ns(view->admin->replica, node) <= DETECTOR_SILENT_NS;
}

/* Critical problems come first. @node 0: the whole cluster. */
static void
add_problem(struct view *view, bool critical, uint32_t node, json_t *message)
{
    view->critical |= critical;
    json_array_insert_new(view->problems, critical ? 0 : json_array_size(view->problems),
                          json_pack("{s:s,s:o,s:o}", "severity", critical ? "critical" : "warning",
                                    "node", admin_json_count(node ? (int64_t)node : -1), "message",
                                    message));
}

static int64_t
lag_of(const struct view *view, uint32_t node)
{
    int64_t total = -1;
    char name[12];
    snprintf(name, sizeof(name), "%u", node);
    for (uint32_t i = 0; i < view->members.count; i++) {
        const uint32_t leader = member_list_at(&view->members, i)->node;
        const json_t *report = admin_report_of(view->admin, leader, true);
        int64_t lag = admin_integer_or(json_object_get(report, "lag"), name, -1);
        if (lag >= 0)
            total = (total < 0 ? 0 : total) + lag;
    }
    return total;
}

static void
judge_report(struct view *view, uint32_t node, const json_t *report)
{
    const json_t *troubles = json_object_get(report, "troubles");
    const json_t *silent = json_object_get(report, "silent");
    for (size_t i = 0; i < json_array_size(troubles); i++)
        if (json_is_string(admin_json_at(troubles, i)))
            add_problem(view, false, node,
                        admin_json_format("node %u: %s", node,
                                          json_string_value(json_array_get(troubles, i))));
    for (size_t i = 0; i < json_array_size(silent); i++) {
        uint32_t other = (uint32_t)json_integer_value(json_array_get(silent, i));
        if (node != view->admin->node && is_reachable(view, other))
            add_problem(view, false, node,
                        admin_json_format("node %u does not hear node %u", node, other));
    }
    int64_t free_bytes = admin_integer(report, "disk_free_bytes");
    if (free_bytes < admin_integer(report, "disk_total_bytes") / 100 * DISK_FREE_PERCENT_MIN &&
        free_bytes < DISK_FREE_BYTES_PLENTY)
        add_problem(view, false, node,
                    admin_json_format("node %u has only %" PRId64 " MiB of disk space left", node,
                                      free_bytes >> 20));
    if (admin_integer(report, "memory_bytes") >
        admin_integer_or(report, "memory_total_bytes", INT64_MAX) / 100 * MEMORY_PERCENT_MAX)
        add_problem(view, false, node,
                    admin_json_format("node %u uses over %d %% of its machine's memory", node,
                                      MEMORY_PERCENT_MAX));
}

/* Adds what @node says about itself. @report is its current one, or NULL. */
static void
add_reported(struct view *view, json_t *described, uint32_t node, const json_t *report)
{
    static const char *const figures[] = {"requests_per_second",
                                          "p50_us",
                                          "p99_us",
                                          "p999_us",
                                          "keys",
                                          "memory_bytes",
                                          "memory_total_bytes",
                                          "disk_free_bytes",
                                          "disk_total_bytes",
                                          "uptime_seconds",
                                          "transactions",
                                          "transactions_per_second",
                                          "conflicts",
                                          "conflicts_per_second"};
    const json_t *last = admin_report_of(view->admin, node, false);
    const char *url = admin_text(last, "url"), *version = admin_text(last, "version");
    json_t *certificates = json_object_get(last, "certificates");
    json_object_update_new(
        described,
        json_pack("{s:s?,s:s?,s:o}", "url", url[0] ? url : NULL, "version",
                  version[0] ? version : NULL, "certificates",
                  json_is_array(certificates) ? json_incref(certificates) : json_array()));
    for (size_t i = 0; i < BASE_COUNT_OF(figures); i++)
        json_object_set_new(described, figures[i],
                            admin_json_count(admin_integer_or(report, figures[i], -1)));
    judge_report(view, node, report);
}

static json_t *
describe_node(struct view *view, const struct replica_member *member)
{
    struct skein_admin *admin = view->admin;
    uint32_t node = member->node;
    bool reachable = is_reachable(view, node);
    const json_t *report = reachable ? admin_report_of(admin, node, true) : NULL;
    const char *phase = admin_text(report, "phase");
    const struct admin_subject subject = admin_subject_of(admin);
    json_t *described = admin_describe_member(&subject, member);
    int64_t lag = lag_of(view, node);
    const char *state = !reachable                                  ? "unreachable"
                        : admin_integer(described, "groups_led")    ? "leader"
                        : phase[0] && strcmp(phase, "running") != 0 ? phase
                        : member->roles & RAFT_WITNESS              ? "witness"
                        : member->roles & RAFT_LEARNER              ? "learner"
                                                                    : "follower";
    json_object_update_new(
        described, json_pack("{s:s,s:b,s:o,s:o}", "state", state, "reachable", reachable,
                             "lag_entries", admin_json_count(lag), "applied_index",
                             admin_json_count(admin_integer_or(report, "applied_index", -1))));
    if (!reachable)
        add_problem(view, false, node,
                    admin_json_format("node %u has not answered for %" PRIu64 " s", node,
                                      control_silence_ns(admin->replica, node) / ADMIN_SECOND_NS));
    else if (lag > LAG_ENTRIES_MAX)
        add_problem(view, false, node,
                    admin_json_format("node %u is %" PRId64 " entries behind", node, lag));
    add_reported(view, described, node, report);
    return described;
}

static json_t *
describe_partitions(struct view *view)
{
    json_t *partitions = json_array();
    uint32_t count = replica_group_count(view->admin->replica), leaderless = 0;
    for (uint32_t i = 0; i < count; i++) {
        struct control_figures group = control_figures(replica_group(view->admin->replica, i));
        leaderless += group.leader == 0;
        json_array_append_new(partitions,
                              json_pack("{s:i,s:o,s:I,s:I,s:I}", "group", (int)i, "leader",
                                        admin_json_count(group.leader ? (int64_t)group.leader : -1),
                                        "term", (json_int_t)group.term, "commit_index",
                                        (json_int_t)group.commit_index, "applied_index",
                                        (json_int_t)group.applied_index));
    }
    if (leaderless == count)
        add_problem(view, true, 0, json_string("there is no leader, so nothing can be written"));
    else if (leaderless)
        add_problem(view, true, 0,
                    admin_json_format("%u of %u partitions have no leader", leaderless, count));
    return partitions;
}

/* A node's own report says that it has not caught up, but version 0.2.0 sends none from a data
 * node. */
static void
judge_replicas(struct view *view, const struct replica_reports *replica_reports,
               const struct partition_node_summary *node)
{
    uint32_t lagging = 0, quarantined = 0;
    for (size_t i = 0; i < replica_reports->count; i++) {
        const struct replica_report *replica_report = replica_reports_at(replica_reports, i);
        enum replica_report_state state = replica_report->state;
        if (replica_report->node != node->node)
            continue;
        lagging += state == REPLICA_REPORT_EMPTY || state == REPLICA_REPORT_BEHIND;
        quarantined += state == REPLICA_REPORT_QUARANTINED;
    }
    if (lagging && !node->is_member && !admin_report_of(view->admin, node->node, true))
        add_problem(view, false, node->node,
                    admin_json_format("node %u: %u of its replicas have not caught up", node->node,
                                      lagging));
    if (quarantined)
        add_problem(view, false, node->node,
                    admin_json_format("node %u has quarantined %u of its replicas; delete "
                                      "partitions/*.quarantined there when no key is missed",
                                      node->node, quarantined));
}

/* Suspends. Members that are down are reported with their other figures. **Returns** the data
 * nodes. */
static json_t *
judge_map(struct view *view)
{
    struct partition_map_status survey;
    uint32_t leaderless = 0;
    json_t *data_nodes = json_array();
    struct partition_shard *shard = view->admin->partitions;
    bool has_map = shard && partition_shard_map(shard);
    partition_map_status(shard, has_map ? PARTITION_ASK_LEADERS | PARTITION_ASK_REPLICAS : 0,
                         &survey);
    for (uint32_t i = 0; i < survey.count; i++)
        leaderless += survey.partitions[i].leader == 0;
    if (leaderless)
        add_problem(view, true, 0,
                    admin_json_format("%u of the %u partitions in the map have no leader",
                                      leaderless, survey.count));
    for (uint32_t i = 0; i < survey.node_count; i++) {
        const struct partition_node_summary *node = &survey.nodes[i];
        if (!node->is_member && !node->is_up && node->replica_count)
            add_problem(view, false, node->node,
                        admin_json_format("node %u has replicas and does not answer", node->node));
        judge_replicas(view, &survey.replica_reports, node);
        if (node->is_member || strcmp(node->state, "removed") == 0)
            continue;
        json_t *described =
            json_pack("{s:i,s:b}", "node", (int)node->node, "reachable", node->is_up);
        add_reported(view, described, node->node, admin_report_of(view->admin, node->node, true));
        json_array_append_new(data_nodes, described);
    }
    partition_map_status_deinit(&survey);
    return data_nodes;
}

static void
judge_majority(struct view *view, const struct replica_status *status)
{
    uint32_t voters = 0, up = 0;
    for (uint32_t i = 0; i < view->members.count; i++) {
        const struct replica_member *member = member_list_at(&view->members, i);
        bool votes = !(member->roles & RAFT_LEARNER);
        voters += votes;
        up += votes && is_reachable(view, member->node);
    }
    if (status->waiting_for[0])
        add_problem(view, status->leader_node == 0, status->node,
                    admin_json_format("node %u waits for %s", status->node, status->waiting_for));
    if (up <= voters / 2)
        add_problem(view, true, 0,
                    admin_json_format("node %u reaches only %u of %u voters, and %u are needed",
                                      status->node, up, voters, voters / 2 + 1));
    else if (up < voters && up - 1 <= voters / 2)
        add_problem(view, false, 0, json_string("one more failure would stop the cluster"));
}

/* Percentiles cannot be added up, so the cluster's are those of its slowest node. */
static struct admin_sample
sample_now(struct skein_admin *admin)
{
    struct admin_sample sample = {.time_ms = skein_wall_ns() / ADMIN_MS_NS,
                                  .latency_us = {-1, -1, -1}};
    for (size_t i = 0; i < BASE_COUNT_OF(admin->peers.reports); i++) {
        if (!admin->peers.reports[i].value)
            continue;
        const json_t *report = admin_report_of(admin, admin->peers.reports[i].node, true);
        sample.requests_per_second += admin_integer(report, "requests_per_second");
        for (size_t q = 0; q < BASE_COUNT_OF(sample.latency_us); q++) {
            int64_t latency_us = admin_integer_or(report, admin_latency_names[q], -1);
            if (latency_us > sample.latency_us[q])
                sample.latency_us[q] = latency_us;
        }
    }
    return sample;
}

static json_t *
with_sample(json_t *object, const struct admin_sample *sample)
{
    json_object_set_new(object, "requests_per_second", json_integer(sample->requests_per_second));
    for (size_t q = 0; q < BASE_COUNT_OF(sample->latency_us); q++)
        json_object_set_new(object, admin_latency_names[q],
                            admin_json_count(sample->latency_us[q]));
    return object;
}

void
admin_get_cluster(struct admin_call *call)
{
    struct skein_admin *admin = call->admin;
    struct view view = {.admin = admin, .problems = json_array()};
    struct admin_sample sample = sample_now(admin);
    struct replica_status status;
    json_t *nodes = json_array();
    char id[33];
    json_t *data_nodes = judge_map(&view);
    replica_status(admin->replica, &status);
    for (size_t i = 0; i < sizeof(status.cluster_id); i++)
        snprintf(id + 2 * i, 3, "%02x", status.cluster_id[i]);
    member_list_read(admin->replica, &view.members);
    for (uint32_t i = 0; i < view.members.count; i++)
        json_array_append_new(nodes, describe_node(&view, member_list_at(&view.members, i)));
    json_t *partitions = describe_partitions(&view);
    judge_majority(&view, &status);
    const char *health = view.critical                    ? "unavailable"
                         : json_array_size(view.problems) ? "degraded"
                                                          : "ok";
    json_t *cluster = with_sample(
        json_pack("{s:o,s:s,s:i,s:s,s:s,s:o,s:o,s:I,s:I,s:I}", "name",
                  admin_json_format("%s", control_cluster_name(admin->replica)), "id", id, "node",
                  (int)admin->node, "phase", replica_phase_name(status.phase), "health", health,
                  "problems", view.problems, "leader",
                  admin_json_count(status.leader_node ? (int64_t)status.leader_node : -1), "term",
                  (json_int_t)status.raft.hard_state.term, "commit_index",
                  (json_int_t)status.raft.hard_state.commit, "applied_index",
                  (json_int_t)status.raft.applied),
        &sample);
    json_object_set_new(cluster, "members", nodes);
    json_object_set_new(cluster, "data_nodes", data_nodes);
    json_object_set_new(cluster, "partitions", partitions);
    json_object_set_new(cluster, "standbys", admin_describe_standbys(admin));
    json_object_set_new(cluster, "is_store", json_boolean(admin->insight.store));
    admin_reply(call, cluster);
}

void
admin_history_add(struct skein_admin *admin)
{
    admin->history.samples[admin->history.count++ % ADMIN_HISTORY_COUNT] = sample_now(admin);
}

void
admin_get_history(struct admin_call *call)
{
    const struct admin_history *history = &call->admin->history;
    json_t *samples = json_array();
    uint64_t first =
        history->count > ADMIN_HISTORY_COUNT ? history->count - ADMIN_HISTORY_COUNT : 0;
    for (uint64_t i = first; i < history->count; i++) {
        const struct admin_sample *sample = &history->samples[i % ADMIN_HISTORY_COUNT];
        json_array_append_new(
            samples,
            with_sample(json_pack("{s:I}", "time_ms", (json_int_t)sample->time_ms), sample));
    }
    admin_reply(call, json_pack("{s:o}", "samples", samples));
}
