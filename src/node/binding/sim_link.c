/* SPDX-License-Identifier: Apache-2.0 */
#include "node/binding/sim_link.h"

#include "base/mem.h"
#include "skein/file.h"
#include "skein/socket.h"

/* The default of --command-timeout-ms. */
#define TIMEOUT_NS UINT64_C(5000000000)
/* How much longer than the node a client waits, so that it hears the node's own reason. */
#define GRACE_NS UINT64_C(1500000000)
#define CONNECT_NS UINT64_C(500000000)
#define HEAD_BYTES 8

/* As skein_sim_addr, which is in a library that a node does not need. */
static struct skein_addr
address_of(uint32_t node)
{
    return (struct skein_addr){.ip = {[10] = 255, 255, 10, 0, 0, (uint8_t)node},
                               .port = SIM_LINK_PORT};
}

/* ---- messages, each after its length ---- */

static void
begin_message(struct wire_writer *message)
{
    message->count = 0;
    wire_put_u64(message, 0);
}

static int
send_message(int handle, struct wire_writer *message, uint64_t deadline_ns)
{
    wire_store(message->data, message->count - HEAD_BYTES, HEAD_BYTES);
    return skein_socket_send(handle, message->data, message->count, deadline_ns);
}

static int
receive_exactly(int handle, uint8_t *data, size_t count, uint64_t deadline_ns)
{
    for (size_t at = 0; at < count;) {
        ssize_t n = skein_socket_recv(handle, data + at, count - at, deadline_ns);
        if (n <= 0)
            return n < 0 ? (int)n : -SKEIN_EEOF;
        at += (size_t)n;
    }
    return 0;
}

static int
receive_message(int handle, struct wire_writer *message, uint64_t deadline_ns)
{
    uint8_t head[HEAD_BYTES];
    int rc = receive_exactly(handle, head, sizeof head, deadline_ns);
    if (rc < 0)
        return rc;
    size_t count = wire_load(head, sizeof head);
    message->count = 0;
    return receive_exactly(handle, wire_put_space(message, count), count, deadline_ns);
}

static void
put_call(struct wire_writer *out, const struct skein_gateway_call *call)
{
    const struct skein_partition_request *request = &call->request;
    wire_put_u8(out, (uint8_t)call->kind);
    wire_put_u8(out, (uint8_t)request->level);
    wire_put_u16(out, call->edition);
    wire_put_u8(out, call->wants_cursor);
    wire_put_u64(out, call->number);
    wire_put_u64(out, call->timeout_ns);
    wire_put_u64(out, request->stale_ns);
    wire_put_u64(out, request->session);
    wire_put_u64(out, request->sequence);
    wire_put_u8(out, request->key != NULL);
    wire_put_u64(out, request->key_bytes);
    if (request->key)
        wire_put_raw(out, request->key, request->key_bytes);
    wire_put_raw(out, request->command, request->command_bytes);
}

static struct skein_gateway_call
get_call(struct wire_reader *in)
{
    struct skein_gateway_call call = {.kind = (enum skein_gateway_kind)wire_get_u8(in)};
    struct skein_partition_request *request = &call.request;
    request->level = (enum skein_read_level)wire_get_u8(in);
    call.edition = wire_get_u16(in);
    call.wants_cursor = wire_get_u8(in) != 0;
    call.number = wire_get_u64(in);
    call.timeout_ns = wire_get_u64(in);
    request->stale_ns = wire_get_u64(in);
    request->session = wire_get_u64(in);
    request->sequence = wire_get_u64(in);
    bool has_key = wire_get_u8(in) != 0;
    request->key_bytes = wire_get_u64(in);
    if (has_key)
        request->key = wire_get_raw(in, request->key_bytes);
    request->command_bytes = wire_left(in);
    request->command = wire_get_raw(in, request->command_bytes);
    return call;
}

/* ---- a node ---- */

struct connection {
    struct sim_link_server *server;
    int handle;
    struct skein_gateway_call call;
    struct wire_writer answer; /* empty until the call is done */
    struct skein_waitq answered;
};

