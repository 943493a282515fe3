/* SPDX-License-Identifier: Apache-2.0 */
/* Finds corruption while the node runs. The state is still in memory, so a new checkpoint replaces
 * the corrupt data. */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "base/mem.h"
#include "base/sometimes.h"
#include "replica/recovery/recovery.h"
#include "replica/snapshot/log_hold.h"
#include "replica/state/log.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/fiber.h"
#include "skein/file.h"

#define PIECE_BYTES ((size_t)64 << 10)

void
scrub_on_rot(void *owner, uint32_t group)
{
    struct replica *replica = host_group(owner, group);
    if (!replica)
        return;
    log_hold_give_up(replica, replica->applied_index);
    replica->checkpoint.wanted = true;
    checkpoint_signal(replica);
}

/*
 * Pauses between two reads, but stops if the checkpoint is replaced. A pause can last for hours,
 * and an open file keeps its disk space after it is deleted.
 * **Returns** -SKEIN_ESTALE as soon as the checkpoint at @index has been replaced.
 */
static int
pause_reading(struct replica *replica, uint64_t index, uint64_t pause_ns)
{
    uint64_t until_ns = skein_deadline_in(pause_ns);
    int rc = 0;
    while (rc == 0 && replica->checkpoint.file_index == index && !replica->host->ending)
        rc = skein_wait(&replica->checkpoint.ended, until_ns);
    if (replica->checkpoint.file_index != index)
        return -SKEIN_ESTALE;
    return rc == -SKEIN_ETIMEDOUT ? 0 : rc;
}

/* Verifies the newest checkpoint. It pauses between reads, so that the whole file takes this Raft
 * group's share of the scrub period. */
static int
file_check(struct replica *replica, uint64_t index, uint64_t *out_bytes)
{
    char path[4096], why[512] = "";
    struct checkpoint_reader *reader;
    struct checkpoint_info info;
    struct skein_stat stat;
    checkpoint_path(replica->dir, index, path, sizeof path);
    int rc = skein_file_stat(path, &stat);
    if (rc < 0)
        return rc;
    rc = checkpoint_open(&reader, path, NULL, &info, why);
    if (rc < 0)
        return rc;
    uint64_t pieces = stat.size_bytes / PIECE_BYTES + 2;
    uint64_t share_ns = replica->host->options.scrub_period_ns / replica->host->group_count;
    uint64_t pause_ns = share_ns / pieces;
    uint8_t *piece = mem_alloc(PIECE_BYTES);
    size_t count;
    for (rc = 0; rc == 0 && !replica->host->ending; *out_bytes += count) {
        count = 0;
        rc = checkpoint_read_some(reader, piece, PIECE_BYTES, &count);
        if (rc == 0)
            rc = pause_reading(replica, index, pause_ns);
    }
    mem_free(piece);
    checkpoint_close(reader);
    return rc == -SKEIN_EEOF ? 0 : rc;
}

static void
scrub_group(struct replica *replica)
{
    struct host *host = replica->host;
    uint64_t index = replica->checkpoint.file_index, bytes = 0;
    int rc = index > 0 && !replica->checkpoint.busy ? file_check(replica, index, &bytes) : 0;
    replica->counters.scrubbed_bytes += bytes;
    /* Ignore the error if another checkpoint has replaced this file meanwhile. */
    bool lost = rc == -SKEIN_ECORRUPT || rc == -EIO || rc == -ENOENT;
    if (!lost || replica->checkpoint.file_index != index || replica->checkpoint.busy)
        return;
    sometimes("checkpoint.scrub_found_corruption");
    replica->counters.scrub_findings++;
    replica_log(replica, OBS_ERROR, "the checkpoint is damaged; writing a new one",
                "index=%" PRIu64 " cause=%s", index, skein_error_name(rc));
    scrub_on_rot(host, replica->group);
}

void
scrub_run(void *arg)
{
    struct host *host = arg;
    while (!host->ending && !skein_cancelled()) {
        for (uint32_t i = 0; i < host->group_count && !host->ending; i++)
            scrub_group(host->groups[i]);
        (void)!skein_sleep(skein_deadline_in(host->options.scrub_period_ns / 2 + 1));
    }
}
