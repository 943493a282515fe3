/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: examples/11_transactions.c equals a model under faults, and under the splits that the
 * simulator adds. No stock is ever overdrawn, and a scan has each item exactly once.
 *
 *   inventory_sim [FLAGS OF skein_sim_main] [--mutation NAME]
 */
int inventory_main(int argc, char **argv);
#define main inventory_main
#include "examples/11_transactions.c" /* NOLINT(bugprone-suspicious-include) */
#undef main

#include "base/mutation.h"
#include "skein/sim_http.h"

#define SHOP_COUNT 8u
#define ITEM_COUNT (2 * SHOP_COUNT)
#define OPENING_COUNT 8
#define CLIENT_COUNT 5u

struct model {
    struct skein_sim *sim;
    int64_t pieces[ITEM_COUNT]; /* free and reserved */
};

struct client {
    uint64_t session, sequence;
};

static int
run_node(struct skein_sim *sim, uint32_t node_number, void *arg)
{
    char flags[][64] = {"",
                        "--peers=1=10.0.0.1:7101,2=10.0.0.2:7101,3=10.0.0.3:7101",
                        "--data=data",
                        "--listen=0.0.0.0:7001",
                        "--allow-plaintext",
                        "--allow-unauthenticated",
                        "--partitions=2",
                        "--preset=testing",
                        "--checkpoint-interval-ms=1000",
                        "--keep-log-bytes=1"};
    char *argv[10], why[SKEIN_WHY_BYTES_MAX];
    struct skein_node_options options = SKEIN_NODE_OPTIONS_INIT;
    struct skein_machine_extras extras = SKEIN_MACHINE_EXTRAS_INIT;
    struct skein_http_server *server = NULL;
    struct skein_node *node;
    describe(&options, &extras, &server);
    snprintf(flags[0], sizeof flags[0], "--node=%u", node_number);
    for (size_t i = 0; i < 10; i++)
        argv[i] = flags[i];
    int rc = skein_node_open_with(&node, &options, &extras, 10, argv, why);
    if (rc == -SKEIN_EINVALID)
        skein_sim_fail(sim, "%s", why);
    if (rc < 0)
        return rc;
    rc = skein_node_wait(node, why);
    skein_node_close(node);
    return rc;
}

static unsigned
draw(unsigned count)
{
    return (unsigned)(skein_random() % count);
}

/* Asks random nodes until one knows the outcome. Returns the number in the reply, or 0. */
static uint64_t
insist(const char *path, char *out_reply, size_t reply_bytes)
{
    char url[256];
    const struct skein_http_request request = {"POST", url};
    for (int status = 0; status != 200 && status != 409;) {
        snprintf(url, sizeof url, "http://10.0.0.%u:7001/%s", 1 + draw(3), path);
        status = skein_sim_fetch(&request, out_reply, reply_bytes);
    }
    return strtoull(out_reply, NULL, 10);
}

static uint64_t
post(struct client *client, const char *action, unsigned item, unsigned to, int count, uint64_t ms)
{
    char path[200], reply[32];
    if (!client->session)
        client->session = insist("session", reply, sizeof reply);
    snprintf(path, sizeof path,
             "%s?item=%u/%u&to=%u/%u&count=%d&ms=%" PRIu64 "&session=%" PRIu64 "&sequence=%" PRIu64,
             action, item / 2, item, to / 2, to, count, ms, client->session, ++client->sequence);
    return insist(path, reply, sizeof reply);
}

/* Returns the number of reserved pieces. */
static int64_t
scan(const struct model *model, bool is_at_rest)
{
    char reply[1024];
    unsigned seen[ITEM_COUNT] = {0};
    int64_t reserved_count = 0;
    (void)insist("stock", reply, sizeof reply);
    for (char *at = reply; (at = strchr(at, '/'));) {
        unsigned long item = strtoul(at + 1, &at, 10) % (unsigned long)ITEM_COUNT;
        struct stock stock = {strtoll(at, &at, 10)};
        stock.reserved = strtoll(at, &at, 10);
        if (stock.free < 0 || stock.reserved < 0 ||
            (is_at_rest && stock.free + stock.reserved != model->pieces[item]))
            skein_sim_fail(model->sim,
                           "item %lu has %" PRId64 " free and %" PRId64
                           " reserved pieces, and %" PRId64 " in the model",
                           item, stock.free, stock.reserved, model->pieces[item]);
        seen[item]++;
        reserved_count += stock.reserved;
    }
    for (unsigned item = 0; item < ITEM_COUNT; item++)
        if (seen[item] != 1)
            skein_sim_fail(model->sim, "a scan has item %u %u times", item, seen[item]);
    return reserved_count;
}

static void
run_client(void *arg)
{
    struct model *model = arg;
    struct client client = {0};
    for (unsigned round = 0; round < 20 || !skein_sim_calm(model->sim); round++) {
        /* All clients take from the same item for a while, so that they meet its locks. */
        unsigned item = (unsigned)(skein_now_ns() / (100 * SKEIN_MS)) % ITEM_COUNT,
                 choice = draw(8);
        unsigned to = choice < 2 ? item ^ 1 : draw(ITEM_COUNT);
        int count = 1 + (int)draw(OPENING_COUNT);
        if (choice < 4) {
            if (!post(&client, choice < 2 ? "relabel" : "transfer", item, to, count, 0))
                continue;
            model->pieces[item] -= count;
            model->pieces[to] += count;
        } else if (choice < 7) {
            uint64_t end_ms = post(&client, "reserve", to, 0, 1, draw(2000));
            if (!end_ms || draw(4) > 0 || !post(&client, "sell", to, 0, 1, end_ms))
                continue;
            (void)post(&client, "add", item, 0, 1, 0);
            model->pieces[to]--;
            model->pieces[item]++;
        } else {
            (void)scan(model, false);
        }
    }
}

static int
run_clients(struct skein_sim *sim, void *arg)
{
    struct model model = {sim};
    struct client client = {0};
    struct skein_scope scope;
    int rc = 0;
    for (unsigned item = 0; item < ITEM_COUNT; item++) {
        (void)post(&client, "add", item, 0, OPENING_COUNT, 0);
        model.pieces[item] = OPENING_COUNT;
    }
    skein_scope_init(&scope);
    for (unsigned i = 0; i < CLIENT_COUNT && rc == 0; i++)
        rc = skein_spawn(&scope, "client", run_client, &model, SKEIN_STACK_LARGE);
    skein_scope_join(&scope);
    while (rc == 0 && scan(&model, true) > 0) /* every reservation must lapse */
        rc = skein_sleep(skein_deadline_in(SKEIN_SECOND));
    return rc;
}

int
main(int argc, char **argv)
{
    struct skein_sim_program program = SKEIN_SIM_PROGRAM_INIT;
#ifdef SKEIN_MUTATIONS
    if (argc > 2 && strcmp(argv[argc - 2], "--mutation") == 0) {
        mutation_select(mutation_find(argv[argc - 1]));
        argc -= 2;
    }
#endif
    program.options.shard_count = 2;
    program.options.faults_ns = 20 * SKEIN_SECOND;
    program.options.fault_gap_ns_max = 3 * SKEIN_SECOND;
    program.options.node_main = run_node;
    program.options.workload_main = run_clients;
    return skein_sim_main(&program, argc, argv);
}
