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

static const struct skein_typed_machine bank = {
    .name = "bank",
    .requests =
        SKEIN_REQUESTS(SKEIN_COMMAND(deposit, total, apply_deposit, SKEIN_NAMED("Deposit")),
                       SKEIN_QUERY(statement, amounts, list_amounts, SKEIN_NAMED("Statement"))),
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
