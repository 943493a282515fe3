/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which clusters a restore or a recovery concerns: the folder's, those on the machines, the
 * backup's, and the one whose place the new cluster takes.
 *
 * Empty machines say nothing about what the operator means. So the new cluster replaces the
 * backup's cluster, and inherits its bucket, only if the folder serves that cluster or the operator
 * says so.
 */
#include <stdlib.h>
#include <strings.h>

#include "app/backup/snapshot/origin.h"
#include "app/cluster/rebuild.h"
#include "app/setup/folder/revision.h"

#define SET_ASIDE "stop its node and run there: skein cluster set-aside unwanted --data %s"

bool
site_cluster(const struct site *site, uint8_t out_id[CLUSTER_ID_BYTES])
{
    return cluster_id_parse(admin_text(site->facts, "cluster"), out_id) &&
           cluster_id_is_set(out_id);
}

static bool
knows_cluster(const struct rebuild *rebuild)
{
    return cluster_id_is_set(rebuild->record.cluster);
}

/* ---- the clusters in the nodes' directories ---- */

/* A restore's marker lists the clusters that it has removed from these machines, so it shows a
 * descent that the ids do not. */
static bool
was_restored_over(const struct site *site, const uint8_t id[CLUSTER_ID_BYTES])
{
    char text[CLUSTER_ID_TEXT_BYTES];
    return strstr(admin_text(site->facts, "restored_from"), cluster_id_format(id, text)) != NULL;
}

static void
learn_from(struct rebuild *rebuild, const struct site *site)
{
    struct folder_record *record = &rebuild->record;
    uint8_t id[CLUSTER_ID_BYTES];
    if (!site_cluster(site, id))
        return;
    if (knows_cluster(rebuild) && !cluster_id_shares_line(id, record->cluster) &&
        was_restored_over(site, record->cluster))
        memcpy(record->cluster, id, sizeof id);
    else if (site->has_own_files ||
             (knows_cluster(rebuild) && cluster_id_replaces(id, record->cluster)))
        (void)record_advance(record, id);
}

static bool
agrees_with_site(struct rebuild *rebuild, const struct site *site)
{
    const struct folder *folder = &rebuild->folder;
    uint8_t id[CLUSTER_ID_BYTES];
    if (!site_cluster(site, id) ||
        (knows_cluster(rebuild) && record_is_related(&rebuild->record, id, site->has_own_files)))
        return true;
    /* A new folder may take machines over, and a restore may replace a cluster that was founded by
     * mistake with this folder's files. The data of another folder's cluster is never ours. */
    bool may_force = !knows_cluster(rebuild) || (site->has_own_files && rebuild->backup);
    if (may_force && rebuild->cluster->options.force) {
        if (!knows_cluster(rebuild))
            memcpy(rebuild->record.cluster, id, sizeof id);
        return true;
    }
    record_name_difference(folder, site->machine.host, admin_text(site->facts, "cluster"));
    if (may_force)
        return folder_say(folder, "check the machines' names; --force replaces that cluster");
    return folder_say(folder, "to discard that cluster's data instead, " SET_ASIDE, site->dir.text);
}

/* ---- other nodes on the machines ---- */

/* Reads "PATH/N.env:VARIABLE=HOST:PORT" from grep, in which a node advertises its address. */
static bool
parse_neighbour(const struct folder *folder, char *line, struct folder_machine *out_node)
{
    char *ending = strstr(line, ".env:"), *value = strchr(line, '=');
    if (!ending || !value)
        return false;
    char *digits = ending;
    while (digits > line && strchr("0123456789", digits[-1]))
        digits--;
    *ending = '\0';
    value += 1 + strspn(value + 1, "'\"");
    value[strcspn(value, "'\" \r")] = '\0';
    if (!folder_parse_entry(folder_format("%s=%s", digits, value).text, out_node))
        return false;
    const char *slash = strrchr(line, '/');
    return strcmp(folder_format("%s.env", slash ? slash + 1 : line).text,
                  folder_file(folder, out_node->node, "env").text) == 0;
}

