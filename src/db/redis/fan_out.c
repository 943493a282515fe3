/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Commands on all keys, such as DBSIZE and FLUSHALL. They have no key by which a cluster could
 * redirect them, so each of its nodes silently answers for its own part. The client therefore finds
 * out what it is talking to before the first such command, and visits every primary of a cluster.
 */
#include "core/backoff.h"
#include "db/redis/internal.h"
#include "skein/timer.h"

#define PAUSE_NS_MIN UINT64_C(20000000)
#define PAUSE_NS_MAX UINT64_C(500000000)

static void
replace(struct skein_redis_reply *reply, struct skein_redis_reply *other)
{
    skein_redis_reply_deinit(reply);
    *reply = *other;
    *other = (struct skein_redis_reply){0};
}

/* Runs a question of our own on a private connection, which a proxy may close at it. It stores the
 * node that has answered in @out_node. **Returns** 0; -SKEIN_EREFUSED; -SKEIN_ECLOSED for such a
 * proxy; an error of redis_call_run. */
static int
ask(struct skein_redis *redis, const struct skein_redis_step *step, struct redis_node **out_node,
    struct skein_redis_reply *reply, uint64_t deadline_ns)
{
    for (unsigned i = 0; i < REDIS_CLOSE_COUNT_MAX; i++) {
        struct redis_call call = {.request = {.steps = step, .step_count = 1},
                                  .traits = REDIS_LOCAL,
                                  .slot = REDIS_NO_SLOT,
                                  .keep_link = true};
        int rc = redis_call_run(redis, &call, deadline_ns);
        replace(reply, &call.request.reply);
        if (rc == 0) {
            *out_node = redis_link_node(call.link);
            redis_link_put_idle(call.link);
        }
        if (rc != -SKEIN_EUNKNOWN)
            return rc;
        if (skein_now_ns() >= deadline_ns)
            return redis_fail(reply, -SKEIN_ETIMEDOUT, "the server did not answer in time");
    }
    return redis_fail(reply, -SKEIN_ECLOSED, "the server closes the connection at %.*s",
                      (int)step->argv[0].bytes, (const char *)step->argv[0].data);
}

static int
fetch_slots(struct skein_redis *redis, struct redis_node **out_from,
            struct skein_redis_reply *reply, uint64_t deadline_ns)
{
    const struct skein_redis_arg argv[] = {{"CLUSTER", 7}, {"SLOTS", 5}};
    return ask(redis, &(struct skein_redis_step){argv, 2}, out_from, reply, deadline_ns);
}

static bool
is_answer(int rc)
{
    return rc == 0 || rc == -SKEIN_EREFUSED || rc == -SKEIN_ECLOSED;
}

/* HELLO needs no right, but servers before Redis 6 lack it. Skein may call itself a cluster too, so
 * it is recognized first, by its complaint about the command SKEIN without arguments. */
static int
find_deployment(struct skein_redis *redis, struct skein_redis_reply *reply, uint64_t deadline_ns)
{
    const struct skein_redis_arg skein = {"SKEIN", 5};
    const struct skein_redis_arg hello[] = {{"HELLO", 5},
                                            {redis->options.protocol == 3 ? "3" : "2", 1}};
    struct redis_node *from;
    if (redis->session.was_open)
        redis->deployment = REDIS_SKEIN;
    if (redis->deployment == REDIS_ONE_PRIMARY && redis->owners)
        redis->deployment = REDIS_CLUSTER;
    if (redis->deployment != REDIS_UNASKED)
        return 0;
    int rc = ask(redis, &(struct skein_redis_step){&skein, 1}, &from, reply, deadline_ns);
    if (redis_is_error(reply, "ERR wrong number of arguments") || redis_is_error(reply, "NOPERM")) {
        redis->deployment = REDIS_SKEIN;
        return 0;
    }
    if (is_answer(rc))
        rc = ask(redis, &(struct skein_redis_step){hello, 2}, &from, reply, deadline_ns);
    bool is_cluster = redis->owners || redis_hello_says(reply, "mode", "cluster");
    if (rc == -SKEIN_EREFUSED && !is_cluster) {
        rc = fetch_slots(redis, &from, reply, deadline_ns);
        is_cluster = rc == 0 && reply->count > 0;
    }
    if (!is_answer(rc))
        return rc;
    redis->deployment = is_cluster ? REDIS_CLUSTER : REDIS_ONE_PRIMARY;
    return 0;
}

