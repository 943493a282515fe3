/* SPDX-License-Identifier: Apache-2.0 */
/* BITPOS, BITOP and BITFIELD. Bit 0 is the highest of the first byte, as in exec_bit.c. */
#include "kv/machine/exec.h"

#define BIT_OFFSET_MAX ((INT64_C(1) << 32) - 1)

static unsigned
bit_at(struct kv_arg value, uint64_t offset)
{
    return offset / 8 < value.count ? value.data[offset / 8] >> (7 - offset % 8) & 1u : 0;
}

/* The first @bit from @first to @last, or -1. */
static int64_t
find_bit(struct kv_arg value, unsigned bit, int64_t first, int64_t last)
{
    for (int64_t at = first; at <= last; at++) {
        while (at % 8 == 0 && at + 64 <= last &&
               wire_load(value.data + at / 8, 8) == (bit ? 0 : UINT64_MAX))
            at += 64;
        if (bit_at(value, (uint64_t)at) == bit)
            return at;
    }
    return -1;
}

static void
reply_position(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, struct kv_arg value,
               unsigned bit)
{
    int64_t start = 0, end = -1;
    bool in_bits = argc == 6 && kv_exec_is(argv[5], "bit");
    if (argc > 3 && argc <= 6 && !kv_exec_integer_arg(exec, argv[3], &start))
        return;
    if (argc > 6 || (argc == 6 && !in_bits && !kv_exec_is(argv[5], "byte"))) {
        kv_exec_syntax_error(exec);
        return;
    }
    if (argc > 4 && !kv_exec_integer_arg(exec, argv[4], &end))
        return;
    int64_t unit = in_bits ? 1 : 8, total = (int64_t)value.count * 8 / unit;
    start = start >= 0 ? start : start < -total ? 0 : start + total;
    end = end >= 0 ? end : end < -total ? 0 : end + total;
    end = end < total ? end : total - 1;
    int64_t found = start <= end ? find_bit(value, bit, start * unit, end * unit + unit - 1) : -1;
    /* Without an end, the value counts as followed by zeros. */
    kv_exec_integer(exec, found < 0 && start <= end && !bit && argc < 5 ? total * unit : found);
}

KV_EXEC_COMMAND(bitpos)
{
    struct keyspace_entry entry;
    int64_t bit;
    if (!kv_exec_integer_arg(exec, argv[2], &bit))
        return;
    if (bit != 0 && bit != 1) {
        kv_exec_error(exec, "ERR The bit argument must be 1 or 0.");
        return;
    }
    if (!kv_exec_get_string(exec, argv[1], &entry))
        return;
    if (entry.type == KV_NONE)
        kv_exec_integer(exec, -bit);
    else
        reply_position(exec, argv, argc, (struct kv_arg){entry.value, entry.value_bytes},
                       (unsigned)bit);
    kv_keyspace_entry_deinit(&entry);
}

enum operation { AND, OR, XOR, NOT };

/* The shorter operand counts as padded with zeros. */
static void
combine(struct wire_writer *result, enum operation operation, struct kv_arg operand)
{
    if (operand.count > result->count) {
        size_t more = operand.count - result->count;
        memset(wire_put_space(result, more), 0, more);
    }
    uint8_t *to = result->data;
    for (size_t i = 0; i < operand.count; i++)
        to[i] = operation == AND   ? to[i] & operand.data[i]
                : operation == OR  ? to[i] | operand.data[i]
                : operation == XOR ? to[i] ^ operand.data[i]
                                   : (uint8_t)~operand.data[i];
    if (operation == AND && result->count > operand.count)
        memset(to + operand.count, 0, result->count - operand.count);
}

