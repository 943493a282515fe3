/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whether a server is a replica. It tells a client so only by refusing a write, so one that reads
 * or publishes has to ask: when it connects, and then regularly on the connection itself, because a
 * new one might lead to another server. A replica accepts a message that then reaches no other
 * server, so the question also precedes each write to the socket that has a PUBLISH.
 */
#include "base/units.h"
#include "db/redis/internal.h"
#include "skein/timer.h"

#define ROLE_INTERVAL_NS SECOND_NS

bool
redis_hello_says(const struct skein_redis_reply *reply, const char *field, const char *value)
{
    for (size_t i = 0; i + 1 < reply->count; i += 2)
        if (strcmp(reply->elements[i].data, field) == 0)
            return strcmp(reply->elements[i + 1].data, value) == 0;
    return false;
}

bool
redis_role_is_replica(const struct skein_redis_reply *reply)
{
    return (reply->count > 0 && strcmp(reply->elements[0].data, "slave") == 0) ||
           redis_hello_says(reply, "role", "replica");
}

/* Sends a command over @link, or, if that is NULL, directly over @wire. */
static int
ask(struct redis_wire *wire, struct redis_link *link, const struct skein_redis_step *question,
    struct skein_redis_reply *reply, uint64_t deadline_ns)
{
    skein_redis_reply_deinit(reply);
    if (!link) {
        const char *const words[] = {question->argv[0].data,
                                     question->argc > 1 ? question->argv[1].data : NULL, NULL};
        int rc = redis_wire_send(wire, words, deadline_ns);
        return rc < 0 ? rc : redis_wire_read(wire, reply, deadline_ns);
    }
    struct redis_request request = {.steps = question, .step_count = 1};
    int rc = redis_link_run(link, &request, deadline_ns);
    *reply = request.reply;
    return rc;
}

/* Many users may not run ROLE, and old servers lack HELLO, so either may have to do. A replica in a
 * cluster counts as none, because it redirects reads and passes messages on. A server that will not
 * tell counts as a primary. */
static int
ask_role(struct skein_redis *redis, struct redis_node *node, struct redis_wire *wire,
         struct redis_link *link, struct skein_redis_reply *reply, uint64_t deadline_ns)
{
    static const struct skein_redis_arg role[] = {{"ROLE", 4}};
    static const struct skein_redis_arg hellos[][2] = {{{"HELLO", 5}, {"2", 1}},
                                                       {{"HELLO", 5}, {"3", 1}}};
    struct skein_redis_step question = {role, 1};
    int rc = ask(wire, link, &question, reply, deadline_ns);
    bool replica = rc == 0 && redis_role_is_replica(reply);
    if (rc == 0 && (replica || redis_is_error(reply, "NOPERM") || redis_is_error(reply, "ERR"))) {
        question = (struct skein_redis_step){hellos[redis->options.protocol == 3], 2};
        rc = ask(wire, link, &question, reply, deadline_ns);
        replica = replica || (rc == 0 && redis_role_is_replica(reply));
        if (redis_hello_says(reply, "mode", "cluster")) {
            replica = false;
            question.argc = 0;
        }
    }
    if (rc < 0) {
        if (rc != -SKEIN_ETIMEDOUT && rc != -SKEIN_ECANCELED && !node->tells_role &&
            node->role_close_count < REDIS_CLOSE_COUNT_MAX)
            node->role_close_count++;
        return rc;
    }
    node->role_close_count = 0;
    node->tells_role = true;
    wire->role_due_ns = skein_deadline_in(ROLE_INTERVAL_NS);
    wire->replica = replica;
    if (redis_is_error(reply, "NOPERM") || redis_is_error(reply, "ERR"))
        question.argc = 0;
    wire->role_question = question;
    skein_redis_reply_deinit(reply);
    return 0;
}

