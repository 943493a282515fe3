/* SPDX-License-Identifier: Apache-2.0 */
/* Gathering the evidence, listing problems, and exporting the result as metrics. */
#include <stdarg.h>

#include "cluster/admin/internal.h"
#include "cluster/admin/relays.h"
#include "cluster/admin/restored.h"
#include "replica/replica.h"
#include "skein/metrics.h"
#include "skein/version.h"

#define GAUGES_AGE_NS_MIN (2 * SECOND_NS)
#define GAUGES_AGE_NS_MAX (60 * SECOND_NS)
/* The gauges are kept current for this long after a read, which is longer than any usual interval
 * between scrapes. */
#define GAUGES_WANTED_NS (330 * SECOND_NS)
#define SCRAPE_WAIT_NS (250 * MS_NS)
#define FIGURE(member) SKEIN_GAUGE, SKEIN_FIELD(struct health_figures, member)

static const struct skein_metric metrics[] = {
    {"skein_cluster_health", "The cluster's health: 0 ok, 1 degraded, 2 unavailable.",
     FIGURE(worst)},
    {"skein_cluster_problems", "The number of health problems, including notices.",
     FIGURE(problem_count)},
    {"skein_cluster_failures_tolerated",
     "The number of further node failures that the cluster survives, whichever nodes fail.",
     FIGURE(tolerated_count)},
    {"skein_cluster_missing_copies", "Voting replicas that are missing or not current.",
     FIGURE(missing_count)},
    {"skein_cluster_unavailable_groups", "Raft groups and partitions that take no writes.",
     FIGURE(unavailable_count)},
    {"skein_cluster_clock_skew_seconds",
     "The largest difference between two nodes' clocks, including the delay of their reports.",
     FIGURE(clock_skew_ms), .decimals = 3},
    {"skein_cluster_versions", "The number of different versions that the nodes run.",
     FIGURE(version_count)},
};

/* ---- problems ---- */

static const struct {
    const char *code;
    enum health_severity severity;
} kinds[] = {
#define ROW(kind, code, severity, ...) {code, HEALTH_##severity},
#include "cluster/admin/health/problem_rows.h"
#undef ROW
};

enum health_kind
health_kind_of(const char *code)
{
    for (size_t i = 0; i < BASE_COUNT_OF(kinds); i++)
        if (strcmp(kinds[i].code, code) == 0)
            return (enum health_kind)i;
    return PROBLEM_NODE_CHECK;
}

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
    enum health_severity severity = kinds[problem.kind].severity;
    if (problem.is_mild && severity > HEALTH_NOTICE)
        severity--;
    size_t place = json_array_size(health->problems);
    if (severity == HEALTH_CRITICAL)
        place = 0;
    else if (severity == HEALTH_WARNING)
        place -= health->notice_count;
    int rc = json_array_insert_new(
        health->problems, place,
        json_pack("{s:s,s:o,s:o,s:s,s:s?}", "severity", names[severity], "node",
                  admin_json_count(problem.node ? (int64_t)problem.node : -1), "message",
                  admin_json_format("%s", message), "code", kinds[problem.kind].code, "fix",
                  problem.fix));
    if (rc == 0 && severity == HEALTH_NOTICE)
        health->notice_count++;
    health->figures.problem_count++;
    if (severity > health->figures.worst)
        health->figures.worst = severity;
    if (node && severity > HEALTH_NOTICE)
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
        bool is_loading = replica_peer_loading(root, number, NULL);
        add_node(health, number, true, !is_loading && detector_hears(root, number));
        health->nodes[i].is_loading = is_loading;
    }
    for (uint32_t i = 0; i < health->map.node_count; i++) {
        const struct partition_node_summary *node = &health->map.nodes[i];
        if (!node->is_member && strcmp(node->state, "removed") != 0)
            add_node(health, node->node, false, node->is_up);
    }
}

/*
 * Without a valid verdict, the metrics are removed, because zeros or old figures would suggest that
 * the cluster is healthy.
 */
static void
export_figures(struct health_gauges *gauges, bool are_valid)
{
    if (are_valid && !gauges->is_exported)
        (void)!skein_metrics_add(skein_shard_metrics(), &gauges->figures, metrics,
                                 BASE_COUNT_OF(metrics), NULL, 0);
    if (!are_valid && gauges->is_exported)
        skein_metrics_remove(skein_shard_metrics(), &gauges->figures);
    gauges->is_exported = are_valid;
}

/* Gathers the evidence, and finds all problems except those of Raft groups and zones. If @map_flags
 * is 0, it asks no other node, and does not suspend. */
static struct health *
open_with_nodes(struct skein_admin *admin, unsigned map_flags)
{
    struct health *health = mem_zalloc(sizeof(*health));
    skein_assert(admin->replica);
    health->admin = admin;
    health->problems = json_array();
    health->unavailable = json_array();
    health->short_groups = json_array();
    partition_map_status(admin->partitions, map_flags, &health->map);
    list_nodes(health);
    health_judge_nodes(health);
    health_judge_backup(health);
    health_judge_restored(health);
    health_judge_history(health);
    health_judge_shipping(health);
    health_judge_digests(health);
    health_judge_discovery(health);
    health_judge_relays(health);
    health_judge_joining(health);
    health_judge_access(health);
    return health;
}

