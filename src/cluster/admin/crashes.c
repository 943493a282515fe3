/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/admin/crashes.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cluster/partition/report/halted.h"
#include "cluster/partition/node.h"
#include "disk/crash_log.h"
#include "skein/shard.h"

/* A crash is listed for this long. */
#define LISTED_MS (UINT64_C(24) * 3600 * 1000)
/* A report must fit into one message. */
#define HALTED_COUNT_MAX 16
/* The other members hear an event only once they are connected again. */
#define CONNECTED_SECONDS 2
#define ADVICE_BYTES 512

static json_t *
text_or_null(const char *text)
{
    return text[0] ? admin_json_format("%s", text) : json_null();
}

static json_t *
describe_crash(const struct crash_report *report, bool is_new)
{
    const struct crash_record *record = &report->record;
    char where[512] = "";
    crash_format(record, where, sizeof where);
    return json_pack(
        "{s:b,s:o,s:{s:I,s:I,s:o,s:o,s:o,s:o,s:o,s:o,s:o,s:o,s:o}}", "new", is_new, "where",
        admin_json_format("%s", where), "data", "time_ms", (json_int_t)record->wall_ms, "count",
        (json_int_t)report->count, "cause", text_or_null(record->cause), "group",
        admin_json_count(record->has_group ? (int64_t)record->entry.group : -1), "index",
        admin_json_count(record->entry.index ? (int64_t)record->entry.index : -1), "command",
        text_or_null(record->command), "script", text_or_null(record->script), "user",
        text_or_null(record->user), "client", text_or_null(record->client), "fiber",
        text_or_null(record->fiber), "stack", text_or_null(report->stack));
}

static json_t *
describe_halted(const struct halted_replica *one)
{
    return json_pack("{s:i,s:I,s:I,s:I,s:o,s:o}", "node", (int)one->node, "group",
                     (json_int_t)one->halt.group, "index", (json_int_t)one->halt.index, "deaths",
                     (json_int_t)one->halt.death_count, "cause",
                     admin_json_format("%s", one->halt.cause), "retry_seconds",
                     admin_json_count(one->halt.retry_in_s ? (int64_t)one->halt.retry_in_s : -1));
}

void
admin_report_crashes(struct skein_admin *admin, struct node_report *report)
{
    const struct crash_log *log =
        admin->partitions ? partition_shard_options(admin->partitions)->replica.crash_log : NULL;
    struct halted_replicas halted;
    bool is_new;
    if (!log)
        return;
    const struct crash_report *last = crash_log_last(log, &is_new);
    if (last && (is_new || skein_wall_ns() / MS_NS < last->record.wall_ms + LISTED_MS))
        admin_put_figure(report, FIGURE_CRASH, describe_crash(last, is_new));
    halted_of_node(admin->partitions, &halted);
    for (size_t i = 0; i < halted.count && i < HALTED_COUNT_MAX; i++)
        admin_append_figure(report, FIGURE_HALTED, describe_halted(&halted.list[i]));
    halted_replicas_deinit(&halted);
}

/* ---- sentences ---- */

static void
word_crash(uint32_t node, const json_t *crash, char out[1024])
{
    snprintf(out, 1024, "node %u crashed%s (%s)", node, admin_text(crash, "where"),
             admin_text(json_object_get(crash, "data"), "cause"));
}

static void
word_halted(uint32_t node, const json_t *halted, char out[1024])
{
    snprintf(out, 1024,
             "node %u has halted Raft group %" PRId64 " at the fatal entry %" PRId64
             ", which has ended its process %" PRId64 " times (%s)",
             node, admin_integer(halted, "group"), admin_integer(halted, "index"),
             admin_integer(halted, "deaths"), admin_text(halted, "cause"));
}

/* ---- events ---- */

static void
announce(struct skein_admin *admin, const char *type, const char *message, const json_t *data)
{
    admin_announce(admin, admin_event(type, admin->node, admin_json_format("%s", message),
                                      json_deep_copy(data)));
}

static bool
has_same_entry(const json_t *list, const json_t *halted)
{
    for (size_t i = 0; i < json_array_size(list); i++)
        if (admin_integer(admin_json_at(list, i), "group") == admin_integer(halted, "group") &&
            admin_integer(admin_json_at(list, i), "index") == admin_integer(halted, "index"))
            return true;
    return false;
}

void
admin_announce_crashes(struct skein_admin *admin, struct crash_news *news)
{
    const struct node_report *report = admin_report_of(admin, admin->node, false);
    const json_t *crash = admin_figure(report, FIGURE_CRASH);
    json_t *halted = admin_figure(report, FIGURE_HALTED);
    char message[1024];
    if (report_number(report, FIGURE_UPTIME_SECONDS) < CONNECTED_SECONDS &&
        !(admin->replica && control_figures(admin->replica).leader))
        return;
    if (admin_is_true(crash, "new") && !news->has_told_crash) {
        word_crash(admin->node, crash, message);
        announce(admin, "node.crashed", message, json_object_get(crash, "data"));
    }
    news->has_told_crash = true;
    for (size_t i = 0; i < json_array_size(halted); i++) {
        if (has_same_entry(news->halted, admin_json_at(halted, i)))
            continue;
        word_halted(admin->node, admin_json_at(halted, i), message);
        announce(admin, "entry.fatal", message, admin_json_at(halted, i));
    }
    json_decref(news->halted);
    news->halted = json_incref(halted);
}

