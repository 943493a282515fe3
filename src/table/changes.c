/* SPDX-License-Identifier: Apache-2.0 */
#include "table/changes.h"

#include <stdlib.h>
#include <string.h>

#include "base/mem.h"

struct table_row_use {
    struct bytes key;
    size_t rank;
};

static int
compare_keys(struct bytes a, struct bytes b)
{
    if (a.count != b.count)
        return a.count < b.count ? -1 : 1;
    return a.count > 0 ? memcmp(a.data, b.data, a.count) : 0;
}

static int
compare_uses(const void *a, const void *b)
{
    const struct table_row_use *first = a, *second = b;
    int order = compare_keys(first->key, second->key);
    return order != 0 ? order : (first->rank > second->rank) - (first->rank < second->rank);
}

/* Reorders @uses, and sets @out_is_repeat[rank] for each whose key also occurs with a lower rank.
 */
static void
find_repeats(struct table_row_use *uses, size_t count, bool *out_is_repeat)
{
    if (count > 1)
        qsort(uses, count, sizeof *uses, compare_uses);
    for (size_t i = 1; i < count; i++)
        out_is_repeat[uses[i].rank] = compare_keys(uses[i - 1].key, uses[i].key) == 0;
}

void
table_changes_condense(struct wire_writer *changes)
{
    struct wire_reader in = wire_reader_of(changes->data, changes->count);
    struct table_change change;
    size_t count = 0, use_count = 0, kept_bytes = 0;
    while (table_change_next(&in, &change))
        count++;
    if (count < 2)
        return;
    /* The last change has rank 0. */
    struct table_row_use *uses = mem_alloc(count * sizeof *uses);
    bool *is_repeat = mem_zalloc(count * sizeof *is_repeat);
    in = wire_reader_of(changes->data, changes->count);
    for (size_t left = count; table_change_next(&in, &change); left--)
        if (change.kind == TABLE_CHANGE_PUT || change.kind == TABLE_CHANGE_REMOVAL)
            uses[use_count++] = (struct table_row_use){change.key, left - 1};
    find_repeats(uses, use_count, is_repeat);
    in = wire_reader_of(changes->data, changes->count);
    for (const uint8_t *start = in.at; table_change_next(&in, &change); start = in.at) {
        if (is_repeat[--count])
            continue;
        memmove(changes->data + kept_bytes, start, (size_t)(in.at - start));
        kept_bytes += (size_t)(in.at - start);
    }
    changes->count = kept_bytes;
    mem_free(is_repeat);
    mem_free(uses);
}
