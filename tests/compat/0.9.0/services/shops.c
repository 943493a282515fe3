/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A partitioned service of 256 shops with 40 items each, at log edition 8. Release 0.9.0 has split
 * it once, has moved stock between the halves in transactions, and was killed while it pruned after
 * a second split. So the directories in shops.tar.xz have the record of that pruning in a
 * checkpoint, and further steps of it in the log.
 *
 *   table, table-lmdb   a table with a routing_key, which hides what it has given away
 *   array               a machine with its own `drop`, whose queries without a key wait
 *
 *   shops         check
 *   shops make    how the directories were made; it was repeated until each had that record
 */
#include "../../services.h"

#define SHOP_COUNT 256
#define ITEM_COUNT 40
#define STOCK(shop) (100 + (shop) % 7) /* of each item, at first */

/* A request of one byte has no key. It is a query, which counts the items of a whole partition. */
struct request {
    uint8_t shop;
    enum { FILL, ADD, SUM } __attribute__((packed)) verb;
    int8_t amount; /* that ADD adds to the first item */
};

static size_t
shop_of(const void *bytes, size_t count, const void **out_key)
{
    *out_key = count > 1 ? bytes : NULL;
    return count > 1;
}

/* ---- the table ---- */

static void
table_run(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    const struct request *it = command->data;
    uint32_t answer = 0;
    for (int i = 0; command->count == 1 && i < SHOP_COUNT * ITEM_COUNT; i++)
        answer += skein_table_read(table, (uint8_t[]){i / ITEM_COUNT, i % ITEM_COUNT}, 2,
                                   &(uint8_t){0}, 1) == 1;
    for (uint8_t item = 0; command->count > 1 && item < ITEM_COUNT; item++) {
        uint8_t key[] = {it->shop, item}, stock = 0;
        skein_table_read(table, key, 2, &stock, 1);
        stock += it->verb == FILL ? STOCK(it->shop) : it->verb == ADD && item == 0 ? it->amount : 0;
        if (it->verb != SUM)
            CHECK(skein_table_write(table, key, 2, &stock, 1) == 0);
        answer += stock;
    }
    skein_reply_put(reply, &answer, 4);
}

/* ---- the array, which has the sum of each shop ---- */

static int
array_open(void **out_sums, void *config)
{
    return (*out_sums = calloc(SHOP_COUNT, 4)) ? 0 : -SKEIN_ENOMEM;
}

static void
array_run(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    const struct request *it = command->data;
    uint32_t *sums = machine, answer = 0;
    for (int shop = 0; command->count == 1 && shop < SHOP_COUNT; shop++)
        answer += sums[shop] ? ITEM_COUNT : 0;
    if (command->count > 1)
        answer = sums[it->shop] += it->verb == FILL  ? STOCK(it->shop) * ITEM_COUNT
                                   : it->verb == ADD ? it->amount
                                                     : 0;
    skein_reply_put(reply, &answer, 4);
}

static int
array_save(void *sums, struct skein_sink *sink)
{
    return skein_sink_put(sink, sums, SHOP_COUNT * 4);
}

static int
array_load(void *sums, struct skein_source *source)
{
    return skein_source_get(source, sums, SHOP_COUNT * 4);
}

static int
array_merge(void *sums, struct skein_source *source)
{
    uint32_t more[SHOP_COUNT];
    int rc = array_load(more, source);
    for (int shop = 0; rc == 0 && shop < SHOP_COUNT; shop++)
        ((uint32_t *)sums)[shop] += more[shop];
    return rc;
}

/* Each step removes one shop. */
static bool
array_drop(void *machine, const struct skein_partition_range *keep)
{
    uint32_t *sums = machine;
    for (int shop = 0; shop < SHOP_COUNT; shop++)
        if (sums[shop] && !skein_partition_contains(keep, &(uint8_t){shop}, 1))
            return sums[shop] = 0, false;
    return true;
}

/* ---- a node and its client ---- */

static struct skein_node *node;
static struct skein_partitions *partitions;
static char why[SKEIN_WHY_BYTES_MAX];

