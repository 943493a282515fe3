/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/recovery/put_back.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "disk/explain.h"
#include "disk/wal/wal_inspect.h"
#include "replica/membership/identity.h"
#include "replica/recovery/quorum_rescue.h"
#include "skein/file.h"

#define PATH_BYTES 4400u
#define NAME_BYTES 300u

static const struct replica_machine_ops any_machine = {.directory = ASIDE_TABLE_NAME};

bool
aside_has_suffix(const char *name)
{
    size_t bytes = strlen(name), suffix = strlen(ASIDE_SUFFIX);
    return bytes > suffix && strcmp(name + bytes - suffix, ASIDE_SUFFIX) == 0;
}

static bool
has_name(const struct skein_names *names, const char *name)
{
    for (size_t i = 0; i < names->count; i++)
        if (strcmp(names->names[i], name) == 0)
            return true;
    return false;
}

/* A replica stores a term before it votes or acknowledges. */
static bool
has_promised_nothing(const char *dir, const struct identity *identity)
{
    struct wal_inspect log = {0};
    char path[PATH_BYTES], why[512];
    if (identity->state != BOOTSTRAP_JOINING || identity->let_in_index)
        return false;
    if (!identity->log_begun)
        return true;
    snprintf(path, sizeof path, "%.4000s/wal", dir);
    if (wal_inspect(path, &log, why) < 0)
        return false;
    bool is_blank = log.verdict <= WAL_INSPECT_TORN;
    for (size_t i = 0; i < log.log.group_count; i++)
        is_blank &= log.log.groups[i].hard_state.term == 0;
    wal_inspect_deinit(&log);
    return is_blank;
}

static int
refuse(const char *dir, const char *more, char out_why[512])
{
    snprintf(out_why, 512,
             "%.150s: nothing was changed, because the cluster may have admitted a replacement for "
             "the quarantined replica. If a majority is lost, see skein cluster recover, or "
             "recover-partition for a partition%s",
             dir, more);
    return -SKEIN_EREFUSED;
}

int
put_back_check_successor(const char *dir, bool force, char out_why[512])
{
    struct identity successor;
    int rc = identity_read(dir, &successor, out_why);
    if (rc == -ENOENT || rc == -SKEIN_ECORRUPT)
        return refuse(dir, "", out_why);
    /* A node records that it is joining before it asks to be admitted. */
    if (rc < 0 || successor.state == BOOTSTRAP_UNINITIALIZED)
        return rc;
    if (!has_promised_nothing(dir, &successor))
        return refuse(dir, "", out_why);
    if (force)
        return 0;
    return refuse(dir,
                  ". No leader has reached the replacement, so if the cluster has had no leader "
                  "since the quarantine, add --force",
                  out_why);
}

static int
move(const char *from_dir, const char *from_name, const char *to_dir, const char *to_name)
{
    char from[PATH_BYTES], to[PATH_BYTES];
    struct skein_stat stat;
    snprintf(from, sizeof from, "%.4090s/%.300s", from_dir, from_name);
    snprintf(to, sizeof to, "%.4090s/%.300s", to_dir, to_name);
    int rc = skein_file_stat(to, &stat);
    if (rc != -ENOENT)
        return rc < 0 ? rc : -EEXIST;
    rc = skein_file_rename(from, to);
    if (rc == 0)
        rc = skein_file_sync_directory(to_dir);
    return rc == 0 && from_dir != to_dir ? skein_file_sync_directory(from_dir) : rc;
}

/* Steps 1 and 2. Unless the successor @has_state, a file without a quarantined namesake is the old
 * replica's, which an interrupted quarantine has left or an operator has put back. */
