/* SPDX-License-Identifier: Apache-2.0 */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "cluster/partition/report/replica_reports.h"
#include "core/sched/internal.h"
#include "kv/machine/evict.h"
#include "replica/replica.h"
#include "peer/transport/link_tcp.h"
#include "replica/white_box.h"
#include "kv/sim/cluster.h"
#include "kv/sim/commands/commands.h"
#include "kv/sim/oracle/oracle.h"
#include "kv/sim/routers.h"
#include "kv/sim/rules/rules.h"
#include "kv/sim/transactions/transactions.h"
#include "skein/error.h"

#define CLUSTER_NAME "sim"
#define SHARD_COUNT_MAX 3u

void
sim_violation(struct sim_cluster *cluster, enum sim_verdict verdict, const char *format, ...)
{
    if (cluster->verdict != SIM_PASSED)
        return;
    va_list args;
    va_start(args, format);
    vsnprintf(cluster->reason, sizeof(cluster->reason), format, args);
    va_end(args);
    cluster->verdict = verdict;
    sim_trace_text(&cluster->world.trace, 0, "violation", "%s", cluster->reason);
    sim_world_stop(&cluster->world);
}

bool
sim_node_up(const struct sim_node *node)
{
    return node->host->state == SIM_HOST_UP;
}

bool
sim_node_is_data_node(const struct sim_node *node)
{
    return node->host->number > sim_plan_member_count(&node->cluster->plan);
}

bool
sim_node_is_witness(const struct sim_node *node)
{
    return node->cluster->plan.witness && node->host->number == node->cluster->plan.founder_count;
}

void
sim_node_turn(struct sim_node *node)
{
    struct sim_host *host = node->host;
    for (unsigned shard = 1; shard < host->shard_count; shard++)
        sim_event_at(host->world, sim_turn_event(host, shard), host->world->now_ns);
    sim_host_turn(host);
}

bool
sim_node_repairing(const struct sim_node *node)
{
    bool repairing = false;
    for (uint32_t group = 0; group < node->cluster->plan.group_count; group++) {
        const struct replica *replica = sim_node_group(node, group);
        repairing = repairing || (replica && replica->repairing);
    }
    return repairing;
}

/* A founder knows only the founders. A node that comes later knows all nodes, and founds no
 * cluster. */
static uint32_t
peer_count(const struct sim_node *node)
{
    const struct sim_plan *plan = &node->cluster->plan;
    if (sim_node_is_data_node(node))
        return plan->node_count;
    return node->late ? sim_plan_member_count(plan) : plan->founder_count;
}

static void
fill_partitions(const struct sim_node *node, struct node_partition_options *partitions)
{
    static const char *const zones[] = {"a", "b", "c"};
    const struct sim_plan *plan = &node->cluster->plan;
    partitions->enabled = sim_plan_has_operator(plan);
    partitions->is_data_node = sim_node_is_data_node(node);
    partitions->zone = zones[node->host->number % BASE_COUNT_OF(zones)];
    partitions->limits = (struct partition_limits){plan->split_bytes, plan->split_bytes ? 20 : 0};
    if (plan->history) {
        static const uint64_t windows_ms[] = {3600000, 20000, 4000};
        partitions->history.window_ms = windows_ms[plan->seed % 3] / (plan->dense ? 4 : 1);
        if (plan->hold)
            partitions->history.window_ms = 1000;
        partitions->history.budget_bytes = sim_plan_has_tight_history(plan) ? 1u << 20 : 256u << 20;
    }
    if (plan->partitions && plan->partitions_by_flag)
        partitions->policy =
            (struct skein_partition_policy){.partition_count = plan->partition_count,
                                            .replica_count = plan->replica_count,
                                            .read_replica_count = plan->read_replica_count};
}

