/* SPDX-License-Identifier: Apache-2.0 */
#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#include "app/history/history.h"
#include "app/manage/call.h"
#include "skein/shard.h"

#define PIECE_BYTES ((size_t)256 << 10)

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
    skein_assert(request->action == HISTORY_LIST_MARKED);
    return json_object();
}

static int
ask(struct history_source *base, const struct history_request *request, struct wire_writer *reply,
    char out_why[512])
{
    uint64_t timeout_ns = BASE_CONTAINER_OF(base, struct api_source, base)->timeout_ns;
    const struct admin_request call = {admin_operation_find("read-history"), arguments_of(request)};
    struct manage_result result = {0};
    bool is_answered = manage_send(&call, &result, skein_deadline_in(timeout_ns));
    json_decref(call.args);
    if (!is_answered) {
        bool is_older = manage_lacks_operation(&result);
        snprintf(out_why, 512, "%.500s",
                 is_older ? "the node is of a version without history; ask another" : result.why);
        return result.status == 404 && !is_older ? -SKEIN_ENOTFOUND : -SKEIN_EREFUSED;
    }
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
    int64_t age_s = ((int64_t)(skein_wall_ns() / 1000000) - from_ms) / 1000;
    char text[MOMENT_TEXT_BYTES];
    bool is_kept = false;
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        is_kept |= admin_integer(json_array_get(nodes, i), "window_ms") > 0;
        if (admin_integer(json_array_get(nodes, i), "held_until_ms") > held_ms)
            held_ms = admin_integer(json_array_get(nodes, i), "held_until_ms");
    }
    age_s = age_s > 0 ? age_s : 0;
    if (from_ms > 0)
        printf("history: reaches back %" PRId64 " min %" PRId64 " s, to %s", age_s / 60, age_s % 60,
               moment_format_time((uint64_t)from_ms, text));
    else if (is_kept)
        printf("history: none yet; partition %" PRId64
               " has no checkpoint to start from (if that lasts, raise --history-disk-bytes)",
               admin_integer(described, "partition"));
    else
        printf("history: none, because --history-ms is 0");
    if (held_ms > 0)
        printf("; held until %.16s", moment_format_time((uint64_t)held_ms, text));
    putchar('\n');
}
