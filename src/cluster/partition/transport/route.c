/* SPDX-License-Identifier: Apache-2.0 */
/* Routes calls by the map: to the partition of one key, to all partitions, and for sessions. */
#include "base/amount.h"
#include "cluster/partition/api/commands.h"
#include "cluster/partition/internal.h"
#include "cluster/partition/timeouts.h"
#include "cluster/partition/transport/renewal.h"
#include "replica/audit.h"
#include "replica/replica.h"
#include "replica/session/sessions.h"

#define LAN_ROUND_TRIP_NS_MAX (20 * MS_NS)
/*
 * Partitions are called one after another only if one round trip to each adds up to at most this. A
 * call needs up to four round trips, and all calls should end well within a command's timeout.
 */
#define IN_TURN_NS_MAX (500 * MS_NS)
/* A read of all partitions holds at most this many replies in memory at once. */
#define READ_COUNT_MAX 64u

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

bool
partition_hides(struct partition_shard *shard, uint32_t id, uint32_t generation,
                uint64_t deadline_ns)
{
    const struct replica_call call = {.kind = REPLICA_READ,
                                      .generation = generation,
                                      .command = bytes_copy(&(uint8_t){COMMAND_HIDES}, 1)};
    struct partition_call one = call_for(shard, id, &call);
    bool hides = call_one(shard, &one, deadline_ns) == 0 && one.call.reply.count == 1 &&
                 one.call.reply.data[0] == 1;
    bytes_unref(&one.call.reply);
    bytes_unref(&one.call.command);
    return hides;
}

/* A partition that is pruning still holds keys of its children, which a query must not see. */
static bool
is_readable(struct partition_shard *shard, const struct partition *partition, uint64_t deadline_ns)
{
    return !partition->pruning ||
           partition_hides(shard, partition->id, partition->generation, deadline_ns);
}

static int
try_errand(struct partition_shard *shard, uint32_t slot, struct partition_errand *errand,
           uint64_t deadline_ns)
{
    const struct partition_bound at = partition_bound_of_slot(slot);
    const struct partition *owner = partition_map_owner(map_of(shard), &at);
    struct partition_call one =
        call_for(shard, owner->id,
                 &(struct replica_call){.kind = errand->kind, .generation = owner->generation});
    struct wire_writer command = {0};
    errand->id = owner->id;
    errand->slots = partition_range_slots(partition_range(map_of(shard), owner));
    if (!is_readable(shard, owner, deadline_ns))
        return -SKEIN_EMOVED;
    errand->put_command(errand, &command);
    errand->is_skipped = command.count == 0;
    one.call.command = bytes_copy(command.data, command.count);
    wire_writer_deinit(&command);
    int rc = errand->is_skipped ? 0 : call_one(shard, &one, deadline_ns);
    errand->reply = one.call.reply;
    bytes_unref(&one.call.command);
    return rc;
}

int
partition_route_slot(struct partition_shard *shard, uint32_t slot, struct partition_errand *errand,
                     uint64_t deadline_ns)
{
    int rc = await_first_map(shard, deadline_ns);
    while (rc == 0) {
        uint32_t epoch = map_of(shard)->epoch;
        if ((rc = try_errand(shard, slot, errand, deadline_ns)) != -SKEIN_EMOVED)
            break;
        rc = partition_await_map(shard, epoch, deadline_ns);
    }
    return rc;
}

/* Consecutive partitions, copied because the map may change while they are called. */
struct batch {
    struct partition *partitions;
    uint32_t count;
    uint32_t done_count; /* how many partitions at the start of the batch need no further call */
};

/* Calls @step for up to @width partitions at a time. If @step returns -SKEIN_EMOVED, the walk
 * resumes with a newer map at the first partition that is not done. Partitions never merge, so the
 * start of a range is the start of a partition in any later map. */
