/* SPDX-License-Identifier: Apache-2.0 */
/* MONITOR: the commands of this node's clients as they arrive, through a subscriber's outbox. */
#include <inttypes.h>
#include <string.h>

#include "kv/server/local.h"
#include "net/addr.h"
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

void
kv_monitor_feed(struct kv_conn *conn)
{
    static const struct kv_arg redacted = {(const uint8_t *)"(redacted)", 10};
    const struct kv_arg *argv = conn->parser.argv;
    uint32_t argc = conn->parser.argc, open_count = kv_public_argc(conn->server, argv, argc);
    uint64_t now_us = skein_wall_ns() / 1000;
    struct wire_writer line = {0};
    char peer[NET_ADDR_TEXT_BYTES];
    kv_local_printf(&line, "+%" PRIu64 ".%06" PRIu64 " [%u %s]", now_us / 1000000, now_us % 1000000,
                    conn->multi.open ? conn->multi.db : conn->db,
                    net_addr_format(&conn->peer, peer));
    for (uint32_t i = 0; i < argc && line.count < LINE_BYTES_MAX; i++)
        put_quoted(&line, i < open_count ? argv[i] : redacted);
    wire_put_raw(&line, "\r\n", 2);
    for (struct kv_conn *to = conn->server->pubsub.monitors; to; to = to->subscriber->next_monitor)
        if (kv_conn_may_monitor(to)) /* its user or its rules may have changed since */
            kv_conn_push_raw(to, &line);
    wire_writer_deinit(&line);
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
