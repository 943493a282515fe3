/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_NODE_TYPED_SHOP_H
#define TESTS_NODE_TYPED_SHOP_H

/* The two versions of a typed machine, which IS_NEW selects. The new one has more room, a further
 * enumerator, field and command, and a migration. */
#include <string.h>

#include "skein/core.h"
#include "skein/typed.h"

enum size { SMALL, LARGE, HUGE_SIZE };
struct item {
    char shelf[8];
    int32_t rank;
    char name[IS_NEW ? 9 : 5];
    enum size size;
    uint8_t code[IS_NEW ? 4 : 2], tags[IS_NEW ? 3 : 2], code_bytes, tag_count;
    uint64_t due_ms;
#if IS_NEW
    uint32_t cents;
#endif
};
#define ITEM_FIELDS                                                                           \
    SKEIN_MEMBER(shelf), SKEIN_MEMBER(rank), SKEIN_MEMBER(name), SKEIN_MEMBER_OF(size, size), \
        SKEIN_BYTES(code, code_bytes), SKEIN_ARRAY(tags, tag_count), SKEIN_TIME(due_ms, SKEIN_MS)
#if IS_NEW
SKEIN_ENUM(size, [SMALL] = "small", [LARGE] = "large", [HUGE_SIZE] = "huge")
SKEIN_STRUCT(item, ITEM_FIELDS, SKEIN_MEMBER(cents))
#else
SKEIN_ENUM(size, [SMALL] = "small", [LARGE] = "large")
SKEIN_STRUCT(item, ITEM_FIELDS)
#endif

struct place {
    const char *shelf;
    int32_t rank;
};
SKEIN_STRUCT(place, SKEIN_MEMBER(shelf), SKEIN_MEMBER(rank))

struct deadline {
    uint64_t due_ms;
    char shelf[8];
    int32_t rank;
};
SKEIN_STRUCT(deadline, SKEIN_MEMBER(due_ms), SKEIN_MEMBER(shelf), SKEIN_MEMBER(rank))

struct clear {
    const char *shelf;
};
SKEIN_STRUCT(clear, SKEIN_MEMBER(shelf))

struct list {
    struct place after;
};
SKEIN_STRUCT(list, SKEIN_MEMBER_OF(after, place))

struct page {
    struct item items[4];
    uint32_t count;
};
SKEIN_STRUCT(page, SKEIN_ARRAY_OF(items, count, item))

SKEIN_TABLE(items, place, item)
SKEIN_TABLE(deadlines, deadline, place)

/* Some names make it fail after its changes. */
static int
stock(struct skein_step *step, const struct item *item, struct item *out_before)
{
    struct place place = {item->shelf, item->rank};
    struct deadline deadline = {item->due_ms, "", item->rank};
    strcpy(deadline.shelf, item->shelf);
    items_get(step, place, out_before);
    items_put(step, place, item);
    if (item->due_ms > 0)
        deadlines_put(step, deadline, &place);
    skein_step_emit(step, item->shelf, SKEIN_AS(place, &place));
    if (strcmp(item->name, "bad") == 0)
        items_put(step, place, &(struct item){.name = "\xff"});
    if (strcmp(item->name, "far") == 0)
        items_put(step, (struct place){"far", 0}, item);
    if (strcmp(item->name, "mute") == 0)
        out_before->tag_count = 9;
    if (strcmp(item->name, "pay") == 0)
        return skein_step_refuse(step, 402, "shelf %s costs money", item->shelf);
    return strcmp(item->name, "busy") == 0 ? -SKEIN_EBUSY : 0;
}

static int
find(struct skein_step *step, const struct place *place, struct item *out_item)
{
    return items_get(step, *place, out_item) ? 0 : 404;
}

static int
list_items(struct skein_step *step, const struct list *list, struct page *page)
{
    struct item *two;
    page->count = (uint32_t)items_page(step, list->after, 0, &list->after, 2, &two);
    for (uint32_t i = 0; i < page->count; i++)
        page->items[i] = two[i];
    if (page->count < 2)
        return 0;
    struct items_row row = items_after(step, (struct place){two[1].shelf, two[1].rank});
    while (page->count < 4 && items_next(step, list->after, 0, &row))
        page->items[page->count++] = row.value;
    return 0;
}

static uint64_t
next_timer_ms(struct skein_step *step)
{
    struct deadlines_row row;
    return deadlines_first(step, (struct deadline){0}, 0, &row) ? row.key.due_ms : UINT64_MAX;
}

static void
on_timer(struct skein_step *step)
{
    struct deadlines_row row = {0};
    while (deadlines_next(step, row.key, 0, &row) && row.key.due_ms <= step->now_ms) {
        deadlines_remove(step, row.key);
        items_remove(step, row.value);
    }
}

#if IS_NEW
static int
clear_shelf(struct skein_step *step, const struct clear *clear)
{
    for (struct items_row row = {0}; items_next(step, (struct place){clear->shelf}, 1, &row);)
        items_remove(step, row.key);
    return 0;
}

static void
migrate(struct skein_step *step, uint16_t edition)
{
    for (struct items_row row = {0}; items_migrating(step, &row);) {
        row.value.cents += 100;
        items_put(step, row.key, &row.value);
    }
}
#endif

#define OLD_REQUESTS                                                  \
    SKEIN_COMMAND(item, item, stock), SKEIN_QUERY(place, item, find), \
        SKEIN_QUERY(list, page, list_items)

extern const struct skein_typed_machine old_shop, new_shop;

#if IS_NEW
const struct skein_typed_machine new_shop = {
    .requests = SKEIN_REQUESTS(OLD_REQUESTS, SKEIN_ACTION(clear, clear_shelf)),
    .migrate = migrate,
    .edition = 2,
#else
const struct skein_typed_machine old_shop = {.requests = SKEIN_REQUESTS(OLD_REQUESTS),
#endif
    .name = "shop",
    .tables = SKEIN_TABLES(&items, &deadlines),
    .routed_by = "shelf",
    .record = SKEIN_RECORD(place),
    .next_timer_ms = next_timer_ms,
    .on_timer = on_timer};

#endif