int
redis_refuse_fan_out(struct skein_redis *redis, const struct skein_redis_step *step,
                     struct skein_redis_reply *reply, uint64_t deadline_ns)
{
    int rc = redis->connect ? 0 : find_deployment(redis, reply, deadline_ns);
    if (rc < 0 || redis->deployment != REDIS_CLUSTER)
        return rc;
    return redis_fail(reply, -SKEIN_EINVALID,
                      "in a transaction, %.*s would cover only one node of the cluster; run it by "
                      "itself",
                      (int)step->argv[0].bytes, (const char *)step->argv[0].data);
}

/* ---- a cluster ---- */

struct visit {
    struct redis_node *node;
    struct skein_redis_reply reply;
};

/* The primaries that have run the command so far. */
struct tour {
    struct visit *visits;
    size_t count, capacity;
};

static void
start_over(struct tour *tour)
{
    while (tour->count > 0)
        skein_redis_reply_deinit(&tour->visits[--tour->count].reply);
}

/* Lists the primaries by a new map. @out_nodes needs mem_free also after a failure. */
static int
list_primaries(struct skein_redis *redis, struct redis_node ***out_nodes, size_t *out_count,
               struct skein_redis_reply *reply, uint64_t deadline_ns)
{
    struct redis_node *from = NULL;
    int rc = fetch_slots(redis, &from, reply, deadline_ns);
    if (rc == -SKEIN_EREFUSED || rc == -SKEIN_ECLOSED)
        return redis_fail(reply, -SKEIN_EREFUSED,
                          "the command must reach every primary of the cluster, but CLUSTER SLOTS "
                          "has failed: %s",
                          reply->data);
    if (rc < 0)
        return rc;
    if (!redis->owners)
        redis->owners = mem_alloc(REDIS_SLOT_COUNT * sizeof(redis->owners[0]));
    memset(redis->owners, 0, REDIS_SLOT_COUNT * sizeof(redis->owners[0]));
    redis_node_learn_map(redis, from, reply);
    struct redis_node **nodes = *out_nodes =
        mem_zalloc(redis->node_count * sizeof(struct redis_node *));
    for (size_t slot = 0; slot < REDIS_SLOT_COUNT; slot++) {
        if (!redis->owners[slot])
            return redis_fail(reply, -SKEIN_EAGAIN, "no primary of the cluster owns slot %zu",
                              slot);
        nodes[redis->owners[slot] - 1] = redis->nodes[redis->owners[slot] - 1];
    }
    *out_count = redis->node_count;
    return 0;
}

static int
visit(struct skein_redis *redis, struct tour *tour, struct redis_node *node,
      const struct skein_redis_step *step, unsigned traits, struct skein_redis_reply *reply,
      uint64_t deadline_ns)
{
    for (size_t i = 0; i < tour->count; i++)
        if (tour->visits[i].node == node)
            return 0;
    struct redis_call call = {.request = {.steps = step, .step_count = 1},
                              .traits = traits,
                              .slot = REDIS_NO_SLOT,
                              .is_single = true,
                              .redirect = node};
    int rc = redis_call_run(redis, &call, deadline_ns);
    if (rc < 0) {
        replace(reply, &call.request.reply);
        return rc;
    }
    mem_grow(&tour->visits, &tour->capacity, tour->count, sizeof(tour->visits[0]));
    tour->visits[tour->count++] = (struct visit){node, call.request.reply};
    return 0;
}

/* After a failure the map is fetched again, because a replica may have taken over. A read then
 * starts over, or it could count the same keys on two servers, while a write goes on. */
static int
run_tour(struct skein_redis *redis, struct tour *tour, const struct skein_redis_step *step,
         unsigned traits, struct skein_redis_reply *reply, uint64_t deadline_ns)
{
    struct backoff backoff = backoff_of(PAUSE_NS_MIN, PAUSE_NS_MAX);
    for (uint64_t give_up_ns = redis_soon(deadline_ns, redis->options.retry_ns);;) {
        struct redis_node **nodes = NULL;
        size_t count = 0;
        int rc = list_primaries(redis, &nodes, &count, reply, deadline_ns);
        for (size_t i = 0; rc == 0 && i < count; i++)
            rc = nodes[i] ? visit(redis, tour, nodes[i], step, traits, reply, deadline_ns) : 0;
        mem_free(nodes);
        if (rc != -SKEIN_EAGAIN)
            return rc;
        if (traits & REDIS_READS)
            start_over(tour);
        rc = backoff_sleep(&backoff, give_up_ns);
        if (rc == -SKEIN_ECANCELED || skein_now_ns() >= give_up_ns)
            return rc == -SKEIN_ECANCELED ? rc : -SKEIN_ETIMEDOUT;
    }
}

