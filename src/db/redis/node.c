/* SPDX-License-Identifier: Apache-2.0 */
/* The servers, their connections, and which of them owns which slot of a Redis Cluster. */
#include "db/number.h"
#include "db/redis/internal.h"

#define NODE_COUNT_MAX 1024
#define MAP_INTERVAL_NS UINT64_C(500000000)

int
redis_node_add(struct skein_redis *redis, const char *host, size_t host_bytes, uint16_t port)
{
    if (host_bytes >= REDIS_HOST_BYTES)
        return -SKEIN_ETOOBIG;
    for (size_t i = 0; i < redis->node_count; i++) {
        const struct redis_node *node = redis->nodes[i];
        if (node->port == port && strlen(node->host) == host_bytes &&
            memcmp(node->host, host, host_bytes) == 0)
            return (int)i;
    }
    if (redis->node_count == NODE_COUNT_MAX)
        return -SKEIN_ETOOBIG;
    struct redis_node *node = mem_zalloc(sizeof(*node));
    memcpy(node->host, host, host_bytes);
    node->port = port;
    skein_mutex_init(&node->dialing);
    list_init(&node->idle);
    mem_grow(&redis->nodes, &redis->node_capacity, redis->node_count, sizeof(struct redis_node *));
    redis->nodes[redis->node_count] = node;
    return (int)redis->node_count++;
}

void
redis_node_close(struct redis_node *node)
{
    struct redis_link *link;
    while ((link = redis_link_take_idle(node)))
        redis_link_release(link);
    redis_link_release(node->shared);
    skein_redis_reply_deinit(&node->dial_error);
    mem_free(node);
}

struct redis_node *
redis_node_for(struct skein_redis *redis, int slot)
{
    if (redis->owners && slot != REDIS_NO_SLOT && redis->owners[slot])
        return redis->nodes[redis->owners[slot] - 1];
    return redis->nodes[redis->current];
}

void
redis_node_failed(struct skein_redis *redis, const struct redis_node *node)
{
    if (redis->nodes[redis->current] == node)
        redis->current = (redis->current + 1) % redis->node_count;
    for (size_t slot = 0; redis->owners && slot < REDIS_SLOT_COUNT; slot++)
        if (redis->owners[slot] && redis->nodes[redis->owners[slot] - 1] == node)
            redis->owners[slot] = 0;
}

/* ---- links ---- */

/* Fibers that waited for an attempt share its failure, instead of dialing one after another. A
 * failure that was only the dialer's own deadline or cancellation is not shared. */
static int
reconnect(struct skein_redis *redis, struct redis_node *node, uint64_t dial_count,
          struct skein_redis_reply *reply, uint64_t deadline_ns)
{
    if (node->shared && redis_link_usable(node->shared))
        return 0;
    if (node->dial_count != dial_count && node->dial_rc < 0)
        return redis_fail(reply, node->dial_rc, "%s", node->dial_error.data);
    struct redis_link *old = node->shared;
    node->shared = NULL;
    redis_link_release(old);
    int rc = redis_link_open(&node->shared, redis, node, reply, deadline_ns);
    if (rc != -SKEIN_ECANCELED && skein_now_ns() < deadline_ns) {
        node->dial_count++;
        node->dial_rc = rc < 0 ? redis_fail(&node->dial_error, rc, "%s", reply->data) : 0;
    }
    return rc;
}

int
redis_node_link(struct skein_redis *redis, struct redis_node *node, bool private_link,
                struct redis_link **out_link, struct skein_redis_reply *reply, uint64_t deadline_ns)
{
    if (private_link) {
        while ((*out_link = redis_link_take_idle(node))) {
            if (redis_link_usable(*out_link))
                return 0;
            redis_link_release(*out_link);
        }
        return redis_link_open(out_link, redis, node, reply, deadline_ns);
    }
    if (!node->shared || !redis_link_usable(node->shared)) {
        uint64_t dial_count = node->dial_count;
        int rc = skein_mutex_lock(&node->dialing, deadline_ns);
        if (rc < 0)
            return redis_fail(reply, rc, "%s:%u: %s", node->host, node->port, skein_error_text(rc));
        rc = reconnect(redis, node, dial_count, reply, deadline_ns);
        skein_mutex_unlock(&node->dialing);
        if (rc < 0)
            return rc;
    }
    *out_link = redis_link_retain(node->shared);
    return 0;
}

