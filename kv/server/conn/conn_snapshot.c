/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "kv/backup/export.h"
#include "kv/command/batch.h"
#include "kv/server/conn.h"
#include "kv/server/local.h"
#include "resp/resp.h"
#include "peer/conn/bulk.h"
#include "replica/snapshot/backup.h"
#include "skein/error.h"

/* Whether the command is SKEIN SNAPSHOT [STALE] [PIECES], or SKEIN SNAPSHOT STALE PIECES PARTIAL.
 */
bool
kv_conn_is_snapshot(const struct kv_arg *argv, uint32_t argc)
{
    if (argc < 2 || !kv_local_is(&argv[0], "skein") || !kv_local_is(&argv[1], "snapshot"))
        return false;
    uint32_t at = 2;
    at += at < argc && kv_local_is(&argv[at], "stale");
    at += at < argc && kv_local_is(&argv[at], "pieces");
    at += at == 4 && at < argc && kv_local_is(&argv[at], "partial");
    return at == argc;
}

bool
kv_conn_wants_stale_snapshot(const struct kv_conn *conn)
{
    return conn->parser.argc > 2 && kv_conn_is_snapshot(conn->parser.argv, conn->parser.argc) &&
           kv_local_is(&conn->parser.argv[2], "stale");
}

/* A linearizable read on this node proves that the node has applied all acknowledged writes. Being
 * the leader does not prove that, because the node may have been elected or deposed a moment
 * ago. */
int
kv_server_catch_up(const struct kv_server *server, uint64_t timeout_ns)
{
    struct replica_call calls[KV_GROUPS_MAX] = {{NULL}};
    struct wire_writer out = {0};
    int rc = 0;
    if (!server->options.replica)
        return 0;
    kv_batch_begin(&out, &server->options.limits);
    struct bytes command = bytes_copy(out.data, out.count);
    wire_writer_deinit(&out);
    for (uint32_t i = 0; i < server->group_count; i++)
        calls[i] = (struct replica_call){.replica = kv_server_group(server, i),
                                         .kind = REPLICA_READ,
                                         .level = REPLICA_FOLLOWER,
                                         .command = command};
    replica_submit_all(calls, server->group_count, skein_deadline_in(timeout_ns));
    for (uint32_t i = 0; i < server->group_count; i++) {
        bytes_unref(&calls[i].reply);
        /* A Raft group reports a split only after catching up, so that counts as success. */
        rc = rc < 0 || calls[i].status == -SKEIN_EMOVED ? rc : calls[i].status;
    }
    bytes_unref(&command);
    return rc;
}

bool
kv_server_is_partitioned(const struct kv_server *server)
{
    if (!server->partitions)
        return false;
    for (uint32_t i = 0; server->options.replica && i < server->group_count; i++)
        if (replica_check_unpartitioned(kv_server_group(server, i)) == -SKEIN_EMOVED)
            return true;
    return !server->options.replica || server->layout->epoch > 0;
}

struct download {
    struct kv_conn *conn;
    struct bulk_writer writer;
};

static int
put(void *arg, const void *data, size_t count)
{
    struct download *download = arg;
    return bulk_write(&download->writer, download->conn->stream, data, count,
                      download->conn->server->options.send_timeout_ns);
}

static int
send_pieces(struct kv_conn *conn, bool is_stale, bool is_announced)
{
    struct kv_server *server = conn->server;
    struct download download = {conn};
    struct backup_pieces pieces = {.sink = {.write = backup_pieces_write, .is_stale = is_stale},
                                   .put = put,
                                   .arg = &download,
                                   .is_announced = is_announced};
    char why[512] = "";
    if (conn->parser.argc == 5) /* PARTIAL */
        pieces.sink.leave_out = backup_pieces_leave_out;
    int rc = conn_output_flush(conn);
    if (rc < 0)
        return rc;
    rc = -SKEIN_EMOVED;
    if (!kv_server_is_partitioned(server))
        rc = replica_backup_send(server->options.replica, &pieces.sink, SKEIN_NEVER, why);
    if (rc == -SKEIN_EMOVED && server->partitions)
        rc = kv_export_backup(server->partitions, server->options.command_timeout_ns, &pieces.sink,
                              why);
    return backup_pieces_end(&pieces, rc, why);
}

