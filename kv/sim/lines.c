/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/lines.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/amount.h"
#include "db/redis/client.h"
#include "kv/sim/cluster.h"
#include "kv/sim/routers.h"
#include "replica/replica.h"
#include "replica/white_box.h"
#include "sim/world/net/net_line.h"

#define LINES_SEED UINT64_C(0x6c696e6573)
#define LINES_ONE_IN 8
#define STEP_NS (50 * MS_NS)
#define SETTLE_NS (4 * SECOND_NS)
#define PATIENCE_NS (120 * SECOND_NS)
#define WRITE_GAP_NS (100 * MS_NS)
#define DATA_BYTES 1000000u

/* The limits that a copy over a slow line must meet. The bytes sent are compared with the size of
 * the data. They include all headers, also those of the second QUIC layer through a relay. */
#define SENT_PERCENT_MAX 130u
#define QUEUE_NS_MAX (250 * MS_NS)
#define WRITE_NS_MAX (500 * MS_NS)
#define LINE_PERCENT_MIN 40u
/* A copy yields, so it gets less of a line that is full anyway. At 500 kbit/s, the heartbeats and
 * writes that a relaying member sends and passes on can take 60 % of its line. */
#define FULL_PERCENT 80u
#define FULL_LINE_PERCENT_MIN 25u
/* The headers of a relay and of TCP can double the size of a heartbeat, but not more. */
#define PATH_FACTOR_MAX 2u
/* A relay over TCP adds a third layer of headers to each packet, and acknowledgements of its own.
 */
#define TCP_PERCENT 5u
/* A restarted node needs this long for its handshakes through a relay on a slow line. */
#define HANDSHAKES_NS (5 * SECOND_NS)
#define HANDSHAKES_WRITE_NS_MAX (2 * SECOND_NS)

enum task { TASK_REFILL, TASK_CATCH_UP, TASK_BACKUP, TASK_COUNT };

/* The stages of a run with `copies`. The client's fiber ends the stages labelled "by the fiber",
 * and on_copy_step ends the others. */
enum stage {
    STAGE_FORMING,
    STAGE_FILLING, /* ended by the fiber */
    STAGE_SETTLING,
    STAGE_COPYING, /* ended by the fiber, if the copy is a backup */
    STAGE_COPIED,
    STAGE_COMPARING, /* both followers get only heartbeats and new entries */
    STAGE_DONE
};

struct sim_lines {
    struct sim_cluster *cluster;
    struct prng random;
    struct sim_event event;
    enum task task;
    enum stage stage;
    uint64_t stage_ns; /* when the current stage began */
    struct sim_host *host;
    /* The bystander gets the same heartbeats and new entries as the target, but no copy. */
    struct sim_node *leader, *target, *bystander;
    uint64_t term, write_ns_max;
    uint64_t target_bytes, bystander_bytes; /* received during the copy */
    uint32_t value_bytes;
    /* The target's line in a run with faults. With `copies`, only its delay is used. */
    struct sim_line_options line;
};

static const char *const task_names[TASK_COUNT] = {"a refill", "a catch-up", "a backup"};

/* ---- the plan ---- */

void
sim_lines_draw(struct sim_plan *plan)
{
    struct prng random;
    prng_init(&random, plan->seed ^ LINES_SEED);
    plan->lines = prng_chance(&random, 1, LINES_ONE_IN);
    plan->line_bits_per_second = UINT64_C(500000) << prng_below(&random, 4);
}

void
sim_lines_fit_copies(struct sim_plan *plan)
{
    bool keeps_log = plan->seed / TASK_COUNT % 2;
    plan->link_tcp = true;
    plan->calm = plan->large = plan->partitions = plan->upkeep = plan->history = false;
    plan->witness = plan->discovery = plan->transactions = false;
    plan->node_count = plan->founder_count = plan->client_count = 3;
    plan->think_ns_max = 200 * MS_NS;
    plan->tick_ns = 50 * MS_NS;
    plan->election_ticks = 10;
    plan->command_timeout_ns = plan->client_timeout_ns = 5 * SECOND_NS;
    plan->piece_bytes_max = 65536;
    plan->append_bytes_max = 1 << 20;
    plan->snapshot_chunk_bytes = 0;
    plan->checkpoint_log_bytes = keeps_log ? 64 << 20 : DATA_BYTES / 4;
    plan->keep_log_bytes = keeps_log ? 64 << 20 : 0;
    plan->catchup_log_bytes = keeps_log ? 64 << 20 : DATA_BYTES / 8;
    plan->checkpoint_entries = plan->checkpoint_interval_ns = plan->scrub_period_ns = 0;
    plan->safety_ns = PATIENCE_NS;
}

