/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_SNAPSHOT_STAGING_H
#define APP_SNAPSHOT_STAGING_H

#include "app/backup/snapshot/pipeline.h"
#include "app/backup/snapshot/rdb.h"

/* Writes that must be atomic, although the store has no single command for them. */

#define STAGING_NAME_BYTES 64

/* staging_name - the name under which the key @name is built. The result points into @out. */
struct kv_arg staging_name(struct kv_arg name, char out[STAGING_NAME_BYTES]);

/* The replies to a guarded command. */
enum guarded_reply { GUARDED_ABSENT = -2, GUARDED_DIFFERS = 0, GUARDED_DONE = 1 };

/* staging_has_expired - whether @probe has an expiry time that has passed. */
bool staging_has_expired(const struct kv_probe *probe);

/* staging_add_guarded - add a script that runs @argv only if the key @name exists and matches
 * @probe. The expiry must match, and so must the value unless the probe's type is KV_NONE. With an
 * @argc of 0 the script only compares. @other is a second key of the command, or NULL. */
void staging_add_guarded(struct pipeline *pipeline, struct kv_arg name, const struct kv_arg *other,
                         const struct kv_probe *probe, const struct kv_arg *argv, uint32_t argc);

struct staged_key {
    struct keyspace *keys;
    struct kv_arg key;  /* the key's name in `keys` */
    struct kv_arg name; /* the key's name in the cluster */
    bool replaces;      /* if false, an existing key is kept */
    /* With `replaces`, only a value that matches this is replaced; may be NULL. */
    const struct kv_probe *probe;
};

/* staging_write - write a large key, whole or not at all. Suspends, and leaves a failure in
 * @pipeline. **Returns** GUARDED_DONE, unless the key was left as the cluster had it, present or
 * absent. */
enum guarded_reply staging_write(struct pipeline *pipeline, const struct snapshot_load *load,
                                 const struct staged_key *key);

#endif
