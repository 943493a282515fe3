/* SPDX-License-Identifier: Apache-2.0 */
/* skein/upgrade.h: both versions run behind callbacks that compare their results. */
#include "skein/upgrade.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/hash/crc32c.h"
#include "base/options.h"
#include "base/prng.h"
#include "base/usage.h"
#include "cluster/admin/resources.h"
#include "node/binding/history.h"
#include "node/machine.h"
#include "node/sim/fleet.h"
#include "replica/api/table_machine.h"
#include "skein/shard.h"
#include "table/api.h"

#define QUERY_COUNT 16
#define PAUSE_NS_MAX UINT64_C(100000000)

/* What the queries gave after a node's latest command or step. */
struct answers {
    const void *machine;
    uint64_t index, time_ms;
    uint32_t crc;
};

struct run {
    const struct skein_upgrade_options *upgrade;
    uint64_t seed;
    struct fleet fleet;
    struct history history;
    struct answers answers[SKEIN_SIM_NODES_MAX + 1];
    char why[512]; /* of the first failure */
};

/* The callbacks of a table have no argument by which they could find it. */
static _Thread_local struct run *current;

static const struct skein_upgrade_version *
running_version(void)
{
    bool is_old = current->fleet.nodes[fleet_current(&current->fleet)].runs_old;
    return is_old ? &current->upgrade->from : &current->upgrade->to;
}

static const struct skein_machine_extras *
extras_of(const struct skein_upgrade_version *version)
{
    return version->extras ? version->extras : version->node->extras;
}

/* ---- the checks ---- */

/* **Returns** NULL unless the machine is a table. */
static struct table_guard *
guard_of(void *machine)
{
    const struct skein_machine_extras extras = adapter_extras(extras_of(running_version()));
    if (!table_machine_is(running_version()->node->machine, &extras))
        return NULL;
    return ((struct skein_table *)machine)->guard;
}

static uint32_t
ask_all(void *machine, uint64_t index, uint64_t time_ms)
{
    const struct skein_upgrade_options *upgrade = current->upgrade;
    uint8_t data[SKEIN_UPGRADE_REQUEST_BYTES_MAX];
    struct wire_writer out = {0};
    struct prng prng;
    /* These queries have any key, and are no part of the command that is running. */
    struct table_guard *guard = guard_of(machine);
    bool has_read_foreign = guard && guard->has_read_foreign;
    prng_init(&prng, current->seed);
    for (unsigned i = 0; i < QUERY_COUNT; i++) {
        const struct skein_command query = {index, time_ms, data,
                                            upgrade->query(upgrade->arg, prng_next(&prng), data)};
        running_version()->node->machine->query(machine, &query, &(struct skein_reply){&out});
        wire_put_u64(&out, out.count);
    }
    if (guard)
        guard->has_read_foreign = has_read_foreign;
    uint32_t crc = crc32c(0, out.data, out.count);
    wire_writer_deinit(&out);
    return crc;
}

/* After a storage error the node drops the reply and stops, so there is nothing to compare. */
static bool
has_failed(void *machine)
{
    const struct skein_machine_extras extras = adapter_extras(extras_of(running_version()));
    char why[512];
    if (guard_of(machine) && guard_of(machine)->failure != 0)
        return true;
    return extras.failure && extras.failure(machine, why) < 0;
}

static void
apply(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    struct wire_writer own = {0}; /* most replicas are not asked for a reply */
    running_version()->node->machine->apply(machine, command, &(struct skein_reply){&own});
    const struct history_state state = {ask_all(machine, command->index, command->time_ms)};
    current->answers[fleet_current(&current->fleet)] =
        (struct answers){machine, command->index, command->time_ms, state.crc};
    if (!has_failed(machine) && !current->why[0]) {
        const char *what =
            history_compare(&current->history, crc32c(0, own.data, own.count), 0, &state);
        if (what)
            history_explain(what, command->index, true, current->why);
    }
    skein_reply_put(reply, own.data, own.count);
    wire_writer_deinit(&own);
}

static void
migrate(void *machine, uint16_t edition, const struct skein_command *step, struct skein_reply *next)
{
    struct answers *last = &current->answers[fleet_current(&current->fleet)];
    extras_of(running_version())->migrate(machine, edition, step, next);
    /* After a gap, a snapshot may have replaced the state. */
    if (current->upgrade->migration_changes_answers || last->machine != machine ||
        last->index + 1 != step->index || edition != skein_command_edition())
        return;
    if (ask_all(machine, last->index++, last->time_ms) != last->crc && !has_failed(machine) &&
        !current->why[0])
        snprintf(
            current->why, sizeof current->why,
            "the migration to edition %u has changed the answer to a query, at log index %" PRIu64
            "; if it is meant to, set migration_changes_answers",
            edition, step->index);
}

/* ---- a node and its client ---- */

