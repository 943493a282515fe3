/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Messaging under loss, partitions, pauses, crashes and slow peers. No reply reaches the wrong
 * request, sent equals received plus counted drops, memory stays within budget, and close returns.
 *
 *     msg_sim_test COUNT [FIRST_SEED]
 *
 * Every node runs a replier, a subscriber and two pullers, all slow at times. The workload's
 * machine, which never fails, talks to them. What the nodes receive is noted in a ledger outside
 * the simulation, which survives their crashes.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/arena.h"
#include "base/mem.h"
#include "base/units.h"
#include "skein/fiber.h"
#include "skein/msg.h"
#include "skein/sim.h"

#define LINGER_NS (300 * MS_NS)
#define EXPECT(condition) \
    ((condition) ? (void)0 : skein_sim_fail(run.sim, "line %d: %s", __LINE__, #condition))

enum { NODE_COUNT = 2, ID_COUNT = 1 << 14, BODY_BYTES_MAX = 6000, BUDGET = 32 << 10 };
/* A flow's port is 7000 plus its kind. Each BRIEF socket sends a few messages and is closed. */
enum kind { REQUESTS, PUBLICATIONS, JOBS, BRIEF, KIND_COUNT };

struct flow {
    enum kind kind;
    uint32_t node;
    uint32_t sent_count, received_count;
    uint64_t gap_count, receiver_drop_count;
    uint8_t received[ID_COUNT], confirmed[ID_COUNT];
};

static struct run {
    struct skein_sim *sim;
    enum skein_msg_dialect dialect;
    enum skein_msg_overflow overflow;
    enum skein_msg_compression compression;
    bool resend;
    unsigned boot_counts[NODE_COUNT + 1];
    struct flow flows[NODE_COUNT + 1][KIND_COUNT];
    uint8_t outcomes[ID_COUNT];
} run;

static struct {
    uint64_t replies, failures, received, drops, unconfirmed, exact, closes, crashes;
    size_t bytes_max;
} totals;

static uint64_t
below(uint64_t limit)
{
    return skein_random() % limit;
}

static void
nap(uint64_t ns_max)
{
    skein_sleep(skein_deadline_in(below(ns_max)));
}

/* A body's size and bytes follow from its id, so that any mix-up shows. */
static struct skein_msg
make_message(uint32_t id, uint8_t buffer[BODY_BYTES_MAX])
{
    size_t count = sizeof(id) + (id * 2654435761u >> 8) % (id % 4 ? 200 : BODY_BYTES_MAX - 4);
    memset(buffer, (int)(id & 0xff), count);
    memcpy(buffer, &id, sizeof(id));
    return skein_msg_of(buffer, count);
}

static uint32_t
id_of(const struct skein_msg *message, size_t skipped)
{
    uint8_t buffer[BODY_BYTES_MAX];
    uint32_t id = 0;
    if (message->body.count < skipped + sizeof(id)) {
        skein_sim_fail(run.sim, "a message of %zu bytes", message->body.count);
        return 0;
    }
    struct skein_bytes body =
        skein_bytes_static(message->body.data + skipped, message->body.count - skipped);
    memcpy(&id, body.data, sizeof(id));
    EXPECT(id < ID_COUNT && skein_bytes_equal(body, make_message(id, buffer).body));
    return id % ID_COUNT;
}

static uint64_t
drop_count(const struct skein_msg_stats *stats)
{
    uint64_t count = 0;
    for (int reason = 0; reason < SKEIN_MSG_DROP_COUNT; reason++)
        count += stats->traffic.drop_counts[reason];
    return count;
}

/* Both what the socket counts and what its machine has really allocated. */
static struct skein_msg_stats
check_memory(struct skein_msg_socket *socket)
{
    struct skein_msg_stats stats;
    skein_msg_stats_read(socket, &stats);
    uint64_t limit = (uint64_t)2 * BUDGET + (stats.peer_count + 1) * (BODY_BYTES_MAX + 512);
    EXPECT(stats.traffic.send_queue_bytes <= limit);
    EXPECT(stats.traffic.recv_queue_bytes <= limit);
    size_t used = arena_used_bytes(arena_owner(socket));
    EXPECT(used <= 4 << 20);
    if (used > totals.bytes_max)
        totals.bytes_max = used;
    return stats;
}

static struct skein_msg_socket *
open_socket(enum skein_msg_pattern pattern)
{
    struct skein_msg_options options = {
        .overflow = pattern == SKEIN_MSG_PUB ? run.overflow : 0,
        .peer_send_bytes_max = BUDGET,
        .peer_recv_bytes_max = BUDGET,
        .send_bytes_max = (size_t)2 * BUDGET,
        .recv_bytes_max = (size_t)2 * BUDGET,
        .timeout_ns = 1500 * MS_NS,
        .handshake_ns = 1000 * MS_NS,
        .reconnect_ns_max = 500 * MS_NS,
        .heartbeat_ns = 200 * MS_NS,
        .linger_ns = LINGER_NS,
        .compression = run.compression,
        .compress_bytes_min = 4000,
        .resend = pattern == SKEIN_MSG_REQ && run.resend,
        .dedup_bytes_max = 1 << 20,
    };
    struct skein_msg_socket *socket;
    int rc = skein_msg_open(&socket, pattern, &options, NULL);
    skein_assert(rc == 0);
    return socket;
}

static void
attach(struct skein_msg_socket *socket, uint32_t node, enum kind kind, bool listens)
{
    char url[SKEIN_MSG_URL_BYTES] = "tcp://";
    struct skein_endpoint endpoint = {.addr = skein_sim_addr(node, (uint16_t)(7000 + kind))};
    struct skein_msg_endpoint_options options = {.dialect = run.dialect};
    skein_net_format(&endpoint, url + strlen(url));
    EXPECT((listens ? skein_msg_listen : skein_msg_connect)(socket, url, &options, NULL) >= 0);
}

/* ---- the nodes ---- */

static void
note(struct flow *flow, const struct skein_msg *message)
{
    /* In SP the topic stays in front of the body. */
    bool has_topic = flow->kind == PUBLICATIONS && run.dialect == SKEIN_MSG_DIALECT_SP;
    uint32_t id = id_of(message, has_topic ? 3 : 0);
    EXPECT(flow->received[id]++ == 0);
    flow->received_count++;
    flow->gap_count += message->gap_count;
}

static void
receive(void *arg)
{
    static const enum skein_msg_pattern patterns[] = {SKEIN_MSG_REP, SKEIN_MSG_SUB, SKEIN_MSG_PULL,
                                                      SKEIN_MSG_PULL};
    struct flow *flow = arg;
    struct skein_msg_socket *socket = open_socket(patterns[flow->kind]);
    EXPECT(flow->kind != PUBLICATIONS || skein_msg_subscribe(socket, "t.>", 3) == 0);
    attach(socket, flow->node, flow->kind, true);
    for (;;) {
        struct skein_msg batch[16];
        int n = skein_msg_recv_batch(socket, batch, 16, skein_deadline_in(500 * MS_NS));
        if (n == -SKEIN_ECANCELED)
            break;
        for (int i = n - 1; i >= 0; i--) { /* replies leave in another order */
            if (flow->kind != REQUESTS) {
                note(flow, &batch[i]);
                continue;
            }
            /* A resent request is delivered again only to a replier that has restarted. */
            uint32_t id = id_of(&batch[i], 0);
            EXPECT(flow->received[id] != run.boot_counts[flow->node] || !run.resend ||
                   run.dialect != SKEIN_MSG_DIALECT_MSG);
            flow->received[id] = (uint8_t)run.boot_counts[flow->node];
            if (below(4) == 0)
                nap(5 * MS_NS);
            int rc = skein_msg_reply(socket, &batch[i], &batch[i], SKEIN_NEVER);
            EXPECT(rc == 0 || rc == -SKEIN_ECANCELED);
        }
        skein_msg_release(batch, n > 0 ? (size_t)n : 0);
        struct skein_msg_stats stats = check_memory(socket);
        flow->receiver_drop_count = drop_count(&stats);
        if (!skein_sim_calm(run.sim) && below(60) == 0)
            nap(2000 * MS_NS);
    }
    skein_msg_close(socket, SKEIN_NEVER, NULL);
}

static int
node_main(struct skein_sim *sim, uint32_t node, void *arg)
{
    struct skein_scope scope;
    run.sim = sim;
    run.boot_counts[node]++;
    skein_scope_init(&scope);
    for (enum kind kind = 0; kind < KIND_COUNT; kind++)
        EXPECT(skein_spawn(&scope, "receive", receive, &run.flows[node][kind], SKEIN_STACK_LARGE) ==
               0);
    skein_scope_join(&scope);
    return 0;
}

/* ---- the workload ---- */

/* Take the outcomes that arrive until @deadline_ns. Returns how many there were. */
static uint32_t
take_outcomes(struct skein_msg_socket *socket, uint64_t deadline_ns)
{
    uint32_t count = 0;
    for (struct skein_msg reply; skein_msg_recv(socket, &reply, deadline_ns) == 0; count++) {
        EXPECT(reply.tag < ID_COUNT && run.outcomes[reply.tag]++ == 0);
        if (reply.status == 0)
            EXPECT(id_of(&reply, 0) == reply.tag);
        else
            EXPECT(reply.status == -SKEIN_ETIMEDOUT ||
                   (reply.status == -ECONNRESET && !run.resend));
        *(reply.status == 0 ? &totals.replies : &totals.failures) += 1;
        skein_msg_release(&reply, 1);
    }
    return count;
}

static void
request(void *arg)
{
    struct skein_msg_socket *socket = open_socket(SKEIN_MSG_REQ);
    uint8_t buffer[BODY_BYTES_MAX];
    uint32_t sent = 0, done = 0;
    for (uint32_t node = 1; node <= NODE_COUNT; node++)
        attach(socket, node, REQUESTS, false);
    while (!skein_sim_calm(run.sim) && sent < ID_COUNT - 16) {
        for (uint64_t burst = below(12); burst > 0; burst--) {
            struct skein_msg message = make_message(sent, buffer);
            message.tag = sent;
            sent += skein_msg_send_batch(socket, &message, 1, SKEIN_MSG_NOW) == 1;
        }
        done += take_outcomes(socket, skein_deadline_in(1 + below(200 * MS_NS)));
        check_memory(socket);
    }
    done += take_outcomes(socket, skein_deadline_in(10000 * MS_NS));
    EXPECT(done == sent);
    struct skein_msg message = make_message(sent, buffer), reply;
    /* Without heartbeats, a connection to a node that lost power may still look open. */
    int rc = -ECONNRESET;
    for (int tries = run.dialect == SKEIN_MSG_DIALECT_SP ? 1 + NODE_COUNT : 1;
         tries > 0 && rc == -ECONNRESET; tries--)
        rc = skein_msg_request(socket, &message, &reply, SKEIN_NEVER);
    EXPECT(rc == 0);
    skein_msg_release(&reply, 1);
    EXPECT(skein_msg_close(socket, SKEIN_NEVER, NULL) == 0);
}

static void
send_burst(struct flow *flow, struct skein_msg_socket *socket)
{
    static const char *const topics[] = {"t.a", "t.b", "t.c"};
    uint8_t buffer[BODY_BYTES_MAX];
    for (uint64_t burst = below(40); burst > 0 && flow->sent_count < ID_COUNT; burst--) {
        struct skein_msg message = make_message(flow->sent_count, buffer);
        if (flow->kind == PUBLICATIONS)
            message.topic = skein_bytes_static(topics[below(3)], 3);
        int rc = skein_msg_send_batch(socket, &message, 1, skein_deadline_in(50 * MS_NS));
        EXPECT(rc == 1 || rc == -SKEIN_ETIMEDOUT);
        if (rc < 0)
            break;
        flow->sent_count++;
    }
    check_memory(socket);
}

static void
balance(struct flow *flow, const struct skein_msg_stats *stats)
{
    uint64_t drops = drop_count(stats) + flow->receiver_drop_count;
    uint64_t known = flow->received_count + drops, sent = stats->traffic.sent_count;
    bool restarted = run.boot_counts[flow->node] > 1;
    EXPECT(sent + stats->unmatched_count == flow->sent_count);
    EXPECT(stats->traffic.send_queue_bytes == 0);
    EXPECT(known <= sent);
    EXPECT(flow->gap_count <= sent - flow->received_count);
    /* A crash takes along what the receiver had confirmed and its application had not yet read. SP
     * and ZMTP have no confirmations, so they balance only if no connection broke. */
    if (!restarted && stats->reconnect_count == 0)
        EXPECT(sent == known);
    if (!restarted && run.dialect == SKEIN_MSG_DIALECT_MSG) {
        /* Messages stay unconfirmed only if the connection that was to settle them broke, too. */
        EXPECT(sent <= known + stats->unconfirmed_count);
        EXPECT(stats->unconfirmed_count == 0 || stats->reconnect_count >= 2);
        totals.exact += sent == known;
    }
    totals.received += flow->received_count;
    totals.drops += drops;
    totals.unconfirmed += stats->unconfirmed_count;
}

static void
stream(void *arg)
{
    struct flow *flow = arg;
    struct skein_msg_socket *socket =
        open_socket(flow->kind == JOBS ? SKEIN_MSG_PUSH : SKEIN_MSG_PUB);
    attach(socket, flow->node, flow->kind, false);
    while (!skein_sim_calm(run.sim)) {
        send_burst(flow, socket);
        nap(400 * MS_NS);
    }
    skein_sleep(skein_deadline_in(10000 * MS_NS));
    EXPECT(skein_msg_flush(socket, SKEIN_NEVER) == 0);
    struct skein_msg_stats stats = check_memory(socket);
    balance(flow, &stats);
    EXPECT(skein_msg_close(socket, SKEIN_NEVER, NULL) == 0 || stats.unconfirmed_count > 0);
}

/* Close returns in time whatever the network does, and its success means delivery. */
static void
open_and_close(void *arg)
{
    struct flow *flow = arg;
    while (!skein_sim_calm(run.sim)) {
        struct skein_msg_socket *socket = open_socket(SKEIN_MSG_PUSH);
        struct skein_msg_close_report report;
        uint32_t first = flow->sent_count;
        attach(socket, flow->node, BRIEF, false);
        send_burst(flow, socket);
        /* The simulator cannot cancel a connect whose answer is already on its slow way back. */
        uint64_t slack_ns = check_memory(socket).peer_count > 0 ? 50 * MS_NS : 5000 * MS_NS;
        uint64_t start_ns = skein_now_ns();
        int rc = skein_msg_close(socket, SKEIN_NEVER, &report);
        if (report.unsent_count > 0) /* it may have been dialing again for those */
            slack_ns = 5000 * MS_NS;
        EXPECT(skein_now_ns() - start_ns <= LINGER_NS + slack_ns);
        EXPECT(rc == 0 ? report.unsent_count + report.unconfirmed_count == 0
                       : rc == -SKEIN_ETIMEDOUT);
        if (rc == 0 && drop_count(&report.stats) == 0 && run.dialect == SKEIN_MSG_DIALECT_MSG)
            memset(flow->confirmed + first, 1, flow->sent_count - first);
        totals.closes++;
        nap(1500 * MS_NS);
    }
    skein_sleep(skein_deadline_in(10000 * MS_NS));
    for (uint32_t id = 0; id < flow->sent_count && run.boot_counts[flow->node] == 1; id++)
        EXPECT(flow->received[id] || !flow->confirmed[id]);
}

static int
workload_main(struct skein_sim *sim, void *arg)
{
    struct skein_scope scope;
    run.sim = sim;
    skein_scope_init(&scope);
    EXPECT(skein_spawn(&scope, "request", request, NULL, SKEIN_STACK_LARGE) == 0);
    for (uint32_t node = 1; node <= NODE_COUNT; node++) {
        for (enum kind kind = PUBLICATIONS; kind < KIND_COUNT; kind++)
            EXPECT(skein_spawn(&scope, "send", kind == BRIEF ? open_and_close : stream,
                               &run.flows[node][kind], SKEIN_STACK_LARGE) == 0);
    }
    skein_scope_join(&scope);
    return 0;
}

static bool
run_seed(uint64_t seed, struct skein_sim_result *out_result)
{
    static const enum skein_msg_dialect dialects[] = {
        SKEIN_MSG_DIALECT_MSG, SKEIN_MSG_DIALECT_SP, SKEIN_MSG_DIALECT_MSG, SKEIN_MSG_DIALECT_ZMTP};
    memset(&run, 0, sizeof(run));
    run.dialect = dialects[seed % 4];
    run.overflow = seed % 5;
    run.compression = seed % 7 < 5 ? seed % 7 : 0;
    run.resend = seed % 3 == 0;
    for (uint32_t node = 1; node <= NODE_COUNT; node++) {
        for (enum kind kind = 0; kind < KIND_COUNT; kind++) {
            run.flows[node][kind].kind = kind;
            run.flows[node][kind].node = node;
        }
    }
    struct skein_sim_options options = {
        .seed = seed,
        .node_count = NODE_COUNT,
        .node_main = node_main,
        .workload_main = workload_main,
        .faults = SKEIN_SIM_PAUSE | SKEIN_SIM_PARTITION | SKEIN_SIM_ONE_WAY | SKEIN_SIM_ISOLATE |
                  SKEIN_SIM_DELAY | SKEIN_SIM_LOSS | SKEIN_SIM_CLOCK |
                  (seed / 4 % 2 ? SKEIN_SIM_CRASH | SKEIN_SIM_POWER_LOSS : 0),
        .faults_ns = 8000 * MS_NS,
        .time_ns_max = 120000 * MS_NS,
    };
    return skein_sim_run(&options, out_result) == 0 && out_result->verdict == SKEIN_SIM_PASSED;
}

int
main(int argc, char **argv)
{
    uint64_t count = argc > 1 ? strtoull(argv[1], NULL, 10) : 200;
    uint64_t first = argc > 2 ? strtoull(argv[2], NULL, 10) : 1, failed = 0;
    struct skein_sim_result result = {0}, again;
    for (uint64_t seed = first; seed < first + count; seed++) {
        if (!run_seed(seed, &result)) {
            printf("FAILED: %s; replay with %s 1 %" PRIu64 "\n", result.why, argv[0], seed);
            failed++;
        }
        totals.crashes += result.crashes;
    }
    printf("%" PRIu64 " seeds, %" PRIu64 " failed: %" PRIu64 " crashes, %" PRIu64
           " replies, %" PRIu64 " failed requests, %" PRIu64 " messages received, %" PRIu64
           " dropped, %" PRIu64 " unconfirmed, %" PRIu64 " exact balances, %" PRIu64
           " closes, at most %zu KiB\n",
           count, failed, totals.crashes, totals.replies, totals.failures, totals.received,
           totals.drops, totals.unconfirmed, totals.exact, totals.closes, totals.bytes_max >> 10);
    if (failed == 0 &&
        (!run_seed(first + count - 1, &again) || again.trace_hash != result.trace_hash)) {
        puts("FAILED: the last seed ran differently the second time");
        failed++;
    }
    bool exercised =
        count < 8 || (totals.replies && totals.failures && totals.drops && totals.exact);
    return failed > 0 || !exercised;
}
