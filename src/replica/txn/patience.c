/* SPDX-License-Identifier: Apache-2.0 */
/* How long a coordinator asks its participants to wait, and how long work moves its deadline. */
#include "base/amount.h"
#include "base/mutation.h"
#include "base/units.h"
#include "replica/slow_line.h"
#include "replica/txn/parts.h"
#include "skein/shard.h"

#define BYTES_PER_MS 4096u /* a round gets 1 ms more per this many bytes of commands */
#define DOUBLINGS_MAX 6u

/* Returns the extra time that sending the transaction's commands may take on a slow network link,
 * but at most the time left until the deadline. It is 0 on a LAN. */
static uint32_t
transit_ms(const struct txn *txn)
{
    struct txn_coordinator *coordinator = txn->coordinator;
    if (txn->command_bytes <= SLOW_LINE_FREE_BYTES || !coordinator->timeouts ||
        mutation_on(MUTATION_SLOW_LINE_UNALLOWED))
        return 0;
    uint64_t ms = slow_line_ms(coordinator->timeouts(coordinator), txn->command_bytes);
    return (uint32_t)amount_min(ms, amount_less(txn->deadline_ns, skein_now_ns()) / MS_NS);
}

uint32_t
txn_commands_ms(const struct txn *txn)
{
    return (uint32_t)(txn->command_bytes / BYTES_PER_MS);
}

uint32_t
txn_first_round_ms(const struct txn *txn)
{
    return txn_timeout_ms(txn->coordinator, TIMEOUT_ROUND);
}

uint32_t
txn_trusted_ms(const struct txn *txn)
{
    return txn_first_round_ms(txn) + txn_commands_ms(txn) + transit_ms(txn);
}

/* Returns how long the work between two requests may take. The time doubles whenever recovery has
 * ended an attempt, but only until it reaches the transaction's deadline. Attempts can fail in
 * quick succession, and the keys would otherwise stay locked for minutes if this node then crashed.
 */
static uint32_t
work_ms(const struct txn *txn, uint32_t round_ms)
{
    uint32_t ms = txn->patience_ms ? txn->patience_ms / 2 + 1 : round_ms;
    ms += txn_commands_ms(txn);
    for (uint32_t i = 0; i < txn->loss_count && i < DOUBLINGS_MAX; i++) {
        ms *= 2;
        if (skein_deadline_in(ms * MS_NS) >= txn->deadline_ns)
            break;
    }
    return ms + transit_ms(txn);
}

/* A participant sees a renewal only once it is committed, so slow commits need more patience. */
uint32_t
txn_asked_patience_ms(const struct txn *txn)
{
    uint32_t round_ms =
        (uint32_t)amount_max(txn_first_round_ms(txn), txn->coordinator->commit_ns / MS_NS);
    bool is_renewed = txn->renews_locks && !txn->has_lost_locks;
    return is_renewed ? 2 * round_ms + transit_ms(txn) : 2 * work_ms(txn, round_ms);
}

void
txn_allow(struct txn *txn, uint64_t took_ns)
{
    uint64_t patience_ms = 4 * (took_ns / MS_NS);
    if (took_ns < txn_first_round_ms(txn) * MS_NS / 2 || txn->deadline_ns >= SKEIN_NEVER - took_ns)
        return;
    txn->deadline_ns += took_ns;
    if (patience_ms > txn->patience_ms && patience_ms <= UINT32_MAX >> DOUBLINGS_MAX)
        txn->patience_ms = (uint32_t)patience_ms;
}

void
txn_extend(struct txn *txn, uint64_t ns)
{
    uint64_t deadline_ns = skein_deadline_in(ns), patience_ms = ns / MS_NS;
    if (deadline_ns > txn->deadline_ns)
        txn->deadline_ns = deadline_ns;
    if (patience_ms / 2 > txn_first_round_ms(txn) && patience_ms > txn->patience_ms &&
        patience_ms <= UINT32_MAX >> DOUBLINGS_MAX)
        txn->patience_ms = (uint32_t)patience_ms;
}
