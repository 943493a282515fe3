/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ADMIN_SETTINGS_H
#define ADMIN_SETTINGS_H

#include "cluster/admin/root.h"
#include "config/origin.h"

/*
 * Settings for the whole cluster (docs/design/membership.md). Each is a record of the
 * registry, which every node applies to its configuration.
 *
 * A node also keeps them in a file, and applies that before it opens its service. Otherwise it
 * would start with an outdated --maxmemory, for example, and evict keys that the cluster has room
 * for.
 */

#define CLUSTER_SETTING_PREFIX "setting/"
#define CLUSTER_SETTING_VALUE_MAX 256

struct cluster_setting {
    uint64_t change_id; /* random and never 0, so that setting the same value again is a change */
    const char *name, *value;
};

void cluster_setting_encode(struct wire_writer *out, const struct cluster_setting *setting);
/* cluster_settings_export - append all settings of @registry. */
void cluster_settings_export(struct table *registry, struct wire_writer *out);
/*
 * cluster_settings_find - return the setting @name, which points into @exported. If the setting is
 * absent, only the name is filled in.
 */
struct cluster_setting cluster_settings_find(struct bytes exported, const char *name);

/* cluster_settings_load - apply the file, if there is one. Suspends. */
void cluster_settings_load(struct skein_config *config, const char *data_dir);
/* cluster_settings_apply - apply those of @registry, which must be current, or NULL. */
void cluster_settings_apply(struct skein_config *config, struct table *registry);

struct cluster_settings {
    struct root_access *root;
    struct skein_config *config;
    const char *data_dir;
    char refusal[512]; /* why this node cannot apply some setting; usually empty */
};
/*
 * cluster_settings_main - the fiber that applies changes of the registry. @settings is a struct
 * cluster_settings.
 */
void cluster_settings_main(void *settings);

#endif
