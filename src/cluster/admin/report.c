/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Measures the section REPORT_STATUS of this node's report (peer/figure_rows.h), and offers it to
 * the members, so that each of them can show the state of all nodes.
 */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "cluster/admin/internal.h"
#include "cluster/admin/relays.h"
#include "cluster/admin/crashes.h"
#include "cluster/admin/footprint.h"
#include "cluster/admin/places.h"
#include "cluster/admin/resources.h"
#include "cluster/admin/health/health.h"
#include "core/io/space.h"
#include "core/io/work.h"
#include "core/process/headroom.h"
#include "disk/account.h"
#include "obs/log.h"
#include "obs/metric.h"
#include "replica/api/adapter.h"
#include "replica/apply/shortfall.h"
#include "replica/membership/member_change.h"
#include "replica/peer/claim.h"
#include "peer/liveness/peer_table.h"
#include "peer/node.h"
#include "replica/peer/sickness.h"
#include "replica/replica.h"
#include "replica/status.h"
#include "skein/call.h"
#include "skein/file.h"
#include "skein/metrics.h"
#include "skein/version.h"
#include "core/stand_in.h"
#include "table/compactor.h"

/* The number of latency buckets. There are four for each power of two, from about 1 us to about 69
 * s. */
#define LIMIT_COUNT 105
#define RESOURCES_NS (2 * SECOND_NS)
#define REPLACED_NS (5 * SECOND_NS)
#define SIMULATED_BYTES (64 << 20)
#define MEASURE_NS (200 * MS_NS)

const enum figure admin_latency_figures[3] = {FIGURE_P50_US, FIGURE_P99_US, FIGURE_P999_US};

static _Thread_local const struct admin_resources *fixed_resources;

struct admin_meter {
    uint64_t opened_ns, read_ns, request_count;
    uint64_t latency_count, below[LIMIT_COUNT];
    uint64_t resources_ns, next_walk_ns;
    struct admin_resources resources;
    struct footprint footprint;
    bool is_fragmented;
    bool has_judged_storage;
    const struct storage_risk *storage_risk;
    int64_t replaced_bytes;
    uint64_t replaced_ns; /* when replaced_bytes is measured next */
    struct skein_scope measuring;
    struct skein_waitq measured;
};

struct admin_meter *
admin_meter_open(void)
{
    struct admin_meter *meter = mem_zalloc(sizeof(*meter));
    meter->opened_ns = skein_now_ns();
    meter->resources = (struct admin_resources){NULL, -1, -1, -1, -1};
    skein_scope_init(&meter->measuring);
    skein_waitq_init(&meter->measured);
    return meter;
}

void
admin_meter_close(struct admin_meter *meter)
{
    skein_scope_join(&meter->measuring);
    mem_free(meter);
}

static uint64_t
limit_ns(size_t i)
{
    skein_assert(i < LIMIT_COUNT);
    return (uint64_t)(4 + i % 4) << (8 + i / 4);
}

static int64_t
quantile_us(const uint64_t below[LIMIT_COUNT], uint64_t count, double quantile)
{
    double rank = quantile * (double)count;
    size_t i = 0;
    while (i + 1 < LIMIT_COUNT && (double)below[i] < rank)
        i++;
    double low_ns = i ? (double)limit_ns(i - 1) : 0, before = i ? (double)below[i - 1] : 0;
    double share = (double)below[i] > rank ? (rank - before) / ((double)below[i] - before) : 1;
    return (int64_t)((low_ns + share * ((double)limit_ns(i) - low_ns)) / 1000 + 0.5);
}

/* Adds the latency percentiles since the last report. The histograms are cumulative, so the
 * previous reading is subtracted. */
static void
add_latencies(struct node_report *report, struct admin_meter *meter,
              const struct skein_admin_usage *usage)
{
    const double quantiles[] = {0.5, 0.99, 0.999};
    uint64_t count = 0, recent[LIMIT_COUNT];
    for (size_t h = 0; h < SKEIN_ADMIN_LATENCY_COUNT; h++)
        count += usage->latencies[h] ? skein_histogram_count(usage->latencies[h]) : 0;
    if (count == meter->latency_count)
        return;
    uint64_t limits[LIMIT_COUNT], below[LIMIT_COUNT] = {0};
    for (size_t i = 0; i < LIMIT_COUNT; i++)
        limits[i] = limit_ns(i);
    for (size_t h = 0; h < SKEIN_ADMIN_LATENCY_COUNT; h++)
        if (usage->latencies[h])
            histogram_add_below(usage->latencies[h], limits, LIMIT_COUNT, below);
    for (size_t i = 0; i < LIMIT_COUNT; i++) {
        recent[i] = below[i] > meter->below[i] ? below[i] - meter->below[i] : 0;
        meter->below[i] = below[i];
    }
    for (size_t q = 0; q < BASE_COUNT_OF(quantiles) && count > meter->latency_count; q++)
        report_put_number(report, admin_latency_figures[q],
                          quantile_us(recent, count - meter->latency_count, quantiles[q]));
    meter->latency_count = count;
}

