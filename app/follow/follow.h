/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_FOLLOW_FOLLOW_H
#define APP_FOLLOW_FOLLOW_H

#include "app/client/nodes.h"
#include "app/cluster/tell.h"
#include "resp/resp.h"
#include "store/table.h"

/*
 * skein follow: copies a running Redis, the source, into a cluster, the target, as a replica would.
 *
 *   source.c    questions to the source
 *   feed.c      the source's replication stream, buffered
 *   target.c    transactions on the target, each with the position that it reaches
 *   sync.c      PSYNC, and the first copy
 *   apply.c     the stream's commands
 *   value.c     whether two replies describe the same value
 *   compare.c   comparing keys while they are written, and copying those that differ
 *   cut_over.c  which keys are compared, and the end
 *
 * This program stores nothing. Its position is a key of the target, the marker, which every
 * transaction watches and rewrites. So a command is applied exactly once, whoever crashes.
 *
 * Functions that can fail return 0, -SKEIN_EAGAIN if starting again from the marker may help, or
 * another error, and leave the reason in `why`. docs/design/0060-following-redis.md has more.
 */

#define FOLLOW_SECOND_NS UINT64_C(1000000000)
#define FOLLOW_MARKER "skein:follow"
#define FOLLOW_MARKER_BYTES 128
#define FOLLOW_HISTORY_BYTES 41

struct follow_options {
    struct nodes nodes;
    const char *source_url, *temporary_dir;
    uint64_t timeout_ns, buffer_bytes;
    bool replace, cut_over, writers_stopped, failover_stopped;
};

/* A place in the source's replication stream. */
struct follow_position {
    char history[FOLLOW_HISTORY_BYTES]; /* Redis' replication id */
    uint64_t offset;                    /* of the last byte */
    uint32_t db;                        /* that the stream has selected there */
};

struct follow_feed {
    struct skein_stream *stream;
    struct skein_scope fibers;
    struct wire_writer received;
    size_t begin; /* of what is not consumed */
    size_t bytes_max;
    struct skein_waitq changed, ack_wanted;
    uint64_t ack_offset;
    int failure;
};

struct follow_target {
    struct kv_client *client; /* NULL: not connected */
    uint32_t node;
    char marker[FOLLOW_MARKER_BYTES]; /* as last read or written; "": there is none */
    struct wire_writer batch;         /* the next transaction's commands, in RESP */
    uint32_t command_count;
    uint64_t command_bytes_max; /* the cluster's limit, which holds for a whole transaction */
    uint64_t error_count;       /* of commands that failed inside a transaction */
};

struct follow {
    const struct follow_options *options;
    struct kv_client *source;
    struct follow_feed feed;
    struct follow_target target;
    struct kv_resp parser;
    struct follow_position position; /* the end of the batch */
    bool may_replace;                /* --replace, until it has been used */
    /* During the comparison: the keys that are not known to be equal, each after its database. */
    struct store_table *suspects;
    bool keyspace_changed; /* as by SWAPDB or FLUSHDB, so that every key is a suspect */
    uint64_t applied_count, report_after_ns;
    struct tell tell;
    char why[800];
};

static inline struct kv_arg
follow_word(const char *text)
{
    return (struct kv_arg){(const uint8_t *)text, strlen(text)};
}

static inline struct kv_arg
follow_text_of(const struct kv_reply *reply)
{
    return (struct kv_arg){reply->text.data, reply->text.count};
}

/* ---- cmd_follow.c ---- */

