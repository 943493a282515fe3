/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/turn/turn_plan.h"

#include "kv/command/command.h"
#include "kv/command/edition.h"
#include "kv/machine/noop.h"
#include "kv/server/blocking/pop.h"

/* Batches with so many commands on average gain nothing from kv/server/turn/combine.h. */
#define LONG_BATCH_COMMANDS 16u
#define LONG_BULK_COMMANDS 128u /* nor does a bulk turn with so many */

uint32_t
kv_turn_traits_of(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    uint32_t traits = 0;
    if (command->script)
        traits |= KV_TRAIT_SCRIPT;
    if (command->publishes)
        traits |= KV_TRAIT_MESSAGE;
    if (kv_pop_role_of(command) == KV_POP_TAKES)
        traits |= KV_TRAIT_POP;
    if (kv_pop_may_vary(command))
        traits |= KV_TRAIT_VARYING;
    /* Only an option can make a brief command reply at length. */
    if (!command->brief || (argc > 3 && !kv_command_replies_briefly(command, argv, argc)))
        traits |= KV_TRAIT_NOT_BRIEF;
    if (command->kind != KV_READ || !(command->flags & KV_FLAG_FAST))
        traits |= KV_TRAIT_NOT_FAST_READ;
    if (traits & KV_TRAIT_NOT_BRIEF && traits & KV_TRAIT_NOT_FAST_READ)
        traits |= KV_TRAIT_COSTLY;
    if (command->kind != KV_WRITE || !kv_noop_is_known(command))
        traits |= KV_TRAIT_NEVER_NOOP;
    return traits;
}

static bool
has_any(const struct kv_turn_summary *turn, uint32_t traits)
{
    return (turn->traits & traits) != 0;
}

static bool
has_all(const struct kv_turn_summary *turn, uint32_t traits)
{
    return (turn->traits & traits) == traits;
}

static enum kv_turn_sharing
sharing_of(const struct kv_turn_summary *turn)
{
    if (turn->entry_count == 1)
        return KV_SHARING_ALONE;
    if (turn->edition < KV_EDITION_SHARED) /* its leaders know no marks */
        return KV_SHARING_UNIFORM;
    if (turn->kind == KV_TURN_BULK || has_any(turn, KV_TRAIT_MULTI | KV_TRAIT_LOCAL_BETWEEN))
        return KV_SHARING_MIXED;
    /* A wide turn that is hardly larger than a narrow one can rely on the same estimate. */
    if (has_any(turn, KV_TRAIT_WIDE) &&
        (has_any(turn, KV_TRAIT_LONG | KV_TRAIT_SCRIPT) || turn->edition < KV_EDITION_DIVIDED))
        return KV_SHARING_MIXED;
    return KV_SHARING_UNIFORM;
}

/* The turn must have only brief writes or only fast reads, and no marks, which would cover the
 * commands of other clients. Stamped reads are repeated without having been refused. */
static bool
may_combine(const struct kv_turn_summary *turn)
{
    return !has_all(turn, KV_TRAIT_NOT_BRIEF | KV_TRAIT_NOT_FAST_READ) &&
           !has_any(turn, KV_TRAIT_TRACKING | KV_TRAIT_LIMITS_GROWTH) &&
           (!has_any(turn, KV_TRAIT_REPEATED) || has_any(turn, KV_TRAIT_STAMPED));
}

/* A pop needs its own connection, to learn whether its client still waits. */
static bool
may_combine_mixed(const struct kv_turn_summary *turn)
{
    return !has_any(turn, KV_TRAIT_COSTLY | KV_TRAIT_POP | KV_TRAIT_TRACKING |
                              KV_TRAIT_LIMITS_GROWTH | KV_TRAIT_REPEATED);
}

static enum kv_turn_route
route_of(const struct kv_turn_summary *turn)
{
    if (turn->kind == KV_TURN_PLAIN)
        return KV_ROUTE_PLAIN;
    if (turn->kind == KV_TURN_PARALLEL) {
        bool is_short =
            turn->batch_count > 1 && turn->entry_count < turn->batch_count * LONG_BATCH_COMMANDS;
        return is_short && may_combine(turn) ? KV_ROUTE_COMBINED : KV_ROUTE_PARALLEL;
    }
    if (turn->kind != KV_TURN_BULK || turn->entry_count == 1)
        return KV_ROUTE_TRANSACTION;
    if (turn->entry_count >= LONG_BULK_COMMANDS || has_any(turn, KV_TRAIT_MESSAGE))
        return KV_ROUTE_BULK;
    if (may_combine(turn))
        return KV_ROUTE_BULK_COMBINED;
    return may_combine_mixed(turn) ? KV_ROUTE_BULK_MIXED : KV_ROUTE_BULK;
}

struct kv_turn_plan
kv_turn_plan_of(const struct kv_turn_summary *turn)
{
    skein_assert(turn->batch_count > 0 && turn->batch_count <= turn->entry_count);
    skein_assert(turn->batch_count == 1 || turn->kind == KV_TURN_PARALLEL);
    bool needs_log = kv_turn_is_transaction(turn->kind) ||
                     has_any(turn, KV_TRAIT_NEVER_NOOP | KV_TRAIT_REPEATED | KV_TRAIT_WATCHING |
                                       KV_TRAIT_TRACKING);
    return (struct kv_turn_plan){route_of(turn), sharing_of(turn), !needs_log,
                                 has_any(turn, KV_TRAIT_STAMPED)};
}

/* A read that finds no room for its reply cannot be repeated after a later write, nor can a script
 * after a limit. So the leader or the coordinator must find out before anything is applied. */
enum kv_batch_check
kv_turn_check_of(const struct kv_turn_summary *turn, bool writes, uint32_t long_count)
{
    bool has_script = has_any(turn, KV_TRAIT_SCRIPT);
    if (turn->entry_count == 1 || !(writes || (turn->kind == KV_TURN_BULK && has_script)))
        return KV_CHECK_NOTHING;
    if ((long_count > 1 || has_script) && sharing_of(turn) == KV_SHARING_MIXED)
        return KV_CHECK_STRICT;
    if (has_any(turn, KV_TRAIT_LIMITS_GROWTH))
        return KV_CHECK_ESTIMATE;
    if (long_count > 1 && !kv_turn_is_transaction(turn->kind) &&
        turn->edition >= KV_EDITION_DIVIDED)
        return KV_CHECK_ESTIMATE;
    return KV_CHECK_NOTHING;
}