static void
add_usage(struct node_report *report, struct skein_admin *admin, struct admin_meter *meter)
{
    struct skein_admin_usage usage = {.key_count = -1};
    uint64_t now_ns = skein_now_ns();
    double rate = 0;
    for (uint32_t i = 0; i < admin->group_count; i++)
        usage.request_count += control_figures(replica_group(admin->replica, i)).request_count;
    if (admin->options.usage)
        admin->options.usage(admin->options.arg, &usage);
    if (meter->read_ns && now_ns > meter->read_ns && usage.request_count > meter->request_count)
        rate = (double)(usage.request_count - meter->request_count) * 1e9 /
               (double)(now_ns - meter->read_ns);
    meter->read_ns = now_ns;
    meter->request_count = usage.request_count;
    report_put_number(report, FIGURE_REQUESTS_PER_SECOND, (int64_t)(rate + 0.5));
    report_put_number(report, FIGURE_KEYS, usage.key_count);
    if (usage.warning)
        admin_append_figure(report, FIGURE_TROUBLES, admin_json_format("%s", usage.warning));
    add_latencies(report, meter, &usage);
}

void
admin_use_resources(const struct admin_resources *fixed)
{
    fixed_resources = fixed;
}

/* This runs on a helper thread, because it reads a file. */
static int64_t
measure_resources(void *arg)
{
    struct admin_resources *resources = arg;
    if (fixed_resources) { /* in a simulation, this runs on the shard's thread */
        *resources = *fixed_resources;
        return 0;
    }
    /*
     * Measure nothing in a simulation, because real figures would make its messages differ between
     * runs.
     */
    if (stand_in_has_main())
        return 0;
    int64_t page_bytes = sysconf(_SC_PAGESIZE);
    char line[128];
    FILE *statm = fopen("/proc/self/statm", "re");
    if (statm && fgets(line, sizeof(line), statm)) {
        char *shared;
        resources->memory_bytes = strtoll(line + strcspn(line, " "), &shared, 10) * page_bytes;
        resources->anonymous_bytes =
            (uint64_t)(resources->memory_bytes - strtoll(shared, NULL, 10) * page_bytes);
    }
    if (stand_in) /* in a simulation, use constants, because these figures vary between runs */
        resources->anonymous_bytes = (uint64_t)(resources->memory_bytes = SIMULATED_BYTES);
    resources->table_bytes = table_memory().used_bytes;
    resources->gap_bytes = table_memory().free_bytes;
    if (statm)
        fclose(statm);
    resources->memory_total_bytes = sysconf(_SC_PHYS_PAGES) * page_bytes;
    return 0;
}

struct storage_question {
    const char *data_dir;
    const struct storage_risk *risk;
};

static int64_t
find_storage_risk(void *arg)
{
    struct storage_question *question = arg;
    question->risk = storage_risk_find(question->data_dir);
    return 0;
}

/*
 * The storage is not checked in a simulation, because a simulated directory is unrelated to the
 * real directory of the same name.
 */
static void
judge_storage_once(struct admin_meter *meter)
{
    struct storage_question question = {meter->resources.data_dir};
    if (meter->has_judged_storage || skein_shard_backend()->ops->virtual_time)
        return;
    meter->has_judged_storage = work_own(find_storage_risk, &question) == 0;
    meter->storage_risk = question.risk;
    if (question.risk)
        obs_log(OBS_WARN, "serve", "storage is not durable", "why=\"%s\" fix=\"%s\"",
                question.risk->message, question.risk->fix);
}

static int64_t
trim_heap(void *arg)
{
    struct admin_meter *meter = arg;
    footprint_trim(&meter->footprint, &meter->resources);
    return 0;
}

static int64_t
measure_replaced(void *resources)
{
    return (int64_t)replaced_bytes(((const struct admin_resources *)resources)->data_dir);
}

/* Measures the files that a restore or a recovery has set aside. It stops permanently once none are
 * left, because new ones appear only while the node is stopped. */
