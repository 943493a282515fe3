/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_FOLDER_RECORD_H
#define APP_FOLDER_RECORD_H

#include "app/setup/folder/folder.h"
#include "replica/membership/cluster_id.h"

/*
 * The folder's record of the cluster that it serves. It is a file of its own, because earlier
 * releases refuse an unknown line in FOLDER_SETTINGS.
 *
 *   CLUSTER=ID    the newest cluster of the folder that this copy has seen
 *   COPY_OF=ID    the cluster whose backups the folder has been told to copy; optional
 *
 * A folder learns its cluster from the first node that accepts its login. After that, the record
 * moves only to a descendant, or to the cluster that a restore in this folder has made.
 * Errors are reported as in folder.h, and writing needs a fiber.
 */

#define FOLDER_RECORD "cluster"

/* An id is all zero if it is unknown. */
struct folder_record {
    uint8_t cluster[CLUSTER_ID_BYTES], copy_of[CLUSTER_ID_BYTES];
};

/* record_load - a file that cannot be understood is reported, and counts as no record. */
struct folder_record record_load(const struct folder *folder);
bool record_store(const struct folder *folder, const struct folder_record *record);

/* record_is_related - whether @id is the recorded cluster, an ancestor or a descendant. A copy
 * counts only if its node @has_own_files, because a test copy has another folder. */
bool record_is_related(const struct folder_record *record, const uint8_t id[CLUSTER_ID_BYTES],
                       bool has_own_files);
/* record_advance - take @id if there is no record, or if it descends from the recorded cluster.
 * **Returns** whether @record has changed. */
bool record_advance(struct folder_record *record, const uint8_t id[CLUSTER_ID_BYTES]);
/* record_meet - compare with the cluster @id_text of a node that has accepted the folder's login,
 * and update the file. **Returns** false, and prints nothing, if that cluster is unrelated. */
bool record_meet(const struct folder *folder, const char *id_text);
/* record_name_difference - say that @host holds the cluster @id_text. **Returns** false. */
bool record_name_difference(const struct folder *folder, const char *host, const char *id_text);

#endif
