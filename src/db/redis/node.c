/* SPDX-License-Identifier: Apache-2.0 */
/* The servers, their connections, and which of them owns which slot of a Redis Cluster. */
#include "base/text/host_port.h"
#include "db/number.h"
#include "db/redis/internal.h"

#define NODE_COUNT_MAX 1024
#define DEPARTED_NS UINT64_C(600000000000)
#define MAP_INTERVAL_NS UINT64_C(500000000)
#define AVOID_NS UINT64_C(5000000000)
#define PAUSE_NS_MIN UINT64_C(2000000)
#define PAUSE_NS_MAX UINT64_C(250000000)

static void drop_links(struct redis_node *node);

static bool
has_departed(const struct skein_redis *redis, size_t index)
{
    const struct redis_node *node = redis->nodes[index];
    if (!node->is_learned || skein_now_ns() - node->announced_ns < DEPARTED_NS)
        return false;
    for (size_t slot = 0; redis->owners && slot < REDIS_SLOT_COUNT; slot++)
        if (redis->owners[slot] == index + 1)
            return false;
    return true;
}

/* Where each restart gives a server another address, the old addresses would fill the table, and
 * would all be dialed after a failure. So a new node takes the place of one that has departed. */
static int
find_or_add(struct skein_redis *redis, const char *host, size_t host_bytes, uint16_t port,
            bool is_learned)
{
    if (host_bytes >= REDIS_HOST_BYTES)
        return -SKEIN_ETOOBIG;
    for (size_t i = 0; i < redis->node_count; i++) {
        const struct redis_node *node = redis->nodes[i];
        if (node->port == port && strlen(node->host) == host_bytes &&
            memcmp(node->host, host, host_bytes) == 0)
            return (int)i;
    }
    size_t index = 0;
    while (index < redis->node_count && !has_departed(redis, index))
        index++;
    if (index == NODE_COUNT_MAX)
        return -SKEIN_ETOOBIG;
    struct redis_node *node = mem_zalloc(sizeof(*node));
    memcpy(node->host, host, host_bytes);
    node->port = port;
    list_init(&node->idle);
    node->redial = net_redial_of(PAUSE_NS_MIN, PAUSE_NS_MAX);
    node->is_learned = is_learned;
    if (is_learned)
        node->announced_ns = skein_now_ns();
    if (index < redis->node_count)
        node->former = redis->nodes[index];
    else
        mem_grow(&redis->nodes, &redis->node_capacity, redis->node_count++,
                 sizeof(struct redis_node *));
    redis->nodes[index] = node;
    if (node->former)
        drop_links(node->former);
    return (int)index;
}

int
redis_node_add(struct skein_redis *redis, const char *host, size_t host_bytes, uint16_t port)
{
    return find_or_add(redis, host, host_bytes, port, false);
}

/* Commands in flight hold references of their own, and still get their replies. */
static void
drop_links(struct redis_node *node)
{
    struct redis_link *link = node->shared;
    node->shared = NULL;
    redis_link_release(link);
    while ((link = redis_link_take_idle(node)))
        redis_link_release(link);
}