void
sim_node_options(struct sim_node *node, struct kv_node_options *options)
{
    const struct sim_plan *plan = &node->cluster->plan;
    kv_node_options_init(options);
    options->replica.cluster_name = CLUSTER_NAME;
    options->replica.node = node->host->number;
    options->replica.peers = node->peers;
    options->replica.peer_count = peer_count(node);
    options->partitions.replace_after_ns = plan->replaces ? DETECTOR_SILENT_NS : 0;
    options->replica.join = node->late && !sim_node_is_data_node(node);
    options->replica.witness = sim_node_is_witness(node);
    options->replica.group_count = sim_node_is_data_node(node) ? 1 : plan->group_count;
    /* Without an operator, each Raft group has its own port and keys (groups.c). */
    options->route_keys = sim_plan_has_operator(plan);
    options->store = node->store;
    options->replica.quiesce_ticks = plan->quiesce_ticks;
    options->replica.data_dir = node->data_dir;
    options->replica.tick_ns = plan->tick_ns;
    options->replica.election_ticks = plan->election_ticks;
    options->replica.segment_bytes = plan->segment_bytes;
    options->replica.checkpoint_log_bytes = plan->checkpoint_log_bytes;
    options->replica.keep_log_bytes = plan->keep_log_bytes;
    options->replica.scrub_period_ns = plan->scrub_period_ns;
    options->replica.catchup_log_bytes = plan->catchup_log_bytes;
    options->replica.checkpoint_entries = plan->checkpoint_entries;
    options->replica.checkpoint_interval_ns = plan->checkpoint_interval_ns;
    options->replica.checkpoints_kept = plan->checkpoints_kept;
    options->replica.checkpoint_spare_bytes_min = plan->recycles ? 1 : 0;
    options->replica.snapshot_chunk_bytes = plan->snapshot_chunk_bytes;
    options->replica.append_bytes_max = plan->append_bytes_max;
    options->replica.lease_drift_ppm = plan->leases ? SIM_DRIFT_PPM : 0;
    if (plan->leases && node->host->number % 3 == 0)
        options->server.read_level = REPLICA_LEASE;
    options->replica.election_rank = plan->ranks ? (node->host->number - 1) % 3 : 0;
    options->replica.balance_load = plan->balance_load;
    options->replica.edition_max = sim_upgrade_edition(node);
    options->command_timeout_ns = plan->command_timeout_ns;
    options->server.pop_limits = plan->small_tables ? &plan->pop_limits : NULL;
    options->listen = sim_host_addr(node->host->number, SIM_CLIENT_PORT);
    options->shutdown_timeout_ns = 2 * SECOND_NS;
    options->allow_plaintext = true; /* the simulated addresses are not loopback addresses */
    if (sim_node_sends_events(plan, node->host->number))
        (void)kv_events_parse((struct kv_arg){(const uint8_t *)"KA", 2},
                              &options->server.event_mask);
    fill_partitions(node, &options->partitions);
    if (plan->large) {
        options->replica.snapshot_bytes_per_second = SIM_LARGE_BYTES_PER_SECOND;
        options->partitions.replace_after_ns = SIM_LARGE_COPY_NS / 4;
        options->resources.is_watched = true;
        options->resources.disk_reserve_bytes = SIM_LARGE_BYTES / 32;
    }
    if (plan->keys)
        sim_keys_on_start(node, &options->replica);
    sim_commands_on_start(node->cluster, node->host, options);
    sim_order_on_start(node->cluster, options);
    if (node->lone) {
        options->replica.peers += node->host->number - 1;
        options->replica.peer_count = 1;
        options->replica.join = false;
        options->partitions.policy = (struct skein_partition_policy){0};
    }
}