static void
on_done(struct skein_gateway_call *call, int status, const void *reply, size_t count)
{
    struct connection *connection = BASE_CONTAINER_OF(call, struct connection, call);
    skein_assert(connection->answer.count == 0);
    begin_message(&connection->answer);
    wire_put_u32(&connection->answer, (uint32_t)-status);
    wire_put_raw(&connection->answer, reply, count);
    skein_wake_all(&connection->answered);
}

/* The gateway has the call until it is done, which is at the latest when the gateway closes. */
static void
carry_out(struct connection *connection)
{
    connection->call.done = on_done;
    skein_waitq_init(&connection->answered);
    int rc = skein_gateway_submit(&connection->server->handle, &connection->call);
    if (rc < 0) {
        on_done(&connection->call, rc, NULL, 0);
        return;
    }
    gateway_dispatch(connection->server->gateway);
    skein_shield(true);
    while (connection->answer.count == 0)
        (void)!skein_wait(&connection->answered, SKEIN_NEVER);
    skein_shield(false);
}

static void
answer(void *arg)
{
    struct connection *connection = arg;
    struct wire_writer message = {0};
    if (receive_message(connection->handle, &message, skein_deadline_in(TIMEOUT_NS)) == 0) {
        struct wire_reader in = wire_reader_of(message.data, message.count);
        connection->call = get_call(&in);
        carry_out(connection);
        (void)send_message(connection->handle, &connection->answer, skein_deadline_in(TIMEOUT_NS));
    }
    wire_writer_deinit(&message);
    wire_writer_deinit(&connection->answer);
    skein_close(connection->handle);
    mem_free(connection);
}

static void
accept_calls(void *arg)
{
    struct sim_link_server *server = arg;
    struct skein_addr peer;
    while (!skein_cancelled()) {
        int handle = skein_socket_accept(server->listener, &peer, SKEIN_NEVER);
        if (handle < 0) {
            (void)skein_sleep(skein_deadline_in(CONNECT_NS));
            continue;
        }
        struct connection *connection = mem_alloc(sizeof *connection);
        *connection = (struct connection){.server = server, .handle = handle};
        if (skein_spawn(&server->scope, "client", answer, connection, SKEIN_STACK_SMALL) < 0) {
            skein_close(handle);
            mem_free(connection);
        }
    }
}

int
sim_link_serve(struct sim_link_server *server, const struct gateway_ops *ops,
               struct skein_node *node, uint32_t number)
{
    const struct skein_addr addr = address_of(number);
    *server = (struct sim_link_server){.ops = *ops, .listener = skein_socket_listen(&addr, 1024)};
    if (server->listener < 0)
        return server->listener;
    skein_gateway_init(&server->handle);
    server->gateway = gateway_open(&server->handle, NULL, &server->ops, node);
    skein_scope_init(&server->scope);
    int rc = skein_spawn(&server->scope, "clients", accept_calls, server, SKEIN_STACK_SMALL);
    if (rc < 0)
        sim_link_stop(server);
    return rc;
}

void
sim_link_stop(struct sim_link_server *server)
{
    gateway_close(server->gateway);
    skein_scope_cancel(&server->scope);
    skein_scope_join(&server->scope);
    skein_gateway_deinit(&server->handle);
    skein_close(server->listener);
}

/* ---- the clients ---- */

uint64_t
sim_link_deadline_ns(void *owner, uint64_t timeout_ns)
{
    if (timeout_ns == 0 || timeout_ns > TIMEOUT_NS)
        timeout_ns = TIMEOUT_NS;
    return skein_deadline_in(timeout_ns + GRACE_NS);
}

int
sim_link_execute(void *owner, const struct skein_gateway_call *call, struct wire_writer *scratch,
                 struct bytes *out_reply)
{
    const struct skein_addr addr = address_of(call->node);
    int handle = skein_socket_connect(&addr, skein_deadline_in(CONNECT_NS));
    if (handle < 0)
        return -SKEIN_ECLOSED;
    begin_message(scratch);
    put_call(scratch, call);
    int rc = send_message(handle, scratch, call->deadline_ns);
    if (rc == 0)
        rc = receive_message(handle, scratch, call->deadline_ns);
    skein_close(handle);
    if (rc < 0)
        return -SKEIN_EUNKNOWN;
    *out_reply = bytes_borrow(scratch->data + 4, scratch->count - 4);
    return -(int)wire_load(scratch->data, 4);
}
