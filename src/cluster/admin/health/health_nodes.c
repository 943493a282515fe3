/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the problems of nodes, from each node's own report and from differences between reports. */
#include <inttypes.h>
#include <stdlib.h>

#include "cluster/admin/internal.h"
#include "cluster/admin/relays.h"
#include "cluster/admin/crashes.h"
#include "replica/replica.h"

#define LAG_ENTRIES_MAX 5000
#define DISK_FREE_PERCENT_MIN 5
#define DISK_FREE_BYTES_PLENTY (INT64_C(10) << 30)
#define MEMORY_PERCENT_MAX 90
#define SYNC_US_MAX 500000
/* A clock that differs from the median by more than this is a problem. Log time tolerates the same
 * skew (docs/design/replication.md). */
#define CLOCK_SKEW_MS_MAX 2000
/* The other nodes need this long to reconnect to a restarted node and to report the connection. */
#define REDIAL_SECONDS 3

static struct health_problem
problem_of(const struct health_node *node, enum health_kind kind, const char *fix)
{
    return (struct health_problem){kind, node->number, fix};
}

/* ---- one node ---- */

int64_t
health_lag(const struct health *health, uint32_t node)
{
    int64_t total = -1;
    char name[12];
    snprintf(name, sizeof(name), "%u", node);
    for (uint32_t i = 0; i < health->members.count; i++) {
        int64_t lag = admin_integer_or(admin_figure(health->nodes[i].report, FIGURE_LAG), name, -1);
        if (lag >= 0)
            total = (total < 0 ? 0 : total) + lag;
    }
    return total;
}

static const char *
fix_for_silent_member(const struct health *health, uint32_t number)
{
    const struct replica_member *member = member_list_find(&health->members, number);
    if (member && member->roles == RAFT_LEARNER)
        return "start it; if it is lost, run skein cluster remove";
    /* With discovery, do not advise "replace", because the nodes have no configured numbers or keys
     * with which an operator could name the replacement. */
    if (admin_has_discovery(health->admin))
        return "start it; if it is lost, start a spare and run skein cluster remove";
    return "start it; if it is lost, run skein cluster replace";
}

/* A silent data node is a problem even if it has no replicas, because its space is unavailable and
 * clients may be sent to it. */
static void
judge_silent_data_node(struct health *health, const struct health_node *node)
{
    const struct partition_node_summary *listed =
        partition_map_status_node(&health->map, node->number);
    struct health_problem problem =
        problem_of(node, PROBLEM_NODE_DOWN, "start it; if it is lost, run skein cluster drain");
    const char *what = "does not answer";
    char tried[ADMIN_TRIED_BYTES];
    if (listed->replica_count) {
        what = "has replicas and does not answer";
    } else if (strcmp(listed->state, "attached") == 0) {
        what = "is attached, but has not started";
        problem.fix = "start it, or run skein cluster detach";
        problem.is_mild = true;
    } else if (strcmp(listed->state, "active") != 0) {
        return;
    }
    health_add(health, problem, "node %u %s%s", node->number, what,
               admin_explain_attempts(health->admin, node->number, tried));
}

static void
judge_presence(struct health *health, const struct health_node *node)
{
    uint32_t number = node->number;
    struct progress_figures task;
    char figures[PROGRESS_TEXT_BYTES], tried[ADMIN_TRIED_BYTES];
    if (replica_peer_loading(health->admin->replica, number, &task)) {
        health_add(health, problem_of(node, PROBLEM_LOADING, "wait for it"),
                   "node %u is loading its data: %s", number,
                   progress_format(task.done_bytes, task.total_bytes, task.left_s, figures));
    } else if (node->is_reachable) {
        int64_t lag = health_lag(health, number);
        if (lag > LAG_ENTRIES_MAX)
            health_add(
                health,
                problem_of(node, PROBLEM_BEHIND, "if this persists, check its disk and network"),
                "node %u is %" PRId64 " entries behind", number, lag);
    } else if (node->is_member) {
        health_add(health,
                   problem_of(node, PROBLEM_NODE_DOWN, fix_for_silent_member(health, number)),
                   "node %u has not answered for %" PRIu64 " s%s", number,
                   control_silence_ns(health->admin->replica, number) / SECOND_NS,
                   admin_explain_attempts(health->admin, number, tried));
    } else {
        judge_silent_data_node(health, node);
    }
}

