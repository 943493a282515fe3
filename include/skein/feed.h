/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_FEED_H
#define SKEIN_FEED_H

#include "skein/bytes.h"
#include "skein/error.h"
#include "skein/partition.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Watch the replicated state of a service. `apply` emits records under keys, or a table emits its
 * changed rows by itself, and any fiber on any shard of any node follows them:
 *
 *     extras.feed_edition = 1;
 *     extras.feed_rows = "job/";
 *
 *     rc = skein_feed_read_all(node, "list", 4, show_jobs, NULL, &cursor, deadline_ns);
 *     rc = skein_feed_open(&feed, node, "job/", 4, (const char *)cursor.data, deadline_ns);
 *     while ((rc = skein_feed_next(feed, &record, SKEIN_NEVER)) == 0)
 *         show_change(&record, skein_feed_cursor(feed));
 *     skein_feed_close(feed);
 *
 * Each record comes once, and only after its command has been committed. The records of one
 * partition come in the order of their commands, also across splits. So the records of a key are in
 * order, provided that the commands which emit them are routed by one key or {tag}.
 *
 * **A cursor** says how far a follower has come in all partitions. It is NUL-terminated text that
 * is safe in URLs and HTTP headers, and is valid on every node, across failovers, restarts and
 * splits. Each partition retains its latest records, up to `feed_bytes` of skein_machine_extras. A
 * cursor that needs older ones, is from before a restore or a recovery, or lies beyond the end of
 * the feed gives -SKEIN_ETRIMMED. Then read the state again, and follow from that read's cursor.
 *
 * A table emits the rows that commands, transactions and migrations change, but none that a split
 * or an operator removes. Loading a backup into a running service ends all cursors, and so does a
 * single command that emits more than 32 MiB.
 *
 * See docs/library/services.md.
 */

struct skein_node;

/* One follower. It belongs to the shard that opened it, and one fiber uses it at a time. */
struct skein_feed;

/* The views are borrowed until the next call on the feed. */
struct skein_feed_record {
    struct skein_bytes key, value;
    bool is_removed; /* a row of a table was removed, and `value` is empty */
    uint64_t reserved[4];
};

/*
 * skein_feed_emit - in `apply`, add a record to the feed. @key and @data are copied. If a table's
 * command is undone, so are its records. Before `feed_edition` is in force, the call does nothing.
 * **Returns** 0; -SKEIN_ETOOBIG if the key exceeds 64 KiB or the data 16 MiB; -SKEIN_EINVALID
 * outside `apply`, or in a machine without a `feed_edition`. A failure undoes a table's command, as
 * a failed change does.
 */
int skein_feed_emit(const void *key, size_t key_bytes, const void *data, size_t count);

/*
 * skein_feed_open - follow the records whose keys begin with @prefix, which is copied and may be
 * empty. A slow follower delays nobody, and holds no more than its last record. **Runs on** any
 * shard, in a fiber, and may suspend until @deadline_ns, and for at most --command-timeout-ms.
 * @cursor: where to continue. With NULL or "", the feed follows from now on, and delivers every
 * write that begins after the call has returned.
 * **Returns** 0; -SKEIN_EINVALID if @cursor is malformed; -SKEIN_ETRIMMED; -EOPNOTSUPP if the
 * machine has no `feed_edition`, or on a witness of an unpartitioned cluster; -SKEIN_EFORMAT if
 * that edition is not in force yet; -SKEIN_ENOLEADER; -SKEIN_ECANCELED; -SKEIN_ECLOSED.
 */
int skein_feed_open(struct skein_feed **out_feed, struct skein_node *node, const void *prefix,
                    size_t prefix_bytes, const char *cursor, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_feed_next - get the next record, and suspend until there is one. A @deadline_ns of 0 only
 * polls.
 *
 * Other keys' records age the cursor that you last got from skein_feed_cursor. After about a
 * quarter of `feed_bytes`, a call with a deadline therefore times out early, once, so that you can
 * pass a new cursor on. That never happens with SKEIN_NEVER, or if you do not ask for cursors.
 * **Returns** 0; -SKEIN_ETIMEDOUT or -SKEIN_ECANCELED, after which the feed stays usable;
 * -SKEIN_ETRIMMED if records that the follower needs are gone; -SKEIN_ENOLEADER if this node has
 * been out of touch with a partition for about 10 s, after which the feed stays usable too, but a
 * client should continue on another node; -SKEIN_ECLOSED when the node stops.
 */
int skein_feed_next(struct skein_feed *feed, struct skein_feed_record *out_record,
                    uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_feed_cursor - get the follower's cursor, which lies after the last record returned, and
 * after those that its prefix has skipped since. It does not suspend, and leaves that record valid.
 * **Returns** text that is borrowed until the next call on the feed.
 */
const char *skein_feed_cursor(struct skein_feed *feed);

/* skein_feed_close - free @feed, which may be NULL or outlive its node. It does not suspend. */
void skein_feed_close(struct skein_feed *feed);

/*
 * skein_feed_request - like skein_node_request, but also get the cursor of the state that a read
 * saw, or the cursor just after a write's own change. A feed that is opened there has every later
 * record of the request's partition, and every record that the other partitions emit after the call
 * has returned. It may begin with some of their earlier ones. A repeated write in a session gets
 * the cursor of its first execution. Before `feed_edition` is in force, the cursor is too old.
 * @out_cursor: on success, text whose `data` is NUL-terminated. Release it with skein_bytes_unref.
 * **Returns** the same as skein_node_request; -EOPNOTSUPP if the machine has no `feed_edition`.
 */
int skein_feed_request(struct skein_node *node, const struct skein_partition_request *request,
                       struct skein_bytes *out_reply, struct skein_bytes *out_cursor,
                       uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_feed_read_all - like skein_partitions_read_all, also in a service without partitions. A
 * feed that is opened at @out_cursor has exactly the changes that the replies lack.
 * **Returns** 0; -SKEIN_EFORMAT if `feed_edition` is not in force yet; an error of
 * skein_feed_request.
 */
int skein_feed_read_all(struct skein_node *node, const void *query, size_t count,
                        void (*visit)(void *arg, const void *reply, size_t reply_bytes), void *arg,
                        struct skein_bytes *out_cursor, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_feed_wait - suspend until this node's replicas have caught up with @cursor, so that their
 * stale reads see a write that was made through another node. A cursor is never too old for that.
 * **Runs on** any shard, in a fiber, until @deadline_ns, and for at most --command-timeout-ms.
 * **Returns** 0; -SKEIN_ETIMEDOUT; -SKEIN_ETRIMMED if @cursor is from before a restore or a
 * recovery, or lies beyond the end of the feed; another error of skein_feed_open.
 */
int skein_feed_wait(struct skein_node *node, const char *cursor,
                    uint64_t deadline_ns) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
