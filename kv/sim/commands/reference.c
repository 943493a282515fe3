/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/commands/reference.h"

#include <stdio.h>

#include "base/hash/crc32c.h"
#include "core/sched/internal.h"
#include "db/redis/reply.h"
#include "kv/command/command.h"
#include "kv/command/room.h"
#include "kv/machine/exec.h"
#include "kv/machine/keyspace/watched.h"
#include "kv/machine/since.h"
#include "kv/sim/faults/cold.h"
#include "kv/sim/transactions/transactions.h"

/* The most reference machines, which is more than there are Raft groups and partitions. Beyond
 * that, the least recently used machine is closed. */
#define MACHINES_MAX 48
/* Only one in this many states gets a checksum, because computing it walks the whole state. */
#define CHECKSUM_ONE_IN 16
#define FIRST_SLOT_COUNT 1024
#define ANY_REPLY 1 /* a placeholder for a reply's hash that matches any reply */

/* An open-addressed hash table. The keys are hashes already, and never 0. */
struct map {
    struct slot {
        uint64_t key, value;
    } * slots;
    size_t count, slot_count;
};

struct lone_machine {
    void *machine; /* NULL if the slot is free */
    uint64_t history, used_ns;
};

struct node_tap {
    struct kv_machine_tap tap;
    struct sim_reference *reference;
    struct sim_host *host;
};

struct sim_reference {
    struct sim_cluster *cluster;
    struct lone_machine machines[MACHINES_MAX];
    struct map replies;   /* history -> the hash of the reply to its last batch */
    struct map checksums; /* history -> the checksum of its state */
    struct map saved;     /* a state that was saved -> its history */
    struct map answered;  /* a command and its reply -> when a machine last gave it */
    struct wire_writer reply;
    struct kv_arg *argv;
    size_t argv_capacity;
    struct sim_reference_stats stats;
    struct node_tap taps[SIM_MACHINE_MAX];
};

/* ---- hashes ---- */

static uint64_t
fold(uint64_t hash, uint64_t word)
{
    hash = (hash ^ word) * UINT64_C(0x9e3779b97f4a7c15) + 1;
    hash = (hash ^ hash >> 32) * UINT64_C(0xd6e8feb86659fd93);
    return (hash ^ hash >> 29) | UINT64_C(1) << 63;
}

static uint64_t
fold_bytes(uint64_t hash, const void *data, size_t count)
{
    return fold(hash, (uint64_t)count << 32 | (count ? crc32c(0, data, count) : 0));
}

static struct slot *
slot_of(const struct map *map, uint64_t key)
{
    size_t at = key % map->slot_count;
    while (map->slots[at].key && map->slots[at].key != key)
        at = (at + 1) % map->slot_count;
    return &map->slots[at];
}

/* Returns 0 if @key is absent. */
static uint64_t
map_get(const struct map *map, uint64_t key)
{
    return map->count ? slot_of(map, key)->value : 0;
}

static void
map_put(struct map *map, uint64_t key, uint64_t value)
{
    if (2 * map->count >= map->slot_count) {
        struct map old = *map;
        map->slot_count = old.slot_count ? 4 * old.slot_count : FIRST_SLOT_COUNT;
        map->slots = mem_zalloc(map->slot_count * sizeof(map->slots[0]));
        for (size_t i = 0; i < old.slot_count; i++)
            if (old.slots[i].key)
                *slot_of(map, old.slots[i].key) = old.slots[i];
        mem_free(old.slots);
    }
    struct slot *slot = slot_of(map, key);
    map->count += slot->key == 0;
    *slot = (struct slot){key, value};
}

