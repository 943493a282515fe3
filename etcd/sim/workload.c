/* SPDX-License-Identifier: Apache-2.0 */
/* What the clients ask for, during the faults and after them. */
#include <stdio.h>

#include "etcd/sim/client.h"
#include "skein/fiber.h"

#define WRITER_COUNT 4
#define INSISTER_COUNT 2
#define WATCHER_COUNT 2
/* Each writer continues until it has received this many answers, however bad the faults were. */
#define ANSWER_COUNT_MIN 20

static struct model_op
draw_op(struct clients *clients, int64_t first, int64_t last, int64_t lease)
{
    struct model_op op = {.first = client_draw(first, last)};
    op.wants_previous = client_one_in(2);
    int64_t choice = client_draw(0, 9);
    op.last = client_one_in(2) ? op.first : client_draw(op.first, last);
    if (choice < 5) {
        op.kind = MODEL_PUT;
        op.value = ++clients->last_value;
        op.lease = lease;
    } else if (choice < 6) {
        op.kind = MODEL_DELETE;
    } else {
        op.last = client_draw(op.first, MODEL_KEY_COUNT - 1);
        op.limit = client_draw(0, 3);
        op.descends = client_one_in(4);
    }
    return op;
}

static void
draw_txn(struct clients *clients, struct model_txn *txn, int64_t lease)
{
    /* Each operation of a branch gets its own range of keys, because a branch must not write a key
     * twice. The ranges are deliberately not in key order. */
    static const int64_t ranges[MODEL_BRANCH_COUNT_MAX][2] = {{3, 5}, {0, 2}, {6, 7}};
    const struct record *record = clients->record;
    int64_t key = client_draw(0, MODEL_KEY_COUNT - 1), target = client_draw(0, 2);
    const struct model_pair *known = &record->revisions[record->last_revision].pairs[key];
    const int64_t operands[] = {known->version, known->create, known->mod};
    txn->has_compare = true;
    int result = (int)client_draw(0, 3);
    txn->compare =
        (struct model_compare){(int)target, result, key, operands[target] + client_one_in(4)};
    for (size_t branch = 0; branch < 2; branch++) {
        txn->op_counts[branch] = (size_t)client_draw(0, MODEL_BRANCH_COUNT_MAX);
        for (size_t i = 0; i < txn->op_counts[branch]; i++)
            txn->ops[branch][i] = draw_op(clients, ranges[i][0], ranges[i][1], lease);
    }
}

static struct request
read_of_all(int64_t revision)
{
    return (struct request){.target = revision,
                            .txn.op_counts[1] = 1,
                            .txn.ops[1][0] = {.last = MODEL_KEY_COUNT - 1, .revision = revision}};
}

static struct request
draw_request(struct clients *clients, int64_t lease)
{
    int64_t choice = client_draw(0, 99), recorded = clients->record->last_revision;
    /* A compaction must not overtake the watch that records the history. */
    if (choice < 2)
        return (struct request){.kind = REQUEST_COMPACT,
                                .target = client_draw(recorded / 2 + 1, recorded)};
    if (choice < 12)
        return read_of_all(client_draw(clients->seen / 2 + 1, clients->seen));
    if (choice < 14 || (choice < 26 && lease == 0))
        return (struct request){.kind = REQUEST_GRANT, .lease = ++clients->last_lease};
    if (choice < 15)
        return (struct request){.kind = REQUEST_REVOKE, .lease = lease};
    if (choice < 26)
        return (struct request){.kind = choice < 20 ? REQUEST_RENEW : REQUEST_TIME_TO_LIVE,
                                .lease = lease};
    struct request request = {.lease = client_one_in(2) ? lease : 0, .txn.op_counts[1] = 1};
    if (choice < 55) {
        draw_txn(clients, &request.txn, request.lease);
        return request;
    }
    request.txn.ops[1][0] = draw_op(clients, 0, MODEL_KEY_COUNT - 1, request.lease);
    request.is_serializable = request.txn.ops[1][0].kind == MODEL_GET && client_one_in(4);
    return request;
}

/* Reads after a write, to catch stale reads. A follower answers a write before it has applied it,
 * and the other nodes may lag even more. */
