/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_MACHINE_SCRATCH_H
#define KV_MACHINE_SCRATCH_H

#include "kv/command/route.h"
#include "skein/error.h"

/* Machines on disk, for a tool whose data may not fit in its memory. All functions suspend. */
struct kv_scratch {
    void *machines[KV_GROUPS_MAX]; /* of kv_machine_disk_ops */
    uint32_t count;
    bool is_filled; /* by an earlier pass over the same file */
};

/* kv_scratch_open_machine - as replica_machine_ops.open. The table is in KV_TABLE_DIR of @dir. */
int kv_scratch_open_machine(void **out_machine, const char *dir, void *unused) SKEIN_MUST_CHECK;

/* kv_scratch_open - create @dir, with a numbered folder for each of @count machines. The caller
 * removes it, and may do so while they are open. Close @scratch in either case. */
int kv_scratch_open(struct kv_scratch *scratch, const char *dir, uint32_t count,
                    char out_why[512]) SKEIN_MUST_CHECK;
void kv_scratch_close(struct kv_scratch *scratch);

#endif
