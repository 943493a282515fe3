/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_SNAPSHOT_MERGE_H
#define APP_SNAPSHOT_MERGE_H

#include "app/backup/snapshot/pipeline.h"
#include "app/backup/snapshot/rdb.h"
#include "kv/backup/commands.h"

/*
 * Loading into a cluster that clients are using. Each key is looked up first, and is written only
 * if that changes something. A dry run is the same without the writes, so its counts are those of
 * the real run.
 *
 * - A key appears whole or not at all. A large one is staged (staging.h).
 * - Unless all keys are replaced, each write is conditional, so a client's write after the look-up
 *   is not overwritten.
 */

struct merge_key;

struct merge {
    struct pipeline pipeline;
    const struct snapshot_load *load;
    enum snapshot_existing existing;
    bool writes, reports;
    struct snapshot_changes changes;

    struct kv_command_sink sink;
    struct kv_arg name; /* the current key's name in the cluster */
    struct wire_writer name_room;
    struct merge_key *keys; /* the keys that wait for their look-up, all in one database */
    size_t key_count, key_capacity;
    struct wire_writer text; /* the arguments of those keys' commands */
    uint32_t *asked;         /* for each command in the pipeline, its key's number */
    size_t asked_capacity;
};

/* merge_init - initialize @merge. If @reports is set, the load's callbacks are told of the keys
 * that are kept. */
void merge_init(struct merge *merge, const struct snapshot_load *load, bool writes, bool reports);
void merge_deinit(struct merge *merge);

/* These functions suspend, and store any failure in merge->pipeline. */
void merge_key(struct merge *merge, struct keyspace *keys, struct kv_arg key, size_t offset);
void merge_library(struct merge *merge, struct kv_arg code);
/* merge_flush - finish the keys that wait. */
void merge_flush(struct merge *merge);

#endif
