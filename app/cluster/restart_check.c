/* SPDX-License-Identifier: Apache-2.0 */
/* The checks that keep a rolling restart from spreading bad or outdated files over the cluster. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "app/cluster/restart.h"
#include "app/cluster/rebuild.h"
#include "app/setup/folder/backups.h"
#include "app/setup/folder/record.h"
#include "app/setup/folder/remote.h"
#include "skein/shard.h"

#define ASK_NS (3000 * MS_NS)

static const struct folder *
folder_of(const struct restart *restart)
{
    return restart->cluster->options.nodes.folder;
}

static FILE *
output_of(const struct restart *restart)
{
    return restart->cluster->options.json ? stderr : stdout;
}

/* ---- the files ---- */

/* Checks that the folder has the node's current key. An outdated copy of the folder would overwrite
 * that key on the machine, and the node could not rejoin. */
static bool
has_key(struct restart *restart, uint32_t node)
{
    static const char *const names[] = {"node.key", "previous.key"};
    const struct folder *folder = folder_of(restart);
    const char *listed = admin_text(served_node(restart->view, node), "key");
    for (size_t i = 0; i < BASE_COUNT_OF(names); i++) {
        char key[SKEIN_PUBLIC_KEY_TEXT_BYTES];
        if (folder_has(folder, folder_secret(folder, node, names[i]).text) &&
            folder_public_key(folder, node, names[i], key) &&
            (!listed[0] || strcmp(key, listed) == 0))
            return true;
    }
    return restart_fail(
        restart,
        "this folder lacks the present key of node %u, so its $FILES are missing or "
        "outdated; use the folder that has them",
        node);
}

static bool
has_keys(struct restart *restart, const char *list)
{
    cluster_for_each (node, restart->view, list)
        if (restart_wants(restart, admin_integer(node, "node")) &&
            !has_key(restart, (uint32_t)admin_integer(node, "node")))
            return false;
    return true;
}

/* Whether the restart command may copy the folder's files to the machines. A script can do so
 * without showing it, so the answer is no only for a single command that restarts or reboots, such
 * as "ssh $HOST systemctl restart $UNIT". */
static bool
may_copy(const struct restart *restart)
{
    const char *command = admin_text(restart->cluster->args, "command");
    return restart->checks.names_files || strpbrk(command, "&;|\n`(") ||
           !(strstr(command, " restart ") || strstr(command, " reboot"));
}

bool
restart_check_folder(struct restart *restart)
{
    const struct folder *folder = folder_of(restart);
    if (!folder)
        return !restart->checks.names_files ||
               restart_fail(restart, "$FILES is set only in a folder of skein setup");
    if (restart->checks.names_files &&
        !(has_keys(restart, "members") && has_keys(restart, "data_nodes")))
        return false;
    uint32_t lacking = served_find_lacking(folder, restart->view);
    if (!lacking || restart->cluster->options.force || !may_copy(restart))
        return true;
    revision_refuse(folder, lacking);
    if (lacking == FOLDER_BACKUPS)
        return restart_fail(restart,
                            "this folder lacks a change that was made to the backup job's files");
    return restart_fail(restart, "this folder lacks a change that was made to node %u", lacking);
}

static bool
hands_out_backups(const struct restart *restart)
{
    const struct folder *folder = folder_of(restart);
    const struct folder_machine *machine = folder_find_host(&folder->machines, folder->backup_host);
    if (machine)
        return restart_wants(restart, machine->node);
    /* A machine without a node gets its files when all nodes get theirs. No node has the number 0.
     */
    return folder->backup_host[0] && restart->checks.names_files && restart_wants(restart, 0);
}

void
restart_refresh_shipper(const struct restart *restart)
{
    struct remote remote;
    if (folder_of(restart) && restart->checks.names_files && hands_out_backups(restart) &&
        remote_load(&remote, folder_of(restart)))
        remote_refresh_shipper(&remote, folder_of(restart), false, output_of(restart));
}

static void
show_differences(const struct restart *restart, uint32_t node, const char *host)
{
    struct lines differences = served_compare(folder_of(restart), node, restart->view);
    for (size_t i = 0; i < differences.count; i++)
        fprintf(output_of(restart), "%s: %s\n", host, differences.list[i]);
    if (node == FOLDER_BACKUPS && differences.count > 0 && !restart->checks.names_files)
        fprintf(output_of(restart),
                "%s: restart skein-ship afterwards, so that it reads this file\n", host);
    lines_deinit(&differences);
}

