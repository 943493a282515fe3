/* SPDX-License-Identifier: Apache-2.0 */
#include "base/audit_act.h"
#include "sim/hunt/coverage.h"
#include "sim/world/disk.h"
#include "sim/world/marks.h"
#include "sim/world/net/net.h"
#include "sim/world/story.h"
#include "sim/user/user.h"
#include "skein/shard.h"

#define WEIGHT_USUAL 10
#define LATE_NS_MAX (100 * MS_NS)
/* No pause of a machine or a fiber, and no operation of a slow disk, takes longer than this. */
#define DELAY_NS_MAX (5 * SECOND_NS)

static struct user_node *
draw_node(struct skein_sim *sim)
{
    uint64_t number = sim_draw(&sim->world, 1, sim->options.node_count - (sim->spared != 0));
    if (sim->spared != 0 && number >= sim->spared)
        number++;
    return &sim->nodes[number - 1];
}

/* Each random fault is told once, as soon as its details have been drawn. */
#define TELL(sim, number, fault, format, ...)                                             \
    (sim_trace_hash(&(sim)->world.trace, 0, "fault", fault, 0, 0)                         \
         ? sim_trace_tell(&(sim)->world.trace, number, "fault", "%s" format,              \
                          user_fault_name((uint32_t)__builtin_ctz(fault)), ##__VA_ARGS__) \
         : (void)0)

/* Both sides still reach the workload and the spared machine. */
static void
split(struct skein_sim *sim)
{
    uint32_t count = sim->options.node_count;
    uint64_t side = sim_draw(&sim->world, 0, (1u << count) - 1);
    char names[SKEIN_SIM_NODES_MAX * SIM_NAME_BYTES + 1] = " no node", *end = names;
    for (uint32_t i = 0; i < count; i++)
        if ((side >> i & 1) && i + 1 != sim->spared)
            end = stpcpy(stpcpy(end, " "), sim->processes[i].name);
    TELL(sim, 0, SKEIN_SIM_PARTITION, ": one side has%s", names);
    for (uint32_t a = 1; a <= count; a++)
        for (uint32_t b = 1; b <= count; b++)
            if ((side >> (a - 1) & 1) != (side >> (b - 1) & 1) && a != sim->spared &&
                b != sim->spared)
                sim_net_block(sim->world.net, a, b, true);
}

/* Cuts the node off from all other nodes and from the workload, which must then find another
 * node. */
static void
isolate(struct skein_sim *sim, uint32_t number)
{
    for (uint32_t other = 1; other <= sim->options.node_count + 1; other++) {
        if (other == number)
            continue;
        sim_net_block(sim->world.net, other, number, true);
        sim_net_block(sim->world.net, number, other, true);
    }
}

static void
calm_net(struct skein_sim *sim)
{
    struct sim_net_options *net = sim_net_options(sim->world.net);
    const struct skein_sim_rates *always = &sim->options.always;
    sim_net_heal(sim->world.net);
    net->tail_per_mille = always->late;
    net->tail_ns_max = LATE_NS_MAX;
    net->loss_per_mille = always->loss;
    net->duplicate_per_mille = always->duplicate;
}

void
user_faults_note_delay(struct user_node *node)
{
    node->delayed_until_ns = node->sim->world.now_ns + DELAY_NS_MAX;
}

static bool
was_delayed(uint64_t within_ns)
{
    const struct sim_host *host = ((struct sim_backend *)skein_shard_backend())->host;
    const struct skein_sim *sim = BASE_CONTAINER_OF(host->world, struct skein_sim, world);
    return sim_disk_faults(host->disk)->slow_factor > 1 ||
           sim->nodes[host->number - 1].delayed_until_ns + within_ns > sim->world.now_ns;
}

bool
user_faults_may_fail_calls(struct sim_host *host)
{
    if (host->memory_error_per_mille > 0)
        return true;
    if (!host->disk)
        return false;
    const struct sim_disk_faults *disk = sim_disk_faults(host->disk);
    return disk->read_error_per_mille > 0 || disk->write_error_per_mille > 0 ||
           disk->sync_error_per_mille > 0 || disk->capacity_bytes > 0;
}

void
user_faults_keep_orders(struct user_node *node)
{
    struct sim_host *host = node->host;
    if (node->orders.is_disk_full)
        sim_disk_faults(host->disk)->capacity_bytes = 1;
    if (node->orders.sync_delay_ns > 0)
        sim_disk_faults(host->disk)->sync_delay_ns = node->orders.sync_delay_ns;
    if (node->orders.paused_until_ns > amount_max(host->paused_until_ns, host->world->now_ns))
        host->paused_until_ns = node->orders.paused_until_ns;
    node->has_excuse |= user_faults_may_fail_calls(host) || host->memory_bytes_max > 0;
}

static void
calm_machine(struct user_node *node)
{
    static const struct skein_sim_rates none;
    const struct skein_sim_rates *always = &node->sim->options.always;
    if (node->number == node->sim->spared)
        always = &none;
    if (sim_disk_faults(node->host->disk)->slow_factor > 1)
        user_faults_note_delay(node);
    *sim_disk_faults(node->host->disk) =
        (struct sim_disk_faults){.slow_factor = 1,
                                 .read_error_per_mille = always->read_error,
                                 .write_error_per_mille = always->write_error,
                                 .sync_error_per_mille = always->sync_error};
    node->host->memory_error_per_mille = always->memory;
    user_faults_keep_orders(node);
}

static void
trouble_machine(struct skein_sim *sim, enum skein_sim_fault fault, struct user_node *node)
{
    struct sim_world *world = &sim->world;
    struct sim_disk_faults *disk = sim_disk_faults(node->host->disk);
    TELL(sim, node->number, fault, "");
    if (fault == SKEIN_SIM_DISK_ERROR) {
        disk->write_error_per_mille += (uint32_t)sim_draw(world, 0, 100);
        disk->sync_error_per_mille += (uint32_t)sim_draw(world, 0, 200);
    } else if (fault == SKEIN_SIM_READ_ERROR) {
        disk->read_error_per_mille += (uint32_t)sim_draw(world, 1, 50);
    } else if (fault == SKEIN_SIM_MEMORY) {
        node->host->memory_error_per_mille += (uint32_t)sim_draw(world, 1, 50);
    } else if (fault == SKEIN_SIM_DISK_FULL) {
        disk->capacity_bytes = sim_disk_used_bytes(node->host->disk) + sim_draw(world, 1, 1 << 16);
    } else {
        disk->slow_factor = (uint32_t)sim_draw(world, 5, 500);
    }
}

static void
trouble_net(struct skein_sim *sim, enum skein_sim_fault fault)
{
    struct sim_world *world = &sim->world;
    struct sim_net_options *net = sim_net_options(world->net);
    const struct skein_sim_rates *always = &sim->options.always;
    TELL(sim, 0, fault, "");
    if (fault == SKEIN_SIM_LOSS) {
        net->loss_per_mille = always->loss + (uint32_t)sim_draw(world, 1, 300);
        return;
    }
    net->tail_per_mille = always->late + (uint32_t)sim_draw(world, 1, 300);
    net->tail_ns_max = sim_draw(world, 1, 1000) * MS_NS;
    net->duplicate_per_mille = always->duplicate + (uint32_t)sim_draw(world, 0, 100);
}

/* The machine loses power, and its disk has changed when it comes back. */
static void
lose_power(struct skein_sim *sim, enum skein_sim_fault fault, struct user_node *node)
{
    uint32_t torn = sim->options.always.torn;
    char where[256];
    TELL(sim, node->number, fault, "%s",
         node->host->state == SIM_HOST_UP ? "" : ": it is down already");
    if (fault == SKEIN_SIM_TORN)
        torn += (uint32_t)sim_draw(&sim->world, 300, 1000);
    user_node_crash(node, true, torn);
    if (node->host->state != SIM_HOST_DOWN || node->is_disk_protected)
        return;
    node->has_lost_data |= fault == SKEIN_SIM_REFORMAT || fault == SKEIN_SIM_ROT;
    if (fault == SKEIN_SIM_REFORMAT) {
        sim_story_crash(node->host, "met the fault reformat");
        sim_story_loss(&sim->world, "all files, synced or not");
        sim_disk_wipe(node->host->disk);
        user_setup_copy_files(sim, node->host->disk);
    }
    if (fault == SKEIN_SIM_ROT && sim_disk_rot_any(node->host->disk, where, sizeof(where))) {
        sim_trace_text(&sim->world.trace, node->number, "rot", "%s", where);
        sim_story_crash(node->host, "met the fault rot");
        sim_story_loss(&sim->world, "the synced data in %s", where);
    }
}

static void
begin(struct skein_sim *sim, enum skein_sim_fault fault)
{
    struct sim_world *world = &sim->world;
    struct user_node *node = draw_node(sim), *other = draw_node(sim);
    if (sim->target)
        node = sim->target;
    sim->target = NULL;
    switch (fault) {
    case SKEIN_SIM_CRASH:
        TELL(sim, node->number, fault, "");
        user_node_crash(node, false, 0);
        return;
    case SKEIN_SIM_POWER_LOSS:
    case SKEIN_SIM_REFORMAT:
    case SKEIN_SIM_TORN:
    case SKEIN_SIM_ROT:
        lose_power(sim, fault, node);
        return;
    case SKEIN_SIM_PAUSE:
        user_faults_note_delay(node);
        sim_host_pause(node->host, sim_draw(world, 10, 4000) * MS_NS);
        TELL(sim, node->number, fault, ": until " SIM_TIME,
             SIM_TIME_OF(node->host->paused_until_ns));
        return;
    case SKEIN_SIM_PARTITION:
        split(sim);
        return;
    case SKEIN_SIM_ONE_WAY:
        /* The cut to the workload lets its requests arrive, and loses their replies. */
        TELL(sim, node->number, fault, ": the link to %s",
             node != other ? other->process->name : "the workload");
        sim_net_block(world->net, node->number,
                      node != other ? other->number : sim->workload->number, true);
        return;
    case SKEIN_SIM_ISOLATE:
        TELL(sim, node->number, fault, "");
        isolate(sim, node->number);
        return;
    case SKEIN_SIM_DELAY:
    case SKEIN_SIM_LOSS:
        trouble_net(sim, fault);
        return;
    case SKEIN_SIM_DISK_ERROR:
    case SKEIN_SIM_DISK_FULL:
    case SKEIN_SIM_DISK_SLOW:
    case SKEIN_SIM_READ_ERROR:
    case SKEIN_SIM_MEMORY:
        trouble_machine(sim, fault, node);
        return;
    case SKEIN_SIM_CLOCK:
        node->host->wall_offset_ns =
            (int64_t)sim_draw(world, 0, 20 * SECOND_NS) - (int64_t)(10 * SECOND_NS);
        TELL(sim, node->number, fault, ": it is wrong by %" PRId64 " ms",
             node->host->wall_offset_ns / (int64_t)MS_NS);
        return;
    case SKEIN_SIM_FAULTS_ALL:
        break;
    }
    skein_unreachable();
}

static uint32_t
weight_of(const struct skein_sim_options *options, uint32_t kind)
{
    uint32_t weight = options->weights[kind] ? options->weights[kind] : WEIGHT_USUAL;
    return options->faults >> kind & 1 ? weight : 0;
}

static uint32_t
draw_kind(struct skein_sim *sim)
{
    uint64_t sum = 0;
    uint32_t kind = 0;
    for (uint32_t i = 0; i < SKEIN_SIM_FAULT_KINDS; i++)
        sum += weight_of(&sim->options, i);
    uint64_t pick = sim_draw(&sim->world, 0, sum - 1);
    while (pick >= weight_of(&sim->options, kind))
        pick -= weight_of(&sim->options, kind++);
    return kind;
}

/* Each step ends some of the faults in progress, and begins a new fault. */
static void
on_fault(struct sim_event *event)
{
    struct skein_sim *sim = event->owner;
    struct sim_world *world = &sim->world;
    if (sim_chance(world, 500))
        calm_net(sim);
    for (uint32_t i = 0; i < sim->options.node_count; i++)
        if (sim_chance(world, 500))
            calm_machine(&sim->nodes[i]);
    uint32_t kind = draw_kind(sim), fault = 1u << kind;
    sim_coverage_fault(user_fault_name(kind), world->now_ns);
    sim->result.faults++;
    begin(sim, (enum skein_sim_fault)fault);
    for (uint32_t i = 0; i < sim->options.node_count; i++)
        user_faults_keep_orders(&sim->nodes[i]);
    sim_event_at(world, event, world->now_ns + sim_draw(world, 1, sim->options.fault_gap_ns_max));
}

void
user_faults_start(struct skein_sim *sim)
{
    audit_delay_hook = was_delayed;
    sim->fault_event = (struct sim_event){.fire = on_fault, .owner = sim};
    calm_net(sim);
    for (uint32_t i = 0; i < sim->options.node_count; i++)
        calm_machine(&sim->nodes[i]);
    if (sim->options.faults != 0)
        sim_event_at(&sim->world, &sim->fault_event,
                     sim->world.now_ns + sim_draw(&sim->world, 1, sim->options.fault_gap_ns_max));
}

/* Sometimes cuts the power after a write or sync, if the next fault is due by the machine's own
 * time. File operations that do not suspend advance that time within one turn, so a scheduled fault
 * could never strike between two of them. */
void
user_faults_on_file_op(struct sim_process *process, const struct backend_op *op)
{
    struct skein_sim *sim = process->sim;
    bool is_fault_due =
        sim->fault_event.slot != 0 && sim->fault_event.at_ns <= sim_host_now_ns(process->host);
    if (is_fault_due && (op->kind == BACKEND_WRITE || op->kind == BACKEND_SYNC) &&
        (sim->options.faults & SKEIN_SIM_POWER_LOSS) && sim_chance(&sim->world, 200))
        sim_process_doom(process, SIM_END_POWER_LOSS, 0);
}

void
user_faults_strike(struct user_node *node)
{
    if (node->number == node->sim->spared)
        return;
    node->sim->target = node;
    sim_mark_strike_at(&node->sim->world, &node->sim->fault_event);
}

void
user_faults_end(struct skein_sim *sim)
{
    sim_event_cancel(&sim->world, &sim->fault_event);
    sim->options.always = (struct skein_sim_rates){0};
    sim_trace_text(&sim->world.trace, 0, "heal", "all");
    calm_net(sim);
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        struct user_node *node = &sim->nodes[i];
        calm_machine(node);
        sim_host_resume(node->host);
        user_faults_keep_orders(node);
    }
}
