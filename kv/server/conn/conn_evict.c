/* SPDX-License-Identifier: Apache-2.0 */
/* A client that wants to add data first makes room for it, if the policy allows eviction
 * (kv/machine/evict.h). It begins below the limit, so that no node has to refuse a write. */
#include "base/amount.h"
#include "base/units.h"
#include "kv/command/command.h"
#include "kv/compat/features.h"
#include "kv/machine/evict.h"
#include "kv/machine/exec.h"
#include "kv/server/conn/evict.h"
#include "kv/server/turn/submit.h"
#include "kv/server/shortage.h"
#include "skein/timer.h"

/* While the limit itself is not reached, a client does this much and leaves the rest to the next.
 */
#define ROUNDS_MAX 4
#define NEXT_AFTER_BYTES (UINT64_C(32) << 10)
#define POLL_NS (2 * MS_NS)
/* Large writes get at most this part of the limit, which the default --maxmemory leaves too. */
#define KEPT_ROOM_DIVISOR 3u
#define KEPT_ROOM_NS (60 * SECOND_NS)

/* One client evicts or polls, and the others wait for its result. */
struct kv_eviction {
    bool is_running, has_freed, is_polling;
    struct skein_waitq ended, polled;
    uint64_t kept_bytes, kept_until_ns; /* the room for large writes */
};

/* Of several partitions, the highest counts. */
enum outcome { NO_VICTIMS, FAILED, FREED };

static struct kv_eviction *
eviction_of(struct kv_server *server)
{
    if (!server->eviction) {
        server->eviction = mem_zalloc(sizeof(*server->eviction));
        skein_waitq_init(&server->eviction->ended);
        skein_waitq_init(&server->eviction->polled);
    }
    return server->eviction;
}

bool
kv_server_is_evicting(const struct kv_server *server)
{
    return server->eviction && server->eviction->is_running;
}

/* Without @argv the batch is empty. Read on this node, it waits until the node has caught up. */
static int
call(struct kv_server *server, struct kv_slots slots, enum kv_command_kind kind, uint8_t db,
     const struct kv_arg *argv, uint32_t argc, struct bytes *out_reply)
{
    uint64_t deadline_ns = skein_deadline_in(server->options.command_timeout_ns);
    struct wire_writer out = {0};
    kv_batch_begin(&out, &server->options.limits);
    if (argv)
        kv_batch_add_in(&out, &(struct kv_context){.db = db}, argv, argc);
    struct replica_call call = {.kind = kind == KV_WRITE ? REPLICA_WRITE : REPLICA_READ,
                                .level = argv ? REPLICA_LINEARIZABLE : REPLICA_FOLLOWER,
                                .command = bytes_copy(out.data, out.count)};
    wire_writer_deinit(&out);
    bytes_unref(out_reply);
    /* Only the leader hears of the reads on all nodes, so it chooses the victims. */
    struct kv_call routed = {.slots = slots, .call = call, .needs_leader = true};
    kv_submit_all(server, &routed, 1, deadline_ns);
    *out_reply = routed.call.reply;
    bytes_unref(&call.command);
    return routed.call.status;
}

static enum outcome
evict_in(struct kv_server *server, struct kv_slots slots, uint64_t wanted_bytes)
{
    static const uint8_t names[] = {KV_INTERNAL_VICTIMS, KV_INTERNAL_EVICT};
    const uint8_t policy = (uint8_t)server->options.shortage->policy;
    struct kv_arg argv[2 + KV_VICTIMS_MAX] = {
        {&names[0], 1}, {&policy, 1}, {(const uint8_t *)&wanted_bytes, 8}};
    struct bytes victims = {0}, reply = {0};
    uint32_t argc = 2;
    if (call(server, slots, KV_READ, 0, argv, 3, &victims) < 0)
        return FAILED;
    struct wire_reader in = wire_reader_of(victims.data, victims.count);
    bool has_garbage = wire_get_u8(&in) == 1;
    uint8_t db = wire_get_u8(&in);
    for (; wire_left(&in) && !in.failed && argc < BASE_COUNT_OF(argv); argc++) {
        argv[argc].count = wire_get_u32(&in);
        argv[argc].data = wire_get_raw(&in, argv[argc].count);
    }
    argv[0].data = &names[1];
    enum outcome outcome = FAILED;
    if (!wire_done(&in) || db >= KV_DB_COUNT || (!has_garbage && argc == 2))
        outcome = NO_VICTIMS;
    else if (call(server, slots, KV_WRITE, db, argv, argc, &reply) == 0 &&
             call(server, slots, KV_READ, 0, NULL, 0, &reply) == 0)
        outcome = FREED;
    bytes_unref(&victims);
    bytes_unref(&reply);
    return outcome;
}

/* Evicts an equal share from each partition of which this node has a replica. */
static enum outcome
evict_in_all(struct kv_server *server)
{
    if (!kv_server_has(server, KV_FEATURE_EVICTION))
        return NO_VICTIMS;
    struct kv_layout *layout = kv_layout_ref(server->layout);
    uint32_t count = 0;
    enum outcome best = NO_VICTIMS;
    for (uint32_t i = 0; i < layout->count; i++)
        count += kv_server_holds(server, &layout->parts[i]);
    uint64_t share_bytes = count ? kv_shortage_excess(server->options.shortage) / count + 1 : 0;
    for (uint32_t i = 0; i < layout->count; i++) {
        if (!kv_server_holds(server, &layout->parts[i]))
            continue;
        enum outcome outcome = evict_in(server, layout->parts[i].slots, share_bytes);
        best = outcome > best ? outcome : best;
    }
    kv_layout_unref(layout);
    return best;
}

