/* SPDX-License-Identifier: Apache-2.0 */
#include "http/client/resend.h"

#include "core/backoff.h"

/* A server that takes few requests on each connection may displace the same one many times. */
#define DISPLACED_COUNT_MAX 1000
/* A server that refuses without serving others gets pauses, up to a second and a half in all. */
#define REFUSED_COUNT_MAX 8
#define PAUSE_NS (SECOND_NS / 160)

bool
http_resend_take(struct http_resend *resend, const struct skein_http_exchange *x,
                 uint64_t *out_delay_ns)
{
    *out_delay_ns = 0;
    if (x->loss == HTTP_LOSS_DISPLACED)
        return resend->displaced_count++ < DISPLACED_COUNT_MAX;
    if (resend->refused_count == REFUSED_COUNT_MAX)
        return false;
    if (resend->refused_count > 0)
        *out_delay_ns =
            skein_random() % backoff_doubled(PAUSE_NS, resend->refused_count, SKEIN_NEVER);
    resend->refused_count++;
    return true;
}