static int
open_link(struct sim_node *node, struct kv_node_options *options, struct reconciler *reconciler)
{
    struct replica_options *replica = &options->replica;
    struct link_tcp_options link = {.cluster_name = replica->cluster_name,
                                    .node = replica->node,
                                    .peers = replica->peers,
                                    .peer_count = replica->peer_count,
                                    .queue_bytes_max = 16u << 20,
                                    .awaits_members = !reconciler};
    if (!node->cluster->plan.link_tcp) {
        replica->link = sim_link_open(&node->cluster->links, node->host, replica->peer_count);
        if (node->cluster->plan.keys)
            sim_link_use_keys(replica->link, &node->key, &node->previous_key, replica->peers,
                              replica->peer_count);
        return 0;
    }
    if (options->partitions.is_data_node) { /* a data node's link exists only for its port */
        link.peers += replica->node - 1;
        link.peer_count = 1;
    }
    link.tick_ns = node->cluster->plan.tick_ns;
    link.election_ns = node->cluster->plan.election_ticks * node->cluster->plan.tick_ns;
    sim_keys_on_link(node, &link);
    sim_routers_on_link(node, &link);
    link.data_dir = replica->data_dir;
    if (reconciler)
        sim_discovery_locate(reconciler, &link);
    options->partitions.key = link.key;
    return link_tcp_open(&replica->link, &link);
}

int
sim_node_open(struct sim_node *node, struct kv_node_options *options, struct reconciler *reconciler,
              struct kv_node **out_kv)
{
    int rc = open_link(node, options, reconciler);
    return rc < 0 ? rc : kv_node_open(out_kv, options, node->why);
}

/* What a node's process runs beside the node. */
struct process {
    struct sim_node *node;
    struct kv_node *kv;
    struct reconciler *reconciler;
    struct skein_admin *admin; /* NULL if the node runs without its management layer */
    int failure;
};

static void
wait_for_failure(void *arg)
{
    struct process *process = arg;
    process->failure = kv_node_wait(process->kv, process->node->why);
    skein_wake_all(&process->node->stopping);
}

static void
run_reconciler(void *arg)
{
    struct process *process = arg;
    int rc = sim_discovery_run(process->reconciler, kv_node_replicas(process->kv));
    if (rc < 0 && !skein_cancelled()) {
        process->failure = rc;
        skein_wake_all(&process->node->stopping);
    }
}

/* Probes readiness as a load balancer does: often until the node is ready, and then
 * occasionally. */
static void
probe_readiness(void *arg)
{
    struct process *process = arg;
    char why[SKEIN_WHY_BYTES_MAX];
    bool ready;
    do {
        ready = partition_is_ready(kv_node_partitions(process->kv), why);
        if (ready && process->node->kv)
            sim_oracle_ready(process->node);
    } while (skein_sleep(skein_deadline_in(ready ? 3 * SECOND_NS : 50 * MS_NS)) == 0);
}

static void
probe_health(void *arg)
{
    struct process *process = arg;
    sim_oracle_health(process->node, process->admin);
}

/* Checks that the failure detector declares no node gone. In a large run no node stays away, so a
 * node that seems to be gone is only loading. */
static void
probe_detector(void *arg)
{
    struct process *process = arg;
    struct sim_cluster *cluster = process->node->cluster;
    struct node_replicas *own = kv_node_replicas(process->kv);
    while (skein_sleep(skein_deadline_in(SECOND_NS)) == 0 && !cluster->workload_stopping)
        for (uint32_t node = 1; replica_leads(own->root) && node <= cluster->plan.founder_count;
             node++)
            if (detector_judge(&own->detector, own->root, node, false) == DETECTOR_GONE)
                sim_violation(cluster, SIM_LIVENESS, "node %u is taken for gone while it loads",
                              node);
}

static void
pin_state(void *arg)
{
    struct process *process = arg;
    sim_rules_pin(process->node->cluster, kv_node_replica(process->kv));
}

static void
take_digests(void *arg)
{
    struct process *process = arg;
    sim_digests_run(process->node, kv_node_replica(process->kv), process->admin);
}

/* Whether the nodes run their management layer. Their reports take time to simulate, so only some
 * runs have it. */
static bool
is_managed(const struct sim_plan *plan)
{
    return plan->api || plan->history || (plan->distant && plan->calm) ||
           (sim_plan_has_operator(plan) && plan->link_tcp && plan->seed % 3 == 0);
}

