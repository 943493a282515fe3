/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_TURN_PLAN_H
#define KV_CONN_TURN_PLAN_H

#include <stdbool.h>
#include <stdint.h>

/*
 * How a turn (turn.h) is carried out. The functions here are pure, and turn_plan_test.c lists their
 * answers. A new rule about turns is a trait, a term in turn_plan.c and a row in that test.
 */

struct kv_arg;
struct kv_command;

/* A turn has a trait if any of its entries has it. */
enum kv_trait {
    KV_TRAIT_SCRIPT = 1 << 0,
    KV_TRAIT_MESSAGE = 1 << 1,
    KV_TRAIT_MULTI = 1 << 2,
    KV_TRAIT_NOT_BRIEF = 1 << 3,     /* see kv_command_replies_briefly */
    KV_TRAIT_NOT_FAST_READ = 1 << 4, /* it writes, or its time depends on the data */
    KV_TRAIT_NEVER_NOOP = 1 << 5,    /* kv/machine/noop.h has no rule for it */
    KV_TRAIT_LIMITS_GROWTH = 1 << 6, /* its leader is to enforce the allowance (conn_shortage.c) */
    /* The others describe the turn as a whole. */
    KV_TRAIT_LOCAL_BETWEEN = 1 << 7, /* a local command was answered between two entries */
    KV_TRAIT_WIDE = 1 << 8,          /* it has the limits of a window that has grown */
    KV_TRAIT_LONG = 1 << 9,          /* it is much larger than a narrow window's turn can be */
    KV_TRAIT_REPEATED = 1 << 10,     /* its entries were refused in a larger turn */
    KV_TRAIT_WATCHING = 1 << 11,     /* its client watches keys */
    KV_TRAIT_TRACKING = 1 << 12,     /* its client caches keys */
    KV_TRAIT_STAMPED = 1 << 13, /* its batches are reads that must keep their order (stamps.h) */
    KV_TRAIT_POP = 1 << 14,     /* some entry is a pop (kv/server/blocking/pop.h) */
    KV_TRAIT_VARYING = 1 << 15, /* some entry has a command with kv_pop_may_vary */
    KV_TRAIT_COSTLY = 1 << 16,  /* some entry is neither brief nor a fast read */
};

/* No shortcut for single commands applies to a MULTI. */
#define KV_TRAITS_OF_MULTI                                                            \
    (KV_TRAIT_MULTI | KV_TRAIT_NOT_BRIEF | KV_TRAIT_NOT_FAST_READ | KV_TRAIT_COSTLY | \
     KV_TRAIT_NEVER_NOOP)

/* Where the entries are collected. A cluster with one partition has only plain turns. */
enum kv_turn_kind {
    KV_TURN_PLAIN,    /* one batch */
    KV_TURN_PARALLEL, /* a batch for each partition and phase (turn_order.h) */
    KV_TURN_SPANNING, /* one transaction, of commands that would each need one */
    KV_TURN_BULK      /* one transaction, in place of the many turns that the order would need */
};

/* All that a plan depends on. */
struct kv_turn_summary {
    enum kv_turn_kind kind;
    uint32_t traits; /* enum kv_trait */
    uint32_t edition;
    uint32_t entry_count, batch_count;
};

enum kv_turn_route {
    KV_ROUTE_PLAIN,         /* the batch goes to the only Raft group */
    KV_ROUTE_PARALLEL,      /* each batch goes to its partition */
    KV_ROUTE_COMBINED,      /* the same, together with other clients' batches (combine.h) */
    KV_ROUTE_TRANSACTION,   /* the batch goes to a coordinator */
    KV_ROUTE_BULK,          /* the same, but it gives way to conflicts and large values */
    KV_ROUTE_BULK_COMBINED, /* the same, together with other clients' bulk turns */
    KV_ROUTE_BULK_MIXED     /* the same, for turns that have both brief writes and fast reads */
};

/* What keeps an entry from failing because of its neighbours. */
enum kv_turn_sharing {
    KV_SHARING_ALONE,   /* it has no neighbours */
    KV_SHARING_UNIFORM, /* an estimate is enough for a short run of plain commands */
    KV_SHARING_MIXED    /* the leader or the coordinator must be certain */
};

struct kv_turn_plan {
    enum kv_turn_route route;
    enum kv_turn_sharing sharing;
    bool may_try_as_reads; /* its writes need no log entry if they change nothing */
    bool is_stamped;
};

/* What the marks of a batch ask of its leader (kv/machine/cost/shared.h). */
enum kv_batch_check { KV_CHECK_NOTHING, KV_CHECK_ESTIMATE, KV_CHECK_STRICT };

/* kv_turn_traits_of - the traits of a single command of the machine. */
uint32_t kv_turn_traits_of(const struct kv_command *command, const struct kv_arg *argv,
                           uint32_t argc);
/* kv_turn_plan_of - the plan for a turn that has at least one entry. */
struct kv_turn_plan kv_turn_plan_of(const struct kv_turn_summary *turn);
/* kv_turn_check_of - the check for one of its batches, in which @long_count commands may have long
 * replies. */
enum kv_batch_check kv_turn_check_of(const struct kv_turn_summary *turn, bool writes,
                                     uint32_t long_count);

static inline bool
kv_turn_is_transaction(enum kv_turn_kind kind)
{
    return kind == KV_TURN_SPANNING || kind == KV_TURN_BULK;
}

#endif
