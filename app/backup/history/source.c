/* SPDX-License-Identifier: Apache-2.0 */
#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#include "app/backup/history/history.h"
#include "app/manage/call.h"
#include "skein/shard.h"

#define PIECE_BYTES ((size_t)256 << 10)
/* A cluster that has a majority elects a leader within this time. */
#define ELECTION_NS UINT64_C(5000000000)

static json_t *
arguments_of(const struct history_request *request)
{
    if (request->action == HISTORY_LEND)
        return json_pack("{s:i,s:i}", "node", (int)request->node, "partition",
                         (int)request->partition);
    if (request->action == HISTORY_READ)
        return json_pack("{s:i,s:s,s:I,s:I}", "node", (int)request->node, "file", request->file,
                         "offset", (json_int_t)request->offset, "index",
                         (json_int_t)request->number);
    skein_assert(request->action == HISTORY_LIST_WATERMARKS);
    return json_object();
}

static bool
is_unavailable(const struct manage_result *result)
{
    return result->status < 0 || result->status >= 500;
}

static bool
lacks_leader(void)
{
    const struct admin_request call = {admin_operation_find("get-cluster")};
    struct manage_result result;
    uint64_t deadline_ns = skein_deadline_in(ELECTION_NS);
    manage_send_hedged(&call, &result, deadline_ns);
    json_t *cluster = manage_take_json(&result, deadline_ns);
    bool lacks = cluster && admin_integer(cluster, "leader") == 0;
    json_decref(cluster);
    return lacks;
}

/* Sends the request for the list of files to several nodes. The node that answers first is asked
 * for the files too. It is normally in the majority, because a node that is cut off waits for
 * its replicas to catch up, and so answers late. */
static bool
send_survey(const struct api_source *source, const struct admin_request *call,
            struct manage_result *out_result)
{
    uint64_t deadline_ns = skein_deadline_in(source->timeout_ns);
    uint64_t brief_ns = source->timeout_ns < ELECTION_NS ? source->timeout_ns : ELECTION_NS;
    if (source->waits_for_majority || manage_uses_resp())
        return manage_send_hedged(call, out_result, deadline_ns);
    if (manage_send_hedged(call, out_result, skein_deadline_in(brief_ns)))
        return true;
    if (!is_unavailable(out_result) || nodes_denied() || skein_cancelled())
        return false;
    if (!lacks_leader())
        return skein_now_ns() < deadline_ns && manage_send_hedged(call, out_result, deadline_ns);
    snprintf(out_result->why, sizeof out_result->why,
             "the node reaches no majority, which the management API needs to authorize an admin. "
             "For the store, give client addresses in --connect. For another service, first start "
             "its nodes again, or recover it on this node; the history is kept in either case");
    return false;
}

static int
explain(const struct manage_result *result, char out_why[512])
{
    bool is_denied = result->status == 401 || result->status == 403;
    snprintf(out_why, 512, "%s%.400s",
             is_denied ? "the history has every key, so only an admin who may take a backup can "
                         "read it: "
                       : "",
             result->why);
    return result->status == 404 ? -SKEIN_ENOTFOUND : -SKEIN_EREFUSED;
}

static int
ask(struct history_source *base, const struct history_request *request, struct wire_writer *reply,
    char out_why[512])
{
    const struct api_source *source = BASE_CONTAINER_OF(base, struct api_source, base);
    uint64_t timeout_ns = source->timeout_ns;
    const struct admin_request call = {admin_operation_find("read-history"), arguments_of(request)};
    struct manage_result result = {0};
    if (!source->waits_for_majority && manage_uses_resp())
        json_object_set_new(call.args, "stale", json_true());
    bool is_answered = request->action == HISTORY_LIST_WATERMARKS
                           ? send_survey(source, &call, &result)
                           : manage_send(&call, &result, skein_deadline_in(timeout_ns));
    json_decref(call.args);
    if (!is_answered)
        return explain(&result, out_why);
    ssize_t count;
    do {
        count = admin_response_read(result.response, wire_put_space(reply, PIECE_BYTES),
                                    PIECE_BYTES, skein_deadline_in(timeout_ns));
        reply->count -= PIECE_BYTES - (count > 0 ? (size_t)count : 0);
    } while (count > 0);
    manage_result_deinit(&result);
    if (count < 0)
        snprintf(out_why, 512, "the node stopped sending: %s", skein_error_text((int)count));
    return (int)count;
}

struct api_source
api_source_of(uint64_t timeout_ns)
{
    return (struct api_source){{ask}, timeout_ns};
}

bool
history_parse_moment(const char *command, const char *text, struct moment *out_moment)
{
    struct timespec now;
    char why[512];
    clock_gettime(CLOCK_REALTIME, &now);
    if (moment_parse(text, (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000,
                     out_moment, why))
        return true;
    fprintf(stderr, "skein %s: %s\n", command, why);
    return false;
}

void
history_print_reach(const json_t *described)
{
    const json_t *nodes = json_object_get(described, "nodes");
    int64_t from_ms = admin_integer(described, "from_ms"), held_ms = 0;
    int64_t age_s = (admin_integer(described, "now_ms") - from_ms) / 1000;
    char text[MOMENT_TEXT_BYTES];
    bool is_kept = false, is_known = false;
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        is_kept |= admin_integer(json_array_get(nodes, i), "window_ms") > 0;
        is_known |= json_is_integer(json_object_get(json_array_get(nodes, i), "window_ms"));
        if (admin_integer(json_array_get(nodes, i), "held_until_ms") > held_ms)
            held_ms = admin_integer(json_array_get(nodes, i), "held_until_ms");
    }
    age_s = age_s > 0 ? age_s : 0;
    if (from_ms > 0)
        printf("history: reaches back %" PRId64 " min %" PRId64 " s, to %s", age_s / 60, age_s % 60,
               moment_format_time((uint64_t)from_ms, text));
    else if (!is_known)
        printf("history: unknown, because no node could list its own");
    else if (is_kept && json_array_size(json_object_get(described, "places")) > 0)
        printf("history: no undo on the nodes, where partition %" PRId64
               " has no checkpoint to start from; use skein undo --shipped",
               admin_integer(described, "partition"));
    else if (is_kept)
        printf("history: none yet, so no undo; partition %" PRId64
               " has no checkpoint to start from (if this persists, provide a disk of six times "
               "the data's size plus 1 GB, raise --history-disk-bytes, or run skein backup ship, "
               "which is required for LMDB above 1 GiB)",
               admin_integer(described, "partition"));
    else
        printf("history: none, because --history-ms is 0");
    if (held_ms > 0)
        printf("; held until %.16s", moment_format_time((uint64_t)held_ms, text));
    putchar('\n');
}
