/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HISTORY_FETCH_H
#define HISTORY_FETCH_H

#include "cluster/history/cursor.h"
#include "cluster/history/moment.h"
#include "cluster/history/request.h"

/*
 * Fetches history from a running cluster (docs/design/0086-history.md). Each stretch of a chain
 * comes from whichever node has it intact. Everything suspends, and fails with a line in @out_why.
 */

/* By how much the log times of two partitions are taken to differ at most. */
#define HISTORY_SKEW_MS 10000u

/* Gets intact blocks of entries. Within a chain they ascend, but may overlap. */
typedef int history_visit_fn(void *arg, const struct history_block *block, struct bytes body);

/* history_fetch_entries - visit at least the entries from @from_ms to @until_ms that are kept.
 * @out_machine is set before the first. After success, @out_why says why entries may be missing,
 * or is empty. */
int history_fetch_entries(struct history_source *source, uint64_t from_ms, uint64_t until_ms,
                          char out_machine[HISTORY_MACHINE_BYTES], history_visit_fn *visit,
                          void *arg, char out_why[512]) SKEIN_MUST_CHECK;

/* What the nodes have said when a piece was fetched for a moment. */
struct history_fetched {
    uint64_t from_ms; /* from when on they can restore; 0 if they cannot */
    char doubt[256]; /* empty, or how far the history is complete while a partition has no leader */
    char trouble[256]; /* the first node or file that could not be read; may be empty */
};

/* history_fetch_moment - write a piece to @path with what the nodes have for restoring @moment.
 * Only the replay tells whether that is enough. With @is_stale, a partition without a leader passes
 * for complete with what the nodes that answer have of it. */
int history_fetch_moment(struct history_source *source, const struct moment *moment, bool is_stale,
                         const char *path, struct history_fetched *out_fetched,
                         char out_why[512]) SKEIN_MUST_CHECK;

/* history_fetch_since - the same for the latest moment, but from a base before @from_ms, or else
 * from the oldest. */
int history_fetch_since(struct history_source *source, uint64_t from_ms, const char *path,
                        struct history_fetched *out_fetched, char out_why[512]) SKEIN_MUST_CHECK;

struct history_export {
    struct history_source *source;
    const char *path;
    const struct history_cursor *after; /* NULL: there is no earlier piece, so it needs a base */
    bool wants_base;
    uint64_t bytes_max;   /* of entries, roughly; it does not limit a piece with a base */
    uint64_t patience_ns; /* for a base that a node must first store */
    /* Asked while a base is awaited; true begins that time again. May be NULL. */
    bool (*has_advanced)(void *arg);
    void *arg;

    /* The results. Call history_cursor_deinit also after a failure. */
    struct history_cursor cursor;
    uint64_t from_ms, bytes;
    bool has_entries, has_data, has_more, is_complete;
    /* If not 0, a new partition lacks the base for its times between the cursor and this one. */
    uint64_t gap_until_ms;
    /* After a failure: the nodes that answer lack the next entry, but it may yet turn up. */
    bool is_gap_unproven;
};

/* history_export - write the next piece of a chain of pieces, and sync it. **Returns** 0;
 * -SKEIN_ESTALE if entries after the cursor are gone; -SKEIN_EIDENTITY if the cursor is of another
 * timeline; another error if a later attempt may succeed. */
int history_export(struct history_export *export, char out_why[512]) SKEIN_MUST_CHECK;

#endif
