/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_POOL_BREAKER_H
#define NET_POOL_BREAKER_H

#include "skein/breaker.h"

/* breaker_close - close a circuit breaker at once, without waiting for a successful probe. The
 * breaker then ignores the outcomes of calls that were already in flight. */
void breaker_close(struct skein_breaker *breaker, uint64_t now_ns);

/* breaker_refuses - whether skein_breaker_allow would refuse a call at @now_ns. */
bool breaker_refuses(const struct skein_breaker *breaker, uint64_t now_ns);

#endif
