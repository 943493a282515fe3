/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/settings.h"

#include <inttypes.h>
#include <stddef.h>
#include <string.h>

#include "kv/sim/lines.h"
#include "skein/error.h"
#include "skein/quic.h"

#define WEIGHT_ON 10
#define WEIGHT_MAX 1000

enum kind {
    KIND_RATE,   /* per mille, written as a percentage */
    KIND_NUMBER, /* a number that is multiplied by `unit` */
    KIND_SHAPE,  /* one of shapes[] */
    KIND_SWITCH,
    /* The weight of a kind of fault. Such settings have no row in the table. Their number is the
     * number of rows plus their enum sim_fault. */
    KIND_WEIGHT
};

struct row {
    const char *name;
    enum kind kind;
    size_t offset, bytes; /* the field's place in struct sim_plan */
    uint64_t min, max;    /* in the units that users write; per mille for a rate */
    /* For a number, the factor that converts it to the plan's unit. For a rate, the value per mille
     * that "on" stands for. */
    uint64_t unit;
    const char *help;
};

#define IN_PLAN(field) offsetof(struct sim_plan, field), sizeof(((struct sim_plan *)0)->field)

static const struct row rows[] = {
    {"loss", KIND_RATE, IN_PLAN(always.loss), 0, 300, 100, "messages that are lost"},
    {"repeat", KIND_RATE, IN_PLAN(always.repeat), 0, 500, 50, "messages that come twice"},
    {"late", KIND_RATE, IN_PLAN(always.late), 0, 500, 100, "messages that others overtake"},
    {"torn", KIND_RATE, IN_PLAN(always.torn), 0, 1000, 500,
     "blocks in flight at a power loss that lack sectors"},
    {"read-error", KIND_RATE, IN_PLAN(always.read_error), 0, 500, 5, "reads that fail"},
    {"write-error", KIND_RATE, IN_PLAN(always.write_error), 0, 500, 5, "writes that fail"},
    {"sync-error", KIND_RATE, IN_PLAN(always.sync_error), 0, 500, 10, "syncs that fail"},
    {"memory-error", KIND_RATE, IN_PLAN(always.memory_error), 0, 500, 5, "allocations that fail"},
    {"aimed", KIND_RATE, IN_PLAN(aimed_per_mille), 0, 1000, 300,
     "votes and acknowledgements that trouble is aimed at"},
    {"aimed-write", KIND_RATE, IN_PLAN(aimed_write_per_mille), 0, 100, 3,
     "durable writes during which the power goes"},
    {"midway", KIND_RATE, IN_PLAN(midway_per_mille), 0, 1000, 200,
     "looks at an operation of several steps at which its leader is deposed"},
    {"stale-tail", KIND_RATE, IN_PLAN(stale_tail_per_mille), 0, 950, 800,
     "appends to a follower with a stale tail that are lost"},
    {"buggify", KIND_RATE, IN_PLAN(buggify_per_mille), 0, 1000, 1000,
     "areas of the code whose fault points are armed"},
    {"strike", KIND_RATE, IN_PLAN(strike_per_mille), 0, 1000, 100,
     "marks at which faults strike the node that has reached them"},
    {"strike-after", KIND_NUMBER, IN_PLAN(strike_after_count), 0, 1000000, 1,
     "contended transactions, after which a fault strikes; 0: none does"},
    {"loaded", KIND_RATE, IN_PLAN(loaded_per_mille), 0, 1000, 1000,
     "paths for high load that are always on"},
    {"dense", KIND_SWITCH, IN_PLAN(dense), 0, 1, 1,
     "a short run on three nodes, with busy clients and many brief faults"},
    {"splits", KIND_SWITCH, IN_PLAN(splits), 0, 1, 1,
     "with dense and --partitions: split all the time, and strike at each step"},
    {"large", KIND_SWITCH, IN_PLAN(large), 0, 1, 1,
     "no faults, but copies that outlast every timeout, on nodes that are 70 % full"},
    {"lines", KIND_SWITCH, IN_PLAN(lines), 0, 1, 1,
     "during the faults, one node at a time has a slow line with a long queue"},
    {"copies", KIND_SWITCH, IN_PLAN(copies), 0, 1, 1,
     "no faults, but a refill, a catch-up or a backup on slow lines, which must disturb nobody"},
    {"line-kbit", KIND_NUMBER, IN_PLAN(line_bits_per_second), 100, 10000000, 1000,
     "a second, of a slow line's uplink"},
    {"layout-gap-ms", KIND_NUMBER, IN_PLAN(layout_gap_ns_max), 20, 60000, MS_NS,
     "between two of the operator's changes to the map, at most"},
    {"fault-gap-ms", KIND_NUMBER, IN_PLAN(fault_gap_ns_max), 20, 60000, MS_NS,
     "between two faults, at most"},
    {"latency-min-us", KIND_NUMBER, IN_PLAN(latency_ns_min), 1, 1000000, 1000,
     "of a message, the least"},
    {"latency-max-us", KIND_NUMBER, IN_PLAN(latency_ns_max), 1, 1000000, 1000,
     "of a message, the most (shapes with tails go beyond)"},
    {"latency-shape", KIND_SHAPE, IN_PLAN(latency_shape), 0, SIM_NET_SHAPE_COUNT - 1, 1,
     "uniform, fixed, exponential, heavy or two-peaks"},
    {"distant", KIND_SWITCH, IN_PLAN(distant), 0, 1, 1,
     "each pair of nodes has its own round trip, and the election timeout suits the longest"},
    {"round-trip-ms", KIND_NUMBER, IN_PLAN(round_trip_ns_max), 1, 1000, MS_NS,
     "with distant: between two nodes, at most"},
    {"firewall", KIND_SWITCH, IN_PLAN(firewall), 0, 1, 1,
     "with distant: the protocol that the link does not use is dropped"},
    {"outage", KIND_SWITCH, IN_PLAN(outage), 0, 1, 1,
     "with distant and calm: one fault, after which the cluster must become calm again"},
    {"quic", KIND_SWITCH, IN_PLAN(quic), 0, 1, 1,
     "nodes talk QUIC; keys goes with it; ends discovery"},
    {"piece-bytes", KIND_NUMBER, IN_PLAN(piece_bytes_max), 1, 65536, 1,
     "of a stream that arrive at once, at most"},
    {"tcp", KIND_SWITCH, IN_PLAN(link_tcp), 0, 1, 1,
     "nodes talk over simulated connections, not whole messages"},
    {"leases", KIND_SWITCH, IN_PLAN(leases), 0, 1, 1,
     "leaders hold leases, which a failover must wait for"},
    {"upgrade", KIND_SWITCH, IN_PLAN(upgrade), 0, 1, 1,
     "nodes of the former build are replaced one by one; tcp goes with it"},
    {"keys", KIND_SWITCH, IN_PLAN(keys), 0, 1, 1,
     "members have keys, rotate them and join with tickets; ends upgrade"},
    {"routers", KIND_SWITCH, IN_PLAN(routers), 0, 1, 1,
     "most nodes are behind NATs, and talk QUIC through relays; keys goes with it; ends discovery"},
    {"partitions", KIND_SWITCH, IN_PLAN(partitions), 0, 1, 1,
     "an operator partitions the cluster, and splits, moves, drains and scales"},
    {"upkeep", KIND_SWITCH, IN_PLAN(upkeep), 0, 1, 1,
     "an operator backs up, restores, empties disks, gives wrong flags and recovers"},
    {"history", KIND_SWITCH, IN_PLAN(history), 0, 1, 1,
     "the nodes keep history, and the operator restores earlier moments; upkeep and tcp go with "
     "it"},
    {"hold", KIND_SWITCH, IN_PLAN(hold), 0, 1, 1,
     "the operator holds the history beyond its window, and no fault destroys data; history goes "
     "with it"},
    {"lost-pops", KIND_SWITCH, IN_PLAN(lost_pops), 0, 1, 1,
     "replies of applied blocking pops are lost, and their repetitions refused"},
    {"small-tables", KIND_SWITCH, IN_PLAN(small_tables), 0, 1, 1,
     "a few pops use up the sessions and the budget for replies, which must be given back"},
    {"pop-sessions", KIND_NUMBER, IN_PLAN(pop_limits.session_count_max), 1, 1000, 1,
     "with small-tables: of each partition, at most"},
    {"members", KIND_SWITCH, IN_PLAN(members), 0, 1, 1, "an operator changes the members"},
    {"careless", KIND_SWITCH, IN_PLAN(careless), 0, 1, 1,
     "two more operators make mistakes and stop nodes; members goes with it; ends upkeep, "
     "discovery and upgrade"},
    {"witness", KIND_SWITCH, IN_PLAN(witness), 0, 1, 1, "one founder holds no data; ends upgrade"},
    {"discovery", KIND_SWITCH, IN_PLAN(discovery), 0, 1, 1,
     "the nodes find each other by gossip, and with members replace the dead; ends keys and "
     "upgrade"},
    {"lmdb", KIND_RATE, IN_PLAN(lmdb_per_mille), 0, 1000, 1000, "nodes whose keys are in LMDB"},
    {"detach", KIND_RATE, IN_PLAN(task_per_mille[SIM_TASK_DETACH]), 0, 1000, 1000,
     "occasions for this task that the operator takes"},
    {"empty-disk", KIND_RATE, IN_PLAN(task_per_mille[SIM_TASK_EMPTY_DISK]), 0, 1000, 1000,
     "occasions for this task that the operator takes"},
    {"wrong-flags", KIND_RATE, IN_PLAN(task_per_mille[SIM_TASK_WRONG_FLAGS]), 0, 1000, 1000,
     "occasions for this task that the operator takes"},
    {"lone-start", KIND_RATE, IN_PLAN(task_per_mille[SIM_TASK_LONE_START]), 0, 1000, 1000,
     "occasions for this task that the operator takes"},
    {"recover-root", KIND_RATE, IN_PLAN(task_per_mille[SIM_TASK_RECOVER_ROOT]), 0, 1000, 1000,
     "occasions for this task that the operator takes"},
    {"restore-beside", KIND_RATE, IN_PLAN(task_per_mille[SIM_TASK_RESTORE_BESIDE]), 0, 1000, 1000,
     "occasions for this task that the operator takes"},
    {"lost-return", KIND_RATE, IN_PLAN(task_per_mille[SIM_TASK_LOST_RETURN]), 0, 1000, 1000,
     "recoveries after which a lost node returns with its disk"},
    {"empty-founders", KIND_RATE, IN_PLAN(task_per_mille[SIM_TASK_EMPTY_FOUNDERS]), 0, 1000, 1000,
     "other recoveries before which the emptied nodes start as founders"},
    {"wrong-clock", KIND_RATE, IN_PLAN(task_per_mille[SIM_TASK_WRONG_CLOCK]), 0, 1000, 1000,
     "recoveries and restores under a clock that is wrong by a day"},
    {"recover-partition", KIND_RATE, IN_PLAN(task_per_mille[SIM_TASK_RECOVER_PARTITION]), 0, 1000,
     1000, "occasions for this task that the operator takes"},
    {"replicas", KIND_NUMBER, IN_PLAN(replica_count), 1, 3, 1, "of each partition, at first"},
    {"split-bytes", KIND_NUMBER, IN_PLAN(split_bytes), 0, 1 << 30, 1,
     "larger partitions split by themselves"},
    {"transactions", KIND_SWITCH, IN_PLAN(transactions), 0, 1, 1,
     "clients use many keys at once, checked for strict serializability"},
    {"commands", KIND_SWITCH, IN_PLAN(commands), 0, 1, 1,
     "further clients send every command, checked against an unreplicated machine"},
    {"api", KIND_SWITCH, IN_PLAN(api), 0, 1, 1,
     "those clients also call the management API; commands goes with it"},
    {"leaks", KIND_SWITCH, IN_PLAN(leaks), 0, 1, 1,
     "all nodes stop in the end, and one that stops must free its memory and files"},
    {"calm", KIND_SWITCH, IN_PLAN(calm), 0, 1, 1,
     "no faults, and therefore no errors, elections or delays"},
    {"hot", KIND_SWITCH, IN_PLAN(hot), 0, 1, 1,
     "slow disks, and many writers on a few keys; calm and partitions go with it"},
    {"sync-ms", KIND_NUMBER, IN_PLAN(hot_sync_ns), 1, 1000, MS_NS,
     "with hot: that each sync takes"},
    {"accounts", KIND_NUMBER, IN_PLAN(hot_account_count), 2, 1000000, 1,
     "with hot: among which the writers move money"},
    {"spells", KIND_SWITCH, IN_PLAN(spells), 0, 1, 1, "disks and links are slow for many seconds"},
    {"gentle", KIND_SWITCH, IN_PLAN(gentle), 0, 1, 1,
     "no faults, but spells and planned transfers, and therefore no lost job"},
    {"stranded", KIND_SWITCH, IN_PLAN(stranded), 0, 1, 1,
     "with gentle: at last a follower loses its link to the leader, or its disk hangs"},
    {"job-bytes", KIND_NUMBER, IN_PLAN(job_bytes_max), 0, 15 << 20, 1,
     "of the jobs whose sizes lie around each threshold, at most; 0: there are none"},
    {"balance", KIND_NUMBER, IN_PLAN(balance_load), 0, 1000000, 1,
     "requests a second for which a group's leader moves; 0: never"},
    {"tick-ms", KIND_NUMBER, IN_PLAN(tick_ns), 5, 1000, MS_NS, "a heartbeat"},
    {"election-ticks", KIND_NUMBER, IN_PLAN(election_ticks), 3, 50, 1, "an election's timeout"},
    {"think-ms", KIND_NUMBER, IN_PLAN(think_ns_max), 1, 10000, MS_NS,
     "of a client between two commands, at most"},
    {"checkpoint-bytes", KIND_NUMBER, IN_PLAN(checkpoint_log_bytes), 256, 1 << 30, 1,
     "of log between two checkpoints"},
    {"keep-bytes", KIND_NUMBER, IN_PLAN(keep_log_bytes), 0, 1 << 30, 1,
     "of log kept behind a checkpoint"},
};

