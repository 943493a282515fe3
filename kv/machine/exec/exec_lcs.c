/* SPDX-License-Identifier: Apache-2.0 */
/* LCS: the longest common subsequence of two strings, by dynamic programming. */
#include "kv/machine/exec.h"
#include "kv/machine/cost/trial.h"

#define CELL_NS 4u

struct lcs {
    struct kv_arg a, b;
    bool only_length, indexes, with_lengths;
    int64_t length_min;
    uint16_t *table; /* cell (i, j): the LCS length of a's first i and b's first j bytes */
};

static uint16_t *
cell(const struct lcs *lcs, size_t i, size_t j)
{
    return &lcs->table[i * (lcs->b.count + 1) + j];
}

/* Fills the table. The inner loop uses only local variables for speed, because in a batch that
 * writes, this function cannot yield to other fibers. */
static void
fill(const struct lcs *lcs, struct keyspace *keys)
{
    const uint8_t *b = lcs->b.data;
    size_t count = lcs->b.count;
    for (size_t i = 1; i <= lcs->a.count; i++) {
        kv_keyspace_pause(keys, count * CELL_NS);
        const uint16_t *above = cell(lcs, i - 1, 0);
        uint16_t *row = cell(lcs, i, 0), left = row[0], diagonal = above[0];
        uint8_t byte = lcs->a.data[i - 1];
        for (size_t j = 1; j <= count; j++) {
            uint16_t up = above[j];
            row[j] = left = byte == b[j - 1] ? (uint16_t)(diagonal + 1) : up > left ? up : left;
            diagonal = up;
        }
    }
}

static void
reply_match(struct kv_exec *exec, const struct lcs *lcs, size_t i, size_t j, size_t length)
{
    kv_exec_array(exec, 2 + lcs->with_lengths);
    for (int side = 0; side < 2; side++) {
        kv_exec_array(exec, 2);
        kv_exec_integer(exec, (int64_t)(side ? j : i));
        kv_exec_integer(exec, (int64_t)((side ? j : i) + length - 1));
    }
    if (lcs->with_lengths)
        kv_exec_integer(exec, (int64_t)length);
}

/* Walks back from the ends of both strings, and fills @common. Returns the number of matches that
 * it has appended to the reply. */
static uint64_t
trace(struct kv_exec *exec, const struct lcs *lcs, uint8_t *common, size_t left)
{
    uint64_t match_count = 0;
    for (size_t i = lcs->a.count, j = lcs->b.count; i > 0 && j > 0;) {
        size_t length = 0;
        for (; i > 0 && j > 0 && lcs->a.data[i - 1] == lcs->b.data[j - 1]; j--, length++)
            common[--left] = lcs->a.data[--i];
        if (length == 0)
            --*(*cell(lcs, i - 1, j) > *cell(lcs, i, j - 1) ? &i : &j);
        if (length > 0 && lcs->indexes && (int64_t)length >= lcs->length_min) {
            reply_match(exec, lcs, i, j, length);
            match_count++;
        }
    }
    return match_count;
}

static void
reply(struct kv_exec *exec, struct lcs *lcs)
{
    size_t table_bytes = (lcs->a.count + 1) * (lcs->b.count + 1) * sizeof(*lcs->table);
    if (!kv_keyspace_reserve(exec->keys, table_bytes))
        return;
    lcs->table = mem_zalloc(table_bytes);
    fill(lcs, exec->keys);
    size_t length = *cell(lcs, lcs->a.count, lcs->b.count);
    uint8_t *common = mem_alloc(length);
    if (lcs->indexes) {
        kv_exec_map(exec, 2);
        kv_exec_text(exec, "matches");
    }
    size_t reply_start = kv_exec_position(exec);
    uint64_t match_count = trace(exec, lcs, common, length);
    if (lcs->indexes) {
        kv_exec_array_at(exec, reply_start, match_count);
        kv_exec_text(exec, "len");
    }
    if (lcs->indexes || lcs->only_length)
        kv_exec_integer(exec, (int64_t)length);
    else
        kv_exec_bulk(exec, common, length);
    mem_free(common);
    mem_free(lcs->table);
}

static bool
parse_options(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, struct lcs *lcs)
{
    for (uint32_t i = 3; i < argc; i++) {
        if (kv_exec_is(argv[i], "idx")) {
            lcs->indexes = true;
        } else if (kv_exec_is(argv[i], "len")) {
            lcs->only_length = true;
        } else if (kv_exec_is(argv[i], "withmatchlen")) {
            lcs->with_lengths = true;
        } else if (i + 1 == argc || !kv_exec_is(argv[i], "minmatchlen")) {
            kv_exec_syntax_error(exec);
            return false;
        } else if (!kv_exec_integer_arg(exec, argv[++i], &lcs->length_min)) {
            return false;
        }
    }
    if (lcs->indexes && lcs->only_length)
        kv_exec_error(exec, "ERR If you want both the length and indexes, please just use IDX.");
    return !lcs->indexes || !lcs->only_length;
}

KV_EXEC_COMMAND(lcs)
{
    struct keyspace_entry a = {0}, b = {0};
    (void)kv_keyspace_get(exec->keys, argv[1], &a);
    (void)kv_keyspace_get(exec->keys, argv[2], &b);
    struct lcs lcs = {{a.value, a.value_bytes}, {b.value, b.value_bytes}};
    if (a.type > KV_STRING || b.type > KV_STRING)
        kv_exec_error(exec, "ERR The specified keys must contain string values");
    else if ((uint64_t)(a.value_bytes + 1) * (b.value_bytes + 1) > KV_LCS_CELLS_MAX)
        kv_exec_error(exec, "ERR LCS needs strings whose lengths multiply to less than 33554432");
    else if (parse_options(exec, argv, argc, &lcs))
        reply(exec, &lcs);
    kv_keyspace_entry_deinit(&a);
    kv_keyspace_entry_deinit(&b);
}
