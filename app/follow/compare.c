/* SPDX-License-Identifier: Apache-2.0 */
/* Compares keys while the source takes writes. A "suspect" is a key that may differ. A page of keys
 * is removed from the suspects and read on both sides, and then the stream is applied up to the
 * source's offset. A key that the stream has written becomes a suspect again, and its comparison is
 * ignored. For any other key, the target must have the value that was read from the source. The
 * sides are read at different times, so data that has expired by the end of both reads is ignored
 * on both sides. */
#include "app/follow/follow.h"
#include "skein/shard.h"

#define PAGE_KEYS 256u
/* Data that expires up to this long after a read is ignored too, to allow for rounding and for the
 * clock skew of the other nodes. */
#define HORIZON_MARGIN_MS 20
/* A key must differ in this many reads, because a concurrent deletion does not make the key a
 * suspect again (apply.c). */
#define LOOK_COUNT 2

struct page {
    struct follow_key keys[PAGE_KEYS];
    struct follow_value of_source[PAGE_KEYS], of_target[PAGE_KEYS];
    uint32_t count;
};

static int
read_target(struct follow *follow, void *arg)
{
    struct page *page = arg;
    return follow_values_read(follow, NULL, page->keys, page->of_target, page->count);
}

/* The time up to which expiries are ignored. It is the current time on the later of the source's
 * and the target's clocks, or on the source's clock if expiries are compared as durations. */
static int64_t
horizon_of(const struct follow *follow, const struct follow_source *source)
{
    int64_t ahead_ms = source->clock_ahead_ms;
    if (follow_is_exact(follow, source) && follow->target.clock_ahead_ms > ahead_ms)
        ahead_ms = follow->target.clock_ahead_ms;
    return (int64_t)(skein_wall_ns() / 1000000) + ahead_ms + HORIZON_MARGIN_MS;
}

/* Reads both sides, and leaves only the keys that differ in the page. */
static int
keep_differing(struct follow *follow, struct page *page, bool is_final)
{
    struct follow_source *source = page->keys[0].source;
    uint64_t begun_ns = skein_now_ns();
    int rc = follow_values_read(follow, source, page->keys, page->of_source, page->count);
    if (rc == 0)
        rc = follow_target_retry(follow, read_target, page);
    int64_t horizon_ms = horizon_of(follow, source), slack_ms = 0;
    if (!follow_is_exact(follow, source))
        slack_ms = FOLLOW_CLOCK_SLACK_MS + (int64_t)((skein_now_ns() - begun_ns) / 1000000);
    if (rc < 0 || (rc = follow_catch_up(follow, source)) < 0)
        return rc;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < page->count; i++) {
        struct follow_key *key = &page->keys[i];
        if (!follow_is_suspect(follow, key) &&
            !follow_values_equal(&page->of_source[i], &page->of_target[i], horizon_ms, slack_ms)) {
            page->keys[kept++] = *key;
            continue;
        }
        /* Keep a stream with pending entries as a suspect until the final round, because Redis does
         * not replicate that a consumer has read those entries again. */
        if (page->of_source[i].has_pending && !is_final)
            follow_suspect(follow, key->db, key->name);
        bytes_unref(&key->row);
    }
    page->count = kept;
    return 0;
}

int
follow_compare_page(struct follow *follow, struct table *todo, bool is_final)
{
    struct page *page = mem_zalloc(sizeof *page);
    uint32_t taken_count = page->count = follow_keys_take(follow, todo, page->keys, PAGE_KEYS);
    int rc = 0;
    for (int look = 0; rc == 0 && page->count > 0 && look < LOOK_COUNT; look++)
        rc = keep_differing(follow, page, is_final);
    for (uint32_t i = 0; i < page->count; i++) {
        if (rc == 0)
            rc = follow_copy_key(follow, &page->keys[i]);
        /* Make the key a suspect again, so that the copied value is compared too. */
        follow_suspect(follow, page->keys[i].db, page->keys[i].name);
        bytes_unref(&page->keys[i].row);
    }
    for (uint32_t i = 0; i < taken_count; i++) {
        follow_value_deinit(&page->of_source[i]);
        follow_value_deinit(&page->of_target[i]);
    }
    mem_free(page);
    return rc < 0 ? rc : (int)taken_count;
}
