/* SPDX-License-Identifier: Apache-2.0 */
/* Describes the whole cluster, from this node's view and the other nodes' reports. */
#include <stdio.h>

#include "cluster/admin/internal.h"
#include "cluster/admin/relays.h"
#include "replica/replica.h"
#include "replica/status.h"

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

static json_t *
describe_figure(const struct node_report *report, enum figure figure)
{
    switch (figure_rows[figure].type) {
    case FIGURE_TYPE_NUMBER:
        return admin_json_count(report_number_or(report, figure, -1));
    case FIGURE_TYPE_FLAG:
        return report ? json_boolean(report_has(report, figure)) : json_null();
    case FIGURE_TYPE_TEXT:
        return report_has(report, figure) ? json_string(report_text(report, figure)) : json_null();
    case FIGURE_TYPE_JSON:
        break;
    }
    json_t *list = admin_figure(report, figure);
    return json_is_array(list) ? json_incref(list) : json_array();
}

/* Adds the figures that @node reports about itself (peer/figure_rows.h). */
static void
add_reported(const struct skein_admin *admin, json_t *described, const struct health_node *node)
{
    const struct node_report *last = admin_report_of(admin, node->number, false);
    for (enum figure figure = 0; figure < FIGURE_COUNT; figure++) {
        const struct figure_row *row = &figure_rows[figure];
        if (row->display == FIGURE_DISPLAY_SHOWN)
            json_object_set_new(described, row->name, describe_figure(node->report, figure));
        else if (row->display == FIGURE_DISPLAY_KEPT)
            json_object_set_new(described, row->name, describe_figure(last, figure));
    }
}

/* The state of a node that does not answer, or NULL. */
static const char *
absence_of(const struct health_node *node)
{
    if (!node->is_reachable)
        return node->is_loading ? "loading" : "unreachable";
    return node->is_unanswering ? "unknown" : NULL;
}

static const char *
state_of(const struct health_node *node, const struct replica_member *member, bool leads)
{
    const char *phase = report_text(node->report, FIGURE_PHASE);
    if (absence_of(node))
        return absence_of(node);
    if (leads)
        return "leader";
    if (phase[0] && strcmp(phase, "running") != 0)
        return phase;
    if (member->roles & RAFT_WITNESS)
        return "witness";
    return member->roles & RAFT_LEARNER ? "learner" : "follower";
}

/* With partitions, it is the sum over the node's replicas, as in list-partitions. The leaders'
 * reports cover only the root's Raft groups. */
static int64_t
lag_of(const struct health *health, uint32_t node)
{
    const struct replica_reports *all = &health->map.replica_reports;
    int64_t total = -1;
    if (health->map.count == 0)
        return health_lag(health, node);
    for (size_t i = 0; i < all->count; i++) {
        const struct replica_report *replica = replica_reports_at(all, i);
        if (replica->node == node && replica_report_is_listed(replica) && replica->lag_entries >= 0)
            total = (total < 0 ? 0 : total) + replica->lag_entries;
    }
    return total;
}

static json_t *
describe_members(const struct health *health)
{
    const struct admin_subject subject = admin_subject_of(health->admin);
    json_t *list = json_array();
    for (uint32_t i = 0; i < health->members.count; i++) {
        const struct replica_member *member = member_list_at(&health->members, i);
        const struct health_node *node = &health->nodes[i];
        json_t *described = admin_describe_member(&subject, member);
        json_object_update_new(
            described,
            json_pack("{s:s,s:b,s:o,s:o}", "state",
                      state_of(node, member, admin_integer(described, "groups_led") > 0),
                      "reachable", node->is_reachable, "lag_entries",
                      admin_json_count(lag_of(health, node->number)), "applied_index",
                      admin_json_count(report_number_or(node->report, FIGURE_APPLIED_INDEX, -1))));
        add_reported(health->admin, described, node);
        json_array_append_new(list, described);
    }
    return list;
}

static json_t *
describe_data_nodes(const struct health *health)
{
    json_t *list = json_array();
    for (uint32_t i = health->members.count; i < health->node_count; i++) {
        const struct health_node *node = &health->nodes[i];
        json_t *described =
            json_pack("{s:i,s:b}", "node", (int)node->number, "reachable", node->is_reachable);
        add_reported(health->admin, described, node);
        json_object_set_new(described, "state",
                            json_string(absence_of(node) ? absence_of(node) : "data"));
        json_array_append_new(list, described);
    }
    return list;
}