/* ---- lines among the faults ---- */

static struct sim_line_options
draw_line(struct sim_lines *lines)
{
    uint64_t rate = lines->cluster->plan.line_bits_per_second;
    struct sim_line_options line = {.up_bits_per_second = rate};
    line.down_bits_per_second = rate << prng_below(&lines->random, 5);
    line.queue_ns = prng_range(&lines->random, 2, 4) * SECOND_NS;
    return line;
}

static void
lift_lines(struct sim_cluster *cluster)
{
    for (uint32_t number = 1; number <= cluster->plan.node_count; number++)
        sim_line_set(cluster->world.net, number, &(struct sim_line_options){0});
}

static void
on_fault_step(struct sim_event *event)
{
    struct sim_lines *lines = event->owner;
    struct sim_cluster *cluster = lines->cluster;
    lift_lines(cluster);
    if (!cluster->faults_on)
        return;
    /* The line changes from time to time, because a line that stayed too slow for the load would
     * leave the run without work to check. */
    if (cluster->world.now_ns >= lines->stage_ns) {
        lines->stage_ns = cluster->world.now_ns + prng_range(&lines->random, 1, 6) * SECOND_NS;
        lines->target = &cluster->nodes[prng_below(&lines->random, cluster->plan.node_count)];
        sim_trace_text(&cluster->world.trace, lines->target->host->number, "line", "is slow");
        lines->line = draw_line(lines);
    }
    sim_line_set(cluster->world.net, lines->target->host->number, &lines->line);
    sim_event_at(&cluster->world, event, cluster->world.now_ns + STEP_NS);
}

/* ---- the client of a run with copies ---- */

static void
enter(struct sim_lines *lines, enum stage stage)
{
    lines->stage = stage;
    lines->stage_ns = lines->cluster->world.now_ns;
}

static void
await_stage(const struct sim_lines *lines, enum stage stage)
{
    while (lines->stage < stage)
        (void)!skein_sleep(skein_deadline_in(STEP_NS));
}

static int
receive(struct kv_client *client, bool *out_is_ok)
{
    struct kv_reply reply = {0};
    int rc = kv_client_receive(client, &reply, skein_deadline_in(PATIENCE_NS));
    if (rc == 0 && reply.type == KV_REPLY_ERROR)
        rc = -SKEIN_EREFUSED;
    *out_is_ok = rc == 0 && reply.text.count == 2 && memcmp(reply.text.data, "OK", 2) == 0 &&
                 reply.type == KV_REPLY_SIMPLE;
    kv_reply_deinit(&reply);
    return rc;
}

static int
fill(const struct sim_lines *lines, struct kv_client *client)
{
    uint8_t *value = mem_alloc(lines->value_bytes);
    bool is_ok;
    int rc = 0;
    for (uint32_t i = 0; rc == 0 && i < DATA_BYTES / lines->value_bytes; i++) {
        char key[24];
        snprintf(key, sizeof key, "ballast%u", i);
        skein_entropy(value, lines->value_bytes);
        const struct kv_arg argv[] = {
            kv_arg_of("SET"), kv_arg_of(key), {value, lines->value_bytes}};
        kv_client_send(client, argv, BASE_COUNT_OF(argv));
        rc = receive(client, &is_ok);
    }
    mem_free(value);
    return rc;
}

static int
back_up(struct kv_client *client)
{
    const struct kv_arg argv[] = {kv_arg_of("SKEIN"), kv_arg_of("SNAPSHOT"), kv_arg_of("PIECES")};
    bool is_ok = false;
    int rc = 0;
    kv_client_send(client, argv, BASE_COUNT_OF(argv));
    while (rc == 0 && !is_ok)
        rc = receive(client, &is_ok);
    return rc;
}

/* Whether the leader's line may be busy with relayed handshakes at @at_ns, which excuses a slow
 * write. If the leader is the only relay, the restarted node's handshakes with both other nodes
 * pass through it. They are not treated as bulk data, and saturate a 500 kbit/s line for a few
 * seconds. */
static bool
relays_handshakes(const struct sim_lines *lines, uint64_t at_ns)
{
    return lines->task == TASK_CATCH_UP && sim_routers_is_only_relay(lines->leader) &&
           at_ns < lines->stage_ns + HANDSHAKES_NS;
}

/* Measures the latency of writes during the copy. The writes are sent to a follower, so each of
 * them waits twice in the queue of the leader's line. */