uint32_t
sim_state_checksum(const struct keyspace *keys)
{
    const uint64_t head[] = {keys->time_ms,          keys->command_count,
                             keys->expired_total,    !keys->plain.is_on,
                             keys->dbs[0].key_count, keys->dbs[0].expiring_count};
    uint32_t sum = crc32c(0, head, sizeof(head));
    if (!keys->plain.is_on) {
        /* The counters are listed here instead of using kv_keyspace_save, so that a field which
         * that function omits is noticed. */
        const uint64_t counts[] = {keys->evicted_total, keys->space_count, keys->object_count,
                                   keys->garbage_count};
        sum = crc32c(crc32c(sum, counts, sizeof(counts)), keys->deletions, sizeof(keys->deletions));
        for (const struct keyspace_db *db = keys->dbs; db < keys->dbs + KV_DB_COUNT; db++)
            sum = crc32c(sum, (const uint64_t[]){db->space, db->key_count, db->expiring_count}, 24);
    }
    struct table *table = keys->table;
    sim_cold_excuse(true);
    struct table_cursor *cursor = table->ops->cursor_open(table, NULL, "", 0);
    struct bytes key, value;
    while (table->ops->cursor_next(cursor, &key, &value) == 0)
        sum =
            crc32c(crc32c(sum + (uint32_t)key.count, key.data, key.count), value.data, value.count);
    table->ops->cursor_close(cursor);
    sim_cold_excuse(false);
    return sum;
}

static uint64_t
hash_of_state(const struct keyspace *keys)
{
    return fold(fold(sim_state_checksum(keys), keys->time_ms), keys->command_count);
}

/* Hashes the parsed reply and not its bytes, because the server turns RESP2's nulls into
 * RESP3's. */
static uint64_t
fold_reply(uint64_t hash, const struct skein_redis_reply *reply) /* NOLINT(misc-no-recursion) */
{
    hash = fold(fold(hash, (uint64_t)reply->type << 32 | reply->count), (uint64_t)reply->integer);
    hash = fold_bytes(hash, reply->data, reply->bytes);
    for (size_t i = 0; i < reply->count; i++)
        hash = fold_reply(hash, &reply->elements[i]);
    return hash;
}

/* Hashes a command so that the client's form and the logged form match. Those forms differ for
 * scripts, published messages and blocking commands, so their arguments are left out. */
static uint64_t
hash_of_command(uint8_t db, const struct kv_arg *argv, uint32_t argc)
{
    const struct kv_command *command = kv_data_command_find(argv[0]);
    if (!command || command->script) /* the machine does not know EVALSHA */
        return 1;
    if (command->publishes ||
        command == kv_data_command_find((struct kv_arg){&(const uint8_t){KV_INTERNAL_PUBLISH}, 1}))
        return 2;
    uint64_t hash = fold(3, db);
    for (uint32_t i = 0; i < (command->blocks ? 1 : argc); i++)
        hash = fold_bytes(hash, argv[i].data, argv[i].count);
    return hash;
}

/* ---- leaving the node ---- */

/* Switches from the node's memory arena to the C library's heap, where the reference lives. It also
 * turns off injected allocation failures until return_to_node. */
static struct mem_arena *
leave_node(const struct node_tap *tap)
{
    struct sim_host *host = tap->host;
    uint64_t count = mem_fail_at(0);
    if (host->memory_error_per_mille > 0)
        host->failing_in -= count < host->failing_in ? count : host->failing_in;
    return mem_arena_set_current(NULL);
}

static void
return_to_node(const struct node_tap *tap, struct mem_arena *arena)
{
    mem_arena_set_current(arena);
    mem_fail_at(tap->host->memory_error_per_mille > 0 ? tap->host->failing_in : 0);
}

/* A machine that has failed is not checked. Its state is wrong by design, and its node is about to
 * stop. */
static bool
is_sound(const struct node_tap *tap, const struct keyspace *keys)
{
    return !keys->failure && !tap->host->dying;
}

/* ---- the lone machines ---- */

static struct lone_machine *
find_machine(struct sim_reference *reference, uint64_t history)
{
    for (struct lone_machine *at = reference->machines; at < reference->machines + MACHINES_MAX;
         at++) {
        if (at->machine && at->history == history) {
            at->used_ns = reference->cluster->world.now_ns;
            return at;
        }
    }
    return NULL;
}

/* Copies the machine row by row, so that a bug in the snapshot code does not affect the reference
 * too. */