KV_EXEC_COMMAND(bitop)
{
    static const char *const names[] = {"and", "or", "xor", "not"};
    struct wire_writer result = {0};
    struct keyspace_entry entry;
    size_t operation = 0;
    uint32_t at = 3;
    while (operation <= NOT && !kv_exec_is(argv[1], names[operation]))
        operation++;
    if (operation > NOT || (operation == NOT && argc != 4)) {
        kv_exec_error(exec, operation > NOT
                                ? "ERR syntax error"
                                : "ERR BITOP NOT must be called with a single source key.");
        return;
    }
    for (; at < argc && kv_exec_get_string(exec, argv[at], &entry); at++) {
        combine(&result, at == 3 && operation == AND ? OR : (enum operation)operation,
                (struct kv_arg){entry.value, entry.value_bytes});
        kv_keyspace_entry_deinit(&entry);
    }
    if (at == argc && kv_exec_sizes_ok(exec, argv[2], result.count)) {
        if (result.count == 0) {
            kv_exec_delete(exec, argv[2]);
        } else {
            kv_keyspace_put(exec->keys, argv[2], (struct kv_arg){result.data, result.count},
                            (struct kv_arg){0}, 0);
            kv_keyspace_event(exec->keys, '$', "set", argv[2]);
        }
        kv_exec_integer(exec, (int64_t)result.count);
    }
    wire_writer_deinit(&result);
}

/* ---- BITFIELD ---- */

struct field {
    enum { GET, SET, INCRBY } action;
    enum overflow { WRAP, SATURATE, FAIL } overflow;
    bool is_signed;
    int64_t bits, offset, operand;
};

static bool
fail(struct kv_exec *exec, const char *error)
{
    kv_exec_error(exec, error);
    return false;
}

/* type offset [operand] */
static bool
parse_field(struct kv_exec *exec, const struct kv_arg *argv, struct field *field)
{
    uint8_t sign = argv[0].count ? argv[0].data[0] : 0;
    field->is_signed = sign == 'i';
    if ((sign != 'i' && sign != 'u') ||
        !kv_exec_parse_integer((struct kv_arg){argv[0].data + 1, argv[0].count - 1},
                               &field->bits) ||
        field->bits < 1 || field->bits > 63 + field->is_signed)
        return fail(exec,
                    "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not "
                    "supported but i64 is.");
    size_t scaled = argv[1].count > 0 && argv[1].data[0] == '#';
    int64_t unit = scaled ? field->bits : 1;
    if (!kv_exec_parse_integer((struct kv_arg){argv[1].data + scaled, argv[1].count - scaled},
                               &field->offset) ||
        field->offset < 0 || field->offset > BIT_OFFSET_MAX / unit)
        return fail(exec, "ERR bit offset is not an integer or out of range");
    field->offset *= unit;
    return field->action == GET || kv_exec_integer_arg(exec, argv[2], &field->operand);
}

/* Returns the number of fields, or -1 after an error. */
static int64_t
parse_fields(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, struct field *fields)
{
    enum overflow overflow = WRAP;
    int64_t count = 0;
    for (uint32_t at = 2; at < argc;) {
        bool gets = kv_exec_is(argv[at], "get"), sets = kv_exec_is(argv[at], "set");
        if (at + 1 < argc && kv_exec_is(argv[at], "overflow")) {
            overflow = kv_exec_is(argv[at + 1], "sat")    ? SATURATE
                       : kv_exec_is(argv[at + 1], "fail") ? FAIL
                                                          : WRAP;
            if (overflow == WRAP && !kv_exec_is(argv[at + 1], "wrap")) {
                kv_exec_error(exec, "ERR Invalid OVERFLOW type specified");
                return -1;
            }
            at += 2;
            continue;
        }
        if (at + 3 - gets >= argc || (!gets && !sets && !kv_exec_is(argv[at], "incrby"))) {
            kv_exec_syntax_error(exec);
            return -1;
        }
        fields[count] = (struct field){gets ? GET : sets ? SET : INCRBY, overflow};
        if (!parse_field(exec, argv + at + 1, &fields[count++]))
            return -1;
        at += gets ? 3 : 4;
    }
    return count;
}

/* The low bits of @raw as a number of the field's type. */
static int64_t
narrow(const struct field *field, uint64_t raw)
{
    raw <<= 64 - field->bits;
    return field->is_signed ? (int64_t)raw >> (64 - field->bits)
                            : (int64_t)(raw >> (64 - field->bits));
}