static const char *const shapes[SIM_NET_SHAPE_COUNT] = {"uniform", "fixed", "exponential", "heavy",
                                                        "two-peaks"};
_Static_assert(BASE_COUNT_OF(rows) + SIM_FAULT_COUNT <= SIM_SETTINGS_MAX, "each may be set");

static enum kind
kind_of(uint32_t row)
{
    return row < BASE_COUNT_OF(rows) ? rows[row].kind : KIND_WEIGHT;
}

static const char *
name_of(uint32_t row)
{
    return row < BASE_COUNT_OF(rows) ? rows[row].name
                                     : sim_fault_name((enum sim_fault)(row - BASE_COUNT_OF(rows)));
}

static bool
parse_value(uint32_t row, const char *text, uint64_t *out_value)
{
    enum kind kind = kind_of(row);
    uint64_t min = 0, max = WEIGHT_MAX, on = WEIGHT_ON;
    if (kind != KIND_WEIGHT) {
        min = rows[row].min;
        max = rows[row].max;
        on = rows[row].unit;
    }
    if (kind == KIND_SHAPE) {
        for (*out_value = 0; *out_value < SIM_NET_SHAPE_COUNT; (*out_value)++)
            if (strcmp(shapes[*out_value], text) == 0)
                return true;
        return false;
    }
    if (kind != KIND_NUMBER && strcmp(text, "off") == 0)
        *out_value = 0;
    else if (kind != KIND_NUMBER && strcmp(text, "on") == 0)
        *out_value = on;
    else if (kind == KIND_SWITCH || !setting_figure(text, kind == KIND_RATE, out_value))
        return false;
    return *out_value >= min && *out_value <= max;
}

