/* SPDX-License-Identifier: Apache-2.0 */
#include "etcd/api/memory.h"

#include <assert.h>

#include "etcd/state/cost.h"
#include "skein/memory.h"
#include "skein/shard.h"

/* In percent of the limit: how much the table may take before history is compacted, before keys may
 * no longer grow, and before they may no longer change. */
#define COMPACTION_PERCENT 30u
#define GROWTH_PERCENT 40u
#define CHANGE_PERCENT 50u
#define POOL_DIVISOR 6u
/* One buffer holds at most this part of the pool, which still is room for a request as JSON. */
#define BUFFER_DIVISOR 4u
#define POOL_REQUEST_COUNT_MIN 10u
/* On its way from `apply` to the client, a response exists several times. */
#define RESPONSE_COPY_COUNT 3u
/* Such a deletion is always allowed, or a full node could never be emptied. */
#define SMALL_DELETION_BYTES ((size_t)1 << 20)
/* The last bytes of the room that a node reports are for writes that make no key larger. */
#define CHANGE_ROOM_BYTES (UINT64_C(16) << 20)
#define REPORT_STEP_BYTES (UINT64_C(256) << 10)
/* The other nodes admit writes at the same time, so each uses only a part of a voter's room. */
#define VOTER_ROOM_DIVISOR 3u
/* A smaller table says little about the memory that a byte of data takes. */
#define SAMPLE_BYTES_MIN (UINT64_C(1) << 20)
/* A client may pin this part of the space that is left for growth, and always PINNED_BYTES_MIN. */
#define PINNED_DIVISOR 4u
#define PINNED_BYTES_MIN (UINT64_C(256) << 10)
#define WARNING_SECONDS 60u

static uint64_t
smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t
less(uint64_t a, uint64_t b)
{
    return a > b ? a - b : 0;
}

uint64_t
etcd_memory_share(uint64_t limit_bytes, unsigned divisor, uint64_t bytes_min, uint64_t bytes_max)
{
    uint64_t bytes = limit_bytes / divisor;
    if (limit_bytes == 0 || bytes > bytes_max)
        return bytes_max;
    return bytes < bytes_min ? bytes_min : bytes;
}

void
etcd_memory_init(struct etcd_memory *memory, uint64_t bytes_max, size_t request_bytes)
{
    *memory = (struct etcd_memory){.bytes_max = bytes_max,
                                   .limit_bytes = skein_memory_current_limit_bytes(),
                                   .voter_room_bytes = UINT64_MAX,
                                   .capacity_bytes = UINT64_MAX};
    if (bytes_max == 0)
        return;
    memory->pool.bytes_max = etcd_memory_share(bytes_max, POOL_DIVISOR,
                                               POOL_REQUEST_COUNT_MIN * request_bytes, SIZE_MAX);
    memory->pool.buffer_bytes_max = memory->pool.bytes_max / BUFFER_DIVISOR;
}

/* With LMDB, these are the changes that have not been written yet. */
static uint64_t
table_bytes(struct etcd_store *store)
{
    struct skein_table_stats stats;
    skein_table_stats(store->table, &stats);
    return stats.memory_bytes;
}

static uint64_t
percent_of(const struct etcd_memory *memory, unsigned percent)
{
    return memory->limit_bytes / 100 * percent;
}

/* What this node's writes in flight may add to the table of the voter with the least room. Its
 * report lacks what has been applied lately. */
static uint64_t
voter_share(const struct etcd_memory *memory, struct etcd_store *store, bool grows)
{
    if (memory->voter_room_bytes == UINT64_MAX)
        return UINT64_MAX;
    uint64_t room =
        less(memory->voter_room_bytes, less(table_bytes(store), memory->earlier_table_bytes[1]));
    return less(room, CHANGE_ROOM_BYTES) / VOTER_ROOM_DIVISOR +
           (grows ? 0 : smaller(room, CHANGE_ROOM_BYTES));
}

static uint64_t
own_room(const struct etcd_memory *memory, struct etcd_store *store, bool grows)
{
    if (memory->limit_bytes == 0)
        return UINT64_MAX;
    return less(percent_of(memory, grows ? GROWTH_PERCENT : CHANGE_PERCENT), table_bytes(store));
}

static bool
has_space(const struct etcd_memory *memory, struct etcd_store *store, size_t bytes, bool grows)
{
    return memory->pending_bytes + bytes <= own_room(memory, store, grows) &&
           bytes <= voter_share(memory, store, grows);
}

