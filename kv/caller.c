/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/caller.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/amount.h"
#include "base/text/host_port.h"
#include "base/units.h"
#include "core/backoff.h"
#include "db/redis/internal.h"
#include "net/addr.h"
#include "peer/timeouts.h"

/* The first attempt to connect is short, so that a node which is down costs little. The limit
 * doubles after each timeout, because the nodes may be far away instead. */
#define CONNECT_NS_MIN (400 * MS_NS)
#define CONNECT_NS_MAX (4 * CONNECT_NS_MIN)

struct kv_caller {
    struct skein_redis *redis;
    kv_caller_prepare_fn *prepare; /* may be NULL */
    enum replica_level level;
    bool has_level; /* if false, the server's default read level applies */
    uint64_t stale_ms;
    uint64_t connect_ns;    /* the timeout of the next attempt to connect */
    uint64_t round_trip_ns; /* the time that the last connection took to open */
    uint32_t connect_count; /* the connections opened during this call */
    uint32_t refused_count; /* how many connections in a row were refused */
    int refusal; /* the last node's error, if all nodes refused before any command was sent */
    char why[SKEIN_WHY_BYTES_MAX];
};

/* A node that is silent for this long may be frozen, so the caller tries another node. */
static uint64_t
silence_ns(const struct kv_caller *caller)
{
    return timeout_for(TIMEOUT_COMMIT, 0, caller->round_trip_ns);
}

/* **Returns** a connected socket, or an error. */
static int
dial(struct kv_caller *caller, const struct skein_addr *addr, uint64_t deadline_ns)
{
    uint64_t begun_ns = skein_now_ns();
    int handle = skein_socket_connect(addr, redis_soon(deadline_ns, caller->connect_ns));
    if (handle >= 0) {
        caller->round_trip_ns = amount_min(skein_now_ns() - begun_ns, caller->connect_ns);
        caller->connect_ns = amount_max(CONNECT_NS_MIN, 2 * caller->round_trip_ns);
    } else if (handle == -SKEIN_ETIMEDOUT) {
        caller->connect_ns = backoff_doubled(caller->connect_ns, 1, CONNECT_NS_MAX);
    }
    caller->connect_ns = amount_min(caller->connect_ns, CONNECT_NS_MAX);
    return handle;
}

static int
set_level(const struct kv_caller *caller, struct redis_wire *wire, struct skein_redis_reply *reply,
          uint64_t deadline_ns)
{
    char bound[24];
    const char *const words[] = {"SKEIN", "READ", replica_level_name(caller->level),
                                 caller->level == REPLICA_STALE ? bound : NULL, NULL};
    snprintf(bound, sizeof(bound), "%" PRIu64, caller->stale_ms);
    int rc = redis_wire_send(wire, words, deadline_ns);
    if (rc == 0)
        rc = redis_wire_read(wire, reply, deadline_ns);
    if (rc == 0 && reply->type == SKEIN_REDIS_ERROR)
        return redis_is_transient(reply) ? -SKEIN_EBUSY : -SKEIN_EREFUSED;
    skein_redis_reply_deinit(reply);
    return rc;
}

static int
connect_node(void *arg, const struct redis_node *node, struct redis_wire *wire,
             struct skein_redis_reply *reply, uint64_t deadline_ns)
{
    struct kv_caller *caller = arg;
    struct skein_redis *redis = caller->redis;
    struct skein_addr addr;
    char text[REDIS_HOST_BYTES + 16], why[128];
    host_port_join(text, sizeof(text), node->host, node->port);
    int rc = net_addr_parse(text, &addr, why);
    if (rc == 0 && (rc = dial(caller, &addr, deadline_ns)) >= 0) {
        deadline_ns = redis_soon(deadline_ns, silence_ns(caller));
        wire->stream = skein_stream_from_socket(rc);
        rc = caller->prepare ? caller->prepare(&wire->stream, &addr, deadline_ns) : 0;
    }
    caller->refused_count = rc == -ECONNREFUSED || rc == -EACCES ? caller->refused_count + 1 : 0;
    if (redis->stats.command_count == 0 && caller->refused_count >= redis->node_count) {
        caller->refusal = rc;
        /* All nodes have refused. Fail with a code that the Redis client does not retry. */
        return redis_fail(reply, -SKEIN_EIDENTITY, "%s", skein_error_text(rc));
    }
    /* Whatever went wrong with this node, the next one may work. */
    if (rc < 0)
        return redis_fail(reply, rc == -SKEIN_ECANCELED ? rc : -SKEIN_ECLOSED, "%s",
                          skein_error_text(rc));
    /* Double the time to wait for a reply each time that all nodes have been tried. If no node has
     * answered in time, the command itself is probably slow. */
    redis->options.silence_ns = backoff_doubled(
        silence_ns(caller), caller->connect_count++ / (uint32_t)redis->node_count, SKEIN_NEVER);
    return caller->has_level ? set_level(caller, wire, reply, deadline_ns) : 0;
}

