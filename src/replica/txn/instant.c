/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/txn/instant.h"

#include "skein/error.h"

#define MS_NS UINT64_C(1000000)
#define CAPTURE_MS 400u
#define DOUBLINGS_MAX 4u

static uint32_t
capture_ms(const struct txn_instant *instant)
{
    return CAPTURE_MS << (instant->attempt < DOUBLINGS_MAX ? instant->attempt : DOUBLINGS_MAX);
}

static int
hold(struct txn *txn, void *arg)
{
    const struct txn_instant *instant = arg;
    for (const struct txn_target *at = instant->targets; at < instant->targets + instant->count;
         at++)
        txn_want(txn_part(txn, at->partition, at->generation), TXN_ALL, false);
    int rc = txn_lock(txn);
    if (rc < 0)
        return rc == -SKEIN_EMOVED ? -SKEIN_ESTALE : rc;
    rc = instant->capture(instant->arg, capture_ms(instant) * MS_NS);
    /* Recovery may have taken a lock away meanwhile, and let writes in before the capture. */
    if (rc == 0)
        rc = txn_release(txn);
    return rc == -SKEIN_EAGAIN || rc == -SKEIN_EMOVED ? -SKEIN_ESTALE : rc;
}

int
txn_hold_instant(struct txn_coordinator *coordinator, const struct txn_instant *instant,
                 uint64_t deadline_ns)
{
    struct txn_instant copy = *instant;
    struct txn txn = {.coordinator = coordinator,
                      .deadline_ns = deadline_ns,
                      .patience_ms = 3 * capture_ms(instant)};
    return txn_run(&txn, hold, &copy);
}
