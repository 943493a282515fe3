/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The operations on the history, from which a point in time can be restored
 * (docs/design/recovery.md).
 */
#include <stdio.h>

#include "cluster/admin/places.h"
#include "cluster/history/keeper.h"

#define HOLD_SECONDS_DEFAULT 86400

static bool
ask(struct admin_call *call, const struct history_request *request, struct wire_writer *reply)
{
    struct history_keeper *keeper = call->admin->root->history;
    if (!keeper) {
        admin_fail(call, 409, "unsupported", "this program keeps no history");
        return false;
    }
    int rc = history_keeper_call(keeper, request, reply);
    if (rc == -SKEIN_ENOTFOUND)
        admin_fail(call, 404, "not_found", "that file of the history is gone");
    else if (rc == -SKEIN_EINVALID)
        admin_fail(call, 400, "invalid", "that is not the name of a file of the history");
    else if (rc == -SKEIN_ENOLEADER) /* not 404, because the node may just have joined */
        admin_fail(call, 503, "failed",
                   "node %u does not answer: it is down, or not in this cluster; see skein status",
                   request->node);
    else if (rc < 0)
        admin_fail(call, 503, "failed", "node %u cannot give its history: %s", request->node,
                   skein_error_text(rc));
    return rc == 0;
}

static json_t *
describe_node(const struct history_node *node)
{
    bool has_answered = node->status == 0;
    const char *error = skein_error_text(node->status);
    if (node->status == -SKEIN_ENOLEADER || node->status == -SKEIN_EPROTO)
        error = "it is down, or runs an older version";
    return json_pack(
        "{s:i,s:s?,s:o,s:o,s:o,s:o}", "node", (int)node->node, "error", has_answered ? NULL : error,
        "window_ms", admin_json_count(has_answered ? (int64_t)node->window_ms : -1), "bytes",
        admin_json_count(has_answered ? (int64_t)node->bytes : -1), "budget_bytes",
        admin_json_count(has_answered ? (int64_t)node->budget_bytes : -1), "held_until_ms",
        admin_json_count(node->held_until_ms ? (int64_t)node->held_until_ms : -1));
}

/* The median of the nodes' clocks. Of two middle values it takes the earlier, so that a caller that
 * expires history by this time removes less. */
static json_int_t
median_clock_ms(const struct history_survey *survey)
{
    for (size_t i = 0; i < survey->node_count; i++) {
        const struct history_node *node = &survey->nodes[i];
        size_t count = 0, earlier_count = 0, later_count = 0;
        for (size_t k = 0; k < survey->node_count; k++) {
            if (survey->nodes[k].status != 0)
                continue;
            count++;
            earlier_count += survey->nodes[k].now_ms < node->now_ms;
            later_count += survey->nodes[k].now_ms > node->now_ms;
        }
        if (node->status == 0 && 2 * earlier_count < count && 2 * later_count <= count)
            return (json_int_t)node->now_ms;
    }
    return 0;
}

/* @is_current: JSON's true or false, or null if the caller has not checked that. */
static void
reply_with_survey(struct admin_call *call, const struct history_request *request,
                  json_t *is_current)
{
    struct history_survey survey = {0};
    struct wire_writer reply = {0};
    char timeline[HISTORY_LINEAGE_TEXT_BYTES];
    uint64_t from_ms;
    uint32_t partition;
    if (ask(call, request, &reply)) {
        (void)history_survey_merge(&survey, bytes_borrow(reply.data, reply.count));
        bool reaches = history_survey_reach(&survey, &from_ms, &partition);
        json_t *nodes = json_array();
        for (size_t i = 0; i < survey.node_count; i++)
            json_array_append_new(nodes, describe_node(&survey.nodes[i]));
        history_lineage_format(survey.timeline, timeline);
        json_t *history = json_pack(
            "{s:s,s:o,s:i,s:o,s:o,s:o,s:I,s:o}", "timeline", timeline, "from_ms",
            admin_json_count(reaches ? (int64_t)from_ms : -1), "partition", (int)partition, "nodes",
            nodes, "places", admin_places(call->admin), "rehearsals", admin_rehearsals(call->admin),
            "now_ms", median_clock_ms(&survey), "backup_files",
            admin_backup_files(call->admin, timeline));
        json_object_update_new(history, admin_last_backup(call->admin));
        json_object_set(history, "current", is_current);
        admin_reply(call, history);
    }
    history_survey_deinit(&survey);
    wire_writer_deinit(&reply);
}

/* Brings this node's copy of the records on backups up to date, and returns whether that worked. A
 * node without a leader does not wait for one, because the history is needed during an outage. */
static bool
update_records(const struct skein_admin *admin)
{
    if (admin_is_witness(admin) || (admin->replica && !control_figures(admin->replica).leader))
        return false;
    uint64_t deadline_ns = admin_deadline(admin, TIMEOUT_ANSWER);
    return root_access_sync(admin->root, deadline_ns) == 0;
}

void
admin_describe_history(struct admin_call *call)
{
    reply_with_survey(call, &(struct history_request){HISTORY_LIST},
                      json_boolean(update_records(call->admin)));
}

void
admin_hold_history(struct admin_call *call)
{
    int64_t seconds = admin_integer_or(call->args, "seconds", HOLD_SECONDS_DEFAULT);
    reply_with_survey(call,
                      &(struct history_request){HISTORY_HOLD, .number = (uint64_t)seconds * 1000},
                      json_null());
}

void
admin_erase_history(struct admin_call *call)
{
    reply_with_survey(call, &(struct history_request){HISTORY_ERASE}, json_null());
}

/*
 * Returns the time up to which the slowest shipper (a job that copies the history to a bucket) has
 * stored the history, or 0 if there is no shipper. A shipper that lags by more than the retention
 * window is ignored, because the files that it needs are gone.
 */
static uint64_t
shipped_ms(const struct skein_admin *admin)
{
    uint64_t window_ms = history_keeper_standing(admin->root->history).window_ms;
    uint64_t now_ms = skein_wall_ns() / MS_NS, least_ms = 0;
    json_t *places = admin_places(admin);
    for (size_t i = 0; i < json_array_size(places); i++) {
        uint64_t until_ms = (uint64_t)admin_integer(json_array_get(places, i), "until_ms");
        if (until_ms + window_ms > now_ms && (least_ms == 0 || until_ms < least_ms))
            least_ms = until_ms;
    }
    json_decref(places);
    return least_ms;
}

/*
 * A shipper makes this call every few seconds. The call is therefore audited only in the log, not
 * in the replicated journal, and only for the first request of each round, which lists the files.
 */
void
admin_read_history(struct admin_call *call)
{
    struct history_request request = {HISTORY_LIST_WATERMARKS,
                                      (uint32_t)admin_integer(call->args, "node"),
                                      (uint32_t)admin_integer(call->args, "partition"),
                                      .offset = (uint64_t)admin_integer(call->args, "offset"),
                                      .number = (uint64_t)admin_integer(call->args, "index")};
    snprintf(request.file, sizeof request.file, "%s", admin_text(call->args, "file"));
    if (request.file[0])
        request.action = HISTORY_READ;
    else if (json_object_get(call->args, "partition"))
        request.action = HISTORY_LEND;
    else
        /* A request for the list also tells the nodes how far the history is shipped, because a
         * data node cannot read the shippers' records. */
        request.number = shipped_ms(call->admin);
    if (ask(call, &request, &call->bytes))
        call->content_type = "application/octet-stream";
    if (request.action == HISTORY_LIST_WATERMARKS)
        admin_audit_log(call);
}
