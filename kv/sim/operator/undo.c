/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks backups of an earlier moment, as `skein snapshot save --at` makes them, against a journal
 * of the ledger and the banks. A write gets its time from its leader's clock, which may be wrong.
 * So the backup must have every write that was acknowledged before the moment by the fastest clock,
 * and no write that was sent after the moment by the slowest clock.
 */
#include <stdio.h>
#include <string.h>

#include "cluster/history/fetch.h"
#include "cluster/history/keeper_internal.h"
#include "kv/backup/past.h"
#include "kv/sim/faults/cold.h"
#include "kv/sim/operator/operator.h"
#include "kv/sim/transactions/transactions.h"
#include "node/replicas.h"
#include "skein/file.h"
#include "skein/memory.h"

#define REPLY_NS (8 * SECOND_NS)
#define HEALED_NS (20 * SECOND_NS)
/* With this little memory, a replay usually moves to tables on disk. */
#define TIGHT_MEMORY_BYTES 8192u
#define PIECE_PATH "/piece"
#define PAST_PATH "/past"
#define FILE_BYTES_MAX ((size_t)256 << 20)

struct resp_source {
    struct history_source base;
    struct kv_client *client;
    uint64_t patience_ns;
    bool is_broken;
};

void
operator_journal_add(struct sim_operator *admin)
{
    if (!admin->cluster->plan.history)
        return;
    mem_grow(&admin->journal, &admin->journal_capacity, admin->journal_count,
             sizeof *admin->journal);
    struct operator_page *page = &admin->journal[admin->journal_count++];
    *page = (struct operator_page){skein_wall_ns() / MS_NS, admin->ledger};
    memcpy(page->banks, admin->cluster->banks, sizeof page->banks);
}

static int
ask(struct history_source *base, const struct history_request *request, struct wire_writer *out,
    char out_why[512])
{
    struct resp_source *source = BASE_CONTAINER_OF(base, struct resp_source, base);
    struct kv_reply reply = {0};
    char line[512] = "SKEIN API read-history";
    if (request->action == HISTORY_READ)
        snprintf(line + strlen(line), sizeof line - strlen(line),
                 " node=%u file=%s offset=%" PRIu64 " index=%" PRIu64, request->node, request->file,
                 request->offset, request->number);
    snprintf(out_why, 512, "the node does not answer");
    if (!source->is_broken)
        operator_send(source->client, line);
    source->is_broken =
        source->is_broken ||
        kv_client_receive(source->client, &reply, skein_deadline_in(source->patience_ns)) < 0;
    if (source->is_broken)
        return -SKEIN_ETIMEDOUT;
    int rc = reply.type == KV_REPLY_BULK ? 0 : -SKEIN_EREFUSED;
    if (rc == 0)
        wire_put_raw(out, reply.text.data, reply.text.count);
    else if (reply.text.count > 0)
        snprintf(out_why, 512, "%.*s", (int)reply.text.count, (const char *)reply.text.data);
    kv_reply_deinit(&reply);
    return rc < 0 && strstr(out_why, "is gone") ? -SKEIN_ENOTFOUND : rc;
}

int
operator_export_history(struct sim_operator *admin, struct history_export *export)
{
    struct resp_source source = {
        {ask}, operator_connect(admin, 0), sim_stretch_ns(&admin->cluster->plan, REPLY_NS)};
    char why[512] = "";
    if (!source.client)
        return -SKEIN_ETIMEDOUT;
    export->source = &source.base;
    int rc = history_export(export, why);
    export->source = NULL;
    kv_client_close(source.client);
    if (rc < 0)
        operator_note(admin, why);
    return rc;
}

/* A history source that hides the nodes' bases, as if the nodes had no space for them. */
struct baseless_source {
    struct history_source base, *inner;
};

static int
ask_without_bases(struct history_source *base, const struct history_request *request,
                  struct wire_writer *out, char out_why[512])
{
    struct history_source *inner = BASE_CONTAINER_OF(base, struct baseless_source, base)->inner;
    struct history_survey survey = {0};
    int rc = inner->ask(inner, request, out, out_why);
    if (rc == 0 && request->action == HISTORY_LIST_WATERMARKS &&
        history_survey_merge(&survey, bytes_borrow(out->data, out->count))) {
        size_t count = 0;
        for (size_t i = 0; i < survey.files.count; i++)
            if (survey.files.list[i].name.kind == HISTORY_FILE_LOG)
                survey.files.list[count++] = survey.files.list[i];
        survey.files.count = count;
        out->count = 0;
        history_survey_encode(out, &survey);
    }
    history_survey_deinit(&survey);
    return rc;
}

static int
export_streamed(struct resp_source *source, char why[512])
{
    struct baseless_source baseless = {{ask_without_bases}, &source->base};
    struct history_export export = {&baseless.base, PIECE_PATH, .patience_ns = source->patience_ns};
    int rc = history_export(&export, why);
    history_cursor_deinit(&export.cursor);
    return rc;
}

