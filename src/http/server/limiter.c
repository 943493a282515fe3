/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The rate limit, by the generic cell rate algorithm: a bucket is the time at which its client will
 * have paid off its requests. That is a single word, so all shards can share it without a lock, and
 * a client gains nothing by spreading its connections over them.
 */
#include <stdatomic.h>

#include "base/mem.h"
#include "base/usage.h"
#include "core/why.h"
#include "http/exchange.h"
#include "skein/http_middleware.h"

#define BUCKET_BITS 16

struct skein_http_limiter {
    uint64_t magic; /* base/usage.h */
    uint64_t interval_ns, burst_ns;
    char *key_header;
    _Atomic uint64_t seed;     /* drawn by the first request, because entropy needs a shard */
    _Atomic uint64_t *paid_ns; /* 1 << BUCKET_BITS */
};

int
skein_http_limiter_open(struct skein_http_limiter **out_limiter,
                        const struct skein_http_limiter_options *options)
{
    double burst = options->burst_count ? options->burst_count : 1;
    if (!(options->per_second >= 0.0001 && options->per_second <= 1e9))
        return why_fail(-SKEIN_EINVALID, "set per_second to a rate from 0.0001 to 1e9");
    if (burst / options->per_second > 1e9)
        return why_fail(-SKEIN_EINVALID, "burst_count must be at most 1e9 times per_second");
    struct skein_http_limiter *limiter = mem_zalloc(sizeof(*limiter));
    OBJECT_OPEN(limiter);
    limiter->paid_ns = mem_zalloc(sizeof(*limiter->paid_ns) << BUCKET_BITS);
    limiter->interval_ns = (uint64_t)(1e9 / options->per_second);
    limiter->burst_ns = limiter->interval_ns * (uint64_t)burst;
    limiter->key_header = options->key_header ? mem_strdup(options->key_header) : NULL;
    *out_limiter = limiter;
    return 0;
}

int
skein_http_limiter_open_why(struct skein_http_limiter **out_limiter,
                            const struct skein_http_limiter_options *options,
                            char out_why[SKEIN_WHY_BYTES])
{
    return WHY_EXPLAIN(out_why, skein_http_limiter_open(out_limiter, options),
                       "cannot open the limiter");
}

void
skein_http_limiter_close(struct skein_http_limiter *limiter)
{
    OBJECT_CHECK_OR_NULL(limiter);
    if (!limiter)
        return;
    mem_free(limiter->key_header);
    mem_free((void *)limiter->paid_ns);
    OBJECT_CLOSE(limiter);
    mem_free(limiter);
}

static size_t
bucket_of(struct skein_http_limiter *limiter, const void *key, size_t bytes)
{
    uint64_t hash = atomic_load_explicit(&limiter->seed, memory_order_relaxed);
    if (hash == 0) {
        (void)atomic_compare_exchange_strong(&limiter->seed, &hash, skein_random() | 1);
        hash = atomic_load(&limiter->seed);
    }
    for (size_t i = 0; i < bytes; i++) {
        hash = (hash ^ ((const uint8_t *)key)[i]) * UINT64_C(0x9e3779b97f4a7c15);
        hash ^= hash >> 29;
    }
    return (size_t)(hash >> (64 - BUCKET_BITS));
}

static size_t
bucket_of_client(struct skein_http_limiter *limiter, struct skein_http_exchange *x)
{
    static const uint8_t v4_mapped[12] = {[10] = 0xff, [11] = 0xff};
    const char *key = limiter->key_header ? skein_http_header(x, limiter->key_header) : NULL;
    struct skein_endpoint peer;
    if (key)
        return bucket_of(limiter, key, strlen(key));
    if (skein_http_peer(x, &peer) < 0 || peer.is_unix)
        return 0;
    return bucket_of(limiter, peer.addr.ip, memcmp(peer.addr.ip, v4_mapped, 12) == 0 ? 16 : 8);
}

int
skein_http_rate_limit(struct skein_http_exchange *x, void *limiter)
{
    OBJECT_CHECK(x);
    struct skein_http_limiter *limit = limiter;
    OBJECT_CHECK(limit);
    _Atomic uint64_t *bucket = &limit->paid_ns[bucket_of_client(limit, x)];
    uint64_t now_ns = skein_now_ns(), paid_ns = atomic_load(bucket), debt_ns;
    while ((debt_ns = (paid_ns > now_ns ? paid_ns - now_ns : 0) + limit->interval_ns) <=
           limit->burst_ns)
        if (atomic_compare_exchange_weak(bucket, &paid_ns, now_ns + debt_ns))
            return skein_http_next(x);
    char seconds[HTTP_NUMBER_BYTES_MAX + 1];
    uint64_t wait_s = (debt_ns - limit->burst_ns + SECOND_NS - 1) / SECOND_NS;
    seconds[http_format_number(seconds, wait_s)] = '\0';
    skein_http_set_header(x, "Retry-After", seconds);
    return skein_http_reply_error(x, 429);
}