/* Without PIECES, the reply is one bulk string. */
struct string {
    struct backup_sink sink;
    struct download download;
    bool has_begun;
};

static int
write_string(struct backup_sink *sink, const void *data, size_t count)
{
    struct string *string = BASE_CONTAINER_OF(sink, struct string, sink);
    char length[32];
    int rc = 0;
    if (count == 0)
        return 0;
    if (!string->has_begun && (rc = conn_output_flush(string->download.conn)) == 0)
        rc = put(&string->download, length,
                 (size_t)snprintf(length, sizeof length, "$%" PRIu64 "\r\n", sink->expected_bytes));
    string->has_begun = true;
    return rc < 0 ? rc : put(&string->download, data, count);
}

static int
send_string(struct kv_conn *conn, bool is_stale)
{
    struct string string = {{.write = write_string, .is_stale = is_stale, .needs_length = true},
                            {conn}};
    char why[512];
    int rc = -SKEIN_EMOVED;
    if (!kv_server_is_partitioned(conn->server))
        rc = replica_backup_send(conn->server->options.replica, &string.sink, SKEIN_NEVER, why);
    /* Once the length has been sent, an error can only end the connection. */
    if (string.has_begun)
        return rc < 0 ? rc : put(&string.download, "\r\n", 2);
    if (rc != -SKEIN_EMOVED) {
        kv_reply_errorf(conn_buffer_out(conn), "ERR %s", why);
        return 0;
    }
    /* The connection ends after this, because a client that expects a single reply would be out of
     * step. */
    kv_reply_simple(conn_buffer_out(conn), BACKUP_ANNOUNCEMENT
                    " the cluster is partitioned; use skein snapshot save of this node's version");
    conn->closing = true;
    return send_pieces(conn, is_stale, true);
}

static int
send_snapshot(struct kv_conn *conn, bool is_stale, bool wants_pieces)
{
    int rc = 0;
    if (!is_stale && !kv_server_is_partitioned(conn->server))
        rc = kv_server_catch_up(conn->server, conn->server->options.command_timeout_ns);
    if (rc == 0)
        return wants_pieces ? send_pieces(conn, is_stale, false) : send_string(conn, is_stale);
    if (rc == -EOPNOTSUPP)
        kv_reply_error(conn_buffer_out(conn), "WITNESS this node holds no data; use another node");
    else
        kv_conn_refuse_snapshot(conn, rc);
    return 0;
}

void
kv_conn_refuse_snapshot(struct kv_conn *conn, int rc)
{
    kv_reply_errorf(conn_buffer_out(conn),
                    "ERR no majority confirms that this node has every write (%s); save again "
                    "when there is a leader",
                    skein_error_name(rc));
}

int
kv_conn_send_snapshot(struct kv_conn *conn)
{
    struct kv_server *server = conn->server;
    if (server->downloads.count >= KV_SERVER_SNAPSHOTS_MAX) {
        kv_reply_errorf(conn_buffer_out(conn), "BUSY %u snapshots are being sent already",
                        KV_SERVER_SNAPSHOTS_MAX);
        return 0;
    }
    bool is_stale = kv_conn_wants_stale_snapshot(conn);
    bool wants_pieces = conn->parser.argc > 2u + is_stale;
    server->downloads.count++;
    int rc = kv_conn_push_pause(conn);
    if (rc == 0)
        rc = send_snapshot(conn, is_stale, wants_pieces);
    kv_conn_push_resume(conn);
    server->downloads.count--;
    return rc;
}
