/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Two keys that come and go many times a second. A writer creates each before it deletes
 * the other, with plain commands that take no locks, so one of them exists at every instant.
 * Meanwhile readers ask for both at once, and must never find neither.
 *
 * The work comes in short bursts. Each has new keys, because a write with an unknown outcome may
 * still happen later.
 */
#include <stdio.h>

#include "kv/sim/transactions/transactions.h"

#define READER_COUNT 6
#define BURST_NS SECOND_NS
#define DWELL_NS_MAX (40 * MS_NS)

struct burst {
    struct sim_cluster *cluster;
    char keys[2][32];
    uint64_t end_ns;
};

static bool
goes_on(const struct burst *burst)
{
    return skein_sleep(skein_deadline_in(skein_random() % DWELL_NS_MAX)) == 0 &&
           skein_now_ns() < burst->end_ns;
}

static void
reader_main(void *arg)
{
    const struct burst *burst = arg;
    struct kv_client *client = transactions_connect(burst->cluster, 0);
    int64_t count = 1;
    if (!client)
        return;
    while (count > 0 && goes_on(burst))
        count = TRANSACTIONS_ASK(client, "EXISTS", burst->keys[0], burst->keys[1]);
    /* A burst may outlast a short run, at whose end the other clients send FLUSHALL. */
    if (count == 0 && !burst->cluster->transactions->wide.flushes_all)
        sim_violation(burst->cluster, SIM_SAFETY,
                      "a read found neither %s nor %s, but one always exists", burst->keys[0],
                      burst->keys[1]);
    kv_client_close(client);
}

static void
run_burst(struct burst *burst, struct kv_client *writer)
{
    struct skein_scope readers;
    if (TRANSACTIONS_ASK(writer, "INCR", burst->keys[0]) < 0)
        return;
    burst->end_ns = skein_deadline_in(BURST_NS);
    skein_scope_init(&readers);
    for (int i = 0; i < READER_COUNT; i++)
        (void)!skein_spawn(&readers, "flicker", reader_main, burst, SKEIN_STACK_SMALL);
    for (int present = 0; goes_on(burst); present = !present)
        if (TRANSACTIONS_ASK(writer, "INCR", burst->keys[!present]) < 0 ||
            TRANSACTIONS_ASK(writer, "DEL", burst->keys[present]) < 0)
            break;
    burst->end_ns = 0;
    skein_scope_join(&readers);
}

/* The first and the last quarter of the slots are mostly in different partitions. */
static void
name_key(char out_key[32], uint32_t *number, uint32_t quarter)
{
    struct kv_arg key = {(const uint8_t *)out_key, 0};
    do
        key.count = (size_t)snprintf(out_key, 32, "flicker:%u", ++*number);
    while (kv_slot(key) / (KV_SLOT_COUNT / 4) != quarter);
}

void
flicker_main(void *arg)
{
    struct sim_cluster *cluster = arg;
    uint32_t number = 0;
    /* Bursts cost much work, so only some seeds have many. */
    uint64_t gap_ns_max = transactions_below(3) == 0 ? 200 * MS_NS : 10 * SECOND_NS;
    while (skein_sleep(skein_deadline_in(skein_random() % gap_ns_max)) == 0 && cluster->faults_on) {
        struct burst burst = {cluster};
        /* Before every node has transactions, such a read is not atomic. */
        if (!sim_transactions_are_on(cluster) || !cluster->transactions->are_due)
            continue;
        struct kv_client *writer = transactions_connect(cluster, 0);
        if (!writer)
            continue;
        name_key(burst.keys[0], &number, 0);
        name_key(burst.keys[1], &number, 3);
        run_burst(&burst, writer);
        kv_client_close(writer);
    }
}
