/* SPDX-License-Identifier: Apache-2.0 */
#include "app/cluster/rebuild.h"

#include <inttypes.h>
#include <sys/mman.h>
#include <unistd.h>

#include "app/setup/folder/revision.h"
#include "base/mem.h"

/* Stops the nodes of the old cluster. Each machine is inspected afterwards, because the exit status
 * of the stop command does not prove that its node has stopped. */
static bool
stop_old_nodes(struct rebuild *rebuild)
{
    rebuild_for_each (site, rebuild) {
        if (site->is_kept)
            continue;
        printf("stopping %s\n", site->machine.host);
        /* Ignore a failure on an unused machine, which may not have the systemd unit yet. */
        if (!site_do(rebuild, site, REMOTE_STOP) && admin_is_true(site->facts, "used"))
            return false;
    }
    rebuild_for_each (site, rebuild) {
        if (!site_survey(rebuild, site))
            return false;
        if (!site->is_kept && admin_is_true(site->facts, "running"))
            return folder_say(&rebuild->folder,
                              "the node on %s still runs; correct STOP with skein setup commands",
                              site->machine.host);
    }
    return true;
}

/* Updates the machine's public key in the folder's list if a key rotation is in progress. The list
 * then still has the old key, which a new cluster would not know. */
static bool
update_key(const struct folder *folder, struct site *site)
{
    struct folder_machine *machine = &site->machine;
    if (!folder_path_for(folder, machine->node, "previous-key").text[0] ||
        (site->is_kept && site->serves && !site->has_new_key))
        return true;
    return folder_public_key(folder, machine->node, "node.key", machine->key);
}

/* Rewrites the folder's list of machines, and copies the files to the machines. Lost machines leave
 * the list, and machines that were still waiting to join become founding members. */
static bool
hand_out_files(struct rebuild *rebuild)
{
    struct folder *folder = &rebuild->folder;
    const struct site *heir = rebuild_heir_of_backups(rebuild);
    if (heir) {
        memcpy(folder->backup_host, heir->machine.host, sizeof folder->backup_host);
        rebuild->has_new_backup_host = true;
    }
    folder->machines.count = 0;
    rebuild_for_each (site, rebuild) {
        site->machine.is_awaited = site->is_data_node;
        if (!update_key(folder, site))
            return false;
        folder->machines.list[folder->machines.count++] = site->machine;
    }
    if (!folder_delete(folder, FOLDER_UNFINISHED) || !folder_save(folder))
        return false;
    /* What the machines have taught us is gone once they are emptied. */
    if (cluster_id_is_set(rebuild->record.cluster) && !record_store(folder, &rebuild->record))
        return false;
    rebuild_for_each (site, rebuild)
        if (!site->is_kept && !site_do(rebuild, site, REMOTE_COPY))
            return false;
    return true;
}

static bool
set_aside(struct rebuild *rebuild)
{
    struct folder_text marker = {""};
    /* Only a restore that has not founded its cluster yet passes a marker. Without a marker,
     * set-aside leaves the partitions in place, which may already belong to the new cluster. */
    if (rebuild->backup && !rebuild->is_founded)
        marker = folder_format("%s-%u", rebuild->backup_id, rebuild->cluster->options.attempt);
    rebuild_for_each (site, rebuild)
        if (marker.text[0] && !strstr(marker.text, admin_text(site->facts, "cluster")))
            marker = folder_format("%s-%s", marker.text, admin_text(site->facts, "cluster"));
    rebuild->marker = marker;
    rebuild_for_each (site, rebuild) {
        struct folder_text command =
            folder_format("skein cluster set-aside %s --data %s",
                          marker.text[0] ? remote_quote(marker.text).text : "",
                          remote_quote(site->dir.text).text);
        if (site->is_kept || (!rebuild->backup && (site == rebuild->founder || site->is_data_node)))
            continue;
        uint64_t wanted_bytes = marker.text[0] ? rebuild_wanted_bytes(rebuild, site) : 0;
        if (marker.text[0] && rebuild->cluster->options.removes_replaced)
            command = folder_format("%s --remove-replaced", command.text);
        else if (admin_integer(site->facts, "spare_bytes") > 0 &&
                 admin_integer(site->facts, "free_bytes") < (int64_t)wanted_bytes)
            command = folder_format("%s --free-bytes %" PRIu64, command.text, wanted_bytes);
        if (!site_run(rebuild, site, (struct shell){command.text}))
            return false;
    }
    return true;
}

