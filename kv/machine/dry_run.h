/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_DRY_RUN_H
#define KV_DRY_RUN_H

#include "kv/machine/machine_internal.h"
#include "replica/upcoming.h"

/*
 * On a cold table, commands are first run on a scratch copy, only to bring the pages that they read
 * into memory (table/cold.h). That covers any command, script and upkeep without knowing its rows.
 * Such a dry run (kv_dry_run) changes nothing, reports nothing, and ignores its failures.
 */

/* kv_warm_named_keys - fetch the rows of all keys that these batches name, together. Without this,
 * a dry run or a view would discover a command's keys one at a time, and would needlessly read
 * ahead around each. The table must be cold. Suspends. */
void kv_warm_named_keys(struct machine *machine, const struct bytes *batches, size_t count);
/* kv_dry_run - make a dry run of the batches that the driver is about to run. Suspends. */
void kv_dry_run(struct machine *machine, const struct upcoming *upcoming);
/* kv_dry_run_aside - fetch together the rows that the commands of @batch read first. Call it
 * before kv_machine_query_snapshot. Suspends. */
void kv_dry_run_aside(struct machine *machine, struct bytes batch, uint64_t now_ms);

/* kv_ask_or_assume - the answer to @question, or true if that needs the disk. It does not
 * suspend. The table must be cold. */
bool kv_ask_or_assume(struct machine *machine, bool (*question)(struct machine *, struct bytes),
                      struct bytes batch);

#endif
