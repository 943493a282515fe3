/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DISK_WAL_INSPECT_H
#define DISK_WAL_INSPECT_H

#include "disk/wal/wal_salvage.h"

/* Read-only inspection of a log. It reports what wal_open would find. It takes no lock, so it may
 * miss what a running node writes meanwhile. */

struct wal_inspect_segment {
    uint32_t number;
    uint64_t file_bytes;
    uint32_t version; /* 0: its header cannot be read */
    uint64_t generation;
    uint64_t good_blocks, bad_blocks;
    uint32_t group;                 /* the group that wrote the last intact block */
    uint64_t last_index, last_term; /* that group's last entry; 0: none */
};

enum wal_inspect_verdict {
    WAL_INSPECT_INTACT,
    WAL_INSPECT_TORN,       /* the next start drops a torn, unacknowledged final write */
    WAL_INSPECT_REPAIRABLE, /* corrupt, but peers can repair it (wal_salvage.h) */
    WAL_INSPECT_DAMAGED     /* corrupt, and wal_open refuses it */
};

struct wal_inspect {
    struct wal_identity identity;
    struct wal_inspect_segment *segments;
    size_t segment_count;
    enum wal_inspect_verdict verdict;
    char why[512];              /* if corrupt: the file, the offset and the fault */
    struct wal_summary summary; /* if REPAIRABLE, the state that the log had acknowledged */
    struct wal_recovery log;    /* what can be read, up to the damage */
};

/*
 * wal_inspect - read the log in @dir, or its part of a shared log (wal_shared.h), as group 0.
 * **Ownership**: wal_inspect_deinit.
 * **Returns** 0, whatever the verdict; -SKEIN_ENOTFOUND: no segment there; -SKEIN_EFORMAT: of
 * another version; -errno; @out_why says which file. **Runs on** a fiber, suspends.
 */
int wal_inspect(const char *dir, struct wal_inspect *out_inspect,
                char out_why[512]) SKEIN_MUST_CHECK;
void wal_inspect_deinit(struct wal_inspect *inspect);

/* The shared logs that have been read. Zero it to begin. */
struct wal_inspect_cache {
    struct wal_inspect_cached *logs;
    size_t count, capacity;
};

/* wal_inspect_with - like wal_inspect, but @cache ensures that each shared log is read only once.
 * The entries of @dir are moved out of @cache into the result, so call this only once for each
 * @dir. */
int wal_inspect_with(struct wal_inspect_cache *cache, const char *dir,
                     struct wal_inspect *out_inspect, char out_why[512]) SKEIN_MUST_CHECK;
void wal_inspect_cache_deinit(struct wal_inspect_cache *cache);

#endif