/* Returns whether it freed anything. */
static bool
run_round(struct kv_server *server, uint64_t deadline_ns)
{
    struct kv_shortage *shortage = server->options.shortage;
    struct kv_eviction *eviction = eviction_of(server);
    if (eviction->is_running)
        return skein_wait(&eviction->ended, deadline_ns) == 0 && eviction->has_freed;
    bool is_early = kv_shortage_level(shortage) == shortage->capacity_bytes;
    eviction->is_running = true;
    enum outcome outcome = evict_in_all(server);
    if (outcome != FAILED)
        shortage->has_no_victims = outcome == NO_VICTIMS;
    if (outcome == FREED && is_early)
        shortage->evicted_early_ns = skein_now_ns();
    shortage->measure(shortage);
    skein_assert(eviction->is_running);
    eviction->is_running = false;
    eviction->has_freed = outcome == FREED;
    skein_wake_all(&eviction->ended);
    return outcome == FREED;
}

static void
evict_until(struct kv_server *server, uint64_t deadline_ns)
{
    struct kv_shortage *shortage = server->options.shortage;
    for (int round = 0; kv_shortage_excess(shortage) && skein_now_ns() < deadline_ns; round++) {
        if (round >= ROUNDS_MAX && !shortage->own_reclaims && !(shortage->own & SHORT_OF_MEMORY))
            break;
        if (!run_round(server, deadline_ns))
            return;
    }
    if (kv_shortage_excess(shortage) && shortage->allowance_bytes > NEXT_AFTER_BYTES)
        shortage->allowance_bytes = NEXT_AFTER_BYTES;
}

void
kv_server_evict(struct kv_server *server)
{
    evict_until(server, skein_deadline_in(server->options.command_timeout_ns));
}

static int
await_measurement(struct kv_server *server, uint64_t deadline_ns)
{
    struct kv_eviction *eviction = eviction_of(server);
    if (eviction->is_polling)
        return skein_wait(&eviction->polled, deadline_ns);
    eviction->is_polling = true;
    int rc = skein_sleep(skein_deadline_in(POLL_NS));
    if (rc == 0)
        server->options.shortage->measure(server->options.shortage);
    eviction->is_polling = false;
    skein_wake_all(&eviction->polled);
    return rc;
}

static enum admission
admission_of(const struct kv_server *server, const struct kv_write_target *target)
{
    return short_node_admission(kv_target_shortage(server, target));
}

enum admission
kv_server_admit(struct kv_server *server, const struct kv_write_target *target)
{
    struct kv_shortage *shortage = server->options.shortage;
    uint64_t deadline_ns = skein_deadline_in(server->options.command_timeout_ns);
    shortage->measure(shortage);
    do
        evict_until(server, deadline_ns);
    while (admission_of(server, target) == ADMISSION_WAIT && skein_now_ns() < deadline_ns &&
           !server->stopping && await_measurement(server, deadline_ns) == 0);
    /* The write that asks was not counted. Without an allowance the next one measures again. */
    shortage->allowance_bytes /= 2;
    return admission_of(server, target);
}

/* ---- large writes ---- */

uint64_t
kv_server_kept_room_bytes(const struct kv_server *server)
{
    const struct kv_eviction *eviction = server->eviction;
    return eviction && skein_now_ns() < eviction->kept_until_ns ? eviction->kept_bytes : 0;
}

/* The capacity in force is above the estimate once it has reached its minimum. */
static bool
can_capacity_fall(const struct kv_shortage *shortage)
{
    const struct kv_capacity *capacity = &shortage->memory.capacity;
    return shortage->evicts && !shortage->has_no_victims && !capacity->is_stuck &&
           shortage->capacity_bytes > 0 && shortage->capacity_bytes == capacity->bytes;
}

/* It only lowers the capacity, so the rules of kv/server/capacity.h bound what is evicted. */
void
kv_server_keep_room(struct kv_server *server, uint64_t bytes_min, uint64_t bytes)
{
    struct kv_shortage *shortage = server->options.shortage;
    struct kv_room *room = server->options.room;
    skein_assert(bytes_min <= bytes);
    if (!shortage || !shortage->shards || !shortage->evicts || !shortage->capacity_bytes)
        return;
    /* The voter with the least room gains what this node evicts, but reports it late. So its lack
     * counts only for a write that would otherwise be refused. */
    bool must_wait = kv_room_least(room) < bytes_min;
    uint64_t surplus_bytes = must_wait ? atomic_load(&room->surplus_bytes) : 0;
    uint64_t kept_bytes_max = shortage->memory.limits.bound_bytes / KEPT_ROOM_DIVISOR;
    bytes = amount_min(bytes, amount_less(kept_bytes_max, surplus_bytes));
    if (bytes < bytes_min)
        return;
    if (bytes + surplus_bytes >= kv_server_kept_room_bytes(server)) {
        eviction_of(server)->kept_bytes = bytes + surplus_bytes;
        eviction_of(server)->kept_until_ns = skein_deadline_in(KEPT_ROOM_NS);
    }
    if (!must_wait)
        return;
    uint64_t deadline_ns = skein_deadline_in(server->options.command_timeout_ns);
    while (kv_room_least(room) < bytes && can_capacity_fall(shortage) && !server->stopping &&
           skein_now_ns() < deadline_ns && await_measurement(server, deadline_ns) == 0)
        evict_until(server, deadline_ns);
}
