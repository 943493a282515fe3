/* SPDX-License-Identifier: Apache-2.0 */
#include "node/token/cache.h"

#include <errno.h>
#include <string.h>

#include "base/mem.h"
#include "base/units.h"
#include "core/failure.h"
#include "core/sched/internal.h"

/* At this size, the entries that are outdated and unused go. At most half of them can be current.
 */
#define ENTRY_COUNT_MAX (2 * (size_t)(REGISTRY_RECORD_COUNT_MAX + REGISTRY_APP_COUNT_MAX))

_Static_assert(SKEIN_TOKEN_TEXT_BYTES == ACCESS_TOKEN_TEXT_BYTES &&
                   SKEIN_TOKEN_NAME_BYTES == ACCESS_NAME_BYTES &&
                   SKEIN_TOKEN_SCOPES_BYTES == ACCESS_SCOPES_BYTES,
               "a record's texts are copied whole");

/* ---- entries ---- */

struct token_entry *
token_cache_find(const struct token_cache *cache, uint64_t id)
{
    return hash_table_find(&cache->entries, id, NULL);
}

static void
remove_entry(struct token_cache *cache, struct token_entry *entry, int cause)
{
    hash_table_remove(&cache->entries, entry);
    while (!list_is_empty(&entry->holders)) {
        struct token_holder *holder = LIST_ENTRY(entry->holders.next, struct token_holder, link);
        token_release(holder);
        holder->end(holder, cause);
    }
    explicit_bzero(entry->text, sizeof entry->text);
    mem_free(entry);
}

static uint64_t
cluster_time_ms(const struct token_source *source, uint64_t now_ns)
{
    return now_ns / MS_NS + source->time_offset_ms;
}

bool
token_has_expired(const struct token_source *source, uint64_t expiry_s)
{
    return cluster_time_ms(source, skein_now_ns()) >= expiry_s * 1000;
}

static bool
is_unchanged(const struct token_source *source, const struct token_entry *entry, uint64_t now_ns)
{
    return entry->change_count == source->change_count &&
           cluster_time_ms(source, now_ns) < entry->token.expiry_s * 1000;
}

/* The lease is read first, because shard 0 counts a change before it extends the lease. */
static bool
is_current(const struct token_source *source, const struct token_entry *entry)
{
    uint64_t now_ns = skein_now_ns();
    return now_ns < source->lease_until_ns && is_unchanged(source, entry, now_ns);
}

static void
remove_outdated(struct token_cache *cache)
{
    uint64_t now_ns = skein_now_ns();
    hash_table_for_each (struct token_entry, entry, &cache->entries) {
        if (list_is_empty(&entry->holders) && !is_unchanged(cache->source, entry, now_ns))
            remove_entry(cache, entry, 0);
    }
}

static struct token_entry *
add_entry(struct token_cache *cache, const struct access_record *record)
{
    if (cache->entries.count >= ENTRY_COUNT_MAX)
        remove_outdated(cache);
    struct token_entry *entry = mem_zalloc(sizeof *entry);
    entry->token.id = record->id;
    entry->token.expiry_s = record->expiry_s;
    memcpy(entry->token.name, record->name, sizeof entry->token.name);
    memcpy(entry->token.scopes, record->scopes, sizeof entry->token.scopes);
    entry->is_app = record->is_app;
    list_init(&entry->holders);
    hash_table_add(&cache->entries, entry);
    return entry;
}

/* The time of this comparison does not show how much of a guessed signature is right. */
static bool
has_text(const struct token_entry *entry, const char *text, size_t count)
{
    uint64_t difference = 0, ours, theirs;
    if (count != entry->text_bytes)
        return false;
    skein_assert(count >= sizeof ours);
    const size_t last = count - sizeof ours;
    for (size_t at = 0; at < count; at += sizeof ours) {
        size_t from = at < last ? at : last;
        memcpy(&ours, entry->text + from, sizeof ours);
        memcpy(&theirs, text + from, sizeof theirs);
        difference |= ours ^ theirs;
    }
    return difference == 0;
}

/* ---- checking ---- */

/* Looks the record up again, and updates or removes its entry. After an error other than -EACCES
 * the node may have closed, and the cache with it. */
static int
refresh(struct token_cache *cache, struct access_claim claim, enum token_need need,
        struct token_answer *out_answer)
{
    int rc = token_source_look_up(cache->source, claim, need, out_answer);
    struct token_entry *entry = rc == 0 || rc == -EACCES ? token_cache_find(cache, claim.id) : NULL;
    /* A text that gives another token's id with the wrong kind says nothing about that token. */
    if (!entry || entry->is_app != claim.is_app)
        return rc;
    if (rc < 0) {
        remove_entry(cache, entry, rc);
        return rc;
    }
    entry->role = out_answer->role;
    entry->change_count = out_answer->change_count;
    return 0;
}

