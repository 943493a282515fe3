/* SPDX-License-Identifier: Apache-2.0 */
/* MONITOR: the commands of this node's clients as they arrive, and those of their scripts when
 * these have ended, through a subscriber's outbox. */
#include <inttypes.h>
#include <string.h>

#include "base/spare.h"
#include "kv/command/command.h"
#include "kv/machine/script_report.h"
#include "kv/server/local.h"
#include "kv/server/monitor.h"
#include "net/addr.h"
#include "resp/resp_reply.h"
#include "skein/shard.h"

/* A longer command is cut off. */
#define LINE_BYTES_MAX ((size_t)1 << 20)

static void
put_quoted(struct wire_writer *line, struct kv_arg arg)
{
    static const char escaped[] = "\\\"\n\r\t\a\b", letters[] = "\\\"nrtab";
    wire_put_raw(line, " \"", 2);
    for (size_t i = 0; i < arg.count && line->count < LINE_BYTES_MAX; i++) {
        const char *special = arg.data[i] ? strchr(escaped, arg.data[i]) : NULL;
        if (special)
            kv_local_printf(line, "\\%c", letters[special - escaped]);
        else if (arg.data[i] < ' ' || arg.data[i] > '~')
            kv_local_printf(line, "\\x%02x", arg.data[i]);
        else
            wire_put_u8(line, arg.data[i]);
    }
    wire_put_u8(line, '"');
}

static void
show(struct kv_server *server, uint8_t db, const char *sender, const struct kv_arg *argv,
     uint32_t argc)
{
    static const struct kv_arg redacted = {(const uint8_t *)"(redacted)", 10};
    uint32_t open_count = kv_public_argc(server, argv, argc);
    uint64_t now_us = skein_wall_ns() / 1000;
    struct wire_writer line = {0};
    kv_local_printf(&line, "+%" PRIu64 ".%06" PRIu64 " [%u %s]", now_us / 1000000, now_us % 1000000,
                    db, sender);
    for (uint32_t i = 0; i < argc && line.count < LINE_BYTES_MAX; i++)
        put_quoted(&line, i < open_count ? argv[i] : redacted);
    wire_put_raw(&line, "\r\n", 2);
    for (struct kv_conn *to = server->pubsub.monitors; to; to = to->subscriber->next_monitor)
        if (kv_conn_may_monitor(to)) /* its user or its rules may have changed since */
            kv_conn_push_raw(to, &line);
    wire_writer_deinit(&line);
}

void
kv_monitor_feed(struct kv_conn *conn)
{
    char peer[NET_ADDR_TEXT_BYTES];
    show(conn->server, conn->multi.open ? conn->multi.db : conn->db,
         net_addr_format(&conn->peer, peer), conn->parser.argv, conn->parser.argc);
}

bool
kv_monitor_traces(const struct kv_conn *conn, const struct kv_command *command)
{
    return conn->server->pubsub.monitors && command->counts_keys;
}

static struct bytes
next_reply(struct wire_reader *in)
{
    struct kv_reply_scan scan = {.resp3 = true};
    size_t left = wire_left(in);
    size_t bytes = kv_reply_scan(&scan, in->at, left, left) == 1 ? scan.position : left;
    const uint8_t *reply = wire_get_raw(in, bytes);
    skein_assert(reply); /* the scan ends within the input */
    return bytes_borrow(reply, bytes);
}

static void
show_trace(struct kv_server *server, struct bytes bulk)
{
    const uint8_t *head_end = memchr(bulk.data, '\n', bulk.count);
    size_t head_bytes = head_end ? (size_t)(head_end + 1 - bulk.data) : bulk.count;
    struct kv_batch_reader reader;
    struct kv_arg *argv = NULL;
    size_t capacity = 0;
    uint32_t argc;
    if (bulk.count < head_bytes + 2 ||
        kv_batch_open(&reader, bytes_borrow(bulk.data + head_bytes, bulk.count - head_bytes - 2)) <
            0)
        return;
    while (server->pubsub.monitors && kv_batch_next(&reader, &argv, &capacity, &argc) == 0)
        show(server, reader.context.db, "lua", argv, argc);
    mem_free(argv);
}

void
kv_monitor_unwrap(struct kv_conn *conn, struct bytes *replies)
{
    const size_t head_bytes = strlen(KV_TRACE_HEAD);
    struct wire_reader in = wire_reader_of(replies->data, replies->count);
    struct wire_writer plain = {0};
    while (wire_left(&in) > 0) {
        if (wire_left(&in) > head_bytes && memcmp(in.at, KV_TRACE_HEAD, head_bytes) == 0) {
            (void)wire_get_raw(&in, head_bytes);
            show_trace(conn->server, next_reply(&in));
            continue;
        }
        struct bytes reply = next_reply(&in);
        wire_put_raw(&plain, reply.data, reply.count);
    }
    if (plain.count < replies->count) {
        bytes_unref(replies);
        *replies = spare_take(&plain);
    }
    wire_writer_deinit(&plain);
}

void
kv_monitor_stop(struct kv_conn *conn)
{
    if (!conn->subscriber || !conn->subscriber->monitors)
        return;
    struct kv_conn **link = &conn->server->pubsub.monitors;
    while (*link != conn)
        link = &(*link)->subscriber->next_monitor;
    *link = conn->subscriber->next_monitor;
    conn->subscriber->monitors = false;
}

void
kv_local_monitor(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_conn *conn = local->conn;
    if (kv_conn_push_open(conn) < 0) {
        kv_reply_error(local->out, "ERR this node has no memory for another monitor");
        return;
    }
    if (!conn->subscriber->monitors) {
        conn->subscriber->monitors = true;
        conn->subscriber->next_monitor = local->server->pubsub.monitors;
        local->server->pubsub.monitors = conn;
    }
    kv_server_recall(local->server); /* only shard 0 feeds monitors */
    kv_reply_simple(local->out, "OK");
}
