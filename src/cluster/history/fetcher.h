/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HISTORY_FETCHER_H
#define HISTORY_FETCHER_H

#include "cluster/history/fetch.h"

/* What fetch.c and export.c share: copying bases and entries from the nodes into a piece. */

struct fetcher {
    struct history_source *source;
    struct history_survey survey;
    uint32_t *failed_nodes; /* are not asked again */
    size_t failed_count, failed_capacity;
    char trouble[256]; /* as in struct history_fetched */
    char *why;
    int failure; /* of the output, or a cancellation; nothing is done after it */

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
    uint64_t next_index; /* advances */
    /* It ends with the block that reaches any of these. */
    uint64_t last_index, until_ms, bytes_max;
    bool is_past_time, is_full;
};

/* fetcher_survey - replace the survey by a new one with watermarks. */
int fetcher_survey(struct fetcher *fetcher) SKEIN_MUST_CHECK;
/* fetcher_begin - create the piece. */
void fetcher_begin(struct fetcher *fetcher, const char *path);
/* fetcher_copy_base - false, and the piece is as before, if it cannot be had intact. */
bool fetcher_copy_base(struct fetcher *fetcher, const struct history_file *base);
/* fetcher_stream_base - the present state of the replica of @watermark, which *@out_base then
 * describes.
 * **Returns** 0; -SKEIN_ENOTFOUND if that node cannot stream; -SKEIN_EAGAIN, with `trouble`. The
 * piece is then as before. */
int fetcher_stream_base(struct fetcher *fetcher, const struct history_watermark *watermark,
                        struct history_file *out_base) SKEIN_MUST_CHECK;
/* fetcher_copy_entries - as far as they follow each other. */
void fetcher_copy_entries(struct fetcher *fetcher, struct stretch *stretch);
/* fetcher_put_watermark - the latest of the chain's watermarks below @next_index. **Returns** its
 * time, or 0 if there is none. */
uint64_t fetcher_put_watermark(struct fetcher *fetcher, const struct history_chain *chain,
                               uint64_t next_index);
/* fetcher_put - any block but a base. It sets the length and the checksum. */
void fetcher_put(struct fetcher *fetcher, struct history_block block, struct bytes body);
/* fetcher_end - complete the piece, unless @rc is an error, and free everything. **Returns** the
 * first failure. */
int fetcher_end(struct fetcher *fetcher, int rc, uint64_t from_ms,
                const struct history_cursor *cursor) SKEIN_MUST_CHECK;

/* fetcher_last_watermark - the highest index of the chain's watermarks with a time. False if it has
 * none.
 */
bool fetcher_last_watermark(const struct fetcher *fetcher, const struct history_chain *chain,
                            uint64_t *out_index);
/* fetcher_ahead_ms - by how much the root's log time is ahead of the node's clock; 0 up to
 * HISTORY_SKEW_MS. That may last long after a clock was corrected (replica/state/log_clock.h). */
uint64_t fetcher_ahead_ms(const struct fetcher *fetcher);
/* fetcher_files - those of @chain, on all nodes. It is a view. */
struct history_files fetcher_files(const struct fetcher *fetcher,
                                   const struct history_chain *chain);

#endif