static int
spawn_fibers(struct process *process, struct skein_scope *scope)
{
    const struct sim_node *node = process->node;
    int rc = skein_spawn(scope, "supervisor", wait_for_failure, process, SKEIN_STACK_SMALL);
    if (rc == 0 && process->reconciler)
        rc = skein_spawn(scope, "reconciler", run_reconciler, process, SKEIN_STACK_LARGE);
    if (rc == 0 && kv_node_partitions(process->kv) && !sim_node_is_witness(node))
        rc = skein_spawn(scope, "probe", probe_readiness, process, SKEIN_STACK_LARGE);
    if (rc == 0 && process->admin && kv_node_replica(process->kv) &&
        (kv_node_partitions(process->kv) || node->cluster->plan.calm))
        rc = skein_spawn(scope, "health", probe_health, process, SKEIN_STACK_LARGE);
    if (rc == 0 && node->cluster->plan.large)
        rc = skein_spawn(scope, "detector", probe_detector, process, SKEIN_STACK_SMALL);
    if (rc == 0 && node->cluster->plan.dense && kv_node_replica(process->kv) &&
        !sim_node_is_witness(node))
        rc = skein_spawn(scope, "pins", pin_state, process, SKEIN_STACK_LARGE);
    /* Only some runs take digests. The first digest raises the log edition, so the other runs keep
     * the lower editions covered. */
    if (node->cluster->plan.seed % 2 == 0 || node->cluster->plan.large ||
        !kv_node_replica(process->kv) || sim_node_is_witness(node))
        return rc;
    if (rc == 0 && process->admin)
        rc = sim_digests_start_verifier(process->node, process->admin);
    if (rc == 0)
        rc = skein_spawn(scope, "digests", take_digests, process, SKEIN_STACK_LARGE);
    return rc;
}

/* Ends the process without any cleanup. The world frees its resources afterwards. */
static int
die(struct sim_node *node, int code)
{
    node->kv = NULL;
    node->exited = true;
    node->exit_code = code;
    sim_event_at(&node->cluster->world, &node->exit_event, node->cluster->world.now_ns);
    return skein_sleep(SKEIN_NEVER);
}

/* A node that waits to be added may first hear of a copy that the operator has restored, which
 * happens only after the faults. It then forgets that cluster, and loses nothing as long as the
 * real one counts no disk of it as a member. */
static bool
may_forget_a_copy(const struct sim_node *node)
{
    const struct sim_cluster *cluster = node->cluster;
    const struct raft_config *members = &oracle_known(cluster, 0)->members;
    for (uint32_t i = 0; i < members->count; i++)
        if (replica_raft_node(members->ids[i]) == node->host->number)
            return false;
    return node->late && !node->damaged && cluster->plan.upkeep && !cluster->faults_on;
}

/* Notes that the node has quarantined its damaged directory (replica/recovery/recovery.h), so that
 * its new incarnation waits to be admitted. */
static void
note_quarantined(struct sim_node *node)
{
    if (sim_node_is_data_node(node))
        return;
    const struct identity *identity = &sim_node_group(node, 0)->host->identity;
    if (node->replaced || !identity->rejoined || identity->state != BOOTSTRAP_UNINITIALIZED ||
        may_forget_a_copy(node))
        return;
    if (!node->damaged) {
        sim_violation(node->cluster, SIM_SAFETY, "node %u gives up a directory nobody damaged",
                      node->host->number);
        return;
    }
    /* With partitions the node still counts as damaged, because the quarantine does not replace its
     * damaged partitions. */
    node->damaged = node->cluster->plan.partitions;
    node->replaced = true;
    node->cluster->quarantined++;
    sim_trace_text(&node->cluster->world.trace, node->host->number, "aside", "%s", "a new disk");
}

static int
run_tool(struct sim_node *node)
{
    int rc = node->tool(node);
    if (rc == 0)
        node->tool = NULL;
    return die(node, rc);
}

