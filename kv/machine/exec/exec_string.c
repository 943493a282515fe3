/* SPDX-License-Identifier: Apache-2.0 */
/* Values as strings of bytes and as numbers. */
#include <string.h>

#include "base/text/decimal.h"
#include "base/mem.h"
#include "kv/command/command.h"
#include "kv/machine/exec.h"
#include "kv/machine/loans.h"

static void
reply_string(struct kv_exec *exec, struct keyspace_entry *entry)
{
    if (entry->type != KV_STRING)
        kv_exec_null(exec);
    else if (!exec->loans || !kv_exec_lend(exec, entry))
        kv_exec_bulk(exec, entry->value, entry->value_bytes);
    kv_keyspace_entry_deinit(entry);
}

void
kv_exec_cmd_get(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    struct keyspace_entry entry;
    if (kv_exec_get_string(exec, argv[1], &entry))
        reply_string(exec, &entry);
}

void
kv_exec_cmd_mget(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    kv_exec_array(exec, argc - 1);
    for (uint32_t i = 1; i < argc && !exec->too_large; i++) {
        struct keyspace_entry entry = {0};
        (void)kv_keyspace_get(exec->keys, argv[i], &entry);
        reply_string(exec, &entry);
    }
}

void
kv_exec_cmd_strlen(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    struct keyspace_entry entry = {0};
    if (!kv_exec_get_string(exec, argv[1], &entry))
        return;
    kv_exec_integer(exec, (int64_t)entry.value_bytes);
    kv_keyspace_entry_deinit(&entry);
}

/* Lays @patch over the value at @offset, with zeros between. The command's name is its event. */
static void
put_patched(struct kv_exec *exec, struct kv_arg key, struct keyspace_entry *old, size_t offset,
            struct kv_arg patch)
{
    struct keyspace_edit edit;
    if (!kv_exec_sizes_ok(exec, key, (uint64_t)offset + patch.count) ||
        !kv_keyspace_edit(exec->keys, key, old, offset + patch.count, &edit))
        return;
    if (patch.count)
        memcpy(kv_keyspace_write(exec->keys, &edit, offset, patch.count) + offset, patch.data,
               patch.count);
    kv_keyspace_commit(exec->keys, key, &edit);
    kv_keyspace_event(exec->keys, '$', exec->command->name, key);
    kv_exec_integer(exec, (int64_t)edit.count);
}

void
kv_exec_cmd_append(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    struct keyspace_entry old;
    if (!kv_exec_get_string(exec, argv[1], &old))
        return;
    put_patched(exec, argv[1], &old, old.value_bytes, argv[2]);
    kv_keyspace_entry_deinit(&old);
}

static void
add(struct kv_exec *exec, struct kv_arg key, int64_t by)
{
    struct keyspace_entry old = {0};
    int64_t value = 0;
    char text[1 + DECIMAL_BYTES_MAX] = "-";
    if (!kv_exec_get_string(exec, key, &old))
        return;
    bool found = old.type != KV_NONE;
    const struct keyspace_entry was = {.type = old.type, .expiry_ms = old.expiry_ms};
    bool valid =
        !found || kv_exec_integer_arg(exec, (struct kv_arg){old.value, old.value_bytes}, &value);
    kv_keyspace_entry_deinit(&old);
    if (!valid)
        return;
    if (__builtin_add_overflow(value, by, &value)) {
        kv_exec_error(exec, "ERR increment or decrement would overflow");
        return;
    }
    size_t count = value < 0;
    count += decimal_put(text + count, value < 0 ? -(uint64_t)value : (uint64_t)value);
    struct kv_arg digits = {(const uint8_t *)text, count};
    if (!kv_exec_sizes_ok(exec, key, digits.count))
        return;
    kv_keyspace_update(exec->keys, key, &was, KV_STRING, digits, (struct kv_arg){0}, was.expiry_ms);
    kv_keyspace_event(exec->keys, '$', "incrby", key);
    kv_exec_integer(exec, value);
}

void
kv_exec_cmd_incr(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    add(exec, argv[1], 1);
}

void
kv_exec_cmd_decr(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    add(exec, argv[1], -1);
}

void
kv_exec_cmd_incrby(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    int64_t by;
    if (kv_exec_integer_arg(exec, argv[2], &by))
        add(exec, argv[1], by);
}

void
kv_exec_cmd_decrby(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    int64_t by;
    if (!kv_exec_integer_arg(exec, argv[2], &by))
        return;
    if (by == INT64_MIN)
        kv_exec_error(exec, "ERR decrement would overflow");
    else
        add(exec, argv[1], -by);
}

void
kv_exec_cmd_getrange(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    struct keyspace_entry entry = {0};
    int64_t start, end;
    if (!kv_exec_integer_arg(exec, argv[2], &start) || !kv_exec_integer_arg(exec, argv[3], &end))
        return;
    if (!kv_exec_get_string(exec, argv[1], &entry))
        return;
    int64_t count = (int64_t)entry.value_bytes;
    bool empty = count == 0 || (start < 0 && end < 0 && start > end);
    if (start < 0)
        start = start < -count ? 0 : start + count;
    if (end < 0)
        end = end < -count ? 0 : end + count;
    if (end >= count)
        end = count - 1;
    if (empty || start > end)
        kv_exec_bulk(exec, NULL, 0);
    else
        kv_exec_bulk(exec, entry.value + start, (size_t)(end - start + 1));
    kv_keyspace_entry_deinit(&entry);
}

void
kv_exec_cmd_setrange(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    struct keyspace_entry old = {0};
    int64_t offset;
    if (!kv_exec_integer_arg(exec, argv[2], &offset))
        return;
    if (offset < 0) {
        kv_exec_error(exec, "ERR offset is out of range");
        return;
    }
    if (!kv_exec_get_string(exec, argv[1], &old))
        return;
    if (argv[3].count == 0)
        kv_exec_integer(exec, (int64_t)old.value_bytes);
    else
        put_patched(exec, argv[1], &old, (size_t)offset, argv[3]);
    kv_keyspace_entry_deinit(&old);
}