static json_t *
describe_groups(const struct skein_admin *admin)
{
    json_t *list = json_array();
    for (uint32_t i = 0; i < admin->group_count; i++) {
        struct control_figures group = control_figures(replica_group(admin->replica, i));
        json_array_append_new(
            list, json_pack("{s:i,s:o,s:I,s:I,s:I}", "group", (int)i, "leader",
                            admin_json_count(group.leader ? (int64_t)group.leader : -1), "term",
                            (json_int_t)group.term, "commit_index", (json_int_t)group.commit_index,
                            "applied_index", (json_int_t)group.applied_index));
    }
    return list;
}

/* The cluster's percentiles are those of its slowest node, because percentiles cannot be summed. */
static struct admin_sample
sample_now(struct skein_admin *admin)
{
    struct admin_sample sample = {.time_ms = skein_wall_ns() / MS_NS, .latency_us = {-1, -1, -1}};
    for (uint32_t node = 0; (node = reports_next_node(admin->reports, node));) {
        const struct node_report *report = admin_report_of(admin, node, true);
        sample.requests_per_second += report_number(report, FIGURE_REQUESTS_PER_SECOND);
        for (size_t q = 0; q < BASE_COUNT_OF(sample.latency_us); q++) {
            int64_t latency_us = report_number_or(report, admin_latency_figures[q], -1);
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
        json_object_set_new(object, figure_rows[admin_latency_figures[q]].name,
                            admin_json_count(sample->latency_us[q]));
    return object;
}

const char *
admin_cluster_id(const struct skein_admin *admin, char out_id[ADMIN_CLUSTER_ID_BYTES])
{
    struct replica_status status;
    replica_status(admin->replica, &status);
    for (size_t i = 0; i < sizeof(status.cluster_id); i++)
        snprintf(out_id + 2 * i, 3, "%02x", status.cluster_id[i]);
    return out_id;
}

void
admin_get_cluster(struct admin_call *call)
{
    struct skein_admin *admin = call->admin;
    struct health *health = health_open(admin);
    struct admin_sample sample = sample_now(admin);
    struct replica_status status;
    char id[ADMIN_CLUSTER_ID_BYTES];
    replica_status(admin->replica, &status);
    admin_cluster_id(admin, id);
    json_t *cluster = with_sample(
        json_pack("{s:o,s:s,s:i,s:s,s:s,s:o,s:o,s:I,s:I,s:I}", "name",
                  admin_json_format("%s", control_cluster_name(admin->replica)), "id", id, "node",
                  (int)admin->node, "phase", replica_phase_name(status.phase), "health",
                  health_verdict(health), "problems", json_incref(health->problems), "leader",
                  admin_json_count(status.leader_node ? (int64_t)status.leader_node : -1), "term",
                  (json_int_t)status.raft.hard_state.term, "commit_index",
                  (json_int_t)status.raft.hard_state.commit, "applied_index",
                  (json_int_t)status.raft.applied),
        &sample);
    json_object_set_new(cluster, "members", describe_members(health));
    json_object_set_new(cluster, "data_nodes", describe_data_nodes(health));
    json_object_set_new(cluster, "links", admin_describe_links(health));
    json_object_set_new(cluster, "partitions", describe_groups(admin));
    json_object_set_new(cluster, "standbys", admin_describe_standbys(admin));
    json_object_set_new(cluster, "is_store", json_boolean(admin->insight.store));
    json_object_update_new(
        cluster,
        json_pack("{s:i,s:i,s:O,s:I}", "failures_tolerated", (int)health->figures.tolerated_count,
                  "missing_copies", (int)health->figures.missing_count, "unavailable_groups",
                  health->unavailable, "clock_skew_ms", (json_int_t)health->figures.clock_skew_ms));
    json_object_set_new(cluster, "work", admin_describe_work(health));
    json_object_set_new(cluster, "nodes_without_udp", admin_describe_nodes_without_udp(health));
    json_object_set_new(cluster, "asked_node", json_integer(admin->node));
    json_object_set_new(cluster, "partition_count", json_integer(health->map.count));
    json_object_set(cluster, "short_groups", health->short_groups);
    json_object_set_new(cluster, "is_typed", json_boolean(admin_typed_machine(admin)));
    health_close(health);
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