static void
update_replaced(struct admin_meter *meter)
{
    if (skein_shard_backend()->ops->virtual_time || skein_now_ns() < meter->replaced_ns)
        return;
    meter->replaced_bytes = work_own(measure_replaced, &meter->resources);
    meter->replaced_ns = meter->replaced_bytes == 0 ? SKEIN_NEVER : skein_deadline_in(REPLACED_NS);
}

static void
measure_main(void *arg)
{
    struct admin_meter *meter = arg;
    struct admin_resources resources = meter->resources;
    (void)!work_own(measure_resources, &resources);
    /* Ask the file system directly, because a replica of skein/replica.h has a management API but
     * no resource account. */
    struct backend_space space;
    if (!fixed_resources && file_space(resources.data_dir, &space) == 0 && space.total_bytes > 0) {
        resources.disk_free_bytes = (int64_t)space.free_bytes;
        resources.disk_total_bytes = (int64_t)space.total_bytes;
    }
    meter->resources = resources;
    judge_storage_once(meter);
    meter->is_fragmented = footprint_stays_high(&meter->footprint, &resources, skein_now_ns());
    update_replaced(meter);
    skein_wake_all(&meter->measured);
    if (!skein_shard_backend()->ops->virtual_time)
        (void)!work_own(trim_heap, meter);
}

/* Measures in another fiber and waits only briefly, because a hung disk must not hold up the report
 * that announces it. */
static void
update_resources(const struct skein_admin *admin, struct admin_meter *meter)
{
    if (skein_now_ns() < meter->resources_ns || meter->measuring.live_count > 0)
        return;
    meter->resources_ns = skein_deadline_in(RESOURCES_NS);
    meter->resources.data_dir = admin->data_dir;
    if (skein_spawn(&meter->measuring, "admin-measure", measure_main, meter, SKEIN_STACK_SMALL) ==
        0)
        (void)!skein_wait(&meter->measured, skein_deadline_in(MEASURE_NS));
}

/* Returns how many committed entries each member lacks, summed over the Raft groups that this node
 * leads. */
static json_t *
lag_of_followers(struct skein_admin *admin)
{
    json_t *lag = json_object();
    for (uint32_t g = 0; g < admin->group_count; g++) {
        struct replica *group = replica_group(admin->replica, g);
        struct member_list members;
        uint64_t commit = control_figures(group).commit_index;
        if (!replica_leads(group))
            continue;
        member_list_read(group, &members);
        for (uint32_t i = 0; i < members.count; i++) {
            const struct replica_member *member = member_list_at(&members, i);
            char node[12];
            uint64_t match = member->node == admin->node ? commit : member->match;
            snprintf(node, sizeof(node), "%u", member->node);
            /* A new leader does not know a follower's progress until the follower has answered. */
            if (match > 0 || member->answers)
                json_object_set_new(lag, node,
                                    json_integer(admin_integer(lag, node) +
                                                 (int64_t)(commit > match ? commit - match : 0)));
        }
    }
    return lag;
}

static json_t *
silent_members(struct skein_admin *admin)
{
    struct member_list members;
    json_t *silent = json_array();
    member_list_read(admin->replica, &members);
    for (uint32_t i = 0; i < members.count; i++) {
        const uint32_t node = member_list_at(&members, i)->node;
        if (!detector_hears(admin->replica, node))
            json_array_append_new(silent, json_integer(node));
    }
    return silent;
}

static void
add_connections(struct node_report *report, struct skein_admin *admin)
{
    struct node_list nodes;
    admin_nodes(admin, &nodes);
    for (uint32_t i = 0; i < nodes.count; i++)
        if (partition_cannot_dial(admin->partitions, node_list_at(&nodes, i)))
            admin_append_figure(report, FIGURE_UNDIALABLE, json_integer(node_list_at(&nodes, i)));
    report_put_flag(report, FIGURE_PARTITIONED, partition_shard_map(admin->partitions) != NULL);
    report_put_text(report, FIGURE_ZONE, partition_shard_options(admin->partitions)->self.zone);
}

/* Adds this node's own problems to its report. The lack of a leader is left out, because it is a
 * problem of the whole cluster. */
