/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A connection that fibers share. A caller appends its command to `out`, joins the queue and wakes
 * the writer. The writer runs after every fiber that was ready, so one write takes all their
 * commands. The reader hands the replies out in order.
 *
 * The reader is the fiber of the attempt to connect (net/dialer.h), which goes on to serve.
 */
#include <errno.h>

#include "core/fiber/fiber.h"
#include "db/redis/internal.h"
#include "net/dialer.h"
#include "skein/net.h"
#include "skein/timer.h"

#define OUT_BYTES_KEPT ((size_t)256 << 10)
#define IDLE_COUNT_MAX REDIS_WINDOW
#define KEEPALIVE_IDLE_S 30
#define KEEPALIVE_INTERVAL_S 10
#define KEEPALIVE_COUNT 6

struct redis_link {
    struct skein_redis *redis;
    struct redis_node *node;
    struct skein_list idle; /* in the node's list, between private uses */
    uint32_t reference_count;
    struct redis_wire wire;
    struct skein_scope fibers;
    struct wire_writer out, writing;
    struct skein_waitq writer, room;
    struct skein_list queue;
    size_t queued_bytes;
    uint64_t submitted_count, sent_count;
    uint64_t busy_since_ns; /* when the queue was last empty */
    bool blocks;            /* of the request that began the queue */
    bool keeps_alive;
    uint64_t last_write; /* as in redis_node */
    struct net_attempt attempt;
    struct skein_redis_reply dial_error;
    int failure;
    const char *why;      /* static */
    uint64_t role_number; /* of the last request that asked for the role */
    bool seems_replica;   /* by the latest answer to such a request */
};

static int
explain(const struct redis_link *link, struct redis_request *request, int rc, const char *why)
{
    return redis_fail(&request->reply, rc, "%s:%u: %s", link->node->host, link->node->port, why);
}

static void
complete(struct redis_link *link, struct redis_request *request, int rc)
{
    list_remove(&request->queue);
    link->queued_bytes -= request->bytes;
    request->rc = rc;
    request->sent = request->number <= link->sent_count;
    skein_redis_reply_deinit(&request->first_error);
    if (request->abandoned) {
        skein_redis_reply_deinit(&request->reply);
        mem_free(request);
    } else {
        skein_wake_one(&request->waiter);
    }
    skein_wake_all(&link->room);
}

/* A bad reply is the fault of the first request; the others have only lost their connection. */
static void
fail(struct redis_link *link, int rc, const char *why)
{
    if (link->failure)
        return;
    link->failure = -SKEIN_ECLOSED;
    link->why = why;
    redis_wait_note_loss(link->redis, link->last_write);
    skein_scope_cancel(&link->fibers);
    if (rc != -SKEIN_EPROTO && rc != -SKEIN_ETOOBIG && rc != -SKEIN_ENOMEM)
        rc = -SKEIN_ECLOSED;
    struct skein_list *first;
    for (; (first = list_pop_front(&link->queue)); rc = -SKEIN_ECLOSED) {
        struct redis_request *request = LIST_ENTRY(first, struct redis_request, queue);
        complete(link, request, explain(link, request, rc, why));
    }
}

static void
write_commands(void *arg)
{
    struct redis_link *link = arg;
    while (!link->failure) {
        if (link->out.count == 0) {
            (void)!skein_wait(&link->writer, SKEIN_NEVER);
            continue;
        }
        struct wire_writer full = link->out;
        link->out = link->writing;
        link->writing = full;
        link->sent_count = link->submitted_count;
        link->redis->stats.write_count++;
        int rc = skein_stream_write(link->wire.stream, full.data, full.count, SKEIN_NEVER);
        if (rc < 0)
            fail(link, rc, skein_error_text(rc));
        link->writing.count = 0;
        if (link->writing.capacity > OUT_BYTES_KEPT)
            wire_writer_deinit(&link->writing);
    }
}