static bool
may_ask(const struct skein_redis *redis, const struct redis_node *node)
{
    return !redis->connect && !redis->owners && !redis->session.was_open &&
           node->role_close_count < REDIS_CLOSE_COUNT_MAX;
}

int
redis_role_greet(struct skein_redis *redis, struct redis_node *node, struct redis_wire *wire,
                 uint64_t deadline_ns)
{
    struct skein_redis_reply reply = {0};
    int rc = may_ask(redis, node) ? ask_role(redis, node, wire, NULL, &reply, deadline_ns) : 0;
    skein_redis_reply_deinit(&reply);
    return rc;
}

int
redis_role_check(struct skein_redis *redis, struct redis_link *link,
                 struct skein_redis_reply *reply, uint64_t deadline_ns)
{
    struct redis_wire *wire = redis_link_wire(link);
    struct redis_node *node = redis_link_node(link);
    if (!may_ask(redis, node) || skein_coarse_now_ns() < wire->role_due_ns)
        return 0;
    /* Other fibers go on meanwhile, unless the last answer is so old that they must ask too. */
    uint64_t due_ns = wire->role_due_ns;
    if (skein_coarse_now_ns() - due_ns < ROLE_INTERVAL_NS)
        wire->role_due_ns += ROLE_INTERVAL_NS;
    uint8_t close_count = node->role_close_count;
    bool was_replica = wire->replica;
    int rc = ask_role(redis, node, wire, link, reply, deadline_ns);
    if (rc < 0)
        wire->role_due_ns = due_ns;
    /* A crowd of fibers on one connection must not count as a row of closed connections. */
    if (node->role_close_count > close_count)
        node->role_close_count = close_count + 1;
    if (rc == 0 && wire->replica != was_replica)
        redis_node_dialed(node, 0, wire->replica);
    if (rc == 0 && wire->replica && !was_replica)
        redis_wait_note_loss(redis, node->last_write);
    return rc;
}

int
redis_role_check_publisher(struct skein_redis *redis, struct redis_link *link,
                           struct redis_request *request, uint64_t deadline_ns)
{
    struct redis_node *node = redis_link_node(link);
    struct skein_redis_reply *reply = &request->reply;
    int rc = redis_role_check(redis, link, reply, deadline_ns);
    request->needs_role = may_ask(redis, node);
    if (rc < 0 || !redis_link_wire(link)->replica)
        return rc;
    redis_node_leave(redis, node);
    return redis_fail(reply, -SKEIN_EAGAIN,
                      "%s:%u is a replica, so a message would not reach the subscribers of other "
                      "servers; name the primary in the URL",
                      node->host, node->port);
}

int
redis_role_confirm_publisher(struct skein_redis *redis, struct redis_link *link,
                             struct redis_request *request, uint64_t deadline_ns)
{
    struct redis_wire *wire = redis_link_wire(link);
    struct redis_node *node = redis_link_node(link);
    struct skein_redis_reply *reply = &request->reply;
    if (!request->ran_on_replica || reply->type == SKEIN_REDIS_ERROR)
        return 0;
    /* Only the full question tells whether the replica is in a cluster, which passes messages on.
     */
    if (!wire->replica && wire->role_question.argc > 0) {
        struct skein_redis_reply answer = {0};
        wire->role_due_ns = 0;
        (void)!redis_role_check(redis, link, &answer, deadline_ns);
        skein_redis_reply_deinit(&answer);
    }
    if (redis->owners || (!wire->replica && wire->role_question.argc == 0))
        return 0;
    redis_node_leave(redis, node);
    /* The server's own subscribers would get a repeated message twice. */
    request->sent = reply->type != SKEIN_REDIS_INTEGER || reply->integer > 0;
    return redis_fail(reply, request->sent ? -SKEIN_EUNKNOWN : -SKEIN_EAGAIN,
                      "%s:%u has become a replica, so the message has not reached the subscribers "
                      "of other servers",
                      node->host, node->port);
}