static void
explain_value(uint32_t row, char *out, size_t bytes)
{
    switch (kind_of(row)) {
    case KIND_RATE:
        snprintf(out, bytes, "off, on or 0%% to %" PRIu64 "%%", rows[row].max / 10);
        return;
    case KIND_NUMBER:
        snprintf(out, bytes, "%" PRIu64 " to %" PRIu64, rows[row].min, rows[row].max);
        return;
    case KIND_SHAPE:
        snprintf(out, bytes, "%s", rows[row].help);
        return;
    case KIND_SWITCH:
        snprintf(out, bytes, "off or on");
        return;
    case KIND_WEIGHT:
        snprintf(out, bytes, "off, on or a weight, 0 to %d", WEIGHT_MAX);
        return;
    }
    skein_unreachable();
}

static void
put(struct sim_settings *settings, uint32_t row, uint64_t value)
{
    uint32_t i = 0;
    while (i < settings->count && settings->items[i].row != row)
        i++;
    settings->items[i] = (struct sim_setting){row, value};
    settings->count += i == settings->count;
}

int
sim_settings_take(struct sim_settings *settings, const char *text,
                  char out_why[SIM_SETTINGS_WHY_BYTES])
{
    char name[SETTING_NAME_BYTES], value[SETTING_NAME_BYTES], range[96];
    uint64_t figure;
    int rc = setting_split(text, name, value, out_why);
    if (rc < 0)
        return rc;
    uint32_t row = 0;
    while (row < BASE_COUNT_OF(rows) + SIM_FAULT_COUNT && strcmp(name_of(row), name) != 0)
        row++;
    if (row == BASE_COUNT_OF(rows) + SIM_FAULT_COUNT) {
        snprintf(out_why, SIM_SETTINGS_WHY_BYTES, "there is no setting \"%s\"", name);
        return -SKEIN_EINVALID;
    }
    if (!parse_value(row, value, &figure)) {
        explain_value(row, range, sizeof(range));
        snprintf(out_why, SIM_SETTINGS_WHY_BYTES, "%s=%s: the value is to be %s", name, value,
                 range);
        return -SKEIN_EINVALID;
    }
    put(settings, row, figure);
    return 0;
}