/* The history counts as available, because it is compacted to make space for keys. */
static uint64_t
estimate_capacity(const struct etcd_memory *memory, struct etcd_store *store)
{
    struct skein_table_stats stats;
    skein_table_stats(store->table, &stats);
    uint64_t held_bytes = (uint64_t)(store->meta.live_bytes + store->meta.history_bytes);
    uint64_t room = own_room(memory, store, true);
    if (memory->voter_room_bytes != UINT64_MAX)
        room = smaller(room, less(memory->voter_room_bytes, CHANGE_ROOM_BYTES));
    /* With LMDB, memory bounds only the changes that have not been written yet. */
    if (room == UINT64_MAX || (stats.file_bytes > 0 && !memory->is_full))
        return UINT64_MAX;
    if (stats.memory_bytes > held_bytes && held_bytes >= SAMPLE_BYTES_MIN)
        room = (uint64_t)((double)room * (double)held_bytes / (double)stats.memory_bytes);
    return held_bytes + room + 1;
}

/* A node whose part for changes is smaller than CHANGE_ROOM_BYTES thus stops growing earlier. */
static uint64_t
reported_room(const struct etcd_memory *memory, uint64_t used_bytes)
{
    return smaller(less(percent_of(memory, GROWTH_PERCENT) + CHANGE_ROOM_BYTES, used_bytes),
                   less(percent_of(memory, CHANGE_PERCENT), used_bytes));
}

void
etcd_memory_exchange(struct etcd_memory *memory, struct skein_node *node, struct etcd_store *store)
{
    memory->limit_bytes = skein_memory_current_limit_bytes();
    uint64_t used = table_bytes(store), room = reported_room(memory, used);
    room = room - room % REPORT_STEP_BYTES + 1;
    memory->voter_room_bytes = skein_node_exchange_room(node, memory->limit_bytes ? room : 0);
    memory->earlier_table_bytes[1] = memory->earlier_table_bytes[0];
    memory->earlier_table_bytes[0] = used;
    if (has_space(memory, store, memory->refused_bytes, true))
        memory->refused_bytes = 0;
    memory->is_full = memory->refused_bytes > 0 || !has_space(memory, store, 1, true);
    memory->capacity_bytes = estimate_capacity(memory, store);
    if (etcd_memory_wants_compaction(memory, store))
        memory->compacted_ns = skein_now_ns();
}

static struct etcd_cost
cost_of(struct etcd_context *context, enum etcd_command kind, const void *message,
        size_t command_bytes, struct etcd_cost max)
{
    Etcdserverpb__RequestOp op = ETCDSERVERPB__REQUEST_OP__INIT;
    switch (kind) {
    case ETCD_COMMAND_PUT:
        op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
        op.request_put = (void *)message;
        break;
    case ETCD_COMMAND_DELETE:
        op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
        op.request_delete_range = (void *)message;
        break;
    case ETCD_COMMAND_TXN:
        op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN;
        op.request_txn = (void *)message;
        break;
    case ETCD_COMMAND_GRANT:
    case ETCD_COMMAND_IMPORT:
        return (struct etcd_cost){.row_bytes = 2 * command_bytes, .has_put = true, .grows = true};
    default:
        return (struct etcd_cost){0};
    }
    if (!context->store->is_on_disk)
        return etcd_cost_of(context, &op, max);
    /* Only a snapshot can wait for the disk. */
    struct etcd_store *store = context->store, snapshot;
    etcd_store_snapshot(store, &snapshot);
    context->store = &snapshot;
    struct etcd_cost cost = etcd_cost_of(context, &op, max);
    context->store = store;
    etcd_store_close(&snapshot);
    return cost;
}

