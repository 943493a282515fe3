/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/txn/txn_snapshot.h"

#include "base/audit_act.h"
#include "base/mem.h"
#include "base/mutation.h"
#include "base/sometimes.h"
#include "base/units.h"
#include "peer/timeouts.h"
#include "skein/error.h"

#define DOUBLINGS_MAX 4u
/* Limits how often the locks' timeout doubles, because if this node crashes, all writes wait for
 * that timeout. The time allowed for the capture keeps doubling, and those later attempts renew
 * their locks instead. */
#define LOCK_DOUBLINGS_MAX 2u

static uint32_t
capture_ms(struct txn_coordinator *coordinator, uint32_t attempt, uint32_t doublings_max)
{
    return txn_timeout_ms(coordinator, TIMEOUT_BARRIER)
           << (attempt < doublings_max ? attempt : doublings_max);
}

struct hold {
    const struct txn_snapshot *snapshot;
    /* For each target, whether its edition lacks transactions, in which case it is not locked. */
    bool *is_older;
    uint32_t older_count;
};

static struct txn_part *
part_of(struct txn *txn, const struct txn_target *target)
{
    return txn_part(txn, target->partition, target->generation);
}

static void
note_older(struct txn *txn, struct hold *hold)
{
    for (uint32_t i = 0; i < hold->snapshot->count; i++) {
        if (hold->is_older[i] || !txn_part_is_older(part_of(txn, &hold->snapshot->targets[i])))
            continue;
        hold->is_older[i] = true;
        hold->older_count++;
    }
}

/* A crash after the LOCK leaves records that are not prepared. Each partition aborts its own after
 * patience_ms, and writes resume. */
static int
lock_and_capture(struct txn *txn, void *arg)
{
    struct hold *hold = arg;
    const struct txn_snapshot *snapshot = hold->snapshot;
    for (uint32_t i = 0; i < snapshot->count; i++)
        if (!hold->is_older[i])
            txn_want(part_of(txn, &snapshot->targets[i]), TXN_ALL, false);
    int rc = txn_lock(txn);
    if (rc == -SKEIN_EFORMAT)
        note_older(txn, hold);
    if (rc < 0)
        return rc == -SKEIN_EMOVED ? -SKEIN_ESTALE : rc;
    buggify_pause("txn.backup_before_capture");
    rc = snapshot->capture(snapshot->arg,
                           capture_ms(txn->coordinator, snapshot->attempt, DOUBLINGS_MAX) * MS_NS);
    /* Check that the locks were still held. Recovery may have released a lock meanwhile, and let
     * writes in before the capture. */
    if (rc == 0 && txn_release(txn) < 0 && !mutation_on(MUTATION_BACKUP_WITHOUT_LOCKS)) {
        sometimes("txn.backup_lost_locks");
        return -SKEIN_ESTALE;
    }
    audit_act_if(rc == 0, AUDIT_ACT_RELEASED, NULL, txn, 0);
    return rc == -SKEIN_EAGAIN || rc == -SKEIN_EMOVED ? -SKEIN_ESTALE : rc;
}

/* Confirms that the partition still lacks transactions, by checking that it refuses a LOCK.
 * Editions only rise, so it then had no transactions during the capture either. */
static int
confirm_older(struct txn *txn, void *target)
{
    txn_want(part_of(txn, target), TXN_ALL, false);
    int rc = txn_lock(txn);
    if (rc == -SKEIN_EFORMAT)
        return 0;
    return rc == 0 || rc == -SKEIN_EMOVED ? -SKEIN_ESTALE : rc;
}

int
txn_hold_snapshot(struct txn_coordinator *coordinator, const struct txn_snapshot *snapshot,
                  uint64_t deadline_ns)
{
    struct hold hold = {snapshot, mem_zalloc(snapshot->count * sizeof *hold.is_older)};
    bool renews = snapshot->attempt > LOCK_DOUBLINGS_MAX;
    /* Set `has_lost_locks` together with renewals, so that participants still wait for the full
     * `patience_ms`. Renewals alone would shorten their timeout (txn_asked_patience_ms). */
    const struct txn fresh = {
        .coordinator = coordinator,
        .deadline_ns = deadline_ns,
        .patience_ms = 3 * capture_ms(coordinator, snapshot->attempt, LOCK_DOUBLINGS_MAX),
        .renews_locks = renews,
        .has_lost_locks = renews};
    struct txn txn;
    uint32_t older_count;
    int rc;
    do {
        older_count = hold.older_count;
        txn = fresh;
        rc = txn_run(&txn, lock_and_capture, &hold);
    } while (rc == -SKEIN_EFORMAT && hold.older_count > older_count);
    for (uint32_t i = 0; rc == 0 && i < snapshot->count; i++) {
        struct txn_target target = snapshot->targets[i];
        txn = fresh;
        if (hold.is_older[i])
            rc = txn_run(&txn, confirm_older, &target);
    }
    mem_free(hold.is_older);
    return rc;
}