static bool
restore_founder(const struct rebuild *rebuild)
{
    static const char *const flags[] = {"cluster", "groups", "store"};
    const struct site *site = rebuild->founder;
    struct folder_text dir = remote_quote(site->dir.text);
    struct folder_list command = {""}, advice;
    char replaced[CLUSTER_ID_TEXT_BYTES];
    folder_append(
        &command, "",
        folder_format(CLUSTER_REBUILD_VARIABLE "=%s", remote_quote(rebuild->marker.text).text)
            .text);
    /* A variable, because an older release would refuse the flag. */
    if (cluster_id_is_set(rebuild->replaced))
        folder_append(&command, " ",
                      folder_format("SKEIN_RESTORE_REPLACES=%s",
                                    cluster_id_format(rebuild->replaced, replaced))
                          .text);
    /* Put temporary files in the data directory, because free space was checked on that disk. */
    folder_append(&command, " ",
                  folder_format("TMPDIR=%s skein snapshot restore - --data %s --node %u", dir.text,
                                dir.text, site->machine.node)
                      .text);
    for (size_t i = 0; i < BASE_COUNT_OF(flags); i++) {
        struct folder_text value = folder_setting(&rebuild->folder, site->machine.node, flags[i]);
        bool is_foreign = strcmp(flags[i], "store") == 0 && rebuild->folder.kind != FOLDER_STORE;
        if (value.text[0] && !is_foreign)
            folder_append(&command, " ",
                          folder_format("--%s %s", flags[i], remote_quote(value.text).text).text);
    }
    printf("restoring on %s\n", site->machine.host);
    const char *input = rebuild->amended.text[0] ? rebuild->amended.text : rebuild->backup;
    return site_run(rebuild, site, (struct shell){command.text, input, &advice});
}

/* Writes the node's environment file as quoted shell commands into an in-memory file. A shell would
 * misread, or even execute, the original, which is written for systemd. The result is passed as
 * standard input, because the values may be secret. **Returns** a file to close, or -1. */
static int
export_variables(const struct folder *folder, uint32_t node)
{
    struct lines env;
    struct lines_variable variable;
    if (!folder_load(folder, folder_file(folder, node, "env").text, &env))
        return -1;
    lines_unfold(&env);
    int file = memfd_create("variables", MFD_CLOEXEC);
    if (file < 0)
        folder_say(folder, "cannot make a temporary file: %s", strerror(errno));
    for (size_t i = 0; file >= 0 && i < env.count; i++) {
        if (!lines_parse(env.list[i], &variable))
            continue;
        dprintf(file, "export %s=", variable.name);
        for (char *rest = variable.value, *part; (part = strsep(&rest, "'"));)
            dprintf(file, "'%s'%s", part, rest ? "\\'" : "\n");
    }
    lines_deinit(&env);
    return file;
}

/* Runs the recovery on the founding machine. The operator sees its output, because that names any
 * writes of a fatal log entry that the recovery leaves out. */
