/* SPDX-License-Identifier: Apache-2.0 */
/*
 * HyperLogLog, as a string in the format of Redis, so that counters move between the two:
 *
 *   "HYLL" | u8 encoding | 3 unused bytes | u64 cached count, invalid if its top bit is set | data
 *
 * Dense data is 16,384 registers of six bits. Sparse data is runs of equal registers: 00nnnnnn and
 * 01nnnnnn nnnnnnnn are n + 1 zeros, and 1vvvvvnn is n + 1 registers with the value v + 1.
 */
#include <math.h>

#include "kv/machine/types/bits.h"
#include "kv/machine/exec.h"
#include "kv/machine/cost/repeats.h"

#define INDEX_BITS 14
#define REGISTERS KV_REGISTER_COUNT
#define RANK_MAX (64 - INDEX_BITS + 1)
#define HEAD_BYTES 16
#define DENSE_BYTES (HEAD_BYTES + KV_PACKED_BYTES)
#define SPARSE_BYTES_MAX 3000
#define SPARSE_VALUE_MAX 32
#define ENCODING_AT 4

enum { DENSE, SPARSE };

struct sketch {
    uint8_t registers[REGISTERS];
    bool dense;
};

/* Appleby's MurmurHash64A, with the seed that the format prescribes. */
static uint64_t
murmur(struct kv_arg text)
{
    const uint64_t m = UINT64_C(0xc6a4a7935bd1e995);
    uint64_t hash = UINT64_C(0xadc83b19) ^ (text.count * m);
    size_t at = 0;
    for (; text.count - at >= 8; at += 8) {
        uint64_t word = wire_load(text.data + at, 8) * m;
        hash = (hash ^ (word ^ word >> 47) * m) * m;
    }
    if (at < text.count)
        hash = (hash ^ wire_load(text.data + at, text.count - at)) * m;
    hash = (hash ^ hash >> 47) * m;
    return hash ^ hash >> 47;
}

/* Returns the element's register, and the value that it asks for there. */
static size_t
place_of(struct kv_arg element, uint8_t *out_rank)
{
    uint64_t hash = murmur(element);
    *out_rank = (uint8_t)(__builtin_ctzll(hash >> INDEX_BITS | UINT64_C(1) << (RANK_MAX - 1)) + 1);
    return hash % REGISTERS;
}

/* Four registers share three bytes. */
static uint8_t
dense_get(const uint8_t *value, size_t index)
{
    return wire_load(value + HEAD_BYTES + index / 4 * 3, 3) >> (index % 4 * 6) & 63;
}

static void
dense_set(uint8_t *value, size_t index, uint8_t rank)
{
    uint8_t *at = value + HEAD_BYTES + index / 4 * 3;
    size_t shift = index % 4 * 6;
    wire_store(at, (wire_load(at, 3) & ~(UINT64_C(63) << shift)) | (uint64_t)rank << shift, 3);
}

static bool
raise_register(struct sketch *sketch, size_t index, uint8_t rank)
{
    bool raised = rank > sketch->registers[index];
    sketch->registers[index] = raised ? rank : sketch->registers[index];
    return raised;
}

/* Takes the run at *@at. One that is cut off is too long for any counter. */
static inline size_t
take_run(const uint8_t **at, const uint8_t *end, uint8_t *out_rank)
{
    uint8_t code = *(*at)++;
    *out_rank = 0;
    if (code & 0x80) {
        *out_rank = (code >> 2 & 31) + 1;
        return (code & 3u) + 1;
    }
    if (code < 0x40)
        return code + 1u;
    return *at < end ? (code & 63u) * 256 + *(*at)++ + 1 : REGISTERS + 1;
}

static bool
merge_sparse(struct sketch *sketch, const uint8_t *at, const uint8_t *end)
{
    size_t index = 0;
    uint8_t rank;
    while (at < end) {
        size_t run = take_run(&at, end, &rank);
        if (run > REGISTERS - index)
            return false;
        for (size_t i = 0; rank && i < run; i++)
            (void)raise_register(sketch, index + i, rank);
        index += run;
    }
    return index == REGISTERS;
}

static bool
get_counter(struct kv_exec *exec, struct kv_arg key, struct keyspace_entry *out_entry)
{
    if (!kv_exec_get_string(exec, key, out_entry))
        return false;
    const uint8_t *value = out_entry->value;
    if (out_entry->type == KV_NONE ||
        (out_entry->value_bytes >= HEAD_BYTES && memcmp(value, "HYLL", 4) == 0 &&
         (value[ENCODING_AT] == SPARSE ||
          (value[ENCODING_AT] == DENSE && out_entry->value_bytes == DENSE_BYTES))))
        return true;
    kv_keyspace_entry_deinit(out_entry);
    kv_exec_error(exec, "WRONGTYPE Key is not a valid HyperLogLog string value.");
    return false;
}

