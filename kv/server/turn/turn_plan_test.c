/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: each kind of pipeline gets the plan, and its batch the check, that the table lists. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "base/mem.h"
#include "kv/command/command.h"
#include "kv/command/edition.h"
#include "kv/server/turn/turn_plan.h"

#define ARGC_MAX 8
#define ROW(kind_, pipeline_, route_, sharing_, check_, ...)                                     \
    {                                                                                            \
        KV_TURN_##kind_, pipeline_, KV_ROUTE_##route_, KV_SHARING_##sharing_, KV_CHECK_##check_, \
            __VA_ARGS__                                                                          \
    }

static const struct row {
    enum kv_turn_kind kind;
    const char *pipeline; /* entries, separated by commas */
    enum kv_turn_route route;
    enum kv_turn_sharing sharing;
    enum kv_batch_check check;            /* if one batch has all entries */
    uint32_t traits;                      /* beside those of the commands */
    uint32_t edition, batch_count, times; /* by default the latest, 1 and 1 */
    bool as_reads;
} rows[] = {
    /* Only a write with two long replies needs a check. */
    ROW(PLAIN, "set", PLAIN, ALONE, NOTHING),
    ROW(PLAIN, "get,get", PLAIN, UNIFORM, NOTHING),
    ROW(PLAIN, "set k v ex 1,get,publish", PLAIN, UNIFORM, NOTHING),
    ROW(PLAIN, "set,get,get", PLAIN, UNIFORM, ESTIMATE),
    ROW(PLAIN, "set k v get,get", PLAIN, UNIFORM, ESTIMATE),
    ROW(PLAIN, "set,get,get", PLAIN, UNIFORM, NOTHING, .edition = 7),
    ROW(PLAIN, "eval,eval", PLAIN, UNIFORM, ESTIMATE),
    ROW(PARALLEL, "eval,publish", PARALLEL, UNIFORM, NOTHING),
    /* Transactions, local commands and long windows make it strict. */
    ROW(PLAIN, "eval", PLAIN, ALONE, NOTHING, KV_TRAITS_OF_MULTI),
    ROW(PLAIN, "lmove,rpop", PLAIN, MIXED, STRICT, KV_TRAITS_OF_MULTI),
    ROW(PLAIN, "lpush,rpop", PLAIN, MIXED, NOTHING, KV_TRAITS_OF_MULTI),
    ROW(PLAIN, "get,get", PLAIN, MIXED, NOTHING, KV_TRAITS_OF_MULTI),
    ROW(PLAIN, "set,get,get", PLAIN, MIXED, STRICT, KV_TRAIT_LOCAL_BETWEEN),
    ROW(PLAIN, "set,get,get", PLAIN, UNIFORM, ESTIMATE, KV_TRAIT_WIDE),
    ROW(PLAIN, "set,get,get", PLAIN, UNIFORM, ESTIMATE, KV_TRAIT_LONG),
    ROW(PLAIN, "set,get,get", PLAIN, MIXED, STRICT, KV_TRAIT_WIDE | KV_TRAIT_LONG),
    ROW(PLAIN, "set,get,get", PLAIN, MIXED, STRICT, KV_TRAIT_WIDE, .edition = 7),
    ROW(PLAIN, "set,get,get", PLAIN, UNIFORM, NOTHING, KV_TRAIT_WIDE, .edition = 6),
    ROW(PLAIN, "set,eval", PLAIN, MIXED, STRICT, KV_TRAIT_WIDE),
    /* A limit on growth needs a mark to carry it. */
    ROW(PLAIN, "set,setrange", PLAIN, UNIFORM, ESTIMATE, KV_TRAIT_LIMITS_GROWTH),
    ROW(PLAIN, "setrange", PLAIN, ALONE, NOTHING, KV_TRAIT_LIMITS_GROWTH),
    /* Some writes often change nothing. */
    ROW(PLAIN, "sadd,sadd", PLAIN, UNIFORM, NOTHING, .as_reads = true),
    ROW(PLAIN, "sadd,get", PLAIN, UNIFORM, NOTHING),
    ROW(PLAIN, "sadd", PLAIN, ALONE, NOTHING, KV_TRAITS_OF_MULTI),
    ROW(PLAIN, "sadd", PLAIN, ALONE, NOTHING, KV_TRAIT_REPEATED),
    ROW(PLAIN, "sadd", PLAIN, ALONE, NOTHING, KV_TRAIT_WATCHING),
    ROW(PLAIN, "sadd", PLAIN, ALONE, NOTHING, KV_TRAIT_TRACKING),
    /* Short batches of one kind are combined. */
    ROW(PARALLEL, "set,incr", COMBINED, UNIFORM, NOTHING, .batch_count = 2),
    ROW(PARALLEL, "get,hget", COMBINED, UNIFORM, NOTHING, .batch_count = 2),
    ROW(PARALLEL, "set,incr", PARALLEL, UNIFORM, NOTHING),
    ROW(PARALLEL, "set,get", PARALLEL, UNIFORM, NOTHING, .batch_count = 2),
    ROW(PARALLEL, "get,hgetall", PARALLEL, UNIFORM, NOTHING, .batch_count = 2),
    ROW(PARALLEL, "set", PARALLEL, UNIFORM, NOTHING, .batch_count = 2, .times = 100),
    ROW(PARALLEL, "set,set", PARALLEL, UNIFORM, NOTHING, KV_TRAIT_REPEATED, .batch_count = 2),
    ROW(PARALLEL, "get,get", COMBINED, UNIFORM, NOTHING, KV_TRAIT_REPEATED | KV_TRAIT_STAMPED,
        .batch_count = 2),
    ROW(PARALLEL, "set,set", PARALLEL, UNIFORM, NOTHING, KV_TRAIT_TRACKING, .batch_count = 2),
    ROW(PARALLEL, "set,set", PARALLEL, UNIFORM, ESTIMATE, KV_TRAIT_LIMITS_GROWTH, .batch_count = 2),
    /* A coordinator makes no estimates. */
    ROW(SPANNING, "lmove,lmove", TRANSACTION, UNIFORM, NOTHING),
    ROW(SPANNING, "lmove,lmove", TRANSACTION, MIXED, STRICT, KV_TRAIT_LOCAL_BETWEEN),
    ROW(BULK, "mset", TRANSACTION, ALONE, NOTHING),
    ROW(BULK, "sadd,sadd", BULK_COMBINED, MIXED, NOTHING),
    ROW(BULK, "get,hget", BULK_COMBINED, MIXED, NOTHING),
    ROW(BULK, "set,publish", BULK, MIXED, NOTHING),
    ROW(BULK, "set", BULK, MIXED, NOTHING, .times = 1000),
    ROW(BULK, "set,get,get", BULK_MIXED, MIXED, STRICT),
    ROW(BULK, "incr,get", BULK_MIXED, MIXED, NOTHING),
    ROW(BULK, "set,get,get", BULK, MIXED, STRICT, KV_TRAIT_TRACKING),
    ROW(BULK, "set,get,get", BULK, MIXED, STRICT, KV_TRAITS_OF_MULTI),
    ROW(BULK, "set,get,hgetall", BULK, MIXED, STRICT),
    ROW(BULK, "set,get,lpop", BULK, MIXED, STRICT),
    ROW(BULK, "get,eval_ro", BULK, MIXED, STRICT),
};