static bool
check_and_show_files(struct restart *restart)
{
    const struct folder *folder = folder_of(restart);
    bool ok = true;
    folder_for_each (machine, folder->machines) {
        if (!served_node(restart->view, machine->node) || !restart_wants(restart, machine->node) ||
            !folder_has(folder, folder_file(folder, machine->node, "env").text))
            continue;
        show_differences(restart, machine->node, machine->host);
        ok &= check_files(folder, machine);
    }
    if (hands_out_backups(restart)) {
        show_differences(restart, FOLDER_BACKUPS, folder->backup_host);
        ok &= backups_check(folder);
    }
    return ok || restart->cluster->options.force ||
           restart_fail(restart, "nothing was copied or restarted; correct the files, or if they "
                                 "are correct, give --force");
}

/* Like folder_lock, but retries, because another restart holds the lock only for a moment. */
static int
lock_patiently(const struct folder *folder)
{
    int lock;
    for (int attempt = 0; (lock = folder_lock(folder)) < 0 && attempt < 5; attempt++)
        (void)!skein_sleep(skein_deadline_in(ASK_NS));
    return lock;
}

/* Puts the keys that the cluster has accepted during a rotation into @folder's list in memory, and
 * returns whether there are any. */
static bool
adopt_new_keys(struct folder *folder, const json_t *view)
{
    bool has_changed = false;
    for (uint32_t i = 0; i < folder->machines.count; i++) {
        struct folder_machine *machine = &folder->machines.list[i];
        const char *listed = admin_text(served_node(view, machine->node), "key");
        char key[SKEIN_PUBLIC_KEY_TEXT_BYTES];
        /* Take only the folder's own new key, because a follower's view may be outdated. */
        if (listed[0] && strcmp(listed, machine->key) != 0 &&
            folder_has(folder, folder_secret(folder, machine->node, "previous.key").text) &&
            folder_public_key(folder, machine->node, "node.key", key) && strcmp(listed, key) == 0) {
            memcpy(machine->key, key, sizeof key);
            has_changed = true;
        }
    }
    return has_changed;
}

void
restart_follow_keys(struct restart *restart)
{
    if (!folder_of(restart) || !may_copy(restart) || access(folder_of(restart)->dir, W_OK) < 0)
        return;
    struct folder folder = *folder_of(restart);
    if (!adopt_new_keys(&folder, restart->view))
        return;
    /* Read the folder again under its lock, because another command may have changed it. */
    int lock = lock_patiently(&folder);
    if (lock < 0)
        return;
    if (folder_open(&folder, "cluster", folder_of(restart)->dir) &&
        adopt_new_keys(&folder, restart->view))
        (void)folder_save(&folder);
    close(lock);
}

/* Records the revisions of the files in the folder. */
static bool
record_revisions(struct restart *restart)
{
    const struct folder *folder = folder_of(restart);
    if (access(folder->dir, W_OK) < 0) {
        folder_say(folder, "this folder is read-only, so other copies will not notice its edits");
        return true;
    }
    int lock = lock_patiently(folder);
    bool ok = lock >= 0 && served_prepare(folder, restart->view);
    if (lock >= 0)
        close(lock);
    if (ok && hands_out_backups(restart))
        backups_record(folder);
    return ok || restart_fail(restart, "the folder cannot be written");
}

/* A node that seems to be down may have given way to another cluster's, whose files the restart
 * would overwrite. A machine that cannot be inspected passes, because its restart then fails by
 * itself. */
static bool
holds_no_other_cluster(struct restart *restart, const struct remote *remote,
                       const struct folder_machine *machine)
{
    const struct folder *folder = folder_of(restart);
    const struct folder_record record = record_load(folder);
    const struct folder_text dir = remote_quote(remote_data_dir(remote, machine->node).text);
    struct folder_list output = {""};
    struct shell shell = {remote->commands[REMOTE_RUN].text, "/dev/null", &output,
                          .dir = folder->dir};
    uint8_t id[CLUSTER_ID_BYTES];
    remote_export_inside(folder, machine->node, machine->host);
    setenv("COMMAND", folder_format("skein cluster inspect --data %s", dir.text).text, 1);
    json_t *facts = shell_run(&shell) ? site_parse_facts(output.text) : NULL;
    const char *cluster = admin_text(facts, "cluster");
    bool ok = !cluster_id_is_set(record.cluster) || !cluster_id_parse(cluster, id) ||
              !cluster_id_is_set(id) || record_is_related(&record, id, false) ||
              record_name_difference(folder, machine->host, cluster);
    json_decref(facts);
    return ok || restart_fail(restart, "nothing was copied or restarted; empty or replace %s first",
                              machine->host);
}

static bool
check_silent_machines(struct restart *restart, const struct remote *remote)
{
    folder_for_each (machine, folder_of(restart)->machines) {
        const json_t *node = served_node(restart->view, machine->node);
        /* A node that has just gone counts as reachable for a moment, but has no state. */
        bool is_silent =
            !admin_is_true(node, "reachable") || cluster_field_is(node, "state", "unknown");
        if (node && is_silent && restart_wants(restart, machine->node) &&
            !holds_no_other_cluster(restart, remote, machine))
            return false;
    }
    return true;
}

