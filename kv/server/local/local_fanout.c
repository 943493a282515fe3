/* SPDX-License-Identifier: Apache-2.0 */
/* Local commands that involve the other nodes: what they ask, and the answers
 * (kv/server/nodes/fanout.h).
 */
#include <string.h>

#include "kv/command/command.h"
#include "kv/server/nodes/census.h"
#include "kv/server/nodes/fanout.h"
#include "kv/server/local.h"
#include "kv/server/local/settings.h"
#include "kv/server/monitor.h"
#include "kv/server/pubsub/pubsub_remote.h"
#include "kv/lua/vm.h"

/* ---- a subcommand on every node: the request is a batch, and the answer its reply ---- */

/* The replies of all nodes as one. An error counts only if no node has succeeded. */
struct merged {
    enum { MERGED_NOTHING, MERGED_OK, MERGED_SUM, MERGED_TEXT } type;
    int64_t sum;
    struct wire_writer text;
};

static void
merge_reply(void *arg, struct bytes reply)
{
    struct merged *merged = arg;
    const uint8_t *line_end = reply.count > 0 ? memchr(reply.data, '\n', reply.count) : NULL;
    size_t head_bytes = line_end ? (size_t)(line_end + 1 - reply.data) : 0;
    int64_t number;
    if (head_bytes < strlen(":0\r\n"))
        return;
    switch (reply.data[0]) {
    case '+':
        merged->type = MERGED_OK;
        return;
    case ':':
        merged->type = MERGED_SUM;
        if (kv_resp_integer(reply.data + 1, head_bytes - 3, &number))
            merged->sum += (uint32_t)number;
        return;
    case '=':
        head_bytes += strlen("txt:");
        break;
    case '$':
        break;
    default:
        return;
    }
    merged->type = MERGED_TEXT;
    if (reply.count >= head_bytes + 2)
        wire_put_raw(&merged->text, reply.data + head_bytes, reply.count - head_bytes - 2);
}

void
kv_local_run_on_nodes(struct kv_local *local, const struct kv_subcommand *row,
                      const struct kv_arg *argv, uint32_t argc)
{
    struct wire_writer own_reply = {0}, request = {0};
    struct merged merged = {0};
    row->run(&(struct kv_local){local->server, local->conn, &own_reply}, argv, argc);
    merge_reply(&merged, bytes_borrow(own_reply.data, own_reply.count));
    kv_batch_begin(&request, &local->server->options.limits);
    kv_batch_add(&request, argv, argc);
    uint32_t missing_node =
        kv_fanout_ask(local->server, KV_FANOUT_COMMAND, bytes_borrow(request.data, request.count),
                      merge_reply, &merged);
    if (merged.type == MERGED_NOTHING)
        wire_put_raw(local->out, own_reply.data, own_reply.count);
    else if (missing_node && row->nodes == KV_ON_ALL_NODES)
        kv_reply_errorf(local->out,
                        "UNKNOWN node %u has not answered, so this may have taken effect only on "
                        "the other nodes; try again",
                        missing_node);
    else if (merged.type == MERGED_OK)
        kv_reply_simple(local->out, "OK");
    else if (merged.type == MERGED_SUM)
        kv_reply_integer(local->out, merged.sum);
    else
        kv_local_text(local, &merged.text);
    wire_writer_deinit(&merged.text);
    wire_writer_deinit(&request);
    wire_writer_deinit(&own_reply);
}

/* The sender has checked its client's rights. */
static void
serve_command(struct kv_server *server, struct bytes request, struct wire_writer *out)
{
    struct kv_batch_reader reader;
    struct kv_arg *argv = NULL;
    size_t capacity = 0;
    uint32_t argc;
    if (kv_batch_open(&reader, request) == 0 &&
        kv_batch_next(&reader, &argv, &capacity, &argc) == 0 && argc >= 2) {
        const struct kv_command *command = kv_command_find(argv[0]);
        if (command && (command->local == kv_local_client || command->local == kv_local_script))
            command->local(&(struct kv_local){server, .out = out, .is_for_peer = true}, argv, argc);
    }
    mem_free(argv);
}

/* ---- a cached script: the request is its digest, and the answer u8 1 | text, or empty ---- */

static void
keep_script(void *cache, struct bytes answer)
{
    char digest[KV_SHA1_DIGITS + 1];
    if (answer.count > 0 && answer.count - 1 <= KV_LUA_TEXT_BYTES_MAX)
        kv_scripts_add(cache, (struct kv_arg){answer.data + 1, answer.count - 1}, digest);
}

void
kv_local_fetch_script(struct kv_server *server, struct kv_arg digest)
{
    struct bytes text = kv_scripts_find(&server->scripts.cache, digest);
    if (!text.buf && digest.count == KV_SHA1_DIGITS)
        kv_fanout_ask(server, KV_FANOUT_SCRIPT, bytes_borrow(digest.data, digest.count),
                      keep_script, &server->scripts.cache);
    bytes_unref(&text);
}

static void
serve_script(struct kv_server *server, struct bytes digest, struct wire_writer *out)
{
    struct bytes text =
        kv_scripts_find(&server->scripts.cache, (struct kv_arg){digest.data, digest.count});
    if (!text.buf)
        return;
    wire_put_u8(out, 1);
    wire_put_raw(out, text.data, text.count);
    bytes_unref(&text);
}

int
kv_fanout_serve(void *arg, const struct peer_request *asked, struct wire_writer *out_answer)
{
    struct kv_server *server = arg;
    if (asked->body.count == 0)
        return -SKEIN_EPROTO;
    const struct bytes request = bytes_borrow(asked->body.data + 1, asked->body.count - 1);
    switch (asked->body.data[0]) {
    case KV_FANOUT_COMMAND:
        serve_command(server, request, out_answer);
        break;
    case KV_FANOUT_SCRIPT:
        serve_script(server, request, out_answer);
        break;
    case KV_FANOUT_CENSUS:
        kv_census_serve(server, request, out_answer);
        break;
    case KV_FANOUT_EDITION:
        if (server->layout->epoch)
            wire_put_u8(out_answer, (uint8_t)kv_server_edition(server));
        break;
    case KV_FANOUT_SUBSCRIPTIONS:
        kv_pubsub_serve_update(server, asked->from, request, out_answer);
        break;
    case KV_FANOUT_REFRESH:
        kv_pubsub_await_announced(server);
        break;
    case KV_FANOUT_RUNNING:
        kv_server_describe_running(server, out_answer);
        break;
    case KV_FANOUT_SETTINGS:
        kv_settings_serve(server, request, out_answer);
        break;
    default: /* from a newer release */
        break;
    }
    return 0;
}