static void
copy_machine(struct sim_reference *reference, const struct keyspace *from, uint64_t history)
{
    struct lone_machine *lone = reference->machines;
    for (struct lone_machine *at = lone; at < reference->machines + MACHINES_MAX; at++)
        lone = at->used_ns < lone->used_ns ? at : lone;
    kv_machine_ops.close(lone->machine);
    *lone = (struct lone_machine){NULL, history, reference->cluster->world.now_ns};
    /* The machine outlives this node, so the node's shard must not compact its table. */
    struct skein_shard *shard = shard_set_current(NULL);
    int rc = kv_machine_ops.open(&lone->machine, "", NULL);
    shard_set_current(shard);
    skein_assert(rc == 0);
    struct keyspace *to = kv_machine_keys(lone->machine);
    struct table *table = to->table;
    uint8_t *scratch = to->scratch;
    *to = (struct keyspace){0};
    memcpy(to, from, offsetof(struct keyspace, loading));
    to->table = table;
    to->scratch = scratch;
    sim_cold_excuse(true);
    struct table_cursor *cursor = from->table->ops->cursor_open(from->table, NULL, "", 0);
    struct bytes key, value;
    while (from->table->ops->cursor_next(cursor, &key, &value) == 0) {
        struct bytes copy = bytes_copy(value.data, value.count);
        rc = table->ops->put(table, key.data, key.count, copy);
        skein_assert(rc == 0);
        bytes_unref(&copy);
    }
    from->table->ops->cursor_close(cursor);
    sim_cold_excuse(false);
    /* This is derived from the rows and not copied, so that a node with a wrong value differs. */
    kv_watched_find_marks(to);
}

/* **Returns** the hash of the reply. */
static uint64_t
execute(struct sim_reference *reference, void *machine, struct replica_command command,
        void (*function)(void *, const struct replica_command *, struct wire_writer *))
{
    /* The command is copied, because the machine may keep references to it, which must not point
     * into a node's arena. */
    command.data = bytes_copy(command.data.data, command.data.count);
    command.pause = NULL;
    reference->reply.count = 0;
    function(machine, &command, &reference->reply);
    bytes_unref(&command.data);
    return fold_bytes(0, reference->reply.data, reference->reply.count);
}

/* ---- comparing ---- */

static void
report(const struct node_tap *tap, const char *what, struct bytes batch)
{
    struct sim_reference *reference = tap->reference;
    struct kv_batch_reader reader;
    char names[200] = "";
    size_t at = 0;
    uint32_t argc;
    int rc = kv_batch_open(&reader, batch);
    while (rc == 0 && at < sizeof(names) - 32 &&
           kv_batch_next(&reader, &reference->argv, &reference->argv_capacity, &argc) == 0) {
        const struct kv_command *command = kv_data_command_find(reference->argv[0]);
        at += (size_t)snprintf(names + at, 32, " %.30s", command ? command->name : "?");
    }
    sim_violation(reference->cluster, SIM_SAFETY,
                  "the %s of node %u differs from an unreplicated machine's, at:%s", what,
                  tap->host->number, at ? names : " no command");
}

static bool
has_reply(const struct kv_arg *argv)
{
    return argv[0].count != 1 ||
           (argv[0].data[0] != KV_INTERNAL_WAITER && argv[0].data[0] != KV_INTERNAL_ORIGIN &&
            argv[0].data[0] != KV_INTERNAL_SHARED && argv[0].data[0] != KV_INTERNAL_INSTALL &&
            argv[0].data[0] != KV_INTERNAL_UNIT);
}

/* Notes each command with its reply, for the client that will receive it. */
static void
note_replies(struct sim_reference *reference, struct bytes batch, struct bytes replies)
{
    struct kv_batch_reader reader;
    uint32_t argc;
    int rc = kv_batch_open(&reader, batch);
    while (rc == 0 && replies.count > 0 &&
           kv_batch_next(&reader, &reference->argv, &reference->argv_capacity, &argc) == 0) {
        struct kv_reply_scan scan = {0};
        struct skein_redis_reply reply;
        if (!has_reply(reference->argv))
            continue;
        (void)kv_since_take_mark(&replies);
        if (redis_scan(&scan, (const char *)replies.data, replies.count, KV_REPLY_BYTES_MAX) != 1 ||
            redis_build(&scan, (const char *)replies.data, &reply) < 0)
            return; /* a reply such as KV_BLOCKED never reaches a client */
        /* The client gets a script's reply without its trace (kv/machine/script_report.h). */
        bool is_traced = reader.context.is_traced && reply.type == SKEIN_REDIS_PUSH;
        map_put(&reference->answered,
                fold_reply(hash_of_command(reader.context.db, reference->argv, argc),
                           is_traced ? &reply.elements[1] : &reply),
                reference->cluster->world.now_ns);
        skein_redis_reply_deinit(&reply);
        replies.data += scan.position;
        replies.count -= scan.position;
    }
}

