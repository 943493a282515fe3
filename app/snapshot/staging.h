/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_SNAPSHOT_STAGING_H
#define APP_SNAPSHOT_STAGING_H

#include "app/snapshot/pipeline.h"
#include "app/snapshot/rdb.h"

/* Writes that must be atomic, although no single command of the store does them. */

#define STAGING_NAME_BYTES 64

/* staging_name - the name under which the key @name is built. The result points into @out. */
struct kv_arg staging_name(struct kv_arg name, char out[STAGING_NAME_BYTES]);

/* The replies to a guarded command. */
enum guarded_reply { GUARDED_ABSENT = -2, GUARDED_DIFFERS = 0, GUARDED_DONE = 1 };

/* staging_has_expired - whether the expiry in @probe explains why its key is absent. */
bool staging_has_expired(const struct kv_probe *probe);

/* staging_add_guarded - add a script that runs @argv only if @name exists, has the expiry of
 * @probe, and unless the probe's type is KV_NONE has its value. With @argc 0 it only compares.
 * @other is a second key of the command, or NULL. */
void staging_add_guarded(struct pipeline *pipeline, struct kv_arg name, const struct kv_arg *other,
                         const struct kv_probe *probe, const struct kv_arg *argv, uint32_t argc);

struct staged_key {
    struct keyspace *keys;
    struct kv_arg key;            /* in `keys` */
    struct kv_arg name;           /* in the cluster */
    bool replaces;                /* otherwise an existing key stays */
    const struct kv_probe *probe; /* with `replaces`: only such a value is replaced; may be NULL */
};

/* staging_write - write a large key, whole or not at all. Suspends, and leaves a failure in
 * @pipeline. **Returns** GUARDED_DONE, unless the key was left as the cluster had it, present or
 * absent. */
enum guarded_reply staging_write(struct pipeline *pipeline, const struct snapshot_load *load,
                                 const struct staged_key *key);

#endif
