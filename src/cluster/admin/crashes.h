/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ADMIN_CRASHES_H
#define ADMIN_CRASHES_H

#include "cluster/admin/internal.h"

/* Crashes and fatal entries, as reports, problems and events (docs/store/crashes.md). */

/* admin_report_crashes - add this node's last crash and its halted replicas. Suspends. */
void admin_report_crashes(struct skein_admin *admin, struct node_report *report);

/* What has become an event already. */
struct crash_news {
    bool has_told_crash;
    json_t *halted; /* as in the last report, or NULL. **Ownership**: json_decref */
};
/* admin_announce_crashes - make events of what is new in this node's report. */
void admin_announce_crashes(struct skein_admin *admin, struct crash_news *news);

void health_judge_crashes(struct health *health, const struct health_node *node);

#endif
