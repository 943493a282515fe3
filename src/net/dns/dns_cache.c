/* SPDX-License-Identifier: Apache-2.0 */
#include <string.h>

#include "base/mem.h"
#include "base/units.h"
#include "core/fiber/fiber.h"
#include "net/dns/dns_internal.h"
#include "skein/group.h"

#define ALIASES_MAX 8

/* Addresses and aliases stay after they expire, until an answer replaces them or the cache is full.
 * Only dns_cache_last returns them then. */
struct dns_cached {
    struct skein_list link, name_link;
    uint64_t hash;
    struct skein_dns *dns;
    enum dns_type type;
    char *name;
    struct skein_fiber *background; /* the resolver's own fiber that is asking, or NULL */
    bool pending;                   /* somebody asks; the others wait */
    struct skein_waitq answered;
    uint32_t waiting_count;
    int failure;      /* of the last query; 0: none, or one that concerned its asker alone */
    bool is_answered; /* the last query has succeeded */
    bool is_failing;  /* the servers have failed or been silent since their last answer */
    uint64_t expires_ns;
    uint32_t record_count; /* 0, no alias: there are none */
    char *alias;
    struct dns_record *records;
};

static void
drop(struct skein_dns *dns, struct dns_cached *cached)
{
    skein_assert(cached->waiting_count == 0);
    list_remove(&cached->link);
    hash_table_remove(&dns->by_name, cached);
    mem_free(cached->name);
    mem_free(cached->alias);
    mem_free(cached->records);
    mem_free(cached);
}

static void
end_background(struct skein_dns *dns)
{
    dns->is_closing = true;
    list_for_each (link, &dns->cached) {
        struct dns_cached *cached = LIST_ENTRY(link, struct dns_cached, link);
        if (cached->background)
            fiber_recall(cached->background);
    }
    skein_shield(true);
    while (dns->background_count > 0)
        (void)!skein_wait(&dns->background_ended, SKEIN_NEVER);
    skein_shield(false);
}

void
dns_cache_init(struct skein_dns *dns)
{
    list_init(&dns->cached);
    dns->by_name = HASH_TABLE_OF(struct dns_cached, name_link, hash, 0);
}

void
dns_cache_deinit(struct skein_dns *dns)
{
    if (dns->background_count > 0)
        end_background(dns);
    while (!list_is_empty(&dns->cached)) {
        struct dns_cached *cached = LIST_ENTRY(dns->cached.next, struct dns_cached, link);
        skein_assert(!cached->pending);
        drop(dns, cached);
    }
    hash_table_deinit(&dns->by_name);
}

void
dns_cache_forget(struct skein_dns *dns)
{
    list_for_each_safe (link, &dns->cached) {
        struct dns_cached *cached = LIST_ENTRY(link, struct dns_cached, link);
        if (!cached->pending && cached->waiting_count == 0)
            drop(dns, cached);
    }
}

static struct dns_cached *
find(struct skein_dns *dns, const char *name, enum dns_type type)
{
    uint64_t hash = hash_bytes(0, name, strlen(name));
    struct dns_cached *cached = NULL;
    while ((cached = hash_table_find(&dns->by_name, hash, cached)))
        if (cached->type == type && strcmp(cached->name, name) == 0)
            break;
    return cached;
}

/* Make room by dropping what has not been used for longest; those who wait are not dropped. */
static void
make_room(struct skein_dns *dns)
{
    list_for_each_safe (link, &dns->cached) {
        struct dns_cached *cached = LIST_ENTRY(link, struct dns_cached, link);
        if (dns->by_name.count < dns->options.cache_count_max)
            return;
        if (cached->pending || cached->waiting_count > 0)
            continue;
        drop(dns, cached);
        dns->stats.evicted_count++;
    }
}

static struct dns_cached *
begin(struct skein_dns *dns, const char *name, enum dns_type type)
{
    make_room(dns);
    struct dns_cached *cached = mem_zalloc(sizeof(*cached));
    cached->dns = dns;
    cached->type = type;
    cached->name = mem_strdup(name);
    cached->pending = true;
    skein_waitq_init(&cached->answered);
    list_push_back(&dns->cached, &cached->link);
    cached->hash = hash_bytes(0, name, strlen(name));
    hash_table_add(&dns->by_name, cached);
    return cached;
}

