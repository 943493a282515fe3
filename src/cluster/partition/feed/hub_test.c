/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a hub's batches and cursors are right, as far as that needs no node. tests/node/feed_test.c
 * has the rest. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#include "cluster/partition/feed/hub.h"
#include "replica/api/adapter.h"
#include "replica/feed/log.h"
#include "skein/partition.h"

/* Keys of few letters make both rare and frequent prefixes. */
static void
a_sorted_batch_is_searched_like_any_other(void **state)
{
    enum { COUNT = 600 };
    struct wire_writer records = {0};
    uint32_t seed = 1;
    uint8_t key[6];
    for (uint64_t index = 1; index <= COUNT; index++) {
        for (size_t i = 0; i < sizeof key; i++)
            key[i] = (uint8_t)(((seed = seed * 1664525 + 1013904223) >> 16) % 3 * 127);
        feed_put_entry(&records, (struct feed_position){0, index});
        feed_put_record(&records, &(struct feed_record){FEED_VALUE, 0, {key, index % 7}, {key, 1}});
    }
    struct feed_batch *batch =
        feed_batch_open(0, (struct feed_position){0}, (struct feed_position){0, COUNT},
                        wire_reader_of(records.data, records.count));
    for (size_t other = 0; other < COUNT; other++) {
        const struct kv_arg name = batch->items[other].record.name;
        const struct bytes prefix = bytes_borrow(name.data, name.count);
        for (size_t first = 0, expected = 0; first <= COUNT; first += 25) {
            for (expected = first; expected < COUNT; expected++)
                if (feed_item_matches(&batch->items[expected], prefix))
                    break;
            assert_int_equal(feed_batch_search(batch, first, prefix), expected);
        }
        assert_int_equal(feed_batch_skip(batch, (struct feed_position){0, other}), other);
    }
    assert_non_null(batch->by_key);
    (void)feed_batch_unref(batch);
    wire_writer_deinit(&records);
}

/* The shard has heard of partition 1, but has not yet followed its parent up to the split. */
static void
a_cursor_puts_a_parent_after_its_split(void **state)
{
    struct feed_hub hub = {0};
    struct feed_cursor cursor = {0};
    struct hub_stream *parent = feed_stream_add(&hub.follower, 0, sizeof *parent);
    struct hub_stream *child = feed_stream_add(&hub.follower, 1, sizeof *child);
    parent->fetched.position = (struct feed_position){2, 50};
    child->parent = parent;
    child->is_heard = true;
    child->birth = 3;
    hub_fill_cursor(&hub, &(struct feed_place){1, 1, {3, 7}}, &cursor);
    assert_true(cursor.at[0].generation == 3 && cursor.at[0].index == 0 && cursor.at[1].index == 7);
    feed_cursor_deinit(&cursor);
    feed_follower_deinit(&hub.follower);
}

static void
a_cursor_of_all_partitions_fits_a_header(void **state)
{
    struct feed_cursor cursor = {UINT32_MAX}, parsed = {0};
    struct wire_writer text = {0};
    feed_cursor_reserve(&cursor, 1100);
    for (uint32_t id = 1100 - SKEIN_PARTITION_COUNT_MAX; id < 1100; id++)
        cursor.at[id] =
            (struct feed_position){3 + id % 5, (id * UINT64_C(2654435761)) % (1ull << 34)};
    cursor.at[99].index = 0;
    cursor.at[100] = (struct feed_position){FEED_UNKNOWN - 1, UINT64_MAX};
    feed_cursor_format(&cursor, &text);
    assert_in_range(text.count, 1, 8000);
    assert_true(feed_cursor_parse(&parsed, (char *)text.data, 1100));
    assert_true(parsed.lineage == cursor.lineage && parsed.count == cursor.count);
    for (uint32_t id = 0; id < cursor.count; id++)
        assert_true(parsed.at[id].generation == cursor.at[id].generation &&
                    parsed.at[id].index == cursor.at[id].index);
    feed_cursor_deinit(&parsed);
    assert_false(feed_cursor_parse(&parsed, (char *)text.data, 1099));
    feed_cursor_deinit(&parsed);
    text.data[50] ^= 1;
    assert_false(feed_cursor_parse(&parsed, (char *)text.data, 1100));
    feed_cursor_deinit(&cursor);
    wire_writer_deinit(&text);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_sorted_batch_is_searched_like_any_other),
                                       cmocka_unit_test(a_cursor_puts_a_parent_after_its_split),
                                       cmocka_unit_test(a_cursor_of_all_partitions_fits_a_header)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
