/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/command/budget.h"

#include "base/assert.h"

#define KIB (UINT64_C(1) << 10)
#define MIB (UINT64_C(1) << 20)
/* A node takes values of 16 MiB however little memory it has, and must be able to return one. */
#define ONE_VALUE_BYTES (16 * MIB + 128 * KIB)

/* A cap is the process's limit divided by `divisor`, within these bounds. */
static const struct share {
    uint64_t divisor, bytes_min, bytes_max;
} shares[KV_BUDGET_USE_COUNT] = {
    [KV_BUDGET_REPLY] = {15, ONE_VALUE_BYTES, 64 * MIB},
    [KV_BUDGET_REPLIES] = {8, 2 * ONE_VALUE_BYTES, 1024 * MIB},
    [KV_BUDGET_QUERIES] = {8, 40 * MIB, UINT64_MAX},
    [KV_BUDGET_OUTBOX] = {32, MIB, 32 * MIB},
    [KV_BUDGET_OUTBOXES] = {16, 2 * MIB, 512 * MIB},
    [KV_BUDGET_TRACKING] = {16, 2 * MIB, UINT64_MAX},
    [KV_BUDGET_WORK] = {4, 8 * MIB, UINT64_MAX},
    [KV_BUDGET_TXN] = {15, ONE_VALUE_BYTES, 256 * MIB},
    [KV_BUDGET_SCRIPT_HEAP] = {8, 8 * MIB, 256 * MIB},
    [KV_BUDGET_SCRIPT_OUTPUT] = {32, 2 * MIB, 32 * MIB},
    [KV_BUDGET_SCRIPT_CACHE] = {64, 2 * MIB, 32 * MIB},
    [KV_BUDGET_KEPT_REPLIES] = {64, 2 * MIB, 16 * MIB},
};

uint64_t
kv_budget_bytes(uint64_t process_bytes_max, enum kv_budget_use use)
{
    skein_assert(use < KV_BUDGET_USE_COUNT);
    const struct share *share = &shares[use];
    uint64_t bytes = process_bytes_max / share->divisor;
    if (process_bytes_max == 0 || bytes > share->bytes_max)
        return share->bytes_max;
    return bytes < share->bytes_min ? share->bytes_min : bytes;
}
