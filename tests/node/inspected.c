/* SPDX-License-Identifier: Apache-2.0 */
/* The typed service of inspect_test.py. With "simulate" it runs a short story instead. */
#include <string.h>

#include "skein/core.h"
#include "skein/sim.h"
#include "skein/typed.h"

enum state { OPEN, FROZEN };
SKEIN_ENUM(state, [OPEN] = "open", [FROZEN] = "frozen")

struct place {
    const char *owner;
    int64_t number;
};
SKEIN_STRUCT(place, SKEIN_MEMBER(owner), SKEIN_MEMBER(number))

struct terms {
    enum state state;
    uint64_t due_ms;
};
SKEIN_STRUCT(terms, SKEIN_MEMBER_OF(state, state, SKEIN_OR_ZERO),
             SKEIN_MEMBER(due_ms, SKEIN_OR_ZERO))

struct account {
    int64_t cents;
    const char *note;
    struct terms terms;
};
SKEIN_STRUCT(account, SKEIN_MEMBER(cents), SKEIN_MEMBER(note), SKEIN_MEMBER_OF(terms, terms))

struct deadline {
    uint64_t due_ms;
    const char *owner;
};
SKEIN_STRUCT(deadline, SKEIN_MEMBER(due_ms), SKEIN_MEMBER(owner))

struct deposit {
    const char *owner, *note, *payer;
    int64_t number, cents;
    uint64_t due_ms;
};
SKEIN_STRUCT(deposit, SKEIN_MEMBER(owner), SKEIN_MEMBER(note, SKEIN_OR_ZERO),
             SKEIN_MEMBER(payer, SKEIN_OR_ZERO), SKEIN_MEMBER(number, SKEIN_OR_ZERO),
             SKEIN_MEMBER(cents, SKEIN_OR_ZERO), SKEIN_MEMBER(due_ms, SKEIN_OR_ZERO))

SKEIN_TABLE(accounts, place, account)
SKEIN_TABLE(deadlines, deadline, place)

static int
apply_deposit(struct skein_step *step, const struct deposit *deposit)
{
    struct place place = {deposit->owner, deposit->number};
    struct account account;
    accounts_get(step, place, &account);
    account.cents += deposit->cents;
    account.note = deposit->note;
    accounts_put(step, place, &account);
    accounts_remove(step, (struct place){deposit->owner, 404}); /* which is no change */
    if (deposit->due_ms > 0)
        deadlines_put(step, (struct deadline){deposit->due_ms, deposit->owner}, &place);
    return account.cents < 0 ? 409 : 0;
}

static int
find(struct skein_step *step, const struct place *place, struct account *out_account)
{
    return accounts_get(step, *place, out_account) ? 0 : 404;
}

static uint64_t
next_timer_ms(struct skein_step *step)
{
    struct deadlines_row row;
    return deadlines_first(step, (struct deadline){0}, 0, &row) ? row.key.due_ms : UINT64_MAX;
}

static void
on_timer(struct skein_step *step)
{
    struct deadlines_row row = {0};
    while (deadlines_next(step, row.key, 0, &row) && row.key.due_ms <= step->now_ms) {
        deadlines_remove(step, row.key);
        accounts_remove(step, row.value);
    }
}

static const struct skein_typed_machine bank = {
    .name = "bank",
    .requests =
        SKEIN_REQUESTS(SKEIN_ACTION(deposit, apply_deposit), SKEIN_QUERY(place, account, find)),
    .tables = SKEIN_TABLES(&accounts, &deadlines),
    .routed_by = "owner",
    .next_timer_ms = next_timer_ms,
    .on_timer = on_timer};

static int
transfer(struct skein_caller *caller, void *arg)
{
    const struct deposit *credit = arg;
    struct deposit debit = {credit->payer, .cents = -credit->cents};
    struct place place = {credit->payer};
    struct account account;
    int rc =
        skein_typed_call(caller, SKEIN_AS(place, &place), SKEIN_AS(account, &account), SKEIN_NEVER);
    if (rc == 0)
        rc = skein_typed_call(caller, SKEIN_AS(deposit, &debit), SKEIN_NO_REPLY, SKEIN_NEVER);
    return rc < 0
               ? rc
               : skein_typed_call(caller, SKEIN_AS(deposit, credit), SKEIN_NO_REPLY, SKEIN_NEVER);
}

static int
submit(struct skein_caller *caller, struct deposit deposit)
{
    if (deposit.payer && deposit.payer[0])
        return skein_typed_transact(caller, transfer, &deposit, SKEIN_NEVER);
    return skein_typed_call(caller, SKEIN_AS(deposit, &deposit), SKEIN_NO_REPLY, SKEIN_NEVER);
}

static int
post(struct skein_http_exchange *x, void *arg)
{
    struct deposit deposit;
    int rc = skein_http_read_struct(x, SKEIN_AS(deposit, &deposit), SKEIN_NEVER);
    if (rc == 0)
        rc = submit(&(struct skein_caller){&bank, x}, deposit);
    return rc < 0 ? rc : skein_http_reply(x, 200, "text/plain", "", 0);
}

/* ---- the story ---- */

static bool is_done;

static int
run_node(struct skein_sim *sim, uint32_t number, void *arg)
{
    char *flags[] = {(char[]){"--node=1"}, (char[]){"--peers=1=10.0.0.1:7101"},
                     (char[]){"--allow-plaintext"}, (char[]){"--data=data"}};
    struct skein_typed_setup setup;
    struct skein_caller caller = {&bank};
    char why[SKEIN_WHY_BYTES_MAX];
    SKEIN_LOCAL_ARENA(arena);
    caller.arena = &arena;
    if (skein_typed_init(&setup, &bank, NULL, why) < 0 ||
        skein_node_open(&caller.node, &setup.options, 4, flags, why) < 0)
        skein_sim_fail(sim, "%s", why);
    if (submit(&caller, (struct deposit){"ann", "\033[31m", .number = 7, .due_ms = 1}) < 0 ||
        submit(&caller, (struct deposit){"bob", .cents = 2}) < 0 ||
        submit(&caller, (struct deposit){"ann", .number = 8, .cents = -1}) != -SKEIN_EREFUSED)
        skein_sim_fail(sim, "a request has gone wrong");
    (void)!skein_sleep(skein_deadline_in(3 * SKEIN_SECOND));
    skein_node_close(caller.node);
    skein_typed_deinit(&setup);
    skein_arena_deinit(&arena);
    is_done = true;
    return skein_sleep(SKEIN_NEVER);
}

static int
await_node(struct skein_sim *sim, void *arg)
{
    while (!is_done)
        (void)!skein_sleep(skein_deadline_in(100 * SKEIN_MS));
    is_done = false;
    return 0;
}

int
main(int argc, char **argv)
{
    static const struct skein_http_route_row routes[] = {{"POST", "/", post}, {0}};
    const struct skein_sim_program story = {
        .options = {
            .node_count = 1, .node_main = run_node, .workload_main = await_node, .faults_ns = 1}};
    struct skein_node_options options = SKEIN_NODE_OPTIONS_INIT;
    if (argc > 1 && strcmp(argv[1], "simulate") == 0)
        return skein_sim_main(&story, argc - 1, argv + 1);
    options.routes = routes;
    options.transaction_edition = 1;
    return skein_typed_main(&bank, &options, argc, argv);
}