static int64_t
read_field(struct kv_arg value, const struct field *field)
{
    uint64_t raw = 0;
    for (int64_t i = 0; i < field->bits; i++)
        raw = raw << 1 | bit_at(value, (uint64_t)(field->offset + i));
    return narrow(field, raw);
}

/* Replies, and returns whether the bits changed. */
static bool
write_field(struct kv_exec *exec, const struct keyspace_edit *edit, const struct field *field)
{
    int64_t old = read_field((struct kv_arg){edit->data, edit->count}, field);
    __int128 max = ((__int128)1 << (field->bits - field->is_signed)) - 1;
    __int128 min = field->is_signed ? -max - 1 : 0;
    __int128 wanted = field->action == INCRBY ? (__int128)old + field->operand
                      : field->is_signed      ? (__int128)field->operand
                                              : (__int128)(uint64_t)field->operand;
    if ((wanted < min || wanted > max) && field->overflow == FAIL) {
        kv_exec_null(exec);
        return false;
    }
    if (field->overflow == SATURATE)
        wanted = wanted < min ? min : wanted > max ? max : wanted;
    int64_t stored = narrow(field, (uint64_t)wanted);
    uint8_t *data = kv_keyspace_write(exec->keys, edit, (size_t)field->offset / 8,
                                      (size_t)(field->offset % 8 + field->bits + 7) / 8);
    for (int64_t i = 0; i < field->bits; i++) {
        int64_t at = field->offset + i;
        unsigned mask = 0x80u >> at % 8, bit = (uint64_t)stored >> (field->bits - 1 - i) & 1;
        data[at / 8] = (uint8_t)(bit ? data[at / 8] | mask : data[at / 8] & ~mask);
    }
    kv_exec_integer(exec, field->action == SET ? old : stored);
    return stored != old;
}

/* @end_bytes: where the last written field ends; 0 if nothing is written. */
static void
run_fields(struct kv_exec *exec, struct kv_arg key, const struct field *fields, int64_t count,
           size_t end_bytes)
{
    struct keyspace_entry old;
    struct keyspace_edit edit = {0};
    if (!kv_exec_get_string(exec, key, &old))
        return;
    struct kv_arg value = {old.value, old.value_bytes};
    bool changed = end_bytes > old.value_bytes;
    if (end_bytes == 0 || (kv_exec_sizes_ok(exec, key, end_bytes) &&
                           kv_keyspace_edit(exec->keys, key, &old, end_bytes, &edit))) {
        value = edit.data ? (struct kv_arg){edit.data, edit.count} : value;
        kv_exec_array(exec, (uint64_t)count);
        for (int64_t i = 0; i < count; i++) {
            if (fields[i].action == GET || !edit.data)
                kv_exec_integer(exec, read_field(value, &fields[i]));
            else
                changed |= write_field(exec, &edit, &fields[i]);
        }
    }
    if (edit.data)
        kv_keyspace_commit(exec->keys, key, &edit);
    if (edit.data && changed)
        kv_keyspace_event(exec->keys, '$', "setbit", key);
    kv_keyspace_entry_deinit(&old);
}

KV_EXEC_COMMAND(bitfield)
{
    struct field *fields = mem_alloc((argc / 3 + 1) * sizeof(*fields));
    int64_t count = parse_fields(exec, argv, argc, fields);
    size_t end_bytes = 0;
    for (int64_t i = 0; i < count; i++) {
        size_t end = (size_t)(fields[i].offset + fields[i].bits + 7) / 8;
        end_bytes = fields[i].action != GET && end > end_bytes ? end : end_bytes;
    }
    if (end_bytes > 0 && exec->command->kind == KV_READ)
        kv_exec_error(exec, "ERR BITFIELD_RO only supports the GET subcommand");
    else if (count >= 0)
        run_fields(exec, argv[1], fields, count, end_bytes);
    mem_free(fields);
}
