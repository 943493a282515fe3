/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HISTORY_FETCHER_H
#define HISTORY_FETCHER_H

#include "cluster/history/fetch.h"

/* What fetch.c and export.c share: copying bases and entries from the nodes into a piece. */

struct fetcher {
    struct history_source *source;
    struct history_survey survey;
    uint32_t *failed_nodes; /* nodes that failed a read; they are not asked again */
    size_t failed_count, failed_capacity;
    char trouble[256]; /* as in struct history_fetched */
    char *why;
    int failure; /* an output error or a cancellation; once it is set, all work stops */

    history_visit_fn *visit; /* if NULL, entries go to the piece */
    void *visit_arg;
    const char *path;
    int handle;
    uint64_t bytes;
    bool has_entries, has_data;
};

/* The entries of one chain that are wanted. */
struct stretch {
    struct history_chain chain;
    uint64_t next_index; /* the next entry to copy */
    /* Copying stops after the block that reaches any of these three limits. */
    uint64_t last_index, until_ms, bytes_max;
    bool is_past_time, is_full;
};

/*
 * fetcher_survey - ask all nodes for their files and watermarks, and replace fetcher->survey with
 * the result.
 */
int fetcher_survey(struct fetcher *fetcher) SKEIN_MUST_CHECK;
/* fetcher_begin - create the output file (the "piece") at @path. */
void fetcher_begin(struct fetcher *fetcher, const char *path);
/*
 * fetcher_copy_base - copy @base into the piece. **Returns** false, and leaves the piece unchanged,
 * if the base cannot be read intact.
 */
bool fetcher_copy_base(struct fetcher *fetcher, const struct history_file *base);
/*
 * fetcher_stream_base - stream the current state of the replica that reported @watermark into the
 * piece, and describe it in *@out_base. **Returns** 0; -SKEIN_ENOTFOUND if that node cannot stream;
 * -SKEIN_EAGAIN, with `trouble` set. After an error the piece is unchanged.
 */
int fetcher_stream_base(struct fetcher *fetcher, const struct history_watermark *watermark,
                        struct history_file *out_base) SKEIN_MUST_CHECK;
/*
 * fetcher_copy_entries - copy the entries of @stretch, up to its limits or the first entry that no
 * node has.
 */
void fetcher_copy_entries(struct fetcher *fetcher, struct stretch *stretch);
/*
 * fetcher_put_watermark - write the chain's latest watermark whose index is below @next_index to
 * the piece. **Returns** its time, or 0 if there is none.
 */
uint64_t fetcher_put_watermark(struct fetcher *fetcher, const struct history_chain *chain,
                               uint64_t next_index);
/*
 * fetcher_put - append a block, which must not be a base, to the piece. It fills in the block's
 * length and checksum.
 */
void fetcher_put(struct fetcher *fetcher, struct history_block block, struct bytes body);
/* fetcher_end - complete the piece, unless @rc is an error, and free everything. **Returns** the
 * first failure. */
int fetcher_end(struct fetcher *fetcher, int rc, uint64_t from_ms,
                const struct history_cursor *cursor) SKEIN_MUST_CHECK;

/*
 * fetcher_last_watermark - find the highest index among the chain's watermarks that have a time.
 * **Returns** false if no watermark has a time.
 */
bool fetcher_last_watermark(const struct fetcher *fetcher, const struct history_chain *chain,
                            uint64_t *out_index);
/*
 * fetcher_ahead_ms - how far the root's log time is ahead of the node's clock, or 0 if that is at
 * most HISTORY_SKEW_MS. Log time may stay ahead long after a wrong clock was corrected
 * (replica/state/log_clock.h).
 */
uint64_t fetcher_ahead_ms(const struct fetcher *fetcher);
/* fetcher_files - the files of @chain on all nodes. The result borrows from the survey. */
struct history_files fetcher_files(const struct fetcher *fetcher,
                                   const struct history_chain *chain);

#endif
