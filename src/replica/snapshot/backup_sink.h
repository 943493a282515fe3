/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_SNAPSHOT_BACKUP_SINK_H
#define REPLICA_SNAPSHOT_BACKUP_SINK_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/assert.h"

/* Where the bytes of a backup go while it is made (docs/design/recovery.md). */

struct backup_sink {
    /* Takes the next bytes, and may suspend. A @count of 0 says that the work advances. An error,
     * such as a reader that has left, cancels the backup. */
    int (*write)(struct backup_sink *sink, const void *data, size_t count);
    /* If this is set, a stale backup leaves out the partitions of which no replica answers, and
     * names each in a call, which returns as `write` does. */
    int (*leave_out)(struct backup_sink *sink, const char *partition);
    bool is_stale;           /* take what is applied here, which needs no leader */
    bool needs_length;       /* expected_bytes must be exact, which takes a checkpoint file */
    bool is_local;           /* the node's rate limit for sending does not apply */
    uint64_t expected_bytes; /* set by the maker before the first byte; 0: unknown */
};

/* Makes a whole backup. **Returns** 0, or an error with @out_why. After -SKEIN_EAGAIN another
 * attempt may succeed. */
typedef int backup_make_fn(void *arg, struct backup_sink *sink, char out_why[512]);
#define BACKUP_ATTEMPT_COUNT 4

/* ---- files (backup_save.c); both suspend, repeat @make if that may help, and return as it does
 * ---- */

/* backup_fill_file - create @path, fill it and sync it. @name stands for it in messages. */
int backup_fill_file(const char *path, const char *name, backup_make_fn *make, void *arg,
                     char out_why[512]) SKEIN_MUST_CHECK;
/* backup_save - a backup at @path, complete or not at all. */
int backup_save(const char *path, backup_make_fn *make, void *arg,
                char out_why[512]) SKEIN_MUST_CHECK;

/* ---- the framing of a backup of unknown length (backup_pieces.c) ---- */

#define BACKUP_ANNOUNCEMENT "PIECES"
/* The first word of the error for -SKEIN_EAGAIN. */
#define BACKUP_AGAIN "TRYAGAIN"
/* The first word of a status between the pieces, which names a partition that is left out. */
#define BACKUP_MISSING "MISSING"

struct backup_pieces {
    struct backup_sink sink; /* whose `write` is backup_pieces_write */
    int (*put)(void *arg, const void *data, size_t count);
    void *arg;
    bool is_announced;
    int failure; /* of `put` */
};
int backup_pieces_write(struct backup_sink *sink, const void *data, size_t count);
int backup_pieces_leave_out(struct backup_sink *sink, const char *partition);
/* backup_pieces_end - send the maker's result. **Returns** 0, or the first error of `put`. */
int backup_pieces_end(struct backup_pieces *pieces, int result, const char *why) SKEIN_MUST_CHECK;

#endif