static bool
recover_founder(const struct rebuild *rebuild)
{
    const struct folder *folder = &rebuild->folder;
    const struct site *site = rebuild->founder;
    struct folder_text dir = remote_quote(site->dir.text);
    struct folder_text command = folder_format(
        CLUSTER_REBUILD_VARIABLE "=recover skein cluster recover --data %s --accept-loss",
        dir.text);
    printf("recovering on %s\n", site->machine.host);
    if (folder->kind == FOLDER_STORE)
        return site_run(rebuild, site, (struct shell){command.text});
    /* Pass the node's environment variables, because a service's state machine may need its
     * options. The program reads them only if it gets at least one option, here --node. */
    command = folder_format("eval \"$(cat)\" && %s recover %s --accept-loss --node %u",
                            folder->program, dir.text, site->machine.node);
    int variables = export_variables(folder, site->machine.node);
    if (variables < 0)
        return false;
    struct folder_text input = folder_format("/proc/self/fd/%d", variables);
    bool ok = site_run(rebuild, site, (struct shell){command.text, input.text});
    close(variables);
    if (ok)
        printf("this command now takes those steps itself\n");
    return ok;
}

/* Founds the new cluster. A restore empties all directories first, so that no old node is left once
 * the new cluster exists. A recovery empties the other directories last, so that a repeated run can
 * still choose among all survivors. */
static bool
found(struct rebuild *rebuild)
{
    if (rebuild->is_founded)
        return set_aside(rebuild);
    if (!rebuild->backup)
        return recover_founder(rebuild) && set_aside(rebuild);
    /* Read the access records again, because the nodes have run while the operator was asked. */
    return rebuild_read_access(rebuild) && set_aside(rebuild) && rebuild_send_access(rebuild) &&
           restore_founder(rebuild);
}

static bool
start(const struct rebuild *rebuild, const struct site *site)
{
    if (admin_is_true(site->facts, "running") || (site->is_data_node && rebuild->backup))
        return true;
    printf("starting %s\n", site->machine.host);
    return site_do(rebuild, site, REMOTE_START);
}

static bool
run_words(const struct rebuild *rebuild, const char *action, const char *argument)
{
    struct lines words = {0};
    lines_add(&words, "%s", action);
    if (argument)
        lines_add(&words, "%s", argument);
    bool ok = rebuild_run_here(rebuild, &words);
    lines_deinit(&words);
    return ok;
}

static bool
recover_partitions(const struct rebuild *rebuild)
{
    return rebuild->backup || run_words(rebuild, "recover-partition", "all");
}

static bool
set_members(struct rebuild *rebuild)
{
    struct lines words = {0};
    lines_add(&words, "set");
    rebuild_for_each (site, rebuild)
        if (!site->is_data_node)
            lines_add(&words, "%s", folder_entry(&site->machine).text);
    bool ok = rebuild_run_here(rebuild, &words);
    lines_deinit(&words);
    return ok;
}

static bool
only_founder_has_partitions(struct rebuild *rebuild)
{
    rebuild_for_each (site, rebuild)
        if (admin_is_true(site->facts, "partitioned") != (site == rebuild->founder))
            return false;
    return true;
}

static bool
start_and_admit(struct rebuild *rebuild)
{
    if (!start(rebuild, rebuild->founder))
        return false;
    /* Recover the partitions before the other machines join, because their empty replicas would
     * otherwise be quarantined. Ignore a failure here, so that it does not keep those machines out.
     * The second attempt below reports it. */
    if (only_founder_has_partitions(rebuild))
        (void)recover_partitions(rebuild);
    rebuild_for_each (site, rebuild)
        if (site != rebuild->founder && !start(rebuild, site))
            return false;
    /* Do not set the members if an earlier run has completed the cluster, because that would undo
     * the operator's changes since then. */
    bool is_complete = rebuild->has_majority;
    rebuild_for_each (site, rebuild)
        is_complete &= site->is_kept && admin_is_true(site->facts, "running") &&
                       (site->is_data_node || admin_is_true(site->facts, "admitted"));
    /* Recover the partitions last, when all survivors are back, so that each partition is recovered
     * from its most advanced replica. */
    return (is_complete || set_members(rebuild)) && recover_partitions(rebuild);
}

/* Checks that a node runs in the founder's data directory. If the folder's DATA setting names the
 * wrong directory, every earlier step succeeds, but the old cluster serves again. */
