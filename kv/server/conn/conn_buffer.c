/* SPDX-License-Identifier: Apache-2.0 */
/* A connection's pending replies, and the buffers of its commands. */
#include <string.h>

#include "base/spare.h"
#include "kv/command/command.h"
#include "kv/server/conn.h"
#include "resp/resp3.h"

/* The minimum size of a buffer for commands. Only buffers of this size are kept for reuse. */
#define COMMAND_BYTES ((size_t)1024)

void
conn_buffer_deinit(struct kv_conn *conn)
{
    skein_assert(conn->sender.unsent_bytes == 0);
    bytes_unref(&conn->output.single);
    wire_writer_deinit(&conn->output.joined);
    conn_input_deinit(conn);
    bytes_unref(&conn->script);
}

struct skein_bytes_buf *
conn_buffer_command(struct kv_conn *conn, size_t bytes)
{
    struct kv_server *server = conn->server;
    if (server->buffers.spare_count == 0 || bytes > COMMAND_BYTES)
        return bytes_try_new(bytes > COMMAND_BYTES ? bytes : COMMAND_BYTES);
    return server->buffers.spares[--server->buffers.spare_count];
}

void
conn_buffer_command_done(struct kv_conn *conn, struct bytes *command)
{
    struct skein_bytes_buf *buf = command->buf;
    struct kv_server *server = conn->server;
    if (server->buffers.spare_count == BASE_COUNT_OF(server->buffers.spares) || !buf ||
        buf->refs > 1 || buf->capacity_bytes > COMMAND_BYTES) {
        bytes_unref(command);
        return;
    }
    server->buffers.spares[server->buffers.spare_count++] = buf;
    *command = (struct bytes){0};
}

struct wire_writer *
conn_buffer_out(struct kv_conn *conn)
{
    if (conn->output.single.count) {
        skein_assert(!conn->output.joined.count);
        wire_put_raw(&conn->output.joined, conn->output.single.data, conn->output.single.count);
        bytes_unref(&conn->output.single);
    }
    return &conn->output.joined;
}

void
conn_buffer_put(struct kv_conn *conn, const uint8_t *data, size_t count)
{
    struct wire_writer *out = &conn->output.joined;
    size_t added = conn->output.single.count + count; /* a single reply is copied there first */
    if (added > KV_CONN_PENDING_BYTES_MAX && added > out->capacity - out->count) {
        size_t capacity = out->count + added + KV_CONN_PENDING_BYTES_MAX;
        bool may_grow = spare_allows(capacity - out->capacity);
        uint8_t *grown = may_grow ? mem_try_realloc(out->data, capacity) : NULL;
        if (!grown) {
            kv_conn_kill(conn);
            return;
        }
        *out = (struct wire_writer){grown, out->count, capacity};
    }
    wire_put_raw(conn_buffer_out(conn), data, count);
}

void
conn_buffer_reply(struct kv_conn *conn, struct bytes reply)
{
    /* Copy a large reply now if it will have to be muted or converted to RESP3. Both need a copy,
     * and only conn_buffer_put can cope with a lack of memory for it. */
    bool is_copied = reply.count >= SPARE_LARGE_BYTES &&
                     (conn->output.mode != KV_REPLIES_ON ||
                      (conn->resp3 && kv_resp3_null(reply.data, reply.count, 0) < reply.count));
    if (!conn_buffer_pending(conn) && !is_copied) {
        conn->output.single = reply;
        return;
    }
    conn_buffer_put(conn, reply.data, reply.count);
    bytes_unref(&reply);
}

void
conn_buffer_count_reply(struct kv_conn *conn, const struct kv_command *command, size_t reply_start,
                        bool rejected)
{
    const uint8_t *data =
        conn->output.single.count ? conn->output.single.data : conn->output.joined.data;
    size_t count = conn_buffer_pending(conn);
    if (reply_start >= count)
        return;
    struct bytes reply = bytes_borrow(data + reply_start, count - reply_start);
    if (command && command->counts_keys)
        kv_acl_log_script(conn, reply);
    kv_stats_count_reply(&conn->server->command_stats, command, reply, rejected);
}

static void
drop_muted(struct kv_conn *conn)
{
    if (conn->output.mode == KV_REPLIES_ON)
        return;
    skein_assert(conn->output.resp3_begin <= conn->output.muted_begin);
    conn_buffer_out(conn)->count = conn->output.muted_begin;
}

void
conn_buffer_set_replies(struct kv_conn *conn, enum kv_replies replies)
{
    drop_muted(conn);
    conn->output.mode = replies;
    conn->output.muted_begin = conn_buffer_out(conn)->count;
}

void
conn_buffer_unmute(struct kv_conn *conn, size_t begin)
{
    struct wire_writer *out = &conn->output.joined;
    if (conn->output.mode == KV_REPLIES_ON)
        return;
    skein_assert(conn->output.muted_begin <= begin && begin < out->count);
    memmove(out->data + conn->output.muted_begin, out->data + begin, out->count - begin);
    out->count = conn->output.muted_begin += out->count - begin;
}

/* A reply without nulls needs no conversion. It may be shared, so it is never changed in place. */
static void
convert(struct kv_conn *conn)
{
    const struct bytes *reply = &conn->output.single;
    if (reply->count && kv_resp3_null(reply->data, reply->count, 0) == reply->count)
        return;
    struct wire_writer *out = conn_buffer_out(conn);
    out->count = kv_resp3_convert(out->data, out->count, conn->output.resp3_begin);
}

void
conn_buffer_speak(struct kv_conn *conn, bool resp3)
{
    if (conn->resp3 == resp3)
        return;
    drop_muted(conn);
    if (conn->resp3)
        convert(conn);
    conn->resp3 = resp3;
    conn->output.muted_begin = conn_buffer_out(conn)->count;
    conn->output.resp3_begin = conn_buffer_out(conn)->count;
}

void
conn_buffer_finish(struct kv_conn *conn)
{
    drop_muted(conn);
    if (conn->resp3)
        convert(conn);
    conn->output.resp3_begin = conn->output.muted_begin = 0;
}