static void
check_row(const struct row *row)
{
    struct kv_turn_summary turn = {row->kind, row->traits, row->edition ? row->edition : KV_EDITION,
                                   .batch_count = row->batch_count ? row->batch_count : 1};
    uint32_t long_count = 0;
    bool writes = false;
    for (const char *at = row->pipeline; *at; at += *at == ',') {
        struct kv_arg argv[ARGC_MAX];
        uint32_t argc = 0;
        do {
            at += *at == ' ';
            argv[argc] = (struct kv_arg){(const uint8_t *)at, strcspn(at, " ,")};
            at += argv[argc++].count;
        } while (*at == ' ');
        const struct kv_command *command = kv_data_command_find(argv[0]);
        turn.traits |= kv_turn_traits_of(command, argv, argc);
        turn.entry_count += row->times ? row->times : 1;
        long_count += !command->publishes && !kv_command_replies_briefly(command, argv, argc);
        writes |= command->kind == KV_WRITE;
    }
    struct kv_turn_plan plan = kv_turn_plan_of(&turn);
    enum kv_batch_check check = kv_turn_check_of(&turn, writes, long_count);
    if (plan.route != row->route || plan.sharing != row->sharing || check != row->check ||
        plan.may_try_as_reads != row->as_reads)
        fail_msg("row %td (%s) has route %d, sharing %d, check %d and as_reads %d", row - rows,
                 row->pipeline, plan.route, plan.sharing, check, plan.may_try_as_reads);
}

static void
plans_are_as_listed(void **state)
{
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++)
        check_row(&rows[i]);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(plans_are_as_listed)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
