/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The API over QUIC, on the node's peer port. Each call has a stream of its own:
 *
 *   client: {"operation": NAME, "args": {}, "token": TOKEN, "follow": true} LF, a value, the end
 *   node:   {"status": 200, "content_type": TYPE, "bytes": N} LF, the body, the end
 *
 * Without a token, the caller is the key of the connection.
 */
#include "skein/quic.h"

#include <inttypes.h>

#include "cluster/admin/internal.h"
#include "peer/conn/bulk.h"

/* The API may use only this many of the endpoint's 256 connections, so that the other members can
 * always connect. */
#define CONNECTION_COUNT_MAX 96
#define STRANGER_COUNT_MAX 32
#define STRANGER_NS (10 * SECOND_NS)
#define REQUEST_NS (10 * SECOND_NS)
#define CLOSE_BUSY 1

struct conn {
    struct net_guard_entry stranger;
    struct skein_admin *admin;
    struct skein_quic_conn *quic;
    struct skein_scope scope;
    struct skein_public_key key;
    struct skein_addr client;
    uint32_t failed_login_count;
    bool has_role; /* the connection's key or one of its calls has proven a role */
    bool is_evicted;
};

struct exchange {
    struct conn *conn;
    struct skein_stream *stream;
    struct skein_stream_reader reader;
    struct wire_writer value;
    struct bulk_writer writer;
    char buffer[ADMIN_REQUEST_BYTES_MAX];
};

static int
put(void *stream, const void *data, size_t count)
{
    return skein_stream_write(stream, data, count, skein_deadline_in(ADMIN_WRITE_NS));
}

static int
put_backup(void *arg, const void *data, size_t count)
{
    struct exchange *exchange = arg;
    return bulk_write(&exchange->writer, exchange->stream, data, count, ADMIN_WRITE_NS);
}

/* Writes @value as one line. NULL gives an empty line, which is a keep-alive. */
static int
put_line(void *stream, const json_t *value)
{
    struct wire_writer line = {0};
    if (value)
        admin_json_put(&line, value);
    else
        wire_put_u8(&line, '\n');
    int rc = put(stream, line.data, line.count);
    wire_writer_deinit(&line);
    return rc;
}

static int
put_head(struct skein_stream *stream, int status, const char *content_type, int64_t bytes)
{
    json_t *head = json_pack("{s:i,s:s?,s:o}", "status", status, "content_type", content_type,
                             "bytes", admin_json_count(bytes));
    int rc = put_line(stream, head);
    json_decref(head);
    return rc;
}

/* Returns the request, or NULL with the result set. */
static json_t *
read_request(struct admin_call *call, struct exchange *exchange)
{
    const char *line;
    ssize_t count =
        skein_stream_reader_until(&exchange->reader, '\n', &line, skein_deadline_in(REQUEST_NS));
    json_t *request = count > 0 ? admin_json_parse(line, (size_t)count, NULL) : NULL;
    json_t *args = json_object_get(request, "args");
    call->operation = admin_operation_find(admin_text(request, "operation"));
    if (!request || (args && json_object_update(call->args, args) < 0))
        admin_fail(call, 400, "invalid",
                   "a request is one line of JSON, up to 32 KiB, with \"operation\" and \"args\"");
    else if (!call->operation)
        admin_fail(call, 404, "not_found", "there is no such operation");
    else
        return request;
    json_decref(request);
    return NULL;
}

static bool
read_value(struct admin_call *call, struct exchange *exchange)
{
    uint64_t limit = admin_value_bytes_max(call);
    char piece[16 << 10];
    ssize_t count = call->operation->flags & ADMIN_TAKES_BYTES;
    while (count > 0 && exchange->value.count <= limit) {
        count = skein_stream_reader_read(&exchange->reader, piece, sizeof(piece),
                                         skein_deadline_in(REQUEST_NS));
        wire_put_raw(&exchange->value, piece, count > 0 ? (size_t)count : 0);
    }
    if (count > 0)
        admin_fail(call, 413, "too_large", "a value may have at most %" PRIu64 " bytes", limit);
    else if (count < 0)
        admin_fail(call, 400, "invalid", "cannot read the value: %s", skein_error_text((int)count));
    call->value = bytes_borrow(exchange->value.data, exchange->value.count);
    return count == 0;
}

/* Returns whether the call has been answered with a stream of events. */
static bool
run(struct admin_call *call, struct exchange *exchange, const json_t *request)
{
    const char *token = admin_text(request, "token");
    call->caller = (struct admin_caller){token[0] ? ADMIN_BY_TOKEN : ADMIN_BY_KEY, "quic",
                                         .secret = token, .key = exchange->conn->key};
    call->deadline_ns = skein_deadline_in(call->admin->options.timeout_ns);
    call->client = exchange->conn->client;
    bool authorized = admin_authorize(call);
    exchange->conn->has_role |= call->caller.role > SKEIN_ROLE_NONE;
    if (exchange->conn->has_role)
        net_guard_leave(&exchange->conn->stranger);
    if (!authorized || !read_value(call, exchange))
        return false;
    if (!(call->operation->flags & ADMIN_FOLLOWS) || !admin_is_true(request, "follow")) {
        admin_run(call);
        return false;
    }
    if (!admin_may_follow(call))
        return false;
    if (put_head(exchange->stream, 200, "application/x-ndjson", -1) == 0)
        admin_follow(call, put_line, exchange->stream);
    return true;
}

