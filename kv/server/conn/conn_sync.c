/* SPDX-License-Identifier: Apache-2.0 */
/* REPLCONF and SYNC, as far as `redis-cli --rdb` uses them: one RDB file, and no stream of changes
 * after it. A Redis replica is refused, because it would silently stay behind. */
#include <stdio.h>
#include <string.h>

#include "core/fiber/fiber.h"
#include "kv/backup/export.h"
#include "kv/machine/libraries.h"
#include "kv/machine/machine.h"
#include "kv/rdb/rdb.h"
#include "kv/server/local.h"
#include "obs/log.h"
#include "replica/replica.h"
#include "replica/snapshot/state_stream.h"
#include "skein/error.h"
#include "skein/fiber.h"
#include "skein/shard.h"

#define PIECE_BYTES ((size_t)128 << 10)
#define MARK_BYTES 40

struct export
{
    struct rdb_writer writer;
    struct kv_conn *conn;
    struct keyspace views[KV_GROUPS_MAX];
    struct state_pin *pins[KV_GROUPS_MAX];
    struct progress_task task;
    uint64_t sent_bytes;
    int failure;
    struct skein_fiber *sender;
};

void
kv_local_replconf(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_conn *conn = local->conn;
    if (argc % 2 == 0) {
        kv_reply_error(local->out, "ERR syntax error");
        return;
    }
    for (uint32_t i = 1; i < argc; i += 2) {
        if (kv_local_is(&argv[i], "capa")) {
            conn->sync.takes_mark |= kv_local_is(&argv[i + 1], "eof");
        } else if (kv_local_is(&argv[i], "rdb-only")) {
            conn->sync.file_only = kv_local_is(&argv[i + 1], "1");
        } else if (kv_local_is(&argv[i], "rdb-filter-only") &&
                   kv_local_is(&argv[i + 1], "functions")) {
            conn->sync.functions_only = true;
        } else {
            kv_local_error_about(local, "ERR Unrecognized REPLCONF option: ", &argv[i], "");
            return;
        }
    }
    kv_reply_simple(local->out, "OK");
}

static int
send_bytes(struct kv_conn *conn, const void *data, size_t count)
{
    conn->server->stats.output_bytes += count;
    return skein_stream_write(conn->stream, data, count,
                              skein_deadline_in(conn->server->options.send_timeout_ns));
}

static void
check_pins(struct export *export)
{
    uint32_t group_count = export->conn->server->group_count;
    for (uint32_t i = 0; i < group_count && export->failure == 0; i++)
        export->failure = state_pin_check(export->pins[i], export->sent_bytes / group_count);
}

static bool
flush(struct rdb_writer *writer)
{
    struct export *export = BASE_CONTAINER_OF(writer, struct export, writer);
    export->failure = send_bytes(export->conn, writer->out.data, writer->out.count);
    export->sent_bytes += writer->out.count;
    progress_reach(&export->task, export->sent_bytes);
    check_pins(export);
    rdb_writer_take(writer);
    return export->failure == 0;
}

static void
put_library(void *writer, struct kv_arg name, struct kv_arg code)
{
    rdb_write_library(writer, code);
}

/* The length is not known ahead, so a random mark stands before and behind the file. */
static int
send_mark(struct kv_conn *conn, char mark[MARK_BYTES])
{
    char head[MARK_BYTES + 8];
    skein_entropy(mark, MARK_BYTES);
    for (size_t i = 0; i < MARK_BYTES; i++)
        mark[i] = "0123456789abcdef"[mark[i] & 15];
    return send_bytes(conn, head,
                      (size_t)snprintf(head, sizeof(head), "$EOF:%.*s\r\n", MARK_BYTES, mark));
}

static int
send_file(struct export *export)
{
    struct kv_conn *conn = export->conn;
    struct rdb_writer *writer = &export->writer;
    char mark[MARK_BYTES];
    int rc = send_mark(conn, mark);
    if (rc < 0)
        return rc;
    rdb_write_head(writer);
    kv_keyspace_meta_each(&export->views[0], KV_ROWS_OF(KV_ROW_LIBRARY), put_library, writer);
    for (uint32_t i = 0; i < conn->server->group_count && rc == 0; i++) {
        struct keyspace *keys = &export->views[i];
        for (keys->db = 0; keys->db < KV_DB_COUNT && !conn->sync.functions_only; keys->db++)
            rdb_write_database(writer, keys, KV_SLOTS_ALL);
        rc = export->failure ? export->failure : keys->failure;
    }
    if (rc < 0)
        return rc;
    rdb_write_end(writer);
    wire_put_raw(&writer->out, mark, MARK_BYTES);
    return send_bytes(conn, writer->out.data, writer->out.count);
}

static void
guard_main(void *arg)
{
    struct export *export = arg;
    while (export->failure == 0) {
        if (skein_sleep(skein_deadline_in(STATE_PIN_CHECK_NS)) < 0)
            return;
        check_pins(export);
    }
    fiber_expire(export->sender);
}