static void
write_meanwhile(void *arg)
{
    struct sim_lines *lines = arg;
    struct kv_client *client = NULL;
    const struct kv_arg argv[] = {kv_arg_of("INCR"), kv_arg_of("meanwhile")};
    const struct skein_addr addr = sim_host_addr(lines->bystander->host->number, SIM_CLIENT_PORT);
    bool is_ok;
    int rc = kv_client_connect(&client, &addr, skein_deadline_in(PATIENCE_NS));
    while (rc == 0 && lines->stage != STAGE_DONE) {
        uint64_t begun_ns = skein_now_ns();
        kv_client_send(client, argv, BASE_COUNT_OF(argv));
        rc = receive(client, &is_ok);
        uint64_t took_ns = skein_now_ns() - begun_ns;
        bool is_excused = took_ns <= HANDSHAKES_WRITE_NS_MAX &&
                          relays_handshakes(lines, lines->cluster->world.now_ns - took_ns);
        if (lines->stage == STAGE_COPYING && !is_excused)
            lines->write_ns_max = amount_max(lines->write_ns_max, took_ns);
        (void)!skein_sleep(skein_deadline_in(WRITE_GAP_NS));
    }
    if (rc < 0)
        sim_violation(lines->cluster, SIM_LIVENESS, "during %s, a write gets the error %s",
                      task_names[lines->task], skein_error_name(rc));
    if (client)
        kv_client_close(client);
}

static int
client_main(void *arg)
{
    struct sim_lines *lines = arg;
    struct kv_client *client = NULL;
    struct skein_scope scope;
    skein_scope_init(&scope);
    await_stage(lines, STAGE_FILLING);
    const struct skein_addr addr = sim_host_addr(lines->leader->host->number, SIM_CLIENT_PORT);
    int rc = kv_client_connect(&client, &addr, skein_deadline_in(PATIENCE_NS));
    if (rc == 0 && (rc = fill(lines, client)) == 0)
        enter(lines, STAGE_SETTLING);
    if (rc == 0)
        rc = skein_spawn(&scope, "writer", write_meanwhile, lines, SKEIN_STACK_SMALL);
    if (rc == 0 && lines->task == TASK_BACKUP) {
        await_stage(lines, STAGE_COPYING);
        rc = back_up(client);
        lines->stage = STAGE_COPIED;
    }
    if (rc < 0)
        sim_violation(lines->cluster, SIM_LIVENESS, "the client for %s gets the error %s",
                      task_names[lines->task], skein_error_name(rc));
    if (client)
        kv_client_close(client);
    skein_scope_join(&scope);
    return skein_sleep(SKEIN_NEVER);
}

/* ---- the copy and its judges ---- */

static bool
choose_nodes(struct sim_lines *lines)
{
    struct sim_cluster *cluster = lines->cluster;
    lines->leader = sim_leader_of(cluster, 0);
    lines->target = lines->bystander = NULL;
    /* Choose the target from the highest numbers. Node 1 may be the relay, whose received bytes
     * would include the traffic that it forwards. */
    for (uint32_t i = cluster->plan.node_count; i-- > 0;) {
        struct sim_node *node = &cluster->nodes[i];
        if (!sim_node_group(node, 0))
            return false;
        if (node != lines->leader && !lines->target)
            lines->target = node;
        else if (node != lines->leader && !lines->bystander)
            lines->bystander = node;
    }
    return lines->leader && lines->bystander;
}

static void
begin_copy(struct sim_lines *lines)
{
    struct sim_cluster *cluster = lines->cluster;
    for (uint32_t number = 1; number <= cluster->plan.node_count; number++) {
        struct sim_line_options line = draw_line(lines);
        /* A relayed path crosses the relay's line too, and must still suit the election timeout. */
        line.delay_ns = lines->line.delay_ns / (cluster->plan.routers ? 2 : 1);
        sim_line_set(cluster->world.net, number, &line);
    }
    for (uint32_t number = 1; number <= cluster->world.host_count; number++)
        *sim_line_stats(cluster->world.net, number) = (struct sim_line_stats){0};
    if (lines->task == TASK_REFILL)
        sim_node_lose_disk(lines->target);
    else if (lines->task == TASK_CATCH_UP)
        sim_node_start(lines->target);
    lines->term = raft_term(sim_node_group(lines->leader, 0)->raft);
    enter(lines, STAGE_COPYING);
}

