/* SPDX-License-Identifier: Apache-2.0 */
/* BITOP and BITFIELD. Bit 0 is the highest of the first byte, as in exec_bit.c. */
#include "kv/command/command.h"
#include "kv/machine/types/bits.h"
#include "kv/machine/exec.h"
#include "kv/machine/exec/steps.h"
#include "kv/machine/cost/repeats.h"
#include "kv/machine/cost/trial.h"

#define BIT_OFFSET_MAX ((INT64_C(1) << 32) - 1)

static unsigned
bit_at(struct kv_arg value, uint64_t offset)
{
    return offset / 8 < value.count ? value.data[offset / 8] >> (7 - offset % 8) & 1u : 0;
}

enum operation { AND, OR, XOR, NOT, ONE, DIFF, DIFF1, ANDOR };

static void
pad(struct wire_writer *bits, size_t bytes)
{
    if (bytes > bits->count) {
        size_t more = bytes - bits->count;
        memset(wire_put_space(bits, more), 0, more);
    }
}

static uint8_t
combine_byte(enum operation operation, uint8_t a, uint8_t b)
{
    switch (operation) {
    case AND:
    case ANDOR:
        return a & b;
    case OR:
        return a | b;
    case XOR:
        return a ^ b;
    case NOT:
        return (uint8_t)~b;
    case DIFF1:
        return (uint8_t)(~a & b);
    case ONE:
    case DIFF:
        break;
    }
    return (uint8_t)(a & ~b);
}

/* The shorter operand counts as padded with zeros. */
static void
combine(struct wire_writer *result, enum operation operation, struct kv_arg operand)
{
    if (operation == OR && result->count == 0) {
        wire_put_raw(result, operand.data, operand.count);
        return;
    }
    pad(result, operand.count);
    uint8_t *to = result->data;
    kv_bits_combine(to, operand.data, operand.count,
                    combine_byte(operation, KV_BITS_TO, KV_BITS_FROM));
    if (result->count > operand.count && combine_byte(operation, 1, 0) == 0)
        memset(to + operand.count, 0, result->count - operand.count);
}

static void
mark_common(uint8_t *to, const uint8_t *a, const uint8_t *b, size_t bytes)
{
    size_t at = 0;
    for (; bytes - at >= 8; at += 8)
        wire_store(to + at, wire_load(to + at, 8) | (wire_load(a + at, 8) & wire_load(b + at, 8)),
                   8);
    for (; at < bytes; at++)
        to[at] |= a[at] & b[at];
}

/* From ONE on, an operation combines @result with @others only at the end. For ONE they hold the
 * bits that were seen at least once and twice, and otherwise the first source and all the rest. */
static void
add_source(struct wire_writer *result, struct wire_writer *others, enum operation operation,
           struct kv_arg source)
{
    /* The caller pads the result once, so that a short source does not cost a long one's time. */
    if (operation == AND)
        result->count = source.count = source.count < result->count ? source.count : result->count;
    if (operation == ONE) {
        pad(others, source.count);
        mark_common(others->data, result->data, source.data,
                    source.count < result->count ? source.count : result->count);
    }
    combine(operation > ONE ? others : result, operation >= ONE ? OR : operation, source);
}

static bool
parse_operation(struct kv_exec *exec, struct kv_arg word, uint32_t source_count,
                enum operation *out)
{
    static const char *const names[] = {"and", "or", "xor", "not", "one", "diff", "diff1", "andor"};
    static const char *const titles[] = {[DIFF] = "DIFF", [DIFF1] = "DIFF1", [ANDOR] = "ANDOR"};
    for (*out = AND; *out < ANDOR && !kv_exec_is(word, names[*out]);)
        ++*out;
    if (!kv_exec_is(word, names[*out]))
        kv_exec_syntax_error(exec);
    else if (*out == NOT && source_count != 1)
        kv_exec_error(exec, "ERR BITOP NOT must be called with a single source key.");
    else if (*out > ONE && source_count < 2)
        kv_exec_errorf(exec, "ERR BITOP %s must be called with at least two source keys.",
                       titles[*out]);
    else
        return true;
    return false;
}

/* So that padding needs no memory. */
static bool
make_room(struct keyspace *keys, struct wire_writer *bits, size_t bytes)
{
    return bytes <= bits->count || kv_keyspace_extend(keys, bits, bytes - bits->count);
}