static int
refuse_state(void *machine, struct replica_source *source)
{
    const struct sim_backend *backend = (const void *)skein_shard_current()->backend;
    struct sim_cluster *cluster = backend->host->world->owner;
    cluster->nodes[backend->host->number - 1].has_refused_state = true;
    return -SKEIN_ECORRUPT;
}

/* In some runs, an operator now and then starts a build whose state has another type. It refuses
 * its own checkpoint, or a snapshot that the leader sends while the node opens. In both cases the
 * node must keep its directory for the next start. */
static void
choose_build(const struct sim_node *node, struct kv_node_options *options,
             struct replica_machine_ops *out_machine)
{
    const struct sim_cluster *cluster = node->cluster;
    bool is_wrong_build = cluster->plan.seed % 8 == 5 && !cluster->plan.large &&
                          cluster->faults_on && node->crashes > 0 &&
                          (node->crashes + node->exits) % 3 == 1 &&
                          options->store == KV_STORE_MEMORY;
    *out_machine = kv_machine_ops;
    out_machine->snapshot_load = refuse_state;
    if (is_wrong_build)
        options->replica.machine_ops = out_machine;
}

/* Turns on the tracking of key use. Followers then report the keys that they read, although no
 * limit makes the leader evict any. */
static void
track_usage(const struct sim_node *node)
{
    struct replica *root = kv_node_replica(node->kv);
    if (root && !sim_node_is_witness(node) && node->cluster->plan.seed % 2 == 1)
        kv_usage_track(kv_machine_keys(replica_machine(root)), KV_EVICT_ALLKEYS_LRU);
}

static int
node_main(void *arg)
{
    struct sim_node *node = arg;
    struct process process = {.node = node};
    struct kv_node_options options;
    struct sim_groups *groups = NULL;
    struct kv_admin api = {0};
    struct replica_machine_ops machine;
    if (node->tool)
        return run_tool(node);
    sim_node_options(node, &options);
    choose_build(node, &options, &machine);
    if (is_managed(&node->cluster->plan))
        kv_admin_init(&api, &options);
    int rc = node->cluster->plan.discovery
                 ? sim_discovery_assignment(node, &options.replica, &process.reconciler)
                 : 0;
    if (rc == 0)
        rc = sim_node_open(node, &options, process.reconciler, &process.kv);
    machine.snapshot_load = kv_machine_ops.snapshot_load;
    if (rc == 0)
        rc = sim_groups_serve(&groups, &options, kv_node_replica(process.kv), node->why);
    if (rc == 0 && is_managed(&node->cluster->plan))
        rc = sim_commands_serve_api(node, &api, process.kv);
    process.admin = api.admin;
    if (rc < 0)
        return die(node, rc);
    node->kv = process.kv;
    track_usage(node);
    sim_delivery_attach(kv_node_server(process.kv));
    note_quarantined(node);
    sim_oracle_look_now(node->cluster);
    struct skein_scope scope;
    skein_scope_init(&scope);
    rc = spawn_fibers(&process, &scope);
    while (rc == 0 && !node->stop_asked && process.failure == 0)
        rc = skein_wait(&node->stopping, SKEIN_NEVER);
    int code = node->stop_asked ? 0 : process.failure;
    /* A node that has failed usually ends in an orderly way, as the real program does, and keeps
     * working until then. */
    if (code < 0 && skein_random() % 4 == 0)
        return die(node, code);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    node->kv = NULL;
    sim_groups_stop(groups);
    kv_admin_close(&api);
    kv_node_stop(process.kv);
    sim_discovery_close(process.reconciler);
    return code;
}

static void
start_later(struct sim_node *node, uint64_t delay_ns)
{
    if (!node->held_down)
        sim_event_at(&node->cluster->world, &node->restart_event,
                     node->cluster->world.now_ns + delay_ns);
}