static void
read_back(struct clients *clients, uint32_t node)
{
    struct request read = read_of_all(0);
    read.is_serializable = client_one_in(3);
    if (!read.is_serializable)
        node = (uint32_t)(skein_random() % clients->node_count);
    if (!read.is_serializable && client_one_in(2)) {
        read.txn.has_compare = true;
        read.txn.op_counts[0] = read.txn.op_counts[1] = 2;
        read.txn.ops[0][0] = read.txn.ops[0][1] = read.txn.ops[1][0];
        read.txn.ops[1][1] = (struct model_op){0};
        read.txn.ops[0][1].last = 0;
    }
    (void)client_send(clients, node, &read);
}

static void
writer_main(void *arg)
{
    struct clients *clients = arg;
    uint32_t avoided = UINT32_MAX;
    for (int answer_count = 0; !skein_sim_calm(clients->sim) || answer_count < ANSWER_COUNT_MIN;) {
        uint32_t node = (uint32_t)(skein_random() % clients->node_count);
        if (node == avoided && !client_one_in(8))
            continue;
        int64_t *lease = &clients->leases[skein_random() % ETCD_COUNT_OF(clients->leases)];
        struct request request = draw_request(clients, *lease);
        const struct request *sent = client_send(clients, node, &request);
        enum request_outcome outcome = sent->outcome;
        if (sent->has_written && client_one_in(3))
            read_back(clients, node);
        answer_count += outcome == OUTCOME_DONE;
        if (outcome == OUTCOME_DONE && request.kind == REQUEST_GRANT)
            *lease = request.lease;
        if (outcome == OUTCOME_NO_LEASE && client_one_in(2))
            *lease = 0;
        if (outcome == OUTCOME_UNKNOWN)
            avoided = node;
        if (outcome != OUTCOME_DONE || client_one_in(2))
            client_pause(200);
    }
}

/* ---- clients that insist ---- */

/* One request that goes to several nodes at once. */
struct volley {
    struct clients *clients;
    const struct request *request;
    uint32_t next_node, written_count;
    bool is_answered;
};

static void send_volley(struct volley *volley, int64_t count);

static void
copy_main(void *arg)
{
    struct volley *volley = arg;
    struct clients *clients = volley->clients;
    const struct request *sent =
        client_send(clients, volley->next_node++ % clients->node_count, volley->request);
    volley->is_answered |= sent->outcome != OUTCOME_UNKNOWN && sent->outcome != OUTCOME_NOT_APPLIED;
    if (!sent->has_written || volley->written_count++ > 0)
        return;
    /* Read from every node. The other clients avoid a node that does not answer, so they would miss
     * stale reads from a deposed or lagging node. */
    const struct request read = read_of_all(0);
    send_volley(&(struct volley){clients, &read}, clients->node_count);
}

static void
send_volley(struct volley *volley, int64_t count)
{
    struct skein_scope copies;
    skein_scope_init(&copies);
    for (int64_t i = 0; i < count; i++)
        if (skein_spawn(&copies, "copy", copy_main, volley, SKEIN_STACK_LARGE) < 0)
            skein_sim_fail(volley->clients->sim, "cannot start a client");
    skein_scope_join(&copies);
}

/* Kubernetes' update, which is safe to repeat: put the key if it is unchanged, or else read it. */
static struct request
draw_update(struct clients *clients)
{
    const struct record *record = clients->record;
    int64_t key = client_draw(0, MODEL_KEY_COUNT - 1);
    int64_t mod = record->revisions[record->last_revision].pairs[key].mod;
    return (struct request){.txn = {.has_compare = true,
                                    .compare = {MODEL_MOD, MODEL_EQUAL, key, mod},
                                    .ops[0][0] = {MODEL_GET, key, key},
                                    .ops[1][0] = {MODEL_PUT, key, key, ++clients->last_value},
                                    .op_counts = {1, 1}}};
}

/* Chooses an earlier request of any client to send again. Its lease or revision may be gone by
 * now. */
