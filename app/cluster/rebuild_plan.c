/* SPDX-License-Identifier: Apache-2.0 */
/* What a restore or a recovery checks and decides before it changes anything. */
#include <inttypes.h>
#include <stdlib.h>
#include <strings.h>

#include "app/cluster/rebuild.h"
#include "app/setup/folder/backups.h"
#include "app/setup/folder/folder.h"
#include "app/setup/folder/revision.h"
#include "replica/membership/cluster_id.h"
#include "skein/shard.h"

#define ASK_NS (3000 * MS_NS)

/* ---- the machines ---- */

/* Whether --lost names @host. Names that the folder does not list are accepted, because an earlier
 * run may have removed them from it. A misspelt name is still noticed, because the machine that was
 * meant is then contacted and does not answer. */
static bool
is_lost(const struct rebuild *rebuild, const char *host)
{
    char named[FOLDER_HOST_BYTES];
    for (const char *at = rebuild->cluster->options.lost; at && *at; at += strspn(at, ", ")) {
        size_t bytes = strcspn(at, ", ");
        if (folder_parse_host(at, bytes, named) && strcasecmp(named, host) == 0)
            return true;
        at += bytes;
    }
    return false;
}

void
rebuild_list_sites(struct rebuild *rebuild)
{
    const struct folder *folder = &rebuild->folder;
    folder_for_each (machine, folder->machines) {
        if (is_lost(rebuild, machine->host))
            folder_append(&rebuild->lost, ", ", machine->host);
        else
            rebuild->sites[rebuild->count++] =
                (struct site){*machine, remote_data_dir(&rebuild->remote, machine->node),
                              folder_is_on(folder, machine->node, "data-node")};
    }
}

const struct site *
rebuild_heir_of_backups(const struct rebuild *rebuild)
{
    bool moves = rebuild->folder.backup_host[0] && is_lost(rebuild, rebuild->folder.backup_host);
    return moves && rebuild->count > 0 ? &rebuild->sites[rebuild->count - 1] : NULL;
}

static bool
is_current(struct rebuild *rebuild, struct site *site, uint32_t node)
{
    const struct folder *folder = &rebuild->folder;
    const struct folder_text revision = site_revision(rebuild, site, node);
    if (node == FOLDER_BACKUPS)
        rebuild->has_new_backup_host = !revision.text[0] && !admin_is_true(site->facts, "used");
    else
        site->has_own_files = !revision_is_foreign(folder, node, revision.text);
    return rebuild->cluster->options.force || !revision_is_lacking(folder, node, revision.text) ||
           revision_refuse(folder, node);
}

static bool
find_sites(struct rebuild *rebuild)
{
    const struct folder *folder = &rebuild->folder;
    bool is_forced = rebuild->cluster->options.force, ok = true;
    rebuild_list_sites(rebuild);
    rebuild_for_each (site, rebuild) {
        bool backs_up = strcasecmp(site->machine.host, folder->backup_host) == 0;
        if (!site_survey(rebuild, site) || (!check_files(folder, &site->machine) && !is_forced))
            ok = false;
        else if (!is_current(rebuild, site, site->machine.node) ||
                 (backs_up && !is_current(rebuild, site, FOLDER_BACKUPS)))
            return false;
        /* Report errors in the backup settings, but do not let them block an emergency restore. */
        if (backs_up)
            (void)backups_check(folder);
    }
    return ok;
}

/* Checks the plan against the @view of a node that answers. Such a node may know members that the
 * folder lacks, or may itself have been wrongly named in --lost. */
