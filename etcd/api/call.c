/* SPDX-License-Identifier: Apache-2.0 */
/* The steps that are common to all calls. */
#include "etcd/api/handlers.h"
#include "etcd/api/token.h"
#include "skein/timer.h"

#define IMPORT_SLACK_BYTES ((size_t)64 << 10)

enum { HEADER = 1 };
enum header_field { CLUSTER_ID = 1, MEMBER_ID, REVISION, RAFT_TERM };

/* ---- beginning ---- */

static bool
verify_token(struct etcd_call *call, struct etcd_store *store, struct etcd_arena *arena)
{
    struct skein_node_status status;
    skein_node_status(call->server->node, &status);
    return etcd_token_verify(store, call->token, status.now_ms, arena, &call->user);
}

/* Sets call->user from the token or the client certificate. A bad token gives an invalid user
 * instead of an error, so that its holder can still make calls that need no credentials, such as
 * logging in. */
static enum etcd_error
identify(struct etcd_call *call, struct etcd_arena *arena)
{
    struct etcd_store *store;
    call->user = (struct etcd_user){0};
    if (!call->token || !call->token[0]) {
        if (call->certificate_name)
            call->user.name = etcd_text(call->certificate_name);
        return ETCD_OK;
    }
    enum etcd_error error = etcd_server_store(call->server, ETCD_ANY_AGE, &store);
    if (error || verify_token(call, store, arena))
        return error;
    /* This node may not have the token's signing secret yet, so catch up and try again. */
    error = etcd_server_store(call->server, ETCD_LINEARIZABLE, &store);
    if (!error && !verify_token(call, store, arena))
        call->user = (struct etcd_user){etcd_text("?"), .password_revision = -1};
    return error;
}

static enum etcd_error
admit(struct etcd_call *call)
{
    struct etcd_server *server = call->server;
    size_t slack = call->method->command == ETCD_COMMAND_IMPORT ? IMPORT_SLACK_BYTES : 0;
    if (call->request.count > server->limits->request_bytes + slack)
        return ETCD_TOO_LARGE;
    if (call->requires_leader) {
        struct skein_node_status status;
        skein_node_status(server->node, &status);
        if (status.leader_node == 0)
            return ETCD_NO_LEADER;
        server->is_leaderless = false;
    }
    return call->method->is_local ? etcd_server_await_users(server) : etcd_server_ready(server);
}

static bool
fits(struct etcd_call *call, enum skein_http_tier tier, uint32_t fiber_count)
{
    if (skein_http_admit(call->x, tier, fiber_count) == 0)
        return true;
    if (tier == SKEIN_HTTP_TIER_ORDINARY)
        call->server->crowded_ns = skein_now_ns();
    return false;
}

/* A stream of renewals lasts as a watch does, so it only borrows the reserves (lease.c). */
static bool
borrow_reserve(struct etcd_call *call, uint32_t fiber_count)
{
    call->borrowed_ns = skein_now_ns();
    return fits(call, SKEIN_HTTP_TIER_ORDINARY, fiber_count) ||
           fits(call, SKEIN_HTTP_TIER_VITAL, fiber_count);
}

enum etcd_error
etcd_call_admit(struct etcd_call *call, size_t request_bytes, uint32_t fiber_count)
{
    const struct etcd_method *method = call->method;
    enum skein_http_tier tier = SKEIN_HTTP_TIER_ORDINARY;
    if (method->is_local) /* clients probe a node with these */
        return ETCD_OK;
    if (method->command == ETCD_COMMAND_RENEW) {
        tier = SKEIN_HTTP_TIER_LASTING;
        fiber_count++; /* for the renewal in flight */
    } else if (method->may_last || method->handle == etcd_handle_watch ||
               method->handle == etcd_handle_observe) {
        tier = SKEIN_HTTP_TIER_LASTING;
    }
    if (method->client_streams && !call->transport->wait_input)
        fiber_count++; /* for the inbox */
    if (fits(call, tier, fiber_count) ||
        (method->command == ETCD_COMMAND_RENEW && borrow_reserve(call, fiber_count))) {
        if (method->command && method->command != ETCD_COMMAND_RENEW)
            etcd_stalls_await_relief(call->server, request_bytes);
        return ETCD_OK;
    }
    /* Clients resume a stream on another node only after Unavailable. */
    enum etcd_error error = method->server_streams ? ETCD_MEMORY_IN_USE : ETCD_TOO_MANY_REQUESTS;
    etcd_metrics_begin(call);
    etcd_metrics_end(call, error, skein_coarse_now_ns());
    return error;
}

/* Whether only another node can help a client whose call has ended with @error. */
static bool
needs_another_node(const struct etcd_call *call, enum etcd_error error)
{
    if (error == ETCD_NO_LEADER)
        return call->method->server_streams && call->server->is_leaderless;
    return error == ETCD_LEFT_BEHIND || error == ETCD_WITNESS || error == ETCD_STORAGE;
}