static bool
has_caught_up(const struct sim_lines *lines)
{
    const struct replica *own = sim_node_group(lines->target, 0);
    return own && own->phase == REPLICA_RUNNING && replica_machine_is_whole(own) &&
           own->applied_index + 3 >= sim_node_group(lines->leader, 0)->applied_index;
}

static uint64_t
received_bytes(const struct sim_lines *lines, const struct sim_host *host)
{
    return sim_line_stats(lines->cluster->world.net, host->number)->received_bytes;
}

/* Checks that the copy has sent little more than the data. The traffic of the bystander, a follower
 * that got no copy, is subtracted from the target's as background traffic. Their paths may have
 * different headers, so the bystander's bytes are first scaled by the ratio of what the two have
 * received since the copy. */
static void
judge_bytes(struct sim_lines *lines)
{
    uint64_t bytes = received_bytes(lines, lines->host);
    if (lines->task != TASK_BACKUP) {
        uint64_t own = received_bytes(lines, lines->target->host) - lines->target_bytes;
        uint64_t other = received_bytes(lines, lines->bystander->host) - lines->bystander_bytes;
        own = amount_min(own, PATH_FACTOR_MAX * other);
        bytes =
            amount_less(lines->target_bytes, lines->bystander_bytes * own / amount_max(1, other));
    }
    sim_trace_text(&lines->cluster->world.trace, 0, "copy", "%" PRIu64 " %% were sent",
                   bytes * 100 / DATA_BYTES);
    uint64_t percent = SENT_PERCENT_MAX + (sim_routers_block_udp(lines->cluster) ? TCP_PERCENT : 0);
    if (bytes * 100 > DATA_BYTES * percent)
        sim_violation(lines->cluster, SIM_LIVENESS, "%s of %u bytes sends %" PRIu64,
                      task_names[lines->task], DATA_BYTES, bytes);
}

/* Returns how much of the busiest node's uplink was in use during the last @took_ns. */
static uint64_t
busy_percent(const struct sim_cluster *cluster, uint64_t took_ns)
{
    uint64_t bytes = 0;
    for (uint32_t number = 1; number <= cluster->plan.node_count; number++)
        bytes = amount_max(bytes, sim_line_stats(cluster->world.net, number)->sent_bytes);
    return bytes * 8 * SECOND_NS / cluster->plan.line_bits_per_second * 100 / took_ns;
}

static void
judge_copy(struct sim_lines *lines)
{
    struct sim_cluster *cluster = lines->cluster;
    struct sim_net *net = cluster->world.net;
    const char *name = task_names[lines->task];
    uint64_t rate = cluster->plan.line_bits_per_second;
    uint64_t took_ns = cluster->world.now_ns - lines->stage_ns;
    uint64_t wait_ns = sim_line_stats(net, lines->leader->host->number)->wait_ns_max;
    uint64_t busy = busy_percent(cluster, took_ns);
    sim_trace_text(&cluster->world.trace, 0, "copy",
                   "%s of %u-byte values at %" PRIu64 " kbit/s and %" PRIu64 " ms: %" PRIu64
                   " ms; queue %" PRIu64 " ms, write %" PRIu64 " ms, line %" PRIu64 " %% busy",
                   name, lines->value_bytes, rate / 1000, 4 * lines->line.delay_ns / MS_NS,
                   took_ns / MS_NS, wait_ns / MS_NS, lines->write_ns_max / MS_NS, busy);
    /* Double the limits for a path through a relay, because that path is longer and each leg loses
     * one datagram in a hundred. */
    uint64_t factor = cluster->plan.routers ? 2 : 1;
    if (lines->write_ns_max > factor * WRITE_NS_MAX)
        sim_violation(cluster, SIM_LIVENESS, "during %s, a write takes %" PRIu64 " ms", name,
                      lines->write_ns_max / MS_NS);
    if (wait_ns > factor * QUEUE_NS_MAX)
        sim_violation(cluster, SIM_LIVENESS, "%s makes the line's queue %" PRIu64 " ms long", name,
                      wait_ns / MS_NS);
    uint64_t percent_min = busy >= FULL_PERCENT ? FULL_LINE_PERCENT_MIN : LINE_PERCENT_MIN;
    /* The allowance includes 10 s because an emptied node stays down for a while, and must then be
     * admitted. */
    if (took_ns > 10 * SECOND_NS + DATA_BYTES * 8 * SECOND_NS / rate * 100 / percent_min)
        sim_violation(cluster, SIM_LIVENESS, "%s at %" PRIu64 " bit/s takes %" PRIu64 " ms", name,
                      rate, took_ns / MS_NS);
}