/* ---- Redis Cluster ---- */

/* A node that does not know its own address leaves the host out. */
static int
add_announced(struct skein_redis *redis, const struct redis_node *from, const char *host,
              size_t host_bytes, int64_t port)
{
    if (port < 1 || port > UINT16_MAX)
        return -SKEIN_EPROTO;
    if (host_bytes == 0)
        return redis_node_add(redis, from->host, strlen(from->host), (uint16_t)port);
    return redis_node_add(redis, host, host_bytes, (uint16_t)port);
}

/* A range is [first, last, [host, port, ...], replicas ...]. */
static void
learn_range(struct skein_redis *redis, const struct redis_node *from,
            const struct skein_redis_reply *range)
{
    if (range->count < 3 || range->elements[2].count < 2)
        return;
    int64_t first = range->elements[0].integer, last = range->elements[1].integer;
    const struct skein_redis_reply *address = range->elements[2].elements;
    int index = add_announced(redis, from, address[0].data, address[0].bytes, address[1].integer);
    if (index < 0 || first < 0 || last >= REDIS_SLOT_COUNT)
        return;
    for (int64_t slot = first; slot <= last; slot++)
        redis->owners[slot] = (uint16_t)(index + 1);
}

/* The whole map saves a redirect for each slot. Without it, redirects alone still work. */
static void
fetch_map(struct skein_redis *redis, struct redis_node *node, uint64_t deadline_ns)
{
    const struct skein_redis_arg argv[] = {{"CLUSTER", 7}, {"SLOTS", 5}};
    struct redis_request request = {.steps = &(struct skein_redis_step){argv, 2}, .step_count = 1};
    struct redis_link *link = NULL;
    redis->map_after_ns = skein_deadline_in(MAP_INTERVAL_NS);
    deadline_ns = redis_soon(deadline_ns, redis->options.connect_ns);
    if (redis_node_link(redis, node, false, &link, &request.reply, deadline_ns) == 0) {
        if (redis_link_run(link, &request, deadline_ns) == 0)
            for (size_t i = 0; i < request.reply.count; i++)
                learn_range(redis, node, &request.reply.elements[i]);
        redis_link_release(link);
    }
    skein_redis_reply_deinit(&request.reply);
}

/* "MOVED 3999 127.0.0.1:6381" */
struct redis_node *
redis_node_redirect(struct skein_redis *redis, const struct redis_node *from,
                    const struct skein_redis_reply *reply, uint64_t deadline_ns)
{
    bool moved = redis_is_error(reply, "MOVED");
    if (!moved && !redis_is_error(reply, "ASK"))
        return NULL;
    const char *number = strchr(reply->data, ' ');
    const char *host = number ? strchr(++number, ' ') : NULL;
    const char *colon = host ? strrchr(++host, ':') : NULL;
    int64_t slot, port;
    if (!colon || !db_parse_int(number, (size_t)(host - 1 - number), &slot) || slot < 0 ||
        slot >= REDIS_SLOT_COUNT || !db_parse_int(colon + 1, strlen(colon + 1), &port))
        return NULL;
    int index = add_announced(redis, from, host, (size_t)(colon - host), port);
    if (index < 0)
        return NULL;
    redis->stats.redirect_count++;
    if (!moved)
        return redis->nodes[index];
    if (!redis->owners)
        redis->owners = mem_zalloc(REDIS_SLOT_COUNT * sizeof(redis->owners[0]));
    redis->owners[slot] = (uint16_t)(index + 1);
    if (skein_now_ns() >= redis->map_after_ns)
        fetch_map(redis, redis->nodes[index], deadline_ns);
    return redis->nodes[index];
}
