/* SPDX-License-Identifier: Apache-2.0 */
/* Fuzz target: a partition map. Whatever decodes can be planned on and encoded. */
#include "cluster/partition/planner/plan.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count);

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    struct partition_map *map = partition_map_decode(bytes_borrow(data, count));
    struct wire_writer out = {0};
    if (!map)
        return 0;
    (void)partition_plan(map, NULL, NULL);
    partition_map_encode(&out, map);
    partition_map_unref(map);
    partition_map_unref(partition_map_decode(bytes_borrow(out.data, out.count)));
    wire_writer_deinit(&out);
    return 0;
}
