/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ADMIN_PLACES_H
#define ADMIN_PLACES_H

#include "cluster/admin/internal.h"

/*
 * What each place outside the cluster can restore. Only the jobs that store and fetch know that, so
 * they report it, and the registry keeps their reports (docs/design/recovery.md).
 */

/* A loss cannot be repaired, so it is reported only for this long. */
#define PLACES_LOSS_REPORT_MS (INT64_C(24) * 3600 * 1000)

/* admin_places, admin_rehearsals - new arrays of the schemas Place and Rehearsal. */
json_t *admin_places(const struct skein_admin *admin);
json_t *admin_rehearsals(const struct skein_admin *admin);
/* admin_backup_files - a new object of the schema BackupFiles. */
json_t *admin_backup_files(const struct skein_admin *admin, const char *timeline);
/* admin_last_backup - a new object with the fields of KeptHistory that describe the last backup. */
json_t *admin_last_backup(const struct skein_admin *admin);
/* admin_refusals - a new array of the destinations that belong to other clusters, each with its
 * "place" and its "owner". */
json_t *admin_refusals(const struct skein_admin *admin);
/* admin_clear_refusal - forget that @place has refused this cluster. **Returns** false after
 * failing the call. */
bool admin_clear_refusal(struct admin_call *call, const char *place);

admin_handler admin_record_backup_files;
admin_handler admin_list_fingerprints; /* fingerprints.c */

/* health_history.c: the same for the node's own history. */
void admin_report_history(struct skein_admin *admin, struct node_report *report);

#endif