static bool
choose_command(struct restart *restart)
{
    const char *given = admin_text(restart->cluster->args, "command");
    struct remote remote;
    restart->checks.names_files = !given[0] || strstr(given, "$FILES") || strstr(given, "${FILES");
    if (given[0])
        return true;
    if (!remote_load(&remote, folder_of(restart)))
        return restart_fail(restart, "the folder's commands cannot be read");
    fprintf(output_of(restart), "For each node, these commands run (see skein setup commands):\n");
    remote_print(&remote, REMOTE_RUN, output_of(restart));
    for (size_t i = 0; i < REMOTE_RUN; i++)
        folder_append(&restart->checks.command, " && ",
                      folder_format("( %s\n)", remote.commands[i].text).text);
    return check_silent_machines(restart, &remote);
}

/* ---- logins ---- */

/* **Returns** the number of the node at index @at of --connect, or 0 if that node does not answer
 * or refuses our login. */
static int64_t
ask_number(uint32_t at, struct manage_result *out_result)
{
    json_t *view = manage_ask_within(at, "get-cluster", NULL, out_result, ASK_NS, SKEIN_NEVER);
    int64_t node = admin_integer(view, "node");
    json_decref(view);
    return node;
}

/* The folder's machine for @node, or NULL if there is none or the node is a witness, to which no
 * applications connect. */
static const struct folder_machine *
machine_with_clients(const struct restart *restart, int64_t node)
{
    if (!folder_of(restart) ||
        cluster_field_is(served_node(restart->view, node), "role", "witness"))
        return NULL;
    return folder_find_node(&folder_of(restart)->machines, (uint32_t)node);
}

/* Finds out which logins to test after each restart. The application's login is tested only if some
 * node accepts it now, because the operator may have closed that account. Then every node must
 * accept it, or each repetition of a failed restart would break one more node. */
static void
find_logins(struct restart *restart)
{
    const struct nodes *nodes = &restart->cluster->options.nodes;
    struct restart_checks *checks = &restart->checks;
    struct folder_text why = {
        "an application's credentials are known only in a folder of skein setup"};
    struct manage_result result;
    for (uint32_t at = 0; at < nodes->count; at++) {
        const struct folder_machine *machine =
            nodes->folder ? folder_find_host(&nodes->folder->machines, nodes->hosts[at]) : NULL;
        int64_t answered = ask_number(at, &result);
        /* Do not test a machine that runs but that this workstation cannot reach, because that
         * failure is not caused by the machine's files. */
        bool is_refused = result.status == -EACCES;
        checks->node_at[at] = answered;
        if (!machine || !(answered || is_refused ||
                          !admin_is_true(served_node(restart->view, machine->node), "reachable")))
            continue;
        checks->node_at[at] = machine->node;
        if (is_refused)
            checks->unusable = machine->node;
    }
    int64_t refusing = 0;
    cluster_for_each (member, restart->view, "members") {
        const struct folder_machine *machine =
            machine_with_clients(restart, admin_integer(member, "node"));
        if (!machine || !admin_is_true(member, "reachable"))
            continue;
        if (check_login(nodes->folder, machine, false, &why))
            checks->logs_in = true;
        else
            refusing = machine->node;
    }
    if (checks->logs_in && refusing)
        checks->unusable = refusing;
    if (!checks->logs_in && !restart->cluster->options.json)
        fprintf(stderr,
                "skein cluster: after each restart, only this command's own login is tested at the "
                "nodes in --connect, and not an application's login: %s\n",
                why.text);
}

bool
restart_check_login(struct restart *restart)
{
    const struct folder_machine *machine = machine_with_clients(restart, restart->node);
    const struct restart_checks *checks = &restart->checks;
    struct manage_result result;
    struct folder_text why;
    for (uint32_t at = 0; at < NODES_MAX; at++)
        if (checks->node_at[at] == restart->node && !ask_number(at, &result) &&
            result.status != NODES_EWITNESS && strcmp(result.code, "witness") != 0)
            return restart_fail(restart, "node %" PRId64 " is back, but we cannot log in: %s",
                                restart->node, result.why);
    return !checks->logs_in || !machine || restart->cluster->options.force ||
           check_login(folder_of(restart), machine, checks->names_files, &why) ||
           restart_fail(restart,
                        "%s is back, but applications cannot log in (--force continues anyway): %s",
                        machine->host, why.text);
}

bool
restart_check_all(struct restart *restart)
{
    if (!choose_command(restart))
        return false;
    if (folder_of(restart) && may_copy(restart))
        served_add_options(&restart->cluster->options.nodes, restart->view);
    if (!restart_check_folder(restart))
        return false;
    if (folder_of(restart) && may_copy(restart) &&
        !(check_and_show_files(restart) && record_revisions(restart)))
        return false;
    find_logins(restart);
    return true;
}
