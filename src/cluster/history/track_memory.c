/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Bounds the memory of a replay. It runs in memory for as long as all partitions together fit into
 * replay_job.memory_bytes. Otherwise it begins again with tables on disk, and then the same limit
 * holds for their unwritten changes.
 */
#include <stdio.h>

#include "cluster/history/track.h"
#include "disk/explain.h"

int
track_expect_memory(struct replaying *replaying, uint64_t bytes)
{
    const struct replay_job *job = replaying->job;
    if (!job->machine->use_disk || replaying->memory_bytes + bytes <= job->memory_bytes)
        return 0;
    snprintf(replaying->why, 512, "the state does not fit in memory");
    return -SKEIN_ENOMEM;
}

static void
count_memory(struct replaying *replaying, struct track *track, uint64_t bytes)
{
    replaying->memory_bytes += bytes - track->memory_bytes;
    track->memory_bytes = bytes;
}

int
track_bound_memory(struct replaying *replaying, struct track *track)
{
    const struct replay_job *job = replaying->job;
    count_memory(replaying, track, offline_memory_bytes(track->replica));
    if (!job->machine->ops->persist)
        return track_expect_memory(replaying, 0);
    int rc = 0;
    while (rc == 0 && replaying->memory_bytes > job->memory_bytes) {
        struct track *largest = track;
        for (size_t i = 0; i < replaying->track_count; i++)
            if (replaying->tracks[i]->memory_bytes > largest->memory_bytes)
                largest = replaying->tracks[i];
        skein_assert(largest->memory_bytes > 0);
        rc = offline_flush(largest->replica);
        count_memory(replaying, largest, 0);
    }
    if (rc == 0 && offline_wants_flush(track->replica))
        rc = offline_flush(track->replica);
    return rc < 0 ? disk_explain(rc, "cannot write a table in", job->dir, replaying->why) : 0;
}