static bool
founder_runs(struct rebuild *rebuild)
{
    struct site *site = rebuild->founder;
    return site_survey(rebuild, site) &&
           (admin_is_true(site->facts, "running") ||
            folder_say(&rebuild->folder,
                       "no node runs in %s on %s; check DATA and START with skein setup commands",
                       site->dir.text, site->machine.host));
}

/* Checks that the new cluster has the data of our backup, because another operator's restore may
 * have overtaken this one at any step. */
static bool
has_own_backup(struct rebuild *rebuild)
{
    if (!rebuild->backup)
        return true;
    rebuild_for_each (site, rebuild)
        if (site != rebuild->founder && !site_survey(rebuild, site))
            return false;
    const struct site *restored = rebuild_find_restored(rebuild);
    if (!restored || !cluster_field_is(restored->facts, "cluster",
                                       admin_text(rebuild->founder->facts, "cluster")))
        return folder_say(&rebuild->folder,
                          "the cluster has the data of ANOTHER RESTORE; find out who "
                          "started it before you repeat yours");
    rebuild_for_each (site, rebuild) {
        struct folder_text dir = remote_quote(site->dir.text);
        struct folder_text command = folder_format(
            "touch %s/" REBUILD_DONE " && rm -f %s/" REBUILD_FORMER_ACCESS, dir.text, dir.text);
        if (admin_is_true(site->facts, "used") &&
            !json_object_get(site->facts, "restored_seconds_ago") &&
            !site_run(rebuild, site, (struct shell){command.text}))
            return false;
    }
    return true;
}

/* A restored cluster has no partitions, and so no data nodes either. */
static bool
partition_again(struct rebuild *rebuild)
{
    bool has_new_nodes = false;
    if (!rebuild->backup || !rebuild_was_partitioned(rebuild))
        return true;
    /* If an earlier run has partitioned the cluster, the numbers are the operator's by now. */
    if (!admin_is_true(rebuild->founder->facts, "partitioned") &&
        !run_words(rebuild, "rebalance", NULL))
        return false;
    rebuild_for_each (site, rebuild) {
        if (!site->is_data_node || admin_is_true(site->facts, "running"))
            continue;
        printf("starting %s\n", site->machine.host);
        if (!run_words(rebuild, "attach", folder_entry(&site->machine).text) ||
            !site_do(rebuild, site, REMOTE_START))
            return false;
        has_new_nodes = true;
    }
    return !has_new_nodes || run_words(rebuild, "rebalance", NULL);
}

/* The shipper has the old machines' names and passwords, or runs nowhere yet. A copy's shipper is
 * not started, because the original's bucket would only refuse it. */
static void
resume_backups(const struct rebuild *rebuild, bool was_resumed)
{
    const struct folder *folder = &rebuild->folder;
    const struct folder_text host = folder_bare_host(folder->backup_host);
    bool is_refused = cluster_id_is_set(rebuild->owner) &&
                      !cluster_id_shares_line(rebuild->owner, rebuild->record.cluster);
    if (!host.text[0])
        return;
    if (is_refused) {
        printf(
            "To back up this copy, give it a destination of its own with skein setup backups.\n");
        return;
    }
    remote_refresh_shipper(&rebuild->remote, folder, rebuild->has_new_backup_host, stdout);
    /* An earlier run has copied the files, so nothing shows any more whether the machine is new. */
    if (was_resumed && !rebuild->has_new_backup_host)
        printf("If %s is a new machine, start shipping: ssh root@%s systemctl enable --now "
               "skein-ship\n",
               host.text, host.text);
}

