/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A replicated bank: transfers are atomic and never overdraw, so the total never changes, whoever
 * transfers by whichever node, and whichever node stops meanwhile.
 *
 *   08_bank /tmp/bank 7301
 */
#include "skein/table.h"
#include "three_nodes.h"

#define ACCOUNTS 8
#define OPENING_BALANCE 1000
#define TELLERS 6
#define TRANSFERS 100

struct transfer {
    uint32_t from, to;
    int64_t amount;
};

static int64_t
balance_of(void *table, uint32_t account)
{
    int64_t balance = OPENING_BALANCE;
    skein_table_read(table, &account, sizeof account, &balance, sizeof balance);
    return balance;
}

static void
add_to(void *table, uint32_t account, int64_t amount)
{
    int64_t balance = balance_of(table, account) + amount;
    skein_table_write(table, &account, sizeof account, &balance, sizeof balance);
}

static void
bank_apply(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    struct transfer t;
    bool ok = command->count == sizeof t;
    if (ok)
        memcpy(&t, command->data, sizeof t);
    ok = ok && t.from < ACCOUNTS && t.to < ACCOUNTS && t.amount > 0 &&
         balance_of(table, t.from) >= t.amount;
    if (ok) {
        add_to(table, t.from, -t.amount);
        add_to(table, t.to, t.amount);
    }
    skein_reply_put(reply, ok ? "done" : "refused", ok ? 4 : 7);
}

static void
bank_query(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    for (uint32_t account = 0; account < ACCOUNTS; account++)
        skein_reply_put(reply, &(int64_t){balance_of(table, account)}, sizeof(int64_t));
}

static const struct skein_machine_ops bank_ops = {
    .name = "bank", .apply = bank_apply, .query = bank_query};

static struct three_nodes nodes;
static unsigned done, refused, unknown;

static void
teller(void *arg)
{
    char reply[16];
    for (unsigned i = 0; i < TRANSFERS; i++) {
        uint64_t random = skein_random();
        struct transfer t = {random % ACCOUNTS, random / 8 % ACCOUNTS, 1 + random / 64 % 700};
        unsigned by = (uintptr_t)arg % 2; /* the third node is the one that stops */
        ssize_t rc = skein_replica_write(nodes.node[by], &t, sizeof t, reply, sizeof reply,
                                         skein_deadline_in(5 * SKEIN_SECOND));
        *(rc < 0 ? &unknown : reply[0] == 'd' ? &done : &refused) += 1;
    }
}

static int
bank_main(void *arg)
{
    struct skein_scope tellers;
    int64_t balances[ACCOUNTS], total = 0;
    if (three_nodes_open(&nodes, &bank_ops, arg) < 0)
        return 1;
    skein_scope_init(&tellers);
    for (uintptr_t i = 0; i < TELLERS; i++)
        if (skein_spawn(&tellers, "teller", teller, (void *)i, SKEIN_STACK_SMALL) < 0)
            return 1;
    skein_sleep(skein_deadline_in(SKEIN_SECOND));
    three_nodes_stop(&nodes, 2);
    skein_scope_join(&tellers);
    int rc = three_nodes_start(&nodes, 2);
    for (unsigned i = 0; i < 3 && rc == 0; i++) {
        ssize_t n = skein_replica_read(nodes.node[i], "", 0, balances, sizeof balances,
                                       skein_deadline_in(5 * SKEIN_SECOND));
        total = 0;
        for (unsigned a = 0; n == sizeof balances && a < ACCOUNTS; a++)
            total += balances[a];
        printf("by node %u: %lld in all\n", i + 1, (long long)total);
        rc = total == ACCOUNTS * OPENING_BALANCE ? 0 : 1;
    }
    printf("%u transfers done, %u refused, %u of unknown outcome\n", done, refused, unknown);
    for (unsigned i = 0; i < 3; i++)
        three_nodes_stop(&nodes, i);
    return rc == 0 && done > 0 ? 0 : 1;
}

int
main(int argc, char **argv)
{
    return three_nodes_run(argc, argv, bank_main);
}