/* The files of a former node, and a node of another cluster on other ports, do no harm. */
static bool
is_harmless(const struct rebuild *rebuild, const struct site *site, const struct site *other)
{
    uint8_t id[CLUSTER_ID_BYTES], own[CLUSTER_ID_BYTES];
    bool has_cluster = site_cluster(other, id);
    bool is_foreign =
        has_cluster && knows_cluster(rebuild) && !record_is_related(&rebuild->record, id, false);
    if (is_foreign && other->machine.peer_port != rebuild->folder.client_port)
        return true;
    if (admin_is_true(other->facts, "running"))
        return false;
    bool is_former = !folder_find_node(&rebuild->folder.machines, other->machine.node) &&
                     folder_has(&rebuild->folder,
                                folder_file(&rebuild->folder, other->machine.node, "env").text);
    return !has_cluster || site_cluster(site, own) || (is_former && !is_foreign);
}

static bool
has_no_other_node(const struct rebuild *rebuild, const struct site *site)
{
    const struct folder *folder = &rebuild->folder;
    const struct folder_text command = folder_format("grep -sH '^%s=' /etc/skein/*.env || true",
                                                     folder_variable(folder, "advertise").text);
    struct folder_list output = {""};
    bool ok = site_run(rebuild, site, (struct shell){command.text, .output = &output});
    for (char *rest = output.text, *line; ok && (line = strsep(&rest, "\n"));) {
        struct site other = {.facts = NULL};
        if (!parse_neighbour(folder, line, &other.machine) ||
            other.machine.node == site->machine.node ||
            strcasecmp(other.machine.host, site->machine.host) != 0)
            continue;
        other.dir = remote_data_dir(&rebuild->remote, other.machine.node);
        if (strcmp(other.dir.text, site->dir.text) == 0)
            continue;
        ok = site_survey(rebuild, &other);
        if (ok && !is_harmless(rebuild, site, &other))
            ok = folder_say(
                folder,
                "%s has node %u (%s), but this folder gives that machine the number %u.\n"
                "  Use a newer copy of the folder, or give skein setup new the machine as %u=%s.\n"
                "  To discard that node instead, " SET_ASIDE,
                site->machine.host, other.machine.node,
                folder_unit(folder, other.machine.node).text, site->machine.node,
                other.machine.node, site->machine.host, other.dir.text);
        json_decref(other.facts);
    }
    return ok;
}

bool
rebuild_check_clusters(struct rebuild *rebuild)
{
    bool ok = true;
    rebuild->record = record_load(&rebuild->folder);
    rebuild_for_each (site, rebuild)
        learn_from(rebuild, site);
    rebuild_for_each (site, rebuild)
        ok &= agrees_with_site(rebuild, site);
    rebuild_for_each (site, rebuild)
        ok &= has_no_other_node(rebuild, site);
    return ok;
}

/* ---- the backup's cluster ---- */

static bool
is_told(const struct rebuild *rebuild)
{
    return rebuild->cluster->options.makes_copy || rebuild->cluster->options.replaces;
}

static bool
ask_for_intent(const struct rebuild *rebuild)
{
    return folder_say(
        &rebuild->folder,
        "give --replaces original if the backup's cluster is gone, and the new one "
        "takes over its bucket, or --copy for a test copy, which can only read there");
}

bool
rebuild_check_intent(const struct rebuild *rebuild)
{
    const struct cluster_options *options = &rebuild->cluster->options;
    if (options->makes_copy && options->replaces)
        return folder_say(&rebuild->folder, "give either --copy or --replaces");
    if (options->replaces && strcmp(options->replaces, "original") != 0 &&
        !cluster_id_parse(options->replaces, (uint8_t[CLUSTER_ID_BYTES]){0}))
        return folder_say(&rebuild->folder, "--replaces takes \"original\", or a cluster's id of "
                                            "32 hexadecimal digits");
    if (!rebuild->source || knows_cluster(rebuild) || is_told(rebuild))
        return true;
    folder_say(&rebuild->folder,
               "this folder has no record of a cluster, so it cannot tell whether "
               "it makes a copy or replaces the original");
    return ask_for_intent(rebuild);
}

bool
rebuild_knows_origin(const struct rebuild *rebuild)
{
    const struct folder_record *record = &rebuild->record;
    if (!knows_cluster(rebuild) || !cluster_id_is_set(rebuild->origin))
        return false;
    return cluster_id_shares_line(rebuild->origin, record->cluster) ||
           cluster_id_copies(record->cluster, rebuild->origin) ||
           (cluster_id_is_set(record->copy_of) &&
            cluster_id_shares_line(rebuild->origin, record->copy_of));
}

/* A cluster that serves has not been replaced. So a later cluster of its line is a copy that was
 * wrongly made as its replacement, and the bucket's newest state is that copy's. */
