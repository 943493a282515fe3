/* SPDX-License-Identifier: Apache-2.0 */
/* The side of languages_test.cc that is written in C. */
#include <string.h>

#include "../support/shapes.h"
#include "cluster/admin/schema.h"
#include "skein/typed.h"

const char *rewrite_in_c(const char *stored, enum skein_encoding encoding,
                         struct skein_arena *arena);
bool understands_in_c(struct skein_bytes other, struct skein_bytes own, struct skein_bytes request);
int describe_in_c(struct skein_typed_setup *setup);
int64_t deposit_in_c(struct skein_node *node, const char *account, int32_t cents);
int pay_in_c(struct skein_node *node, const char *account, int32_t cents);
void note_outside(const char *language, const char *account, const char *what);

/* **Returns** the tree that C++ has @stored, as C writes it, or NULL. */
const char *
rewrite_in_c(const char *stored, enum skein_encoding encoding, struct skein_arena *arena)
{
    struct tree tree;
    struct skein_bytes text;
    if (skein_struct_read(SKEIN_AS(tree, &tree), SKEIN_ENCODING_STORED, stored, strlen(stored),
                          arena, NULL) < 0 ||
        skein_struct_write(SKEIN_AS(tree, &tree), encoding, arena, &text, NULL) < 0)
        return NULL;
    return (const char *)text.data;
}

bool
understands_in_c(struct skein_bytes other, struct skein_bytes own, struct skein_bytes request)
{
    return schema_understands(bytes_borrow(other.data, other.count),
                              bytes_borrow(own.data, own.count),
                              bytes_borrow(request.data, request.count), true);
}

/* ---- the machine Bank ---- */

struct deposit {
    const char *account;
    int32_t cents;
    enum colour colour;
};
SKEIN_STRUCT(deposit, SKEIN_MEMBER(account), SKEIN_MEMBER(cents), SKEIN_MEMBER_OF(colour, colour))

struct statement {
    const char *account;
};
SKEIN_STRUCT(statement, SKEIN_MEMBER(account))

struct total {
    int64_t cents;
};
SKEIN_WRAPPER(total, SKEIN_MEMBER(cents))

struct entry {
    int32_t cents;
    const char *account, *note;
};
SKEIN_STRUCT(entry, SKEIN_MEMBER(cents), SKEIN_MEMBER(account), SKEIN_MEMBER(note))

struct amounts {
    int32_t *cents;
    size_t count;
};
SKEIN_WRAPPER(amounts, SKEIN_ARRAY(cents, count))

SKEIN_TABLE(totals, statement, total)
SKEIN_TABLE(entries, entry, tree)

static int
apply_deposit(struct skein_step *step, const struct deposit *deposit, struct total *total)
{
    totals_get(step, (struct statement){deposit->account}, total);
    total->cents += deposit->cents;
    totals_put(step, (struct statement){deposit->account}, total);
    entries_put(step, (struct entry){deposit->cents, deposit->account, "in"},
                &(struct tree){.whole = total->cents, .text = deposit->account});
    skein_step_emit(step, deposit->account, SKEIN_AS(deposit, deposit));
    return total->cents < 0 ? skein_step_refuse(step, 409, "too little") : 0;
}

static int
list_amounts(struct skein_step *step, const struct statement *statement, struct amounts *amounts)
{
    struct tree tree;
    amounts->cents = skein_arena_alloc(step->arena, 21 * sizeof(*amounts->cents));
    for (int32_t cents = -10; cents <= 10; cents++)
        if (entries_get(step, (struct entry){cents, statement->account, "in"}, &tree))
            amounts->cents[amounts->count++] = cents;
    return 0;
}

struct pay {
    const char *account;
    int32_t cents;
};
struct charge {
    const char *account;
    int32_t cents;
};
struct note {
    const char *account, *text;
};
SKEIN_STRUCT(pay, SKEIN_MEMBER(account), SKEIN_MEMBER(cents))
SKEIN_STRUCT(charge, SKEIN_MEMBER(account), SKEIN_MEMBER(cents))
SKEIN_STRUCT(note, SKEIN_MEMBER(account), SKEIN_MEMBER(text))