static void
add_troubles(struct node_report *report, struct skein_admin *admin, struct admin_meter *meter)
{
    json_t *checks = json_array(), *texts = json_array();
    admin_health_cheaply(admin, &meter->next_walk_ns, checks);
    const struct partition_disk_state disk = admin_disk_state(admin);
    json_int_t stall_seconds = (json_int_t)(disk.stall_ns / SECOND_NS);
    for (size_t i = 0; i < json_array_size(checks); i++) {
        const json_t *check = admin_json_at(checks, i);
        const char *name = admin_text(check, "name");
        if (admin_is_true(check, "ok") || strcmp(name, "leader") == 0)
            continue;
        report_put_flag(report, FIGURE_UNREADY, true);
        if (strcmp(name, "disk") == 0 && stall_seconds > 0)
            report_put_number(report, FIGURE_DISK_STALL_SECONDS, stall_seconds);
        else
            json_array_append(texts, json_object_get(check, "detail"));
    }
    json_decref(checks);
    uint32_t foreign_cluster = admin->replica ? replica_foreign_cluster_node(admin->replica) : 0;
    if (foreign_cluster)
        json_array_append_new(
            texts, admin_json_format(
                       "it receives messages from node %u of another cluster with the same name",
                       foreign_cluster));
    if (disk.checkpoint_failure < 0)
        json_array_append_new(texts, admin_json_format("checkpoints fail, so the log grows: %s",
                                                       skein_error_text(disk.checkpoint_failure)));
    if (disk.is_damaged)
        json_array_append_new(
            texts, json_string("a table has a damaged value, and waits for a peer's data"));
    admin_judge_credentials(admin, texts);
    admin_put_figure(report, FIGURE_TROUBLES, texts);
    uint64_t missing_bytes = admin->replica ? replica_snapshot_shortfall(admin->replica) : 0;
    if (missing_bytes > 0)
        report_put_number(report, FIGURE_SNAPSHOT_MISSING_MIB, (int64_t)(missing_bytes >> 20) + 1);
}

static void
add_service_problems(struct node_report *report, const struct adapter *machine)
{
    struct adapter_problem problems[ADAPTER_PROBLEM_COUNT_MAX];
    size_t count = machine ? adapter_problems(machine, problems) : 0;
    if (count == 0)
        return;
    json_t *list = json_array();
    for (size_t i = 0; i < count; i++)
        json_array_append_new(list, json_pack("{s:s,s:s,s:s}", "code", problems[i].code, "message",
                                              problems[i].message, "fix", problems[i].fix));
    admin_put_figure(report, FIGURE_SERVICE_PROBLEMS, list);
}

static void
add_sync_speed(struct node_report *report, const struct skein_admin *admin)
{
    const struct sync_speed speed = admin_disk_state(admin).sync;
    if (speed.median_us)
        report_put_number(report, FIGURE_SYNC_US, speed.median_us);
    report_put_flag(report, FIGURE_SYNC_IS_SLOW, speed.is_slow);
}

static void
add_unreliability(struct node_report *report, const struct skein_admin *admin)
{
    const struct peer_table *table = admin->peer_node->table;
    uint64_t until_ns = peer_table_declines_until_ns(table), now_ns = skein_now_ns();
    report_put_flag(report, FIGURE_IS_UNRELIABLE, peer_table_has_just_declined(table));
    if (now_ns < until_ns)
        report_put_number(report, FIGURE_UNRELIABLE_SECONDS,
                          (int64_t)((until_ns - now_ns) / SECOND_NS) + 1);
}

static void
add_waste(struct node_report *report, const struct skein_admin *admin)
{
    const struct account *account =
        admin->partitions ? partition_shard_options(admin->partitions)->replica.account : NULL;
    uint64_t bytes = account_disk(account).items[ACCOUNT_WASTED];
    if (bytes > 0)
        report_put_number(report, FIGURE_WASTED_MIB, (int64_t)(bytes >> 20));
}

static void
add_memory_limit(struct node_report *report)
{
    uint64_t limit_bytes = fixed_resources ? 0 : headroom_limits().limit_bytes;
    if (limit_bytes && headroom_available(MEMORY_FOR_SNAPSHOT) <= 0)
        report_put_number(report, FIGURE_REACHED_LIMIT_MIB, (int64_t)(limit_bytes >> 20));
}