/* EXECABORT only says that an earlier reply was an error, so that one is reported. If MULTI itself
 * was refused, the commands ran one by one, and the caller must not take them for undone. */
static int
settle_transaction(struct redis_request *request)
{
    if (request->first_error.type != SKEIN_REDIS_ERROR || request->reply.type != SKEIN_REDIS_ERROR)
        return 0;
    if (!redis_is_error(&request->reply, "EXECABORT"))
        return redis_fail(&request->reply, -SKEIN_EPROTO, "MULTI was refused: %s",
                          request->first_error.data);
    skein_redis_reply_deinit(&request->reply);
    request->reply = request->first_error;
    request->first_error = (struct skein_redis_reply){0};
    return 0;
}

static void
take_reply(struct redis_link *link, struct skein_redis_reply *reply)
{
    if (reply->type == SKEIN_REDIS_PUSH || list_is_empty(&link->queue)) {
        if (reply->type != SKEIN_REDIS_PUSH)
            fail(link, -SKEIN_EPROTO, "the server sent a reply that nobody asked for");
        skein_redis_reply_deinit(reply);
        return;
    }
    struct redis_request *request = LIST_ENTRY(link->queue.next, struct redis_request, queue);
    if (request->awaits_role) {
        request->awaits_role = false;
        link->seems_replica = redis_role_is_replica(reply);
        skein_redis_reply_deinit(reply);
    } else if (--request->left_count == 0) {
        request->reply = *reply;
        request->ran_on_replica = request->needs_role && link->seems_replica;
        if (request->writes && reply->type != SKEIN_REDIS_ERROR) {
            request->write_epoch = redis_wait_note_write(link->redis, link->node);
            link->last_write = link->node->last_write;
        }
        complete(link, request, request->transaction ? settle_transaction(request) : 0);
    } else if (reply->type == SKEIN_REDIS_ERROR && request->first_error.type != reply->type) {
        request->first_error = *reply;
    } else {
        skein_redis_reply_deinit(reply);
    }
}

/* Every call retries, so together they would flood a server that accepts and hangs up. A refusal is
 * not paced, because calls do not retry after it and each needs the server's present verdict. */
static void
pace(struct redis_node *node, int rc, bool has_failed_login)
{
    if (rc < 0 && has_failed_login && rc != -SKEIN_EIDENTITY && rc != -SKEIN_EREFUSED)
        node->redial_ns = net_redial_at(&node->redial, node->redial_ns == 0);
    else
        node->redial_ns = 0;
}

/* redis_wire_open applies connect_ns to each of its connections. */
static int
dial(struct net_attempt *attempt, uint64_t deadline_ns)
{
    struct redis_link *link = BASE_CONTAINER_OF(attempt, struct redis_link, attempt);
    if (link->failure)
        return redis_fail(&link->dial_error, link->failure, "%s", link->why);
    if (link->wire.stream)
        return 0;
    uint32_t failed_count = link->node->failed_login_count;
    int rc = redis_wire_open(&link->wire, link->redis, link->node, &link->dial_error, deadline_ns);
    if (link == link->node->shared)
        pace(link->node, rc, link->node->failed_login_count != failed_count);
    redis_node_dialed(link->node, rc, link->wire.replica);
    if (rc < 0)
        fail(link, rc, "it could not connect");
    return rc;
}

static void
read_replies(struct net_attempt *attempt)
{
    struct redis_link *link = BASE_CONTAINER_OF(attempt, struct redis_link, attempt);
    while (!link->failure) {
        struct skein_redis_reply reply;
        int rc = redis_wire_read(&link->wire, &reply, SKEIN_NEVER);
        if (rc == 0)
            take_reply(link, &reply);
        else
            fail(link, rc,
                 rc == -SKEIN_EEOF      ? "the server closed the connection"
                 : rc == -SKEIN_ETOOBIG ? "a reply is larger than reply_bytes_max"
                                        : skein_error_text(rc));
    }
}