static void
judge_own_words(struct health *health, const struct health_node *node)
{
    const json_t *troubles = admin_figure(node->report, FIGURE_TROUBLES);
    const json_t *conflicts = admin_figure(node->report, FIGURE_SETTING_CONFLICTS);
    if (report_number(node->report, FIGURE_DISK_STALL_SECONDS))
        health_add(health,
                   problem_of(node, PROBLEM_DISK_HUNG, "repair the disk, or replace the node"),
                   "node %u: its disk has completed no write for %" PRId64 " s", node->number,
                   report_number(node->report, FIGURE_DISK_STALL_SECONDS));
    int64_t declines_s = report_number(node->report, FIGURE_UNRELIABLE_SECONDS);
    if (declines_s > 0) {
        struct health_problem problem =
            problem_of(node, PROBLEM_UNRELIABLE,
                       "check its machine for swapping, CPU limits and lost packets");
        problem.is_mild = !report_has(node->report, FIGURE_IS_UNRELIABLE);
        health_add(health, problem,
                   "node %u has repeatedly stopped answering, and declines to lead for %" PRId64
                   " s",
                   node->number, declines_s);
    }
    for (size_t i = 0; i < json_array_size(troubles); i++)
        if (json_is_string(admin_json_at(troubles, i)))
            health_add(health, problem_of(node, PROBLEM_NODE_CHECK, NULL), "node %u: %s",
                       node->number, json_string_value(admin_json_at(troubles, i)));
    for (size_t i = 0; i < json_array_size(conflicts); i++) {
        const json_t *conflict = admin_json_at(conflicts, i);
        struct health_problem problem =
            problem_of(node, PROBLEM_SETTING, admin_text(conflict, "fix"));
        problem.is_mild = !admin_is_true(conflict, "warning");
        health_add(health, problem, "node %u: %s", node->number, admin_text(conflict, "message"));
    }
}

/*
 * These problems are only notices, because their fix is a rolling upgrade, which waits for "ok"
 * after each node.
 */
static void
judge_service(struct health *health, const struct health_node *node)
{
    const json_t *list = admin_figure(node->report, FIGURE_SERVICE_PROBLEMS);
    for (size_t i = 0; i < json_array_size(list); i++) {
        const json_t *one = admin_json_at(list, i);
        struct health_problem problem = {health_kind_of(admin_text(one, "code")), node->number,
                                         admin_text(one, "fix")};
        problem.is_mild = problem.kind == PROBLEM_NODE_CHECK; /* a code of a later release */
        health_add(health, problem, "node %u: %s", node->number, admin_text(one, "message"));
    }
}

static void
judge_resources(struct health *health, const struct health_node *node)
{
    const struct node_report *report = node->report;
    const json_t *risk = admin_figure(report, FIGURE_STORAGE_RISK);
    /* Storage that is not durable is only a notice, because it may be deliberate for a cache or a
     * test cluster. */
    if (risk)
        health_add(
            health,
            (struct health_problem){PROBLEM_NOT_DURABLE, node->number, admin_text(risk, "fix")},
            "node %u: %s", node->number, admin_text(risk, "message"));
    int64_t free_bytes = report_number(report, FIGURE_DISK_FREE_BYTES);
    if (free_bytes < report_number(report, FIGURE_DISK_TOTAL_BYTES) / 100 * DISK_FREE_PERCENT_MIN &&
        free_bytes < DISK_FREE_BYTES_PLENTY)
        health_add(
            health, problem_of(node, PROBLEM_DISK_SPACE, "free some space, or enlarge the disk"),
            "node %u has only %" PRId64 " MiB of disk space left", node->number, free_bytes >> 20);
    const json_t *fragmented = admin_figure(report, FIGURE_FRAGMENTED);
    if (fragmented)
        health_add(health,
                   problem_of(node, PROBLEM_MEMORY_FRAGMENTED,
                              "look for a backup that does not finish and for clients with large "
                              "buffers; otherwise restart the node"),
                   "node %u keeps %" PRId64 " MiB resident for %" PRId64 " MiB of data",
                   node->number, admin_integer(fragmented, "resident_mib"),
                   admin_integer(fragmented, "used_mib"));
    int64_t wasted_mib = report_number(report, FIGURE_WASTED_MIB);
    if (wasted_mib > 0)
        health_add(health,
                   problem_of(node, PROBLEM_DISK_WASTED,
                              "new data reuses those pages; to get the space back, if skein "
                              "cluster can-stop allows, stop the node, empty its data directory "
                              "and start it; a single node needs a backup and a restore"),
                   "node %u wastes %" PRId64 " MiB on free pages in LMDB files that cannot shrink",
                   node->number, wasted_mib);
    int64_t missing_mib = report_number(report, FIGURE_SNAPSHOT_MISSING_MIB);
    if (missing_mib > 0)
        health_add(
            health,
            problem_of(node, PROBLEM_SNAPSHOT_SPACE,
                       "enlarge its disk; or, if skein cluster can-stop allows, stop it, empty "
                       "its data directory and start it"),
            "node %u cannot catch up: its disk lacks %" PRId64 " MiB for a snapshot", node->number,
            missing_mib);
    int64_t limit_mib = report_number(report, FIGURE_REACHED_LIMIT_MIB);
    if (limit_mib > 0)
        health_add(health, problem_of(node, PROBLEM_MEMORY, "delete data, or raise the limit"),
                   "node %u is near its memory limit of %" PRId64
                   " MiB, so backups and large requests may fail",
                   node->number, limit_mib);
    else if (report_number(report, FIGURE_MEMORY_BYTES) >
             report_number_or(report, FIGURE_MEMORY_TOTAL_BYTES, INT64_MAX) / 100 *
                 MEMORY_PERCENT_MAX)
        health_add(health, problem_of(node, PROBLEM_MEMORY, "delete data, or add memory"),
                   "node %u uses over %d %% of its machine's memory", node->number,
                   MEMORY_PERCENT_MAX);
}