static void
write_commands(void *node)
{
    const struct skein_upgrade_version *version = running_version();
    uint8_t command[SKEIN_UPGRADE_REQUEST_BYTES_MAX];
    while (skein_sleep(skein_deadline_in(skein_random() % PAUSE_NS_MAX)) == 0) {
        struct skein_node_status status;
        const void *key = NULL;
        skein_node_status(node, &status);
        size_t count = version->command(current->upgrade->arg, skein_random(),
                                        (uint16_t)status.edition, command);
        size_t key_bytes = version->node->key_of ? version->node->key_of(command, count, &key) : 0;
        const struct skein_partition_request request = {.key = key ? key : "",
                                                        .key_bytes = key_bytes,
                                                        .command = command,
                                                        .command_bytes = count,
                                                        .write = true};
        struct skein_bytes reply;
        (void)!skein_node_request(node, &request, &reply, SKEIN_NEVER);
        skein_bytes_unref(&reply);
    }
}

static int
start(void *scope, struct skein_node *node, const char *listen, char out_why[512])
{
    skein_scope_init(scope);
    return skein_spawn(scope, "client", write_commands, node, SKEIN_STACK_LARGE);
}

static void
stop(void *scope, uint64_t deadline_ns)
{
    skein_scope_cancel(scope);
    skein_scope_join(scope);
}

static int
run_node(struct skein_sim *sim, uint32_t number, void *arg)
{
    struct run *run = arg;
    (void)fleet_begin_node(&run->fleet, number);
    struct skein_node_options options = *running_version()->node;
    struct skein_machine_ops ops = *options.machine;
    struct skein_machine_extras extras = adapter_extras(extras_of(running_version()));
    struct skein_scope client;
    char why[512];
    run->answers[number] = (struct answers){0};
    ops.apply = apply;
    if (extras.migrate)
        extras.migrate = migrate;
    options.machine = &ops;
    options.arg = &client;
    options.start = start;
    options.stop = stop;
    options.manage = NULL;
    options.on_change = NULL;
    options.env_prefix = NULL;
    /* The simulation has a client of its own, in place of the service's ports. */
    options.routes = NULL;
    options.http = NULL;
    options.start_shard = NULL;
    options.stop_shard = NULL;
    options.on_message = NULL;
    options.messaging = NULL;
    options.messaging_hook.run = NULL;
    int rc = fleet_run_node(&run->fleet, number, &options, &extras, why);
    if (!run->why[0])
        snprintf(run->why, sizeof run->why, "%s", why);
    return rc;
}

static int
run_upgrade(struct skein_sim *sim, void *arg)
{
    struct run *run = arg;
    struct skein_scope scope;
    skein_scope_init(&scope);
    int rc = skein_spawn(&scope, "upgrade", fleet_upgrade, &run->fleet, SKEIN_STACK_SMALL);
    while (rc == 0 && !run->fleet.is_done && !run->why[0])
        rc = skein_sleep(skein_deadline_in(PAUSE_NS_MAX));
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    return rc;
}

static int
check(const struct skein_upgrade_options *upgrade, char out_why[512])
{
    const struct skein_upgrade_version *from = &upgrade->from, *to = &upgrade->to;
    if (!from->node || !from->command || !to->node || !to->command || !upgrade->query ||
        !upgrade->run) {
        snprintf(out_why, 512,
                 "an upgrade needs `query` and `run`, and each version `node` and `command`");
        return -SKEIN_EINVALID;
    }
    int rc = node_machine_check(from->node, extras_of(from), out_why);
    return rc < 0 ? rc : node_machine_check(to->node, extras_of(to), out_why);
}

int
skein_upgrade_simulate(const struct skein_upgrade_options *upgrade,
                       const struct skein_sim_options *options, struct skein_sim_result *out_result)
{
    OPTIONS_CHECK(upgrade_options, upgrade, NULL);
    OPTIONS_CHECK(sim_options, options, out_result->why);
    USAGE_NOT_NULL(upgrade);
    USAGE_NOT_NULL(options);
    USAGE_NOT_NULL(out_result);
    /* Nodes tell each other their resources, and the real figures would spoil replays. */
    static const struct admin_resources unknown = {NULL, -1, -1, -1, -1};
    struct run run = {upgrade, options->seed};
    struct skein_sim_options whole = *options;
    whole.node_main = run_node;
    whole.workload_main = run_upgrade;
    whole.arg = &run;
    fleet_init(&run.fleet, options, true, upgrade->flags, upgrade->flag_count);
    int rc = check(upgrade, run.why);
    if (rc == 0) {
        current = &run;
        admin_use_resources(&unknown);
        rc = upgrade->run(&whole, out_result);
        admin_use_resources(NULL);
        current = NULL;
    }
    fleet_end();
    history_deinit(&run.history);
    if (run.why[0]) {
        out_result->verdict = SKEIN_SIM_SAFETY;
        snprintf(out_result->why, sizeof out_result->why, "%.255s", run.why);
    } else if (rc == 0) {
        fleet_explain(&run.fleet, out_result);
    }
    return rc;
}
