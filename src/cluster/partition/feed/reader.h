/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_FEED_READER_H
#define PARTITION_FEED_READER_H

#include "cluster/partition/feed/hub.h"

/*
 * One follower of a service's feed, which reads the log of its shard's hub. It takes what it needs
 * from before that log, or from far back in it, out of the hub's backlog.
 *
 * Invariants:
 * - The cursor is after exactly the records that were returned, or that the prefix has skipped.
 * - For each partition, the log from `next` on continues the cursor, or `is_behind` is set.
 * - Unless a record is pending or `is_stalled` is set, the reader has passed all of the log. It
 * does that for each new batch without waking its fiber, so that other keys' records can neither
 * wake nor overtake it.
 */
struct feed_reader {
    struct hub_observer observer;
    struct feed_hub *hub; /* NULL once it has an error */
    int error;
    bool is_open, is_out_of_touch;
    uint32_t skipped_count; /* of the batches since the last one that had a record for it */

    struct feed_batch *next;    /* in the log; NULL at its end */
    struct feed_batch *current; /* if not NULL, its `item` is the pending record */
    size_t item;
    bool is_stalled; /* its pending record was evicted, and is fetched again only on demand */
    struct feed_record returned;
    struct wire_writer copy; /* the bytes of `returned`, unless they are in `observer.held` */

    /* The cursor that the caller has last taken, and the records that were passed since. */
    enum { CURSOR_UNUSED, CURSOR_FRESH, CURSOR_AGED } given;
    uint64_t passed_bytes;

    bool *is_behind; /* by partition number */
    uint32_t behind_capacity, behind_count, swept_id;
    struct skein_waitq ready;
};

/* feed_reader_init, feed_reader_next - as skein_feed_open and skein_feed_next. @text may be NULL.
 * Call feed_reader_deinit after a failure too. */
int feed_reader_init(struct feed_reader *reader, struct feed_hub *hub, struct bytes prefix,
                     const char *text, uint64_t deadline_ns) SKEIN_MUST_CHECK;
int feed_reader_next(struct feed_reader *reader, const struct feed_record **out_record,
                     uint64_t deadline_ns) SKEIN_MUST_CHECK;
void feed_reader_deinit(struct feed_reader *reader);
const struct feed_cursor *feed_reader_cursor(struct feed_reader *reader);

/* feed_await_cursor - as skein_feed_wait. */
int feed_await_cursor(struct feed_hub *hub, const char *text,
                      uint64_t deadline_ns) SKEIN_MUST_CHECK;

#endif
