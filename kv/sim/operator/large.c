/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Large runs. A few megabytes stand for a full node: they are copied so slowly that every copy
 * outlasts every timeout, and each disk and memory is cut down until it is 70 % full. There are no
 * random faults, so nothing excuses a task that fails, or a write that is refused for lack of room.
 */
#include <stdio.h>
#include <string.h>

#include "base/arena.h"
#include "replica/replica.h"
#include "replica/white_box.h"
#include "kv/sim/operator/operator.h"

#define VALUE_BYTES 32000u
#define FULL_PERCENT 70u
#define TASK_COUNT 2u
#define SPARE_NODE 4u
/* A task may need several copies in a row, and begin again after a change of leader. */
#define TASK_NS (8 * SIM_LARGE_COPY_NS)

struct drill {
    struct sim_operator *admin;
    struct sim_cluster *cluster;
    struct sim_node *node; /* that the task is about */
    uint64_t deadline_ns;
    char why[SKEIN_WHY_BYTES_MAX];
};

static bool
waits(const struct drill *drill)
{
    operator_nap(SECOND_NS);
    return skein_now_ns() < drill->deadline_ns && drill->cluster->verdict == SIM_PASSED;
}

/* Sends one command to the task's node. */
static bool
succeeds(struct drill *drill, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_client *client = operator_connect(drill->admin, drill->node->host->number);
    struct kv_reply reply = {0};
    if (!client)
        return false;
    kv_client_send(client, argv, argc);
    int rc = kv_client_receive(client, &reply, drill->deadline_ns);
    if (rc == 0 && reply.type == KV_REPLY_ERROR) {
        snprintf(drill->why, sizeof drill->why, "%.*s", (int)reply.text.count,
                 (const char *)reply.text.data);
        rc = -SKEIN_EREFUSED;
    }
    kv_reply_deinit(&reply);
    kv_client_close(client);
    return rc == 0;
}

static bool
checkpoint(struct drill *drill)
{
    const struct kv_arg save = kv_arg_of("SAVE");
    return succeeds(drill, &save, 1);
}

/* The manual asks a store in memory for the room of a second checkpoint, so that counts as used. */
static void
tighten(void *arg)
{
    struct sim_cluster *cluster = arg;
    uint64_t disk_bytes = 0, memory_bytes = 0;
    for (uint32_t i = 0; i < cluster->plan.founder_count; i++) {
        const struct sim_node *node = &cluster->nodes[i];
        uint64_t used_bytes = sim_disk_file_bytes(node->host->disk);
        if (node->store != KV_STORE_LMDB)
            used_bytes += SIM_LARGE_BYTES;
        if (used_bytes > disk_bytes)
            disk_bytes = used_bytes;
        if (arena_used_bytes(node->host->arena) > memory_bytes)
            memory_bytes = arena_used_bytes(node->host->arena);
    }
    for (uint32_t i = 0; i < cluster->plan.node_count; i++) {
        struct sim_host *host = cluster->nodes[i].host;
        sim_disk_faults(host->disk)->size_bytes = disk_bytes * 100 / FULL_PERCENT;
        sim_disk_faults(host->disk)->copy_bytes_per_second = SIM_LARGE_BYTES_PER_SECOND;
        host->memory_bytes_max = memory_bytes * 100 / FULL_PERCENT;
    }
}

static bool
fill(struct drill *drill)
{
    uint64_t *value = mem_alloc(VALUE_BYTES);
    struct prng random;
    bool ok = true;
    prng_init(&random, drill->cluster->plan.seed);
    while (ok && !operator_root_is_steady(drill->cluster))
        ok = waits(drill);
    for (uint32_t i = 0; ok && i < SIM_LARGE_BYTES / VALUE_BYTES; i++) {
        char key[24];
        snprintf(key, sizeof key, "ballast%u", i);
        for (size_t at = 0; at < VALUE_BYTES / sizeof *value; at++)
            value[at] = prng_next(&random);
        const struct kv_arg argv[] = {
            kv_arg_of("SET"), kv_arg_of(key), {(uint8_t *)value, VALUE_BYTES}};
        ok = succeeds(drill, argv, BASE_COUNT_OF(argv));
    }
    mem_free(value);
    for (uint32_t i = 0; ok && i < drill->cluster->plan.founder_count; i++) {
        drill->node = &drill->cluster->nodes[i];
        ok = checkpoint(drill);
    }
    (void)!skein_sleep(skein_deadline_in(3 * SECOND_NS)); /* the log is being cut */
    operator_act(drill->admin, tighten, drill->cluster);
    return ok;
}

static const struct replica *
leader_of(const struct drill *drill)
{
    const struct sim_node *node = sim_leader_of(drill->cluster, 0);
    return node ? sim_node_group(node, 0) : NULL;
}