static int
take(void *owner, const char *text, char out_why[SIM_SETTINGS_WHY_BYTES])
{
    return sim_settings_take(owner, text, out_why);
}

int
sim_settings_list(struct sim_settings *settings, const char *list,
                  char out_why[SIM_SETTINGS_WHY_BYTES])
{
    return setting_list(list, take, settings, out_why);
}

int
sim_settings_read(struct sim_settings *settings, FILE *file, char out_why[SIM_SETTINGS_WHY_BYTES])
{
    return setting_lines(file, take, settings, out_why);
}

static void
store(struct sim_plan *plan, const struct row *row, uint64_t value)
{
    char *field = (char *)plan + row->offset;
    uint32_t small = (uint32_t)value;
    bool on = value != 0;
    if (row->bytes == sizeof(value))
        memcpy(field, &value, sizeof(value));
    else if (row->bytes == sizeof(small))
        memcpy(field, &small, sizeof(small));
    else
        memcpy(field, &on, sizeof(on));
}

static void
make_calm(struct sim_plan *plan)
{
    memset(plan->weights, 0, sizeof plan->weights);
    plan->always = (struct sim_rates){0};
    plan->aimed_per_mille = plan->aimed_write_per_mille = 0;
    plan->midway_per_mille = plan->stale_tail_per_mille = plan->buggify_per_mille = 0;
    plan->strike_per_mille = plan->strike_after_count = plan->loaded_per_mille = 0;
    plan->careless = plan->dense = plan->routers = false;
    plan->members = plan->keys = plan->upgrade = plan->commands = plan->api = false;
    memset(plan->task_per_mille, 0, sizeof plan->task_per_mille);
    plan->balance_load = 0;
    plan->spells = plan->gentle = false;
    plan->job_bytes_max = 0;
    plan->latency_shape = SIM_NET_UNIFORM;
    plan->latency_ns_min = 20000;
    plan->latency_ns_max = 150000;
}