/* Applies @command to the reference machine whose history is @from, and records the expected reply
 * for the new history @to. If there is no such machine, it copies the replica's state instead. Only
 * the first replica to reach @to calls this. */
static void
advance(struct sim_reference *reference, const struct keyspace *keys, uint64_t from, uint64_t to,
        const struct replica_command *command)
{
    struct lone_machine *lone = find_machine(reference, from);
    if (lone) {
        lone->history = to;
        keys = kv_machine_keys(lone->machine);
        uint64_t drawn = keys->drawn;
        uint64_t reply = execute(reference, lone->machine, *command, kv_machine_ops.apply);
        /* A read among the writes, such as RANDOMKEY, may draw differently on each node. */
        map_put(&reference->replies, to, drawn == keys->drawn ? reply : ANY_REPLY);
    } else {
        copy_machine(reference, keys, to);
        map_put(&reference->replies, to, ANY_REPLY);
    }
    if (to % CHECKSUM_ONE_IN == 0)
        map_put(&reference->checksums, to, hash_of_state(keys));
}

static void
on_applied(struct kv_machine_tap *base, struct keyspace *keys, uint64_t *history,
           const struct replica_command *command, const struct bytes *reply)
{
    struct node_tap *tap = BASE_CONTAINER_OF(base, struct node_tap, tap);
    struct sim_reference *reference = tap->reference;
    uint64_t from = *history;
    *history = fold_bytes(fold(fold(from, command->time_ms), command->txn_time_ms),
                          command->data.data, command->data.count);
    sim_order_on_applied(reference->cluster, command);
    if (!is_sound(tap, keys))
        return;
    struct mem_arena *arena = leave_node(tap);
    sim_deadlines_on_applied(reference->cluster, command->data);
    if (!map_get(&reference->replies, *history))
        advance(reference, keys, from, *history, command);
    uint64_t expected = map_get(&reference->replies, *history);
    if (reply && expected != ANY_REPLY) {
        reference->stats.writes++;
        if (expected != fold_bytes(0, reply->data, reply->count))
            report(tap, "reply", command->data);
    }
    if (reply)
        note_replies(reference, command->data, *reply);
    if ((expected = map_get(&reference->checksums, *history))) {
        reference->stats.states++;
        if (expected != hash_of_state(keys))
            report(tap, "state", command->data);
    }
    return_to_node(tap, arena);
}

/* Whether the reference can repeat @batch. Scripts and most internal commands depend on state that
 * is not replicated. */
static bool
is_repeatable(struct sim_reference *reference, struct bytes batch)
{
    struct kv_batch_reader reader;
    uint32_t argc;
    int rc = kv_batch_open(&reader, batch);
    while (rc == 0 &&
           (rc = kv_batch_next(&reader, &reference->argv, &reference->argv_capacity, &argc)) == 0) {
        const struct kv_command *command = kv_data_command_find(reference->argv[0]);
        if (!command || command->script ||
            (command->internal && reference->argv[0].data[0] != KV_INTERNAL_GUARD &&
             reference->argv[0].data[0] != KV_INTERNAL_SINCE))
            return false;
    }
    return rc == -SKEIN_ENOTFOUND;
}

static uint64_t
on_query(struct kv_machine_tap *base, struct keyspace *keys, uint64_t history,
         const struct replica_command *command)
{
    struct node_tap *tap = BASE_CONTAINER_OF(base, struct node_tap, tap);
    struct lone_machine *lone = find_machine(tap->reference, history);
    uint64_t expected = 0;
    struct mem_arena *arena = leave_node(tap);
    if (lone && is_repeatable(tap->reference, command->data)) {
        kv_machine_keys(lone->machine)->drawn = keys->drawn;
        kv_machine_keys(lone->machine)->expiries = keys->expiries;
        expected = execute(tap->reference, lone->machine, *command, kv_machine_ops.query);
    }
    return_to_node(tap, arena);
    return expected;
}

