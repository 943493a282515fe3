/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_BITS_H
#define KV_BITS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/*
 * The loops over whole bitmaps and HyperLogLog counters. Each uses the instructions that the
 * processor has at run time. All of them work on integers, so every replica gets the same result.
 */

uint64_t kv_bits_count(const uint8_t *data, size_t bytes);
/* kv_bits_span - how many bytes at the start of @data equal @byte. */
size_t kv_bits_span(const uint8_t *data, size_t bytes, uint8_t byte);

/* An expression of these two, such as KV_BITS_TO & ~KV_BITS_FROM, is its own truth table. */
#define KV_BITS_TO 0xcu
#define KV_BITS_FROM 0xau
/* kv_bits_combine - replace each bit of @to by that function of itself and the bit of @from. */
void kv_bits_combine(uint8_t *to, const uint8_t *from, size_t bytes, unsigned table);

/* A counter's registers take one byte each, or six bits if they are packed, the lowest first. */
#define KV_REGISTER_COUNT 16384u
#define KV_PACKED_BYTES (KV_REGISTER_COUNT * 6 / 8)
/* This many bytes before packed registers must be readable. A counter has its header there. */
#define KV_PACKED_MARGIN_BYTES 4u
#define KV_SUMMED_RANK_MAX 31

struct kv_register_sum {
    uint64_t zero_count;
    uint64_t weight; /* the sum of 2^(KV_SUMMED_RANK_MAX - value) over the other registers */
};

struct kv_register_ops {
    /* merge - raise each of @registers to its value in @packed. */
    void (*merge)(uint8_t *registers, const uint8_t *packed);
    void (*pack)(uint8_t *packed, const uint8_t *registers);
    /* sum - false if a register is above KV_SUMMED_RANK_MAX. */
    bool (*sum)(const uint8_t *data, bool is_packed, struct kv_register_sum *out_sum);
};
extern const struct kv_register_ops kv_registers_portable;
/* kv_registers - the fastest implementation for this processor. */
const struct kv_register_ops *kv_registers(void);

#endif