/* The node at index @place of a report's @list, or NULL if it is down. A node that is down is
 * already listed as a problem. */
static struct health_node *
reachable_at(struct health *health, const json_t *list, size_t place)
{
    struct health_node *node =
        health_node(health, (uint32_t)json_integer_value(admin_json_at(list, place)));
    return node && node->is_reachable ? node : NULL;
}

static void
judge_connections(struct health *health, const struct health_node *node)
{
    const json_t *silent = admin_figure(node->report, FIGURE_SILENT);
    const json_t *undialable = admin_figure(node->report, FIGURE_UNDIALABLE);
    for (size_t i = 0; i < json_array_size(silent); i++) {
        const struct health_node *other = reachable_at(health, silent, i);
        if (other && node->number != health->admin->node)
            health_add(health,
                       problem_of(node, PROBLEM_LINK_DOWN, "check the network between them"),
                       "node %u does not hear node %u", node->number, other->number);
    }
    for (size_t i = 0; i < json_array_size(undialable); i++) {
        struct health_node *other = reachable_at(health, undialable, i);
        if (!other || other->is_undialable ||
            report_number_or(other->report, FIGURE_UPTIME_SECONDS, REDIAL_SECONDS) < REDIAL_SECONDS)
            continue;
        struct health_problem problem = problem_of(
            other, PROBLEM_UNDIALABLE,
            "let every node reach its peer address over TCP: check firewalls and --peer-listen");
        other->is_undialable = true;
        health_add(health, problem, "node %u runs, but node %u cannot connect to it", other->number,
                   node->number);
    }
}

/* ---- differences between nodes ---- */

/* A disk is reported only if it is very slow, or much slower than those of half of the other nodes.
 * If all disks are somewhat slow, that is simply the cluster's hardware. */
static void
judge_syncs(struct health *health, const struct health_node *node)
{
    int64_t own_us = report_number(node->report, FIGURE_SYNC_US);
    uint32_t known_count = 0, faster_count = 0;
    if (!report_has(node->report, FIGURE_SYNC_IS_SLOW))
        return;
    for (uint32_t i = 0; i < health->node_count; i++) {
        int64_t other_us = report_number(health->nodes[i].report, FIGURE_SYNC_US);
        known_count += other_us > 0 && &health->nodes[i] != node;
        faster_count += sync_is_much_faster((uint64_t)other_us, (uint64_t)own_us);
    }
    if (own_us >= SYNC_US_MAX || (faster_count > 0 && 2 * faster_count >= known_count))
        health_add(health,
                   problem_of(node, PROBLEM_DISK_SLOW,
                              "check the volume's limits and its other users, or replace the disk"),
                   "node %u has a slow disk: a sync takes %" PRId64 " ms", node->number,
                   own_us / 1000);
}

struct clock {
    const struct health_node *node;
    int64_t ahead_ms; /* relative to this node's clock */
};

static int
compare_clocks(const void *left, const void *right)
{
    const struct clock *a = left, *b = right;
    if (a->ahead_ms != b->ahead_ms)
        return a->ahead_ms < b->ahead_ms ? -1 : 1;
    return a->node->number < b->node->number ? -1 : 1;
}

