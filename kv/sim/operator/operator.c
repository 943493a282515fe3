/* SPDX-License-Identifier: Apache-2.0 */
/* The operator's machine, and what its fibers share. */
#include "kv/sim/operator/operator.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "kv/sim/operator/careless.h"

#define CONNECT_NS (400 * MS_NS)
#define ANSWER_NS (3 * SECOND_NS)
/* The wait for an answer to RECOVER or RESERVE. It is longer than those commands can run, so that
 * no recovery or reservation begins after the operator has given up on it. */
#define LONG_ANSWER_NS (12 * SECOND_NS)
/* The time that recovering one partition takes. It covers a report on the partition, and the
 * recovery itself, which first waits for the partition to answer. */
#define RECOVERY_NS (4 * SECOND_NS)
#define WORDS_MAX 40u

const char *
sim_task_name(enum sim_task task)
{
    static const char *const names[SIM_TASK_COUNT] = {
        "split",          "move",          "drain",          "scale",
        "attach",         "detach",        "backup",         "empty-disk",
        "wrong-flags",    "lone-start",    "recover-root",   "recover-partition",
        "slip",           "reserved-stop", "undo",           "undo-refused",
        "restore-beside", "lost-return",   "empty-founders", "wrong-clock"};
    return names[task];
}

void
operator_nap(uint64_t ns_max)
{
    (void)!skein_sleep(skein_deadline_in(1 + skein_random() % ns_max));
}

void
operator_rest(const struct sim_operator *admin, uint64_t ns_max)
{
    uint64_t end_ns = skein_deadline_in(1 + skein_random() % ns_max);
    while (skein_now_ns() < end_ns && !(admin->cluster->plan.dense && admin->stopping)) {
        uint64_t look_ns = admin->cluster->plan.dense ? skein_deadline_in(100 * MS_NS) : end_ns;
        if (skein_sleep(look_ns < end_ns ? look_ns : end_ns) < 0)
            return;
    }
}

void
operator_note(struct sim_operator *admin, const char *what)
{
    sim_trace_text(&admin->cluster->world.trace, 0, "operator", "%.160s", what);
}

static void
on_act(struct sim_event *event)
{
    struct sim_operator *admin = event->owner;
    admin->act(admin->act_arg);
    admin->act = NULL;
}

void
operator_act(struct sim_operator *admin, void (*act)(void *arg), void *arg)
{
    struct sim_world *world = &admin->cluster->world;
    while (admin->act)
        operator_nap(MS_NS);
    admin->act = act;
    admin->act_arg = arg;
    struct mem_arena *previous = mem_arena_set_current(NULL);
    sim_event_at(world, &admin->event, world->now_ns);
    mem_arena_set_current(previous);
    /* The event has run when this sleep ends, because virtual time advances only after it. */
    (void)!skein_sleep(skein_deadline_in(MS_NS));
}

static bool
should_serve(const struct sim_node *node)
{
    const struct replica *root = sim_node_group(node, 0);
    return root ? root->phase == REPLICA_RUNNING && !sim_node_is_witness(node) && !node->lone &&
                      !node->stray_remedy
                : sim_node_map(node) != NULL;
}

/* Draws one of the first @count machines, usually a machine that serves. */
static uint32_t
draw_node(const struct sim_cluster *cluster, uint32_t count)
{
    const struct sim_node *node = NULL;
    for (int i = 0; i < 8 && (!node || !should_serve(node)); i++)
        node = &cluster->nodes[skein_random() % count];
    return node->host->number;
}

struct kv_client *
operator_connect(struct sim_operator *admin, uint32_t node)
{
    struct kv_client *client;
    struct skein_addr addr = sim_host_addr(
        node ? node : draw_node(admin->cluster, admin->cluster->plan.node_count), SIM_CLIENT_PORT);
    return kv_client_connect(&client, &addr, skein_deadline_in(CONNECT_NS)) == 0 ? client : NULL;
}

void
operator_send(struct kv_client *client, const char *line)
{
    struct kv_arg argv[WORDS_MAX];
    uint32_t argc = 0;
    for (const char *at = line; *at; at += *at == ' ') {
        skein_assert(argc < WORDS_MAX);
        argv[argc] = (struct kv_arg){(const uint8_t *)at, strcspn(at, " ")};
        at += argv[argc++].count;
    }
    kv_client_send(client, argv, argc);
}

bool
operator_begins(struct bytes text, const char *word)
{
    return text.count >= strlen(word) && memcmp(text.data, word, strlen(word)) == 0;
}

