# SPDX-License-Identifier: Apache-2.0
# Reads numa_maps as seen by shard 0 and then by shard 1, and fails unless each shard has at least 99 %
# of its pages, and at least 25 MiB, on its own NUMA node.
#
# The kernel does not record who owns a page, so ownership follows from the mapping:
# - A mapping with the same policy in both views is bound to a node, and so to that node's shard.
# - Shard 0 is the main thread, which has the heap and the main stack.
# - Any other private mapping, such as an arena of malloc, counts for the node that has most of it.
FNR == NR { policy[$1] = $2; next }
/anon=/ && !/file=/ {
    pages[0] = pages[1] = 0
    for (i = 3; i <= NF; i++)
        if ($i ~ /^N[01]=/)
            pages[substr($i, 2, 1)] = substr($i, 4) + 0
    if (policy[$1] == $2 && $2 ~ /^prefer:/)
        shard = substr($2, 8) + 0
    else
        shard = $3 == "heap" || $3 == "stack" ? 0 : pages[1] > pages[0]
    own[shard] += pages[shard]
    all[shard] += pages[0] + pages[1]
}
END {
    for (shard = 0; shard < 2; shard++) {
        share = all[shard] ? 100 * own[shard] / all[shard] : 0
        printf "shard %d has %.2f %% of %d MiB on its NUMA node%s", shard, share, all[shard] / 256, shard ? "\n" : "; "
        failed += share < 99 || own[shard] < 25 * 256
    }
    exit failed
}