KV_EXEC_COMMAND(bitop)
{
    struct wire_writer result = {0}, others = {0};
    struct keyspace_entry entry;
    enum operation operation;
    uint32_t at = 3;
    size_t longest_bytes = 0;
    if (!parse_operation(exec, argv[1], argc - at, &operation))
        return;
    /* The first source has a role of its own in some operations. */
    bool *repeats = kv_command_skips_repeats(exec->command, argv)
                        ? kv_find_repeats(exec->keys, argv + 4, argc - 4)
                        : NULL;
    for (; at < argc; at++) {
        if (repeats && at >= 4 && repeats[at - 4])
            continue;
        if (!kv_exec_get_string(exec, argv[at], &entry))
            break;
        if (make_room(exec->keys, &result, entry.value_bytes) &&
            (operation < ONE || make_room(exec->keys, &others, entry.value_bytes))) {
            add_source(&result, &others, at == 3 && operation != NOT ? OR : operation,
                       (struct kv_arg){entry.value, entry.value_bytes});
            longest_bytes = entry.value_bytes > longest_bytes ? entry.value_bytes : longest_bytes;
        }
        kv_keyspace_entry_deinit(&entry);
    }
    mem_free(repeats);
    if (operation == AND)
        pad(&result, longest_bytes);
    if (operation >= ONE)
        combine(&result, operation, (struct kv_arg){others.data, others.count});
    wire_writer_deinit(&others);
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

/* What a SET or INCRBY makes of @old. False if it fails by overflow. */
static bool
compute_field(const struct field *field, int64_t old, int64_t *out_stored)
{
    __int128 max = ((__int128)1 << (field->bits - field->is_signed)) - 1;
    __int128 min = field->is_signed ? -max - 1 : 0;
    __int128 wanted = field->action == INCRBY ? (__int128)old + field->operand
                      : field->is_signed      ? (__int128)field->operand
                                              : (__int128)(uint64_t)field->operand;
    if ((wanted < min || wanted > max) && field->overflow == FAIL)
        return false;
    if (field->overflow == SATURATE)
        wanted = wanted < min ? min : wanted > max ? max : wanted;
    *out_stored = narrow(field, (uint64_t)wanted);
    return true;
}

static bool
changes_bits(struct kv_arg value, const struct field *fields, int64_t count)
{
    for (int64_t i = 0; i < count; i++) {
        int64_t old = read_field(value, &fields[i]), stored;
        if (fields[i].action != GET && compute_field(&fields[i], old, &stored) && stored != old)
            return true;
    }
    return false;
}

/* @edit has the bytes of @value, unless no field changes any. */
static void
run_field(struct kv_exec *exec, struct kv_arg value, const struct keyspace_edit *edit,
          const struct field *field)
{
    int64_t old = read_field(value, field), stored = old;
    if (field->action == GET || compute_field(field, old, &stored))
        kv_exec_integer(exec, field->action == SET ? old : stored);
    else
        kv_exec_null(exec);
    if (stored == old)
        return;
    uint8_t *data = kv_keyspace_write(exec->keys, edit, (size_t)field->offset / 8,
                                      (size_t)(field->offset % 8 + field->bits + 7) / 8);
    for (int64_t i = 0; i < field->bits; i++) {
        int64_t at = field->offset + i;
        unsigned mask = 0x80u >> at % 8, bit = (uint64_t)stored >> (field->bits - 1 - i) & 1;
        data[at / 8] = (uint8_t)(bit ? data[at / 8] | mask : data[at / 8] & ~mask);
    }
}

/* @end_bytes: where the last written field ends; 0 if nothing is written. */
static void
run_fields(struct kv_exec *exec, struct kv_arg key, const struct field *fields, int64_t count,
           size_t end_bytes, enum kv_bitfield_writes when)
{
    struct keyspace_entry old;
    struct keyspace_edit edit = {0};
    if (!kv_exec_get_string(exec, key, &old))
        return;
    struct kv_arg value = {old.value, old.value_bytes};
    bool changed = end_bytes > old.value_bytes || changes_bits(value, fields, count);
    bool writes = changed || (end_bytes > 0 && when == KV_WRITES_ALWAYS);
    if (!writes || (kv_exec_sizes_ok(exec, key, end_bytes) &&
                    kv_keyspace_edit(exec->keys, key, &old, end_bytes, &edit))) {
        value = edit.data ? (struct kv_arg){edit.data, edit.count} : value;
        kv_exec_array(exec, (uint64_t)count);
        for (int64_t i = 0; i < count; i++)
            run_field(exec, value, &edit, &fields[i]);
    }
    if (edit.data)
        kv_keyspace_commit(exec->keys, key, &edit);
    if (edit.data && changed)
        kv_keyspace_event(exec->keys, '$', "setbit", key);
    kv_keyspace_entry_deinit(&old);
}

void
kv_exec_bitfield(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc,
                 enum kv_bitfield_writes when)
{
    if (!kv_keyspace_reserve(exec->keys, argc / 3 * sizeof(struct field)))
        return;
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
        run_fields(exec, argv[1], fields, count, end_bytes, when);
    mem_free(fields);
}

KV_EXEC_COMMAND(bitfield)
{
    kv_exec_bitfield(exec, argv, argc, KV_WRITES_CHANGES);
}
