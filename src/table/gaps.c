/* SPDX-License-Identifier: Apache-2.0 */
#include "table/gaps.h"

#include <string.h>

/* Looking up a gap and jumping over it costs about as much as this many cursor steps. */
#define STEP_COUNT 8u

static struct bytes
view_of(const struct wire_writer *key)
{
    return bytes_borrow(key->data, key->count);
}

static void
set_key(struct wire_writer *to, struct bytes key)
{
    to->count = 0;
    wire_put_raw(to, key.data, key.count);
}

static int
compare(struct bytes a, struct bytes b)
{
    size_t common = a.count < b.count ? a.count : b.count;
    int order = common ? memcmp(a.data, b.data, common) : 0;
    return order ? order : (a.count > b.count) - (a.count < b.count);
}

void
table_gaps_clear(struct table_gaps *gaps)
{
    if (gaps->ranges)
        gaps->ranges->ops->close(gaps->ranges);
    gaps->ranges = NULL;
}

bool
table_gap_run_add(struct table_gap_run *run, struct bytes key)
{
    if (++run->count < STEP_COUNT)
        return false;
    if (run->count == STEP_COUNT)
        set_key(&run->first, key);
    set_key(&run->last, key);
    return run->count % STEP_COUNT == 0;
}

bool
table_gaps_find(struct table_gaps *gaps, struct table_gap_run *run, struct bytes *out_key)
{
    struct table *ranges = gaps->ranges;
    struct bytes key = view_of(&run->last), first, last;
    if (!ranges)
        return false;
    struct table_cursor *cursor = ranges->ops->cursor_open(ranges, NULL, key.data, key.count);
    bool is_found = ranges->ops->cursor_next(cursor, &last, &first) == 0 &&
                    compare(first, key) <= 0 && compare(key, last) < 0;
    if (is_found)
        set_key(&run->target, last);
    ranges->ops->cursor_close(cursor);
    *out_key = view_of(&run->target);
    return is_found;
}

/* Merges one recorded gap that ends within @run into @run. Returns false if there is no such
 * gap. */
static bool
absorb_one(struct table *ranges, struct table_gap_run *run)
{
    struct bytes first, last;
    struct table_cursor *cursor =
        ranges->ops->cursor_open(ranges, NULL, run->first.data, run->first.count);
    bool is_found = ranges->ops->cursor_next(cursor, &last, &first) == 0 &&
                    compare(last, view_of(&run->last)) <= 0;
    if (is_found) {
        set_key(&run->target, last);
        if (compare(first, view_of(&run->first)) < 0)
            set_key(&run->first, first);
    }
    ranges->ops->cursor_close(cursor);
    return is_found && ranges->ops->remove(ranges, run->target.data, run->target.count) == 0;
}

static void
record(struct table_gaps *gaps, struct table_gap_run *run)
{
    if (!gaps->ranges && table_memtable_open(&gaps->ranges) < 0)
        return;
    struct table *ranges = gaps->ranges;
    while (absorb_one(ranges, run))
        continue;
    (void)ranges->ops->put(ranges, run->last.data, run->last.count, view_of(&run->first));
}

void
table_gap_run_end(struct table_gap_run *run, struct table_gaps *gaps)
{
    if (run->count < STEP_COUNT)
        return;
    if (run->count >= 2 * (uint64_t)STEP_COUNT)
        record(gaps, run);
    wire_writer_deinit(&run->first);
    wire_writer_deinit(&run->last);
    wire_writer_deinit(&run->target);
}
