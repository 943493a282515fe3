/* SPDX-License-Identifier: Apache-2.0 */
/* struct skein_sim_setup: the machines' names, commands and files. */
#include <inttypes.h>
#include <strings.h>

#include "base/options.h"
#include "sim/program/files.h"
#include "sim/user/user.h"

#define NAME_LETTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_."
#define ALLOWANCES_ALL (2 * SKEIN_SIM_ALLOW_DIVERGENCE - 1)

struct user_session user_session;

static size_t
name_bytes(const char *entry)
{
    size_t bytes = strspn(entry, NAME_LETTERS);
    return entry[bytes] == ':' ? bytes : 0;
}

const char *
user_setup_name(const struct skein_sim_setup *setup, uint32_t node_count, uint32_t number,
                char out_name[SIM_NAME_BYTES])
{
    const char *entry = setup && number <= node_count ? setup->machines[number - 1] : NULL;
    size_t bytes = entry ? name_bytes(entry) : 0;
    if (number > node_count)
        snprintf(out_name, SIM_NAME_BYTES, "workload");
    else if (bytes == 0)
        snprintf(out_name, SIM_NAME_BYTES, "node%" PRIu32, number);
    else
        snprintf(out_name, SIM_NAME_BYTES, "%.*s", (int)bytes, entry);
    if (!entry)
        return NULL;
    entry += bytes + (bytes > 0);
    entry += strspn(entry, " \t\n");
    return *entry ? entry : NULL;
}

uint32_t
user_setup_spared(const struct skein_sim_setup *setup, uint32_t node_count)
{
    char name[SIM_NAME_BYTES];
    for (uint32_t number = 1; setup && setup->spared && number <= node_count; number++) {
        (void)user_setup_name(setup, node_count, number, name);
        if (strcasecmp(name, setup->spared) == 0)
            return number;
    }
    return 0;
}

const char *
user_command_problem(const char *line)
{
    struct sim_command command;
    const char *problem = NULL;
    if (!sim_command_init(&command, line))
        problem = "a quote is not closed";
    else if (!sim_command_argv(&command)[0])
        problem = "it names no program";
    sim_command_deinit(&command);
    return problem;
}

static bool
load_program(const char *line, uint32_t number, char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct sim_command command;
    bool is_loaded = sim_command_init(&command, line) &&
                     sim_image_get(sim_command_argv(&command)[0], number, out_why);
    sim_command_deinit(&command);
    return is_loaded;
}

static bool
check_machine(const struct skein_sim_setup *setup, const struct skein_sim_options *options,
              uint32_t number, char out_why[SKEIN_WHY_BYTES_MAX])
{
    char name[SIM_NAME_BYTES], other[SIM_NAME_BYTES];
    const char *line = user_setup_name(setup, options->node_count, number, name);
    const char *problem = line ? user_command_problem(line) : NULL;
    if (!line && !options->node_main)
        problem = "it has no command, and node_main is missing";
    if (name_bytes(setup->machines[number - 1]) >= SIM_NAME_BYTES)
        problem = "its name is longer than 31 letters";
    for (uint32_t i = number + 1; i <= options->node_count + 1; i++) {
        (void)user_setup_name(setup, options->node_count, i, other);
        if (strcasecmp(name, other) == 0)
            problem = "another machine has the same name";
    }
    if (problem)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "machines[%" PRIu32 "], %s: %s", number - 1, name,
                 problem);
    return !problem && (!line || load_program(line, number, out_why));
}

bool
user_setup_expand(const struct skein_sim_setup *setup, uint32_t node_count,
                  struct skein_sim_setup *out_setup, char out_why[SKEIN_WHY_BYTES_MAX])
{
    *out_setup = *setup;
    if (!setup->cluster)
        return true;
    bool fits = node_count >= 1 && node_count <= SKEIN_SIM_NODES_MAX;
    for (uint32_t i = 0; fits && i < SKEIN_SIM_NODES_MAX; i++) {
        out_setup->machines[i] = i < node_count ? setup->cluster : setup->machines[i - node_count];
        fits = i + node_count < SKEIN_SIM_NODES_MAX || !setup->machines[i];
    }
    if (!fits)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX,
                 "the cluster needs a node_count of at least 1, and with the other machines of at "
                 "most SKEIN_SIM_NODES_MAX");
    else if (name_bytes(setup->cluster) > 0)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX,
                 "the cluster's machines are called nodeN; give its command without a name");
    return fits && name_bytes(setup->cluster) == 0;
}

