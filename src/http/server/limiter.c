/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The rate limit, by the generic cell rate algorithm: a bucket is the time at which its client will
 * have paid off its requests. All shards share the buckets, so a client gains nothing by spreading
 * its connections over them. A bucket that is paid off equals a new one, and is free for another
 * client.
 */
#include <pthread.h>
#include <stdatomic.h>

#include "base/mem.h"
#include "base/options.h"
#include "base/usage.h"
#include "core/why.h"
#include "http/exchange.h"
#include "skein/http_middleware.h"

/* A client's hash chooses a set, and its bucket may be any in that set. This is a cache of fixed
 * size instead of a hash table, so that a flood of new clients takes no memory. */
#define SET_COUNT 4096
#define SET_BUCKET_COUNT 16

struct bucket {
    uint64_t client; /* a secret hash of its key or address */
    uint64_t paid_ns;
};

struct bucket_set {
    pthread_mutex_t lock;
    struct bucket buckets[SET_BUCKET_COUNT];
};

struct skein_http_limiter {
    uint64_t magic; /* base/usage.h */
    uint64_t interval_ns, burst_ns;
    char *key_header;
    _Atomic uint64_t seed; /* drawn by the first request, because entropy needs a shard */
    struct bucket_set *sets;
};

int
skein_http_limiter_open_why(struct skein_http_limiter **out_limiter,
                            const struct skein_http_limiter_options *options,
                            char out_why[SKEIN_WHY_BYTES_MAX])
{
    OPTIONS_CHECK(http_limiter_options, options, out_why);
    double burst = options->burst_count ? options->burst_count : 1;
    if (!(options->per_second >= 0.0001 && options->per_second <= 1e9))
        return why_fail(out_why, -SKEIN_EINVALID, "set per_second to a rate from 0.0001 to 1e9");
    if (burst / options->per_second > 1e9)
        return why_fail(out_why, -SKEIN_EINVALID,
                        "burst_count must be at most 1e9 times per_second");
    struct skein_http_limiter *limiter = mem_zalloc(sizeof(*limiter));
    OBJECT_OPEN(limiter);
    limiter->sets = mem_zalloc(SET_COUNT * sizeof(*limiter->sets));
    for (size_t i = 0; i < SET_COUNT; i++)
        pthread_mutex_init(&limiter->sets[i].lock, NULL);
    limiter->interval_ns = (uint64_t)(1e9 / options->per_second);
    limiter->burst_ns = limiter->interval_ns * (uint64_t)burst;
    limiter->key_header = options->key_header ? mem_strdup(options->key_header) : NULL;
    *out_limiter = limiter;
    return 0;
}

void
skein_http_limiter_close(struct skein_http_limiter *limiter)
{
    OBJECT_CHECK_OR_NULL(limiter);
    if (!limiter)
        return;
    mem_free(limiter->key_header);
    for (size_t i = 0; i < SET_COUNT; i++)
        pthread_mutex_destroy(&limiter->sets[i].lock);
    mem_free(limiter->sets);
    OBJECT_CLOSE(limiter);
    mem_free(limiter);
}

static uint64_t
hash_of(struct skein_http_limiter *limiter, bool is_address, const void *key, size_t bytes)
{
    uint64_t hash = atomic_load_explicit(&limiter->seed, memory_order_relaxed);
    if (hash == 0) {
        (void)atomic_compare_exchange_strong(&limiter->seed, &hash, skein_random() | 1);
        hash = atomic_load(&limiter->seed);
    }
    hash = is_address ? ~hash : hash; /* a header must not be able to name an address */
    for (size_t i = 0; i < bytes; i++) {
        hash = (hash ^ ((const uint8_t *)key)[i]) * UINT64_C(0x9e3779b97f4a7c15);
        hash ^= hash >> 29;
    }
    return hash;
}

static uint64_t
client_of(struct skein_http_limiter *limiter, struct skein_http_exchange *x)
{
    static const uint8_t v4_mapped[12] = {[10] = 0xff, [11] = 0xff};
    const char *key = limiter->key_header ? skein_http_header(x, limiter->key_header) : NULL;
    struct skein_endpoint peer;
    if (key)
        return hash_of(limiter, false, key, strlen(key));
    if (skein_http_peer(x, &peer) < 0 || peer.is_unix)
        return 0;
    return hash_of(limiter, true, peer.addr.ip, memcmp(peer.addr.ip, v4_mapped, 12) == 0 ? 16 : 8);
}

/* In a full set, a new client replaces the one that owes least. It never inherits a debt. */
static struct bucket *
bucket_of(struct bucket_set *set, uint64_t client)
{
    struct bucket *least = set->buckets;
    for (struct bucket *at = set->buckets; at < set->buckets + SET_BUCKET_COUNT; at++) {
        if (at->client == client)
            return at;
        if (at->paid_ns < least->paid_ns)
            least = at;
    }
    *least = (struct bucket){.client = client};
    return least;
}

/* Returns the client's debt with this request, which is charged only if the burst allows it. */
static uint64_t
charge(struct skein_http_limiter *limiter, uint64_t client, uint64_t now_ns)
{
    struct bucket_set *set = &limiter->sets[(client >> 32) % SET_COUNT];
    pthread_mutex_lock(&set->lock);
    struct bucket *bucket = bucket_of(set, client);
    uint64_t owed_ns = bucket->paid_ns > now_ns ? bucket->paid_ns - now_ns : 0;
    uint64_t debt_ns = owed_ns + limiter->interval_ns;
    if (debt_ns <= limiter->burst_ns)
        bucket->paid_ns = now_ns + debt_ns;
    pthread_mutex_unlock(&set->lock);
    return debt_ns;
}

int
skein_http_rate_limit(struct skein_http_exchange *x, void *limiter)
{
    OBJECT_CHECK(x);
    struct skein_http_limiter *limit = limiter;
    OBJECT_CHECK(limit);
    uint64_t debt_ns = charge(limit, client_of(limit, x), skein_now_ns());
    if (debt_ns <= limit->burst_ns)
        return skein_http_next(x);
    char seconds[HTTP_NUMBER_BYTES_MAX + 1];
    uint64_t wait_s = (debt_ns - limit->burst_ns + SECOND_NS - 1) / SECOND_NS;
    seconds[http_format_number(seconds, wait_s)] = '\0';
    skein_http_set_header(x, "Retry-After", seconds);
    return skein_http_reply_error(x, 429);
}
