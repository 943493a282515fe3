/* SPDX-License-Identifier: Apache-2.0 */
/* Prefetches the keys of several commands together, before the commands are executed. */
#include "kv/command/command.h"
#include "kv/machine/exec.h"
#include "kv/machine/machine_internal.h"
#include "kv/machine/noop.h"
#include "kv/machine/txn_commands.h"
#include "skein/error.h"

/* The most keys that are passed to the table at once, and the most bytes of a key that are used. */
#define PREFETCH_KEYS_MAX 64u
#define PREFETCH_KEY_BYTES_MAX 64u
/* A key is not prefetched again if it is among this many preceding keys. */
#define RECENT_KEYS 3u
/* A batch with at least this many commands is prefetched by itself, just before it runs. It has
 * enough keys to overlap their cache misses, and the keys of a whole log entry of such batches
 * would not fit in the CPU cache. */
#define LONG_BATCH_COMMANDS 8u
/* A command with more arguments than this is not assumed to be quick. */
#define QUICK_ARGC_MAX 64u

/* Returns whether the command is quick whatever its keys hold (kv/machine/cost/long_work.h). */
static inline __attribute__((always_inline)) bool
visit_command(const struct keyspace *space, const struct kv_arg *argv, uint32_t argc,
              kv_machine_key_fn *visit, void *owner)
{
    /* GET and SET need no lookup in the command table. No other three-letter command ends in T. */
    if (argc >= 2 && argv[0].count == 3 && (argv[0].data[2] | 0x20) == 't') {
        visit(owner, space, argv[1]);
        return argc <= QUICK_ARGC_MAX;
    }
    if (argc > 2 && argv[0].count == 1 && argv[0].data[0] == KV_INTERNAL_INSTALL) {
        visit(owner, space, argv[2]);
        return false;
    }
    const struct kv_command *command = kv_data_command_find(argv[0]);
    if (!command || !kv_command_arity_ok(command, argc))
        return true;
    struct kv_key_range keys = kv_command_keys(command, argv, argc);
    for (uint32_t n = 0, count = kv_key_count(keys); n < count; n++)
        visit(owner, space, argv[kv_key_at(keys, n)]);
    return (command->reach == KV_REACH_FEW || command->reach == KV_REACH_EDIT) &&
           argc <= QUICK_ARGC_MAX && command->special != KV_SPECIAL_EFFECTS &&
           command->special != KV_SPECIAL_WEIGH && command->special != KV_SPECIAL_INSTALL &&
           command->special != KV_SPECIAL_RESTORE;
}

/* Visits at most @count commands. **Returns** the last result of kv_batch_next. */
static inline __attribute__((always_inline)) int
visit_batch(struct machine *machine, struct kv_batch_reader *reader, uint32_t count,
            kv_machine_key_fn *visit, void *owner)
{
    uint32_t argc;
    int rc = 0;
    while (count-- > 0 &&
           (rc = kv_batch_next(reader, &machine->argv, &machine->argv_capacity, &argc)) == 0) {
        machine->keys.db = reader->context.db;
        if (!visit_command(&machine->keys, machine->argv, argc, visit, owner))
            machine->quick_batches = NULL;
    }
    machine->keys.db = 0;
    return rc;
}

void
kv_machine_each_key(struct machine *machine, const struct bytes *commands, size_t count,
                    kv_machine_key_fn *visit, void *owner)
{
    struct kv_batch_reader reader;
    for (size_t i = 0; i < count; i++)
        if (kv_batch_open(&reader, commands[i]) == 0)
            (void)visit_batch(machine, &reader, UINT32_MAX, visit, owner);
}

uint64_t
kv_machine_blocker(void *opaque, const struct txn_locks *locks, struct bytes batch, bool writes)
{
    struct machine *machine = kv_machine_of(opaque);
    struct kv_batch_reader reader;
    uint64_t blocker = 0;
    uint32_t argc;
    if (kv_batch_open(&reader, batch) < 0)
        return 0;
    while (!blocker &&
           kv_batch_next(&reader, &machine->argv, &machine->argv_capacity, &argc) == 0) {
        const struct kv_command *command = kv_data_command_find(machine->argv[0]);
        if (command && kv_command_arity_ok(command, argc) &&
            (writes || command->kind != KV_WRITE || kv_noop_is_known(command)))
            blocker = kv_command_blocker(locks, command, machine->argv, argc);
    }
    return blocker;
}

