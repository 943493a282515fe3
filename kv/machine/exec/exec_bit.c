/* SPDX-License-Identifier: Apache-2.0 */
/* Values as arrays of bits: bit 0 is the highest of the first byte. */
#include <string.h>

#include "base/mem.h"
#include "kv/machine/types/bits.h"
#include "kv/machine/exec.h"
#include "kv/machine/exec/steps.h"

static bool
parse_offset(struct kv_exec *exec, struct kv_arg arg, int64_t *out_offset)
{
    if (kv_exec_parse_integer(arg, out_offset) && *out_offset >= 0 &&
        *out_offset <= KV_BIT_OFFSET_MAX)
        return true;
    kv_exec_error(exec, "ERR bit offset is not an integer or out of range");
    return false;
}

unsigned
kv_bit_at(const struct keyspace_entry *entry, int64_t offset)
{
    size_t at = (size_t)(offset >> 3);
    return at < entry->value_bytes ? entry->value[at] >> (7 - (offset & 7)) & 1u : 0;
}

void
kv_exec_cmd_getbit(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    struct keyspace_entry entry = {0};
    int64_t offset;
    if (!parse_offset(exec, argv[2], &offset))
        return;
    if (!kv_exec_get_string(exec, argv[1], &entry))
        return;
    kv_exec_integer(exec, kv_bit_at(&entry, offset));
    kv_keyspace_entry_deinit(&entry);
}

void
kv_bit_put(struct kv_exec *exec, struct kv_arg key, struct keyspace_entry *old, int64_t offset,
           bool value)
{
    struct keyspace_edit edit;
    size_t at = (size_t)(offset >> 3);
    uint8_t mask = (uint8_t)(1u << (7 - (offset & 7)));
    if (!kv_keyspace_edit(exec->keys, key, old, at + 1, &edit))
        return;
    uint8_t *data = kv_keyspace_write(exec->keys, &edit, at, 1);
    data[at] = (uint8_t)(value ? edit.data[at] | mask : edit.data[at] & ~mask);
    kv_keyspace_commit(exec->keys, key, &edit);
    kv_keyspace_event(exec->keys, '$', "setbit", key);
}

void
kv_exec_cmd_setbit(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    struct keyspace_entry old = {0};
    int64_t offset, value;
    if (!parse_offset(exec, argv[2], &offset))
        return;
    if (!kv_exec_parse_integer(argv[3], &value) || (value != 0 && value != 1)) {
        kv_exec_error(exec, "ERR bit is not an integer or out of range");
        return;
    }
    if (!kv_exec_get_string(exec, argv[1], &old))
        return;
    if (kv_exec_sizes_ok(exec, argv[1], (uint64_t)(offset >> 3) + 1)) {
        unsigned before = kv_bit_at(&old, offset);
        if (before != value || (size_t)(offset >> 3) >= old.value_bytes)
            kv_bit_put(exec, argv[1], &old, offset, value != 0);
        kv_exec_integer(exec, before);
    }
    kv_keyspace_entry_deinit(&old);
}

/* The bits @first to @last, which are within the value. */
static int64_t
count_bits(const uint8_t *value, int64_t first, int64_t last)
{
    const uint8_t outside[] = {(uint8_t)(value[first / 8] >> (8 - first % 8)),
                               (uint8_t)(value[last / 8] << (last % 8 + 1))};
    return (int64_t)(kv_bits_count(value + first / 8, (size_t)(last / 8 - first / 8 + 1)) -
                     kv_bits_count(outside, sizeof(outside)));
}

struct range {
    int64_t start, end; /* inclusive; negative from the end */
    int64_t unit_bits;
};

/* [start [end [BYTE|BIT]]], in @count arguments. */
static bool
parse_range(struct kv_exec *exec, const struct kv_arg *args, uint32_t count, struct range *out)
{
    *out = (struct range){0, -1, count == 3 && kv_exec_is(args[2], "bit") ? 1 : 8};
    for (uint32_t i = 0; i < count && i < 2 && count <= 3; i++)
        if (!kv_exec_integer_arg(exec, args[i], i == 0 ? &out->start : &out->end))
            return false;
    if (count < 3 || out->unit_bits == 1 || (count == 3 && kv_exec_is(args[2], "byte")))
        return true;
    kv_exec_syntax_error(exec);
    return false;
}

/* The range as bits of a value of @bytes. False if it is empty. */
static bool
find_bits(struct range range, size_t bytes, int64_t *out_first, int64_t *out_last)
{
    int64_t total = (int64_t)bytes * 8 / range.unit_bits;
    if (range.start < 0)
        range.start = range.start < -total ? 0 : range.start + total;
    if (range.end < 0)
        range.end = range.end < -total ? 0 : range.end + total;
    if (range.end >= total)
        range.end = total - 1;
    if (range.start > range.end)
        return false;
    *out_first = range.start * range.unit_bits;
    *out_last = (range.end + 1) * range.unit_bits - 1;
    return true;
}

KV_EXEC_COMMAND(bitcount)
{
    struct keyspace_entry entry;
    struct range range;
    int64_t first = 0, last = 0;
    if (!parse_range(exec, argv + 2, argc - 2, &range) ||
        !kv_exec_get_string(exec, argv[1], &entry))
        return;
    bool is_reversed = range.start < 0 && range.start > range.end;
    if (!is_reversed && find_bits(range, entry.value_bytes, &first, &last))
        kv_exec_integer(exec, count_bits(entry.value, first, last));
    else
        kv_exec_integer(exec, 0);
    exec->keys->worked_bytes += entry.value_bytes;
    exec->keys->spared_bytes += entry.value_bytes - (size_t)(last - first) / 8;
    kv_keyspace_entry_deinit(&entry);
}

/* The first @bit from @first to @last, or @otherwise. */
static int64_t
find_bit(const struct keyspace_entry *entry, unsigned bit, int64_t first, int64_t last,
         int64_t otherwise)
{
    for (int64_t at = first; at <= last; at++) {
        if (at % 8 == 0)
            at += 8 * (int64_t)kv_bits_span(entry->value + at / 8, (size_t)(last - at) / 8,
                                            bit ? 0 : 0xff);
        if (kv_bit_at(entry, at) == bit)
            return at;
    }
    return otherwise;
}

KV_EXEC_COMMAND(bitpos)
{
    struct keyspace_entry entry;
    struct range range;
    int64_t bit, first, last;
    if (!kv_exec_integer_arg(exec, argv[2], &bit))
        return;
    if (bit != 0 && bit != 1) {
        kv_exec_error(exec, "ERR The bit argument must be 1 or 0.");
        return;
    }
    if (!parse_range(exec, argv + 3, argc - 3, &range) ||
        !kv_exec_get_string(exec, argv[1], &entry))
        return;
    /* Without an end, the value counts as followed by zeros. */
    bool finds_padding = bit == 0 && argc < 5;
    if (find_bits(range, entry.value_bytes, &first, &last))
        kv_exec_integer(
            exec, find_bit(&entry, (unsigned)bit, first, last, finds_padding ? last + 1 : -1));
    else
        kv_exec_integer(exec, entry.type == KV_NONE ? -bit : -1);
    kv_keyspace_entry_deinit(&entry);
}
