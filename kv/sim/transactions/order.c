/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks the order in which a pipeline's commands take effect (kv/server/turn/turn_order.h). A
 * writer creates new keys with every kind of command that has its own ordering rule. The order in
 * which replicas first apply the commands is checked against those rules, so even the briefest
 * reordering is found.
 *
 * The parts of a transaction are applied at different times, and only its locks hide that from
 * readers. So for some pipelines, a reader on any node also looks for the keys, from the last to
 * the first. If its reads are pipelined, that checks their order too.
 */
#include <stdio.h>
#include <string.h>

#include "kv/server/server.h"
#include "replica/machine.h"
#include "kv/sim/transactions/transactions.h"

#define LENGTH_MAX 10u
#define KEY_BYTES 24
#define BURST_COUNT_MAX 4u
#define GAP_NS_MAX (1000 * MS_NS)
#define UNORDERED_EVERY 2u /* one seed in this many uses --unordered-pipelines */

enum kind { DATA, JOB, SCRIPT, MULTI, MSET, MESSAGE };

struct step {
    /* No key is a substring of another, so a search for it in a batch finds only this step. */
    char key[KEY_BYTES];
    enum kind kind;
    /* A read or a local command is sent before this step, which changes how the step is batched. */
    bool has_interlude;
    bool conflicts_with_all; /* it follows all earlier steps, and precedes all later ones */
    bool is_acknowledged, is_in_transaction;
    uint32_t passed_by; /* a bit for each later step that was found or applied before this step */
};

struct order_pipeline {
    struct step steps[LENGTH_MAX];
    uint32_t count;
    uint32_t found, applied; /* a bit for each step */
    struct kv_client *reader;
    bool reads_at_once; /* the reader sends a pipeline too */
    bool is_answered;
};

static bool
is_order_total(const struct sim_plan *plan)
{
    return plan->seed % UNORDERED_EVERY == 1;
}

void
sim_order_on_applied(struct sim_cluster *cluster, const struct replica_command *command)
{
    struct order_pipeline *pipeline = cluster->transactions->order.pipeline;
    if (!pipeline || command->data.count == 0)
        return;
    uint32_t earlier = pipeline->applied;
    for (uint32_t i = 0; i < pipeline->count; i++) {
        struct step *step = &pipeline->steps[i];
        if (earlier >> i & 1 ||
            !memmem(command->data.data, command->data.count, step->key, strlen(step->key)))
            continue;
        pipeline->applied |= 1u << i;
        step->is_in_transaction = command->txn_time_ms != 0;
        if (!step->is_in_transaction)
            step->passed_by |= earlier;
    }
}

static void
on_applied(struct kv_machine_tap *tap, struct keyspace *keys, uint64_t *tap_word,
           const struct replica_command *command, const struct bytes *reply)
{
    sim_order_on_applied(BASE_CONTAINER_OF(tap, struct order, tap)->cluster, command);
}

static void
ignore_load(struct kv_machine_tap *tap, struct keyspace *keys, uint64_t *tap_word)
{
}

static void
ignore_save(struct kv_machine_tap *tap, struct keyspace *keys, uint64_t tap_word)
{
}

static uint64_t
ignore_query(struct kv_machine_tap *tap, struct keyspace *keys, uint64_t tap_word,
             const struct replica_command *command)
{
    return 0;
}

static void
ignore_answer(struct kv_machine_tap *tap, struct keyspace *keys, uint64_t expected,
              const struct replica_command *command, struct bytes reply)
{
}

static void
ignore_coordinated(struct kv_machine_tap *tap, struct bytes batch, struct bytes reply)
{
}

void
sim_order_on_start(struct sim_cluster *cluster, struct kv_node_options *options)
{
    struct order *order = &cluster->transactions->order;
    options->server.reorders_pipelines = !is_order_total(&cluster->plan);
    if (options->tap || !cluster->plan.transactions)
        return;
    order->cluster = cluster;
    order->tap = (struct kv_machine_tap){ignore_load,  ignore_save,   on_applied,
                                         ignore_query, ignore_answer, ignore_coordinated};
    options->tap = &order->tap;
}

/* Returns as transactions_ask, for a command that has been sent. */
static int64_t
receive_integer(struct kv_client *client)
{
    struct kv_reply reply = {0};
    int rc = kv_client_receive(client, &reply, skein_deadline_in(SECOND_NS));
    int64_t value = rc == 0 && reply.type == KV_REPLY_INTEGER ? reply.integer : -1;
    kv_reply_deinit(&reply);
    return value;
}

