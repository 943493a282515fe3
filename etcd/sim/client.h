/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_SIM_CLIENT_H
#define ETCD_SIM_CLIENT_H

#include "etcd/proto/pair.pb-c.h"
#include "etcd/sim/record.h"
#include "etcd/wire/message.h"
#include "etcd/wire/units.h"
#include "skein/sim.h"

/* The clients of a simulation. They run on one machine, and reach the nodes with gRPC. */

#define CLIENT_PORT 2379

/* What a seed has drawn for the nodes. */
struct conditions {
    uint32_t node_count;
    uint32_t stretch;       /* as in struct clients */
    uint64_t sync_delay_ns; /* of all disks, while the end of a lease is timed */
    bool has_memory_limit;  /* of NEIGHBOURS_LIMIT_BYTES */
};

struct clients {
    struct skein_sim *sim;
    struct record *record;
    uint32_t node_count;
    uint32_t stretch; /* timeouts are multiplied by this factor for distant nodes */
    struct skein_rpc_channel *channels[SKEIN_SIM_NODES_MAX];
    int64_t seen; /* the newest revision that any client knows */
    /* For each node, the newest revision in its replies to writes. */
    int64_t written[SKEIN_SIM_NODES_MAX];
    bool has_stopped; /* no more requests are sent, and the watches end once they reach `seen` */
    int64_t last_value, last_lease;
    int64_t leases[3]; /* recently granted leases, or 0 */
};

static inline int64_t
client_draw(int64_t low, int64_t high)
{
    return low + (int64_t)(skein_random() % (uint64_t)(high - low + 1));
}

static inline bool
client_one_in(int64_t count)
{
    return client_draw(1, count) == 1;
}

/* ---- client.c ---- */

extern const struct skein_rpc_codec client_codec;

void client_pause(int64_t ms_max);
/* client_see - note that @revision exists. */
void client_see(struct clients *clients, int64_t revision);
/* client_keys - convert the model's keys @first to @last to a request's key and range_end. */
void client_keys(int64_t first, int64_t last, ProtobufCBinaryData *out_key,
                 ProtobufCBinaryData *out_end);
/* client_pair - decode @pair, which may be NULL. Bytes that no client wrote fail the run. */
struct model_pair client_pair(struct clients *clients, const Mvccpb__KeyValue *pair);
/* client_send - record @given, send it to @node (from 0), and return it with its outcome. */
const struct request *client_send(struct clients *clients, uint32_t node,
                                  const struct request *given);
/* client_demand - make a call that is not recorded, and repeat it while the node is unavailable.
 * Any other error fails the run, and the function then never returns. Close *@out_call after using
 * the response. If @out_call is NULL, the response is discarded. */
void *client_demand(struct clients *clients, uint32_t node, const char *path, const void *request,
                    struct skein_rpc_call **out_call);
/* client_method - the method that has this gRPC path. */
const struct skein_rpc_method *client_method(const char *path);

/* ---- watcher.c: fibers that take a struct clients ---- */

/* watcher_record_history - watch all keys, and store each revision's changes in the record. */
void watcher_record_history(void *clients);
/* watcher_run_random - record the deliveries of several watches on one stream. */
void watcher_run_random(void *clients);

/* ---- expiry.c and neighbours.c: trials after the faults, which the record does not cover ---- */

/* expiry_judge - check that a lease ends on time, and does not age while nothing can commit. */
void expiry_judge(struct clients *clients, uint64_t sync_delay_ns);

/* Under this limit, a node's table may grow to 5 MiB. */
#define NEIGHBOURS_LIMIT_BYTES (UINT64_C(42) << 20)

/* neighbours_judge - check that idle and stalled clients get nobody else refused. */
void neighbours_judge(struct clients *clients);
/* neighbours_run_stalled - a fiber that opens watches during the faults, and never reads them. */
void neighbours_run_stalled(void *clients);

/* ---- workload.c ---- */

/* workload_run - run all clients until the faults have ended and the cluster is at rest. */
int workload_run(struct skein_sim *sim, const struct conditions *conditions, struct record *record);

#endif