static bool
has_caught_up(const struct drill *drill)
{
    const struct replica *own = sim_node_group(drill->node, 0), *leader = leader_of(drill);
    return own && leader && own->phase == REPLICA_RUNNING && replica_machine_is_whole(own) &&
           raft_config_is(&leader->config, own->host->raft_id, RAFT_VOTER) &&
           own->applied_index + 10 >= leader->applied_index;
}

static bool
catches_up(const struct drill *drill)
{
    while (!has_caught_up(drill))
        if (!waits(drill))
            return false;
    return true;
}

static bool
back_up(struct drill *drill)
{
    return operator_back_up(drill->admin);
}

static void
crash(void *node)
{
    sim_node_crash(node, false, SECOND_NS);
}

static bool
restart(struct drill *drill)
{
    operator_act(drill->admin, crash, drill->node);
    return catches_up(drill);
}

static void
lose_disk(void *node)
{
    sim_node_lose_disk(node);
}

static bool
replace_disk(struct drill *drill)
{
    char reply[OPERATOR_REPLY_BYTES];
    operator_act(drill->admin, lose_disk, drill->node);
    drill->admin->counts[SIM_TASK_EMPTY_DISK]++;
    operator_nap(SIM_LARGE_COPY_NS);
    if (skein_random() % 2)
        operator_ask(drill->admin, reply, "SKEIN TRANSFER %u", drill->node->host->number % 3 + 1);
    return catches_up(drill);
}

static void
start_spare(void *arg)
{
    struct sim_node *node = arg;
    node->spare = node->held_down = false;
    node->cluster->member_changes++;
    sim_node_start(node);
}

static bool
add_node(struct drill *drill)
{
    char peer[SIM_PEER_TEXT_BYTES];
    struct sim_node *spare = &drill->cluster->nodes[SPARE_NODE - 1];
    sim_keys_format_peer(spare, peer);
    const struct kv_arg argv[] = {kv_arg_of("SKEIN"), kv_arg_of("ADD"), kv_arg_of(peer)};
    operator_act(drill->admin, start_spare, spare);
    drill->node = sim_leader_of(drill->cluster, 0);
    if (!drill->node || !succeeds(drill, argv, BASE_COUNT_OF(argv)))
        return false;
    drill->node = spare;
    return catches_up(drill);
}

struct task {
    const char *name;
    bool (*run)(struct drill *drill);
};

static void
perform(struct sim_operator *admin, struct task task)
{
    struct sim_cluster *cluster = admin->cluster;
    struct drill drill = {admin, cluster, .deadline_ns = skein_deadline_in(TASK_NS),
                          .why = "it has failed, or does not end"};
    drill.node = &cluster->nodes[skein_random() % cluster->plan.founder_count];
    admin->task = task.name;
    operator_note(admin, task.name);
    if (!task.run(&drill))
        sim_violation(cluster, SIM_LIVENESS, "with much data, the operator cannot %s: %s",
                      task.name, drill.why);
    (void)!skein_sleep(skein_deadline_in(DETECTOR_SILENT_NS));
}

void
operator_large_main(void *arg)
{
    struct sim_operator *admin = arg;
    static const struct task tasks[] = {{"back up", back_up},
                                        {"restart a node", restart},
                                        {"replace a disk", replace_disk},
                                        {"write a checkpoint", checkpoint},
                                        {"add a node", add_node}};
    /* Their number is prime, so no task comes twice. Neighbouring seeds begin with different ones.
     */
    uint64_t stride = 1 + skein_random() % (BASE_COUNT_OF(tasks) - 1);
    perform(admin, (struct task){"fill the store", fill});
    for (uint64_t i = 0; i < TASK_COUNT; i++)
        perform(admin, tasks[(admin->cluster->plan.seed + i * stride) % BASE_COUNT_OF(tasks)]);
    admin->cluster->plan.think_ns_max = 200 * MS_NS; /* each client must soon show a write */
    admin->task = NULL;
    admin->fiber_count--;
}

void
sim_large_draw(struct sim_plan *plan)
{
    plan->lmdb_per_mille = plan->seed % 2 ? 0 : 1000;
    plan->safety_ns = (TASK_COUNT + 1) * TASK_NS;
    plan->founder_count = SPARE_NODE - 1;
    plan->node_count = SPARE_NODE;
    plan->client_count = 3;
    /* Each write takes a block of the log, which should grow at a tenth of a copy's speed. */
    plan->think_ns_max = 1500 * MS_NS;
    plan->tick_ns = 100 * MS_NS;
    plan->command_timeout_ns = 5 * SECOND_NS;
    plan->piece_bytes_max = 65536;
    plan->append_bytes_max = 1 << 20;
    plan->checkpoint_log_bytes = SIM_LARGE_BYTES / 32;
    plan->catchup_log_bytes = SIM_LARGE_BYTES / 8;
    plan->checkpoint_entries = plan->checkpoint_interval_ns = plan->scrub_period_ns = 0;
    plan->checkpoints_kept = 1;
    plan->transactions = true;
}