static int
apply_pay(struct skein_step *step, const struct pay *pay)
{
    const struct deposit fee = {"shop", pay->cents}, small = {pay->account, 100},
                         large = {pay->account, 1000}, overdraft = {pay->account, -5000};
    const struct charge charge = {pay->account, pay->cents}, hopeless = {pay->account};
    const struct note first = {pay->account, "a"}, second = {pay->account, "b"};
    skein_step_send(step, SKEIN_AS(deposit, &fee));
    skein_step_send(step, SKEIN_AS(deposit, &overdraft));
    skein_step_schedule(step, "bonus", step->now_ms + 200, SKEIN_AS(deposit, &large));
    skein_step_schedule(step, "bonus", step->now_ms + 400, SKEIN_AS(deposit, &small));
    skein_step_schedule(step, "mistake", 0, SKEIN_AS(deposit, &large));
    skein_step_set_sender(step, SKEIN_AS(pay, pay));
    skein_step_cancel(step, "mistake");
    skein_step_send(step, SKEIN_AS(charge, &hopeless));
    /* A name needs a due time. */
    const struct skein_send_options options = {.idempotency_key = "own",
                                               .name = pay->cents == 0 ? "name" : NULL};
    skein_step_send_with(step, &options, SKEIN_AS(charge, &charge));
    skein_step_send(step, SKEIN_AS(note, &first));
    skein_step_send(step, SKEIN_AS(note, &second));
    return pay->cents > 9 ? 402 : 0;
}

static int
charge_card(struct skein_attempt *attempt, const struct charge *charge, struct deposit *result)
{
    if (charge->cents == 0)
        return skein_attempt_fail(attempt, -SKEIN_EREFUSED, "no amount for %s", charge->account);
    if (attempt->messages->attempt == 1)
        return 503;
    note_outside("C", charge->account, attempt->messages->id);
    *result = (struct deposit){charge->account, charge->cents};
    return 201;
}

static int
export_notes(struct skein_attempt *attempt, struct note *notes, size_t count)
{
    for (size_t i = 0; i < count; i++)
        note_outside("C", notes[i].account, notes[i].text);
    return 0;
}

static const struct skein_typed_machine bank = {
    .name = "bank",
    .requests =
        SKEIN_REQUESTS(SKEIN_COMMAND(deposit, total, apply_deposit, SKEIN_NAMED("Deposit")),
                       SKEIN_ACTION(pay, apply_pay, SKEIN_NAMED("Pay")),
                       SKEIN_QUERY(statement, amounts, list_amounts, SKEIN_NAMED("Statement"))),
    .handlers = SKEIN_HANDLERS(
        SKEIN_HANDLER(charge, deposit, charge_card, SKEIN_NAMED("Charge"), .concurrency = 2),
        SKEIN_EXPORT(note, export_notes, SKEIN_NAMED("Note"))),
    .outbox_edition = 1,
    .tables = SKEIN_TABLES(&totals, &entries),
    .routed_by = "account",
    .record = SKEIN_RECORD(deposit)};

int
describe_in_c(struct skein_typed_setup *setup)
{
    char why[SKEIN_WHY_BYTES_MAX];
    const struct skein_node_options options = {.transaction_edition = 1};
    return skein_typed_init(setup, &bank, &options, why);
}

/* **Returns** the new total, or minus the status of a refusal. */
int64_t
deposit_in_c(struct skein_node *node, const char *account, int32_t cents)
{
    SKEIN_LOCAL_ARENA(arena);
    struct skein_caller caller = {.machine = &bank, .arena = &arena, .node = node};
    struct deposit deposit = {account, cents, cents > 0 ? COLOUR_BLUE : COLOUR_RED};
    struct total total;
    int rc = skein_typed_call(&caller, SKEIN_AS(deposit, &deposit), SKEIN_AS(total, &total),
                              SKEIN_NEVER);
    if (rc < 0)
        return caller.status ? -caller.status : rc;
    return total.cents;
}

/* **Returns** 0, an error, or minus the status of a refusal. */
int
pay_in_c(struct skein_node *node, const char *account, int32_t cents)
{
    SKEIN_LOCAL_ARENA(arena);
    struct skein_caller caller = {.machine = &bank, .arena = &arena, .node = node};
    struct pay pay = {account, cents};
    int rc = skein_typed_call(&caller, SKEIN_AS(pay, &pay), SKEIN_NO_REPLY, SKEIN_NEVER);
    return caller.status ? -caller.status : rc;
}
