/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_STATE_RECORDER_H
#define REPLICA_STATE_RECORDER_H

#include "base/bytes.h"
#include "skein/fiber.h"

struct recorded_entry {
    uint64_t index;
    struct bytes data;
};

/* What a replica adds to its node's history (history/recorder.h). */
struct recorder {
    struct recorded_entry *queue;
    size_t count, capacity;
    uint64_t queued_bytes;
    uint64_t state_bytes;             /* its part of the folder's sum */
    uint64_t taken_count, done_count; /* queues that the fiber has begun and finished to write */
    uint64_t changed_index, change_count; /* the last entry that changed data, and the count then */
    bool is_running, is_urgent, wants_sync, wants_new_file;
    struct skein_waitq wake, progress;

    /* Only the fiber changes the rest. */
    bool has_looked;     /* for the files of an earlier process */
    uint64_t next_index; /* that continues the present run; 0: there is none */
    uint64_t run;        /* the index before its first entry */
    char *path;          /* of the file that is being appended to; may be NULL */
    uint64_t file_bytes, synced_bytes, file_begun_ns;
    uint64_t cached_bytes;       /* of the unsynced ones, those in the page cache */
    uint32_t uncompressed_count; /* blocks until compression is tried again */
    int failure;                 /* of the last write */
};

#endif
