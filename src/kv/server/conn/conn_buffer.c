/* SPDX-License-Identifier: Apache-2.0 */
#include <string.h>

#include "skein/fiber.h"
#include "skein/socket.h"
#include "kv/server/conn.h"
#include "resp/resp3.h"
#include "skein/error.h"
#include "skein/timer.h"

#define IN_BYTES_MIN ((size_t)4 << 10)
#define IN_BYTES_TOGETHER ((size_t)64 << 10)
#define SEND_BYTES_SOON ((size_t)256 << 10)
/* A buffer of commands is at least so big, and not kept when it is bigger. */
#define COMMAND_BYTES ((size_t)1024)

static void
compact(struct kv_conn *conn)
{
    if (conn->input.begin == 0)
        return;
    memmove(conn->input.data, conn->input.data + conn->input.begin,
            conn->input.end - conn->input.begin);
    conn->input.end -= conn->input.begin;
    conn->input.begin = 0;
}

static int
grow(struct kv_conn *conn)
{
    struct kv_server *server = conn->server;
    size_t wanted = conn->input.capacity ? conn->input.capacity * 2 : IN_BYTES_MIN;
    uint64_t total = server->buffers.query_bytes + wanted - conn->input.capacity;
    if (wanted > KV_CONN_IDLE_BYTES &&
        total > server->options.query_bytes_max * KV_SERVER_QUERY_COMMANDS_MAX)
        return -SKEIN_ENOMEM;
    uint8_t *grown = mem_try_realloc(conn->input.data, wanted);
    if (!grown)
        return -SKEIN_ENOMEM;
    server->buffers.query_bytes = total;
    conn->input.data = grown;
    conn->input.capacity = wanted;
    return 0;
}

/* A read that fills the buffer makes it grow, so that a whole pipeline is received at once and
 * shares one turn. */
int
conn_buffer_room(struct kv_conn *conn)
{
    skein_assert(!conn->receiving); /* the buffer may move */
    bool filled = conn->input.end == conn->input.capacity;
    compact(conn);
    bool full = conn->input.end == conn->input.capacity;
    if (!filled ||
        (!full && (conn->input.capacity >= IN_BYTES_TOGETHER || conn->unauthenticated.until_ns)))
        return 0;
    int rc = grow(conn);
    return full ? rc : 0;
}

bool
conn_buffer_is_big(const struct kv_conn *conn)
{
    return conn->input.capacity > KV_CONN_IDLE_BYTES ||
           conn->output.joined.capacity > KV_CONN_IDLE_BYTES;
}

static void
drop_in(struct kv_conn *conn)
{
    skein_assert(conn->server->buffers.query_bytes >= conn->input.capacity);
    conn->server->buffers.query_bytes -= conn->input.capacity;
    mem_free(conn->input.data);
    conn->input.data = NULL;
    conn->input.begin = conn->input.end = conn->input.capacity = 0;
}

static void
drop_pending(struct kv_conn *conn)
{
    bytes_unref(&conn->output.single);
    conn->output.joined.count = 0;
    conn->output.resp3_begin = conn->output.muted_begin = 0;
}

void
conn_buffer_shrink(struct kv_conn *conn)
{
    skein_assert(!conn_buffer_pending(conn));
    if (conn->output.joined.capacity > KV_CONN_IDLE_BYTES)
        wire_writer_deinit(&conn->output.joined);
    if (conn->input.begin < conn->input.end)
        return;
    if (conn->input.capacity > KV_CONN_IDLE_BYTES)
        drop_in(conn);
    kv_resp_shrink(&conn->parser);
}

void
conn_buffer_deinit(struct kv_conn *conn)
{
    drop_pending(conn);
    wire_writer_deinit(&conn->output.joined);
    wire_writer_deinit(&conn->input.ahead);
    drop_in(conn);
    bytes_unref(&conn->script);
}

struct bytes_buf *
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
    struct bytes_buf *buf = command->buf;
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
conn_buffer_reply(struct kv_conn *conn, struct bytes reply)
{
    if (!conn_buffer_pending(conn)) {
        conn->output.single = reply;
        return;
    }
    wire_put_raw(conn_buffer_out(conn), reply.data, reply.count);
    bytes_unref(&reply);
}

size_t
conn_buffer_pending(const struct kv_conn *conn)
{
    return conn->output.single.count + conn->output.joined.count;
}

void
conn_buffer_count_reply(struct kv_conn *conn, const struct kv_command *command, size_t mark,
                        bool rejected)
{
    const uint8_t *data =
        conn->output.single.count ? conn->output.single.data : conn->output.joined.data;
    size_t count = conn_buffer_pending(conn);
    if (mark >= count)
        return;
    struct bytes reply = bytes_borrow(data + mark, count - mark);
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

static void
count_replies(struct kv_server *server, uint64_t more, uint64_t less)
{
    server->buffers.reply_bytes += more - less;
    if (server->options.replica)
        replica_refuse_long_replies(server->options.replica,
                                    server->buffers.reply_bytes > KV_SERVER_REPLY_BYTES_MAX / 2);
}

int
conn_buffer_send(struct kv_conn *conn, uint64_t deadline_ns)
{
    struct kv_server *server = conn->server;
    drop_muted(conn);
    if (conn->resp3)
        convert(conn);
    size_t bytes = conn_buffer_pending(conn);
    if (!bytes) {
        kv_conn_push_wake(conn);
        return 0;
    }
    const uint8_t *data =
        conn->output.single.count ? conn->output.single.data : conn->output.joined.data;
    count_replies(server, bytes, 0);
    int rc = kv_conn_push_pause(conn, deadline_ns);
    if (rc == 0)
        rc = skein_stream_write(conn->stream, data, bytes, deadline_ns);
    kv_conn_push_resume(conn);
    count_replies(server, 0, bytes);
    drop_pending(conn);
    if (rc == 0)
        server->stats.output_bytes += bytes;
    return rc;
}

int
conn_buffer_send_if_long(struct kv_conn *conn)
{
    if (conn_buffer_pending(conn) <= SEND_BYTES_SOON || conn->output.is_held)
        return 0;
    return conn_buffer_send(conn, skein_coarse_now_ns() + conn->server->options.send_timeout_ns);
}

void
conn_buffer_received(struct kv_conn *conn, size_t count)
{
    skein_assert(count > 0 && count <= conn->input.capacity - conn->input.end);
    conn->input.end += count;
    conn->server->stats.input_bytes += count;
    conn->active_ns = skein_coarse_now_ns();
}
