/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A restore never widens access: what was revoked or changed after the backup stays so.
 *
 * Every node saves the cluster's access records in its directory (cluster/admin/root_file.c), so
 * they are known even if the cluster is down. The newest of those copies, or the bucket's newest
 * state, is the *present*. The founder amends the backup's registry before the new cluster exists,
 * so that a revoked token never works there, not even for a moment:
 *
 *   a record that the backup has    is as in the present, which may mean deleted
 *   a record that only the present has    is dropped, because an intruder may have made it,
 *                                         unless it limits another login or is the operator's own
 *
 * A directory keeps its copy through set-aside, so a repeated run finds the same present.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "app/cluster/rebuild.h"
#include "base/mem.h"
#include "cluster/admin/access.h"
#include "cluster/admin/fingerprints.h"
#include "http/text.h"
#include "table/table.h"

static struct table *
open_records(struct bytes exported)
{
    struct table *table;
    if (table_memtable_open(&table) < 0)
        return NULL;
    if (registry_import(table, exported) == 0)
        return table;
    table->ops->close(table);
    return NULL;
}

void
rebuild_records_deinit(struct rebuild_records *records)
{
    if (records->table)
        records->table->ops->close(records->table);
    *records = (struct rebuild_records){0};
}

struct table *
rebuild_copy_records(struct table *registry)
{
    struct wire_writer exported = {0};
    if (registry)
        registry_export_all(registry, &exported);
    struct table *copy = open_records(bytes_borrow(exported.data, exported.count));
    wire_writer_deinit(&exported);
    return copy;
}

/* ---- finding the present ---- */

/* Versions count the changes of one cluster, so they say nothing about two. */
static bool
is_outdated_by(const struct rebuild_records *records, const struct rebuild_records *other)
{
    if (memcmp(records->cluster, other->cluster, CLUSTER_ID_BYTES) != 0)
        return cluster_id_replaces(other->cluster, records->cluster);
    return registry_positions(other->table).last >= registry_positions(records->table).last;
}

/* **Ownership**: takes @offered. */
static void
offer(struct rebuild *rebuild, struct rebuild_records offered)
{
    if (!offered.table ||
        (rebuild->present.table && !is_outdated_by(&rebuild->present, &offered))) {
        rebuild_records_deinit(&offered);
        return;
    }
    rebuild_records_deinit(&rebuild->present);
    rebuild->present = offered;
}

/* Reads the line that cluster_inspect prints for REBUILD_ACCESS, without its first word. */
static struct rebuild_records
parse_records(char *text)
{
    struct rebuild_records records = {0};
    struct wire_writer exported = {0};
    if (cluster_id_parse(strsep(&text, " "), records.cluster) && text) {
        for (; http_hex(text[0]) >= 0 && http_hex(text[1]) >= 0; text += 2)
            wire_put_u8(&exported, (uint8_t)(http_hex(text[0]) << 4 | http_hex(text[1])));
        records.table = open_records(bytes_borrow(exported.data, exported.count));
    }
    wire_writer_deinit(&exported);
    return records;
}

static bool
ask_site(struct rebuild *rebuild, const struct site *site)
{
    const struct folder_text command = folder_format(
        CLUSTER_REBUILD_VARIABLE "=" REBUILD_ACCESS " skein cluster inspect --data %s",
        remote_quote(site->dir.text).text);
    struct wire_writer output = {0};
    bool ok = site_run(rebuild, site, (struct shell){command.text, .whole_output = &output});
    wire_put_u8(&output, '\0');
    char *line = strstr((char *)output.data, REBUILD_ACCESS_LINE);
    if (ok && line)
        offer(rebuild, parse_records(line + strlen(REBUILD_ACCESS_LINE)));
    wire_writer_deinit(&output);
    return ok;
}

bool
rebuild_read_access(struct rebuild *rebuild)
{
    rebuild_for_each (site, rebuild)
        if (!site->is_data_node && admin_is_true(site->facts, "used") && !ask_site(rebuild, site))
            return false;
    return true;
}

