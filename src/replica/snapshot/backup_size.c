/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/snapshot/backup_size.h"

#include <string.h>

#include "base/amount.h"
#include "base/mem.h"
#include "replica/snapshot/backup.h"
#include "skein/error.h"
#include "skein/file.h"
#include "table/disk_size.h"

#define WINDOW_BYTES (8 * TABLE_DISK_SIZE_LOOKAHEAD_BYTES)
/* Extra space for the pages that the load's own transactions free, and for LMDB's free list. */
#define SLACK_BYTES (UINT64_C(256) << 10)

struct measuring {
    struct table_disk_size size;
    const struct backup_progress *progress;
    uint64_t done_bytes, all_bytes;
    struct checkpoint_set set;
    struct checkpoint_info info;
    uint8_t window[WINDOW_BYTES];
};

static int
add_part(struct measuring *job, struct checkpoint_reader *reader)
{
    /* The position in the window. It lies beyond the window while a long value is skipped. */
    uint64_t at = 0;
    size_t have = 0, count;
    int rc = 0;
    checkpoint_read_ahead(reader);
    while (rc == 0) {
        while (have < WINDOW_BYTES && (rc = checkpoint_read_some(reader, job->window + have,
                                                                 WINDOW_BYTES - have, &count)) == 0)
            have += count;
        size_t end = rc == 0 ? have - TABLE_DISK_SIZE_LOOKAHEAD_BYTES : have;
        while (at < end)
            at += table_disk_size_add_state(&job->size, job->window + at, have - at);
        count = amount_min(at, have);
        memmove(job->window, job->window + count, have - count);
        have -= count;
        at -= count;
        job->done_bytes += count;
        if (job->progress)
            job->progress->report(job->progress->owner, "measured", job->done_bytes,
                                  job->all_bytes);
    }
    job->size.bytes += SLACK_BYTES;
    return rc == -SKEIN_EEOF ? 0 : rc;
}

uint64_t
backup_table_bytes(const char *path, const struct backup_progress *progress)
{
    struct measuring *job = mem_zalloc(sizeof *job);
    struct skein_stat stat = {0};
    char why[512];
    int rc = skein_file_stat(path, &stat);
    job->progress = progress;
    job->all_bytes = stat.size_bytes;
    if (rc == 0)
        rc = checkpoint_set_open(path, &job->set, why);
    for (uint32_t i = 0; rc == 0 && i < job->set.count; i++) {
        struct checkpoint_reader *reader;
        rc = checkpoint_open_part(&reader, path, job->set.parts[i], NULL, &job->info, why);
        if (rc < 0)
            break;
        rc = add_part(job, reader);
        checkpoint_close(reader);
    }
    uint64_t bytes = rc == 0 ? job->size.bytes : 0;
    mem_free(job);
    return bytes;
}