/* Joins the visits' arrays of strings in one allocation. */
static int
join_keys(const struct tour *tour, struct skein_redis_reply *reply)
{
    size_t count = 0, bytes = 0;
    for (const struct visit *at = tour->visits; at < tour->visits + tour->count; at++)
        for (size_t i = 0; i < at->reply.count; i++, count++)
            bytes += at->reply.elements[i].bytes + 1;
    struct skein_redis_reply *keys = mem_try_alloc(count * sizeof(*keys) + bytes + 1);
    if (!keys)
        return redis_fail(reply, -SKEIN_ENOMEM, "no memory for the keys of all nodes");
    skein_redis_reply_deinit(reply);
    *reply = (struct skein_redis_reply){
        .type = SKEIN_REDIS_ARRAY, .data = "", .elements = keys, .count = count, .owned = keys};
    char *text = (char *)(keys + count);
    for (const struct visit *at = tour->visits; at < tour->visits + tour->count; at++)
        for (size_t i = 0; i < at->reply.count; i++) {
            const struct skein_redis_reply *key = &at->reply.elements[i];
            *keys++ = (struct skein_redis_reply){.type = SKEIN_REDIS_STRING,
                                                 .data = memcpy(text, key->data, key->bytes + 1),
                                                 .bytes = key->bytes};
            text += key->bytes + 1;
        }
    return 0;
}

/* Counts add up. Of other replies, which are equal or a random key, any will do that is not null.
 */
static int
combine(struct tour *tour, struct skein_redis_reply *reply)
{
    skein_assert(tour->visits && tour->count > 0);
    if (tour->visits[0].reply.type == SKEIN_REDIS_ARRAY)
        return join_keys(tour, reply);
    size_t first = skein_random() % tour->count;
    replace(reply, &tour->visits[first].reply);
    for (size_t i = 1; i < tour->count; i++) {
        struct skein_redis_reply *next = &tour->visits[(first + i) % tour->count].reply;
        if (reply->type == SKEIN_REDIS_NULL)
            replace(reply, next);
        else
            reply->integer += next->integer;
    }
    return 0;
}

static int
run_on_cluster(struct skein_redis *redis, const struct skein_redis_step *step, unsigned traits,
               struct skein_redis_reply *reply, uint64_t deadline_ns)
{
    if (redis_has_word(step, 0, "scan"))
        return redis_fail(reply, -SKEIN_EINVALID,
                          "SCAN would cover only one node of the cluster; use KEYS, or keep a set "
                          "of the keys");
    struct tour tour = {0};
    int rc = run_tour(redis, &tour, step, traits, reply, deadline_ns);
    if (rc == 0)
        rc = combine(&tour, reply);
    else if (rc != -SKEIN_ECANCELED && tour.count > 0 && !(traits & REDIS_READS))
        rc = redis_fail(reply, -SKEIN_EUNKNOWN, "only some primaries have run the command: %s",
                        reply->data);
    start_over(&tour);
    mem_free(tour.visits);
    return rc;
}

int
redis_fan_out(struct skein_redis *redis, const struct skein_redis_step *step, unsigned traits,
              struct skein_redis_reply *reply, uint64_t deadline_ns)
{
    traits &= ~(unsigned)REDIS_ALL_KEYS;
    deadline_ns = skein_deadline_nearest(deadline_ns);
    redis->user_count++;
    int rc = redis->connect ? 0 : find_deployment(redis, reply, deadline_ns);
    if (rc == 0 && redis->deployment == REDIS_CLUSTER) {
        rc = run_on_cluster(redis, step, traits, reply, deadline_ns);
    } else if (rc == 0) {
        /* After ASKING, a node of Skein answers for all partitions even if it redirects. */
        bool is_skein = redis->deployment == REDIS_SKEIN;
        struct redis_call call = {.request = {.steps = step, .step_count = 1},
                                  .traits = traits,
                                  .slot = REDIS_NO_SLOT,
                                  .always_asks = is_skein && (traits & REDIS_READS),
                                  .in_session = traits == 0 && !redis->session.absent};
        rc = redis_call_run(redis, &call, deadline_ns);
        replace(reply, &call.request.reply);
    }
    redis->user_count--;
    return rc;
}
