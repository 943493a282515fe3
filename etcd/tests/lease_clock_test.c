/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: no lease ends early while leaders with slow commits hand over to each other. A leader holds
 * its writes during a transfer, so it is deposed with seconds of ticks in flight. Each node grants
 * leases and times them in its own state, because a client would learn of their end too late. */
#include <inttypes.h>
#include <string.h>

#include "etcd/proto/lease.pb-c.h"
#include "etcd/service/service.h"
#include "etcd/sim/client.h"
#include "etcd/state/lease.h"
#include "etcd/state/machine.h"
#include "skein/members.h"

#define NODE_COUNT 3u
#define SEED_COUNT 4u
#define ROUND_COUNT 8u

struct site {
    struct skein_sim *sim;
    struct skein_node *node;
};

static bool wants_transfer;
static uint32_t transfer_count, ended_count;
static int64_t last_lease;

static int
pause_ms(int64_t ms)
{
    return skein_sleep(skein_deadline_in((uint64_t)ms * MS_NS));
}

static bool
grant(struct skein_node *node, int64_t id)
{
    Etcdserverpb__LeaseGrantRequest message = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    struct etcd_buffer command = {0};
    struct skein_bytes reply = {0};
    message.id = id;
    message.ttl = ETCD_TTL_S_MIN;
    etcd_command_begin(&command, ETCD_COMMAND_GRANT, (struct etcd_user){0});
    etcd_encode(&command, &message.base);
    const struct skein_partition_request request = {
        .key = "", .command = command.data, .command_bytes = command.count, .write = true};
    int rc = skein_node_request(node, &request, &reply, SKEIN_NEVER);
    struct etcd_span fields = etcd_span_of_bytes(reply);
    bool is_granted = rc == 0 && etcd_reply_take(&fields, &(int64_t){0}) == ETCD_OK;
    skein_bytes_unref(&reply);
    etcd_buffer_deinit(&command);
    return is_granted;
}

static void
lease_main(void *arg)
{
    const struct site *site = arg;
    uint64_t asked_ns = skein_now_ns();
    int64_t id = ++last_lease;
    void *store;
    if (!grant(site->node, id) || skein_node_local(site->node, true, &store, SKEIN_NEVER) < 0)
        return;
    while (etcd_lease_get(store, id, &(struct etcd_lease){0}))
        if (pause_ms(100) < 0 || skein_node_local(site->node, false, &store, SKEIN_NEVER) < 0)
            return;
    ended_count++;
    /* The nodes' clocks may differ a little in speed. */
    uint64_t lived_ms = (skein_now_ns() - asked_ns) / MS_NS;
    if (lived_ms < ETCD_TTL_S_MIN * 990)
        skein_sim_fail(site->sim, "a lease of %d s ended after %" PRIu64 " ms", ETCD_TTL_S_MIN,
                       lived_ms);
}

static int
node_main(struct skein_sim *sim, uint32_t number, void *arg)
{
    char flags[300], *argv[12], *rest, why[SKEIN_WHY_BYTES_MAX];
    int argc = 0;
    snprintf(flags, sizeof(flags),
             "--allow-plaintext --data=etcd --segment-bytes=256K --tick-ms=1000 --node=%u "
             "--command-timeout-ms=30000 --peers=1=10.0.0.1:2380,2=10.0.0.2:2380,3=10.0.0.3:2380",
             number);
    for (char *word = strtok_r(flags, " ", &rest); word; word = strtok_r(NULL, " ", &rest))
        argv[argc++] = word;
    struct etcd_service *service;
    int rc = etcd_service_open(&service, argc, argv, why);
    if (rc < 0) {
        skein_sim_fail(sim, "%s", why);
        return rc;
    }
    struct site site = {sim, etcd_service_node(service)};
    struct skein_scope leases;
    skein_scope_init(&leases);
    while (pause_ms(client_draw(100, 500)) == 0) {
        struct skein_node_status status;
        skein_node_status(site.node, &status);
        if (wants_transfer && status.leads &&
            !skein_members_transfer(skein_node_replica(site.node), number % NODE_COUNT + 1, why)) {
            wants_transfer = false;
            transfer_count++;
        }
        if (skein_spawn(&leases, "lease", lease_main, &site, SKEIN_STACK_LARGE) < 0)
            skein_sim_fail(sim, "cannot start a fiber");
    }
    skein_scope_cancel(&leases);
    skein_scope_join(&leases);
    etcd_service_close(service);
    return 0;
}

static void
slow_links(struct skein_sim *sim, int64_t delay_ms)
{
    for (uint32_t from = 1; from <= NODE_COUNT; from++)
        for (uint32_t to = 1; to <= NODE_COUNT; to++)
            if (from != to)
                skein_sim_slow(sim, from, to, (uint64_t)delay_ms * MS_NS);
}

static void
transfer(void)
{
    for (wants_transfer = true; wants_transfer;)
        (void)pause_ms(10);
}

static int
workload_main(struct skein_sim *sim, void *arg)
{
    for (ended_count = 0; ended_count == 0;)
        (void)pause_ms(100);
    for (uint32_t round = 0; round < ROUND_COUNT; round++) {
        int64_t delay_ms = client_draw(500, 1500);
        slow_links(sim, delay_ms);
        (void)pause_ms(6 * delay_ms);
        transfer();
        (void)pause_ms(client_draw(delay_ms, 3 * delay_ms));
        slow_links(sim, 1);
        (void)pause_ms(delay_ms);
        transfer();
        (void)pause_ms(3000);
    }
    if (ended_count < 10 * ROUND_COUNT)
        skein_sim_fail(sim, "only %u leases have ended", ended_count);
    return 0;
}

int
main(void)
{
    int status = 0;
    for (uint64_t seed = 1; seed <= SEED_COUNT; seed++) {
        const struct skein_sim_options options = {.seed = seed,
                                                  .node_count = NODE_COUNT,
                                                  .node_main = node_main,
                                                  .workload_main = workload_main,
                                                  .time_ns_max = 600 * SECOND_NS};
        struct skein_sim_result result;
        wants_transfer = false;
        if (skein_sim_run(&options, &result) < 0 || result.verdict != SKEIN_SIM_PASSED) {
            printf("seed %" PRIu64 ": %s\n", seed, result.why);
            status = 1;
        }
    }
    printf("%u transfers\n", transfer_count);
    return status;
}
