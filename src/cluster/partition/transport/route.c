/* SPDX-License-Identifier: Apache-2.0 */
/* Calls that follow the map: for one key, for all keys, and for sessions. */
#include "cluster/partition/internal.h"
#include "replica/audit.h"
#include "replica/session/sessions.h"

static const struct partition_map *
map_of(const struct partition_shard *shard)
{
    return shard->map ? shard->map : shard->fixed_map;
}

static struct partition_call
call_for(struct partition_shard *shard, uint32_t id, const struct replica_call *call)
{
    bool is_home = !shard->map && shard->index == 0;
    return (struct partition_call){PARTITION_SUBMIT, id, 0, *call,
                                   is_home ? replica_group(shard->host->options.root, id) : NULL};
}

static int
await_first_map(struct partition_shard *shard, uint64_t deadline_ns)
{
    int rc = 0;
    while (!map_of(shard) && rc == 0)
        rc = partition_await_map(shard, 0, deadline_ns);
    return rc;
}

int
partition_route(struct partition_shard *shard, struct bytes key, struct replica_call *call,
                uint64_t deadline_ns)
{
    bool doubtful = false;
    if (audit_is_on())
        audit_offer(call, false);
    int rc = await_first_map(shard, deadline_ns);
    while (rc == 0) {
        struct partition_bound at = partition_position(map_of(shard)->scheme, key.data, key.count);
        const struct partition *owner = partition_map_owner(map_of(shard), &at);
        struct partition_call one = call_for(shard, owner->id, call);
        uint32_t epoch = map_of(shard)->epoch;
        one.call.generation = owner->generation;
        rc = call_one(shard, &one, deadline_ns);
        call->reply = one.call.reply;
        if (rc != -SKEIN_EMOVED && !(rc == -SKEIN_EUNKNOWN && call->session))
            break;
        doubtful |= rc == -SKEIN_EUNKNOWN;
        rc = partition_await_map(shard, epoch, deadline_ns);
    }
    bool is_certain = rc == 0 || rc == -SKEIN_EREPEATED || rc == -SKEIN_ECANCELED;
    call->status = doubtful && !is_certain ? -SKEIN_EUNKNOWN : rc;
    if (audit_is_on())
        audit_offer(call, true);
    return call->status;
}

/* Calls @step for the partitions in turn, and again by a newer map when it returns -SKEIN_EMOVED.
 * Partitions never merge, so the start of the next range is the start of a partition in any map. */
static int
walk(struct partition_shard *shard,
     int (*step)(struct partition_shard *shard, struct partition partition, void *arg,
                 uint64_t deadline_ns),
     void *arg, uint64_t deadline_ns)
{
    int rc = await_first_map(shard, deadline_ns);
    if (rc < 0)
        return rc;
    struct partition_bound at = map_of(shard)->partitions[0].start;
    for (;;) {
        const struct partition *partition = partition_map_owner(map_of(shard), &at);
        struct skein_partition_range range = partition_range(map_of(shard), partition);
        uint32_t epoch = map_of(shard)->epoch;
        rc = step(shard, *partition, arg, deadline_ns);
        if (rc == -SKEIN_EMOVED)
            rc = partition_await_map(shard, epoch, deadline_ns);
        else if (range.endless)
            return rc;
        else
            at = range.end;
        if (rc < 0)
            return rc;
    }
}

struct visit {
    const struct replica_call *call;
    void (*visit)(void *arg, struct bytes reply);
    void *arg;
};

static int
visit_one(struct partition_shard *shard, struct partition partition, void *arg,
          uint64_t deadline_ns)
{
    const struct visit *visit = arg;
    struct partition_call one = call_for(shard, partition.id, visit->call);
    one.call.generation = partition.generation;
    int rc = partition.pruning ? -SKEIN_EMOVED : call_one(shard, &one, deadline_ns);
    if (rc == 0) {
        visit->visit(visit->arg, one.call.reply);
        bytes_unref(&one.call.reply);
    }
    return rc;
}

int
partition_route_all(struct partition_shard *shard, const struct replica_call *call,
                    void (*visit)(void *arg, struct bytes reply), void *arg, uint64_t deadline_ns)
{
    return walk(shard, visit_one, &(struct visit){call, visit, arg}, deadline_ns);
}

/* A child inherits what precedes the fence, so the generation must still be the map's afterwards.
 */
static int
change_session(struct partition_shard *shard, struct partition partition, void *arg,
               uint64_t deadline_ns)
{
    struct partition_call change = call_for(shard, partition.id, arg);
    struct partition_call probe = {PARTITION_GENERATION, partition.id, 0, {.kind = REPLICA_READ}};
    int rc = call_one(shard, &change, deadline_ns);
    bytes_unref(&change.call.reply);
    if (rc < 0 || (rc = call_one(shard, &probe, deadline_ns)) < 0)
        return rc;
    struct wire_reader in = wire_reader_of(probe.call.reply.data, probe.call.reply.count);
    rc = wire_get_u32(&in) == partition.generation ? 0 : -SKEIN_EMOVED;
    bytes_unref(&probe.call.reply);
    return rc;
}

int
partition_session_open(struct partition_shard *shard, uint64_t ttl_ms, uint64_t deadline_ns,
                       uint64_t *out_session)
{
    uint8_t ttl[8] = {0};
    struct replica_call call = {
        .kind = REPLICA_WRITE, .sequence = SESSIONS_OPEN, .command = bytes_borrow(ttl, sizeof ttl)};
    if (ttl_ms < SESSIONS_TTL_MS_MIN || ttl_ms > SESSIONS_TTL_MS_MAX)
        return -SKEIN_EINVALID;
    wire_store(ttl, ttl_ms, sizeof ttl);
    while (call.session == 0)
        skein_entropy(&call.session, sizeof call.session);
    int rc = walk(shard, change_session, &call, deadline_ns);
    if (rc == 0)
        *out_session = call.session;
    return rc;
}

int
partition_session_close(struct partition_shard *shard, uint64_t session, uint64_t deadline_ns)
{
    struct replica_call call = {
        .kind = REPLICA_WRITE, .session = session, .sequence = SESSIONS_CLOSE};
    return session ? walk(shard, change_session, &call, deadline_ns) : -SKEIN_EINVALID;
}