static int
walk(struct partition_shard *shard, uint32_t width,
     int (*step)(struct partition_shard *shard, struct batch *batch, void *arg,
                 uint64_t deadline_ns),
     void *arg, uint64_t deadline_ns)
{
    struct partition *partitions = mem_alloc(width * sizeof(*partitions));
    struct partition_bound at = map_of(shard)->partitions[0].start;
    int rc = 0;
    for (bool is_last = false; rc == 0 && !is_last;) {
        struct batch batch = {partitions};
        uint32_t epoch = map_of(shard)->epoch;
        while (batch.count < width && !is_last) {
            const struct partition *partition = partition_map_owner(map_of(shard), &at);
            struct skein_partition_range range = partition_range(map_of(shard), partition);
            partitions[batch.count++] = *partition;
            at = range.end;
            is_last = range.endless;
        }
        rc = step(shard, &batch, arg, deadline_ns);
        skein_assert(rc < 0 || batch.done_count == batch.count);
        if (rc == -SKEIN_EMOVED) {
            skein_assert(batch.done_count < batch.count);
            at = partitions[batch.done_count].start;
            is_last = false;
            rc = partition_await_map(shard, epoch, deadline_ns);
        }
    }
    mem_free(partitions);
    return rc;
}

/* How many partitions to read at once. Calling them in turn avoids a burst of work, but distant
 * partitions would take too long that way. */
static uint32_t
choose_width(struct partition_shard *shard)
{
    struct timeouts timeouts = partition_timeouts(shard);
    /*
     * Cap the round trip at a fifth of the election timeout, the most that the manual allows.
     * Anything longer is probably queueing delay, which more concurrent calls would only make
     * worse.
     */
    uint64_t round_trip_ns = amount_min(timeouts.round_trip_ns, timeouts.election_ns / 5);
    uint32_t count = map_of(shard)->count;
    bool is_far = round_trip_ns > LAN_ROUND_TRIP_NS_MAX && count * round_trip_ns > IN_TURN_NS_MAX;
    return is_far ? count : 1;
}

struct visit {
    const struct replica_call *call;
    void (*visit)(void *arg, struct bytes reply);
    void *arg;
};

/* Replies are visited in the order of the ranges. Those after the first failure are dropped, and
 * read again by the next step, so that every key is covered exactly once. */
static int
visit_batch(struct partition_shard *shard, struct batch *batch, void *arg, uint64_t deadline_ns)
{
    const struct visit *visit = arg;
    struct partition_call *calls = mem_alloc(batch->count * sizeof(*calls));
    uint32_t count = 0;
    int rc = 0;
    for (; count < batch->count && is_readable(shard, &batch->partitions[count], deadline_ns);
         count++) {
        calls[count] = call_for(shard, batch->partitions[count].id, visit->call);
        calls[count].call.generation = batch->partitions[count].generation;
    }
    if (count > 0)
        partition_call_all(shard, calls, count, deadline_ns);
    for (uint32_t i = 0; i < count; i++) {
        if (rc == 0)
            rc = calls[i].call.status;
        if (rc == 0) {
            visit->visit(visit->arg, calls[i].call.reply);
            batch->done_count++;
        }
        bytes_unref(&calls[i].call.reply);
    }
    mem_free(calls);
    return rc == 0 && count < batch->count ? -SKEIN_EMOVED : rc;
}

int
partition_route_all(struct partition_shard *shard, const struct replica_call *call,
                    void (*visit)(void *arg, struct bytes reply), void *arg, uint64_t deadline_ns)
{
    int rc = await_first_map(shard, deadline_ns);
    if (rc < 0)
        return rc;
    skein_assert(call->kind == REPLICA_READ); /* because a partition may be called twice */
    uint32_t width = amount_min(choose_width(shard), READ_COUNT_MAX);
    return walk(shard, width, visit_batch, &(struct visit){call, visit, arg}, deadline_ns);
}

/* Makes the @calls for the batch's first `done_count` partitions, and cuts `done_count` back to the
 * first call that failed. **Returns** that call's status, or @rc if none failed. */