/* This and identify_stream are not inlined, so that an idle stream has no arena on its stack. */
__attribute__((noinline)) static enum etcd_error
run_request(struct etcd_call *call)
{
    struct etcd_arena arena;
    void *message = NULL;
    etcd_arena_init(&arena);
    arena.pool = call->out.pool;
    enum etcd_error error =
        etcd_decode(&arena, call->method->request_type, call->request, &message);
    if (error == ETCD_NO_MEMORY)
        error = ETCD_TOO_MANY_REQUESTS;
    call->message = message;
    if (!error)
        error = identify(call, &arena);
    if (!error)
        error = call->method->handle(call, message);
    etcd_arena_deinit(&arena);
    return error;
}

__attribute__((noinline)) static enum etcd_error
identify_stream(struct etcd_call *call)
{
    struct etcd_span *name = &call->user.name;
    struct etcd_arena arena;
    etcd_arena_init(&arena);
    enum etcd_error error = identify(call, &arena);
    if (!error && name->count > 0) {
        uint8_t *copy = skein_http_alloc(call->x, name->count);
        if (copy)
            name->data = memcpy(copy, name->data, name->count);
        else
            error = ETCD_MEMORY_IN_USE;
    }
    etcd_arena_deinit(&arena);
    return error;
}

enum etcd_error
etcd_call_run(struct etcd_call *call)
{
    call->out = (struct etcd_buffer){.pool = &call->server->memory.pool};
    uint64_t began_ns = skein_coarse_now_ns();
    etcd_metrics_begin(call);
    enum etcd_error error = admit(call);
    if (!error && !call->method->client_streams)
        error = run_request(call);
    else if (!error && !(error = identify_stream(call)))
        error = call->method->handle(call, NULL);
    if (error == ETCD_CANCELED && call->server->is_stopping)
        error = ETCD_TIMED_OUT;
    /* A client that knows only a load balancer's address would resume on the same connection. */
    if (error && needs_another_node(call, error))
        skein_http_drain_connection(call->x);
    etcd_metrics_end(call, error, began_ns);
    etcd_buffer_deinit(&call->out);
    return error;
}

/* ---- the state ---- */

enum etcd_error
etcd_call_login(struct etcd_call *call, struct etcd_context *context)
{
    enum etcd_error error = etcd_context_login(context, call->user);
    call->auth_epoch = etcd_auth_epoch(&context->store->meta);
    call->was_logged_in |= !error;
    if (!error || !call->was_logged_in || !call->method->server_streams)
        return error;
    /* A new login cannot help a user who has been deleted. */
    if (call->user.password_revision > 0 && !etcd_user_get(context, call->user.name))
        return ETCD_PERMISSION_DENIED;
    return ETCD_LOGIN_ENDED;
}

/* Opens a context for the call's user. Call etcd_context_deinit afterwards, even after a
 * failure. */
static enum etcd_error
open_context(struct etcd_call *call, enum etcd_freshness freshness,
             struct etcd_context *out_context)
{
    etcd_context_init(out_context, NULL, &call->out);
    /* Read linearizably if the token may come from a node that is ahead of this node. */
    if (call->user.password_revision >= call->server->meta->auth_revision &&
        call->user.password_revision > 0)
        freshness = ETCD_LINEARIZABLE;
    enum etcd_error error = etcd_server_store(call->server, freshness, &out_context->store);
    return error ? error : etcd_call_login(call, out_context);
}

enum etcd_error
etcd_call_query(struct etcd_call *call, enum etcd_freshness freshness, etcd_apply_fn *read,
                const void *message)
{
    struct etcd_context context;
    struct etcd_store snapshot;
    enum etcd_error error = open_context(call, freshness, &context);
    if (!error) {
        etcd_store_snapshot(context.store, &snapshot);
        context.store = &snapshot;
        etcd_call_begin(call, snapshot.meta.revision);
        error = etcd_store_error(&snapshot, read(&context, message));
        etcd_store_close(&snapshot);
    }
    etcd_context_deinit(&context);
    return error ? error : etcd_call_send(call, 0);
}

enum etcd_error
etcd_call_as_reader(struct etcd_call *call, enum etcd_freshness freshness, struct etcd_keys keys,
                    struct etcd_store **out_store)
{
    struct etcd_context context;
    enum etcd_error error = open_context(call, freshness, &context);
    if (!error && !etcd_may(&context, ETCD_READ, keys))
        error = ETCD_PERMISSION_DENIED;
    *out_store = context.store;
    etcd_context_deinit(&context);
    /* Retry with a linearizable read, because the permission may just have been granted through
     * another node. */
    if (error == ETCD_PERMISSION_DENIED && freshness != ETCD_LINEARIZABLE)
        return etcd_call_as_reader(call, ETCD_LINEARIZABLE, keys, out_store);
    return error ? error : etcd_check_serving(&(*out_store)->meta);
}

enum etcd_error
etcd_call_as_user(struct etcd_call *call, enum etcd_freshness freshness,
                  struct etcd_store **out_store)
{
    struct etcd_context context;
    enum etcd_error error = open_context(call, freshness, &context);
    *out_store = context.store;
    etcd_context_deinit(&context);
    return error;
}