struct redis_link *
redis_link_open(struct skein_redis *redis, struct redis_node *node, uint64_t deadline_ns)
{
    static const struct net_attempt_kind kind = {"redis-read", SKEIN_STACK_SMALL, dial,
                                                 read_replies};
    struct redis_link *link = mem_zalloc(sizeof(*link));
    link->redis = redis;
    link->node = node;
    link->reference_count = 1;
    list_init(&link->queue);
    skein_scope_init(&link->fibers);
    skein_waitq_init(&link->writer);
    skein_waitq_init(&link->room);
    /* Such a function has its own limits, which depend on the call. */
    if (redis->connect && (link->attempt.result = dial(&link->attempt, deadline_ns)) < 0)
        return link;
    int rc = skein_spawn_in(fiber_home_group(redis->group), &link->fibers, "redis-write",
                            write_commands, link, SKEIN_STACK_SMALL);
    if (rc == 0)
        rc = net_attempt_begin(&link->attempt, &kind, &link->fibers, redis->group, SKEIN_NEVER);
    if (rc < 0) {
        link->attempt.result =
            redis_fail(&link->dial_error, rc, "cannot start a fiber: %s", skein_error_text(rc));
        fail(link, rc, "it could not connect");
    }
    return link;
}

int
redis_link_await(struct redis_link *link, struct skein_redis_reply *reply, uint64_t deadline_ns)
{
    if (link->redis->connect && link->attempt.result == 0)
        return 0; /* redis_link_open has connected */
    int rc = net_attempt_await(&link->attempt, deadline_ns);
    if (rc == 0 && link->attempt.result < 0)
        return redis_fail(reply, link->attempt.result, "%s", link->dial_error.data);
    if (rc == 0)
        return 0;
    /* Until the attempt ends, the node counts as unreachable, so that a replica can serve. */
    redis_node_dialed(link->node, rc, false);
    return redis_fail(reply, rc, "%s:%u: %s", link->node->host, link->node->port,
                      skein_error_text(rc));
}

struct redis_node *
redis_link_node(const struct redis_link *link)
{
    return link->node;
}

struct redis_wire *
redis_link_wire(struct redis_link *link)
{
    return &link->wire;
}

struct redis_link *
redis_link_retain(struct redis_link *link)
{
    link->reference_count++;
    return link;
}

void
redis_link_release(struct redis_link *link)
{
    if (!link || --link->reference_count > 0)
        return;
    fail(link, -SKEIN_ECLOSED, "closed");
    skein_scope_join(&link->fibers);
    redis_wire_close(&link->wire);
    skein_redis_reply_deinit(&link->dial_error);
    wire_writer_deinit(&link->out);
    wire_writer_deinit(&link->writing);
    mem_free(link);
}

/* When the server will have been silent for too long. A blocking command has await_blocked
 * instead. */
static uint64_t
silence_deadline(const struct redis_link *link)
{
    uint64_t since_ns =
        link->busy_since_ns > link->wire.received_ns ? link->busy_since_ns : link->wire.received_ns;
    if (link->wire.is_gathering)
        since_ns = skein_now_ns();
    uint64_t at_ns;
    if (link->blocks || __builtin_add_overflow(since_ns, link->redis->options.silence_ns, &at_ns))
        return SKEIN_NEVER;
    return at_ns;
}

bool
redis_link_usable(struct redis_link *link)
{
    if (!list_is_empty(&link->queue) && skein_coarse_now_ns() >= silence_deadline(link))
        fail(link, -SKEIN_ECLOSED, "the server was silent for longer than silence_ns");
    return !link->failure;
}

/* One wait, which also ends when the server's silence has to be checked. */
static int
wait_on(struct redis_link *link, struct skein_waitq *queue, uint64_t deadline_ns)
{
    uint64_t silence_ns = silence_deadline(link);
    if (deadline_ns <= silence_ns)
        return skein_wait(queue, deadline_ns);
    int rc = skein_wait(queue, silence_ns);
    if (rc != -SKEIN_ETIMEDOUT)
        return rc;
    (void)redis_link_usable(link);
    return 0;
}