static bool
agrees_with_node(struct rebuild *rebuild, const char *host, const json_t *view)
{
    const struct folder *folder = &rebuild->folder;
    if (is_lost(rebuild, host))
        return folder_say(
            folder,
            "%s is listed as lost, but its node answers; stop it, or leave it out of --lost", host);
    rebuild_for_each (site, rebuild)
        if (strcasecmp(site->machine.host, host) == 0 && !admin_is_true(site->facts, "used"))
            return folder_say(
                folder, "the node on %s does not use %s; correct DATA with skein setup commands",
                host, site->dir.text);
    cluster_for_each (member, view, "members") {
        struct folder_machine machine;
        if (folder_parse_entry(folder_format("1=%s", admin_text(member, "address")).text,
                               &machine) &&
            !folder_find_host(&folder->machines, machine.host) && !is_lost(rebuild, machine.host))
            return folder_say(folder,
                              "%s is a member that this folder does not list; use a newer copy of "
                              "the folder, or stop that node and name it in --lost",
                              machine.host);
    }
    uint32_t lacking = served_find_lacking(folder, view);
    return !lacking || rebuild->cluster->options.force || revision_refuse(folder, lacking);
}

/* The machine's files name no other node, but they may give it another host name. */
static bool
has_no_stranger(struct rebuild *rebuild, const char *host, const struct manage_result *result)
{
    rebuild_for_each (site, rebuild)
        if (result->status == -EACCES && strcasecmp(site->machine.host, host) == 0 &&
            !admin_is_true(site->facts, "running"))
            return folder_say(&rebuild->folder,
                              "node %u does not run on %s, but another node or program answers on "
                              "its port; stop that, or use the folder that knows its number",
                              site->machine.node, host);
    return true;
}

static bool
agrees_with_nodes(struct rebuild *rebuild)
{
    const struct nodes *nodes = &rebuild->cluster->options.nodes;
    bool ok = true;
    for (uint32_t at = 0; ok && at < nodes->count; at++) {
        struct manage_result result;
        json_t *view = manage_ask_within(at, "get-cluster", NULL, &result, ASK_NS, SKEIN_NEVER);
        ok = view ? agrees_with_node(rebuild, nodes->hosts[at], view)
                  : has_no_stranger(rebuild, nodes->hosts[at], &result);
        rebuild_for_each (site, rebuild)
            site->answers |= view && strcasecmp(site->machine.host, nodes->hosts[at]) == 0;
        /* Confirm the majority with get-access, a read that succeeds only with a majority. A leader
         * in the view is no proof, because a node may still name a leader that is gone. */
        if (admin_integer(view, "leader")) {
            json_t *proof = manage_ask_within(at, "get-access", NULL, &result, ASK_NS, SKEIN_NEVER);
            rebuild->has_majority |= proof != NULL;
            rebuild_for_each (site, rebuild) {
                const char *key = admin_text(served_node(view, site->machine.node), "key");
                site->serves |= proof && site->machine.node == admin_integer(view, "node");
                site->has_new_key |= key[0] && strcmp(key, site->machine.key) != 0;
            }
            if (proof && !rebuild->view)
                rebuild->view = json_incref(view);
            if (proof && !rebuild->fingerprints)
                rebuild->fingerprints =
                    manage_ask_within(at, "list-fingerprints", NULL, &result, ASK_NS, SKEIN_NEVER);
            if (proof && rebuild->backup && !rebuild->map)
                rebuild->map =
                    manage_ask_within(at, "list-partitions", NULL, &result, ASK_NS, SKEIN_NEVER);
            json_decref(proof);
        }
        json_decref(view);
    }
    return ok;
}

/* Looks for corruption on the machines whose nodes do not answer, because that may be the cause. It
 * reads all their data, so it is skipped if there is no choice to make. */
static bool
verify_survivors(struct rebuild *rebuild)
{
    uint32_t count = 0;
    rebuild_for_each (site, rebuild)
        count += admin_is_true(site->facts, "admitted");
    if (count < 2 || rebuild->has_majority)
        return true;
    rebuild_for_each (site, rebuild) {
        if (site->answers || !admin_is_true(site->facts, "admitted"))
            continue;
        printf("verifying the data on %s\n", site->machine.host);
        if (!site_verify(rebuild, site))
            return false;
    }
    return true;
}

