/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ADMIN_ADMIN_H
#define ADMIN_ADMIN_H

#include "replica/snapshot/backup_sink.h"
#include "cluster/admin/root.h"

/* skein/admin.h for the layers above, which have a replica without a public handle. */

/* admin_open - as skein_admin_open, on a member or a data node. @root outlives @admin, and so do
 * its partitions, which have hash slots. */
int admin_open(struct skein_admin **out_admin, struct root_access *root,
               const struct skein_admin_options *options, char out_why[512]) SKEIN_MUST_CHECK;

/* admin_set_partitioned_backup - without it, a partitioned cluster refuses to create backups. */
void admin_set_partitioned_backup(struct skein_admin *admin, backup_make_fn *save, void *arg);

struct admin_verification {
    uint64_t interval_ns;      /* between two passes over the cluster; 0: only on request */
    uint64_t bytes_per_second; /* at which each replica reads its state; 0: no limit */
};
/* admin_start_verifier - compare the cluster's replicas whenever this node leads, if the service
 * has digests. @verification outlives @admin, and may change. **Returns** as skein_spawn. */
int admin_start_verifier(struct skein_admin *admin,
                         const struct admin_verification *verification) SKEIN_MUST_CHECK;

/* admin_refresh_health - before a scrape, bring the metrics of the cluster's health up to date.
 * Only the first scrape in some minutes suspends, for 250 ms at most. */
void admin_refresh_health(struct skein_admin *admin);

/* admin_anonymous_role - like access_anonymous_role, but also on a node without a registry. */
enum skein_role admin_anonymous_role(struct skein_admin *admin);
/* admin_is_reported_closed - whether this node does not know the rules yet, but another node has
 * reported that they admit nobody without credentials. */
bool admin_is_reported_closed(const struct skein_admin *admin);

/* admin_audit_command - record a change that arrived by another protocol. Does not suspend.
 * @arguments: any bytes. @done: false if the change was refused, which is only logged. */
void admin_audit_command(struct skein_admin *admin, const char *actor, const char *path,
                         const char *operation, struct bytes arguments, bool done);

/* admin_on_failure - call @count, with the `arg` of the options, for each failure, so that a
 * service can count those of all its ports together. It must not suspend. */
enum admin_failure { ADMIN_LOGIN_FAILED, ADMIN_RELOAD_FAILED };
typedef void admin_failure_fn(void *arg, enum admin_failure failure);
void admin_on_failure(struct skein_admin *admin, admin_failure_fn *count);

#endif