static size_t
estimate_bytes(const struct redis_request *request)
{
    size_t bytes = sizeof(*request);
    for (size_t s = 0; s < request->step_count; s++)
        for (size_t i = 0; i < request->steps[s].argc; i++)
            bytes += request->steps[s].argv[i].bytes + 8;
    return bytes;
}

static void
encode(struct wire_writer *out, const struct redis_request *request)
{
    if (request->asking)
        wire_put_raw(out, "*1\r\n$6\r\nASKING\r\n", 16);
    if (request->transaction)
        wire_put_raw(out, "*1\r\n$5\r\nMULTI\r\n", 15);
    for (size_t s = 0; s < request->step_count; s++)
        redis_encode(out, &request->prefix, &request->steps[s]);
    if (request->transaction)
        wire_put_raw(out, "*1\r\n$4\r\nEXEC\r\n", 14);
}

/* Nothing else shows that the peer of a command that blocks for long has vanished. */
static void
keep_alive(struct redis_link *link)
{
    int handle = skein_stream_socket(link->wire.stream);
    link->keeps_alive = true;
    if (handle < 0 || link->node->port == 0)
        return;
    (void)!skein_net_set(handle, SKEIN_SOCKET_KEEPALIVE_IDLE_S, KEEPALIVE_IDLE_S);
    (void)!skein_net_set(handle, SKEIN_SOCKET_KEEPALIVE_INTERVAL_S, KEEPALIVE_INTERVAL_S);
    (void)!skein_net_set(handle, SKEIN_SOCKET_KEEPALIVE_COUNT, KEEPALIVE_COUNT);
    (void)!skein_net_set(handle, SKEIN_SOCKET_KEEPALIVE, 1);
}

int
redis_link_submit(struct redis_link *link, struct redis_request *request, uint64_t deadline_ns)
{
    size_t bytes_max = link->redis->options.queue_bytes_max;
    skein_assert(link->wire.stream != NULL);
    skein_redis_reply_deinit(&request->reply);
    request->sent = false;
    request->write_epoch = 0;
    request->bytes = estimate_bytes(request);
    if (request->bytes > bytes_max)
        return redis_fail(&request->reply, -SKEIN_ETOOBIG,
                          "the command is larger than queue_bytes_max, %zu", bytes_max);
    int rc = skein_cancelled() ? -SKEIN_ECANCELED : 0;
    while (rc == 0 && !link->failure && link->queued_bytes + request->bytes > bytes_max)
        rc = wait_on(link, &link->room, deadline_ns);
    if (rc < 0)
        return explain(link, request, rc, skein_error_text(rc));
    if (link->failure)
        return explain(link, request, link->failure, link->why);
    if (list_is_empty(&link->queue)) {
        link->busy_since_ns = skein_now_ns();
        link->blocks = request->blocks;
    }
    if (request->blocks && !link->keeps_alive)
        keep_alive(link);
    if (link->out.count == 0)
        skein_wake_one(&link->writer);
    /* One question serves all requests that leave in the same write. */
    request->awaits_role = request->needs_role && link->wire.role_question.argc > 0 &&
                           link->role_number <= link->sent_count;
    if (request->awaits_role) {
        redis_encode(&link->out, &(struct skein_redis_step){0}, &link->wire.role_question);
        link->role_number = link->submitted_count + 1;
    }
    encode(&link->out, request);
    request->left_count = request->step_count + request->asking + (request->transaction ? 2 : 0);
    request->number = ++link->submitted_count;
    link->queued_bytes += request->bytes;
    link->redis->stats.command_count += request->step_count;
    skein_waitq_init(&request->waiter);
    list_push_back(&link->queue, &request->queue);
    return 0;
}