enum etcd_error
etcd_memory_admit(struct etcd_memory *memory, struct etcd_context *context, enum etcd_command kind,
                  const void *message, size_t command_bytes, struct etcd_grant *out_grant)
{
    assert(etcd_memory_is_limited(memory));
    /* JSON adds a third to a response. The other nodes admit writes at the same time, so each has
     * only a part of what is left beside the table. */
    struct etcd_cost max = {.response_bytes = memory->pool.buffer_bytes_max / 3 * 2,
                            .row_bytes = memory->pool.bytes_max / 3};
    if (memory->bytes_max == 0)
        max = (struct etcd_cost){.response_bytes = SIZE_MAX / 4, .row_bytes = SIZE_MAX / 4};
    struct etcd_cost cost = cost_of(context, kind, message, command_bytes, max);
    if (cost.response_bytes > max.response_bytes || cost.row_bytes > max.row_bytes)
        return ETCD_TOO_COSTLY;
    bool needs_room = cost.has_put || cost.row_bytes > SMALL_DELETION_BYTES;
    uint64_t share = needs_room ? voter_share(memory, context->store, cost.grows) : UINT64_MAX;
    if (needs_room && !has_space(memory, context->store, cost.row_bytes, cost.grows)) {
        memory->refused_bytes = cost.row_bytes;
        memory->is_full = true;
        return ETCD_NO_SPACE;
    }
    struct etcd_grant grant = {cost.row_bytes, RESPONSE_COPY_COUNT * cost.response_bytes};
    if (memory->pending_bytes + grant.row_bytes > smaller(max.row_bytes, share) ||
        !etcd_pool_resize(&memory->pool, 0, grant.pool_bytes))
        return ETCD_TOO_MANY_REQUESTS;
    memory->pending_bytes += grant.row_bytes;
    *out_grant = grant;
    return ETCD_OK;
}

void
etcd_memory_release(struct etcd_memory *memory, struct etcd_grant *grant)
{
    assert(memory->pending_bytes >= grant->row_bytes);
    memory->pending_bytes -= grant->row_bytes;
    etcd_pool_resize(&memory->pool, grant->pool_bytes, 0);
    *grant = (struct etcd_grant){0};
}

bool
etcd_memory_wants_compaction(const struct etcd_memory *memory, struct etcd_store *store)
{
    struct skein_table_stats stats;
    skein_table_stats(store->table, &stats);
    /* A history on disk takes no memory. */
    return memory->limit_bytes > 0 && stats.file_bytes == 0 &&
           stats.memory_bytes > percent_of(memory, COMPACTION_PERCENT) &&
           (uint64_t)store->meta.history_bytes > percent_of(memory, 1);
}

static bool
is_too_much(uint64_t pinned_bytes, uint64_t room_bytes)
{
    return pinned_bytes > PINNED_BYTES_MIN &&
           pinned_bytes > less(room_bytes, CHANGE_ROOM_BYTES) / PINNED_DIVISOR;
}

bool
etcd_memory_wants_disk(const struct etcd_memory *memory, uint64_t held_bytes)
{
    /* The voters' figure includes this node's disk. */
    return memory->voter_room_bytes < 2 * CHANGE_ROOM_BYTES &&
           is_too_much(held_bytes, memory->voter_room_bytes);
}

bool
etcd_memory_is_pinned(const struct etcd_memory *memory, const struct etcd_store *store,
                      const struct etcd_store *snapshot)
{
    struct skein_table_stats now, then;
    skein_table_stats(store->table, &now);
    skein_table_stats(snapshot->table, &then);
    /* The table does not tell what one snapshot keeps. So the snapshot is charged with all space
     * that has been added since it was taken, and that the present data does not explain. */
    uint64_t pinned_bytes;
    if (store->is_on_disk) {
        if (is_too_much(
                less(less(now.file_bytes, now.used_bytes), less(then.file_bytes, then.used_bytes)),
                memory->voter_room_bytes))
            return true;
        pinned_bytes = less(now.memory_bytes, then.memory_bytes);
    } else {
        pinned_bytes =
            less(less(now.memory_bytes, now.data_bytes), less(then.memory_bytes, then.data_bytes));
    }
    if (memory->limit_bytes == 0)
        return false;
    return is_too_much(pinned_bytes, reported_room(memory, now.memory_bytes)) ||
           (now.memory_bytes > percent_of(memory, COMPACTION_PERCENT) &&
            pinned_bytes > percent_of(memory, 1));
}

int64_t
etcd_memory_quota(const struct etcd_memory *memory, int64_t quota_bytes)
{
    return (int64_t)smaller((uint64_t)quota_bytes, memory->capacity_bytes);
}

const char *
etcd_memory_warning(const struct etcd_memory *memory)
{
    if (memory->is_full)
        return "the alarm NOSPACE is raised, because a voter has reached its memory limit or "
               "filled its disk; delete keys, or give that voter more memory or disk space";
    if (memory->compacted_ns &&
        (skein_now_ns() - memory->compacted_ns) / 1000000000 < WARNING_SECONDS)
        return "history is compacted early to keep within the memory limit; raise that limit, or "
               "lower --history-bytes";
    return NULL;
}