/* A download may take hours, so the machines are checked before it. */
bool
rebuild_check(struct rebuild *rebuild)
{
    if (!find_sites(rebuild) || !rebuild_check_clusters(rebuild) || !agrees_with_nodes(rebuild))
        return false;
    return rebuild->backup ? rebuild_check_backup(rebuild) : verify_survivors(rebuild);
}

/* ---- choosing ---- */

static const char *
cluster_of(const struct site *site)
{
    return admin_text(site->facts, "cluster");
}

static bool
refuse_two_clusters(const struct rebuild *rebuild, const struct site *site)
{
    return folder_say(&rebuild->folder,
                      "%s and %s belong to different clusters; on the one that you do not want, "
                      "stop the node and run: skein cluster set-aside unwanted --data DIR",
                      site->machine.host, rebuild->founder->machine.host);
}

static bool
choose_for_restore(struct rebuild *rebuild)
{
    const struct folder *folder = &rebuild->folder;
    rebuild->founder = rebuild_find_restored(rebuild);
    rebuild->is_founded = rebuild->founder != NULL;
    if (rebuild->is_founded && json_object_get(rebuild->founder->facts, "restored_seconds_ago"))
        return folder_say(folder,
                          "this restore has finished before, and the cluster may have changed "
                          "since; to replace all data again, give --attempt %lu",
                          rebuild_attempt_of(rebuild, rebuild->founder) + 1);
    if (rebuild->is_founded)
        return true;
    rebuild_choose_replaced(rebuild);
    rebuild_for_each (site, rebuild) {
        if (site->is_data_node || folder_is_on(folder, site->machine.node, "witness"))
            continue;
        if (!rebuild_check_space(rebuild, site))
            return false;
        if (!rebuild->founder)
            rebuild->founder = site;
    }
    return rebuild->founder ||
           folder_say(
               folder,
               "no machine is left for the data; add some with: skein setup add --offline HOST...");
}

/* Whether @site has data, and its cluster has not been replaced by an earlier recovery. */
static bool
is_survivor(struct rebuild *rebuild, const struct site *site)
{
    rebuild_for_each (other, rebuild)
        if (cluster_of(site)[0] &&
            cluster_field_is(other->facts, "recovered_from", cluster_of(site)))
            return false;
    return admin_is_true(site->facts, "admitted") || admin_integer(site->facts, "last_index") > 0;
}

/* Counts the old cluster's members. Lost machines are counted from --lost, because an earlier run
 * may have removed them from the folder's list. */
static uint32_t
count_members(struct rebuild *rebuild)
{
    uint32_t count = 0;
    for (const char *at = rebuild->cluster->options.lost; at && *at; at += strspn(at, ", ")) {
        count += strcspn(at, ", ") > 0;
        at += strcspn(at, ", ");
    }
    rebuild_for_each (site, rebuild)
        count += !site->machine.is_awaited;
    return count;
}

/* Whether the log of @a is more up to date than that of @b, by the rule of Raft section 5.4.1. */
static bool
is_ahead(const struct site *a, const struct site *b)
{
    int64_t terms = admin_integer(a->facts, "last_term") - admin_integer(b->facts, "last_term");
    return terms ? terms > 0
                 : admin_integer(a->facts, "last_index") > admin_integer(b->facts, "last_index");
}

/* A recovery can use what is left of a damaged log, but nothing without the state below it. A node
 * that has received nothing yet is no alternative, because it would found an empty cluster. */
static bool
is_usable(const struct site *site)
{
    return !site->has_damaged_state && admin_integer(site->facts, "last_index") > 0;
}

static bool
is_better_founder(const struct site *a, const struct site *b)
{
    if (is_usable(a) != is_usable(b))
        return is_usable(a);
    return is_ahead(a, b);
}

static bool
is_damaged(const struct site *site)
{
    return site->has_damaged_log || site->has_damaged_state;
}