static void
keep(struct skein_dns *dns, struct dns_cached *cached, struct dns_answer *answer)
{
    bool negative = answer->count == 0 && answer->alias[0] == '\0';
    uint64_t max_ns = negative ? dns->options.negative_ns_max : dns->options.ttl_ns_max;
    uint64_t ttl_ns = answer->ttl_s * SECOND_NS;
    mem_free(cached->records);
    mem_free(cached->alias);
    cached->expires_ns = skein_deadline_in(ttl_ns < max_ns ? ttl_ns : max_ns);
    if (ttl_ns > max_ns)
        answer->ttl_s = (uint32_t)(max_ns / SECOND_NS);
    cached->record_count = answer->count;
    cached->records = mem_alloc(answer->count * sizeof(answer->records[0]));
    memcpy(cached->records, answer->records, answer->count * sizeof(answer->records[0]));
    cached->alias = answer->alias[0] ? mem_strdup(answer->alias) : NULL;
}

static void
drop_if_useless(struct skein_dns *dns, struct dns_cached *cached)
{
    bool is_address = cached->type == DNS_A || cached->type == DNS_AAAA;
    if (cached->pending || cached->waiting_count > 0 || cached->expires_ns > skein_now_ns())
        return;
    if (!is_address || (cached->record_count == 0 && !cached->alias))
        drop(dns, cached);
}

static void
recall(const struct dns_cached *cached, struct dns_answer *out_answer, uint64_t now_ns)
{
    uint64_t left_ns = cached->expires_ns > now_ns ? cached->expires_ns - now_ns : 0;
    out_answer->ttl_s = (uint32_t)(left_ns / SECOND_NS);
    out_answer->count = cached->record_count;
    memcpy(out_answer->records, cached->records, cached->record_count * sizeof(cached->records[0]));
    out_answer->alias[0] = '\0';
    if (cached->alias)
        memcpy(out_answer->alias, cached->alias, strlen(cached->alias) + 1);
}

/* Was it this asker who gave up, and not the servers? */
static bool
is_own(int rc, uint64_t deadline_ns)
{
    return rc == -SKEIN_ECANCELED ||
           (rc == -SKEIN_ETIMEDOUT && skein_now_ns() >= skein_deadline_nearest(deadline_ns));
}

/* Ends a query, which frees its slot, and gives its result to the fibers that wait. If the asker
 * has given up, one of them takes over. If the servers have failed, they have failed for all, or
 * else each fiber would go through all rounds in turn. */
static void
settle(struct dns_cached *cached, int rc, bool has_given_up, struct dns_answer *answer)
{
    struct skein_dns *dns = cached->dns;
    dns->pending_count--;
    skein_semaphore_release(&dns->slots, 1);
    cached->pending = false;
    cached->failure = has_given_up ? 0 : rc;
    cached->is_answered = rc == 0;
    if (rc == 0 || !has_given_up)
        cached->is_failing = rc < 0;
    if (rc == 0)
        keep(dns, cached, answer);
    skein_wake_all(&cached->answered);
    drop_if_useless(dns, cached);
}

static void
ask_in_background(void *arg)
{
    struct dns_cached *cached = arg;
    struct skein_dns *dns = cached->dns;
    struct dns_answer *answer = mem_alloc(dns_answer_bytes(cached->type));
    uint64_t deadline_ns = skein_deadline_in(dns->config.timeout_ns);
    int rc = -SKEIN_ECANCELED;
    cached->background = skein_fiber_self();
    if (!dns->is_closing)
        rc = dns_ask(dns, cached->name, cached->type, answer, deadline_ns);
    cached->background = NULL;
    cached->is_failing |= rc == -SKEIN_ETIMEDOUT;
    settle(cached, rc, is_own(rc, deadline_ns), answer);
    mem_free(answer);
    dns->background_count--;
    skein_wake_all(&dns->background_ended);
}

/* Hands a query and its slot to a fiber of the resolver. Otherwise callers that are all more
 * impatient than the name server would never get an answer. Such queries leave half of the slots to
 * those that somebody waits for. They run in the shard's scope, so they never delay its end. */
static bool
go_on_in_background(struct dns_cached *cached)
{
    struct skein_dns *dns = cached->dns;
    struct skein_scope *scope = skein_shard_scope();
    if (dns->background_count >= dns->options.query_count_max / 2 || scope->cancelled ||
        skein_spawn_in(fiber_home_group(NULL), scope, "dns-background", ask_in_background, cached,
                       SKEIN_STACK_SMALL) < 0)
        return false;
    dns->background_count++;
    return true;
}

