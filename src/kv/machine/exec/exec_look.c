/* SPDX-License-Identifier: Apache-2.0 */
/* Commands that look at the keys from outside: RANDOMKEY OBJECT MEMORY. */
#include <string.h>

#include "kv/machine/exec.h"

/* The longest string that Redis keeps in one piece with its object. */
#define EMBEDDED_BYTES_MAX 44
/* A number is kept as one when it has at most so many digits. */
#define INTEGER_BYTES_MAX 20
/* Around a key and its value in the table: hash, expiry, and a node's share. */
#define ENTRY_BYTES 48

/* splitmix64's last steps (Steele, Lea and Flood 2014): every bit of the sum counts. */
static uint64_t
mix(uint64_t x)
{
    x = (x ^ (x >> 30)) * UINT64_C(0xbf58476d1ce4e5b9);
    x = (x ^ (x >> 27)) * UINT64_C(0x94d049bb133111eb);
    return x ^ (x >> 31);
}

/* The first key behind a place that nobody chose. What is drawn changes with every question, on
 * this node alone: nothing is written by it. */
static bool
next_listed(struct kv_exec *exec, struct keyspace_cursor *cursor, struct keyspace_item *out_item)
{
    while (kv_keyspace_cursor_next(cursor, out_item))
        if (kv_exec_may_list(exec, out_item->key))
            return true;
    return false;
}

void
kv_exec_cmd_randomkey(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    struct keyspace *keys = exec->keys;
    struct keyspace_cursor cursor;
    struct keyspace_item item;
    uint64_t place = mix(keys->time_ms + ++keys->drawn * UINT64_C(0x9e3779b97f4a7c15));
    kv_keyspace_cursor_open(keys, &cursor, place & KEYSPACE_HASH_MAX);
    bool found = next_listed(exec, &cursor, &item);
    if (!found) {
        kv_keyspace_cursor_close(&cursor);
        kv_keyspace_cursor_open(keys, &cursor, 0);
        found = next_listed(exec, &cursor, &item);
    }
    if (found)
        kv_exec_bulk(exec, item.key.data, item.key.count);
    else
        kv_exec_null(exec);
    kv_keyspace_cursor_close(&cursor);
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