/* Whether @code says that the directory cannot be used, rather than that the disk had a transient
 * error. */
static bool
is_refusal(int code)
{
    return code == -SKEIN_ECORRUPT || code == -SKEIN_EFORMAT || code == -SKEIN_EIDENTITY;
}

static void
process_ended(struct sim_node *node, int code)
{
    struct sim_cluster *cluster = node->cluster;
    node->exits++;
    sim_oracle_on_end(node, code);
    sim_trace_text(&cluster->world.trace, node->host->number, "node.exit", "%s %s",
                   skein_error_name(code), code ? node->why : "in order");
    cluster->keys.tickets_refused += code == -SKEIN_EREFUSED;
    if (code == -SKEIN_EIDENTITY && node->lone) { /* the operator notices, and begins again */
        node->lone = false;
        sim_node_lose_disk(node);
        return;
    }
    if (node->stray_remedy && !node->tool &&
        (code == -SKEIN_EIDENTITY || code == -SKEIN_EREMOVED)) {
        node->tool = node->stray_remedy;
        node->stray_remedy = NULL;
        start_later(node, sim_faults_restart_ns(cluster));
        return;
    }
    /* A removed node loses its disk. With its old directory it would come back under a new number,
     * which no simulated machine has. */
    if (code == -SKEIN_EREMOVED && cluster->plan.replaces) {
        cluster->member_changes++;
        sim_oracle_removed(node);
        sim_node_lose_disk(node);
        node->replaced = false;
        node->late = true;
        return;
    }
    if (code == -SKEIN_EREMOVED && sim_node_is_data_node(node)) {
        sim_node_retire(node);
        return;
    }
    if ((code == -SKEIN_EREMOVED || code == -SKEIN_EREFUSED) && cluster->members) {
        sim_members_removed(node);
        return;
    }
    /* The node starts once the operator has corrected its key or its build. */
    bool is_corrected =
        (node->is_misnamed && strstr(node->why, "key for node")) || node->has_refused_state;
    if (is_refusal(code) && !is_corrected) {
        node->refusals++;
        /* A disk that is lost during the bootstrap can leave a node in a cluster without a quorum.
         * That cluster then yields to the other one
         * (docs/design/membership.md). */
        bool has_yielded = cluster->fault_counts[SIM_FAULT_WIPE] > 0 &&
                           strstr(node->why, "has given way to another cluster") != NULL;
        if (!node->damaged && !has_yielded) {
            sim_violation(cluster, SIM_SAFETY, "node %u refuses a directory nobody damaged: %s",
                          node->host->number, node->why);
            return;
        }
        node->host->state = SIM_HOST_BROKEN;
        return;
    }
    start_later(node, sim_faults_span_ns(cluster, 100 * MS_NS, 2 * SECOND_NS));
}

static void
on_exit_event(struct sim_event *event)
{
    struct sim_node *node = event->owner;
    if (!sim_node_up(node) || !node->exited)
        return;
    sim_host_crash(node->host, false);
    process_ended(node, node->exit_code);
}

static void
on_host_exit(struct sim_host *host, int result)
{
    struct sim_cluster *cluster = host->world->owner;
    sim_oracle_leaks(cluster, host);
    process_ended(&cluster->nodes[host->number - 1], result);
}

static void
on_restart(struct sim_event *event)
{
    struct sim_node *node = event->owner;
    if (node->host->state == SIM_HOST_DOWN && !node->held_down)
        sim_node_start(node);
}

