/* SPDX-License-Identifier: Apache-2.0 */
#include "http/front/verdicts.h"

#include <string.h>

#include "base/mem.h"
#include "skein/shard.h"

/* The cache takes at most this fraction of what is left of the budget, within these bounds. */
#define BUDGET_SHARE 16
#define CACHE_BYTES_MIN ((size_t)64 << 10)
#define CACHE_BYTES_MAX ((size_t)64 << 20)

struct verdict {
    struct skein_list path_link, use_link;
    uint64_t key;
    struct http_checked_copy version;
    bool is_exact;
    char path[];
};

/* A verdict's cost includes its part of the table's buckets. */
static size_t
cost_of(const char *path)
{
    return sizeof(struct verdict) + strlen(path) + 1 + 2 * sizeof(struct skein_list);
}

static uint64_t
key_of(const struct http_verdicts *verdicts, const char *path)
{
    return hash_bytes(verdicts->by_path.seed, path, strlen(path));
}

static struct verdict *
find(const struct http_verdicts *verdicts, const char *path)
{
    uint64_t key = key_of(verdicts, path);
    struct verdict *verdict = NULL;
    do
        verdict = hash_table_find(&verdicts->by_path, key, verdict);
    while (verdict && strcmp(verdict->path, path) != 0);
    return verdict;
}

static void
drop(struct http_verdicts *verdicts, struct verdict *verdict)
{
    verdicts->bytes -= cost_of(verdict->path);
    hash_table_remove(&verdicts->by_path, verdict);
    list_remove(&verdict->use_link);
    mem_free(verdict);
}

static void
shrink(struct http_verdicts *verdicts, size_t bytes_max)
{
    while (verdicts->bytes > bytes_max)
        drop(verdicts, LIST_ENTRY(verdicts->by_use.next, struct verdict, use_link));
}

bool
http_verdicts_find(struct http_verdicts *verdicts, const char *path,
                   const struct http_checked_copy *version, bool *out_is_exact)
{
    struct verdict *verdict = find(verdicts, path);
    if (!verdict || memcmp(&verdict->version, version, sizeof(*version)) != 0)
        return false;
    list_remove(&verdict->use_link);
    list_push_back(&verdicts->by_use, &verdict->use_link);
    *out_is_exact = verdict->is_exact;
    return true;
}

void
http_verdicts_add(struct http_verdicts *verdicts, const char *path,
                  const struct http_checked_copy *version, bool is_exact,
                  const struct skein_budget *budget)
{
    if (!verdicts->by_use.next) {
        /* The seed is secret, because clients may upload files with names of their choice. */
        verdicts->by_path = HASH_TABLE_OF(struct verdict, path_link, key, skein_random());
        list_init(&verdicts->by_use);
    }
    struct verdict *verdict = find(verdicts, path);
    if (verdict)
        drop(verdicts, verdict);
    size_t path_bytes = strlen(path) + 1;
    if (!(verdict = mem_try_alloc(sizeof(*verdict) + path_bytes)))
        return;
    *verdict =
        (struct verdict){.key = key_of(verdicts, path), .version = *version, .is_exact = is_exact};
    memcpy(verdict->path, path, path_bytes);
    hash_table_add(&verdicts->by_path, verdict);
    list_push_back(&verdicts->by_use, &verdict->use_link);
    verdicts->bytes += cost_of(path);
    uint64_t left_bytes = budget->bytes_max - http_min(budget->used_bytes, budget->bytes_max);
    size_t share_bytes = http_min(left_bytes / BUDGET_SHARE, CACHE_BYTES_MAX);
    shrink(verdicts, share_bytes > CACHE_BYTES_MIN ? share_bytes : CACHE_BYTES_MIN);
}

void
http_verdicts_deinit(struct http_verdicts *verdicts)
{
    shrink(verdicts, 0);
    hash_table_deinit(&verdicts->by_path);
}
