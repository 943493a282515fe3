/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Watches, locks and elections wait for this node's own copy of the state. If that copy is cut off
 * from the leader, or its disk hangs, they would wait in silence while the cluster goes on. So the
 * node finds out whether it is left behind, and then ends those calls, which clients resume
 * elsewhere.
 */
#include "etcd/api/server.h"
#include "skein/log.h"

#define PAUSE_NS (2000 * MS_NS)
/* The timeouts of the read barrier and of the query to the leader, as multiples of the peer
 * timeout. The barrier must outlast an election, and the query needs time for a detour through a
 * third node. */
#define BARRIER_TIMEOUTS 5u
#define ANSWER_TIMEOUTS 2u
/* The node counts as left behind after this many failed checks in a row. One is not enough, because
 * a read barrier also fails during an election that ends just afterwards. */
#define FAILURES_MIN 2u

/* Tests whether the leader answers an empty query. If the leader cannot be reached directly, the
 * query takes a detour through a third node. */
static bool
leader_answers(struct etcd_server *server)
{
    const struct skein_partition_request request = {.key = "", .command = ""};
    struct skein_bytes reply = {0};
    int rc = skein_node_request(
        server->node, &request, &reply,
        skein_deadline_in(ANSWER_TIMEOUTS * skein_node_peer_timeout_ns(server->node)));
    skein_bytes_unref(&reply);
    return rc == 0;
}

static bool
is_behind(struct etcd_server *server)
{
    void *machine;
    return server->is_ready &&
           skein_node_local(server->node, true, &machine,
                            skein_deadline_in(BARRIER_TIMEOUTS *
                                              skein_node_peer_timeout_ns(server->node))) < 0 &&
           leader_answers(server);
}

void
etcd_lag_main(void *arg)
{
    struct etcd_server *server = arg;
    for (uint32_t failure_count = 0; skein_sleep(skein_deadline_in(PAUSE_NS)) == 0;) {
        failure_count = is_behind(server) ? failure_count + 1 : 0;
        if (failure_count == FAILURES_MIN)
            skein_log(SKEIN_LOG_WARN, "etcd",
                      "ending watches because the cluster commits without this node",
                      "watches=%llu", (unsigned long long)server->watch_count);
        server->is_left_behind = failure_count >= FAILURES_MIN;
    }
}
