/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Collections grow to trees of several levels and shrink again, beside a plain array. They must
 * have the array's elements, and use no more pages than they need. Replies cannot show the latter.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "kv/machine/types/page.h"
#include "tests/scenario/fixture/store.h"
#include "kv/sim/oracle/oracle.h"

#define COUNT_MAX 6000
#define TEXT_BYTES 400
#define CHECK_EVERY 500

struct model {
    struct rig rig;
    struct prng random;
    enum kv_type type;                  /* of the key "k" */
    uint32_t width;                     /* the most digits of an element */
    uint32_t count, numbers[COUNT_MAX]; /* ascending, except in a list */
};

static const char *
text_of(const struct model *model, uint32_t number)
{
    static char text[TEXT_BYTES];
    snprintf(text, sizeof text, "e%0*u", (int)(model->width - number % (model->width / 2)), number);
    return text;
}

static uint32_t
below(struct model *model, uint32_t limit)
{
    return (uint32_t)prng_below(&model->random, limit);
}

static void
insert(struct model *model, uint32_t at, uint32_t number)
{
    memmove(model->numbers + at + 1, model->numbers + at, (model->count++ - at) * sizeof number);
    model->numbers[at] = number;
}

static void
erase(struct model *model, uint32_t at, uint32_t count)
{
    model->count -= count;
    memmove(model->numbers + at, model->numbers + at + count,
            (model->count - at) * sizeof model->numbers[0]);
}

static void
grow(struct model *model)
{
    uint32_t number = below(model, 1000000), at = 0;
    if (model->type == KV_LIST) {
        at = number % 2 ? model->count : 0;
        rig_write(&model->rig, "%s k %s", at ? "RPUSH" : "LPUSH", text_of(model, number));
        insert(model, at, number);
        return;
    }
    while (at < model->count && model->numbers[at] < number)
        at++;
    if (model->type == KV_ZSET)
        rig_write(&model->rig, "ZADD k %u %s", number, text_of(model, number));
    else
        rig_write(&model->rig, "HSET k %s %u", text_of(model, number), below(model, 1000));
    if (at == model->count || model->numbers[at] != number)
        insert(model, at, number);
}

static void
shrink(struct model *model)
{
    uint32_t at = below(model, model->count), count = 1;
    if (model->type == KV_LIST) {
        count = 1 + below(model, model->count < 40 ? 1 : 40);
        at = at % 2 ? model->count - count : 0;
        rig_write(&model->rig, "%s k %u", at ? "RPOP" : "LPOP", count);
    } else if (model->type == KV_ZSET && at % 64 == 0) {
        count += below(model, model->count - at < 60 ? 1 : 60);
        rig_write(&model->rig, "ZREMRANGEBYRANK k %u %u", at, at + count - 1);
    } else {
        rig_write(&model->rig, "%s k %s", model->type == KV_ZSET ? "ZREM" : "HDEL",
                  text_of(model, model->numbers[at]));
    }
    erase(model, at, count);
}

static void
check_elements(struct model *model)
{
    struct rig *rig = &model->rig;
    rig_write(rig, "%s k",
              model->type == KV_LIST   ? "LLEN"
              : model->type == KV_ZSET ? "ZCARD"
                                       : "HLEN");
    EXPECT_THAT(strtoul(rig_query(rig) + 1, NULL, 10) == model->count, "a size is wrong");
    for (int i = 0; i < 40 && model->count > 0; i++) {
        uint32_t at = below(model, model->count);
        const char *text = text_of(model, model->numbers[at]);
        if (model->type == KV_HASH)
            rig_write(rig, "HEXISTS k %s", text);
        else
            rig_write(rig, "%s k %u %u", model->type == KV_LIST ? "LRANGE" : "ZRANGE", at, at);
        EXPECT_THAT(strstr(rig_query(rig), model->type == KV_HASH ? ":1" : text),
                    "element %u of %u is wrong", at, model->count);
        if (model->type != KV_ZSET)
            continue;
        rig_write(rig, "ZRANK k %s", text);
        EXPECT_THAT(strtoul(rig_query(rig) + 1, NULL, 10) == at, "a rank is wrong");
    }
}

/* On average a page is at least @percent_min full, and MEMORY USAGE is near the truth. */
static void
check_pages(struct model *model, uint64_t percent_min)
{
    struct table *table = model->rig.keys->table;
    struct table_cursor *cursor = table->ops->cursor_open(table, NULL, (uint8_t[]){ROW_PAGE}, 1);
    const char *type = kv_type_name(model->type);
    uint64_t count = 0, bytes = 0;
    struct bytes key, page;
    while (table->ops->cursor_next(cursor, &key, &page) == 0 && key.data[0] == ROW_PAGE) {
        EXPECT_THAT(page.count > 0 && page.count <= TREE_PAGE_BYTES, "a page of a %s has %zu bytes",
                    type, page.count);
        count++;
        bytes += page.count;
    }
    table->ops->cursor_close(cursor);
    EXPECT_THAT(count < 20 || 100 * bytes >= percent_min * count * TREE_PAGE_BYTES,
                "a %s has %" PRIu64 " bytes in %" PRIu64 " pages", type, bytes, count);
    EXPECT_THAT(model->count > 1 || count == 0, "a small %s keeps pages", type);
    rig_write(&model->rig, "MEMORY USAGE k");
    uint64_t usage = strtoull(rig_query(&model->rig) + 1, NULL, 10);
    EXPECT_THAT(count < 20 || (usage > bytes / 2 && usage < 3 * bytes),
                "a %s of %" PRIu64 " bytes claims %" PRIu64, type, bytes, usage);
}

static void
check(struct model *model, uint64_t percent_min)
{
    rig_apply(&model->rig);
    const char *fault = oracle_store_fault(model->rig.keys);
    EXPECT_THAT(!fault && !model->rig.keys->failure, "%s", fault ? fault : "the table fails");
    check_elements(model);
    check_pages(model, percent_min);
}

static void
check_type(struct model *model, enum kv_type type, uint32_t width, uint32_t count)
{
    model->type = type;
    model->width = width;
    model->count = 0;
    rig_open(&model->rig);
    /* A list grows at its ends, and leaves full pages behind. A split halves a page. */
    for (uint32_t i = 1; i <= count; i++) {
        grow(model);
        if (i % CHECK_EVERY == 0)
            check(model, type == KV_LIST ? 75 : 50);
    }
    for (uint32_t i = 1; model->count > 1; i++) {
        shrink(model);
        if (i % CHECK_EVERY == 0 || model->count <= 1 || model->count % 128 == 0)
            check(model, 17);
    }
    rig_close(&model->rig);
}

STORE_SCENARIO(growth)
{
    static const enum kv_type types[] = {KV_LIST, KV_HASH, KV_ZSET};
    struct model *model = mem_alloc(sizeof *model);
    prng_init(&model->random, scenario.seed);
    /* Short elements are changed in place, and long ones make tall trees. */
    for (size_t i = 0; i < BASE_COUNT_OF(types); i++) {
        check_type(model, types[i], 24, COUNT_MAX);
        check_type(model, types[i], 180, COUNT_MAX / 3);
    }
    mem_free(model);
}