/* During the faults, the latest state is fetched in the way that a shipper fetches it from nodes
 * with full disks. */
static bool
fetch(struct sim_operator *admin, const struct moment *moment, struct history_fetched *out_fetched,
      char why[512])
{
    struct resp_source source = {
        {ask}, operator_connect(admin, 0), sim_stretch_ns(&admin->cluster->plan, REPLY_NS)};
    if (!source.client)
        return false;
    int rc = moment->kind == MOMENT_LATEST && admin->cluster->faults_on
                 ? export_streamed(&source, why)
                 : history_fetch_moment(&source.base, moment, false, PIECE_PATH, out_fetched, why);
    kv_client_close(source.client);
    return rc == 0;
}

/* Builds a backup of @moment in @file by replaying the history. The fetch may fail, and the history
 * may lack the moment, because faults can cause both. Any other error is a violation. */
static bool
save(struct sim_operator *admin, const char *pieces, struct moment *moment,
     struct wire_writer *file, char why[512])
{
    uint64_t memory_bytes = skein_random() % 16 == 0 ? 1 + skein_random() % TIGHT_MEMORY_BYTES : 0;
    const struct replay_job job = {&kv_past_machine, pieces ? pieces : PIECE_PATH,
                                   *moment,          "/replay",
                                   PAST_PATH,        memory_bytes};
    struct history_fetched fetched = {0};
    struct replay_report report;
    void *data;
    size_t bytes;
    if (!pieces && !fetch(admin, moment, &fetched, why))
        return false;
    sim_cold_set_tool(true);
    int rc = replay_backup(&job, &report, why);
    sim_cold_set_tool(false);
    if (rc == 0 && (rc = skein_file_load(PAST_PATH, FILE_BYTES_MAX, &data, &bytes)) == 0) {
        moment->time_ms = report.time_ms;
        wire_put_raw(file, data, bytes);
        skein_free(data);
    }
    if (rc == -SKEIN_ENOTFOUND && fetched.trouble[0])
        snprintf(why + strlen(why), 512 - strlen(why), "; %s", fetched.trouble);
    if (rc < 0 && rc != -SKEIN_ENOTFOUND)
        sim_violation(admin->cluster, SIM_SAFETY, "the history cannot be replayed: %s (%s)", why,
                      skein_error_name(rc));
    return rc == 0;
}

/* The journal's last page before @time_ms, or an empty one. */
static struct operator_page
page_before(const struct sim_operator *admin, uint64_t time_ms)
{
    for (size_t i = admin->journal_count; i-- > 0;)
        if (admin->journal[i].time_ms < time_ms)
            return admin->journal[i];
    return (struct operator_page){0};
}

static struct oracle_ledger
ledger_after(const struct sim_operator *admin, uint64_t time_ms)
{
    for (size_t i = 0; i < admin->journal_count; i++)
        if (admin->journal[i].time_ms > time_ms)
            return admin->journal[i].ledger;
    return admin->ledger;
}

static bool
has_right_clocks(const struct sim_cluster *cluster)
{
    return cluster->clock_ahead_ns == 0 && cluster->clock_behind_ns == 0;
}

/* Restores @moment from @pieces, or from the nodes if @pieces is NULL. */
static bool
undo(struct sim_operator *admin, const char *pieces, struct moment moment, char why[512])
{
    struct sim_cluster *cluster = admin->cluster;
    uint64_t values[ORACLE_LEDGER_KEYS] = {0};
    struct wire_writer file = {0};
    snprintf(why, 512, "no connection");
    bool is_saved = save(admin, pieces, &moment, &file, why);
    sim_trace_text(&cluster->world.trace, 0, "operator", "undo to %" PRIu64 ": %.150s",
                   moment.time_ms, is_saved ? "saved" : why);
    admin->counts[is_saved ? SIM_TASK_UNDO : SIM_TASK_UNDO_REFUSED]++;
    if (!is_saved)
        return false;
    const struct operator_page before =
        page_before(admin, moment.time_ms - (uint64_t)cluster->clock_ahead_ns / MS_NS - 1);
    const struct oracle_ledger after =
        ledger_after(admin, moment.time_ms + (uint64_t)cluster->clock_behind_ns / MS_NS + 1);
    operator_try_backup(admin, &file, before.banks, values);
    oracle_ledger_backup(cluster, &before.ledger, &after, values);
    if (has_right_clocks(cluster))
        oracle_ledger_instant(cluster, &admin->increments, values);
    return true;
}

/* A failed restore is a violation only with one Raft group and correct clocks. With several groups,
 * the end of a transaction or a split may be in pieces that have not been shipped yet. */