void
redis_node_close(struct redis_node *node)
{
    while (node) {
        struct redis_node *former = node->former;
        drop_links(node);
        mem_free(node);
        node = former;
    }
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

/* ---- primaries and replicas ---- */

void
redis_node_dialed(struct redis_node *node, int rc, bool replica)
{
    if (rc == 0)
        node->replica = replica;
    /* A busy primary is worth waiting for: its replicas lack what it is writing. */
    if (rc != -SKEIN_ECANCELED)
        node->avoid_until_ns =
            (rc == 0 ? replica : rc != -SKEIN_EBUSY) ? skein_deadline_in(AVOID_NS) : 0;
}

/* A replica's data may be stale. It serves if it is the URL's only host, or if the URL allows that
 * and no other host can be the primary. */
static bool
is_second_best(const struct skein_redis *redis, const struct redis_node *node)
{
    if (!node->replica || redis->owners || redis->node_count == 1)
        return false;
    if (!redis->reads_replicas)
        return true;
    for (size_t i = 0; i < redis->node_count; i++)
        if (redis->nodes[i] != node && redis->nodes[i]->avoid_until_ns <= skein_now_ns())
            return true;
    return false;
}

void
redis_node_leave(struct skein_redis *redis, struct redis_node *node)
{
    redis_wait_note_loss(redis, node->last_write);
    redis_node_failed(redis, node);
    drop_links(node);
}

bool
redis_node_demoted(struct skein_redis *redis, struct redis_node *node,
                   const struct skein_redis_reply *reply)
{
    bool demoted = redis_is_error(reply, "READONLY") ||
                   (redis_is_error(reply, "EXECABORT") && strstr(reply->data, ": READONLY ")) ||
                   (redis_is_error(reply, "UNBLOCKED") && strstr(reply->data, "state changed"));
    if (demoted)
        redis_node_leave(redis, node);
    return demoted;
}

/* ---- links ---- */

static struct redis_link *
take_private(struct skein_redis *redis, struct redis_node *node, uint64_t deadline_ns)
{
    struct redis_link *link;
    while ((link = redis_link_take_idle(node))) {
        if (redis_link_usable(link))
            return link;
        redis_link_release(link);
    }
    return redis_link_open(redis, node, deadline_ns);
}

/* Fibers that wait for an attempt share its failure, instead of dialing one after another. */
static struct redis_link *
retain_shared(struct skein_redis *redis, struct redis_node *node, uint64_t deadline_ns)
{
    if (node->shared && (redis_link_usable(node->shared) || skein_now_ns() < node->redial_ns))
        return redis_link_retain(node->shared);
    struct redis_link *link = redis_link_open(redis, node, deadline_ns), *old = node->shared;
    node->shared = redis_link_retain(link);
    redis_link_release(old);
    return link;
}

static int
get_link(struct skein_redis *redis, struct redis_node *node, bool private_link,
         struct redis_link **out_link, struct skein_redis_reply *reply, uint64_t deadline_ns)
{
    struct redis_link *link = private_link ? take_private(redis, node, deadline_ns)
                                           : retain_shared(redis, node, deadline_ns);
    int rc = redis_link_await(link, reply, deadline_ns);
    if (rc == 0)
        *out_link = link;
    else if (private_link) /* it may still connect, for a later call */
        redis_link_put_idle(link);
    else
        redis_link_release(link);
    return rc;
}

int
redis_node_link(struct skein_redis *redis, struct redis_node *node, bool private_link,
                struct redis_link **out_link, struct skein_redis_reply *reply, uint64_t deadline_ns)
{
    struct redis_link *link = NULL;
    int rc = get_link(redis, node, private_link, &link, reply, deadline_ns);
    if (rc < 0)
        return rc;
    rc = redis->node_count > 1 ? redis_role_check(redis, link, reply, deadline_ns) : 0;
    if (rc < 0) {
        redis_link_release(link);
        return rc;
    }
    if (!is_second_best(redis, node)) {
        *out_link = link;
        return 0;
    }
    /* The next visit then asks for the role again. */
    drop_links(node);
    redis_link_release(link);
    return redis_fail(reply, -SKEIN_EAGAIN, "%s:%u is a replica, and no primary is ready",
                      node->host, node->port);
}

/* A silent host leaves half the time for the others. A replica that was passed over gets a second
 * turn. In a cluster, the other nodes would only redirect. */
int
redis_node_link_any(struct skein_redis *redis, int slot, struct redis_node **out_node,
                    struct redis_link **out_link, struct skein_redis_reply *reply,
                    uint64_t deadline_ns)
{
    bool second_round = false;
    for (size_t left_count = redis->owners ? 1 : redis->node_count;;) {
        uint64_t until_ns = deadline_ns;
        if (left_count > 1 && deadline_ns != SKEIN_NEVER && deadline_ns > skein_now_ns())
            until_ns = redis_soon(deadline_ns, (deadline_ns - skein_now_ns()) / 2);
        *out_node = redis_node_for(redis, slot);
        int rc = redis_node_link(redis, *out_node, false, out_link, reply, until_ns);
        if (rc == 0 || rc == -SKEIN_ECANCELED || rc == -SKEIN_EIDENTITY)
            return rc;
        redis_node_failed(redis, *out_node);
        if (rc == -SKEIN_EAGAIN && (*out_node)->replica && !second_round) {
            second_round = true;
            left_count = redis->node_count + 1;
        }
        if (--left_count == 0)
            return rc;
    }
}

/* ---- Redis Cluster ---- */

/* A node that does not know its own address leaves the host out. */
static int
add_announced(struct skein_redis *redis, const struct redis_node *from, const char *host,
              size_t host_bytes, int64_t port)
{
    if (port < 1 || port > UINT16_MAX)
        return -SKEIN_EPROTO;
    if (host_bytes == 0) {
        host = from->host;
        host_bytes = strlen(host);
    }
    int index = find_or_add(redis, host, host_bytes, (uint16_t)port, true);
    if (index < 0)
        return index;
    struct redis_node *node = redis->nodes[index];
    bool is_address = strchr(node->host, ':') || !node->host[strspn(node->host, "0123456789.")];
    node->announced_ns = skein_now_ns();
    if (node->is_learned && is_address && !node->url_name)
        node->url_name = from->is_learned ? from->url_name : from->host;
    return index;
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

void
redis_node_learn_map(struct skein_redis *redis, const struct redis_node *from,
                     const struct skein_redis_reply *reply)
{
    for (size_t i = 0; i < reply->count; i++)
        learn_range(redis, from, &reply->elements[i]);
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
            redis_node_learn_map(redis, node, &request.reply);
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
    struct host_port target = host_port_split(host ? host + 1 : "");
    int64_t slot;
    if (target.port < 0 || !db_parse_int(number, (size_t)(host - number), &slot) || slot < 0 ||
        slot >= REDIS_SLOT_COUNT)
        return NULL;
    int index = add_announced(redis, from, target.host.data, target.host.count, target.port);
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