static bool
is_sought(const struct order_pipeline *pipeline, uint32_t i)
{
    return !(pipeline->found >> i & 1) && pipeline->steps[i].kind != MESSAGE;
}

static void
send_exists(struct order_pipeline *pipeline, uint32_t i)
{
    const struct kv_arg argv[] = {kv_arg_of("EXISTS"), kv_arg_of(pipeline->steps[i].key)};
    kv_client_send(pipeline->reader, argv, BASE_COUNT_OF(argv));
}

static void
reader_main(void *arg)
{
    struct order_pipeline *pipeline = arg;
    while (!pipeline->is_answered && skein_sleep(skein_deadline_in(MS_NS)) == 0) {
        for (uint32_t i = pipeline->count; pipeline->reads_at_once && i-- > 0;)
            if (is_sought(pipeline, i))
                send_exists(pipeline, i);
        for (uint32_t i = pipeline->count; i-- > 0;) {
            if (!is_sought(pipeline, i))
                continue;
            if (!pipeline->reads_at_once)
                send_exists(pipeline, i);
            int64_t exists = receive_integer(pipeline->reader);
            if (exists < 0)
                return;
            if (exists)
                pipeline->found |= 1u << i;
            else
                pipeline->steps[i].passed_by |= pipeline->found;
        }
    }
}

static void
send_words(struct kv_client *writer, const char *const *words)
{
    struct kv_arg argv[6];
    uint32_t argc = 0;
    for (; words[argc]; argc++)
        argv[argc] = kv_arg_of(words[argc]);
    kv_client_send(writer, argv, argc);
}
#define SEND(...) send_words(writer, (const char *const[]){__VA_ARGS__, NULL})

static void
send_step(struct kv_client *writer, const struct step *step)
{
    char other[KEY_BYTES];
    snprintf(other, sizeof(other), "order-other:%u", transactions_below(8));
    if (step->has_interlude)
        SEND(transactions_below(2) ? "ECHO" : "GET", other);
    uint32_t dice = transactions_below(3);
    if (step->kind == MULTI) {
        SEND("MULTI");
        SEND("INCR", step->key);
        SEND("EXEC");
    } else if (step->kind == SCRIPT) {
        SEND("EVAL", "return redis.call('INCR', KEYS[1])", "1", step->key);
    } else if (step->kind == MSET) {
        SEND("MSET", step->key, "x", other, "x");
    } else if (step->kind == MESSAGE) {
        SEND("PUBLISH", step->key, "x");
    } else if (step->kind == DATA && dice == 0) {
        SEND("HSET", step->key, "x", "x");
    } else if (step->kind == DATA) {
        SEND(dice == 1 ? "APPEND" : "SET", step->key, "x");
    } else if (dice == 0) {
        SEND("ZADD", step->key, "1", "x");
    } else if (dice == 1) {
        SEND("XADD", step->key, "*", "x", "x");
    } else {
        SEND(transactions_below(2) ? "LPUSH" : "RPUSH", step->key, "x");
    }
}

/* Returns false if the connection has broken. */
static bool
receive_step(struct kv_client *writer, struct step *step, uint64_t deadline_ns)
{
    for (uint32_t left = step->has_interlude + (step->kind == MULTI ? 3u : 1u); left > 0; left--) {
        struct kv_reply reply = {0};
        if (kv_client_receive(writer, &reply, deadline_ns) < 0)
            return false;
        /* The step is ordered against all others only if MULTI was accepted. Otherwise its INCR
         * runs as an ordinary command. */
        step->conflicts_with_all |= left == 3 && reply.type == KV_REPLY_SIMPLE;
        step->is_acknowledged = left == 1 && reply.type != KV_REPLY_ERROR;
        kv_reply_deinit(&reply);
    }
    return true;
}

static void
write_all(struct order_pipeline *pipeline, struct kv_client *writer)
{
    uint64_t deadline_ns = skein_deadline_in(SECOND_NS);
    for (uint32_t i = 0; i < pipeline->count; i++)
        send_step(writer, &pipeline->steps[i]);
    for (uint32_t i = 0; i < pipeline->count; i++)
        if (!receive_step(writer, &pipeline->steps[i], deadline_ns))
            break;
    pipeline->is_answered = true;
}

/* Returns the reason why step @b must not overtake the earlier step @a, or NULL if it may. A
 * @layout from after the pipeline is good enough: partitions only split, so keys that share a
 * partition now have always shared one. */