static struct request
draw_repetition(struct clients *clients)
{
    const struct record *record = clients->record;
    const struct request *old = &record->requests[skein_random() % record->request_count];
    /* Do not renew a lease whose grant has not succeeded. The answer could be "not found", which
     * the model would take to mean that the lease has ended. */
    if (old->kind == REQUEST_GRANT && old->outcome != OUTCOME_DONE)
        return draw_update(clients);
    /* Repeat a grant as a renewal, because a second grant would legitimately revive a lease that
     * has ended. */
    return (struct request){.kind = old->kind == REQUEST_GRANT ? REQUEST_RENEW : old->kind,
                            .txn = old->txn,
                            .is_serializable = old->is_serializable,
                            .lease = old->lease,
                            .target = old->target};
}

/* This client repeats each request until it gets an answer. The model judges each attempt
 * separately. */
static void
insister_main(void *arg)
{
    struct clients *clients = arg;
    while (!skein_sim_calm(clients->sim)) {
        bool repeats = clients->record->request_count > 0 && client_one_in(2);
        const struct request request = repeats ? draw_repetition(clients) : draw_update(clients);
        struct volley volley = {clients, &request,
                                (uint32_t)(skein_random() % clients->node_count)};
        while (!volley.is_answered && !skein_sim_calm(clients->sim)) {
            send_volley(&volley, client_draw(2, clients->node_count + 1));
            client_pause(400);
        }
    }
}

/* ---- the run ---- */

static void
insist(struct clients *clients, uint32_t node, const struct request *request,
       enum request_outcome wanted)
{
    while (client_send(clients, node, request)->outcome != wanted)
        client_pause(400);
}

/* Waits until every node serves again and every lease has ended. If that never happens, the run
 * times out. */
static void
come_to_rest(struct clients *clients)
{
    const struct request read = read_of_all(0);
    for (size_t i = 0, count = clients->record->request_count; i < count; i++) {
        const struct request *grant = &clients->record->requests[i];
        if (grant->kind == REQUEST_GRANT && grant->outcome == OUTCOME_DONE)
            insist(clients, i % clients->node_count,
                   &(struct request){.kind = REQUEST_TIME_TO_LIVE, .lease = grant->lease},
                   OUTCOME_NO_LEASE);
    }
    for (uint32_t node = 0; node < clients->node_count; node++)
        insist(clients, node, &read, OUTCOME_DONE);
    clients->has_stopped = true;
}

static void
spawn(struct skein_scope *scope, int count, void (*function)(void *), struct clients *clients)
{
    for (int i = 0; i < count; i++)
        if (skein_spawn(scope, "client", function, clients, SKEIN_STACK_LARGE) < 0)
            skein_sim_fail(clients->sim, "cannot start a client");
}

int
workload_run(struct skein_sim *sim, const struct conditions *conditions, struct record *record)
{
    uint32_t node_count = conditions->node_count;
    struct clients clients = {.sim = sim,
                              .record = record,
                              .node_count = node_count,
                              .stretch = conditions->stretch,
                              .seen = 1};
    struct skein_scope writers, watchers;
    record->last_revision = 1;
    for (uint32_t i = 0; i < node_count; i++) {
        char target[32], why[SKEIN_WHY_BYTES_MAX];
        snprintf(target, sizeof(target), "10.0.0.%u:%d", i + 1, CLIENT_PORT);
        int rc = skein_rpc_channel_open_why(&clients.channels[i], target, NULL, why);
        if (rc < 0)
            return rc;
    }
    skein_scope_init(&writers);
    skein_scope_init(&watchers);
    spawn(&watchers, 1, watcher_record_history, &clients);
    spawn(&watchers, WATCHER_COUNT, watcher_run_random, &clients);
    spawn(&watchers, (int)client_draw(0, 2), neighbours_run_stalled, &clients);
    spawn(&writers, WRITER_COUNT, writer_main, &clients);
    spawn(&writers, INSISTER_COUNT, insister_main, &clients);
    skein_scope_join(&writers);
    come_to_rest(&clients);
    skein_scope_join(&watchers);
    /* Record the rest of the history, because a write whose client timed out may have been applied
     * after the previous recording ended. */
    watcher_record_history(&clients);
    if (conditions->has_memory_limit)
        neighbours_judge(&clients);
    expiry_judge(&clients, conditions->sync_delay_ns);
    for (uint32_t i = 0; i < node_count; i++)
        skein_rpc_channel_close(clients.channels[i]);
    return 0;
}