struct prefetching {
    struct table *table;
    struct bytes keys[PREFETCH_KEYS_MAX];
    uint8_t room[PREFETCH_KEYS_MAX][PREFETCH_KEY_BYTES_MAX];
    size_t count;
    struct kv_arg names[PREFETCH_KEYS_MAX];
};

/* Compares the last byte first, because keys of equal length mostly differ there. */
static bool
is_same(struct kv_arg a, struct kv_arg b)
{
    return a.count == b.count && (a.count == 0 || (a.data[a.count - 1] == b.data[a.count - 1] &&
                                                   memcmp(a.data, b.data, a.count) == 0));
}

static void
prefetch(struct prefetching *prefetching)
{
    prefetching->table->ops->prefetch(prefetching->table, prefetching->keys, prefetching->count);
    prefetching->count = 0;
}

static void
add_key(void *owner, const struct keyspace *keys, struct kv_arg key)
{
    struct prefetching *prefetching = owner;
    uint8_t *room = prefetching->room[prefetching->count];
    /* Skip a recently seen key. Pipelines often repeat a few keys, such as the lists of one
     * queue. */
    for (size_t back = 1; back <= RECENT_KEYS && back <= prefetching->count; back++)
        if (is_same(key, prefetching->names[prefetching->count - back]))
            return;
    prefetching->names[prefetching->count] = key;
    size_t bytes = kv_keyspace_table_key(keys, key, room, PREFETCH_KEY_BYTES_MAX);
    prefetching->keys[prefetching->count++] = bytes_borrow(room, bytes);
    if (prefetching->count == PREFETCH_KEYS_MAX)
        prefetch(prefetching);
}

void
kv_machine_prefetch(const struct keyspace *keys, const struct kv_arg *names, uint32_t count)
{
    struct prefetching prefetching;
    if (count < 2 || !keys->table->ops->prefetch)
        return;
    prefetching.table = keys->table;
    prefetching.count = 0;
    for (uint32_t i = 0; i < count && i < PREFETCH_KEYS_MAX; i++)
        add_key(&prefetching, keys, names[i]);
    if (prefetching.count > 0)
        prefetch(&prefetching);
}

bool
kv_machine_is_long_batch(const struct machine *machine, const struct kv_batch_reader *reader)
{
    return reader->left >= LONG_BATCH_COMMANDS && machine->keys.table->ops->prefetch;
}

bool
kv_machine_prepare(void *opaque, const struct bytes *commands, size_t count)
{
    struct machine *machine = kv_machine_of(opaque);
    struct kv_batch_reader reader;
    struct prefetching prefetching;
    machine->quick_batches = commands;
    /* Prefetching overlaps the cache misses of several keys, so a lone command gains nothing. */
    if (count == 1 && kv_batch_is_one_cheap(commands[0]))
        return false;
    prefetching.table = machine->keys.table;
    prefetching.count = 0;
    for (size_t i = 0; i < count; i++)
        if (kv_batch_open(&reader, commands[i]) < 0 || reader.left >= LONG_BATCH_COMMANDS ||
            visit_batch(machine, &reader, UINT32_MAX, add_key, &prefetching) != -SKEIN_ENOTFOUND)
            machine->quick_batches = NULL;
    if (prefetching.count > 0)
        prefetch(&prefetching);
    return false;
}

int
kv_machine_prepare_long(struct machine *machine, struct kv_batch_reader *reader)
{
    struct prefetching prefetching;
    prefetching.table = machine->keys.table;
    prefetching.count = 0;
    int rc = visit_batch(machine, reader, KV_PREPARED_COMMANDS, add_key, &prefetching);
    if (prefetching.count > 0)
        prefetch(&prefetching);
    return rc;
}
