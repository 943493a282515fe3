/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/workload/workload.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "kv/sim/lines.h"
#include "kv/sim/commands/commands.h"
#include "kv/sim/transactions/transactions.h"
#include "skein/error.h"

/* Each client connects to a random node, sends one to PIPELINE_MAX commands, waits for the answers,
 * and pauses. An answer that says "not applied" is a failure, and a lost or late answer leaves the
 * outcome unknown. In both cases the client moves to another node. */

#define IMPATIENT_ONE_IN 50
#define IMPATIENT_NS_MAX (10 * MS_NS)
/* Stale reads overlap in the history, so each is recorded as a separate process, numbered from
 * here. */
#define STALE_PROCESS_MIN 100000u

static struct skein_linear_value
text_value(const char *text)
{
    return (struct skein_linear_value){text, strlen(text)};
}

/* Records the time of each new event of the history. The C library's heap must be the current
 * arena. */
static void
note_events(struct sim_cluster *cluster)
{
    while (cluster->event_count < skein_linear_event_count(cluster->history)) {
        mem_grow(&cluster->event_times, &cluster->event_capacity, cluster->event_count,
                 sizeof(cluster->event_times[0]));
        cluster->event_times[cluster->event_count++] = cluster->world.now_ns;
    }
}

/* How many events there were before @at_ns. */
static uint64_t
events_before(const struct sim_cluster *cluster, uint64_t at_ns)
{
    size_t low = 0, high = cluster->event_count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (cluster->event_times[middle] < at_ns)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* A stale read must see every write that was answered at least its staleness bound before it began.
 * So it is recorded as if it had been called that much earlier, with a margin for a slow clock. */
static void
record_stale(struct sim_client *client, struct workload_op *op)
{
    struct sim_cluster *cluster = client->cluster;
    uint64_t back_ns = client->stale_ns + client->stale_ns / 500 + MS_NS;
    uint64_t now_ns = cluster->world.now_ns;
    uint64_t event = events_before(cluster, back_ns < now_ns ? now_ns - back_ns : 0);
    op->number = skein_linear_call_behind(
        cluster->history, event, STALE_PROCESS_MIN + cluster->stale_process++, op->kind,
        text_value(op->key), text_value(op->arg), SKEIN_LINEAR_ABSENT, now_ns);
}

/* Traces a call as "kind key argument", with only the beginning of the argument. */
static void
trace_call(struct sim_client *client, const struct workload_op *op)
{
    char text[128];
    const char *parts[] = {skein_linear_kind_name(op->kind), op->key, op->arg};
    size_t at = 0;
    for (size_t i = 0; i < BASE_COUNT_OF(parts); i++) {
        size_t n = strnlen(parts[i], 40);
        skein_assert(at + n + 1 < sizeof(text));
        memcpy(text + at, parts[i], n);
        at += n;
        text[at++] = ' ';
    }
    text[at - 1] = '\0';
    sim_trace_line(&client->cluster->world.trace, client->number, "client.call", text);
}

static void
begin_op(struct sim_client *client, uint32_t slot)
{
    struct sim_cluster *cluster = client->cluster;
    struct workload_op *op = &client->ops[slot];
    if (!op->recorded)
        return;
    op->begun_ns = cluster->world.now_ns;
    struct mem_arena *previous = mem_arena_set_current(NULL);
    if (client->level == REPLICA_STALE && op->kind == SKEIN_LINEAR_READ)
        record_stale(client, op);
    else
        op->number = skein_linear_call(cluster->history, client->number * PIPELINE_MAX + slot,
                                       op->kind, text_value(op->key), text_value(op->arg),
                                       op->has_old ? text_value(client->seen) : SKEIN_LINEAR_ABSENT,
                                       cluster->world.now_ns);
    note_events(cluster);
    mem_arena_set_current(previous);
    trace_call(client, op);
}

enum ending { ENDED_OK, ENDED_FAILED, ENDED_UNKNOWN };

static void
end_op(struct sim_client *client, uint32_t slot, enum ending ending, bool has_observed,
       struct skein_linear_value observed)
{
    struct sim_cluster *cluster = client->cluster;
    struct workload_op *op = &client->ops[slot];
    sim_trace_event(&cluster->world.trace, client->number, "client.return", (uint64_t)ending,
                    op->number, observed.count);
    if (ending == ENDED_OK)
        client->done_count++;
    if (!op->recorded)
        return;
    if (ending == ENDED_OK && op->kind == SKEIN_LINEAR_READ)
        cluster->level_counts[client->level]++;
    struct mem_arena *previous = mem_arena_set_current(NULL);
    if (ending == ENDED_OK && op->kind != SKEIN_LINEAR_READ) {
        sim_oracle_written(cluster, op->begun_ns);
        client->has_written |= op->begun_ns > SIM_TIME_START + cluster->plan.safety_ns;
    }
    if (ending == ENDED_OK) {
        skein_linear_ok(cluster->history, op->number, has_observed, observed,
                        cluster->world.now_ns);
    } else if (ending == ENDED_FAILED || op->kind == SKEIN_LINEAR_READ) {
        skein_linear_fail(cluster->history, op->number);
        cluster->failed_count++;
    } else {
        skein_linear_unknown(cluster->history, op->number);
        cluster->unknown_count++;
    }
    note_events(cluster);
    mem_arena_set_current(previous);
}

/* Extracts the value that a reply shows. Returns false if the command cannot have such a reply. */
static bool
observe(const struct workload_op *op, const struct kv_reply *reply, char number[32],
        bool *out_has_observed, struct skein_linear_value *out_observed)
{
    struct skein_linear_value text = {reply->text.data ? (const void *)reply->text.data : "",
                                      reply->text.count};
    *out_has_observed = true;
    *out_observed = SKEIN_LINEAR_ABSENT;
    bool is_null = reply->type == KV_REPLY_NULL;
    bool is_ok =
        reply->type == KV_REPLY_SIMPLE && text.count == 2 && memcmp(text.data, "OK", 2) == 0;
    switch (op->kind) {
    case SKEIN_LINEAR_READ:
        if (reply->type == KV_REPLY_BULK)
            *out_observed = text;
        return is_null || reply->type == KV_REPLY_BULK;
    case SKEIN_LINEAR_WRITE:
        if (reply->type == KV_REPLY_BULK)
            *out_observed = text;
        *out_has_observed = op->wants_old;
        return op->wants_old ? is_null || reply->type == KV_REPLY_BULK : is_ok;
    case SKEIN_LINEAR_WRITE_NEW:
        if (is_null)
            *out_observed = text_value("");
        return is_null || is_ok;
    case SKEIN_LINEAR_WRITE_OLD:
        if (is_ok)
            *out_observed = text_value("");
        return is_null || is_ok;
    case SKEIN_LINEAR_APPEND:
    case SKEIN_LINEAR_ADD:
    case SKEIN_LINEAR_DELETE:
        snprintf(number, 32, "%lld", (long long)reply->integer);
        *out_observed = text_value(number);
        return reply->type == KV_REPLY_INTEGER;
    case SKEIN_LINEAR_CAS:
        *out_observed = text_value(is_ok ? "1" : "0");
        return is_null || is_ok;
    case SKEIN_LINEAR_KIND_COUNT:
    case SKEIN_LINEAR_USER:
        break;
    }
    return false;
}

/* Remembers the value that was read, for a later SET .. IFEQ. */
static void
note_seen(struct sim_client *client, const struct workload_op *op, const struct kv_reply *reply)
{
    if (op->kind == SKEIN_LINEAR_CAS)
        client->cluster->cas_count++;
    if (op->kind != SKEIN_LINEAR_READ || op->key[0] != 'r' || reply->type != KV_REPLY_BULK ||
        reply->text.count > WORKLOAD_VALUE_BYTES_MAX)
        return;
    memcpy(client->seen_key, op->key, sizeof(client->seen_key));
    memcpy(client->seen, reply->text.data, reply->text.count);
    client->seen[reply->text.count] = '\0';
}

static bool
begins_with(struct bytes text, const char *word)
{
    size_t n = strlen(word);
    return text.count >= n && memcmp(text.data, word, n) == 0;
}

/* Returns whether the client should move to another node. */
static bool
take_reply(struct sim_client *client, uint32_t slot, const struct kv_reply *reply)
{
    struct workload_op *op = &client->ops[slot];
    char number[32];
    bool has_observed;
    struct skein_linear_value observed;
    if (op->recorded)
        sim_oracle_reply(client->cluster, op->argv[0], op->begun_ns,
                         reply->type == KV_REPLY_ERROR ? reply->text : (struct bytes){0});
    if (reply->type == KV_REPLY_ERROR) {
        bool unknown = begins_with(reply->text, "UNKNOWN");
        sim_trace_text(&client->cluster->world.trace, client->number, "client.error", "%.*s",
                       (int)reply->text.count, (const char *)reply->text.data);
        end_op(client, slot, unknown ? ENDED_UNKNOWN : ENDED_FAILED, false, SKEIN_LINEAR_ABSENT);
        return !begins_with(reply->text, "NOTYET");
    }
    if (!op->recorded) {
        end_op(client, slot, ENDED_OK, false, SKEIN_LINEAR_ABSENT);
        return false;
    }
    if (!observe(op, reply, number, &has_observed, &observed)) {
        sim_violation(client->cluster, SIM_SAFETY, "%s %s was answered by a reply of type %d",
                      skein_linear_kind_name(op->kind), op->key, (int)reply->type);
        return true;
    }
    end_op(client, slot, ENDED_OK, has_observed, observed);
    note_seen(client, op, reply);
    return false;
}

void
workload_disconnect(struct sim_client *client)
{
    if (client->connection)
        kv_client_close(client->connection);
    client->connection = NULL;
}

/* Each connection has its own read level. Returns false if the connection has broken. */
static bool
draw_level(struct sim_client *client)
{
    static const uint64_t bounds_ms[] = {0, 20, 100, 400, 2000};
    char bound[16];
    const char *argv[] = {"SKEIN", "READ", NULL, bound};
    struct kv_reply reply = {0};
    uint64_t ms = bounds_ms[skein_random() % BASE_COUNT_OF(bounds_ms)];
    enum replica_level level = (enum replica_level)(skein_random() % (REPLICA_STALE + 1));
    if (client->last_reads)
        level = REPLICA_LINEARIZABLE;
    if (level == REPLICA_LEASE && !client->cluster->plan.leases)
        level = REPLICA_LINEARIZABLE;
    client->level = level;
    client->stale_ns = ms * MS_NS;
    if (level == REPLICA_LINEARIZABLE)
        return true;
    argv[2] = replica_level_name(level);
    snprintf(bound, sizeof(bound), "%llu", (unsigned long long)ms);
    int rc = kv_client_call(client->connection, &reply, skein_deadline_in(400 * MS_NS),
                            level == REPLICA_STALE ? 4 : 3, argv);
    if (rc == 0 && begins_with(reply.text, "REFUSED"))
        sim_violation(client->cluster, SIM_SAFETY, "SKEIN READ %s is refused: %.*s", argv[2],
                      (int)reply.text.count, (const char *)reply.text.data);
    kv_reply_deinit(&reply);
    return rc == 0;
}

static int
ensure_connected(struct sim_client *client)
{
    if (client->connection)
        return 0;
    /* Connect to the nodes in turn. With a random choice, a client could keep picking a faulty
     * node, and its lack of progress would prove nothing. */
    client->node = 1 + client->node % client->cluster->plan.node_count;
    struct skein_addr addr = sim_group_addr(client->cluster, client->node, client->group);
    int rc = kv_client_connect(&client->connection, &addr, skein_deadline_in(400 * MS_NS));
    if (rc < 0)
        return rc == -SKEIN_ECANCELED ? rc : skein_sleep(skein_deadline_in(20 * MS_NS));
    if (!draw_level(client))
        workload_disconnect(client);
    return 0;
}

/* Draws a Raft group for the client's next connection. Groups without a client may go to sleep. */
static void
draw_group(struct sim_client *client)
{
    uint32_t group_count = client->cluster->plan.group_count;
    if (group_count <= 1 || client->connection)
        return;
    uint64_t dice = skein_random();
    /* Where leaders are balanced by load, some groups get more load than others. */
    if (client->cluster->plan.balance_load)
        group_count = 1 + (uint32_t)((dice >> 32) % group_count);
    client->group = (uint32_t)(dice % group_count);
}

/* Now and then a client is impatient, and gives up in the middle of an operation that other clients
 * are also waiting for. */
static uint64_t
draw_patience_ns(const struct sim_client *client)
{
    return skein_random() % IMPATIENT_ONE_IN == 0 ? skein_random() % IMPATIENT_NS_MAX
                                                  : client->cluster->plan.client_timeout_ns;
}

/* Send @count commands and take their answers. */
static void
execute(struct sim_client *client, uint32_t count)
{
    uint64_t deadline_ns = skein_deadline_in(draw_patience_ns(client));
    bool leave = false;
    for (uint32_t i = 0; i < count; i++) {
        begin_op(client, i);
        kv_client_send(client->connection, client->ops[i].argv, client->ops[i].argc);
    }
    uint32_t slot = 0;
    for (; slot < count; slot++) {
        struct kv_reply reply = {0};
        if (kv_client_receive(client->connection, &reply, deadline_ns) < 0)
            break;
        leave = take_reply(client, slot, &reply) || leave;
        kv_reply_deinit(&reply);
    }
    for (leave = leave || slot < count; slot < count; slot++)
        end_op(client, slot, ENDED_UNKNOWN, false, SKEIN_LINEAR_ABSENT);
    if (leave || skein_random() % 50 == 0)
        workload_disconnect(client);
}

/* Sends one write in a session to one node after another, until it is answered. Its outcome is
 * unknown only if its time runs out or its session ends. */
static void
execute_once(struct sim_client *client)
{
    struct sim_cluster *cluster = client->cluster;
    const struct workload_op *op = &client->ops[0];
    struct kv_reply reply = {0};
    struct kv_caller *caller = client->callers[client->group];
    uint64_t attempts = kv_caller_attempts(caller);
    begin_op(client, 0);
    int rc = kv_caller_call(
        caller, op->argv, op->argc,
        skein_deadline_in(WORKLOAD_ONCE_TIMEOUTS * cluster->plan.client_timeout_ns), &reply);
    if (rc == 0) {
        cluster->once_count += reply.type != KV_REPLY_ERROR;
        (void)take_reply(client, 0, &reply);
    } else {
        bool failed = rc == -SKEIN_ENOLEADER || rc == -ECONNREFUSED;
        sim_trace_text(&cluster->world.trace, client->number, "client.error", "once: %s",
                       skein_error_name(rc));
        end_op(client, 0, failed ? ENDED_FAILED : ENDED_UNKNOWN, false, SKEIN_LINEAR_ABSENT);
    }
    cluster->once_attempts += kv_caller_attempts(caller) - attempts;
    kv_reply_deinit(&reply);
}

static void
recorded_turn(struct sim_client *client)
{
    uint32_t count = skein_random() % 5 == 0 ? 2 + (uint32_t)(skein_random() % 4) : 1;
    workload_draw(client, count);
    if (count == 1 && client->ops[0].kind != SKEIN_LINEAR_READ && skein_random() % 2 == 0)
        execute_once(client);
    else
        execute(client, count);
}

/* Whether the client must now send only commands that are recorded in the history.
 * sim_oracle_all_wrote requires a recorded write of each client after the faults, and a distant
 * client has so few turns that it may draw none by chance. So a client without one is forced once
 * half of the allowed time is over. */
static bool
owes_a_write(const struct sim_client *client)
{
    const struct sim_cluster *cluster = client->cluster;
    return !client->has_written &&
           cluster->healed_ns >= sim_stretch_ns(&cluster->plan, SIM_PROGRESS_NS) / 2;
}

static void
work(struct sim_client *client)
{
    struct sim_cluster *cluster = client->cluster;
    while (!cluster->workload_stopping) {
        draw_group(client);
        if (ensure_connected(client) < 0)
            return;
        if (!client->connection)
            continue;
        uint64_t dice = sim_dense_turn(cluster, skein_random() % 16);
        bool plain = skein_now_ns() < client->plain_until_ns;
        if (owes_a_write(client))
            recorded_turn(client);
        else if (dice < 2 && !plain)
            workload_bank_turn(client);
        else if (dice == 2 && !plain)
            workload_queue_turn(client);
        else if (dice == 3 && !plain && skein_random() % 2)
            workload_fields_turn(client);
        else if (dice == 4 && skein_random() % 8 == 0)
            workload_tracking_turn(client);
        else if (dice == 5 && !plain && client->group == 0 && skein_random() % 16 == 0)
            workload_users_turn(client);
        else if ((dice == 6 || dice == 7) && !plain &&
                 (client->group == 0 || sim_plan_has_operator(&cluster->plan)))
            workload_pubsub_turn(client);
        else if (dice > 10 && !plain && sim_transactions_are_on(cluster))
            transactions_turn(client);
        else
            recorded_turn(client);
        if (skein_sleep(skein_deadline_in(skein_random() % cluster->plan.think_ns_max)) < 0)
            return;
    }
}

/* At the end every key is read once more, because every acknowledged write must be there. */
static void
read_group(struct sim_client *client, uint32_t group)
{
    uint32_t key_count = workload_key_count(client->cluster);
    uint32_t place = (client->number - 1) % SIM_TEAM_CLIENTS;
    uint32_t rest = client->cluster->plan.client_count - (client->number - 1 - place);
    uint32_t team_count = rest < SIM_TEAM_CLIENTS ? rest : SIM_TEAM_CLIENTS;
    workload_disconnect(client);
    client->group = group;
    for (uint32_t key = place; key < key_count; key += team_count) {
        uint64_t before = client->done_count;
        while (client->done_count == before) {
            if (ensure_connected(client) < 0)
                return;
            if (!client->connection)
                continue;
            workload_read(client, key);
            execute(client, 1);
        }
    }
    for (bool audited = client->number > 1; !audited && ensure_connected(client) == 0;)
        audited = client->connection && workload_bank_audit(client) &&
                  workload_queue_audit(client) && transactions_audit(client);
}

static void
open_caller(struct sim_client *client, uint32_t group)
{
    static const uint64_t ttls_ms[] = {5000, 60000};
    struct skein_addr addrs[REPLICA_NODES_MAX];
    uint32_t count = client->cluster->plan.node_count;
    for (uint32_t i = 0; i < count; i++)
        addrs[i] = sim_group_addr(client->cluster, 1 + (client->number + i) % count, group);
    kv_caller_open(&client->callers[group], addrs, count,
                   ttls_ms[skein_random() % BASE_COUNT_OF(ttls_ms)]);
}

static void
client_fiber(void *arg)
{
    struct sim_client *client = arg;
    uint32_t group_count = client->cluster->plan.group_count;
    for (uint32_t group = 0; group < group_count; group++)
        open_caller(client, group);
    struct skein_scope listener;
    skein_scope_init(&listener);
    if (client->number <= 2)
        (void)!skein_spawn(&listener, "subscriber", workload_pubsub_listen, client->cluster,
                           SKEIN_STACK_SMALL);
    work(client);
    for (uint32_t group = 0; group < group_count; group++)
        kv_caller_close(client->callers[group]);
    client->last_reads = true;
    for (uint32_t group = 0; group < group_count; group++)
        read_group(client, group);
    workload_disconnect(client);
    skein_scope_join(&listener);
    client->cluster->clients_done++;
    if (transactions_await_flush(client)) {
        (void)ensure_connected(client);
        transactions_flush(client);
        workload_disconnect(client);
    }
}

static int
clients_main(void *arg)
{
    struct sim_cluster *cluster = arg;
    struct skein_scope scope;
    /* Start the clients only after the test's copy over slow links has ended, because their traffic
     * alone would overload the slowest links. They then check the copied data. */
    while (sim_lines_is_copying(cluster))
        (void)!skein_sleep(skein_deadline_in(100 * MS_NS));
    skein_scope_init(&scope);
    for (uint32_t i = 0; i < cluster->plan.client_count; i++) {
        int rc =
            skein_spawn(&scope, "client", client_fiber, &cluster->clients[i], SKEIN_STACK_SMALL);
        skein_assert(rc == 0);
    }
    if (cluster->members) {
        int rc = skein_spawn(&scope, "operator", sim_members_run, cluster, SKEIN_STACK_LARGE);
        skein_assert(rc == 0);
    }
    static void (*const mains[])(void *) = {workload_expiry_main, workload_insist_main,
                                            workload_probe_main, workload_access_main};
    for (size_t i = 0; i < BASE_COUNT_OF(mains) && !cluster->plan.calm; i++) {
        int rc = skein_spawn(&scope, "prober", mains[i], cluster, SKEIN_STACK_SMALL);
        skein_assert(rc == 0);
    }
    if (!cluster->plan.large) {
        int rc = skein_spawn(&scope, "workers", workload_workers_main, cluster, SKEIN_STACK_SMALL);
        skein_assert(rc == 0);
    }
    if (cluster->plan.job_bytes_max > 0) {
        int rc =
            skein_spawn(&scope, "consumers", workload_consumers_main, cluster, SKEIN_STACK_SMALL);
        skein_assert(rc == 0);
    }
    sim_commands_spawn(cluster, &scope);
    sim_transactions_spawn(cluster, &scope);
    skein_scope_join(&scope);
    return 0;
}

void
sim_workload_start(struct sim_cluster *cluster)
{
    cluster->history = skein_linear_open(0);
    cluster->clients = mem_zalloc(cluster->plan.client_count * sizeof(cluster->clients[0]));
    for (uint32_t i = 0; i < cluster->plan.client_count; i++) {
        cluster->clients[i].cluster = cluster;
        cluster->clients[i].number = cluster->clients[i].node = i + 1;
    }
    cluster->client_host = sim_host_add(&cluster->world, NULL);
    cluster->client_host->main_fn = clients_main;
    cluster->client_host->main_arg = cluster;
    sim_host_start(cluster->client_host);
}

void
sim_workload_stop(struct sim_cluster *cluster)
{
    cluster->workload_stopping = true;
}

bool
sim_workload_done(const struct sim_cluster *cluster)
{
    return cluster->clients_done == cluster->plan.client_count;
}

void
sim_workload_set_baseline(struct sim_cluster *cluster)
{
    for (uint32_t i = 0; i < cluster->plan.client_count; i++)
        cluster->clients[i].baseline_count = cluster->clients[i].done_count;
}

uint32_t
sim_workload_stuck_client(const struct sim_cluster *cluster, uint64_t count)
{
    for (uint32_t i = 0; i < cluster->plan.client_count; i++)
        if (cluster->clients[i].done_count < cluster->clients[i].baseline_count + count)
            return i + 1;
    return 0;
}

uint32_t
sim_workload_unwritten_client(const struct sim_cluster *cluster)
{
    for (uint32_t i = 0; i < cluster->plan.client_count; i++)
        if (!cluster->clients[i].has_written)
            return i + 1;
    return 0;
}