void
kv_caller_open(struct kv_caller **out_caller, const struct skein_addr *addrs, uint32_t count,
               uint64_t session_ttl_ms)
{
    struct skein_redis_options options = SKEIN_REDIS_OPTIONS_INIT;
    skein_assert(count >= 1 && count <= KV_CALLER_NODES_MAX);
    /* This is only the upper limit. connect_node sets a shorter one from the measured round-trip
     * time. */
    options.connect_ns = CONNECT_NS_MAX + timeout_for(TIMEOUT_COMMIT, 0, CONNECT_NS_MAX);
    options.retry_ns = SKEIN_NEVER;
    struct kv_caller *caller = mem_zalloc(sizeof(*caller));
    caller->connect_ns = CONNECT_NS_MIN;
    caller->redis = redis_new(&options);
    caller->redis->connect = connect_node;
    caller->redis->connect_arg = caller;
    caller->redis->session.ttl_ms = session_ttl_ms;
    for (uint32_t i = 0; i < count; i++) {
        char text[NET_ADDR_TEXT_BYTES];
        struct url_span host = host_port_split(net_addr_format(&addrs[i], text)).host;
        (void)redis_node_add(caller->redis, host.data, host.count, addrs[i].port);
    }
    *out_caller = caller;
}

void
kv_caller_set_prepare(struct kv_caller *caller, kv_caller_prepare_fn *prepare)
{
    caller->prepare = prepare;
}

void
kv_caller_read_level(struct kv_caller *caller, enum replica_level level, uint64_t stale_ms)
{
    caller->level = level;
    caller->has_level = true;
    caller->stale_ms = stale_ms;
}

static struct kv_reply
convert(const struct skein_redis_reply *from)
{
    struct kv_reply reply = {.type = KV_REPLY_NULL, .integer = from->integer};
    if (from->type == SKEIN_REDIS_STRING || from->type == SKEIN_REDIS_ERROR) {
        bool is_ok = from->bytes == 2 && memcmp(from->data, "OK", 2) == 0;
        reply.type = from->type == SKEIN_REDIS_ERROR ? KV_REPLY_ERROR
                     : is_ok                         ? KV_REPLY_SIMPLE
                                                     : KV_REPLY_BULK;
        reply.text = bytes_copy(from->data, from->bytes);
    } else if (from->type == SKEIN_REDIS_INTEGER) {
        reply.type = KV_REPLY_INTEGER;
    } else if (from->type == SKEIN_REDIS_ARRAY) {
        reply.type = KV_REPLY_ARRAY;
        reply.elements = from->count ? mem_alloc(from->count * sizeof(reply)) : NULL;
        for (; reply.element_count < from->count; reply.element_count++)
            reply.elements[reply.element_count] = convert(&from->elements[reply.element_count]);
    }
    return reply;
}

int
kv_caller_call(struct kv_caller *caller, const struct kv_arg *argv, uint32_t argc,
               uint64_t deadline_ns, struct kv_reply *out_reply)
{
    struct skein_redis_arg *args = mem_alloc(argc * sizeof(*args));
    struct skein_redis_reply reply;
    for (uint32_t i = 0; i < argc; i++)
        args[i] = (struct skein_redis_arg){argv[i].data, argv[i].count};
    caller->redis->options.silence_ns = silence_ns(caller);
    caller->connect_count = 0;
    caller->refusal = 0;
    int rc = skein_redis_call(caller->redis, args, argc, &reply, deadline_ns);
    mem_free(args);
    if (rc == 0 || rc == -SKEIN_EREFUSED) {
        *out_reply = convert(&reply);
        rc = 0;
    } else {
        snprintf(caller->why, sizeof(caller->why), "%s", reply.data);
    }
    skein_redis_reply_deinit(&reply);
    return caller->refusal ? caller->refusal : rc == -SKEIN_ETIMEDOUT ? -SKEIN_ENOLEADER : rc;
}

const char *
kv_caller_why(const struct kv_caller *caller)
{
    return caller->why;
}

uint64_t
kv_caller_attempts(const struct kv_caller *caller)
{
    return caller->redis->stats.command_count;
}

void
kv_caller_close(struct kv_caller *caller)
{
    if (caller)
        skein_redis_close(caller->redis);
    mem_free(caller);
}
