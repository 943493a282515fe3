/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A bank whose accounts are spread over partitions. Tellers on three nodes move money between
 * accounts while the partitions split, and an auditor finds the same sum every time.
 *
 *   11_transactions /tmp/bank 7501
 */
#include "skein/partition.h"
#include "three_nodes.h"

#define ACCOUNT_COUNT 16u
#define OPENING_BALANCE 100
#define PARTITION_COUNT 4u
#define TRANSFER_COUNT_MIN 50u
#define NO_FUNDS (-1)

/* ---- the machine: it knows single accounts, and nothing of transfers ---- */

struct entry {
    uint32_t account; /* the key */
    int32_t amount;   /* to add; 0 in a query */
};

struct bank {
    int64_t balances[ACCOUNT_COUNT];
};

static int
bank_open(void **out_machine, void *config)
{
    struct bank *bank = *out_machine = malloc(sizeof *bank);
    for (uint32_t i = 0; bank && i < ACCOUNT_COUNT; i++)
        bank->balances[i] = OPENING_BALANCE;
    return bank ? 0 : -SKEIN_ENOMEM;
}

static struct entry
entry_of(const struct skein_command *command)
{
    struct entry entry = {0};
    if (command->count == sizeof entry)
        memcpy(&entry, command->data, sizeof entry);
    entry.account %= ACCOUNT_COUNT;
    return entry;
}

static void
bank_apply(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    struct entry entry = entry_of(command);
    ((struct bank *)machine)->balances[entry.account] += entry.amount;
}

static void
bank_query(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    const struct bank *bank = machine;
    skein_reply_put(reply, &bank->balances[entry_of(command).account], sizeof(int64_t));
}

static int
bank_save(void *machine, struct skein_sink *sink)
{
    return skein_sink_put(sink, machine, sizeof(struct bank));
}

static int
bank_load(void *machine, struct skein_source *source)
{
    return skein_source_get(source, machine, sizeof(struct bank));
}

static bool
bank_drop(void *machine, const struct skein_partition_range *keep)
{
    for (uint32_t account = 0; account < ACCOUNT_COUNT; account++)
        if (!skein_partition_contains(keep, &account, sizeof account))
            ((struct bank *)machine)->balances[account] = 0;
    return true;
}

static size_t
bank_key_of(const void *command, size_t count, const void **out_key)
{
    *out_key = count == sizeof(struct entry) ? command : NULL;
    return sizeof(uint32_t);
}

static const struct skein_machine_ops bank_ops = {"bank",    bank_open, bank_apply, bank_query,
                                                  bank_save, bank_load, free};

/* ---- the transactions: each may run several times ---- */

struct transfer {
    uint32_t from, to;
    int32_t amount;
};

static int
transfer_money(struct skein_transaction *transaction, void *arg)
{
    const struct transfer *transfer = arg;
    const struct entry debit = {transfer->from, -transfer->amount};
    const struct entry credit = {transfer->to, transfer->amount};
    int64_t balance = 0;
    ssize_t n = skein_transaction_read(transaction, &(struct entry){transfer->from}, sizeof debit,
                                       &balance, sizeof balance);
    if (n < 0 || balance < transfer->amount)
        return n < 0 ? (int)n : NO_FUNDS;
    int rc = skein_transaction_write(transaction, &debit, sizeof debit);
    return rc < 0 ? rc : skein_transaction_write(transaction, &credit, sizeof credit);
}

/* Returns the sum of all accounts, or 0 if one is overdrawn. */
static int
add_up(struct skein_transaction *transaction, void *arg)
{
    int sum = 0;
    for (struct entry query = {0}; query.account < ACCOUNT_COUNT; query.account++) {
        int64_t balance = 0;
        ssize_t n =
            skein_transaction_read(transaction, &query, sizeof query, &balance, sizeof balance);
        if (n < 0 || balance < 0)
            return n < 0 ? (int)n : 0;
        sum += (int)balance;
    }
    return sum;
}

/* ---- three nodes in one process ---- */

static struct skein_partitions *nodes[3];
static unsigned transfer_count;

static uint64_t
soon(void)
{
    return skein_deadline_in(10 * SKEIN_SECOND);
}

/* A transfer that fails is applied everywhere or nowhere, so the teller just goes on. */
static void
teller(void *node)
{
    while (!skein_cancelled()) {
        struct transfer transfer = {(uint32_t)(skein_random() % ACCOUNT_COUNT),
                                    (uint32_t)(skein_random() % ACCOUNT_COUNT),
                                    (int32_t)(skein_random() % OPENING_BALANCE)};
        transfer_count += skein_partitions_transact(node, transfer_money, &transfer, soon()) == 0;
    }
}

/* Returns the first sum that is wrong, or the right one once the partitions have settled. */
static int
audit(void)
{
    struct skein_partitions_status status = {0};
    for (;;) {
        bool is_last = status.settled && status.partition_count >= PARTITION_COUNT &&
                       transfer_count >= TRANSFER_COUNT_MIN;
        int sum = skein_partitions_transact(nodes[0], add_up, NULL, soon());
        if (sum >= 0 && (is_last || sum != ACCOUNT_COUNT * OPENING_BALANCE))
            return sum;
        if (skein_partitions_list(nodes[0], &status, NULL, 0, soon()) < 0)
            status.settled = false;
    }
}

static int
open_node(char **argv, unsigned i)
{
    char peers[128], data_dir[256], why[SKEIN_WHY_BYTES_MAX];
    long port = strtol(argv[2], NULL, 10);
    snprintf(peers, sizeof peers, "1=127.0.0.1:%ld,2=127.0.0.1:%ld,3=127.0.0.1:%ld", port, port + 1,
             port + 2);
    snprintf(data_dir, sizeof data_dir, "%s/%u", argv[1], i + 1);
    struct skein_partitions_options options = SKEIN_PARTITIONS_OPTIONS_INIT;
    options.replica.cluster_name = "bank";
    options.replica.machine = &bank_ops;
    options.replica.node = i + 1;
    options.replica.peers = peers;
    options.replica.data_dir = data_dir;
    options.replica.segment_bytes = 1 << 20;
    options.policy.partition_count = PARTITION_COUNT;
    options.drop = bank_drop;
    options.key_of = bank_key_of;
    options.transaction_edition = 1;
    int rc = skein_partitions_open(&nodes[i], &options, why);
    if (rc < 0)
        fprintf(stderr, "node %u: %s\n", i + 1, why);
    return rc;
}

static int
bank_main(void *arg)
{
    char **argv = arg;
    struct skein_scope tellers;
    int rc = 0;
    mkdir(argv[1], 0755);
    skein_scope_init(&tellers);
    for (unsigned i = 0; i < 3 && rc == 0; i++)
        if ((rc = open_node(argv, i)) == 0)
            rc = skein_spawn(&tellers, "teller", teller, nodes[i], SKEIN_STACK_LARGE);
    int sum = rc == 0 ? audit() : 0;
    skein_scope_cancel(&tellers);
    skein_scope_join(&tellers);
    for (unsigned i = 0; i < 3; i++)
        skein_partitions_close(nodes[i], skein_deadline_in(SKEIN_SECOND));
    printf("after %u transfers: %d in all\n", transfer_count, sum);
    return sum != ACCOUNT_COUNT * OPENING_BALANCE;
}

int
main(int argc, char **argv)
{
    return three_nodes_run(argc, argv, bank_main);
}
