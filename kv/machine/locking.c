/* SPDX-License-Identifier: Apache-2.0 */
/* Which locks of transactions hold a command up (kv/machine/txn_commands.h). This is part of the
 * log's meaning. A lock covers its key in all databases. */
#include <string.h>

#include "kv/command/command.h"
#include "kv/machine/txn_commands.h"
#include "replica/locks/locks.h"

static uint64_t
each_argument(const struct kv_arg *argv, struct kv_key_range keys, bool is_exclusive,
              kv_lock_fn *visit, void *owner)
{
    uint64_t found = 0;
    for (uint32_t n = 0, count = kv_key_count(keys); n < count && !found; n++) {
        struct kv_arg key = argv[kv_key_at(keys, n)];
        found = visit(owner, txn_key_hash(key.data, key.count), is_exclusive);
    }
    return found;
}

/* The leader has checked the keys of a script's effects, in the same state. */
static uint64_t
each_internal_lock(const struct kv_arg *argv, uint32_t argc, kv_lock_fn *visit, void *owner)
{
    uint8_t op = argc > 1 && argv[1].count ? argv[1].data[0] : 0;
    struct kv_key_range keys = {2, argc, 1};
    switch (argv[0].data[0]) {
    case KV_INTERNAL_GUARD:
        keys.step = op == KV_GUARD_DIGEST || op == KV_GUARD_MARK ? 1 : 2;
        return each_argument(argv, keys, false, visit, owner);
    case KV_INTERNAL_EVICT:
        return each_argument(argv, keys, true, visit, owner);
    case KV_INTERNAL_TRY:
        return visit(owner, TXN_ALL, false);
    case KV_INTERNAL_FETCH:
        if (op & KV_FETCH_PEEK || op == KV_FETCH_AT)
            return 0;
        keys.end = op == KV_FETCH_PAGES && argc > 3 ? 3 : argc;
        if (op == KV_FETCH_META || argc == 2)
            return visit(owner, op == KV_FETCH_DB_VERSION ? TXN_ALL : KV_LOCK_NO_KEY, false);
        return each_argument(argv, keys, false, visit, owner);
    default:
        return 0;
    }
}

bool
kv_command_reads_patterns(const struct kv_command *command, const struct kv_arg *argv,
                          uint32_t argc)
{
    for (uint32_t i = 3; i < argc && command->special == KV_SPECIAL_SORT; i++)
        if (argv[i].count && memchr(argv[i].data, '*', argv[i].count))
            return true;
    return false;
}

uint64_t
kv_command_each_lock(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc,
                     kv_lock_fn *visit, void *owner)
{
    bool writes = command->kind == KV_WRITE;
    uint64_t found = 0;
    if (command->internal)
        return each_internal_lock(argv, argc, visit, owner);
    if (command->publishes)
        return 0;
    /* Where there are several partitions, a client's FUNCTION is a transaction that locks them all.
     * One that comes here refills a recovered partition, whose locks may wait for that recovery. */
    if (command->script && strcmp(command->name, "function") == 0)
        return 0;
    /* A step of SCAN promises no consistent snapshot. */
    if (command->scatter == KV_SCATTER_WALK)
        return visit(owner, KV_LOCK_NO_KEY, false);
    if (!kv_command_has_keys(command))
        return visit(owner, TXN_ALL, writes);
    if (command->script)
        found = visit(owner, KV_LOCK_NO_KEY, false);
    else if (kv_command_reads_patterns(command, argv, argc))
        found = visit(owner, TXN_ALL, false);
    return found ? found
                 : each_argument(argv, kv_command_keys(command, argv, argc), writes, visit, owner);
}

struct asking {
    const struct txn_locks *locks;
};

static uint64_t
ask(void *owner, uint64_t hash, bool is_exclusive)
{
    return txn_locks_blocker(((const struct asking *)owner)->locks, hash, is_exclusive);
}

uint64_t
kv_command_blocker(const struct txn_locks *locks, const struct kv_command *command,
                   const struct kv_arg *argv, uint32_t argc)
{
    return kv_command_each_lock(command, argv, argc, ask, &(struct asking){locks});
}

bool
kv_keyspace_is_locked(const struct keyspace *keys, struct kv_arg key)
{
    return keys->locks && txn_locks_blocker(keys->locks, txn_key_hash(key.data, key.count), true);
}

void
kv_reply_elsewhere(struct wire_writer *out, struct bytes batch)
{
    struct kv_batch_reader reader;
    for (uint32_t left = kv_batch_open(&reader, batch) == 0 ? reader.left : 1; left > 0; left--)
        wire_put_raw(out, KV_REPLY_ELSEWHERE, sizeof(KV_REPLY_ELSEWHERE) - 1);
}
