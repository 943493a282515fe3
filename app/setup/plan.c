/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The machines that new, add and replace make, and how a repetition finishes an interrupted run.
 *
 * The file FOLDER_UNFINISHED has the command, and then the number that each machine got. It is
 * written before any other file, and deleted after the last output.
 *
 * Invariants:
 * - The folder's list gains all machines of a command at once, when their files are complete.
 * - Only the same command continues. Any other takes the leftovers for a former member's files.
 * - A repetition keeps the authority, the passwords and the node keys that it finds, and deletes
 *   nothing. It writes no file of a machine that is listed.
 * - The record goes when a machine leaves the list, whose files would then look unfinished.
 */
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "app/setup/setup.h"

/* ---- numbering ---- */

/* A number that once was a member's is not given again, as long as its files tell. */
static uint32_t
next_number(const struct folder *folder, const struct folder_machines *machines)
{
    uint32_t node = machines->count ? machines->list[machines->count - 1].node + 1 : 1;
    while (machine_has_files(folder, node))
        node++;
    return node;
}

/* Reads HOST or NODE=HOST into @machines, and into @fresh. */
static bool
plan_machine(const struct folder *folder, const char *text, struct folder_machines *machines,
             struct folder_machines *fresh)
{
    struct folder_machine machine;
    struct folder_text entry =
        strchr(text, '=')
            ? folder_format("%s:%u", text, folder->peer_port)
            : folder_format("%u=%s:%u", next_number(folder, machines), text, folder->peer_port);
    if (strchr(text, '@') || !folder_parse_entry(entry.text, &machine))
        return folder_say(folder,
                          "\"%.64s\" is not a valid machine: give each machine as a host name or "
                          "an IP address, without a user or a port, or as NODE=HOST",
                          text);
    folder_for_each (other, *machines)
        if (strcasecmp(other->host, machine.host) == 0)
            return folder_say(folder, "%s is node %u already%s", machine.host, other->node,
                              folder_find_node(fresh, other->node)
                                  ? ""
                                  : "; if it has lost its disk, copy its files to it again");
    if (folder_find_node(machines, machine.node) || machine_has_files(folder, machine.node))
        return folder_say(folder, "node %u exists, or still has files here; choose another number",
                          machine.node);
    if (!folder_insert(machines, &machine) || !folder_insert(fresh, &machine))
        return folder_say(folder, "a cluster has at most %d members", FOLDER_MACHINES_MAX - 1);
    return true;
}

/* ---- the record ---- */

/* All that decides which files the command makes. An empty line ends it. */
static struct lines
describe(const struct setup *setup)
{
    const struct folder *folder = &setup->folder;
    const struct setup_options *options = &setup->options;
    struct lines record = {0};
    lines_add(&record, "# To finish this command of skein setup, repeat it.");
    lines_add(&record, "%s", setup->action);
    for (int i = 0; i < setup->argument_count; i++)
        lines_add(&record, "%s", setup->arguments[i]);
    for (uint32_t i = 0; i < options->settings.count; i++)
        lines_add(&record, "--set %s", options->settings.list[i]);
    lines_add(&record, "program %s, prefix %s, ports %u %u %u, names [%s]%s", folder->program,
              folder->env_prefix, folder->client_port, folder->peer_port, folder->http_port,
              folder->names, options->ca_certificate ? ", with --ca-cert" : "");
    lines_add(&record, "%s", "");
    return record;
}

/* **Returns** false unless the record is of this command. */
static bool
read_record(const struct setup *setup, struct folder_machines *out_machines)
{
    struct lines record, own = describe(setup);
    struct folder_machine machine;
    bool is_own = lines_load(&record, folder_path(&setup->folder, FOLDER_UNFINISHED).text) == 0 &&
                  record.count > own.count;
    out_machines->count = 0;
    for (size_t i = 0; is_own && i < record.count; i++)
        if (i < own.count)
            is_own = strcmp(record.list[i], own.list[i]) == 0;
        else
            is_own = folder_parse_entry(record.list[i], &machine) &&
                     folder_insert(out_machines, &machine);
    lines_deinit(&record);
    lines_deinit(&own);
    return is_own;
}

bool
plan_is_interrupted(const struct setup *setup)
{
    struct folder_machines machines;
    return read_record(setup, &machines);
}

static bool
resume(const struct setup *setup, struct plan *out_plan)
{
    const struct folder_machines *listed = &setup->folder.machines;
    uint32_t listed_count = 0;
    if (!read_record(setup, &out_plan->machines))
        return false;
    /* Another copy of the folder may have given the number or the host to a member meanwhile. */
    folder_for_each (machine, out_plan->machines) {
        const struct folder_machine *same = folder_find_node(listed, machine->node);
        if (same != folder_find_host(listed, machine->host))
            return false;
        listed_count += same != NULL;
    }
    out_plan->is_listed = listed_count == out_plan->machines.count;
    return out_plan->is_listed ||
           (listed_count == 0 && listed->count + out_plan->machines.count <= FOLDER_MACHINES_MAX);
}

bool
plan_begin(const struct setup *setup, char **words, int count, struct plan *out_plan)
{
    const struct folder *folder = &setup->folder;
    struct folder_machines planned = folder->machines;
    *out_plan = (struct plan){.is_resumed = true};
    if (resume(setup, out_plan)) {
        folder_say(folder, "finishing an interrupted run of the same command");
        return true;
    }
    *out_plan = (struct plan){.is_resumed = false};
    for (int i = 0; i < count; i++)
        if (!plan_machine(folder, words[i], &planned, &out_plan->machines))
            return false;
    struct lines record = describe(setup);
    folder_for_each (machine, out_plan->machines)
        lines_add(&record, "%s", folder_entry(machine).text);
    bool ok = folder_write_lines(folder, FOLDER_UNFINISHED, &record);
    lines_deinit(&record);
    return ok;
}

bool
plan_make(struct setup *setup, struct plan *plan)
{
    struct folder *folder = &setup->folder;
    const struct folder_machines models = folder->machines;
    bool ok = true;
    if (plan->is_listed)
        return true;
    folder_for_each (machine, plan->machines) {
        machine->is_awaited = models.count > 0;
        ok = ok && machine_make(setup, &models, machine);
        bool has_room = folder_insert(&folder->machines, machine);
        skein_assert(has_room);
    }
    if (ok || plan->is_resumed)
        return ok;
    /* The cause may be in the command, whose corrected form should get the same numbers. */
    folder_for_each (machine, plan->machines)
        machine_delete(folder, machine->node);
    (void)plan_end(folder);
    return false;
}

bool
plan_end(const struct folder *folder)
{
    fflush(stdout);
    return folder_delete(folder, FOLDER_UNFINISHED);
}
