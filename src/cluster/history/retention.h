/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HISTORY_RETENTION_H
#define HISTORY_RETENTION_H

#include "cluster/history/catalog.h"
#include "replica/history/folder.h"

/*
 * Decides which of a node's history files to delete, and which chains need a new base. The
 * functions do no I/O.
 */

struct retention {
    uint64_t now_ms, window_ms;
    uint64_t limit_bytes;  /* the limit for all files except the lent bases */
    uint64_t room_bytes;   /* the limit for all files */
    uint64_t state_bytes;  /* about what one new base of each chain would take */
    uint64_t shipped_ms;   /* how far the history is known to be shipped; 0 without a shipper */
    bool is_held;          /* a hold is in force, so only room_bytes applies */
    uint64_t last_held_ms; /* when a hold was last in force; may be 0 */
    bool is_in_grace;      /* nothing expires by its age */
    bool has_failed_bases; /* some base could not be stored in the last round */
    bool keeps_lent;
    uint64_t lent_since_ms; /* with keeps_lent, the entries after this time do not expire */
    /* Whether the node should have a replica of @partition. */
    bool (*is_hosted)(const struct retention *retention, uint32_t partition);
    /* For each partition, when its newest base was last found to equal the current data, or 0. */
    const uint64_t *unchanged_ms;
    size_t unchanged_count;
};

/* retention_needed_bytes - the smallest limit that allows bases for a state of @state_bytes. It
 * must hold two bases and some entries. */
static inline uint64_t
retention_needed_bytes(uint64_t state_bytes)
{
    return state_bytes / 2 * 5;
}

struct retention_outcome {
    uint64_t kept_bytes;
    uint64_t crowded_out_bytes; /* deleted for lack of space, and not for their age */
};

/* retention_doom - set is_doomed in the files to delete. */
struct retention_outcome retention_doom(const struct retention *retention,
                                        struct history_files *files);

/* retention_current - the files of the partition's current chain; zeroed if it has none. */
struct history_shelf retention_current(const struct history_files *files, uint32_t partition);
/* retention_wants_base - whether the replica of @partition should store a base, and on what terms.
 * @files must contain no file with is_doomed set. */
bool retention_wants_base(const struct retention *retention, const struct history_files *files,
                          uint32_t partition, struct history_base_order *out_order);

#endif