/* Whether the founder's interrupted recovery is outdated, because the cluster of @site has accepted
 * writes without the founder since then, or could have. */
static bool
has_gone_on(struct rebuild *rebuild, const struct site *site)
{
    const struct site *founder = rebuild->founder;
    bool is_same = strcmp(cluster_of(site), cluster_of(founder)) == 0;
    uint32_t member_count = 0;
    if (site == founder || !cluster_of(site)[0] || (is_same && rebuild->is_founded))
        return false;
    if (site->serves)
        return true;
    if (is_same && admin_integer(founder->facts, "last_index") > 0)
        return !admin_is_true(site->facts, "witness") && is_ahead(site, founder);
    /* The two logs cannot be compared. If the site's cluster could have accepted writes, leave the
     * decision to the operator, who can give --force. */
    rebuild_for_each (other, rebuild)
        member_count += admin_is_true(other->facts, "admitted") &&
                        strcmp(cluster_of(other), cluster_of(site)) == 0;
    bool is_successor =
        !is_same && admin_text(site->facts, "recovered_from")[0] && is_survivor(rebuild, site);
    return (is_successor || 2 * member_count > count_members(rebuild)) &&
           !rebuild->cluster->options.force;
}

static bool
may_resume(struct rebuild *rebuild)
{
    rebuild_for_each (site, rebuild)
        if (has_gone_on(rebuild, site))
            return folder_say(
                &rebuild->folder,
                "a recovery was begun on %s, but %s may have newer writes. Decide whose data to "
                "discard, stop the nodes there, and run: skein cluster set-aside --data DIR",
                rebuild->founder->machine.host, site->machine.host);
    return true;
}

static bool
choose_for_recovery(struct rebuild *rebuild)
{
    const struct folder *folder = &rebuild->folder;
    uint32_t survivor_count = 0;
    struct site *recovered = NULL;
    rebuild_for_each (site, rebuild) {
        if (admin_is_true(site->facts, "recovering")) {
            rebuild->founder = site;
            return may_resume(rebuild);
        }
        if (!is_survivor(rebuild, site))
            continue;
        survivor_count += !is_damaged(site); /* a damaged node does not vote */
        if (rebuild->founder && strcmp(cluster_of(site), cluster_of(rebuild->founder)) != 0)
            return refuse_two_clusters(rebuild, site);
        if (!admin_is_true(site->facts, "witness") &&
            (!rebuild->founder || is_better_founder(site, rebuild->founder)))
            rebuild->founder = site;
        if (admin_text(site->facts, "recovered_from")[0])
            recovered = site;
    }
    if (!rebuild->founder)
        return folder_say(folder, "no machine has any data; use: skein backup restore");
    /* Keep an earlier recovery only if its cluster has a majority or was never started. Otherwise
     * recover that cluster again, with all the writes that it has accepted since. */
    rebuild->is_founded =
        recovered && (rebuild->has_majority || !admin_is_true(recovered->facts, "started"));
    if (recovered && !may_resume(rebuild))
        return false;
    if (rebuild->is_founded)
        return true;
    if (rebuild->has_majority)
        return folder_say(
            folder, "the cluster has its majority; to replace a machine, see: skein setup replace");
    uint32_t member_count = count_members(rebuild);
    return 2 * survivor_count <= member_count || rebuild->cluster->options.force ||
           folder_say(folder,
                      "%u of %u machines have their data, so starting their nodes should be "
                      "enough. If they are learners, or have halted at an entry, give --force",
                      survivor_count, member_count);
}