/* Asks for all fibers that want the same answer. This takes over the caller's slot. */
static int
ask_for_all(struct skein_dns *dns, struct dns_cached *cached, struct dns_answer *out_answer,
            uint64_t deadline_ns)
{
    dns->pending_count++;
    int rc = dns_ask(dns, cached->name, cached->type, out_answer, deadline_ns);
    bool has_given_up = is_own(rc, deadline_ns);
    if (!has_given_up || !go_on_in_background(cached))
        settle(cached, rc, has_given_up, out_answer);
    return rc;
}

static int
wait_for(struct skein_dns *dns, struct dns_cached *cached, uint64_t deadline_ns)
{
    cached->waiting_count++;
    int rc = skein_wait(&cached->answered, deadline_ns);
    cached->waiting_count--;
    if (rc < 0)
        drop_if_useless(dns, cached);
    return rc;
}

/* One question, without following aliases. */
static int
resolve_one(struct skein_dns *dns, const char *name, enum dns_type type,
            struct dns_answer *out_answer, uint64_t deadline_ns)
{
    bool waited = false;
    for (;;) {
        struct dns_cached *cached = find(dns, name, type);
        uint64_t now_ns = skein_now_ns();
        if (cached && cached->pending) {
            int rc = wait_for(dns, cached, deadline_ns);
            if (rc < 0)
                return rc;
            waited = true;
            continue;
        }
        /* What came while this fiber waited is its answer, also when it must not be kept. */
        if (cached && waited && cached->failure < 0) {
            int rc = cached->failure;
            drop_if_useless(dns, cached);
            return rc;
        }
        if (cached && (cached->expires_ns > now_ns || (waited && cached->is_answered))) {
            recall(cached, out_answer, now_ns);
            list_remove(&cached->link);
            list_push_back(&dns->cached, &cached->link);
            dns->stats.hit_count++;
            drop_if_useless(dns, cached);
            return 0;
        }
        bool is_queued = !skein_semaphore_try_acquire(&dns->slots, 1);
        if (is_queued) {
            int rc = skein_semaphore_acquire(&dns->slots, 1, deadline_ns);
            if (rc < 0)
                return rc == -SKEIN_ETIMEDOUT ? -SKEIN_EBUSY : rc;
            /* Another fiber may have asked the same question meanwhile. */
            cached = find(dns, name, type);
            if (cached && (cached->pending || cached->expires_ns > skein_now_ns())) {
                skein_semaphore_release(&dns->slots, 1);
                continue;
            }
        }
        if (!cached)
            cached = begin(dns, name, type);
        cached->pending = true;
        list_remove(&cached->link);
        list_push_back(&dns->cached, &cached->link);
        int rc = ask_for_all(dns, cached, out_answer, deadline_ns);
        /* The servers are not to blame if the time was spent in the queue. */
        return is_queued && rc == -SKEIN_ETIMEDOUT && is_own(rc, deadline_ns) ? -SKEIN_EBUSY : rc;
    }
}

int
dns_resolve(struct skein_dns *dns, const char *name, enum dns_type type,
            struct dns_answer *out_answer, uint64_t deadline_ns)
{
    char at[SKEIN_DNS_NAME_BYTES];
    uint32_t ttl_s = UINT32_MAX;
    memcpy(at, name, strlen(name) + 1);
    for (int i = 0; i <= ALIASES_MAX; i++) {
        int rc = resolve_one(dns, at, type, out_answer, deadline_ns);
        if (rc < 0)
            return rc;
        ttl_s = out_answer->ttl_s < ttl_s ? out_answer->ttl_s : ttl_s;
        if (out_answer->alias[0] == '\0') {
            out_answer->ttl_s = ttl_s;
            return out_answer->count > 0 ? 0 : -SKEIN_ENOTFOUND;
        }
        memcpy(at, out_answer->alias, sizeof(at));
    }
    return -SKEIN_EPROTO;
}

bool
dns_cache_last(struct skein_dns *dns, const char *name, enum dns_type type,
               struct skein_dns_addresses *out_addresses, bool *out_is_failing)
{
    const struct dns_cached *cached = find(dns, name, type);
    for (int i = 0; cached && cached->alias && i < ALIASES_MAX; i++) {
        *out_is_failing |= cached->is_failing;
        cached = find(dns, cached->alias, type);
    }
    if (!cached || cached->alias)
        return false;
    *out_is_failing |= cached->is_failing;
    for (uint32_t i = 0; i < cached->record_count && out_addresses->count < SKEIN_DNS_ADDRESSES_MAX;
         i++) {
        struct skein_addr *addr = &out_addresses->list[out_addresses->count++];
        *addr = (struct skein_addr){.port = 0};
        memcpy(addr->ip, cached->records[i].ip, sizeof(addr->ip));
    }
    return cached->record_count > 0;
}