/* follow_fail - set the reason. **Returns** @rc. */
int follow_fail(struct follow *follow, int rc, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* follow_say - print progress. A note that differs only after its colon appears every ten seconds.
 */
void follow_say(struct follow *follow, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* follow_quote - the start of @text, with whatever could disturb a terminal escaped. */
const char *follow_quote(struct kv_arg text, char out[256]);
/* follow_is - whether @text is @word in any case. */
bool follow_is(struct kv_arg text, const char *word);
/* follow_send_select - queue SELECT. */
void follow_send_select(struct kv_client *client, uint32_t db);

/* ---- source.c ---- */

int follow_source_dial(struct follow *follow, struct skein_stream **out_stream) SKEIN_MUST_CHECK;
/* follow_source_open - connect `source`, and refuse a server that cannot be followed. */
int follow_source_open(struct follow *follow) SKEIN_MUST_CHECK;
int follow_source_receive(struct follow *follow, struct kv_reply *out_reply) SKEIN_MUST_CHECK;
/* follow_source_call - run the NULL-terminated @words. An error reply is a failure. */
int follow_source_call(struct follow *follow, const char *const *words,
                       struct kv_reply *out_reply) SKEIN_MUST_CHECK;
/* follow_selected - judge the @reply to SELECT, of either side.
 * **Returns** 1; 0 if that side has fewer databases; an error for any other refusal. */
int follow_selected(struct follow *follow, const struct kv_reply *reply) SKEIN_MUST_CHECK;
/* follow_source_check_failover - fail if Sentinels could replace the source while it is paused. */
int follow_source_check_failover(struct follow *follow) SKEIN_MUST_CHECK;
/* follow_source_offset - how far the source has written the history that is being followed. */
int follow_source_offset(struct follow *follow, uint64_t *out_offset) SKEIN_MUST_CHECK;

/* ---- feed.c ---- */

/* follow_feed_open - read @stream in the background, up to @bytes_max ahead. It owns @stream. */
void follow_feed_open(struct follow_feed *feed, struct skein_stream *stream, size_t bytes_max);
void follow_feed_close(struct follow_feed *feed);
/* follow_feed_send - send the NULL-terminated @words. Only before follow_feed_start_acks. */
void follow_feed_send(struct follow_feed *feed, const char *const *words);
/* follow_feed_start_acks - report `ack_offset` every second, and when `ack_wanted` is woken. */
void follow_feed_start_acks(struct follow_feed *feed);
/* follow_feed_peek - what is not consumed. The view is valid until the fiber suspends. */
struct kv_arg follow_feed_peek(const struct follow_feed *feed);
void follow_feed_consume(struct follow_feed *feed, size_t count);
/* follow_feed_wait - wait until more than @count bytes are not consumed.
 * **Returns** 0; -SKEIN_ETIMEDOUT at the deadline; -SKEIN_EAGAIN if the stream has failed. */
int follow_feed_wait(struct follow *follow, size_t count, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- target.c ---- */

/* follow_target_open - read the marker, and refuse a cluster that cannot be a target. */
int follow_target_open(struct follow *follow) SKEIN_MUST_CHECK;
void follow_target_close(struct follow_target *target);
/* follow_target_receive - the next reply of `client`. An error that may pass is -SKEIN_EAGAIN. */
int follow_target_receive(struct follow *follow, struct kv_reply *out_reply) SKEIN_MUST_CHECK;
/* follow_target_retry - call @attempt with a connected `client`, at one node after another, until
 * it returns something other than -SKEIN_EAGAIN or --timeout-ms has passed. */
int follow_target_retry(struct follow *follow, int (*attempt)(struct follow *follow, void *arg),
                        void *arg) SKEIN_MUST_CHECK;
/* follow_target_add - append a command to the batch. */
void follow_target_add(struct follow_target *target, const struct kv_arg *argv, uint32_t argc);
void follow_target_select(struct follow_target *target, uint32_t db);
/* follow_target_commit - apply the batch once, together with a new @marker; "" removes it. */
int follow_target_commit(struct follow *follow, const char *marker) SKEIN_MUST_CHECK;
/* follow_target_advance - commit the batch with `position` as its marker. */
int follow_target_advance(struct follow *follow) SKEIN_MUST_CHECK;

/* ---- sync.c ---- */

/* follow_sync - open the feed at the marker's position, after a full copy if that is needed. */
int follow_sync(struct follow *follow) SKEIN_MUST_CHECK;

/* ---- apply.c ---- */

/* follow_apply - apply the stream until `position` has reached @offset. */
int follow_apply(struct follow *follow, uint64_t offset) SKEIN_MUST_CHECK;
/* follow_catch_up - apply all that the source has written by now. */
int follow_catch_up(struct follow *follow) SKEIN_MUST_CHECK;

/* ---- value.c ---- */

/* follow_value_ask - queue the command that reads all of @key, whose TYPE is @type.
 * **Returns** false, and queues nothing, for a type that Skein lacks. */
bool follow_value_ask(struct kv_client *client, struct kv_arg type, struct kv_arg key);
/* follow_value_equal - compare two replies to that command. It may reorder their elements. */
bool follow_value_equal(struct kv_arg type, struct kv_reply *a, struct kv_reply *b);

/* ---- compare.c ---- */

struct follow_tally {
    uint64_t compared_count, repaired_count;
    char last_repaired[256];
};

/* follow_suspect - note that @key of database @db must be compared. */
void follow_suspect(struct follow *follow, uint32_t db, struct kv_arg key);
/* follow_compare_page - take some keys out of @todo, which has the form of `suspects`, and compare
 * them. Those that are equal stop being suspects, and those that differ are copied again.
 * **Returns** 1, or 0 if @todo is empty. */
int follow_compare_page(struct follow *follow, struct store_table *todo,
                        struct follow_tally *tally) SKEIN_MUST_CHECK;

/* ---- cut_over.c ---- */

/* follow_cut_over - make both sides equal, stop the source's writes, and remove the marker. */
int follow_cut_over(struct follow *follow) SKEIN_MUST_CHECK;

#endif
