/* SPDX-License-Identifier: Apache-2.0 */
#include "http/front/file_facts.h"

#include <string.h>

#include "base/mem.h"
#include "skein/shard.h"

/* The cache takes at most this fraction of what is left of the budget, within these bounds. */
#define BUDGET_SHARE 16
#define CACHE_BYTES_MIN ((size_t)64 << 10)
#define CACHE_BYTES_MAX ((size_t)64 << 20)

struct fact {
    struct skein_list path_link, use_link;
    uint64_t hash;
    uint64_t version[4];
    uint32_t value;
    uint8_t kind;
    char path[];
};

/* A fact's cost includes its part of the table's buckets. */
static size_t
cost_of(const char *path)
{
    return sizeof(struct fact) + strlen(path) + 1 + 2 * sizeof(struct skein_list);
}

static uint64_t
hash_of(const struct http_file_facts *facts, const char *path)
{
    return hash_bytes(facts->by_path.seed, path, strlen(path));
}

static struct fact *
find(const struct http_file_facts *facts, const struct http_fact_key *key)
{
    uint64_t hash = hash_of(facts, key->path);
    struct fact *fact = NULL;
    do
        fact = hash_table_find(&facts->by_path, hash, fact);
    while (fact && (fact->kind != key->kind || strcmp(fact->path, key->path) != 0));
    return fact;
}

static void
drop(struct http_file_facts *facts, struct fact *fact)
{
    facts->bytes -= cost_of(fact->path);
    hash_table_remove(&facts->by_path, fact);
    list_remove(&fact->use_link);
    mem_free(fact);
}

static void
shrink(struct http_file_facts *facts, size_t bytes_max)
{
    while (facts->bytes > bytes_max)
        drop(facts, LIST_ENTRY(facts->by_use.next, struct fact, use_link));
}

bool
http_facts_find(struct http_file_facts *facts, const struct http_fact_key *key, uint32_t *out_value)
{
    struct fact *fact = find(facts, key);
    if (!fact || memcmp(fact->version, key->version, sizeof(key->version)) != 0)
        return false;
    list_remove(&fact->use_link);
    list_push_back(&facts->by_use, &fact->use_link);
    *out_value = fact->value;
    return true;
}

void
http_facts_add(struct http_file_facts *facts, const struct http_fact_key *key, uint32_t value,
               const struct skein_budget *budget)
{
    if (!facts->by_use.next) {
        /* The seed is secret, because clients may upload files with names of their choice. */
        facts->by_path = HASH_TABLE_OF(struct fact, path_link, hash, skein_random());
        list_init(&facts->by_use);
    }
    struct fact *fact = find(facts, key);
    if (fact)
        drop(facts, fact);
    size_t path_bytes = strlen(key->path) + 1;
    if (!(fact = mem_try_alloc(sizeof(*fact) + path_bytes)))
        return;
    *fact = (struct fact){.hash = hash_of(facts, key->path), .value = value, .kind = key->kind};
    memcpy(fact->version, key->version, sizeof(key->version));
    memcpy(fact->path, key->path, path_bytes);
    hash_table_add(&facts->by_path, fact);
    list_push_back(&facts->by_use, &fact->use_link);
    facts->bytes += cost_of(key->path);
    uint64_t left_bytes = budget->bytes_max - http_min(budget->used_bytes, budget->bytes_max);
    size_t share_bytes = http_min(left_bytes / BUDGET_SHARE, CACHE_BYTES_MAX);
    shrink(facts, share_bytes > CACHE_BYTES_MIN ? share_bytes : CACHE_BYTES_MIN);
}

void
http_facts_deinit(struct http_file_facts *facts)
{
    shrink(facts, 0);
    hash_table_deinit(&facts->by_path);
}