static int
send_body(struct admin_call *call, struct exchange *exchange)
{
    if (call->file < 0 && !call->produce)
        return admin_send_result(call, put, exchange->stream);
    return admin_send_result(call, put_backup, exchange);
}

static void
serve_stream(void *arg)
{
    struct exchange *exchange = arg;
    struct skein_stream *stream = exchange->stream;
    struct admin_call call;
    admin_call_init(&call, exchange->conn->admin);
    skein_stream_reader_init(&exchange->reader, stream, exchange->buffer, sizeof(exchange->buffer));
    json_t *request = read_request(&call, exchange);
    if (!request || !run(&call, exchange, request)) {
        admin_seal_result(&call);
        uint64_t bytes = call.file < 0 ? call.bytes.count : call.file_bytes;
        if (put_head(stream, call.status, call.content_type, call.produce ? -1 : (int64_t)bytes) <
                0 ||
            send_body(&call, exchange) < 0)
            skein_quic_stream_reset(stream);
    }
    skein_stream_close(stream);
    struct conn *conn = exchange->conn;
    if (call.login_failed && ++conn->failed_login_count == ACCESS_FAILED_LOGINS_MAX)
        skein_quic_conn_abort(conn->quic, 0);
    admin_call_deinit(&call);
    json_decref(request);
    wire_writer_deinit(&exchange->value);
    mem_free(exchange);
}

static void
serve_connection(void *arg)
{
    struct conn *conn = arg;
    uint64_t deadline_ns = skein_deadline_in(STRANGER_NS);
    for (;;) {
        struct skein_stream *stream;
        int rc = skein_quic_stream_accept(conn->quic, &stream,
                                          conn->has_role ? SKEIN_NEVER : deadline_ns);
        if (rc == -SKEIN_ETIMEDOUT && conn->has_role)
            continue;
        if (rc < 0)
            break;
        net_guard_hear(&conn->stranger);
        struct exchange *exchange = mem_zalloc(sizeof(*exchange));
        exchange->conn = conn;
        exchange->stream = stream;
        if (skein_spawn(&conn->scope, "admin-call", serve_stream, exchange, SKEIN_STACK_LARGE) <
            0) {
            skein_stream_close(stream);
            mem_free(exchange);
        }
    }
    skein_quic_conn_abort(conn->quic, 0);
    skein_scope_cancel(&conn->scope);
    skein_scope_join(&conn->scope);
    net_guard_leave(&conn->stranger);
    conn->admin->quic_conn_count -= !conn->is_evicted;
    skein_quic_conn_close(conn->quic);
    mem_free(conn);
}

static void
evict(struct net_guard_entry *entry)
{
    struct conn *conn = BASE_CONTAINER_OF(entry, struct conn, stranger);
    conn->is_evicted = true;
    conn->admin->quic_conn_count--;
    skein_quic_conn_abort(conn->quic, CLOSE_BUSY);
}

/* Any key can connect, so a connection is a stranger until it has proved a role. */
static void
count_connection(struct conn *conn)
{
    struct skein_admin *admin = conn->admin;
    uint64_t host = net_guard_host(&conn->client);
    bool has_place = ++admin->quic_conn_count <= CONNECTION_COUNT_MAX ||
                     net_guard_evict(&admin->quic_strangers, host);
    if (conn->has_role)
        return;
    if (has_place)
        net_guard_admit(&admin->quic_strangers, &conn->stranger, host);
    else
        evict(&conn->stranger);
}

static void
accept_connections(void *arg)
{
    struct skein_admin *admin = arg;
    struct skein_quic_conn *quic;
    while (skein_quic_accept(admin->quic, ADMIN_PROTOCOL, &quic, SKEIN_NEVER) == 0) {
        struct skein_quic_conn_info info;
        struct conn *conn = mem_alloc(sizeof(*conn));
        *conn = (struct conn){.admin = admin, .quic = quic};
        skein_scope_init(&conn->scope);
        skein_quic_conn_info(quic, &info);
        memcpy(conn->key.bytes, info.identity->key, sizeof(conn->key.bytes));
        conn->client = info.peer;
        conn->has_role = root_access_key_role(admin->root, &conn->key) > SKEIN_ROLE_NONE;
        if (skein_spawn(&admin->scope, "admin-quic", serve_connection, conn, SKEIN_STACK_SMALL) <
            0) {
            skein_quic_conn_close(quic);
            mem_free(conn);
            continue;
        }
        count_connection(conn);
    }
}

int
admin_quic_start(struct skein_admin *admin)
{
    struct skein_quic *quic = admin->quic;
    if (!quic)
        return 0;
    int rc = skein_quic_listen(quic, ADMIN_PROTOCOL);
    if (rc < 0 && rc != -SKEIN_EEXIST) /* -SKEIN_EEXIST is left from an earlier skein_admin_open */
        return rc;
    net_guard_init(&admin->quic_strangers,
                   (struct net_guard_options){.count_max = STRANGER_COUNT_MAX,
                                              .timeout_ns = STRANGER_NS,
                                              .evict = evict,
                                              .shares_socket = true});
    return skein_spawn(&admin->scope, "admin-accept", accept_connections, admin, SKEIN_STACK_LARGE);
}