/* ---- problems ---- */

static void
advise_on_crash(const json_t *data, char out[ADVICE_BYTES])
{
    const char *command = admin_text(data, "command"), *user = admin_text(data, "user");
    char of_user[160] = "", of_command[160] = "";
    bool is_token = strncmp(user, ACCESS_OF_TOKEN, strlen(ACCESS_OF_TOKEN)) == 0;
    /* EVALSHA is recorded as EVAL, and a rule against one would let the other through. */
    if (admin_text(data, "script")[0])
        command = "@scripting";
    if (user[0])
        snprintf(of_user, sizeof of_user, "%sACL SETUSER %.72s off shuts that user out; ",
                 strcmp(user, ACCESS_DEFAULT_USER) == 0 ? "once you have another admin, " : "",
                 user);
    /* For a token without a user, the rule would create one that may do nothing. */
    if (command[0] && !is_token)
        snprintf(of_command, sizeof of_command, "ACL SETUSER %.72s -%.40s shuts out the command; ",
                 user[0] ? user : "USER", command);
    snprintf(out, ADVICE_BYTES,
             "%s%s%sreport the bug, with the stack from the event node.crashed or the node's log",
             of_user, of_command,
             user[0] && !is_token ? "a user from a file is changed in that file; " : "");
}

/* Only a notice, because the node runs again, and waiting for "ok" must not take a day. */
static void
judge_crash(struct health *health, const struct health_node *node, const json_t *crash)
{
    const json_t *data = json_object_get(crash, "data");
    int64_t ahead_ms = reports_clock_ahead_ms(health->admin->reports, node->number);
    int64_t now_ms = (int64_t)(skein_wall_ns() / MS_NS) + ahead_ms;
    int64_t age_s = (now_ms - admin_integer(data, "time_ms")) / 1000;
    char message[1024], fix[ADVICE_BYTES];
    if (age_s > (int64_t)(LISTED_MS / 1000))
        return;
    advise_on_crash(data, fix);
    word_crash(node->number, crash, message);
    health_add(health, (struct health_problem){PROBLEM_CRASH, node->number, fix},
               "%s %" PRId64 " s ago", message, age_s > 0 ? age_s : 0);
}

static void
judge_halted(struct health *health, const struct health_node *node, const json_t *halted)
{
    int64_t group = admin_integer(halted, "group"),
            retry_s = admin_integer(halted, "retry_seconds");
    char message[1024], fix[512], retry[64] = "", recover[48] = "recover";
    if (retry_s > 0)
        snprintf(retry, sizeof retry, "; it tries again in %" PRId64 " s", retry_s);
    if (group >= health->admin->group_count)
        snprintf(recover, sizeof recover, "recover-partition %" PRId64, group);
    snprintf(fix, sizeof fix,
             "the node copies the state of any replica that has applied the entry; if no replica "
             "has, start a fixed version, or give the node more memory and run skein cluster "
             "retry-entry, or leave the entry out with skein cluster %s",
             recover);
    word_halted(node->number, halted, message);
    health_add(health, (struct health_problem){PROBLEM_FATAL_ENTRY, node->number, fix}, "%s%s",
               message, retry);
}

void
health_judge_crashes(struct health *health, const struct health_node *node)
{
    const json_t *halted = admin_figure(node->report, FIGURE_HALTED);
    for (size_t i = 0; i < json_array_size(halted); i++)
        judge_halted(health, node, admin_json_at(halted, i));
    if (admin_figure(node->report, FIGURE_CRASH))
        judge_crash(health, node, admin_figure(node->report, FIGURE_CRASH));
}

/* ---- operations ---- */

static json_t *
split_lines(const struct wire_writer *text)
{
    json_t *lines = json_array();
    for (size_t begin = 0, end = 0; end < text->count; end++) {
        if (text->data[end] != '\n')
            continue;
        json_array_append_new(lines, admin_json_bytes(text->data + begin, end - begin));
        begin = end + 1;
    }
    return lines;
}

static void
reply_with_halted(struct admin_call *call, enum peer_service service)
{
    struct halted_replicas halted = {0};
    json_t *entries = json_array();
    if (call->subject.partitions)
        halted_of_cluster(call->subject.partitions, service,
                          (uint32_t)admin_integer_or(call->args, "group", HALTED_ALL), 0, &halted);
    for (size_t i = 0; i < halted.count; i++) {
        json_t *entry = describe_halted(&halted.list[i]);
        json_object_set_new(entry, "writes", split_lines(&halted.list[i].writes));
        json_array_append_new(entries, entry);
    }
    halted_replicas_deinit(&halted);
    admin_reply(call, json_pack("{s:o}", "entries", entries));
}

void
admin_list_fatal_entries(struct admin_call *call)
{
    reply_with_halted(call, PEER_HALTED_WRITES);
}

void
admin_retry_entry(struct admin_call *call)
{
    reply_with_halted(call, PEER_HALTED_RETRY);
}
