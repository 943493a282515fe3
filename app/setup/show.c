/* SPDX-License-Identifier: Apache-2.0 */
/* skein setup show, which writes nothing, and skein setup commands. */
#include <stdio.h>
#include <string.h>

#include "app/setup/folder/backups.h"
#include "app/setup/folder/folder.h"
#include "app/setup/folder/remote.h"
#include "app/setup/folder/revision.h"
#include "app/setup/setup.h"
#include "app/manage/call.h"

static const char *
state_of(const struct setup *setup, const struct folder_machine *machine)
{
    const struct folder *folder = &setup->folder;
    const struct folder_machine *member = folder_find_node(&setup->members, machine->node);
    char key[SKEIN_PUBLIC_KEY_TEXT_BYTES];
    if (folder_is_on(folder, machine->node, "data-node"))
        return "data node";
    if (machine->is_awaited && !member)
        return "waits for skein cluster add";
    if (setup->members.count && !member)
        return "is no longer a member";
    if (!machine_has_files(folder, machine->node))
        return "has no files here";
    if (folder_public_key(folder, machine->node, "node.key", key) &&
        strcmp(key, member ? member->key : machine->key) != 0)
        return folder_has(folder, folder_secret(folder, machine->node, "previous.key").text)
                   ? "waits for a restart with its new key"
                   : "has a different key from the one in this folder";
    return member ? "member" : "listed";
}

/* The day on which the first of the certificates ends that the node presents. */
static struct folder_text
served_expiry(const json_t *node)
{
    const json_t *list = json_object_get(node, "certificates");
    int64_t first_s = INT64_MAX;
    for (size_t i = 0; i < json_array_size(list); i++) {
        const json_t *one = json_array_get(list, i);
        if (strcmp(admin_text(one, "kind"), "certificate") == 0 &&
            admin_integer(one, "expires") < first_s)
            first_s = admin_integer(one, "expires");
    }
    return first_s == INT64_MAX ? folder_format("-") : authority_day((time_t)first_s);
}

static void
print_comparison(const struct setup *setup, const struct folder_machine *machine)
{
    const struct folder *folder = &setup->folder;
    const json_t *node = served_node(setup->view, machine->node);
    struct lines differences = served_compare(folder, machine->node, setup->view);
    const char *verdict = "runs this folder's files";
    if (revision_is_lacking(folder, machine->node, admin_text(node, "files")))
        verdict = "runs with changes that THIS FOLDER LACKS; get the newer copy";
    else if (differences.count > 0)
        verdict = "differs from this folder until you run: skein cluster restart";
    else if (!json_object_get(node, "options"))
        verdict = "does not answer";
    else if (!admin_text(node, "files")[0])
        verdict = "has this folder's settings, and does not report its other files";
    printf("%s (certificate until %s) %s\n", machine->host, served_expiry(node).text, verdict);
    for (size_t i = 0; i < differences.count; i++)
        printf("  %s\n", differences.list[i]);
    lines_deinit(&differences);
}

static void
print_backups(const struct setup *setup)
{
    const struct folder *folder = &setup->folder;
    struct lines differences = served_compare(folder, FOLDER_BACKUPS, setup->view);
    if (served_lacks_backups(folder, setup->view))
        printf(
            "The backup job's settings have changes that THIS FOLDER LACKS; get the newer copy\n");
    else if (differences.count > 0)
        printf("The backup job's settings differ from this folder until you run: skein setup "
               "backups\n");
    for (size_t i = 0; i < differences.count; i++)
        printf("  %s\n", differences.list[i]);
    lines_deinit(&differences);
    (void)backups_check(folder);
}

static void
print_awaited(const struct setup *setup)
{
    struct folder_machines awaited = {.count = 0};
    if (!setup->view && !setup->options.offline) /* the cluster may be lost */
        return;
    folder_for_each (machine, setup->folder.machines)
        if (machine->is_awaited && !served_node(setup->view, machine->node))
            awaited.list[awaited.count++] = *machine;
    if (awaited.count > 0)
        setup_print_admission(&setup->folder, &awaited);
}

bool
setup_show(struct setup *setup)
{
    const struct folder *folder = &setup->folder;
    struct folder_machines machines = folder->machines;
    folder_for_each (member, setup->members)
        (void)folder_insert(&machines, member);
    printf("%-5s %-24s %-16s %-12s %s\n", "NODE", "HOST", "UNIT", "CERTIFICATE", "STATE");
    folder_for_each (machine, machines)
        printf("%-5u %-24s %-16s %-12s %s\n", machine->node, machine->host,
               folder_unit(folder, machine->node).text,
               authority_expiry(folder, folder_secret(folder, machine->node, "tls.pem").text).text,
               state_of(setup, machine));
    bool ok = issued_print(folder);
    printf("\nThe authority is valid until %s.\n", authority_expiry(folder, FOLDER_AUTHORITY).text);
    if (folder->backup_host[0])
        printf("%s takes the backups.\n", folder->backup_host);
    if (folder_has(folder, FOLDER_OLD_PASSWORD) || folder_has(folder, FOLDER_OLD_APP_PASSWORD))
        printf("The old passwords are valid until you run: skein setup passwords --finish\n");
    folder_for_each (machine, machines) {
        if (!machine_has_files(folder, machine->node))
            continue;
        if (served_node(setup->view, machine->node))
            print_comparison(setup, machine);
        (void)check_files(folder, machine);
    }
    print_backups(setup);
    print_awaited(setup);
    return ok;
}

bool
setup_commands(struct setup *setup)
{
    struct remote remote;
    for (int i = 0; i < setup->argument_count; i++) {
        char *text = setup->arguments[i];
        const char *name = strsep(&text, "=");
        if (!text)
            return folder_say(
                &setup->folder,
                "write NAME=COMMAND, as in stop='ssh $HOST sudo systemctl stop $UNIT'");
        if (!remote_store(&setup->folder, name, text))
            return false;
    }
    if (!remote_load(&remote, &setup->folder))
        return false;
    remote_print(&remote, REMOTE_COUNT, stdout);
    return true;
}