void
operator_undo_from(struct sim_operator *admin, const char *pieces, uint64_t time_ms)
{
    struct sim_cluster *cluster = admin->cluster;
    char why[512];
    if (!undo(admin, pieces, (struct moment){MOMENT_TIME, time_ms}, why) &&
        has_right_clocks(cluster) && !cluster->plan.partitions && cluster->plan.group_count == 1)
        sim_violation(cluster, SIM_SAFETY, "the bucket claims a time that it lacks: %s", why);
}

void
operator_undo(struct sim_operator *admin)
{
    static const uint64_t ages_ms[] = {100, 1000, 5000, 30000};
    uint64_t now_ms = skein_wall_ns() / MS_NS;
    uint64_t age_ms = ages_ms[skein_random() % BASE_COUNT_OF(ages_ms)];
    char why[512];
    if (admin->journal_count == 0)
        return;
    if (admin->cluster->faults_on && skein_random() % 4 == 0) {
        (void)undo(admin, NULL, (struct moment){MOMENT_LATEST}, why);
        return;
    }
    if (age_ms > now_ms - admin->journal[0].time_ms)
        age_ms = now_ms - admin->journal[0].time_ms;
    (void)undo(admin, NULL, (struct moment){MOMENT_TIME, now_ms - skein_random() % (age_ms + 1)},
               why);
}

void
operator_undo_after_faults(struct sim_operator *admin)
{
    uint64_t deadline_ns = skein_deadline_in(sim_stretch_ns(&admin->cluster->plan, HEALED_NS));
    char why[512], reply[OPERATOR_REPLY_BYTES];
    bool is_held = false;
    while (!undo(admin, NULL, (struct moment){MOMENT_LATEST}, why)) {
        /* Skip the check if a wrong clock may have left log times in the future, or if the
         * history's space budget may be too small for a base state to replay from. */
        if (!has_right_clocks(admin->cluster) || sim_plan_has_tight_history(&admin->cluster->plan))
            return;
        /* Ask for a hold on the history if the error suggests it. On slow disks a fetch can outlast
         * a short retention window. */
        if (!is_held && strstr(why, "history hold")) {
            operator_ask(admin, reply, "SKEIN API hold-history");
            is_held = true;
            deadline_ns = skein_deadline_in(sim_stretch_ns(&admin->cluster->plan, HEALED_NS));
        }
        /* A partition that still awaits its recovery cannot supply its latest state, so extend the
         * deadline. */
        if (admin->recovers)
            deadline_ns = skein_deadline_in(sim_stretch_ns(&admin->cluster->plan, HEALED_NS));
        if (skein_now_ns() > deadline_ns) {
            sim_violation(admin->cluster, SIM_LIVENESS, "the present cannot be restored: %s", why);
            return;
        }
        operator_nap(SECOND_NS);
    }
    operator_undo(admin);
    operator_undo(admin);
}

/* **Returns** a bit for each running node whose history is held, or is not. */
static uint64_t
find_nodes(const struct sim_cluster *cluster, bool is_held)
{
    uint64_t nodes = 0;
    for (uint32_t i = 0; i < cluster->plan.node_count; i++) {
        const struct sim_node *node = &cluster->nodes[i];
        const struct history_keeper *keeper =
            sim_node_up(node) && node->kv ? kv_node_replicas(node->kv)->history : NULL;
        if (keeper && keeper->host && (keeper->held_until_ms != 0) == is_held)
            nodes |= (uint64_t)1 << i;
    }
    return nodes;
}

/* Once a moment has been restored under a hold of all nodes, only lack of space may take it away.
 */
void
operator_hold(struct sim_operator *admin)
{
    struct sim_cluster *cluster = admin->cluster;
    char why[512], reply[OPERATOR_REPLY_BYTES];
    struct moment moment = {MOMENT_TIME};
    uint64_t holders = 0;
    for (; cluster->faults_on; operator_nap(400 * MS_NS)) {
        if (holders)
            continue;
        operator_ask(admin, reply, "SKEIN API hold-history");
        moment.time_ms = skein_wall_ns() / MS_NS - 100;
        uint64_t held = find_nodes(cluster, true);
        if (undo(admin, NULL, moment, why) && !find_nodes(cluster, false))
            holders = held;
    }
    uint64_t deadline_ns = skein_deadline_in(sim_stretch_ns(&cluster->plan, HEALED_NS / 2));
    while (holders && has_right_clocks(cluster) && !undo(admin, NULL, moment, why)) {
        if (skein_now_ns() > deadline_ns) {
            sim_violation(cluster, SIM_SAFETY, "a moment of the held history is gone: %s", why);
            return;
        }
        operator_nap(SECOND_NS);
    }
    /* A restarted node deletes nothing for a while, so the restore alone would not show this. */
    if (holders & find_nodes(cluster, false))
        sim_violation(cluster, SIM_SAFETY, "a node has forgotten the hold on its history");
}