void
operator_ask(struct sim_operator *admin, char out[OPERATOR_REPLY_BYTES], const char *format, ...)
{
    struct sim_cluster *cluster = admin->cluster;
    const struct sim_node *node = sim_leader_of(cluster, 0);
    bool is_long = strstr(format, "RECOVER") || strstr(format, "RESERVE");
    uint64_t patience_ns = sim_stretch_ns(&cluster->plan, is_long ? LONG_ANSWER_NS : ANSWER_NS);
    struct kv_reply reply = {0};
    va_list args;
    va_start(args, format);
    vsnprintf(out, OPERATOR_REPLY_BYTES, format, args);
    va_end(args);
    operator_note(admin, out);
    if (!node || skein_random() % 2)
        node = &cluster->nodes[draw_node(cluster, sim_plan_member_count(&cluster->plan)) - 1];
    struct kv_client *client = operator_connect(admin, node->host->number);
    if (client)
        operator_send(client, out);
    out[0] = '\0';
    if (!client)
        return;
    if (kv_client_receive(client, &reply, skein_deadline_in(patience_ns)) == 0 &&
        reply.text.count > 0)
        snprintf(out, OPERATOR_REPLY_BYTES, "%.*s", (int)reply.text.count,
                 (const char *)reply.text.data);
    operator_note(admin, reply.type == KV_REPLY_BULK ? "a report" : out);
    kv_reply_deinit(&reply);
    kv_client_close(client);
}

static int
operator_main(void *arg)
{
    struct sim_operator *admin = arg;
    void (*const fibers[])(void *) = {operator_layout_main,
                                      admin->cluster->plan.large ? operator_large_main
                                                                 : operator_upkeep_main,
                                      operator_backup_main, operator_ledger_main};
    void (*const careless[])(void *) = {operator_careless_main, operator_careless_main,
                                        operator_careless_check_main, operator_careless_probe_main};
    struct skein_scope scope;
    skein_scope_init(&scope);
    admin->fiber_count = BASE_COUNT_OF(fibers) - 1;
    for (size_t i = 0; i < BASE_COUNT_OF(fibers); i++) {
        int rc = skein_spawn(&scope, "operator", fibers[i], admin, SKEIN_STACK_LARGE);
        skein_assert(rc == 0);
    }
    for (size_t i = 0; admin->careless && i < BASE_COUNT_OF(careless); i++) {
        admin->fiber_count++;
        int rc = skein_spawn(&scope, "careless", careless[i], admin, SKEIN_STACK_LARGE);
        skein_assert(rc == 0);
    }
    skein_scope_join(&scope);
    return 0;
}

void
sim_operator_start(struct sim_cluster *cluster)
{
    if (!sim_plan_has_operator(&cluster->plan))
        return;
    struct sim_operator *admin = cluster->admin = mem_zalloc(sizeof *admin);
    admin->cluster = cluster;
    if (cluster->plan.careless)
        admin->careless = mem_zalloc(sizeof *admin->careless);
    admin->event = (struct sim_event){.fire = on_act, .owner = admin};
    admin->host = sim_host_add(&cluster->world, sim_disk_open(&cluster->world));
    admin->host->main_fn = operator_main;
    admin->host->main_arg = admin;
    sim_host_start(admin->host);
}

void
sim_operator_stop(struct sim_cluster *cluster)
{
    if (cluster->admin)
        cluster->admin->stopping = true;
}

const char *
sim_operator_doing(const struct sim_cluster *cluster)
{
    const struct sim_operator *admin = cluster->admin;
    if (!admin || admin->has_read_ledger)
        return NULL;
    return admin->task ? admin->task : admin->fiber_count ? "finish" : "read the ledger";
}

bool
sim_operator_is_busy(const struct sim_cluster *cluster)
{
    return cluster->admin && cluster->admin->task;
}

bool
sim_operator_recovers(const struct sim_cluster *cluster)
{
    return cluster->admin && cluster->admin->recovers;
}

uint64_t
sim_operator_needs_ns(const struct sim_cluster *cluster)
{
    return cluster->admin ? cluster->admin->lost_count * sim_stretch_ns(&cluster->plan, RECOVERY_NS)
                          : 0;
}

void
sim_operator_count(const struct sim_cluster *cluster, uint64_t out_counts[SIM_TASK_COUNT])
{
    if (cluster->admin)
        memcpy(out_counts, cluster->admin->counts, sizeof cluster->admin->counts);
}

void
sim_operator_close(struct sim_cluster *cluster)
{
    if (!cluster->admin)
        return;
    sim_event_cancel(&cluster->world, &cluster->admin->event);
    mem_free(cluster->admin->careless);
    mem_free(cluster->admin);
    cluster->admin = NULL;
}