static int
call_batch(struct partition_shard *shard, struct batch *batch, struct partition_call *calls, int rc,
           struct bytes *out_reply, uint64_t deadline_ns)
{
    partition_call_all(shard, calls, batch->done_count, deadline_ns);
    for (uint32_t i = batch->done_count; i-- > 0;) {
        struct replica_call *call = &calls[i].call;
        struct wire_reader in = wire_reader_of(call->reply.data, call->reply.count);
        if (call->status == 0 && calls[i].op == PARTITION_GENERATION &&
            wire_get_u32(&in) != batch->partitions[i].generation)
            call->status = -SKEIN_EMOVED;
        if (call->status == 0 && calls[i].op == PARTITION_SUBMIT) {
            bytes_unref(out_reply);
            *out_reply = call->reply;
        } else {
            bytes_unref(&call->reply);
        }
        if (call->status < 0) {
            rc = call->status;
            batch->done_count = i;
        }
    }
    return rc;
}

struct session_change {
    struct replica_call call;
    struct bytes reply; /* of the last partition that has given one */
};

/* Opens, renews or closes sessions in each partition of @batch, and then checks that none of them
 * has split meanwhile, by comparing generations. A partition that was split off before the change
 * lacks that change, so it is then made again with a newer map. Making a change twice is harmless.
 */
static int
change_session(struct partition_shard *shard, struct batch *batch, void *arg, uint64_t deadline_ns)
{
    struct session_change *change = arg;
    struct partition_call *calls = mem_alloc(batch->count * sizeof(*calls));
    batch->done_count = batch->count;
    for (uint32_t i = 0; i < batch->count; i++)
        calls[i] = call_for(shard, batch->partitions[i].id, &change->call);
    int rc = call_batch(shard, batch, calls, 0, &change->reply, deadline_ns);
    if (batch->done_count > 0 && (rc == 0 || rc == -SKEIN_EMOVED)) {
        for (uint32_t i = 0; i < batch->done_count; i++)
            calls[i] = (struct partition_call){
                PARTITION_GENERATION, batch->partitions[i].id, 0, {.kind = REPLICA_READ}};
        rc = call_batch(shard, batch, calls, rc, &change->reply, deadline_ns);
    }
    mem_free(calls);
    return rc;
}

/* All partitions are called at once, because each call waits for a commit. @out_reply may be
 * NULL. */
static int
change_everywhere(struct partition_shard *shard, const struct replica_call *call,
                  struct bytes *out_reply, uint64_t deadline_ns)
{
    struct session_change change = {*call};
    int rc = await_first_map(shard, deadline_ns);
    if (rc == 0)
        rc = walk(shard, map_of(shard)->count, change_session, &change, deadline_ns);
    if (out_reply)
        *out_reply = change.reply;
    else
        bytes_unref(&change.reply);
    return rc;
}

int
route_renew_sessions(struct partition_shard *shard, uint64_t session, struct bytes command,
                     struct bytes *out_reply, uint64_t deadline_ns)
{
    const struct replica_call call = {
        .kind = REPLICA_WRITE, .session = session, .sequence = SESSIONS_OPEN, .command = command};
    return change_everywhere(shard, &call, out_reply, deadline_ns);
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
    uint64_t begun_ns = skein_now_ns();
    int rc = change_everywhere(shard, &call, NULL, deadline_ns);
    if (rc < 0)
        return rc;
    if (map_of(shard)->count > 1)
        renewals_note(&shard->renewals, call.session, ttl_ms, begun_ns);
    *out_session = call.session;
    return 0;
}

int
partition_session_close(struct partition_shard *shard, uint64_t session, uint64_t deadline_ns)
{
    struct replica_call call = {
        .kind = REPLICA_WRITE, .session = session, .sequence = SESSIONS_CLOSE};
    return session ? change_everywhere(shard, &call, NULL, deadline_ns) : -SKEIN_EINVALID;
}