static const char *
find_rule(const struct step *a, const struct step *b, const struct kv_layout *layout)
{
    if (a->conflicts_with_all || b->conflicts_with_all)
        return "one is a script or a MULTI";
    if (b->is_in_transaction)
        return "it ran in a transaction";
    if (b->kind == MESSAGE)
        return "it is a message";
    if (a->kind == MESSAGE)
        return NULL;
    if (b->kind == JOB && a->kind != JOB)
        return "a job must not arrive before its data";
    if (layout && kv_layout_owner(layout, kv_slot(kv_arg_of(a->key))) ==
                      kv_layout_owner(layout, kv_slot(kv_arg_of(b->key))))
        return "they are in one partition";
    return NULL;
}

static void
check(const struct order_pipeline *pipeline, struct sim_cluster *cluster,
      const struct kv_layout *layout)
{
    for (uint32_t later = 0; later < pipeline->count; later++) {
        const struct step *b = &pipeline->steps[later];
        for (const struct step *a = pipeline->steps; a < b; a++) {
            if (!a->is_acknowledged || !(a->passed_by >> later & 1))
                continue;
            const char *rule =
                is_order_total(&cluster->plan) ? "pipelines are ordered" : find_rule(a, b, layout);
            if (rule)
                sim_violation(cluster, SIM_SAFETY, "the write of %s passed that of %s, although %s",
                              b->key, a->key, rule);
        }
    }
}

static const struct kv_layout *
layout_of(const struct sim_node *node)
{
    const struct kv_server *server =
        sim_node_up(node) && node->kv ? kv_node_server(node->kv) : NULL;
    return server && server->layout->count > 1 ? server->layout : NULL;
}

static void
run_pipeline(struct order_pipeline *pipeline, struct sim_cluster *cluster, uint32_t node)
{
    struct kv_client *writer = transactions_connect(cluster, node);
    struct skein_scope scope;
    if (!writer)
        return;
    skein_scope_init(&scope);
    if (pipeline->reader)
        (void)!skein_spawn(&scope, "order", reader_main, pipeline, SKEIN_STACK_SMALL);
    /* The order of applying is checked only once transactions are available, because in the first
     * edition an applied batch does not show that it belongs to a transaction. */
    cluster->transactions->order.pipeline = cluster->transactions->are_due ? pipeline : NULL;
    write_all(pipeline, writer);
    skein_scope_join(&scope);
    cluster->transactions->order.pipeline = NULL;
    /* Use the node's layout only if the connection has lasted, because a node that has restarted
     * may have an older map. */
    bool has_lasted = pipeline->steps[pipeline->count - 1].is_acknowledged &&
                      TRANSACTIONS_ASK(writer, "CLIENT", "ID") >= 0;
    check(pipeline, cluster, has_lasted ? layout_of(&cluster->nodes[node - 1]) : NULL);
    kv_client_close(writer);
}

/* Draws a pipeline. Half of the pipelines have only DATA and JOB steps, so that the server submits
 * many steps together. Most other kinds make it submit what it has collected so far. */
static void
draw_pipeline(struct order_pipeline *pipeline, uint32_t *number)
{
    static const enum kind kinds[] = {DATA, JOB, DATA, JOB, MESSAGE, SCRIPT, MULTI, MSET};
    uint32_t kind_count = transactions_below(2) ? 2 : BASE_COUNT_OF(kinds);
    bool has_interludes = transactions_below(3) == 0;
    *pipeline = (struct order_pipeline){.count = 2 + transactions_below(LENGTH_MAX - 1)};
    for (struct step *step = pipeline->steps; step < pipeline->steps + pipeline->count; step++) {
        snprintf(step->key, sizeof(step->key), "order:%u.", ++*number);
        step->kind = kinds[transactions_below(kind_count)];
        step->conflicts_with_all = step->kind == SCRIPT;
        step->has_interlude = has_interludes && transactions_below(2);
    }
}

void
order_main(void *arg)
{
    struct sim_cluster *cluster = arg;
    struct order_pipeline pipeline;
    uint32_t number = 0;
    while (skein_sleep(skein_deadline_in(skein_random() % GAP_NS_MAX)) == 0 && cluster->faults_on) {
        for (uint32_t left = 1 + transactions_below(BURST_COUNT_MAX);
             left > 0 && cluster->faults_on && sim_transactions_are_on(cluster); left--) {
            draw_pipeline(&pipeline, &number);
            if (left == 1)
                pipeline.reader = transactions_connect(cluster, 0);
            pipeline.reads_at_once = is_order_total(&cluster->plan) && transactions_below(4) > 0;
            run_pipeline(&pipeline, cluster, 1 + transactions_below(cluster->plan.node_count));
            if (pipeline.reader)
                kv_client_close(pipeline.reader);
        }
    }
}
