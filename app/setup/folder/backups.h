/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_FOLDER_BACKUPS_H
#define APP_FOLDER_BACKUPS_H

#include "app/setup/folder/folder.h"
#include "cluster/shipping/layout.h"

/* The settings of the backups. The job has them in its environment, and the folder in
 * FOLDER_BACKUP_ENV, and both read them here. Errors are reported as in folder.h. */

#define BACKUPS_KEY "backup.key"
#define BACKUPS_RCLONE_CONFIG "rclone.conf"
#define BACKUPS_CREDENTIALS "/run/credentials/skein-snapshot.service"
#define BACKUPS_REVISION "BACKUP_REVISION"
#define BACKUPS_LABEL_BYTES 200u
#define BACKUPS_LOSS_SECONDS 60u

struct backups {
    uint32_t keep_days, keep_count, age_hours_max, loss_s;
    char label[BACKUPS_LABEL_BYTES]; /* BACKUP_TO without secrets */
    char key[SHIP_KEY_BYTES];        /* a short name for the recipients */
    char revision[64];               /* may be empty */
};

/* backups_read - from the variables @env, or with NULL from the environment. **Returns** false,
 * with
 * @out_why, if a number is wrong. */
bool backups_read(const struct lines *env, struct backups *out_backups,
                  struct folder_text *out_why);
/* backups_recipients - the distinct keys of BACKUP_RECIPIENTS, sorted. **Ownership**: lines_deinit.
 */
struct lines backups_recipients(const char *list);
/* backups_check_destination - **Returns** what is wrong with this BACKUP_TO, or NULL. */
const char *backups_check_destination(const char *to);
/* backups_find_ignored - add a message for each line of the file that systemd or the job would
 * ignore, and with a @path of NULL for each misspelt variable of the environment. */
void backups_find_ignored(const char *path, struct lines *messages);

/* backups_arguments - a new object with the arguments of record-backup-files. */
json_t *backups_arguments(const struct backups *backups);
/* backups_compare - add a line for each difference from the cluster's record, if it has one. */
void backups_compare(const json_t *recorded, const struct backups *backups,
                     struct lines *differences);

/* backups_of_folder - **Returns** false, and prints nothing, if the folder has no such file. */
bool backups_of_folder(const struct folder *folder, struct backups *out_backups);
/* backups_own_recipient - the public key of BACKUPS_KEY, or "". */
struct folder_list backups_own_recipient(const struct folder *folder);
/* backups_check - like check_files. A folder without backups passes. */
bool backups_check(const struct folder *folder);
/* backups_record - tell the cluster of the folder's settings, inside nodes_run. */
void backups_record(const struct folder *folder);

#endif