/* A read may fail because its own node lacks memory (docs/design/storage.md). */
static bool
is_refused_for_memory(const struct node_tap *tap, struct bytes reply)
{
    return tap->host->memory_error_per_mille > 0 &&
           memmem(reply.data, reply.count, KV_REPLY_NO_ROOM, strlen(KV_REPLY_NO_ROOM));
}

static void
on_answer(struct kv_machine_tap *base, struct keyspace *keys, uint64_t expected,
          const struct replica_command *command, struct bytes reply)
{
    struct node_tap *tap = BASE_CONTAINER_OF(base, struct node_tap, tap);
    if (!is_sound(tap, keys))
        return;
    struct mem_arena *arena = leave_node(tap);
    tap->reference->stats.reads += expected != 0;
    if (expected && expected != fold_bytes(0, reply.data, reply.count) &&
        !is_refused_for_memory(tap, reply))
        report(tap, "reply to a read", command->data);
    note_replies(tap->reference, command->data, reply);
    return_to_node(tap, arena);
}

/* Only records the replies of a transaction across partitions, without comparing them. No reference
 * machine has the keys of all partitions, so model.lua checks those results instead. */
static void
on_coordinated(struct kv_machine_tap *base, struct bytes batch, struct bytes reply)
{
    struct node_tap *tap = BASE_CONTAINER_OF(base, struct node_tap, tap);
    struct mem_arena *arena = leave_node(tap);
    note_replies(tap->reference, batch, reply);
    return_to_node(tap, arena);
}

static void
on_save(struct kv_machine_tap *base, struct keyspace *keys, uint64_t history)
{
    struct node_tap *tap = BASE_CONTAINER_OF(base, struct node_tap, tap);
    if (!is_sound(tap, keys))
        return;
    struct mem_arena *arena = leave_node(tap);
    map_put(&tap->reference->saved, hash_of_state(keys), history);
    return_to_node(tap, arena);
}

/* A state that nobody saved, such as a restored backup's, begins a new history. If a snapshot has
 * lost data, oracle_state finds the difference from the other replicas. */
static void
on_load(struct kv_machine_tap *base, struct keyspace *keys, uint64_t *history)
{
    struct node_tap *tap = BASE_CONTAINER_OF(base, struct node_tap, tap);
    uint64_t state = hash_of_state(keys), known = map_get(&tap->reference->saved, state);
    *history = known ? known : state;
}

struct sim_reference *
sim_reference_open(struct sim_cluster *cluster)
{
    struct sim_reference *reference = mem_zalloc(sizeof(*reference));
    reference->cluster = cluster;
    return reference;
}

void
sim_reference_close(struct sim_reference *reference)
{
    for (size_t i = 0; i < MACHINES_MAX; i++)
        kv_machine_ops.close(reference->machines[i].machine);
    mem_free(reference->replies.slots);
    mem_free(reference->checksums.slots);
    mem_free(reference->saved.slots);
    mem_free(reference->answered.slots);
    wire_writer_deinit(&reference->reply);
    mem_free(reference->argv);
    mem_free(reference);
}

struct sim_reference_stats
sim_reference_stats(const struct sim_reference *reference)
{
    return reference->stats;
}

struct kv_machine_tap *
sim_reference_tap(struct sim_reference *reference, struct sim_host *host)
{
    struct node_tap *tap = &reference->taps[host->number - 1];
    *tap = (struct node_tap){
        {on_load, on_save, on_applied, on_query, on_answer, on_coordinated}, reference, host};
    return &tap->tap;
}

bool
sim_reference_has_replied(const struct sim_reference *reference, uint8_t db,
                          const struct kv_arg *argv, uint32_t argc,
                          const struct skein_redis_reply *reply, uint64_t since_ns)
{
    return map_get(&reference->answered, fold_reply(hash_of_command(db, argv, argc), reply)) >=
           since_ns;
}