static void
watch_copy(struct sim_lines *lines)
{
    struct sim_cluster *cluster = lines->cluster;
    if (sim_leader_of(cluster, 0) != lines->leader ||
        raft_term(sim_node_group(lines->leader, 0)->raft) != lines->term) {
        sim_violation(cluster, SIM_LIVENESS, "%s on a slow line costs node %u its leadership",
                      task_names[lines->task], lines->leader->host->number);
    } else if (lines->task == TASK_BACKUP ? lines->stage == STAGE_COPIED : has_caught_up(lines)) {
        judge_copy(lines);
        lines->target_bytes = received_bytes(lines, lines->target->host);
        lines->bystander_bytes = received_bytes(lines, lines->bystander->host);
        enter(lines, STAGE_COMPARING);
    }
}

static void
on_copy_step(struct sim_event *event)
{
    struct sim_lines *lines = event->owner;
    struct sim_cluster *cluster = lines->cluster;
    uint64_t waited_ns = cluster->world.now_ns - lines->stage_ns;
    if (lines->stage == STAGE_FORMING && waited_ns > SETTLE_NS && choose_nodes(lines)) {
        lines->target->held_down = lines->task == TASK_CATCH_UP;
        if (lines->task == TASK_CATCH_UP)
            sim_node_crash(lines->target, false, 0);
        enter(lines, STAGE_FILLING);
    } else if (lines->stage == STAGE_SETTLING && waited_ns > SECOND_NS) {
        lines->target->held_down = false;
        begin_copy(lines);
    } else if (lines->stage == STAGE_COPYING || lines->stage == STAGE_COPIED) {
        watch_copy(lines);
    } else if (lines->stage == STAGE_COMPARING &&
               (lines->task == TASK_BACKUP || waited_ns > SETTLE_NS)) {
        judge_bytes(lines);
        lift_lines(cluster);
        enter(lines, STAGE_DONE);
    }
    if (waited_ns > PATIENCE_NS)
        sim_violation(cluster, SIM_LIVENESS, "%s on a slow line does not end",
                      task_names[lines->task]);
    if (lines->stage != STAGE_DONE)
        sim_event_at(&cluster->world, event, cluster->world.now_ns + STEP_NS);
}

static void
open_copies(struct sim_lines *lines)
{
    static const uint32_t sizes[] = {2500, 10000, 100000};
    struct sim_cluster *cluster = lines->cluster;
    /* Choose the task so that every task occurs with every arrangement of relays, which routers.c
     * selects by seed % 3. */
    uint64_t seed = cluster->plan.seed;
    lines->task = (enum task)((seed % TASK_COUNT + seed / TASK_COUNT) % TASK_COUNT);
    lines->value_bytes = sizes[prng_below(&lines->random, BASE_COUNT_OF(sizes))];
    lines->line.delay_ns = prng_range(&lines->random, 0, 20) * MS_NS;
    lines->host = sim_host_add(&cluster->world, NULL);
    lines->host->main_fn = client_main;
    lines->host->main_arg = lines;
    sim_host_start(lines->host);
    enter(lines, STAGE_FORMING);
}

void
sim_lines_open(struct sim_cluster *cluster)
{
    const struct sim_plan *plan = &cluster->plan;
    /* These runs get no slow lines. Their checks accept no fault, and a dense run is too short to
     * build up a queue. */
    bool is_spared = plan->calm || plan->gentle || plan->large || plan->dense || plan->faults_none;
    if (!plan->copies && (!plan->lines || is_spared))
        return;
    struct sim_lines *lines = cluster->lines = mem_zalloc(sizeof *lines);
    lines->cluster = cluster;
    prng_init(&lines->random, ~(plan->seed ^ LINES_SEED));
    sim_line_bypass(cluster->world.net, cluster->client_host->number);
    if (plan->copies)
        open_copies(lines);
    lines->event =
        (struct sim_event){.fire = plan->copies ? on_copy_step : on_fault_step, .owner = lines};
    sim_event_at(&cluster->world, &lines->event, plan->faults_from_ns + STEP_NS);
}

bool
sim_lines_is_copying(const struct sim_cluster *cluster)
{
    return cluster->plan.copies && (!cluster->lines || cluster->lines->stage != STAGE_DONE);
}

void
sim_lines_close(struct sim_cluster *cluster)
{
    if (!cluster->lines)
        return;
    sim_event_cancel(&cluster->world, &cluster->lines->event);
    mem_free(cluster->lines);
    cluster->lines = NULL;
}