enum etcd_error
etcd_call_as_admin(struct etcd_call *call, enum etcd_freshness freshness,
                   struct etcd_store **out_store)
{
    struct etcd_context context;
    enum etcd_error error = open_context(call, freshness, &context);
    if (!error && !context.is_admin)
        error = ETCD_PERMISSION_DENIED;
    *out_store = context.store;
    etcd_context_deinit(&context);
    return error;
}

static enum etcd_error
admit_write(struct etcd_call *call, enum etcd_command kind, const void *message,
            size_t command_bytes, struct etcd_grant *out_grant)
{
    struct etcd_context context;
    if (!etcd_memory_is_limited(&call->server->memory))
        return ETCD_OK;
    enum etcd_error error = open_context(call, ETCD_ANY_AGE, &context);
    if (error) { /* this node may not know the user yet */
        etcd_context_deinit(&context);
        error = open_context(call, ETCD_LINEARIZABLE, &context);
    }
    if (!error)
        error = etcd_memory_admit(&call->server->memory, &context, kind, message, command_bytes,
                                  out_grant);
    etcd_context_deinit(&context);
    return error;
}

enum etcd_error
etcd_call_write(struct etcd_call *call, enum etcd_command kind, const ProtobufCMessage *message,
                struct etcd_reply *out_reply)
{
    /* Reject unauthenticated requests early, to keep them out of the log. The authoritative check
     * is made when the command is applied. */
    if (call->server->meta->auth_enabled &&
        (call->user.name.count == 0 || call->user.password_revision < 0)) {
        struct etcd_store *store;
        enum etcd_error error = etcd_call_as_user(call, ETCD_LINEARIZABLE, &store);
        *out_reply = (struct etcd_reply){0};
        if (error)
            return error;
    }
    struct etcd_buffer command = {.pool = call->out.pool};
    struct etcd_grant grant = {0};
    etcd_command_begin(&command, kind, call->user);
    if (message)
        etcd_encode(&command, message);
    else
        etcd_put_raw(&command, call->request.data, call->request.count);
    *out_reply = (struct etcd_reply){0};
    enum etcd_error error =
        admit_write(call, kind, message ? message : call->message, command.count, &grant);
    if (!error)
        error = etcd_server_write(call->server, &command, out_reply);
    etcd_buffer_deinit(&command);
    etcd_memory_release(&call->server->memory, &grant);
    return error;
}

enum etcd_error
etcd_call_write_and_respond(struct etcd_call *call, const ProtobufCMessage *message)
{
    struct etcd_reply reply;
    struct etcd_store *store;
    enum etcd_error error = etcd_call_write(call, call->method->command, message, &reply);
    /* Wait until this node has applied an admin command, so that later local reads see it. Such a
     * command gets no revision for which those reads could wait. */
    if (!error && etcd_command_needs_admin(call->method->command))
        (void)etcd_server_store(call->server, ETCD_LINEARIZABLE, &store);
    if (!error)
        etcd_put_raw(etcd_call_begin(call, reply.revision), reply.fields.data, reply.fields.count);
    skein_bytes_unref(&reply.bytes);
    if (call->out.failed)
        return ETCD_RESPONSE_TOO_LARGE;
    return error ? error : etcd_call_send(call, 0);
}

enum etcd_error
etcd_handle_write(struct etcd_call *call, void *message)
{
    return etcd_call_write_and_respond(call, NULL);
}

/* ---- responses ---- */

void
etcd_call_put_header(struct etcd_call *call, int64_t revision)
{
    struct etcd_buffer *out = &call->out;
    struct skein_node_status status;
    skein_node_status(call->server->node, &status);
    size_t header = etcd_nest_begin(out, HEADER);
    etcd_put_number(out, CLUSTER_ID, (int64_t)status.cluster_id);
    etcd_put_number(out, MEMBER_ID, status.node);
    etcd_put_number(out, REVISION, revision);
    etcd_put_number(out, RAFT_TERM, (int64_t)status.term);
    etcd_nest_end(out, header);
}

struct etcd_buffer *
etcd_call_begin(struct etcd_call *call, int64_t revision)
{
    etcd_buffer_clear(&call->out);
    etcd_call_put_header(call, revision);
    return &call->out;
}

enum etcd_error
etcd_call_send(struct etcd_call *call, size_t remaining_bytes)
{
    if (call->out.failed)
        return etcd_buffer_error(&call->out, ETCD_RESPONSE_TOO_LARGE);
    if (call->out.count + remaining_bytes > INT32_MAX)
        return ETCD_RESPONSE_TOO_LARGE;
    call->server->metrics.sent_bytes += call->out.count;
    etcd_stalls_begin_send(call, call->out.capacity);
    int rc = call->transport->send(call, etcd_buffer_span(&call->out), remaining_bytes);
    etcd_stalls_end_send(call);
    etcd_buffer_clear(&call->out);
    return rc < 0 ? ETCD_CANCELED : ETCD_OK;
}

enum etcd_error
etcd_call_respond(struct etcd_call *call, int64_t revision, const ProtobufCMessage *message)
{
    struct etcd_buffer *out = etcd_call_begin(call, revision);
    if (message)
        etcd_encode(out, message);
    return etcd_call_send(call, 0);
}
