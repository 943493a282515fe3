/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whether a server is a replica. It tells a client so only by refusing a write, so one that reads
 * or publishes has to ask: when it connects, and then regularly on the connection itself, because a
 * new one might lead to another server.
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

/* Sends a command over @link, or, if that is NULL, directly over @wire. */
static int
ask(struct redis_wire *wire, struct redis_link *link, const char *const *words,
    struct skein_redis_reply *reply, uint64_t deadline_ns)
{
    skein_redis_reply_deinit(reply);
    if (!link) {
        int rc = redis_wire_send(wire, words, deadline_ns);
        return rc < 0 ? rc : redis_wire_read(wire, reply, deadline_ns);
    }
    const struct skein_redis_arg argv[] = {skein_redis_text(words[0]),
                                           skein_redis_text(words[1] ? words[1] : "")};
    struct redis_request request = {.steps = &(struct skein_redis_step){argv, words[1] ? 2 : 1},
                                    .step_count = 1};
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
    const char *const hello[] = {"HELLO", redis->options.protocol == 3 ? "3" : "2", NULL};
    int rc = ask(wire, link, (const char *const[]){"ROLE", NULL}, reply, deadline_ns);
    bool replica = rc == 0 && reply->count > 0 && strcmp(reply->elements[0].data, "slave") == 0;
    if (rc == 0 && (replica || redis_is_error(reply, "NOPERM") || redis_is_error(reply, "ERR"))) {
        rc = ask(wire, link, hello, reply, deadline_ns);
        replica = (replica || redis_hello_says(reply, "role", "replica")) &&
                  !redis_hello_says(reply, "mode", "cluster");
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
                           struct skein_redis_reply *reply, uint64_t deadline_ns)
{
    struct redis_node *node = redis_link_node(link);
    int rc = redis_role_check(redis, link, reply, deadline_ns);
    if (rc < 0 || !redis_link_wire(link)->replica)
        return rc;
    redis_node_leave(redis, node);
    return redis_fail(reply, -SKEIN_EAGAIN,
                      "%s:%u is a replica, so a message would not reach the subscribers of other "
                      "servers; name the primary in the URL",
                      node->host, node->port);
}
