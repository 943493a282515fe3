/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The store in blobs.c keeps every acknowledged blob through crashes and power losses.
 *
 *   cc -o simulate simulate.c blobs.c $(pkg-config --cflags --libs skein-sim)
 *   ./simulate --seeds 100
 */
#include <string.h>

#include "blobs.h"
#include "skein/sim.h"

#define KEY_COUNT 16
#define BYTES_MAX 80000
#define MS_NS UINT64_C(1000000)

/* What the clients know. Global variables survive the machine's crashes. */
static struct client {
    uint32_t version; /* the last that was acknowledged or read; the next may be in flight */
    bool has_finished;
    uint8_t wanted[BYTES_MAX], got[BYTES_MAX];
} clients[KEY_COUNT];
static struct skein_service *blobs;

static struct blob
blob_of(size_t key, uint32_t version)
{
    struct blob blob = {key, clients[key].wanted, 1 + (version + key) * 7919 % BYTES_MAX};
    memset(blob.data, (uint8_t)(version + 16 * key), blob.bytes);
    return blob;
}

static bool
is_version(size_t key, int64_t result, uint32_t version)
{
    struct blob blob = blob_of(key, version);
    if (version == 0)
        return result == -SKEIN_ENOTFOUND;
    return result == (int64_t)blob.bytes && memcmp(blob.data, clients[key].got, blob.bytes) == 0;
}

static int
get_and_put(void *sim, size_t key)
{
    struct client *client = &clients[key];
    unsigned shard = key % BLOBS_SHARD_COUNT;
    do {
        struct blob blob = {key, client->got, BYTES_MAX};
        int64_t rc = skein_service_invoke_on(blobs, shard, blobs_get, &blob, SKEIN_NEVER);
        if (!is_version(key, rc, client->version) && !is_version(key, rc, ++client->version))
            skein_sim_fail(sim, "key %zu has lost version %u", key, client->version - 1);
        client->has_finished = skein_sim_calm(sim);
        /* Some keys rarely change, so that their only copy is one that compaction has made. */
        if (client->version > 0 && skein_random() % (1 + key * key) != 0)
            continue;
        blob = blob_of(key, client->version + 1);
        if ((rc = skein_service_invoke_on(blobs, shard, blobs_put, &blob, SKEIN_NEVER)) < 0)
            skein_sim_fail(sim, "a put has failed: %s", skein_error_text((int)rc));
        client->version++;
    } while (skein_sleep(skein_deadline_in((10 + 10 * key) * MS_NS)) == 0);
    return 0;
}

static int64_t
limit_disk(void *arg)
{
    return skein_io_limit(&(struct skein_io_properties){10000, 10000, 20000000, 20000000});
}

static int
node(struct skein_sim *sim, uint32_t number, void *arg)
{
    char folder[] = "data/blobs";
    int rc = skein_call_all(limit_disk, NULL, NULL, SKEIN_NEVER);
    if (rc < 0 || (rc = skein_sharded_service_start(&blobs, &blobs_ops, folder)) < 0)
        return rc;
    rc = skein_for_each(KEY_COUNT, KEY_COUNT, get_and_put, sim);
    skein_service_stop(blobs);
    return rc;
}

static int
wait_for_clients(struct skein_sim *sim, void *arg)
{
    for (size_t key = 0; key < KEY_COUNT; key++)
        while (!clients[key].has_finished)
            skein_sleep(skein_deadline_in(100 * MS_NS));
    return 0;
}

static void
forget_last_run(struct skein_sim_options *options)
{
    memset(clients, 0, sizeof clients);
}

int
main(int argc, char **argv)
{
    struct skein_sim_program program = SKEIN_SIM_PROGRAM_INIT;
    program.prepare = forget_last_run;
    program.options.node_count = 1;
    program.options.shard_count = BLOBS_SHARD_COUNT;
    program.options.node_main = node;
    program.options.workload_main = wait_for_clients;
    program.options.faults =
        SKEIN_SIM_CRASH | SKEIN_SIM_POWER_LOSS | SKEIN_SIM_TORN | SKEIN_SIM_REORDER;
    program.options.faults_ns = 10000 * MS_NS;
    return skein_sim_main(&program, argc, argv);
}