void
sim_node_init(struct sim_cluster *cluster, uint32_t number)
{
    struct sim_node *node = &cluster->nodes[number - 1];
    *node = (struct sim_node){.cluster = cluster};
    node->host = sim_host_add(&cluster->world, sim_disk_open(&cluster->world));
    skein_assert(node->host->number == number);
    node->host->main_fn = node_main;
    node->host->main_arg = node;
    node->host->on_exit = on_host_exit;
    node->host->sink.write = sim_oracle_on_log;
    if (!cluster->world.log)
        node->host->sink.level = OBS_WARN;
    node->restart_event = (struct sim_event){.fire = on_restart, .owner = node};
    node->exit_event = (struct sim_event){.fire = on_exit_event, .owner = node};
    if (cluster->plan.lmdb_per_mille && sim_chance(&cluster->world, cluster->plan.lmdb_per_mille))
        node->store = KV_STORE_LMDB;
    snprintf(node->data_dir, sizeof(node->data_dir), "/data");
    for (uint32_t i = 0; i < cluster->plan.node_count; i++)
        node->peers[i] =
            (struct replica_peer){.node = i + 1, .addr = sim_host_addr(i + 1, SIM_PEER_PORT)};
}

void
sim_node_start(struct sim_node *node)
{
    sim_event_cancel(&node->cluster->world, &node->restart_event);
    node->stop_asked = node->exited = node->has_refused_state = false;
    node->kv = NULL;
    node->why[0] = '\0';
    skein_waitq_init(&node->stopping);
    /* Draw a new shard count, because a directory must open with any number of shards. */
    if (sim_plan_has_operator(&node->cluster->plan))
        node->host->shard_count = (unsigned)sim_draw(&node->cluster->world, 1, SHARD_COUNT_MAX);
    if (node->cluster->plan.dense && node->cluster->plan.seed % 3 > 0 && node->host->shard_count)
        node->host->shard_count = 1; /* one shard costs less to simulate */
    sim_oracle_on_start(node);
    sim_host_start(node->host);
}

void
sim_node_crash(struct sim_node *node, bool power_loss, uint64_t restart_after_ns)
{
    if (!sim_node_up(node))
        return;
    struct sim_disk *disk = node->host->disk;
    uint64_t torn = sim_disk_stats(disk)->torn_blocks;
    sim_disk_faults(disk)->torn_per_mille = node->cluster->plan.always.torn;
    node->kv = NULL;
    node->crashes++;
    sim_event_cancel(&node->cluster->world, &node->exit_event);
    sim_host_crash(node->host, power_loss);
    for (uint32_t to = 1; !power_loss && to <= node->cluster->plan.node_count; to++)
        sim_links_report_down(&node->cluster->links, node->host->number, to);
    torn = sim_disk_stats(disk)->torn_blocks - torn;
    if (torn > 0)
        sim_trace_text(&node->cluster->world.trace, node->host->number, "torn", "%llu blocks",
                       (unsigned long long)torn);
    start_later(node, restart_after_ns);
}

void
sim_node_stop(struct sim_node *node)
{
    if (!sim_node_up(node) || sim_host_paused(node->host) || !node->kv)
        return;
    node->stop_asked = true;
    struct sim_context context = sim_host_enter(node->host);
    skein_wake_all(&node->stopping);
    sim_host_leave(context);
    sim_host_turn(node->host);
}

void
sim_node_replace_disk(struct sim_node *node)
{
    skein_assert(!sim_node_up(node));
    sim_disk_wipe(node->host->disk);
    node->host->state = SIM_HOST_DOWN;
    node->damaged = false;
    node->replaced = true;
    node->held_down = false;
}

void
sim_node_retire(struct sim_node *node)
{
    sim_node_replace_disk(node);
    sim_event_cancel(&node->cluster->world, &node->restart_event);
    node->replaced = false;
    node->spare = node->held_down = true;
    sim_trace_text(&node->cluster->world.trace, node->host->number, "members", "spare again");
}

void
sim_node_lose_disk(struct sim_node *node)
{
    struct sim_cluster *cluster = node->cluster;
    const struct replica *root = sim_node_group(node, 0);
    bool has_changed = (root && root->roster.count > 0) || cluster->member_changes > 0;
    node->late |= has_changed && cluster->members; /* the founders may be gone */
    sim_node_crash(node, true, 0);
    sim_node_replace_disk(node);
    start_later(node, sim_faults_restart_ns(cluster));
}
