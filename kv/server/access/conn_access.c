/* SPDX-License-Identifier: Apache-2.0 */
/* A connection's TLS handshake, and the limits of an unauthenticated client
 * (kv/server/access/access.h).
 */
#include <string.h>

#include "cluster/admin/access.h"
#include "kv/server/conn.h"
#include "net/addr.h"
#include "obs/log.h"
#include "skein/shard.h"

#define HINT_NS UINT64_C(100000000)
/* What a program needs to log in at most. KV_UNAUTHENTICATED_NS also lets a person type. */
#define LOGIN_NS (10 * SECOND_NS)

void
kv_conn_track_unauthenticated(struct kv_conn *conn)
{
    if (conn->unauthenticated.until_ns)
        return;
    conn->unauthenticated.until_ns = skein_deadline_in(KV_UNAUTHENTICATED_NS);
    struct net_guard_entry *entry = &conn->unauthenticated.entry;
    net_guard_enter(&conn->server->access.unauthenticated_clients, entry,
                    net_guard_host(&conn->peer));
    if (conn->tls) /* a plain connection reads its socket directly */
        net_guard_watch(entry, conn->stream);
}

void
kv_conn_untrack_unauthenticated(struct kv_conn *conn)
{
    net_guard_leave(&conn->unauthenticated.entry);
    conn->unauthenticated.until_ns = 0;
}

void
kv_conn_cancel(struct kv_conn *conn)
{
    skein_scope_cancel(&conn->scope);
    if (conn->parked)
        poll_set_cancel(conn->parked);
}

void
kv_conn_end(struct kv_conn *conn)
{
    conn->closing = true;
    if (conn->migration.is_away)
        kv_server_recall(conn->server);
    if (conn->receiving)
        kv_conn_cancel(conn);
}

void
kv_conn_kill(struct kv_conn *conn)
{
    conn->closing = conn->killed = true;
    if (conn->sender.unsent_bytes > 0)
        skein_scope_cancel(&conn->sender.scope);
    kv_conn_cancel(conn);
}

static void
evict(struct net_guard_entry *entry)
{
    struct kv_conn *conn = BASE_CONTAINER_OF(entry, struct kv_conn, unauthenticated.entry);
    struct kv_server *server = conn->server;
    kv_conn_untrack_unauthenticated(conn);
    conn->unauthenticated.is_dropped = true;
    server->access.leaving_count++;
    kv_conn_kill(conn);
    server->access.unauthenticated_drop_count++;
}

void
kv_access_guard_init(struct kv_server *server)
{
    /* The limit on clients can change, and only decides how many young ones are spared here. */
    uint32_t count_max = kv_server_clients_max(server);
    net_guard_init(&server->access.unauthenticated_clients,
                   (struct net_guard_options){.count_max = count_max ? count_max : 1,
                                              .timeout_ns = LOGIN_NS,
                                              .evict = evict});
}

void
kv_conn_count_refusal(struct kv_conn *conn)
{
    if (++conn->unauthenticated.refusal_count < ACCESS_FAILED_LOGINS_MAX)
        return;
    conn->closing = true;
    conn->server->access.unauthenticated_drop_count++;
}

int
kv_conn_secure(struct kv_conn *conn)
{
    static const char hint[] = "-NOTLS this port requires TLS; connect with --tls or rediss://\r\n";
    struct kv_access *access = &conn->server->access;
    struct skein_tls_error error;
    if (!conn->tls)
        return 0;
    if (conn->closing || conn->server->stopping)
        return -SKEIN_ECANCELED;
    kv_conn_track_unauthenticated(conn);
    conn->receiving = true;
    int rc = skein_tls_accept(access->tls, &conn->stream, &error, SKEIN_NEVER);
    conn->receiving = false;
    skein_tls_stats_read(access->tls, &access->tls_stats);
    if (rc == 0) /* its certificate may name a user */
        kv_conn_log_out(conn);
    if (rc == 0 && conn->user.proof != KV_BY_NOTHING)
        kv_conn_untrack_unauthenticated(conn);
    if (rc == 0)
        return 0;
    /* A load balancer's health check connects and leaves, which is no cause for a warning. */
    char addr[NET_ADDR_TEXT_BYTES];
    obs_log(error.failure == SKEIN_TLS_TRANSPORT ? OBS_DEBUG : OBS_WARN, "kv",
            "TLS handshake failed", "client=%s check=%s why=\"%s\"",
            net_addr_format(&conn->peer, addr), skein_tls_failure_name(error.failure), error.text);
    if (error.failure == SKEIN_TLS_NOT_TLS)
        (void)!skein_stream_write(conn->stream, hint, strlen(hint), skein_deadline_in(HINT_NS));
    return rc;
}

void
kv_conn_check_input(struct kv_conn *conn)
{
    const uint8_t *input = conn->input.data + conn->input.begin;
    size_t count = conn->input.end - conn->input.begin;
    if (count > 0 || conn->info.command_count > 0)
        net_guard_hear(&conn->unauthenticated.entry);
    if (conn->info.command_count == 0 && count >= 2 && input[0] == 22 && input[1] == 3) {
        kv_reply_error(conn_buffer_out(conn), "ERR this port does not speak TLS");
        conn->server->stats.protocol_errors++;
    } else if (conn->user.proof == KV_BY_NOTHING && count > KV_UNAUTHENTICATED_COMMAND_BYTES_MAX) {
        kv_reply_error(conn_buffer_out(conn),
                       "NOAUTH Authentication required before a command of this size.");
        conn->server->access.unauthenticated_drop_count++;
    } else if (conn->unauthenticated.until_ns &&
               conn->active_ns >= conn->unauthenticated.until_ns) {
        conn->server->access.unauthenticated_drop_count++;
    } else {
        return;
    }
    conn->closing = true;
}