static bool
run(struct rebuild *rebuild)
{
    const struct folder *folder = &rebuild->folder;
    printf("The machines are reached with these commands (see skein setup commands):\n");
    remote_print(&rebuild->remote, REMOTE_COUNT, stdout);
    if (!rebuild_check(rebuild) || !rebuild_choose(rebuild) ||
        (rebuild->backup && !rebuild_check_access(rebuild)) || !rebuild_ask(rebuild) ||
        !rebuild_etcd_amend(rebuild))
        return folder_say(folder, "nothing was changed");
    bool was_founded = rebuild->is_founded;
    /* Choose the founder again after the nodes have stopped, because their logs may have grown. */
    if (!stop_old_nodes(rebuild) || !rebuild_choose(rebuild) || rebuild->is_founded != was_founded)
        return folder_say(
            folder,
            "no data was changed, but nodes may be stopped; start them, or repeat the command");
    if (!hand_out_files(rebuild) || !found(rebuild) || !rebuild_record_founder(rebuild) ||
        !start_and_admit(rebuild) || !founder_runs(rebuild) || !has_own_backup(rebuild) ||
        !rebuild_etcd_forget(rebuild))
        return folder_say(folder, "not finished; remove the cause, and repeat the same command");
    resume_backups(rebuild, was_founded);
    if (!partition_again(rebuild))
        return folder_say(folder,
                          "the data is restored and served, but not yet spread; finish with "
                          "skein cluster rebalance, and start and attach any data nodes");
    printf("done: the cluster %s %s\n", was_founded ? "was already" : "is",
           rebuild->backup ? "restored" : "recovered");
    return true;
}

static bool
remove_replaced(struct rebuild *rebuild)
{
    rebuild_list_sites(rebuild);
    rebuild_for_each (site, rebuild) {
        if (!site_survey(rebuild, site))
            return false;
        site->has_own_files =
            !revision_is_foreign(&rebuild->folder, site->machine.node,
                                 site_revision(rebuild, site, site->machine.node).text);
        printf("%s keeps %.1f MiB of old files in %s\n", site->machine.host,
               (double)admin_integer(site->facts, "replaced_bytes") / (1 << 20), site->dir.text);
    }
    if (!rebuild_check_clusters(rebuild))
        return false;
    printf("This DELETES the state from before every restore and recovery.\n");
    if (!rebuild_is_confirmed(rebuild))
        return false;
    rebuild_for_each (site, rebuild) {
        struct folder_text command = folder_format("skein cluster remove-replaced --data %s",
                                                   remote_quote(site->dir.text).text);
        if (admin_is_true(site->facts, "used") &&
            !site_run(rebuild, site, (struct shell){command.text}))
            return false;
    }
    return true;
}

static int
run_locked(struct cluster *cluster, struct rebuild_source *source,
           bool (*action)(struct rebuild *rebuild))
{
    struct rebuild *rebuild = mem_zalloc(sizeof(*rebuild));
    rebuild->cluster = cluster;
    rebuild->folder = *cluster->options.nodes.folder;
    rebuild->backup = cluster->argument;
    rebuild->source = source;
    int lock = folder_lock(&rebuild->folder);
    bool ok = lock >= 0 && remote_load(&rebuild->remote, &rebuild->folder) && action(rebuild);
    if (lock >= 0)
        close(lock);
    rebuild_for_each (site, rebuild)
        json_decref(site->facts);
    rebuild_records_deinit(&rebuild->contents.records);
    rebuild_records_deinit(&rebuild->present);
    wire_writer_deinit(&rebuild->amendments);
    rebuild_records_deinit(&rebuild->etcd_present);
    if (rebuild->amended.text[0])
        close(rebuild->amended_file);
    json_decref(rebuild->map);
    json_decref(rebuild->view);
    json_decref(rebuild->fingerprints);
    mem_free(rebuild);
    return !ok;
}

int
rebuild_from(struct cluster *cluster, struct rebuild_source *source)
{
    return run_locked(cluster, source, run);
}

int
cluster_rebuild(struct cluster *cluster)
{
    return rebuild_from(cluster, NULL);
}

int
rebuild_remove_replaced(struct cluster *cluster)
{
    return run_locked(cluster, NULL, remove_replaced);
}
