/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_SNAPSHOT_PIPE_H
#define APP_SNAPSHOT_PIPE_H

#include <stdbool.h>
#include <stdint.h>

/*
 * Backups through pipes. A backup is read several times and out of order, and a save may have to
 * begin again, so the bytes pass through a temporary file. That file has no name, and so cannot
 * outlive the process. These functions block, run outside the shard, and print why they fail.
 */

struct snapshot_pipe {
    int file;      /* the temporary file */
    int output;    /* the original standard output */
    char path[32]; /* opens the temporary file; empty if there is none */
};

/* snapshot_pipe_dir - the folder of the temporary file. */
const char *snapshot_pipe_dir(void);

/* snapshot_pipe_read - if @path is "-" or a pipe, read all of it.
 * **Returns** a path with the same bytes that can be read at any offset, or NULL. */
const char *snapshot_pipe_read(const char *path);

/* snapshot_pipe_discard - free the room of the first @bytes of that copy, if there is one. */
void snapshot_pipe_discard(uint64_t bytes);
/* snapshot_pipe_shares_disk - whether there is such a copy on the file system of @dir. */
bool snapshot_pipe_shares_disk(const char *dir);

/* snapshot_pipe_open - reserve standard output for the backup. From now on, what is printed there
 * goes to standard error. */
bool snapshot_pipe_open(struct snapshot_pipe *out_pipe);
/* snapshot_pipe_send - copy the temporary file to the original standard output. */
bool snapshot_pipe_send(const struct snapshot_pipe *pipe);

#endif