struct health *
health_open(struct skein_admin *admin)
{
    struct health *health = open_with_nodes(admin, PARTITION_ASK_LEADERS | PARTITION_ASK_REPLICAS);
    struct health_gauges *gauges = &admin->gauges;
    health_judge_groups(health);
    health_judge_zones(health);
    if (skein_cancelled()) /* the evidence is incomplete */
        return health;
    export_figures(gauges, !health->is_partial);
    if (gauges->figures.worst != health->figures.worst ||
        gauges->figures.missing_count != health->figures.missing_count)
        gauges->changed_ns = skein_now_ns();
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
    json_decref(health->short_groups);
    mem_free(health);
}

/* ---- metrics ---- */

static uint64_t
mix(uint64_t digest, uint64_t value)
{
    return (digest ^ value) * UINT64_C(0x100000001b3); /* as in FNV-1a */
}

/*
 * Returns a hash of the evidence that this node has without asking others: the map, the root's
 * state and the nodes' reports.
 */
static uint64_t
digest_evidence(struct skein_admin *admin)
{
    struct health *health = open_with_nodes(admin, 0);
    uint64_t digest = mix(mix(1, health->map.epoch), health->figures.problem_count);
    digest = mix(digest, reservations_read(admin->replica).count);
    for (uint32_t i = 0; i < admin->group_count; i++)
        digest = mix(digest, control_figures(replica_group(admin->replica, i)).leader);
    for (uint32_t i = 0; i < health->members.count; i++)
        digest = mix(digest, member_list_at(&health->members, i)->roles);
    for (uint32_t i = 0; i < health->node_count; i++)
        digest = mix(mix(digest, health->nodes[i].is_reachable), health->nodes[i].has_warning);
    health_close(health);
    return digest;
}

/*
 * Whether the gauges must be recomputed. The longer the cluster had been unchanged when they were
 * computed, the longer they stay valid, within the GAUGES_AGE limits.
 */
static bool
is_outdated(const struct health_gauges *gauges)
{
    uint64_t age_ns = skein_now_ns() - gauges->judged_ns;
    if (gauges->judged_ns == 0 || age_ns > GAUGES_AGE_NS_MAX)
        return true;
    return age_ns > GAUGES_AGE_NS_MIN && gauges->changed_ns + age_ns > gauges->judged_ns;
}

/* Reads the metric skein_version, which is always 1. Every scrape and exporter reads that metric,
 * so this also records that the health gauges are wanted and must be kept current. */
static int64_t
note_reader(const void *object)
{
    const struct health_gauges *gauges = object;
    gauges->admin->gauges.wanted_until_ns = skein_deadline_in(GAUGES_WANTED_NS);
    return 1;
}

int64_t
health_copy_lag_seconds(const void *gauges)
{
    const struct partition_copies *copies = &((const struct health_gauges *)gauges)->copies;
    if (!copies->exist)
        return 0;
    if (copies->proven_ns == 0)
        return -1;
    return (int64_t)((skein_now_ns() - copies->proven_ns) / SECOND_NS) + 1;
}

void
health_gauges_init(struct skein_admin *admin)
{
    static const struct skein_metric build = {"skein_version",
                                              "Always 1; the label has the version.", SKEIN_GAUGE,
                                              .merge = SKEIN_MERGE_MAX, .read = note_reader};
    static const struct skein_metric lag = {
        "skein_copy_lag_seconds",
        "An upper bound on how far this node's non-voting replicas lag; -1 if unknown.",
        SKEIN_GAUGE, .read = health_copy_lag_seconds};
    admin->gauges.admin = admin;
    if (admin->partitions)
        (void)!skein_metrics_add(skein_shard_metrics(), &admin->gauges, &lag, 1, NULL, 0);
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

static void
refresh(struct skein_admin *admin)
{
    struct health_gauges *gauges = &admin->gauges;
    if (!admin->replica || admin->closing || gauges->is_refreshing)
        return;
    uint64_t digest = digest_evidence(admin);
    if (digest != gauges->evidence_digest)
        gauges->changed_ns = skein_now_ns();
    gauges->evidence_digest = digest;
    if (is_outdated(gauges))
        gauges->is_refreshing =
            skein_spawn(&admin->scope, "admin-health", refresh_main, admin, SKEIN_STACK_LARGE) == 0;
}

void
health_gauges_tick(struct skein_admin *admin)
{
    struct health_gauges *gauges = &admin->gauges;
    health_backup_tick(admin);
    health_shipping_tick(admin);
    verify_gauges_tick(admin);
    if (skein_now_ns() < gauges->wanted_until_ns) {
        refresh(admin);
        return;
    }
    /* Changes are not tracked while nobody reads the gauges, so assume that there was a change. */
    gauges->changed_ns = skein_now_ns();
    if (is_outdated(gauges))
        export_figures(gauges, false);
}

void
admin_refresh_health(struct skein_admin *admin)
{
    if (skein_now_ns() < admin->gauges.wanted_until_ns)
        return; /* the fiber in watch.c keeps the gauges up to date */
    refresh(admin);
    if (!admin->gauges.is_refreshing)
        return;
    admin->command_count++;
    (void)!skein_wait(&admin->gauges.refreshed, skein_deadline_in(SCRAPE_WAIT_NS));
    admin->command_count--;
    if (admin->closing)
        skein_wake_all(&admin->audit.changed);
}