static bool
merge(struct kv_exec *exec, struct sketch *sketch, const struct keyspace_entry *entry)
{
    if (entry->type == KV_NONE)
        return true;
    if (entry->value[ENCODING_AT] == DENSE) {
        sketch->dense = true;
        kv_registers()->merge(sketch->registers, entry->value + HEAD_BYTES);
    } else if (!merge_sparse(sketch, entry->value + HEAD_BYTES,
                             entry->value + entry->value_bytes)) {
        kv_exec_error(exec, "INVALIDOBJ Corrupted HLL object detected");
        return false;
    }
    return true;
}

/* Returns the length of the value; 0 if the sketch needs the dense encoding. */
static size_t
encode_sparse(const struct sketch *sketch, uint8_t *value)
{
    const uint8_t *registers = sketch->registers;
    size_t at = HEAD_BYTES;
    for (size_t index = 0, end; index < REGISTERS; index = end) {
        uint8_t rank = registers[index];
        end = index + (rank ? 1 : kv_bits_span(registers + index, REGISTERS - index, 0));
        while (end < REGISTERS && registers[end] == rank && end - index < 4)
            end++;
        size_t more = end - index - 1;
        if (!rank && more >= 64)
            value[at++] = (uint8_t)(0x40 | more >> 8);
        value[at++] = (uint8_t)(rank ? 0x80 | (size_t)(rank - 1) << 2 | more : more);
        if (rank > SPARSE_VALUE_MAX || at > SPARSE_BYTES_MAX)
            return 0;
    }
    return at;
}

static bool
store(struct kv_exec *exec, struct kv_arg key, const struct sketch *sketch, uint64_t expiry_ms)
{
    uint8_t *value = memset(mem_alloc(DENSE_BYTES), 0, HEAD_BYTES);
    size_t count = sketch->dense ? 0 : encode_sparse(sketch, value);
    wire_store(value, wire_load("HYLL", 4), 4);
    value[ENCODING_AT] = count ? SPARSE : DENSE;
    value[HEAD_BYTES - 1] = 0x80;
    if (count == 0)
        kv_registers()->pack(value + HEAD_BYTES, sketch->registers);
    count = count ? count : DENSE_BYTES;
    bool fits = kv_exec_sizes_ok(exec, key, count);
    if (fits) {
        kv_keyspace_put(exec->keys, key, (struct kv_arg){value, count}, (struct kv_arg){0},
                        expiry_ms);
        kv_keyspace_event(exec->keys, '$', "pfadd", key);
    }
    mem_free(value);
    return fits;
}

/* Most elements change no register of a dense counter, and then nothing is written. */
static void
add_to_dense(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc,
             struct keyspace_entry *old)
{
    struct keyspace_edit edit = {0};
    uint8_t rank;
    for (uint32_t i = 2; i < argc; i++) {
        size_t index = place_of(argv[i], &rank);
        if (rank <= dense_get(edit.data ? edit.data : old->value, index))
            continue;
        if (!edit.data && !kv_keyspace_edit(exec->keys, argv[1], old, 0, &edit))
            return;
        dense_set(kv_keyspace_write(exec->keys, &edit, HEAD_BYTES + index / 4 * 3, 3), index, rank);
    }
    kv_exec_integer(exec, edit.data != NULL);
    if (edit.data) {
        kv_keyspace_write(exec->keys, &edit, HEAD_BYTES - 1, 1)[HEAD_BYTES - 1] |= 0x80;
        kv_keyspace_commit(exec->keys, argv[1], &edit);
        kv_keyspace_event(exec->keys, '$', "pfadd", argv[1]);
    }
}

static void
add_to_sparse(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc,
              const struct keyspace_entry *old)
{
    struct sketch *sketch = mem_zalloc(sizeof(*sketch));
    bool changed = old->type == KV_NONE;
    uint8_t rank;
    if (merge(exec, sketch, old)) {
        for (uint32_t i = 2; i < argc; i++) {
            size_t index = place_of(argv[i], &rank);
            changed |= raise_register(sketch, index, rank);
        }
        if (!changed || store(exec, argv[1], sketch, old->expiry_ms))
            kv_exec_integer(exec, changed);
    }
    mem_free(sketch);
}

KV_EXEC_COMMAND(pfadd)
{
    struct keyspace_entry old;
    if (!get_counter(exec, argv[1], &old))
        return;
    if (old.type != KV_NONE && old.value[ENCODING_AT] == DENSE)
        add_to_dense(exec, argv, argc, &old);
    else
        add_to_sparse(exec, argv, argc, &old);
    kv_keyspace_entry_deinit(&old);
}

