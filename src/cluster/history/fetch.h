/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HISTORY_FETCH_H
#define HISTORY_FETCH_H

#include "cluster/history/cursor.h"
#include "cluster/history/moment.h"
#include "cluster/history/request.h"

/*
 * Fetches history from a running cluster (docs/design/recovery.md). Each stretch of a
 * partition's history (a "chain") comes from whichever node has it intact. Everything suspends, and
 * fails with a line in @out_why.
 */

/* The largest assumed difference between the log times of two partitions. */
#define HISTORY_SKEW_MS 10000u

/* Receives intact blocks of entries. The blocks of a chain come in ascending order, but may
 * overlap. */
typedef int history_visit_fn(void *arg, const struct history_block *block, struct bytes body);

/*
 * history_fetch_entries - visit all the stored entries from @from_ms to @until_ms, and possibly
 * others. @out_machine is set before the first visit. After success, @out_why says why entries may
 * be missing, or is empty.
 */
int history_fetch_entries(struct history_source *source, uint64_t from_ms, uint64_t until_ms,
                          char out_machine[HISTORY_MACHINE_BYTES], history_visit_fn *visit,
                          void *arg, char out_why[512]) SKEIN_MUST_CHECK;

/* What the nodes reported while a piece of history was fetched for one moment. */
struct history_fetched {
    uint64_t from_ms; /* the earliest time that the nodes can restore; 0 if none */
    char doubt[256]; /* empty, or how far the history is complete while a partition has no leader */
    char trouble[256]; /* the first node or file that could not be read; may be empty */
};

/*
 * history_fetch_moment - write a piece (an archive file) to @path, with everything that the nodes
 * have for restoring @moment. Only the replay shows whether that is enough. With @is_stale, a
 * partition without a leader is assumed to be complete with the entries that the reachable nodes
 * have.
 */
int history_fetch_moment(struct history_source *source, const struct moment *moment, bool is_stale,
                         const char *path, struct history_fetched *out_fetched,
                         char out_why[512]) SKEIN_MUST_CHECK;

/*
 * history_fetch_since - like history_fetch_moment for the latest moment, but start from a base (a
 * stored checkpoint) before @from_ms, or else from the oldest base.
 */
int history_fetch_since(struct history_source *source, uint64_t from_ms, const char *path,
                        struct history_fetched *out_fetched, char out_why[512]) SKEIN_MUST_CHECK;

struct history_export {
    struct history_source *source;
    const char *path;
    /* NULL for the first piece, which needs a base (a stored checkpoint). */
    const struct history_cursor *after;
    bool wants_base;
    /* A rough limit on the bytes of entries; a piece with a base is not limited. */
    uint64_t bytes_max;
    uint64_t patience_ns; /* how long to wait for a base that a node must first store */
    /* Called while the export waits for a base. Returning true restarts patience_ns. May be
     * NULL. */
    bool (*has_advanced)(void *arg);
    void *arg;

    /* The fields below are the results. Call history_cursor_deinit also after a failure. */
    struct history_cursor cursor;
    uint64_t from_ms, bytes;
    bool has_entries, has_data, has_more, is_complete;
    /*
     * If this is not 0, the history has a gap from the cursor to this time, because a new partition
     * has no base for that span.
     */
    uint64_t gap_until_ms;
    /*
     * Set after a failure if the nodes that answered lack the next entry, but it may still turn up:
     * a node has not answered, or no later entry exists either.
     */
    bool is_gap_unproven;
};

/* history_export - write the next piece of a chain of pieces, and sync it. **Returns** 0;
 * -SKEIN_ESTALE if entries after the cursor are gone; -SKEIN_EIDENTITY if the cursor is of another
 * timeline; another error if a later attempt may succeed. */
int history_export(struct history_export *export, char out_why[512]) SKEIN_MUST_CHECK;

#endif