static void
open_node(char *dir)
{
    static struct skein_machine_ops table = {
        .name = "shops", .apply = table_run, .query = table_run};
    static const struct skein_machine_ops array = {"shops",    array_open, array_run, array_run,
                                                   array_save, array_load, free};
    static struct skein_node_options options = SKEIN_NODE_OPTIONS_INIT;
    static char peers[40];
    bool is_table = strcmp(dir, "array") != 0;
    char *argv[] = {"--node=1",
                    "--peers",
                    peers,
                    "--data",
                    dir,
                    "--partitions=2",
                    "--segment-bytes=1M",
                    "--checkpoint-entries=4",
                    "--history-ms=0",
                    "--command-timeout-ms=20000",
                    "--refuse-damaged",
                    "--store=lmdb"};
    snprintf(peers, sizeof peers, "1=127.0.0.1:%d", port(0));
    MACHINE_EXTRAS(table).routing_key = shop_of;
    options.machine = is_table ? &table : &array;
    options.drop = is_table ? NULL : array_drop;
    options.merge = is_table ? NULL : array_merge;
    options.key_of = shop_of;
    options.transaction_edition = 1;
    if (NODE_OPEN(&node, &options, is_table, strstr(dir, "lmdb") ? 12 : 11, argv, why) < 0)
        fprintf(stderr, "%s: %s\n", dir, why), _exit(1);
    partitions = skein_node_partitions(node);
}

static uint32_t
ask(struct request it)
{
    uint32_t answer;
    CHECK((it.verb == SUM ? skein_partitions_read : skein_partitions_write)(
              partitions, &it, 1, &it, sizeof it, &answer, 4, SOON) == 4);
    return answer;
}

/* Moves 3 from an even shop to the next one. */
static int
transfer(struct skein_transaction *transaction, void *shop)
{
    const struct request look = {*(int *)shop, SUM}, take = {look.shop, ADD, -3},
                         give = {look.shop + 1, ADD, 3};
    int rc = (int)skein_transaction_read(transaction, &look, sizeof look, &(uint32_t){0}, 4);
    if (rc >= 0)
        rc = skein_transaction_write(transaction, &take, sizeof take);
    return rc < 0 ? rc : skein_transaction_write(transaction, &give, sizeof give);
}

static void
transfer_in_shops(int first, int end)
{
    for (int shop = first; shop < end; shop += 2)
        CHECK(skein_partitions_transact(partitions, transfer, &shop, SOON) == 0);
}

static void
add_count(void *total, const void *reply, size_t bytes)
{
    uint32_t count;
    memcpy(&count, reply, 4);
    *(uint32_t *)total += count;
}

/* The shops below @transferred have had a transfer. */
static void
expect(int transferred)
{
    uint32_t total = 0;
    CHECK(skein_partitions_read_all(partitions, "?", 1, add_count, &total, SOON) == 0 &&
          total == SHOP_COUNT * ITEM_COUNT);
    for (int shop = 0; shop < SHOP_COUNT; shop++)
        CHECK(ask((struct request){shop, SUM}) == STOCK(shop) * ITEM_COUNT + (shop >= transferred
                                                                                  ? 0
                                                                              : shop % 2 ? 3
                                                                                         : -3));
}

/* Waits for a map of @count partitions that is settled, or else whose first partition prunes.
 * Returns that partition. */
static uint32_t
await_map(uint32_t count, bool is_settled)
{
    struct skein_partitions_status status;
    struct skein_partition_info first;
    while (skein_partitions_list(partitions, &status, &first, 1, SOON) < 0 ||
           status.partition_count != count || !(is_settled ? status.settled : first.dropping))
        CHECK(skein_sleep(skein_deadline_in(SKEIN_MS)) == 0);
    return first.id;
}

static int
make(void *dir)
{
    open_node(dir);
    uint32_t first = await_map(2, true);
    for (int shop = 0; shop < SHOP_COUNT; shop++)
        ask((struct request){shop, FILL});
    transfer_in_shops(0, 16), expect(16);
    CHECK(skein_partitions_split(partitions, first, NULL, 0, SOON, why) == 0);
    await_map(3, false);
    CHECK(skein_sleep(skein_deadline_in(10 * SKEIN_MS)) ==
          0); /* long enough for a checkpoint, too short to finish */
    _exit(0);
}

static int
check(void *dir)
{
    open_node(dir), expect(16);
    uint32_t first = await_map(3, true);
    transfer_in_shops(16, 32), expect(32);
    CHECK(skein_partitions_split(partitions, first, NULL, 0, SOON, why) == 0);
    await_map(4, true), expect(32);
    skein_node_close(node);
    return 0;
}

int
main(int argc, char **argv)
{
    char *dirs[] = {"table", "table-lmdb", "array"};
    for (int i = 0; i < 3; i++) {
        CHECK(argc > 1 || access(dirs[i], F_OK) == 0);
        run_node(argc > 1 ? make : check, dirs[i]);
    }
    return 0;
}