static int
move_successor(const char *dir, const char *folder, const struct skein_names *names, bool has_state)
{
    int rc = skein_file_mkdir(folder, 0700);
    if (rc == 0 || rc == -EEXIST)
        rc = skein_file_sync_directory(dir);
    for (size_t i = 0; rc == 0 && i < names->count; i++) {
        const char *name = names->names[i];
        char namesake[NAME_BYTES];
        snprintf(namesake, sizeof namesake, "%.255s" ASIDE_SUFFIX, name);
        if (aside_is_state(&any_machine, name) && !aside_has_suffix(name) &&
            (has_state || has_name(names, namesake)))
            rc = move(dir, name, folder, name);
    }
    return rc == 0 ? move(dir, "identity", folder, "identity") : rc;
}

static int
vacate(const char *dir, const char *folder, const struct skein_names *names, bool force,
       struct identity *out_successor, char out_why[512])
{
    struct identity old;
    int rc = identity_read_aside(dir, &old, out_why);
    if (rc < 0)
        return rc;
    rc = identity_read(dir, out_successor, out_why);
    if (rc < 0)
        return rc == -ENOENT || rc == -SKEIN_ECORRUPT ? refuse(dir, "", out_why) : rc;
    /* A quarantine that a crash has interrupted has created no successor. */
    bool has_successor = out_successor->incarnation != old.incarnation;
    /* This identity is not the quarantine's, so nothing is known of the one in between. */
    if (has_successor && !out_successor->rejoined)
        return refuse(dir, "", out_why);
    /* An interrupted run has checked the successor's log before it moved that. */
    bool is_checked = has_name(names, PUT_BACK_NAME) && !has_name(names, "wal");
    if (has_successor && !is_checked && (rc = put_back_check_successor(dir, force, out_why)) < 0)
        return rc;
    rc = move_successor(dir, folder, names,
                        has_successor && out_successor->state != BOOTSTRAP_UNINITIALIZED);
    return rc < 0 ? disk_explain(rc, "cannot move the replacement replica's files in", dir, out_why)
                  : 0;
}

/* Steps 3 and 4. */
static int
restore(const char *dir, const char *folder, const struct skein_names *names, uint64_t incarnation,
        char out_why[512])
{
    char name[NAME_BYTES];
    /* An interrupted run may not have synced its last rename. */
    int rc = skein_file_sync_directory(folder);
    if (rc == 0)
        rc = skein_file_sync_directory(dir);
    for (size_t i = 0; rc == 0 && i < names->count; i++) {
        const char *aside = names->names[i];
        if (!aside_has_suffix(aside))
            continue;
        snprintf(name, sizeof name, "%.*s", (int)(strlen(aside) - strlen(ASIDE_SUFFIX)), aside);
        if (aside_is_state(&any_machine, name))
            rc = move(dir, aside, dir, name);
    }
    if (rc == 0 && has_name(names, "identity" ASIDE_SUFFIX))
        rc = move(dir, "identity" ASIDE_SUFFIX, dir, "identity");
    do
        snprintf(name, sizeof name, "successor-%012" PRIx64, incarnation++);
    while (has_name(names, name));
    if (rc == 0)
        rc = move(dir, PUT_BACK_NAME, dir, name);
    return rc < 0 ? disk_explain(rc, "cannot put the files back in", dir, out_why) : 1;
}

int
put_back_replica(const char *dir, bool force, char out_why[512])
{
    struct skein_names names = {0};
    struct identity successor = {0};
    char folder[PATH_BYTES];
    snprintf(folder, sizeof folder, "%.4000s/" PUT_BACK_NAME, dir);
    int rc = skein_file_list(dir, &names);
    if (rc < 0)
        return disk_explain(rc, "cannot list", dir, out_why);
    if (has_name(&names, PUT_BACK_NAME) || has_name(&names, "identity" ASIDE_SUFFIX)) {
        rc = identity_read(folder, &successor, out_why);
        if (rc == -ENOENT)
            rc = vacate(dir, folder, &names, force, &successor, out_why);
        if (rc == 0)
            rc = restore(dir, folder, &names, successor.incarnation, out_why);
    }
    skein_names_deinit(&names);
    return rc;
}