bool
rebuild_choose(struct rebuild *rebuild)
{
    rebuild->founder = NULL;
    rebuild->is_founded = false;
    if (!(rebuild->backup ? choose_for_restore(rebuild) : choose_for_recovery(rebuild)))
        return false;
    skein_assert(rebuild->founder);
    /* Keep the directories that already belong to the new cluster. Data nodes store no cluster id
     * to compare, but they were emptied before the cluster was founded. */
    rebuild_for_each (site, rebuild) {
        site->is_kept =
            rebuild->is_founded &&
            (site->is_data_node || strcmp(cluster_of(site), cluster_of(rebuild->founder)) == 0);
        /* This site and the founder are in different clusters, so one of them has missed a restore.
         * Refuse, because nothing shows which has the newer writes. */
        if (rebuild->backup && rebuild->is_founded && !site->is_kept &&
            admin_is_true(site->facts, "admitted"))
            return refuse_two_clusters(rebuild, site);
    }
    return true;
}

/* ---- asking ---- */

static const char *
fate_of(const struct rebuild *rebuild, const struct site *site)
{
    if (site->is_kept || (site->is_data_node && !rebuild->backup))
        return "keeps its data";
    if (site == rebuild->founder)
        return rebuild->backup ? "gets the backup" : "is the most advanced, and keeps its data";
    return site->is_data_node ? "is emptied, and stays stopped" : "gets its data from the others";
}

static void
warn_about_sites(struct rebuild *rebuild)
{
    const struct site *founder = rebuild->founder;
    rebuild_for_each (site, rebuild) {
        if (is_damaged(site))
            printf("warning: %s has a DAMAGED %s%s; skein log verify there names the file\n",
                   site->machine.host, site->has_damaged_state ? "checkpoint or table" : "log",
                   site == founder ? "" : ", so writes that only it holds are lost too");
        /* The founder is the only member at first, so it raises the edition to its own. For a
         * service, it is not skein's version that counts. */
        if (rebuild->folder.kind == FOLDER_STORE &&
            admin_integer(site->facts, "log_edition") <
                admin_integer(founder->facts, "log_edition"))
            printf("warning: %s has an older skein than %s, and the new cluster may not admit it; "
                   "install the same version there first\n",
                   site->machine.host, founder->machine.host);
    }
}

bool
rebuild_ask(struct rebuild *rebuild)
{
    printf("\n%-24s %-8s %9s %12s  %s\n", "HOST", "NODE", "LAST TERM", "LAST INDEX", "PLAN");
    rebuild_for_each (site, rebuild)
        printf("%-24s %-8s %9" PRId64 " %12" PRId64 "  %s\n", site->machine.host,
               admin_is_true(site->facts, "running") ? "running" : "stopped",
               admin_integer(site->facts, "last_term"), admin_integer(site->facts, "last_index"),
               fate_of(rebuild, site));
    warn_about_sites(rebuild);
    if (rebuild->lost.text[0])
        printf("Lost, and never to be started again: %s\n", rebuild->lost.text);
    if (rebuild_heir_of_backups(rebuild))
        printf("The backup job moves from %s to %s, which needs rclone and age.\n",
               rebuild->folder.backup_host, rebuild_heir_of_backups(rebuild)->machine.host);
    if (rebuild->is_founded)
        printf("An earlier run has founded the new cluster. What was written since is kept.\n");
    else if (rebuild->backup)
        rebuild_print_backup(rebuild);
    else
        printf("All nodes stop, and WRITES THAT ONLY THE LOST DISKS HELD ARE LOST.\n"
               "The old files stay in the data directories.\n");
    if (rebuild->is_founded && rebuild->backup)
        printf("To replace all data again instead, give --attempt %lu.\n",
               rebuild_attempt_of(rebuild, rebuild->founder) + 1);
    return rebuild_is_confirmed(rebuild);
}

bool
rebuild_is_confirmed(const struct rebuild *rebuild)
{
    char answer[16] = "";
    if (rebuild->cluster->options.yes)
        return true;
    printf("Type yes to go on: ");
    fflush(stdout);
    return (fgets(answer, sizeof(answer), stdin) && strcasecmp(lines_trim(answer), "yes") == 0) ||
           folder_say(&rebuild->folder, "not confirmed; in a script, give --yes");
}
