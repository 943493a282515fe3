/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: when the disk of a simulated skein-etcd hangs, its watch gets the cluster's next event or
 * is ended within 30 s. Each node takes its turn, so the leader is among them. The test lies
 * outside etcd/, because the public interface of the simulator cannot make a disk hang. */
#include <stdlib.h>
#include <string.h>

#include "etcd/proto/watch.pb-c.h"
#include "etcd/service/service.h"
#include "etcd/sim/client.h"
#include "sim/user/user.h"
#include "sim/world/disk.h"
#include "skein/memory.h"

#define NODE_COUNT 3u
#define LIMIT_BYTES (UINT64_C(1) << 30)

static uint32_t victim; /* from 0 */

static int
node_main(struct skein_sim *sim, uint32_t number, void *arg)
{
    char flags[200], *argv[8], *rest, why[SKEIN_WHY_BYTES_MAX];
    int argc = 0;
    snprintf(flags, sizeof(flags),
             "--allow-plaintext --data=etcd --listen=0.0.0.0:%d --segment-bytes=256K --node=%u "
             "--allow-unauthenticated --peers=1=10.0.0.1:2380,2=10.0.0.2:2380,3=10.0.0.3:2380",
             CLIENT_PORT, number);
    for (char *word = strtok_r(flags, " ", &rest); word; word = strtok_r(NULL, " ", &rest))
        argv[argc++] = word;
    skein_sim_limit_memory(sim, number, LIMIT_BYTES);
    if (skein_memory_current_limit_bytes() != LIMIT_BYTES)
        skein_sim_fail(sim, "the node does not see its memory limit");
    struct etcd_service *service;
    int rc = etcd_service_open(&service, argc, argv, why);
    if (rc < 0) {
        skein_sim_fail(sim, "%s", why);
        return rc;
    }
    rc = skein_node_wait(etcd_service_node(service), why);
    etcd_service_close(service);
    return rc;
}

static void
put(struct clients *clients, uint32_t node)
{
    const struct request request = {.txn.op_counts[1] = 1,
                                    .txn.ops[1][0] = {MODEL_PUT, 0, 0, ++clients->last_value}};
    while (client_send(clients, node, &request)->outcome != OUTCOME_DONE)
        client_pause(400);
}

static struct skein_rpc_call *
open_watch(struct clients *clients, uint64_t deadline_ns)
{
    static const struct skein_rpc_method method = {.path = "/etcdserverpb.Watch/Watch",
                                                   .codec = &client_codec,
                                                   .response_type =
                                                       &etcdserverpb__watch_response__descriptor,
                                                   .client_streams = true,
                                                   .server_streams = true};
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchCreateRequest body = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    struct skein_rpc_call *call = skein_rpc_open(clients->channels[victim], &method, deadline_ns);
    void *response;
    client_keys(0, 0, &body.key, &body.range_end);
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &body;
    if (skein_rpc_send(call, &request) < 0 || skein_rpc_recv(call, &response) != 1)
        skein_sim_fail(clients->sim, "the watch was not created");
    return call;
}

static int
workload_main(struct skein_sim *sim, void *record)
{
    struct clients clients = {
        .sim = sim, .record = record, .node_count = NODE_COUNT, .seen = 1, .stretch = 1};
    for (uint32_t i = 0; i < NODE_COUNT; i++) {
        char target[32], why[SKEIN_WHY_BYTES_MAX];
        snprintf(target, sizeof(target), "10.0.0.%u:%d", i + 1, CLIENT_PORT);
        int rc = skein_rpc_channel_open_why(&clients.channels[i], target, NULL, why);
        if (rc < 0)
            return rc;
        put(&clients, i);
    }
    (void)skein_sleep(skein_deadline_in(1000 * MS_NS));
    struct skein_rpc_call *call = open_watch(&clients, skein_deadline_in(120000 * MS_NS));
    sim_disk_faults(sim->nodes[victim].host->disk)->is_hung = true;

    /* The first entry may still be applied there, if the others' disks commit it. */
    put(&clients, (victim + 1) % NODE_COUNT);
    put(&clients, (victim + 1) % NODE_COUNT);
    uint64_t written_ns = skein_now_ns();
    void *response;
    bool has_event = false;
    while (!has_event && skein_rpc_recv(call, &response) == 1) {
        const Etcdserverpb__WatchResponse *got = response;
        has_event = got->n_events > 0 && got->header->revision >= clients.seen;
    }
    uint64_t ms = (skein_now_ns() - written_ns) / MS_NS;
    printf("node %u: the watch %s after %llu ms\n", victim + 1,
           has_event ? "got its event" : "was ended", (unsigned long long)ms);
    if (ms > 30000)
        skein_sim_fail(sim, "the watch was silent for too long");
    skein_rpc_close(call);
    for (uint32_t i = 0; i < NODE_COUNT; i++)
        skein_rpc_channel_close(clients.channels[i]);
    return 0;
}

int
main(void)
{
    for (victim = 0; victim < NODE_COUNT; victim++) {
        struct skein_sim_options options = {.seed = 1,
                                            .node_count = NODE_COUNT,
                                            .node_main = node_main,
                                            .workload_main = workload_main,
                                            .arg = calloc(1, sizeof(struct record)),
                                            .time_ns_max = 180000 * MS_NS};
        struct skein_sim_result result;
        int rc = skein_sim_run(&options, &result);
        free(options.arg);
        if (rc < 0 || result.verdict != SKEIN_SIM_PASSED) {
            printf("node %u: %s\n", victim + 1, result.why);
            return 1;
        }
    }
    return 0;
}