bool
user_setup_check(const struct skein_sim_setup *setup, struct skein_sim_options *options,
                 char out_why[SKEIN_WHY_BYTES_MAX])
{
    const char *problem = NULL;
    uint32_t count = 0;
    if (OPTIONS_FAULT(sim_setup, setup))
        problem = OPTIONS_FAULT(sim_setup, setup);
    else if (!setup->machines[0])
        problem = "the setup has no machine; set machines[0] to a text such as \"web: ./web.so\"";
    else if (setup->allowed & ~(uint32_t)ALLOWANCES_ALL)
        problem = "allowed has a bit that is not in enum skein_sim_allowance";
    for (uint32_t i = 0; !problem && i < SKEIN_SIM_NODES_MAX; i++)
        if (setup->machines[i] && count++ != i)
            problem = "the setup's machines have a gap; fill them from machines[0] on";
    if (!problem && setup->spared && user_setup_spared(setup, count) == 0)
        problem = "spared names no machine; give the name before the colon of one, or nodeN";
    else if (!problem && setup->spared && count == 1)
        problem = "spared names the only machine; set options.faults to 0 instead";
    if (problem) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%s", problem);
        return false;
    }
    options->node_count = count;
    for (uint32_t number = 1; number <= count; number++)
        if (!check_machine(setup, options, number, out_why))
            return false;
    return sim_files_copy(NULL, setup->files, out_why);
}

void
user_setup_copy_files(struct skein_sim *sim, struct sim_disk *disk)
{
    char why[SKEIN_WHY_BYTES_MAX];
    struct sim_disk_faults *faults = sim_disk_faults(disk);
    uint64_t capacity_bytes = faults->capacity_bytes;
    faults->capacity_bytes = 0;
    if (sim->setup && !sim_files_copy(disk, sim->setup->files, why))
        skein_sim_fail(sim, "%s", why);
    faults->capacity_bytes = capacity_bytes;
}

static void
crash(struct sim_process *process, bool power_loss)
{
    struct skein_sim *sim = process->sim;
    user_node_crash(&sim->nodes[process->host->number - 1], power_loss,
                    power_loss ? sim->options.always.torn : 0);
}

void
user_setup_add(struct skein_sim *sim, struct sim_host *host)
{
    struct sim_process *process = &sim->processes[host->number - 1];
    sim_process_init(process, host);
    const char *line =
        user_setup_name(sim->setup, sim->options.node_count, host->number, process->name);
    sim->world.trace.names[host->number] = process->name;
    process->sim = sim;
    process->base.stand_in.number = host->number;
    if (sim->story.is_told)
        process->base.stand_in.story = &sim->story.shared;
    if (sim->cluster.shared.node_count > 0)
        process->base.stand_in.cluster = &sim->cluster.shared;
    process->is_node = host->number <= sim->options.node_count;
    process->shard_count = sim->options.shard_count;
    process->allowed = sim->options.allowed;
    process->output.is_quiet = user_session.is_quiet;
    if (sim->setup) {
        if (!sim->hosts[0])
            snprintf(sim->hosts, sizeof(sim->hosts), "127.0.0.1 localhost\n");
        size_t at = strlen(sim->hosts);
        snprintf(sim->hosts + at, sizeof(sim->hosts) - at, "10.0.0.%" PRIu32 " %s\n", host->number,
                 process->name);
        process->base.stand_in.hosts = sim->hosts;
        process->simulates_libc = !process->is_node;
        user_setup_copy_files(sim, host->disk);
    }
    if (!process->is_node)
        return;
    struct user_node *node = &sim->nodes[host->number - 1];
    if (host->number != sim->spared)
        process->on_file_op = user_faults_on_file_op;
    process->yields = sim->yields;
    process->crash = crash;
    node->process = process;
    node->command = line ? mem_strdup(line) : NULL;
}
