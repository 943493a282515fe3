/* SPDX-License-Identifier: Apache-2.0 */
/* Gathering the evidence, listing problems, and exporting the result as metrics. */
#include <stdarg.h>

#include "cluster/admin/internal.h"
#include "skein/metrics.h"
#include "skein/version.h"

#define GAUGES_AGE_NS_MAX (2 * ADMIN_SECOND_NS)
#define FIGURE(member) SKEIN_GAUGE, SKEIN_FIELD(struct health_gauges, figures.member)

static const struct skein_metric metrics[] = {
    {"skein_cluster_health", "The verdict: 0 ok, 1 degraded, 2 unavailable.", FIGURE(worst)},
    {"skein_cluster_problems", "Problems in the verdict, including notices.",
     FIGURE(problem_count)},
    {"skein_cluster_failures_tolerated", "How many more nodes can fail, whichever they are.",
     FIGURE(tolerated_count)},
    {"skein_cluster_missing_copies", "Voting replicas that are missing or not current.",
     FIGURE(missing_count)},
    {"skein_cluster_unavailable_groups", "Raft groups and partitions that take no writes.",
     FIGURE(unavailable_count)},
    {"skein_cluster_clock_skew_seconds", "The largest difference between two nodes' clocks.",
     FIGURE(clock_skew_ms), .decimals = 3},
    {"skein_cluster_versions", "The number of different versions that the nodes run.",
     FIGURE(version_count)},
};

/* ---- problems ---- */

struct health_node *
health_node(struct health *health, uint32_t number)
{
    for (uint32_t i = 0; i < health->node_count; i++)
        if (health->nodes[i].number == number)
            return &health->nodes[i];
    return NULL;
}

void
health_add(struct health *health, struct health_problem problem, const char *format, ...)
{
    static const char *const names[] = {"notice", "warning", "critical"};
    struct health_node *node = health_node(health, problem.node);
    char message[1024];
    va_list args;
    va_start(args, format);
    vsnprintf(message, sizeof(message), format, args);
    va_end(args);
    size_t place = problem.severity == HEALTH_CRITICAL ? 0 : json_array_size(health->problems);
    while (problem.severity == HEALTH_WARNING && place > 0 &&
           strcmp(admin_text(admin_json_at(health->problems, place - 1), "severity"),
                  names[HEALTH_NOTICE]) == 0)
        place--;
    json_array_insert_new(
        health->problems, place,
        json_pack("{s:s,s:o,s:o,s:s,s:s?}", "severity", names[problem.severity], "node",
                  admin_json_count(problem.node ? (int64_t)problem.node : -1), "message",
                  admin_json_format("%s", message), "code", problem.code, "fix", problem.fix));
    health->figures.problem_count++;
    if (problem.severity > health->figures.worst)
        health->figures.worst = problem.severity;
    if (node && problem.severity > HEALTH_NOTICE)
        node->has_warning = true;
}

const char *
health_verdict(const struct health *health)
{
    static const char *const names[] = {"ok", "degraded", "unavailable"};
    return names[health->figures.worst];
}

/* ---- judging ---- */

static void
add_node(struct health *health, uint32_t number, bool is_member, bool is_reachable)
{
    skein_assert(health->node_count < BASE_COUNT_OF(health->nodes));
    health->nodes[health->node_count++] = (struct health_node){
        number, is_member, is_reachable,
        .report = is_reachable ? admin_report_of(health->admin, number, true) : NULL};
}

static void
list_nodes(struct health *health)
{
    const struct replica *root = health->admin->replica;
    member_list_read(root, &health->members);
    for (uint32_t i = 0; i < health->members.count; i++) {
        uint32_t number = member_list_at(&health->members, i)->node;
        add_node(health, number, true, control_silence_ns(root, number) <= DETECTOR_SILENT_NS);
    }
    for (uint32_t i = 0; i < health->map.node_count; i++) {
        const struct partition_node_summary *node = &health->map.nodes[i];
        if (!node->is_member && strcmp(node->state, "removed") != 0)
            add_node(health, node->node, false, node->is_up);
    }
}

struct health *
health_open(struct skein_admin *admin)
{
    struct health *health = mem_zalloc(sizeof(*health));
    struct health_gauges *gauges = &admin->gauges;
    skein_assert(admin->replica);
    health->admin = admin;
    health->problems = json_array();
    health->unavailable = json_array();
    partition_map_status(admin->partitions, PARTITION_ASK_LEADERS | PARTITION_ASK_REPLICAS,
                         &health->map);
    list_nodes(health);
    health_judge_nodes(health);
    health_judge_groups(health);
    if (skein_cancelled()) /* the evidence is incomplete */
        return health;
    /* Until now the series were absent, because zeros would say that all is well. */
    if (gauges->judged_ns == 0)
        (void)!skein_metrics_add(skein_shard_metrics(), gauges, metrics, BASE_COUNT_OF(metrics),
                                 NULL, 0);
    gauges->figures = health->figures;
    gauges->judged_ns = skein_now_ns();
    return health;
}

void
health_close(struct health *health)
{
    partition_map_status_deinit(&health->map);
    json_decref(health->problems);
    json_decref(health->unavailable);
    mem_free(health);
}

/* ---- metrics ---- */

static bool
is_outdated(const struct health_gauges *gauges)
{
    return gauges->judged_ns == 0 || skein_now_ns() - gauges->judged_ns > GAUGES_AGE_NS_MAX;
}

/* An exporter reads the metrics without admin_refresh_health. Its next export gets new figures. */
static int64_t
note_reader(const void *object)
{
    const struct health_gauges *gauges = object;
    gauges->admin->gauges.is_wanted = is_outdated(gauges);
    return 1;
}

void
health_gauges_init(struct skein_admin *admin)
{
    static const struct skein_metric build = {"skein_version",
                                              "Always 1; the label has the version.", SKEIN_GAUGE,
                                              .merge = SKEIN_MERGE_MAX, .read = note_reader};
    admin->gauges.admin = admin;
    (void)!skein_metrics_add(skein_shard_metrics(), &admin->gauges, &build, 1,
                             &(struct skein_label){"version", skein_version()}, 1);
}

static void
refresh_main(void *arg)
{
    struct skein_admin *admin = arg;
    health_close(health_open(admin));
    admin->gauges.is_refreshing = false;
    skein_wake_all(&admin->gauges.refreshed);
}

void
health_gauges_refresh(struct skein_admin *admin)
{
    struct health_gauges *gauges = &admin->gauges;
    gauges->is_wanted = false;
    if (admin->replica && !admin->closing && !gauges->is_refreshing && is_outdated(gauges))
        gauges->is_refreshing =
            skein_spawn(&admin->scope, "admin-health", refresh_main, admin, SKEIN_STACK_LARGE) == 0;
}

void
admin_refresh_health(struct skein_admin *admin)
{
    health_gauges_refresh(admin);
    if (!admin->gauges.is_refreshing)
        return;
    admin->command_count++;
    (void)!skein_wait(&admin->gauges.refreshed, skein_deadline_in(GAUGES_AGE_NS_MAX));
    admin->command_count--;
    if (admin->closing)
        skein_wake_all(&admin->audit.changed);
}