/* The union of all the command's keys, and the expiry of the first. NULL after an error. */
static struct sketch *
merge_all(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, uint64_t *out_expiry_ms)
{
    struct sketch *sketch = mem_zalloc(sizeof(*sketch));
    struct keyspace_entry entry;
    bool *repeats = kv_find_repeats(exec->keys, argv + 1, argc - 1);
    for (uint32_t i = 1; i < argc && sketch; i++) {
        if (repeats && repeats[i - 1])
            continue;
        bool merged = get_counter(exec, argv[i], &entry) && merge(exec, sketch, &entry);
        if (i == 1)
            *out_expiry_ms = entry.expiry_ms;
        kv_keyspace_entry_deinit(&entry);
        if (!merged) {
            mem_free(sketch);
            sketch = NULL;
        }
    }
    mem_free(repeats);
    return sketch;
}

KV_EXEC_COMMAND(pfmerge)
{
    uint64_t expiry_ms = 0;
    struct sketch *sketch = merge_all(exec, argv, argc, &expiry_ms);
    if (sketch && store(exec, argv[1], sketch, expiry_ms))
        kv_exec_ok(exec);
    mem_free(sketch);
}

/* The estimator of Ertl, "New cardinality estimation algorithms for HyperLogLog sketches" (2017),
 * with its corrections for empty and for saturated registers. */
static double
sigma(double x)
{
    double sum = x, weight = 1, before = -1;
    while (x < 1 && sum != before) {
        before = sum;
        x *= x;
        sum += x * weight;
        weight *= 2;
    }
    return x < 1 ? sum : INFINITY;
}

static double
tau(double x)
{
    double sum = 1 - x, weight = 1, before = -1;
    while (x > 0 && x < 1 && sum != before) {
        before = sum;
        x = sqrt(x);
        weight /= 2;
        sum -= (1 - x) * (1 - x) * weight;
    }
    return x > 0 ? sum / 3 : 0;
}

/* @z is the sum of 2^-value over the registers that are not zero. */
static int64_t
estimate_from(double z, uint64_t zero_count)
{
    const double m = REGISTERS;
    z += m * sigma((double)zero_count / m);
    double count = z > 0 ? 0.5 / M_LN2 * m * m / z : INFINITY;
    return count < 0x1p62 ? (int64_t)(count + 0.5) : INT64_MAX;
}

/* The weight has at most 45 bits, so it is exactly what the histogram below would give. */
static int64_t
estimate_from_sum(struct kv_register_sum sum)
{
    return estimate_from((double)sum.weight / (double)(UINT64_C(1) << KV_SUMMED_RANK_MAX),
                         sum.zero_count);
}

static int64_t
estimate(const struct sketch *sketch)
{
    const double m = REGISTERS;
    struct kv_register_sum sum;
    if (kv_registers()->sum(sketch->registers, false, &sum))
        return estimate_from_sum(sum);
    uint32_t counts[64] = {0};
    for (size_t i = 0; i < REGISTERS; i++)
        counts[sketch->registers[i]]++;
    double z = m * tau((m - counts[RANK_MAX]) / m);
    for (int rank = RANK_MAX - 1; rank > 0; rank--)
        z = (z + counts[rank]) / 2;
    return estimate_from(z, counts[0]);
}

/* Sums one counter as it is stored. False if it is damaged, or has a register that is too high. */
static bool
sum_stored(const struct keyspace_entry *entry, struct kv_register_sum *out_sum)
{
    const uint8_t *at = entry->value + HEAD_BYTES, *end = entry->value + entry->value_bytes;
    uint64_t zero_count = 0, weight = 0, index = 0;
    uint8_t rank;
    if (entry->value[ENCODING_AT] == DENSE)
        return kv_registers()->sum(at, true, out_sum);
    while (at < end && index <= REGISTERS) {
        uint64_t run = take_run(&at, end, &rank);
        index += run;
        if (rank == 0)
            zero_count += run;
        else if (rank <= KV_SUMMED_RANK_MAX)
            weight += run << (KV_SUMMED_RANK_MAX - rank);
        else
            return false;
    }
    *out_sum = (struct kv_register_sum){zero_count, weight};
    return index == REGISTERS;
}

/* Unlike in Redis the count is not cached, because a read changes no stored bytes. Returns whether
 * it has replied. */
static bool
count_one(struct kv_exec *exec, struct kv_arg key)
{
    struct keyspace_entry entry;
    struct kv_register_sum sum = {.zero_count = REGISTERS};
    if (!get_counter(exec, key, &entry))
        return true;
    bool is_summed = entry.type == KV_NONE || sum_stored(&entry, &sum);
    kv_keyspace_entry_deinit(&entry);
    if (is_summed)
        kv_exec_integer(exec, estimate_from_sum(sum));
    return is_summed;
}

KV_EXEC_COMMAND(pfcount)
{
    uint64_t expiry_ms;
    if (argc == 2 && count_one(exec, argv[1]))
        return;
    struct sketch *sketch = merge_all(exec, argv, argc, &expiry_ms);
    if (sketch)
        kv_exec_integer(exec, estimate(sketch));
    mem_free(sketch);
}