static __attribute__((noinline)) int
check_slowly(struct token_cache *cache, struct access_claim claim, const char *text, size_t count,
             enum token_need need, struct token_entry **out_entry)
{
    struct token_answer answer;
    int rc = refresh(cache, claim, need, &answer);
    if (rc < 0)
        return rc;
    struct token_entry *entry = token_cache_find(cache, claim.id);
    if (entry && entry->is_app != claim.is_app)
        return -EACCES;
    if (!entry || !has_text(entry, text, count)) {
        if (!access_token_is_genuine(&answer.record, text, count))
            return -EACCES;
        if (!entry)
            entry = add_entry(cache, &answer.record);
        entry->role = answer.role;
        entry->change_count = answer.change_count;
        entry->text_bytes = count;
        memcpy(entry->text, text, count);
    }
    *out_entry = entry;
    return 0;
}

int
token_cache_check(struct token_cache *cache, const char *text, bool is_app, enum token_need need,
                  struct token_entry **out_entry)
{
    struct access_claim claim;
    if (!text)
        return -EACCES;
    size_t count = strnlen(text, SKEIN_TOKEN_TEXT_BYTES);
    if (!access_token_parse(text, count, &claim) || claim.is_app != is_app)
        return -EACCES;
    struct token_entry *entry = token_cache_find(cache, claim.id);
    if (!entry || need == TOKEN_LINEARIZABLE || !is_current(cache->source, entry) ||
        !has_text(entry, text, count))
        return check_slowly(cache, claim, text, count, need, out_entry);
    *out_entry = entry;
    return 0;
}

/* ---- watching the tokens of open requests and connections ---- */

static void
remove_all(struct token_cache *cache, int cause)
{
    hash_table_for_each (struct token_entry, entry, &cache->entries) {
        remove_entry(cache, entry, cause);
    }
}

/* The ids are collected first, because the table may change while shard 0 answers. */
static int
refresh_held(struct token_cache *cache)
{
    uint64_t *ids = NULL;
    size_t count = 0, capacity = 0;
    int rc = 0;
    hash_table_for_each (struct token_entry, entry, &cache->entries) {
        if (list_is_empty(&entry->holders) || is_current(cache->source, entry))
            continue;
        mem_grow(&ids, &capacity, count, sizeof *ids);
        ids[count++] = entry->token.id;
    }
    for (size_t i = 0; i < count && (rc == 0 || rc == -EACCES); i++) {
        struct token_answer answer;
        rc = refresh(cache, (struct access_claim){ids[i], .is_app = true}, TOKEN_KNOWN, &answer);
    }
    mem_free(ids);
    return rc == -EACCES ? 0 : rc;
}

static void
watch_main(void *arg)
{
    struct token_cache *cache = arg;
    while (cache->holder_count > 0) {
        uint64_t seen_count = cache->source->change_count;
        int rc = refresh_held(cache);
        if (rc == 0)
            rc = token_source_await_change(cache->source, seen_count);
        if (rc < 0)
            remove_all(cache, rc);
    }
    cache->is_watching = false;
}

/* The fiber must not count as a part of the request that happens to start it. */
static int
start_watching(struct token_cache *cache)
{
    struct failures *paused = failure_pause();
    int rc = skein_spawn(&cache->scope, "token-watch", watch_main, cache, SKEIN_STACK_SMALL);
    failure_resume(paused);
    cache->is_watching = rc == 0;
    return rc;
}

int
token_admit(const char *text, struct token_holder *holder, struct skein_token *out_token)
{
    struct token_cache *cache = token_cache_here();
    struct token_entry *entry;
    if (!cache)
        return failure_record(-SKEIN_ECLOSED, 0,
                              "tokens need exactly one open node in the runtime; with several, "
                              "call skein_token_check");
    int rc = token_cache_check(cache, text, true, TOKEN_MAY_BE_NEW, &entry);
    if (rc == 0 && !cache->is_watching)
        rc = start_watching(cache);
    if (rc < 0)
        return rc;
    *out_token = entry->token;
    holder->cache = cache;
    cache->holder_count++;
    list_push_back(&entry->holders, &holder->link);
    return 0;
}

void
token_release(struct token_holder *holder)
{
    if (!list_is_linked(&holder->link))
        return;
    list_remove(&holder->link);
    skein_assert(holder->cache->holder_count > 0);
    holder->cache->holder_count--;
}

/* ---- the cache ---- */

void
token_cache_init(struct token_cache *cache, struct token_source *source)
{
    /* The ids are random, and only those of genuine tokens are added, so the seed is no secret. */
    *cache = (struct token_cache){.source = source,
                                  .next = shard_current->token_caches,
                                  .entries = HASH_TABLE_OF(struct token_entry, link, token.id, 0)};
    skein_scope_init(&cache->scope);
    shard_current->token_caches = cache;
}

void
token_cache_deinit(struct token_cache *cache)
{
    struct token_cache **at = &shard_current->token_caches;
    while (*at != cache)
        at = &(*at)->next;
    *at = cache->next;
    skein_scope_cancel(&cache->scope);
    skein_scope_join(&cache->scope);
    remove_all(cache, -SKEIN_ECLOSED);
    skein_assert(cache->holder_count == 0);
    hash_table_deinit(&cache->entries);
}

struct token_cache *
token_cache_here(void)
{
    struct token_cache *cache = shard_current ? shard_current->token_caches : NULL;
    return cache && !cache->next ? cache : NULL;
}