static bool
is_of_rival(const struct rebuild *rebuild)
{
    uint8_t serving[CLUSTER_ID_BYTES];
    return cluster_id_parse(admin_text(rebuild->view, "id"), serving) &&
           cluster_id_shares_line(rebuild->origin, serving) &&
           memcmp(rebuild->origin, serving, sizeof serving) != 0 &&
           !cluster_id_replaces(serving, rebuild->origin);
}

bool
rebuild_check_origin(struct rebuild *rebuild)
{
    char origin[CLUSTER_ID_TEXT_BYTES], own[CLUSTER_ID_TEXT_BYTES];
    if (!snapshot_cluster_id(rebuild->backup, rebuild->origin))
        memcpy(rebuild->origin, rebuild->owner, CLUSTER_ID_BYTES);
    /* A file is always named, and so is a backup or a timeline that the operator has chosen. */
    if (!rebuild->source || rebuild->source->is_named || !cluster_id_is_set(rebuild->origin) ||
        !knows_cluster(rebuild))
        return true;
    bool is_rival = is_of_rival(rebuild);
    if (!is_rival && (rebuild_knows_origin(rebuild) || is_told(rebuild)))
        return true;
    folder_say(&rebuild->folder,
               "that state has the data of another cluster (%s), and this folder serves %s",
               cluster_id_format(rebuild->origin, origin),
               cluster_id_format(rebuild->record.cluster, own));
    if (is_rival)
        return folder_say(&rebuild->folder,
                          "name the timeline that you mean with --timeline ID, or "
                          "a backup; see: skein backup list");
    return ask_for_intent(rebuild);
}

/* ---- the cluster that is replaced ---- */

static void
take_if_later(uint8_t latest[CLUSTER_ID_BYTES], const uint8_t id[CLUSTER_ID_BYTES])
{
    if (!cluster_id_is_set(latest) || cluster_id_replaces(id, latest))
        memcpy(latest, id, CLUSTER_ID_BYTES);
}

void
rebuild_choose_replaced(struct rebuild *rebuild)
{
    const struct cluster_options *options = &rebuild->cluster->options;
    uint8_t *replaced = rebuild->replaced;
    memset(replaced, 0, CLUSTER_ID_BYTES);
    if (options->replaces && cluster_id_parse(options->replaces, replaced))
        return;
    if (options->replaces)
        take_if_later(replaced, rebuild->origin);
    take_if_later(replaced, rebuild->record.cluster);
    if (options->makes_copy && cluster_id_shares_line(replaced, rebuild->origin))
        memset(replaced, 0, CLUSTER_ID_BYTES);
    if (!cluster_id_is_set(replaced))
        return;
    /* This copy of the folder may have missed a recovery, which the backup or the bucket shows. */
    take_if_later(replaced, rebuild->origin);
    take_if_later(replaced, rebuild->owner);
}

static bool
makes_copy(const struct rebuild *rebuild)
{
    return cluster_id_is_set(rebuild->origin) &&
           !cluster_id_shares_line(rebuild->replaced, rebuild->origin);
}

void
rebuild_print_replaced(const struct rebuild *rebuild)
{
    char id[CLUSTER_ID_TEXT_BYTES];
    if (cluster_id_is_set(rebuild->origin))
        printf("The backup has the data of the cluster %s.\n",
               cluster_id_format(rebuild->origin, id));
    if (cluster_id_is_set(rebuild->replaced))
        printf("The new cluster replaces %s, and takes over that cluster's buckets.\n",
               cluster_id_format(rebuild->replaced, id));
    if (makes_copy(rebuild))
        printf("The new cluster is a COPY, which cannot store anything in the original's buckets.\n"
               "If it takes the original's place, give --replaces original instead.\n");
}

bool
rebuild_record_founder(struct rebuild *rebuild)
{
    struct folder_record *record = &rebuild->record;
    uint8_t id[CLUSTER_ID_BYTES];
    struct site founder = {rebuild->founder->machine, rebuild->founder->dir};
    bool is_surveyed = site_survey(rebuild, &founder), has_cluster = site_cluster(&founder, id);
    json_decref(founder.facts);
    if (!has_cluster)
        return is_surveyed;
    memcpy(record->cluster, id, sizeof id);
    if (!rebuild->is_founded && makes_copy(rebuild))
        memcpy(record->copy_of, rebuild->origin, CLUSTER_ID_BYTES);
    return record_store(&rebuild->folder, record);
}
