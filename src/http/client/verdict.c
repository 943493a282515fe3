/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides whether a request counts against its server's circuit breaker. A timeout may mean a
 * frozen server or just a slow route. A client with `is_patient` blames the server only if two
 * things hold: this server has answered nothing since the request was sent, and another server has
 * answered the same route meanwhile.
 */
#include "http/client/client.h"
#include "net/pool/pool_internal.h"
#include "skein/timer.h"

/* The FNV-1a hash of the method and the path. Path segments that contain a digit are left out as
 * probable ids, so /users/1 and /users/2 count as one route. */
static uint64_t
route_hash_of(const struct skein_http_exchange *x)
{
    const uint64_t prime = UINT64_C(0x100000001b3);
    uint64_t hash = UINT64_C(0xcbf29ce484222325);
    for (const char *at = x->method; *at; at++)
        hash = (hash ^ (uint8_t)*at) * prime;
    for (const char *segment = x->target; *segment && *segment != '?';) {
        size_t bytes = 1 + strcspn(segment + 1, "/?");
        size_t hashed_bytes = strcspn(segment, "0123456789") < bytes ? 1 : bytes;
        for (size_t i = 0; i < hashed_bytes; i++)
            hash = (hash ^ (uint8_t)segment[i]) * prime;
        segment += bytes;
    }
    return hash;
}

void
http_verdict_answered(struct skein_http_exchange *x)
{
    struct http_origin *origin = x->call->origin;
    skein_pool_answered(origin->pool, &x->call->pooled);
    pool_set_failing(origin->pool, &x->call->pooled, x->status >= 500 || x->status == 429);
    if (!origin->client->is_patient || origin->target_count < 2)
        return;
    uint64_t hash = route_hash_of(x);
    origin->answers[hash % HTTP_ANSWER_COUNT] = (struct http_answer){hash, skein_coarse_now_ns()};
}

bool
http_verdict_excuses(const struct skein_http_exchange *x)
{
    const struct http_call *call = x->call;
    if (!call->origin->client->is_patient || x->status != 0 || !x->in.timed_out)
        return false;
    uint64_t hash = route_hash_of(x);
    const struct http_answer *answer = &call->origin->answers[hash % HTTP_ANSWER_COUNT];
    bool is_served_elsewhere = answer->route_hash == hash && answer->answered_ns > call->begun_ns;
    return !is_served_elsewhere || pool_answered_ns(&call->pooled) > call->begun_ns;
}