/* The replies will still come, so a stand-in keeps the request's place in the queue. */
static void
abandon(struct redis_request *request)
{
    struct redis_request *stand_in = mem_zalloc(sizeof(*stand_in));
    stand_in->abandoned = true;
    stand_in->bytes = request->bytes;
    stand_in->left_count = request->left_count;
    stand_in->awaits_role = request->awaits_role;
    list_insert_between(&stand_in->queue, &request->queue, request->queue.next);
    list_remove(&request->queue);
    skein_redis_reply_deinit(&request->first_error);
    request->sent = true;
}

/* Whether the server shows any sign of life on a new connection within silence_ns. */
static bool
passes_probe(struct redis_link *link, const struct redis_request *request, uint64_t deadline_ns)
{
    uint64_t until_ns = redis_soon(deadline_ns, link->redis->options.silence_ns);
    struct skein_redis_reply reply = {0};
    struct redis_wire wire;
    int rc;
    do
        rc = redis_wire_open(&wire, link->redis, link->node, &reply, until_ns);
    while (rc == -SKEIN_ETIMEDOUT && skein_now_ns() < until_ns && list_is_linked(&request->queue));
    redis_wire_close(&wire);
    skein_redis_reply_deinit(&reply);
    return rc != -SKEIN_ETIMEDOUT && rc != -EHOSTUNREACH && rc != -ENETUNREACH;
}

/* A busy or paused server answers a blocking command long after its timeout, and an element that it
 * pops for a dropped connection is lost. So lateness only leads to a probe. */
static int
await_blocked(struct redis_link *link, struct redis_request *request, uint64_t deadline_ns)
{
    uint64_t silence_ns = link->redis->options.silence_ns, late_ns;
    if (__builtin_add_overflow(redis_block_ns(request->steps), silence_ns, &late_ns))
        return 0;
    deadline_ns = skein_deadline_nearest(deadline_ns);
    for (; list_is_linked(&request->queue); late_ns = silence_ns) {
        uint64_t until_ns = redis_soon(deadline_ns, late_ns);
        int rc = skein_wait(&request->waiter, until_ns);
        if (rc != -SKEIN_ETIMEDOUT || until_ns == deadline_ns)
            return rc;
        if (!passes_probe(link, request, deadline_ns) && skein_now_ns() < deadline_ns &&
            list_is_linked(&request->queue))
            fail(link, -SKEIN_ECLOSED,
                 "the reply is overdue, and the server answers no new connection");
    }
    return 0;
}

int
redis_link_wait(struct redis_link *link, struct redis_request *request, uint64_t deadline_ns)
{
    /* A client with its own `connect` function counts each connection as an attempt. */
    int rc =
        request->blocks && !link->redis->connect ? await_blocked(link, request, deadline_ns) : 0;
    while (rc == 0 && list_is_linked(&request->queue))
        rc = wait_on(link, &request->waiter, deadline_ns);
    if (request->write_epoch)
        redis_wait_note_writer(request->write_epoch);
    if (!list_is_linked(&request->queue))
        return request->rc;
    abandon(request);
    return explain(link, request, rc, skein_error_text(rc));
}

int
redis_link_run(struct redis_link *link, struct redis_request *request, uint64_t deadline_ns)
{
    int rc = redis_link_submit(link, request, deadline_ns);
    return rc < 0 ? rc : redis_link_wait(link, request, deadline_ns);
}

struct redis_link *
redis_link_take_idle(struct redis_node *node)
{
    struct skein_list *first = list_pop_front(&node->idle);
    if (!first)
        return NULL;
    node->idle_count--;
    return LIST_ENTRY(first, struct redis_link, idle);
}

void
redis_link_put_idle(struct redis_link *link)
{
    if (link->failure || !list_is_empty(&link->queue) || link->reference_count > 1 ||
        link->node->idle_count == IDLE_COUNT_MAX) {
        redis_link_release(link);
        return;
    }
    link->node->idle_count++;
    list_push_front(&link->node->idle, &link->idle);
}
