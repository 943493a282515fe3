/* SPDX-License-Identifier: Apache-2.0 */
/* What the reports of release 0.2.0 lack. */
#include "cluster/admin/internal.h"
#include "cluster/compat/peers.h"

const char *
compat_report_version(const json_t *report)
{
    const char *version = admin_text(report, "version");
    if (!version[0] && json_object_get(report, "phase"))
        return "0.2.0"; /* the only release that reports without its version */
    return version;
}

void
compat_complete_slow_command(json_t *entry)
{
    json_object_update_missing_new(entry, json_pack("{s:i,s:i}", "partitions", 0, "conflicts", 0));
}
