/* SPDX-License-Identifier: Apache-2.0 */
/* Commands that look at the keys from outside: RANDOMKEY OBJECT MEMORY. */
#include <string.h>

#include "kv/machine/exec.h"
#include "kv/machine/keyspace/names.h"

/* The longest string that Redis keeps in one piece with its object. */
#define EMBEDDED_BYTES_MAX 44
/* A number is kept as one when it has at most so many digits. */
#define INTEGER_BYTES_MAX 20
/* Around a key and its value in the table: hash, expiry, and a node's share. */
#define ENTRY_BYTES 48
/* Of a bounded cursor: about a thousand expired keys. */
#define EXPIRED_STEPS_MAX 16u

/* splitmix64's last steps (Steele, Lea and Flood 2014): every bit of the sum counts. */
static uint64_t
mix(uint64_t x)
{
    x = (x ^ (x >> 30)) * UINT64_C(0xbf58476d1ce4e5b9);
    x = (x ^ (x >> 27)) * UINT64_C(0x94d049bb133111eb);
    return x ^ (x >> 31);
}

/* Replies the first key from *@hash on, around the end, and sets *@hash to its own. False if there
 * is none, or if it has given up after @steps_max runs of expired keys. */
static bool
reply_next_key(struct kv_exec *exec, uint64_t *hash, uint64_t *steps_max)
{
    struct keyspace_cursor cursor;
    struct keyspace_item item;
    bool found = false;
    for (int lap = 0; lap < 2 && !found; lap++) {
        kv_keyspace_cursor_open(exec->keys, &cursor, lap == 0 ? *hash : 0);
        kv_keyspace_cursor_names_only(&cursor);
        cursor.is_bounded = true;
        while (!found && *steps_max > 0 && kv_keyspace_cursor_next(&cursor, &item) &&
               (lap == 0 || item.hash < *hash)) {
            *steps_max -= item.type == KV_NONE;
            found = item.type != KV_NONE && kv_exec_may_list(exec, item.key);
        }
        if (found) {
            kv_exec_arg(exec, item.key);
            *hash = item.hash;
        }
        kv_keyspace_cursor_close(&cursor);
    }
    return found;
}

/* Nearly all keys have expired. The index has those that have yet to expire. The others can only be
 * searched for, so each search begins where the last has ended. */
static bool
reply_survivor(struct kv_exec *exec)
{
    struct keyspace *keys = exec->keys;
    struct wire_writer name = {0};
    uint64_t steps_max = UINT64_MAX;
    bool found = kv_keyspace_first_expiring(keys, keys->time_ms + 1, &name) != UINT64_MAX &&
                 kv_exec_may_list(exec, (struct kv_arg){name.data, name.count});
    if (found)
        kv_exec_bulk(exec, name.data, name.count);
    wire_writer_deinit(&name);
    return found || (kv_keyspace_count(keys) > 0 &&
                     reply_next_key(exec, &keys->dbs[keys->db].live_hash, &steps_max));
}

/* What is drawn changes with every call, on this node alone: nothing is written by it. */
void
kv_exec_cmd_randomkey(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    struct keyspace *keys = exec->keys;
    uint64_t hash = mix(kv_keyspace_now_ms(keys) + ++keys->drawn * UINT64_C(0x9e3779b97f4a7c15)) &
                    KEYSPACE_HASH_MAX;
    uint64_t steps_max = EXPIRED_STEPS_MAX;
    if (!reply_next_key(exec, &hash, &steps_max) && (steps_max > 0 || !reply_survivor(exec)))
        kv_exec_null(exec);
}

static const char *
string_encoding(const struct keyspace_entry *entry)
{
    int64_t number;
    struct kv_arg value = {entry->value, entry->value_bytes};
    if (value.count <= INTEGER_BYTES_MAX && kv_exec_parse_integer(value, &number))
        return "int";
    return value.count <= EMBEDDED_BYTES_MAX ? "embstr" : "raw";
}

void
kv_exec_cmd_object(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    struct keyspace_entry entry;
    struct kv_object object;
    bool encoding = kv_exec_is(argv[1], "encoding"), refcount = kv_exec_is(argv[1], "refcount");
    if (argc != 3 || (!encoding && !refcount)) {
        kv_exec_error(exec, "ERR OBJECT knows ENCODING and REFCOUNT of a key; when and how often "
                            "keys are used is not kept");
        return;
    }
    if (!kv_keyspace_get(exec->keys, argv[2], &entry)) {
        kv_exec_null(exec);
    } else if (refcount) {
        kv_exec_integer(exec, 1);
        kv_keyspace_entry_deinit(&entry);
    } else {
        if (entry.type == KV_STRING) {
            kv_exec_text(exec, string_encoding(&entry));
        } else if (kv_exec_open(exec, &object, argv[2], entry.type)) {
            kv_exec_text(exec, kv_object_encoding(&object));
            kv_object_close(&object);
        }
        kv_keyspace_entry_deinit(&entry);
    }
}

void
kv_exec_cmd_memory(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    struct keyspace_entry entry;
    int64_t samples;
    if (!kv_exec_is(argv[1], "usage")) {
        kv_exec_error(exec, "ERR MEMORY knows USAGE of a key; INFO memory has the figures of all");
        return;
    }
    if (argc != 3 && (argc != 5 || !kv_exec_is(argv[3], "samples"))) {
        kv_exec_syntax_error(exec);
        return;
    }
    if (argc == 5 && !kv_exec_integer_arg(exec, argv[4], &samples))
        return;
    if (!kv_keyspace_get(exec->keys, argv[2], &entry)) {
        kv_exec_null(exec);
        return;
    }
    struct kv_object object;
    uint64_t bytes = argv[2].count + entry.value_bytes + ENTRY_BYTES;
    if (entry.type != KV_STRING && kv_object_open(&object, exec->keys, argv[2], entry.type)) {
        bytes += kv_object_bytes(&object);
        kv_object_close(&object);
    }
    kv_exec_integer(exec, (int64_t)bytes);
    kv_keyspace_entry_deinit(&entry);
}

KV_EXEC_COMMAND(edition)
{
    kv_exec_integer(exec, exec->group_edition);
}