static void
add_resources(struct node_report *report, const struct skein_admin *admin,
              const struct admin_meter *meter)
{
    const struct admin_resources *resources = &meter->resources;
    report_put_number(report, FIGURE_MEMORY_BYTES, resources->memory_bytes);
    report_put_number(report, FIGURE_MEMORY_TOTAL_BYTES, resources->memory_total_bytes);
    report_put_number(report, FIGURE_DISK_FREE_BYTES, resources->disk_free_bytes);
    report_put_number(report, FIGURE_DISK_TOTAL_BYTES, resources->disk_total_bytes);
    add_sync_speed(report, admin);
    add_memory_limit(report);
    add_waste(report, admin);
    if (meter->is_fragmented)
        admin_put_figure(report, FIGURE_FRAGMENTED,
                         json_pack("{s:I,s:I}", "resident_mib",
                                   (json_int_t)(resources->anonymous_bytes >> 20), "used_mib",
                                   (json_int_t)(resources->table_bytes >> 20)));
    if (meter->replaced_bytes > 0)
        report_put_number(report, FIGURE_REPLACED_BYTES, meter->replaced_bytes);
    if (meter->storage_risk)
        admin_put_figure(report, FIGURE_STORAGE_RISK,
                         json_pack("{s:s,s:s}", "message", meter->storage_risk->message, "fix",
                                   meter->storage_risk->fix));
}

/* A new figure is measured here, or in one of the functions that this calls. */
static void
measure(struct skein_admin *admin, struct admin_meter *meter, struct node_report *report)
{
    struct replica_status status = {.phase = REPLICA_RUNNING};
    update_resources(admin, meter);
    if (admin->replica)
        replica_status(admin->replica, &status);
    report_put_text(report, FIGURE_URL, admin->public_url);
    report_put_text(report, FIGURE_VERSION, skein_version());
    report_put_text(report, FIGURE_FILES, admin->insight.files);
    report_put_text(report, FIGURE_PHASE, replica_phase_name(status.phase));
    report_put_number(report, FIGURE_APPLIED_INDEX, (int64_t)status.raft.applied);
    report_put_number(report, FIGURE_UPTIME_SECONDS,
                      (int64_t)((skein_now_ns() - meter->opened_ns) / SECOND_NS));
    admin_put_figure(report, FIGURE_LAG, lag_of_followers(admin));
    admin_put_figure(report, FIGURE_SILENT, silent_members(admin));
    add_troubles(report, admin, meter);
    add_resources(report, admin, meter);
    add_unreliability(report, admin);
    admin_report_work(admin, report);
    health_report_joining(admin, report);
    if (admin->partitions)
        partition_measure_copies(admin->partitions, &admin->gauges.copies);
    if (admin->gauges.copies.exist)
        report_put_number(report, FIGURE_COPY_LAG_SECONDS, health_copy_lag_seconds(&admin->gauges));
    report_put_text(report, FIGURE_ANONYMOUS,
                    skein_role_name(admin_anonymous_role_without_rules(admin)));
    add_usage(report, admin, meter);
    if (admin->insight.store)
        admin->insight.store->describe(admin->options.arg, report);
    admin_report_activity(admin, report);
    if (admin->insight.service.client_tls)
        admin_report_certificates(report, "client", admin->insight.service.client_tls);
    admin_report_certificates(report, "http", &admin->credentials.tls);
    add_service_problems(report, admin->insight.service.machine);
    admin_report_outbox(admin, report);
    admin_report_access(admin, report);
    admin_report_settings(admin, report);
    admin_report_discovery(admin, report);
    admin_report_relays(admin, report);
    admin_report_history(admin, report);
    admin_report_crashes(admin, report);
    if (admin->partitions)
        add_connections(report, admin);
    /* The clock comes last, because the steps above may suspend. */
    report_put_number(report, FIGURE_WALL_MS, (int64_t)(skein_wall_ns() / MS_NS));
}

/* ---- exchanging reports ---- */

void
admin_report(struct skein_admin *admin, struct admin_meter *meter)
{
    struct node_report report = {0};
    struct node_list members = {0};
    measure(admin, meter, &report);
    reports_publish(admin->reports, REPORT_STATUS, &report);
    report_deinit(&report);
    /* A data node passes its clients' calls to a member, so it needs no reports itself. */
    node_list_add_members(&members, admin->replica, partition_shard_map(admin->partitions));
    for (uint32_t i = 0; i < members.count; i++)
        reports_offer(admin->reports, REPORT_STATUS, node_list_at(&members, i));
}

/* A quiet member's report is valid for long, but only while the member is heard from, because it
 * would then have reported any change. */
const struct node_report *
admin_report_of(const struct skein_admin *admin, uint32_t node, bool fresh)
{
    if (!fresh)
        return reports_last(admin->reports, REPORT_STATUS, node);
    uint64_t age_ns = reports_age_ns(admin->reports, REPORT_STATUS, node);
    if (admin->replica && age_ns > detector_silent_ns(admin->replica, node) &&
        !detector_hears(admin->replica, node))
        return NULL;
    return reports_current(admin->reports, REPORT_STATUS, node);
}