/* A second fiber interrupts the export once it pins too much. A client that has stopped reading
 * would otherwise keep that memory, and slow all writes down, until its send times out. */
static int
send_guarded(struct export *export)
{
    struct skein_scope guard;
    struct skein_deadline deadline;
    int rc = conn_output_flush(export->conn);
    if (rc < 0)
        return rc;
    export->sender = skein_fiber_self();
    skein_scope_init(&guard);
    skein_deadline_push(&deadline, SKEIN_NEVER); /* its pop undoes fiber_expire */
    rc = skein_spawn(&guard, "export-guard", guard_main, export, SKEIN_STACK_SMALL);
    if (rc == 0)
        rc = send_file(export);
    skein_scope_cancel(&guard);
    skein_scope_join(&guard);
    skein_deadline_pop(&deadline);
    return rc;
}

static int
export_all(struct kv_conn *conn)
{
    struct kv_server *server = conn->server;
    struct export *export = mem_zalloc(sizeof(*export));
    export->writer = (struct rdb_writer){.flush = flush, .flush_bytes = PIECE_BYTES};
    export->conn = conn;
    replica_progress_begin(server->options.replica, &export->task, PROGRESS_BACKUP, 0);
    progress_phase(&export->task, "exporting", 0);
    for (uint32_t i = 0; i < server->group_count; i++)
        export->pins[i] = state_pin_open(kv_server_group(server, i), "export");
    for (uint32_t i = 0; i < server->group_count; i++)
        kv_keyspace_open_view(&export->views[i],
                              kv_machine_keys(replica_machine(kv_server_group(server, i))));
    int rc = send_guarded(export);
    for (uint32_t i = 0; i < server->group_count; i++) {
        kv_keyspace_deinit(&export->views[i]);
        state_pin_close(export->pins[i]);
    }
    progress_end(&export->task);
    wire_writer_deinit(&export->writer.out);
    mem_free(export);
    return rc;
}

struct relay {
    struct kv_export export;
    struct kv_conn *conn;
    bool begun;
    char mark[MARK_BYTES];
};

/* Before the file, newlines keep the client waiting. Within it there is no way to. */
static int
relay_bytes(struct kv_export *export, const void *data, size_t count)
{
    struct relay *relay = BASE_CONTAINER_OF(export, struct relay, export);
    if (count == 0)
        return relay->begun ? 0 : send_bytes(relay->conn, "\n", 1);
    int rc = relay->begun ? 0 : send_mark(relay->conn, relay->mark);
    relay->begun = true;
    return rc < 0 ? rc : send_bytes(relay->conn, data, count);
}

static void
export_partitions(struct kv_conn *conn)
{
    struct kv_server *server = conn->server;
    struct relay relay = {{server->partitions,
                           conn->sync.functions_only ? KV_EXPORT_FUNCTIONS : KV_EXPORT_KEYS,
                           server->options.command_timeout_ns, relay_bytes},
                          conn};
    char why[512];
    if (conn_output_flush(conn) < 0)
        return;
    if (kv_export_run(&relay.export, why) == 0)
        (void)!send_bytes(conn, relay.mark, MARK_BYTES);
    else if (!relay.begun)
        kv_reply_errorf(conn_buffer_out(conn), "ERR %s", why);
    else
        obs_log(OBS_WARN, "kv", "RDB export failed", "why=\"%s\"", why);
}

static bool
is_whole(const struct kv_server *server)
{
    for (uint32_t i = 0; i < server->group_count; i++)
        if (!replica_machine_is_whole(kv_server_group(server, i)))
            return false;
    return true;
}

void
kv_local_sync(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_conn *conn = local->conn;
    struct kv_server *server = local->server;
    if (!conn->sync.takes_mark || !conn->sync.file_only || kv_conn_subscriptions(conn)) {
        kv_reply_error(local->out, "ERR this server takes no Redis replicas; SYNC only serves "
                                   "redis-cli --rdb of version 6.2 or later");
        return;
    }
    int rc = kv_server_is_partitioned(server)
                 ? 0
                 : kv_server_catch_up(server, server->options.command_timeout_ns);
    bool partitioned = kv_server_is_partitioned(server); /* also if it has only just become so */
    if (!partitioned && (rc < 0 || !is_whole(server))) {
        kv_conn_error(local->out, rc < 0 ? rc : -SKEIN_EBUSY, true,
                      server->options.command_timeout_ns);
    } else if (server->downloads.count >= KV_SERVER_SNAPSHOTS_MAX) {
        kv_reply_errorf(local->out, "BUSY %u snapshots are being sent already",
                        KV_SERVER_SNAPSHOTS_MAX);
    } else {
        /* After a failure the file lacks its mark, so the client knows from the end of the stream.
         */
        server->downloads.count++;
        conn->closing = true;
        if (partitioned)
            export_partitions(conn);
        else
            (void)!export_all(conn);
        server->downloads.count--;
    }
}