/* Leaves only the faults after which a held moment must still be restorable. */
static void
make_held(struct sim_plan *plan)
{
    static const enum sim_fault harmless[] = {SIM_FAULT_STOP, SIM_FAULT_PAUSE, SIM_FAULT_SPLIT,
                                              SIM_FAULT_ISOLATE_LEADER, SIM_FAULT_TRANSFER};
    const struct sim_plan drawn = *plan;
    make_calm(plan);
    for (size_t i = 0; i < BASE_COUNT_OF(harmless); i++)
        plan->weights[harmless[i]] = drawn.weights[harmless[i]];
    plan->history = true;
}

void
sim_settings_apply(const struct sim_settings *settings, struct sim_plan *plan)
{
    for (uint32_t i = 0; i < settings->count; i++) {
        const struct sim_setting *item = &settings->items[i];
        if (kind_of(item->row) == KIND_WEIGHT)
            plan->weights[item->row - BASE_COUNT_OF(rows)] = (uint32_t)item->value;
        else if (kind_of(item->row) == KIND_NUMBER)
            store(plan, &rows[item->row], item->value * rows[item->row].unit);
        else
            store(plan, &rows[item->row], item->value);
    }
    if (plan->copies) {
        bool has_routers = plan->routers;
        make_calm(plan);
        sim_lines_fit_copies(plan);
        plan->routers = has_routers;
    }
    if (plan->hot)
        plan->calm = plan->partitions = true;
    if (plan->calm || plan->large)
        make_calm(plan);
    if (plan->hold)
        make_held(plan);
    if (plan->gentle)
        sim_spells_make_gentle(plan);
    if (plan->large) {
        plan->upkeep = plan->link_tcp = true;
        plan->calm = plan->partitions = plan->witness = plan->discovery = false;
    }
    plan->history &= !plan->careless;
    plan->upkeep |= plan->history;
    /* Careless operators exclude the tasks of upkeep.c, which destroy disks and so are safe only
     * while no other operator is at work. */
    if (plan->careless) {
        plan->members = true;
        plan->upkeep = plan->discovery = plan->upgrade = false;
        memset(plan->task_per_mille, 0, sizeof plan->task_per_mille);
    }
    /* Routers need QUIC. They are also left out with careless operators and with the final
     * inspection of the API, because both reach the nodes by their addresses. */
    char libraries[SKEIN_QUIC_LIBRARIES_BYTES];
    bool has_quic = sim_discovery_is_built() && skein_quic_libraries(libraries)[0];
    plan->routers &= has_quic && !plan->careless && !plan->api;
    plan->quic &= has_quic;
    plan->keys |= plan->routers || plan->quic;
    plan->discovery &= !plan->routers && !plan->quic;
    /* These features need the product's own link over simulated sockets, instead of the simulator's
     * delivery of whole messages. Partitions and gossip share that link's port, and only its
     * connections negotiate versions. */
    bool needs_tcp = plan->partitions || plan->discovery || plan->careless || plan->history ||
                     plan->routers || plan->quic || (plan->distant && plan->calm);
    plan->discovery &= sim_discovery_is_built();
    if (plan->discovery) {
        plan->replaces = plan->members && !plan->partitions;
        plan->members = plan->keys = false;
    }
    if (needs_tcp && !sim_discovery_is_built())
        plan->keys = false;
    if (plan->keys || plan->discovery || plan->witness)
        plan->upgrade = false;
    plan->link_tcp = needs_tcp || plan->upgrade || (plan->link_tcp && !plan->keys);
    plan->commands |= plan->api;
    if (plan->latency_ns_max < plan->latency_ns_min)
        plan->latency_ns_max = plan->latency_ns_min;
}

bool
sim_settings_have(const struct sim_settings *settings, const char *name)
{
    for (uint32_t i = 0; i < settings->count; i++)
        if (strcmp(name_of(settings->items[i].row), name) == 0)
            return true;
    return false;
}

bool
sim_settings_exclude_gentle(const struct sim_settings *settings)
{
    for (uint32_t i = 0; i < settings->count; i++)
        if (strcmp(name_of(settings->items[i].row), "leaks") != 0)
            return true;
    return false;
}

void
sim_settings_print(const struct sim_settings *settings, FILE *file)
{
    for (uint32_t i = 0; i < settings->count; i++) {
        const struct sim_setting *item = &settings->items[i];
        enum kind kind = kind_of(item->row);
        fprintf(file, "%s%s=", i ? "," : "", name_of(item->row));
        if (kind == KIND_RATE)
            fprintf(file, "%" PRIu64 ".%" PRIu64 "%%", item->value / 10, item->value % 10);
        else if (kind == KIND_SHAPE)
            fprintf(file, "%s", shapes[item->value]);
        else if (kind == KIND_SWITCH)
            fprintf(file, "%s", item->value ? "on" : "off");
        else
            fprintf(file, "%" PRIu64, item->value);
    }
}
