/* SPDX-License-Identifier: Apache-2.0 */
/* A build without the `json` feature has no management API. */
#include <errno.h>
#include <stdio.h>

#include "cluster/admin/admin.h"
#include "cluster/admin/resources.h"
#include "cluster/admin/insight.h"
#include "cluster/admin/transport/library.h"

int
admin_open(struct skein_admin **out_admin, struct root_access *root,
           const struct skein_admin_options *options, char out_why[512])
{
    snprintf(out_why, 512, "this build has no management API; configure it with -Djson=enabled");
    return -EOPNOTSUPP;
}

int
skein_admin_open(struct skein_admin **out_admin, struct skein_replica *replica,
                 const struct skein_admin_options *options, char out_why[SKEIN_WHY_BYTES_MAX])
{
    return admin_open(out_admin, NULL, options, out_why);
}

void
admin_set_partitioned_backup(struct skein_admin *admin, backup_make_fn *save, void *arg)
{
}

void
admin_use_outbox(struct skein_admin *admin, admin_outbox_fn *measure, void *arg)
{
}

void
skein_admin_close(struct skein_admin *admin)
{
}

const char *
skein_admin_url(const struct skein_admin *admin)
{
    return "";
}

int
skein_admin_publish(struct skein_admin *admin, const char *type, const char *message,
                    const char *data, uint64_t deadline_ns)
{
    return -EOPNOTSUPP;
}

int
admin_library_call(struct skein_admin *admin, const char *name, const char *operation,
                   const char *args, char **out_result, char out_why[512])
{
    return -EOPNOTSUPP;
}

int
admin_library_events(struct skein_admin *admin, const char *types,
                     char cursor[SKEIN_NODE_CURSOR_BYTES], skein_node_event_fn *on_event, void *arg,
                     uint64_t deadline_ns)
{
    return -EOPNOTSUPP;
}

bool
admin_is_reported_closed(const struct skein_admin *admin)
{
    return false;
}

enum skein_role
admin_anonymous_role(struct skein_admin *admin)
{
    return SKEIN_ROLE_NONE;
}

void
admin_audit_command(struct skein_admin *admin, const char *actor, const char *path,
                    const char *operation, struct bytes arguments, bool done)
{
}

void
admin_on_failure(struct skein_admin *admin, admin_failure_fn *count)
{
}

void
admin_use_store(struct skein_admin *admin, const struct admin_store *store)
{
}

void
admin_use_files(struct skein_admin *admin, const char *text)
{
}

void
admin_use_service(struct skein_admin *admin, struct admin_service service)
{
}

void
admin_use_readiness(struct skein_admin *admin, const struct http_readiness *readiness)
{
}

bool
admin_is_healthy(struct skein_admin *admin, enum skein_health_probe probe, char out_failed[64])
{
    return true;
}

void
admin_use_standbys(struct skein_admin *admin, admin_standbys_fn *list, void *arg)
{
}

void
admin_use_discovery(struct skein_admin *admin, admin_discovery_fn *find, void *arg)
{
}

void
admin_refresh_health(struct skein_admin *admin)
{
}

int
admin_start_verifier(struct skein_admin *admin, const struct admin_verification *verification)
{
    return 0;
}

void
admin_use_resources(const struct admin_resources *fixed)
{
}