void
rebuild_learn_access(struct rebuild *rebuild, const char *path)
{
    struct rebuild_contents contents = rebuild_read_contents(path);
    /* The bucket's newest state may be another cluster's, which has revoked nothing of ours. */
    if (!cluster_id_is_set(rebuild->record.cluster) || rebuild->cluster->options.replaces ||
        cluster_id_shares_line(contents.records.cluster, rebuild->record.cluster)) {
        offer(rebuild, contents.records);
        if (rebuild->folder.kind == FOLDER_ETCD)
            (void)rebuild_etcd_learn(rebuild, path);
    } else {
        rebuild_records_deinit(&contents.records);
    }
}

/* ---- deciding ---- */

struct amendment {
    struct rebuild *rebuild;
    struct table *backup, *present;
    bool keeps_present; /* otherwise only the operator's own login is carried over */
    bool knows_backup;  /* the present has had the backup's records, so an absent one was deleted */
    char own[3][ACCESS_RECORD_NAME_BYTES];
};

static bool
begins(const char *name, const char *prefix)
{
    return strncmp(name, prefix, strlen(prefix)) == 0;
}

/* Without one of these records, clients that do not log in may do more. */
static bool
is_policy(const char *name)
{
    return strcmp(name, ACCESS_ANONYMOUS) == 0 || strcmp(name, ACCESS_LOGINS) == 0 ||
           strcmp(name, ACCESS_USERS ACCESS_DEFAULT_USER) == 0;
}

static bool
limits_another_login(const char *name)
{
    return is_policy(name) || begins(name, ACCESS_USERS ACCESS_OF_TOKEN) ||
           begins(name, ACCESS_USERS ACCESS_OF_KEY) ||
           begins(name, ACCESS_USERS ACCESS_OF_CERTIFICATE);
}

static bool
is_access(const char *name)
{
    return is_policy(name) || begins(name, ACCESS_USERS) || begins(name, ACCESS_KEYS) ||
           begins(name, ACCESS_TOKENS) || begins(name, ACCESS_APP_TOKENS);
}

static bool
is_own(const struct amendment *amendment, const char *name)
{
    for (size_t i = 0; i < BASE_COUNT_OF(amendment->own); i++)
        if (strcmp(amendment->own[i], name) == 0)
            return true;
    return false;
}

static bool
has_record(struct table *table, const char *name)
{
    struct bytes value = {0};
    bool has = registry_get(table, name, &value);
    bytes_unref(&value);
    return has;
}

static void
judge_restored(void *arg, const char *name)
{
    struct amendment *amendment = arg;
    if (!is_access(name) || has_record(amendment->present, name) || is_policy(name))
        return;
    if (is_own(amendment, name) ? limits_another_login(name)
                                : amendment->keeps_present && amendment->knows_backup)
        registry_export_change(amendment->present, name, &amendment->rebuild->amendments);
}

static void
judge_present(void *arg, const char *name)
{
    struct amendment *amendment = arg;
    bool matters = has_record(amendment->backup, name) || limits_another_login(name);
    if (is_access(name) && (is_own(amendment, name) || (amendment->keeps_present && matters)))
        registry_export_change(amendment->present, name, &amendment->rebuild->amendments);
}

/* Names the records of the logins with which this command and the folder reach the cluster. */
static void
name_own_records(struct amendment *amendment)
{
    const char *user = amendment->rebuild->cluster->options.nodes.access.user;
    const char *secret = nodes_secret();
    struct access_claim claim;
    struct access_record token;
    enum skein_role role;
    snprintf(amendment->own[0], sizeof *amendment->own,
             ACCESS_USERS ACCESS_OF_CERTIFICATE FOLDER_CLIENT);
    if (access_token_parse(secret, strlen(secret), &claim) &&
        access_token_find((struct access_view){amendment->present}, claim, &token, &role) == 0) {
        snprintf(amendment->own[1], sizeof *amendment->own, ACCESS_TOKENS "%016" PRIx64, claim.id);
        snprintf(amendment->own[2], sizeof *amendment->own, ACCESS_USERS ACCESS_OF_TOKEN "%.64s",
                 token.name);
    } else if (user) {
        snprintf(amendment->own[1], sizeof *amendment->own, ACCESS_USERS "%.64s", user);
    }
}