/* Reports nodes whose clocks are wrong. Each clock is compared with the median of all clocks,
 * because this node's own clock may be the wrong one. */
static void
judge_clocks(struct health *health)
{
    struct clock clocks[BASE_COUNT_OF(health->nodes)];
    size_t count = 0;
    for (uint32_t i = 0; i < health->node_count; i++) {
        const struct health_node *node = &health->nodes[i];
        int64_t wall_ms = report_number(node->report, FIGURE_WALL_MS);
        if (wall_ms > 0 && wall_ms <= ADMIN_INTEGER_MAX)
            clocks[count++] =
                (struct clock){node, reports_clock_ahead_ms(health->admin->reports, node->number)};
    }
    if (count == 0)
        return;
    qsort(clocks, count, sizeof(*clocks), compare_clocks);
    health->figures.clock_skew_ms = clocks[count - 1].ahead_ms - clocks[0].ahead_ms;
    for (size_t i = 0; i < count; i++) {
        int64_t ahead_ms = clocks[i].ahead_ms - clocks[count / 2].ahead_ms;
        if (llabs(ahead_ms) > CLOCK_SKEW_MS_MAX)
            health_add(health,
                       problem_of(clocks[i].node, PROBLEM_CLOCK_SKEW,
                                  "synchronize the clocks, as with NTP"),
                       "the clock of node %u is %lld s %s the others", clocks[i].node->number,
                       (llabs(ahead_ms) + 500) / 1000, ahead_ms > 0 ? "ahead of" : "behind");
    }
}

/* Mixed versions are only a notice, because a rolling upgrade waits for "ok" after each node. */
static void
judge_versions(struct health *health)
{
    json_t *seen = json_object();
    char list[256] = "";
    for (uint32_t i = 0; i < health->node_count; i++) {
        const struct health_node *node = &health->nodes[i];
        const char *version = report_text(node->report, FIGURE_VERSION);
        if (!version[0] || json_object_get(seen, version))
            continue;
        size_t at = strlen(list);
        snprintf(list + at, sizeof(list) - at, "%snode %u has %.32s", at ? ", " : "", node->number,
                 version);
        json_object_set_new(seen, version, json_true());
    }
    health->figures.version_count = (uint32_t)json_object_size(seen);
    if (json_object_size(seen) > 1)
        health_add(health, (struct health_problem){PROBLEM_MIXED_VERSIONS, 0, "finish the upgrade"},
                   "the nodes run different versions: %s", list);
    json_decref(seen);
}

static const json_t *
uniform_value(const struct health_node *node, size_t option)
{
    return json_array_get(admin_figure(node->report, FIGURE_UNIFORM), option);
}

static void
judge_uniform_options(struct health *health)
{
    const struct health_node *self = health_node(health, health->admin->node);
    bool has_leases = false;
    for (uint32_t i = 0; i < health->node_count; i++)
        has_leases |= json_integer_value(uniform_value(&health->nodes[i], 0)) != 0;
    for (size_t option = has_leases ? 0 : ADMIN_UNIFORM_LEASE_COUNT;
         self && option < ADMIN_UNIFORM_COUNT && uniform_value(self, option); option++) {
        /* Leases are unsafe with unequal timeouts, so all nodes are compared. The other options
         * take effect on the leader, so only members are compared. */
        bool is_for_leases = option < ADMIN_UNIFORM_LEASE_COUNT;
        for (uint32_t i = 0; i < (is_for_leases ? health->node_count : health->members.count);
             i++) {
            const json_t *value = uniform_value(&health->nodes[i], option);
            if (!value || json_equal(value, uniform_value(self, option)))
                continue;
            health_add(health,
                       (struct health_problem){PROBLEM_SETTING, 0, "give every node the same value",
                                               .is_mild = !is_for_leases},
                       "nodes %u and %u differ in --%s", self->number, health->nodes[i].number,
                       admin_uniform_options[option]);
            break;
        }
    }
}

void
health_judge_nodes(struct health *health)
{
    for (uint32_t i = 0; i < health->node_count; i++) {
        judge_presence(health, &health->nodes[i]);
        health_judge_crashes(health, &health->nodes[i]);
        judge_own_words(health, &health->nodes[i]);
        judge_service(health, &health->nodes[i]);
        judge_connections(health, &health->nodes[i]);
        judge_resources(health, &health->nodes[i]);
        judge_syncs(health, &health->nodes[i]);
    }
    judge_clocks(health);
    judge_versions(health);
    judge_uniform_options(health);
}
