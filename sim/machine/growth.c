/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Collections grow to trees of several levels and shrink again, beside a plain array. They must
 * have the array's elements, and use no more pages than they need. Replies cannot show the latter.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "kv/machine/page.h"
#include "sim/machine/rig.h"
#include "sim/oracle/oracle.h"

#define COUNT_MAX 6000
#define TEXT_BYTES 400
#define CHECK_EVERY 500

struct scene {
    struct sim_rig rig;
    struct prng random;
    enum kv_type type;                  /* of the key "k" */
    uint32_t width;                     /* the most digits of an element */
    uint32_t count, numbers[COUNT_MAX]; /* ascending, except in a list */
};

static const char *
text_of(const struct scene *scene, uint32_t number)
{
    static char text[TEXT_BYTES];
    snprintf(text, sizeof text, "e%0*u", (int)(scene->width - number % (scene->width / 2)), number);
    return text;
}

static uint32_t
below(struct scene *scene, uint32_t limit)
{
    return (uint32_t)prng_below(&scene->random, limit);
}

static void
insert(struct scene *scene, uint32_t at, uint32_t number)
{
    memmove(scene->numbers + at + 1, scene->numbers + at, (scene->count++ - at) * sizeof number);
    scene->numbers[at] = number;
}

static void
erase(struct scene *scene, uint32_t at, uint32_t count)
{
    scene->count -= count;
    memmove(scene->numbers + at, scene->numbers + at + count,
            (scene->count - at) * sizeof scene->numbers[0]);
}

static void
grow(struct scene *scene)
{
    uint32_t number = below(scene, 1000000), at = 0;
    if (scene->type == KV_LIST) {
        at = number % 2 ? scene->count : 0;
        sim_rig_write(&scene->rig, "%s k %s", at ? "RPUSH" : "LPUSH", text_of(scene, number));
        insert(scene, at, number);
        return;
    }
    while (at < scene->count && scene->numbers[at] < number)
        at++;
    if (scene->type == KV_ZSET)
        sim_rig_write(&scene->rig, "ZADD k %u %s", number, text_of(scene, number));
    else
        sim_rig_write(&scene->rig, "HSET k %s %u", text_of(scene, number), below(scene, 1000));
    if (at == scene->count || scene->numbers[at] != number)
        insert(scene, at, number);
}

static void
shrink(struct scene *scene)
{
    uint32_t at = below(scene, scene->count), count = 1;
    if (scene->type == KV_LIST) {
        count = 1 + below(scene, scene->count < 40 ? 1 : 40);
        at = at % 2 ? scene->count - count : 0;
        sim_rig_write(&scene->rig, "%s k %u", at ? "RPOP" : "LPOP", count);
    } else if (scene->type == KV_ZSET && at % 64 == 0) {
        count += below(scene, scene->count - at < 60 ? 1 : 60);
        sim_rig_write(&scene->rig, "ZREMRANGEBYRANK k %u %u", at, at + count - 1);
    } else {
        sim_rig_write(&scene->rig, "%s k %s", scene->type == KV_ZSET ? "ZREM" : "HDEL",
                      text_of(scene, scene->numbers[at]));
    }
    erase(scene, at, count);
}

static void
check_elements(struct scene *scene)
{
    struct sim_rig *rig = &scene->rig;
    sim_rig_write(rig, "%s k",
                  scene->type == KV_LIST   ? "LLEN"
                  : scene->type == KV_ZSET ? "ZCARD"
                                           : "HLEN");
    sim_rig_require(strtoul(sim_rig_query(rig) + 1, NULL, 10) == scene->count, "a size is wrong");
    for (int i = 0; i < 40 && scene->count > 0; i++) {
        uint32_t at = below(scene, scene->count);
        const char *text = text_of(scene, scene->numbers[at]);
        if (scene->type == KV_HASH)
            sim_rig_write(rig, "HEXISTS k %s", text);
        else
            sim_rig_write(rig, "%s k %u %u", scene->type == KV_LIST ? "LRANGE" : "ZRANGE", at, at);
        sim_rig_require(strstr(sim_rig_query(rig), scene->type == KV_HASH ? ":1" : text),
                        "element %u of %u is wrong", at, scene->count);
        if (scene->type != KV_ZSET)
            continue;
        sim_rig_write(rig, "ZRANK k %s", text);
        sim_rig_require(strtoul(sim_rig_query(rig) + 1, NULL, 10) == at, "a rank is wrong");
    }
}

/* On average a page is at least @percent_min full, and MEMORY USAGE is near the truth. */
static void
check_pages(struct scene *scene, uint64_t percent_min)
{
    struct store_table *table = scene->rig.keys->table;
    struct store_cursor *cursor = table->ops->cursor_open(table, NULL, (uint8_t[]){ROW_PAGE}, 1);
    const char *type = kv_type_name(scene->type);
    uint64_t count = 0, bytes = 0;
    struct bytes key, page;
    while (table->ops->cursor_next(cursor, &key, &page) == 0 && key.data[0] == ROW_PAGE) {
        sim_rig_require(page.count > 0 && page.count <= TREE_PAGE_BYTES,
                        "a page of a %s has %zu bytes", type, page.count);
        count++;
        bytes += page.count;
    }
    table->ops->cursor_close(cursor);
    sim_rig_require(count < 20 || 100 * bytes >= percent_min * count * TREE_PAGE_BYTES,
                    "a %s has %" PRIu64 " bytes in %" PRIu64 " pages", type, bytes, count);
    sim_rig_require(scene->count > 1 || count == 0, "a small %s keeps pages", type);
    sim_rig_write(&scene->rig, "MEMORY USAGE k");
    uint64_t usage = strtoull(sim_rig_query(&scene->rig) + 1, NULL, 10);
    sim_rig_require(count < 20 || (usage > bytes / 2 && usage < 3 * bytes),
                    "a %s of %" PRIu64 " bytes claims %" PRIu64, type, bytes, usage);
}

static void
check(struct scene *scene, uint64_t percent_min)
{
    sim_rig_apply(&scene->rig);
    const char *fault = oracle_store_fault(scene->rig.keys);
    sim_rig_require(!fault && !scene->rig.keys->failure, "%s", fault ? fault : "the table fails");
    check_elements(scene);
    check_pages(scene, percent_min);
}

static void
check_type(struct scene *scene, enum kv_type type, uint32_t width, uint32_t count)
{
    scene->type = type;
    scene->width = width;
    scene->count = 0;
    sim_rig_open(&scene->rig);
    /* A list grows at its ends, and leaves full pages behind. A split halves a page. */
    for (uint32_t i = 1; i <= count; i++) {
        grow(scene);
        if (i % CHECK_EVERY == 0)
            check(scene, type == KV_LIST ? 75 : 50);
    }
    for (uint32_t i = 1; scene->count > 1; i++) {
        shrink(scene);
        if (i % CHECK_EVERY == 0 || scene->count <= 1 || scene->count % 128 == 0)
            check(scene, 17);
    }
    sim_rig_close(&scene->rig);
}

void
sim_check_growth(uint64_t seed)
{
    static const enum kv_type types[] = {KV_LIST, KV_HASH, KV_ZSET};
    struct scene *scene = mem_alloc(sizeof *scene);
    prng_init(&scene->random, seed);
    /* Short elements are changed in place, and long ones make tall trees. */
    for (size_t i = 0; i < BASE_COUNT_OF(types); i++) {
        check_type(scene, types[i], 24, COUNT_MAX);
        check_type(scene, types[i], 180, COUNT_MAX / 3);
    }
    mem_free(scene);
}