static void
decide(struct rebuild *rebuild)
{
    const struct rebuild_records *backup = &rebuild->contents.records, *present = &rebuild->present;
    struct amendment amendment = {rebuild, backup->table, present->table};
    rebuild->amendments.count = 0;
    if (!backup->table || !present->table)
        return;
    /* A survivor that was cut off may know less than the backup does. */
    bool is_same = memcmp(backup->cluster, present->cluster, CLUSTER_ID_BYTES) == 0;
    if ((is_same || !rebuild->has_majority) && is_outdated_by(present, backup))
        return;
    amendment.keeps_present = !rebuild->cluster->options.reverts_access;
    amendment.knows_backup = cluster_id_shares_line(backup->cluster, present->cluster) ||
                             (rebuild_knows_origin(rebuild) &&
                              cluster_id_shares_line(present->cluster, rebuild->record.cluster));
    name_own_records(&amendment);
    registry_each_name(backup->table, judge_restored, &amendment);
    registry_each_name(present->table, judge_present, &amendment);
}

json_t *
rebuild_amended_fingerprints(struct rebuild *rebuild)
{
    struct table *amended = rebuild_copy_records(rebuild->contents.records.table);
    if (!amended)
        return NULL;
    decide(rebuild);
    int rc =
        registry_amend(amended, bytes_borrow(rebuild->amendments.data, rebuild->amendments.count));
    skein_assert(rc == 0);
    json_t *fingerprints = admin_fingerprints(amended);
    amended->ops->close(amended);
    return fingerprints;
}

/* The first of the backup's users, tokens and grants that would differ from the @running cluster's,
 * or NULL. */
static const char *
find_reverted(json_t *restored, const json_t *running)
{
    for (void *at = json_object_iter(restored); at; at = json_object_iter_next(restored, at)) {
        const char *label = json_object_iter_key(at);
        if (!begins(label, "the setting ") &&
            !json_equal(json_object_get(running, label), json_object_iter_value(at)))
            return label;
    }
    return NULL;
}

bool
rebuild_check_access(struct rebuild *rebuild)
{
    const json_t *running = json_object_get(rebuild->fingerprints, "records");
    if (rebuild->is_founded || rebuild->cluster->options.reverts_access)
        return true;
    json_t *restored = admin_fingerprints(rebuild->contents.records.table);
    json_t *amended = rebuild_amended_fingerprints(rebuild);
    /* An earlier release neither shows its records nor amends a backup's. */
    bool is_blind = !rebuild->present.table && running && rebuild_knows_origin(rebuild) &&
                    find_reverted(restored, running);
    bool is_unable =
        !admin_is_true(rebuild->founder->facts, "keeps_access") && !json_equal(restored, amended);
    json_decref(restored);
    json_decref(amended);
    return !(is_blind || is_unable) ||
           folder_say(&rebuild->folder,
                      "users or tokens were revoked or changed after the backup, and %s cannot "
                      "keep those changes; install this version of skein on the machines, or give "
                      "--revert-access to bring the backup's access rights back",
                      rebuild->founder->machine.host);
}

/* ---- handing the decision to the founder ---- */

bool
rebuild_send_access(struct rebuild *rebuild)
{
    const struct site *site = rebuild->founder;
    const struct folder_text command = folder_format("umask 077 && cat >%s/" REBUILD_AMENDMENTS,
                                                     remote_quote(site->dir.text).text);
    decide(rebuild);
    /* The records have digests of passwords, so they go to no disk of this machine. */
    int file = memfd_create("amendments", MFD_CLOEXEC);
    bool ok = file >= 0 && (rebuild->amendments.count == 0 ||
                            write(file, rebuild->amendments.data, rebuild->amendments.count) ==
                                (ssize_t)rebuild->amendments.count);
    if (!ok)
        folder_say(&rebuild->folder, "cannot make a temporary file: %s", strerror(errno));
    const struct folder_text input = folder_format("/proc/self/fd/%d", file);
    ok = ok && site_run(rebuild, site, (struct shell){command.text, input.text});
    if (file >= 0)
        close(file);
    return ok;
}
