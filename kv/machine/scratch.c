/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/machine/scratch.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/amount.h"
#include "core/process/headroom.h"
#include "disk/explain.h"
#include "kv/machine/keyspace/keyspace.h"
#include "kv/machine/machine.h"
#include "skein/file.h"
#include "table/lmdb/lmdb_table.h"

#define BUFFER_BYTES_MAX (UINT64_C(512) << 20)

static int
open_one_of(uint32_t count, void **out_machine, const char *dir, char out_why[512])
{
    uint64_t bytes = amount_min(headroom_tool_bytes(), BUFFER_BYTES_MAX) / count;
    struct kv_machine_config config = {KV_STORE_LMDB, dir, bytes, .out_why = out_why};
    return kv_machine_disk_ops.open(out_machine, dir, &config);
}

int
kv_scratch_open_machine(void **out_machine, const char *dir, void *unused)
{
    char why[512];
    int rc = open_one_of(1, out_machine, dir, why);
    /* Save memory, because a replay holds the tables of all partitions, more than any one node
     * has. */
    if (rc == 0)
        table_lmdb_save_memory(kv_machine_keys(*out_machine)->table);
    return rc;
}

int
kv_scratch_open(struct kv_scratch *scratch, const char *dir, uint32_t count, char out_why[512])
{
    skein_assert(count <= KV_GROUPS_MAX);
    *scratch = (struct kv_scratch){0};
    int rc = skein_file_mkdir(dir, 0700);
    for (; rc == 0 && scratch->count < count; scratch->count++) {
        void **machine = &scratch->machines[scratch->count];
        char own[4096];
        snprintf(own, sizeof own, "%.4000s/%" PRIu32, dir, scratch->count);
        if ((rc = skein_file_mkdir(own, 0700)) < 0)
            break;
        if ((rc = open_one_of(count, machine, own, out_why)) < 0)
            return rc;
        /* Clear the new table, although it is empty. A table that is filled after a clear can write
         * its data to disk in parts, whenever it is asked to release memory. */
        struct table *table = kv_machine_keys(*machine)->table;
        table->ops->clear(table);
    }
    return rc < 0 ? disk_explain(rc, "cannot create", dir, out_why) : 0;
}

void
kv_scratch_close(struct kv_scratch *scratch)
{
    for (; scratch->count > 0; scratch->count--)
        kv_machine_disk_ops.close(scratch->machines[scratch->count - 1]);
}
