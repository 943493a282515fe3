/* SPDX-License-Identifier: Apache-2.0 */
/* Times the end of a lease whose holder has died. */
#include <inttypes.h>

#include "etcd/proto/kv.pb-c.h"
#include "etcd/proto/lease.pb-c.h"
#include "etcd/sim/client.h"

/* Beyond the second that the manual allows, the leader's first tick and the deletion take a commit
 * each. One more is for their variation. */
#define LATE_COMMITS 3u

struct trial {
    struct clients *clients;
    uint32_t node;
    int64_t lease;
    uint64_t term;
    bool had_election;
};

static void
slow_all_disks(struct clients *clients, uint64_t delay_ns)
{
    for (uint32_t node = 1; node <= clients->node_count; node++)
        skein_sim_slow_disk(clients->sim, node, delay_ns);
}

/* Deletes all keys, which also makes space under a quota. Returns how long that took. */
static uint64_t
time_commit(struct trial *trial)
{
    Etcdserverpb__DeleteRangeRequest request = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    uint64_t began_ns = skein_now_ns();
    client_keys(0, MODEL_KEY_COUNT - 1, &request.key, &request.range_end);
    client_demand(trial->clients, trial->node, "/etcdserverpb.KV/DeleteRange", &request, NULL);
    return skein_now_ns() - began_ns;
}

static void
grant(struct trial *trial, uint64_t ttl_ns)
{
    Etcdserverpb__LeaseGrantRequest request = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    struct skein_rpc_call *call;
    request.ttl = (int64_t)(ttl_ns / SECOND_NS);
    const Etcdserverpb__LeaseGrantResponse *response = client_demand(
        trial->clients, trial->node, "/etcdserverpb.Lease/LeaseGrant", &request, &call);
    trial->lease = response->id;
    trial->term = response->header->raft_term;
    skein_rpc_close(call);
}

static bool
is_alive(struct trial *trial)
{
    Etcdserverpb__LeaseTimeToLiveRequest request = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    struct skein_rpc_call *call;
    request.id = trial->lease;
    const Etcdserverpb__LeaseTimeToLiveResponse *response = client_demand(
        trial->clients, trial->node, "/etcdserverpb.Lease/LeaseTimeToLive", &request, &call);
    bool lives = response->ttl >= 0;
    trial->had_election |= response->header->raft_term != trial->term;
    skein_rpc_close(call);
    return lives;
}

void
expiry_judge(struct clients *clients, uint64_t sync_delay_ns)
{
    struct trial trial = {clients, (uint32_t)client_draw(0, clients->node_count - 1)};
    uint64_t ttl_ns = 4 * SECOND_NS * clients->stretch, outage_ns = 0;
    slow_all_disks(clients, sync_delay_ns);
    uint64_t commit_ns = time_commit(&trial), asked_ns = skein_now_ns();
    grant(&trial, ttl_ns);
    uint64_t granted_ns = skein_now_ns();
    if (client_one_in(4)) {
        outage_ns = ttl_ns;
        (void)skein_sleep(skein_deadline_in(ttl_ns / 4));
        slow_all_disks(clients, outage_ns);
        (void)skein_sleep(skein_deadline_in(outage_ns));
        slow_all_disks(clients, sync_delay_ns);
    }
    uint64_t alive_ns = granted_ns;
    for (uint64_t now_ns = skein_now_ns(); is_alive(&trial); now_ns = skein_now_ns()) {
        alive_ns = now_ns;
        uint64_t took_ns = time_commit(&trial);
        if (took_ns > commit_ns)
            commit_ns = took_ns;
        client_pause(400);
    }
    /* The clocks may differ a little in speed, and the leader needs time to notice an outage. */
    bool is_early = skein_now_ns() - asked_ns < ttl_ns / 100 * 99 + outage_ns / 2;
    bool is_late = !trial.had_election && alive_ns - granted_ns > ttl_ns + outage_ns + SECOND_NS +
                                                                      LATE_COMMITS * commit_ns;
    if (is_early || is_late)
        skein_sim_fail(clients->sim,
                       "a lease of %" PRIu64 " ms ended after %" PRIu64
                       " ms, with commits of up to %" PRIu64 " ms and an outage of %" PRIu64 " ms",
                       ttl_ns / MS_NS, (skein_now_ns() - granted_ns) / MS_NS, commit_ns / MS_NS,
                       outage_ns / MS_NS);
}
