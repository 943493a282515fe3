/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_FOLLOW_FOLLOW_H
#define APP_FOLLOW_FOLLOW_H

#include "base/link_window.h"
#include "app/client/nodes.h"
#include "app/cluster/tell.h"
#include "base/units.h"
#include "kv/command/route.h"
#include "resp/resp.h"
#include "table/table.h"

/*
 * skein follow: copies a running Redis, the source, into a cluster, the target, as a replica would.
 * Each master of a Redis Cluster is a source of its own, and one fiber applies all their streams.
 *
 *   topology.c   finding the sources, and which of them owns a key
 *   source.c     questions to one source
 *   replication.c a source's replication stream, buffered
 *   marker.c     the positions in those streams, as text
 *   target.c     transactions on the target, each with the positions that it reaches
 *   guard.c      keeping other writers away from the target
 *   sync.c       PSYNC, and the first copy
 *   apply.c      the streams' commands
 *   keys.c       sets of keys, and listing the keys of either side
 *   copy.c       copying a key again
 *   value.c      reading keys as digests
 *   compare.c    comparing keys while they are written
 *   functions.c  comparing the libraries of functions
 *   modules.c    what --skip-modules leaves out
 *   cut_over.c   which keys are compared, and the end
 *
 * This program stores nothing. Its position is a key of the target, the marker, which every
 * transaction watches and rewrites. So a command is applied exactly once, whoever crashes.
 *
 * A parameter @side is a source, or NULL for the target.
 *
 * Functions that can fail return 0, -SKEIN_EAGAIN if starting again from the marker may help, or
 * another error, and leave the reason in `why`. docs/design/store.md has more.
 */

/* Like -SKEIN_EAGAIN, but the data that was read from the sources must be dropped, because the
 * marker has advanced past it. */
#define FOLLOW_OVERTAKEN (-SKEIN_EMOVED)

#define FOLLOW_MARKER "skein:follow"
#define FOLLOW_SOURCES_MAX 255u
#define FOLLOW_MARKER_BYTES (64 + 74 * FOLLOW_SOURCES_MAX)
#define FOLLOW_HISTORY_BYTES 41
#define FOLLOW_BATCH_BYTES ((size_t)256 << 10)
#define FOLLOW_BATCH_BYTES_MAX ((size_t)2 << 20) /* batches grow to this at high latency */
/* Each command counts as at least this many bytes of a batch, which limits the number of
 * commands. */
#define FOLLOW_COMMAND_BYTES_MIN 128u

struct follow_options {
    struct nodes nodes;
    const char *source_url, *temporary_dir;
    uint64_t timeout_ns, buffer_bytes;
    bool replace, cut_over, writers_stopped, failover_stopped, skip_modules;
};

/* A position in the source's replication stream. */
struct follow_position {
    char history[FOLLOW_HISTORY_BYTES]; /* Redis' replication id */
    uint64_t offset;                    /* the offset of the last byte */
    uint32_t db; /* the database that the stream has selected at this position */
};

struct follow_replication {
    struct skein_stream *stream;
    struct skein_scope fibers;
    struct wire_writer received;
    size_t begin; /* the start of the unconsumed bytes */
    size_t bytes_max;
    struct skein_waitq consumed, ack_wanted;
    struct skein_waitq *arrived; /* shared by all replications; also woken by a failure */
    uint64_t ack_offset;
    int failure;
};

struct follow_address {
    char host[256]; /* "" means the host of --source */
    char name[256]; /* its cluster-announce-hostname, or "" */
    uint16_t port;  /* 0 means the port of --source */
};

struct follow_source {
    struct follow_address address;
    struct kv_client *client; /* a connection for queries, separate from the replication stream */
    struct follow_replication replication;
    struct kv_resp parser;
    struct follow_position position; /* the stream's position at the end of the batch */

    bool is_legacy; /* older than Redis 7, so it lacks absolute expiries and stream counters */
    bool has_field_expiry;
    int64_t clock_ahead_ms; /* how far the source's clock is ahead of this machine's */
};

struct follow_topology {
    /* A checksum of `owners`. It is 0 unless the source is a Redis Cluster. */
    uint32_t layout;
    uint32_t count;
    struct follow_address masters[FOLLOW_SOURCES_MAX]; /* in the order of their lowest slots */
    char ids[FOLLOW_SOURCES_MAX][41];                  /* their node ids */
    uint8_t owners[KV_SLOT_COUNT];
};

struct follow_target {
    struct kv_client *client; /* NULL: not connected */
    uint32_t node;
    char marker[FOLLOW_MARKER_BYTES]; /* as last read or written; "": there is none */
    struct wire_writer batch;         /* the commands of the next transaction, in RESP */
    uint32_t command_count;
    struct link_window window;  /* the size of a full batch */
    uint32_t db;                /* the database that is selected at the end of the batch */
    uint64_t command_bytes_max; /* the cluster's limit, which holds for a whole transaction */
    uint64_t error_count;       /* the commands that failed inside a transaction */
    char last_error[256];
    int64_t clock_ahead_ms;
    bool is_predecessor_done; /* no transaction of an earlier run can still be applied */
};

struct follow {
    const struct follow_options *options;
    struct follow_topology topology; /* kept across reconnections, in case --source is down */
    struct follow_source *sources;   /* one for each of the topology's masters */
    uint32_t source_count, next_source;
    size_t replication_bytes_max; /* each source's part of --buffer-bytes */
    struct skein_waitq arrived;
    struct follow_target target;
    /* --replace was given, and has not been used yet */
    bool may_replace;
    /* The keys that are not known to be equal. Before the cut-over these are only the keys of
     * rejected commands. While `is_comparing`, every write adds its keys. */
    struct table *suspects;
    struct table *left_out; /* the skipped module data that modules.c has already reported */
    struct table *commands; /* the source's description of each command that Skein lacks */
    bool is_comparing;
    bool keyspace_changed; /* set by SWAPDB, FLUSHDB and the like: every key is a suspect */
    bool functions_changed;
    char lacking[256]; /* the last command that Skein lacks, until its keys have been copied */
    uint64_t applied_count, copied_count, report_after_ns;
    char last_copied[256];
    struct tell tell;
    char why[800];
};

struct follow_key {
    struct follow_source *source;
    uint32_t db;
    struct kv_arg name;
    struct bytes row; /* owns the name */
};

static inline struct kv_arg
follow_text_of(const struct kv_reply *reply)
{
    return (struct kv_arg){reply->text.data, reply->text.count};
}

/* ---- cmd_follow.c ---- */

/* follow_fail - store the reason for a failure in `why`. **Returns** @rc. */
int follow_fail(struct follow *follow, int rc, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* follow_say - print progress. Notes that differ only after their colon are printed at most every
 * ten seconds. */
void follow_say(struct follow *follow, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* follow_quote - the start of @text, with whatever could disturb a terminal escaped. */
const char *follow_quote(struct kv_arg text, char out[256]);
/* follow_is - whether @text equals @word, ignoring case. */
bool follow_is(struct kv_arg text, const char *word);
/* follow_begins - whether @reply is an error that begins with @prefix. */
bool follow_begins(const struct kv_reply *reply, const char *prefix);
/* follow_field - the value of @name in a list of names and values, or else an empty reply. */
const struct kv_reply *follow_field(const struct kv_reply *map, const char *name);

/* ---- topology.c ---- */

/* follow_sources_open - connect to --source, or to all masters of its Redis Cluster. */
int follow_sources_open(struct follow *follow) SKEIN_MUST_CHECK;
void follow_sources_close(struct follow *follow);
struct follow_source *follow_owner(const struct follow *follow, struct kv_arg key);
/* follow_topology_check - fail if @source reports a different set of masters than before, or slots
 * that are migrating. */
int follow_topology_check(struct follow *follow, struct follow_source *source) SKEIN_MUST_CHECK;

/* ---- source.c ---- */

/* follow_send - queue the NULL-terminated @words. FOLLOW_KEY among them stands for @key. */
#define FOLLOW_KEY ""
void follow_send(struct follow *follow, struct follow_source *side, const char *const *words,
                 struct kv_arg key);
/* follow_receive - read the next reply, which may be an error. A transient error is returned as
 * -SKEIN_EAGAIN. */
int follow_receive(struct follow *follow, struct follow_source *side,
                   struct kv_reply *out_reply) SKEIN_MUST_CHECK;
/* follow_refused - fail because @side has answered @command with the error @reply. */
int follow_refused(struct follow *follow, const struct follow_source *side, const char *command,
                   const struct kv_reply *reply);
/* follow_expect - as follow_receive, but any error in reply to @command is a failure. */
int follow_expect(struct follow *follow, struct follow_source *side, const char *command,
                  struct kv_reply *out_reply) SKEIN_MUST_CHECK;
/* follow_call - follow_send and follow_expect. */
int follow_call(struct follow *follow, struct follow_source *side, const char *const *words,
                struct kv_reply *out_reply) SKEIN_MUST_CHECK;
/* follow_select - **Returns** 1; 0 if @side has no such database; an error. */
int follow_select(struct follow *follow, struct follow_source *side, uint32_t db) SKEIN_MUST_CHECK;
/* follow_read_clock - measure the clock_ahead_ms of @side. The estimate errs toward a later
 * time. */
int follow_read_clock(struct follow *follow, struct follow_source *side) SKEIN_MUST_CHECK;
int follow_source_dial(struct follow *follow, const struct follow_source *source,
                       struct skein_stream **out_stream) SKEIN_MUST_CHECK;
/* follow_source_connect - give @source a new `client`. After a failure it keeps the old client. */
int follow_source_connect(struct follow *follow, struct follow_source *source) SKEIN_MUST_CHECK;
/* follow_source_open - connect, and refuse a server that cannot be followed. */
int follow_source_open(struct follow *follow, struct follow_source *source,
                       bool *out_is_cluster) SKEIN_MUST_CHECK;
/* follow_source_check_failover - fail if Sentinels could replace the source while it is paused. */
int follow_source_check_failover(struct follow *follow,
                                 struct follow_source *source) SKEIN_MUST_CHECK;
/* follow_source_ask_offset, follow_source_take_offset - ask the source for its current offset in
 * the stream that is being followed, and read the answer. */
void follow_source_ask_offset(struct follow *follow, struct follow_source *source);
int follow_source_take_offset(struct follow *follow, struct follow_source *source,
                              uint64_t *out_offset) SKEIN_MUST_CHECK;

/* ---- replication.c ---- */

/* follow_replication_open - read @stream in the background, up to @bytes_max ahead. It owns
 * @stream. */
void follow_replication_open(struct follow_replication *replication, struct skein_stream *stream,
                             size_t bytes_max, struct skein_waitq *arrived);
void follow_replication_close(struct follow_replication *replication);
/* follow_replication_send - send the NULL-terminated @words. Call it only before
 * follow_replication_start_acks. */
void follow_replication_send(struct follow_replication *replication, const char *const *words);
/* follow_replication_start_acks - report `ack_offset` every second, and when `ack_wanted` is woken.
 */
void follow_replication_start_acks(struct follow_replication *replication);
/* follow_replication_peek - the unconsumed bytes. The view is valid until the fiber suspends. */
struct kv_arg follow_replication_peek(const struct follow_replication *replication);
void follow_replication_consume(struct follow_replication *replication, size_t count);
/* follow_replication_check - **Returns** -SKEIN_EAGAIN if the stream has ended. */
int follow_replication_check(struct follow *follow,
                             const struct follow_replication *replication) SKEIN_MUST_CHECK;
/* follow_replication_wait - wait until more than @count unconsumed bytes are buffered, or the
 * stream ends. */
int follow_replication_wait(struct follow *follow, struct follow_replication *replication,
                            size_t count) SKEIN_MUST_CHECK;

/* ---- marker.c ---- */

enum follow_stage { FOLLOW_NO_MARKER, FOLLOW_LOADING, FOLLOW_COMPLETE };

struct follow_marker {
    enum follow_stage stage;
    uint32_t layout, count;
    struct follow_position positions[FOLLOW_SOURCES_MAX];
};

/* follow_marker_format - format the sources' positions as a marker. No two calls give the same
 * text. */
void follow_marker_format(const struct follow *follow, enum follow_stage stage,
                          char out[FOLLOW_MARKER_BYTES]);
/* follow_marker_parse - parse a marker. Any other text gives the stage FOLLOW_NO_MARKER. */
void follow_marker_parse(const char *text, struct follow_marker *out);

/* ---- target.c ---- */

/* follow_target_open - read the marker, and refuse a cluster that cannot be a target. */
int follow_target_open(struct follow *follow) SKEIN_MUST_CHECK;
void follow_target_close(struct follow_target *target);
/* follow_target_retry - call @attempt with a connected `client`, at one node after another, until
 * it returns something other than -SKEIN_EAGAIN or --timeout-ms has passed. */
int follow_target_retry(struct follow *follow, int (*attempt)(struct follow *follow, void *arg),
                        void *arg) SKEIN_MUST_CHECK;
/* follow_target_call - follow_call on the target, with those retries. */
int follow_target_call(struct follow *follow, const char *const *words,
                       struct kv_reply *out_reply) SKEIN_MUST_CHECK;
/* follow_target_add - append a command to the batch. */
void follow_target_add(struct follow_target *target, const struct kv_arg *argv, uint32_t argc);
void follow_target_select(struct follow_target *target, uint32_t db);
bool follow_target_is_full(const struct follow_target *target);
/* follow_target_commit - apply the batch exactly once, and set the marker to @marker in the same
 * transaction. An empty @marker removes the marker. */
int follow_target_commit(struct follow *follow, const char *marker) SKEIN_MUST_CHECK;
/* follow_target_advance - commit the batch with the sources' positions as its marker. */
int follow_target_advance(struct follow *follow) SKEIN_MUST_CHECK;

/* ---- guard.c ---- */

/* follow_guard_check - fail if the operator has let other clients write to the copy. */
int follow_guard_check(struct follow *follow) SKEIN_MUST_CHECK;
/* follow_guard_begin, follow_guard_end - make the target refuse the writes of other clients, or
 * accept them again. Both wait until its nodes do. */
int follow_guard_begin(struct follow *follow) SKEIN_MUST_CHECK;
int follow_guard_end(struct follow *follow) SKEIN_MUST_CHECK;

/* ---- sync.c ---- */

/* follow_sync - open the streams at the marker's positions, after a full copy if that is
 * needed. */
int follow_sync(struct follow *follow) SKEIN_MUST_CHECK;

/* ---- apply.c ---- */

/* follow_apply - apply the streams until @source has reached @offset, and take it no further. */
int follow_apply(struct follow *follow, struct follow_source *source,
                 uint64_t offset) SKEIN_MUST_CHECK;
/* follow_catch_up - apply everything that @source has written by now. NULL means all sources. */
int follow_catch_up(struct follow *follow, struct follow_source *source) SKEIN_MUST_CHECK;
/* follow_drain - apply the commands that were already received. Call it before reconnecting,
 * because the sources' backlogs may no longer have them. **Returns** -SKEIN_EAGAIN, or another
 * error. */
int follow_drain(struct follow *follow) SKEIN_MUST_CHECK;
/* follow_keep_up - apply the streams, and copy the keys of rejected commands, until a failure. */
int follow_keep_up(struct follow *follow) SKEIN_MUST_CHECK;

/* ---- keys.c ---- */

struct table *follow_keys_open(void);
uint64_t follow_keys_count(struct table *keys);
/* follow_keys_take - remove up to @count_max keys of one source and database from @keys, and from
 * the suspects. **Ownership**: bytes_unref each `row`. **Returns** their number. */
uint32_t follow_keys_take(struct follow *follow, struct table *keys, struct follow_key *out_keys,
                          uint32_t count_max);
bool follow_is_marker(uint32_t db, struct kv_arg name);
/* follow_suspect - note that the key @name of database @db may differ. */
void follow_suspect(struct follow *follow, uint32_t db, struct kv_arg name);
/* follow_suspect_command - make a suspect of every key that the command may have changed. Skein
 * must know the command. */
void follow_suspect_command(struct follow *follow, uint32_t db, const struct kv_arg *argv,
                            uint32_t argc);
bool follow_is_suspect(struct follow *follow, const struct follow_key *key);

/* A scan of one database. To initialize it, set `side` and `db`, and zero the rest. */
struct follow_scan {
    struct follow_source *side;
    uint32_t db;
    struct kv_reply names; /* the current page; kv_reply_deinit it if the scan is abandoned */
    char cursor[32];
};
/* follow_scan_next - **Returns** 1 with the next page of names; 0 at the end; an error. */
int follow_scan_next(struct follow *follow, struct follow_scan *scan) SKEIN_MUST_CHECK;

/* ---- copy.c ---- */

/* follow_copy_key - replace the target's key by the source's. It may instead leave the key a
 * suspect, to be tried again. **Returns** -SKEIN_EFORMAT if the target cannot hold the value. */
int follow_copy_key(struct follow *follow, const struct follow_key *key) SKEIN_MUST_CHECK;
/* follow_copy_rejected - copy the suspects, outside the cut-over. */
int follow_copy_rejected(struct follow *follow) SKEIN_MUST_CHECK;

/* ---- value.c ---- */

/* The replies of PEXPIRETIME that are not times. */
enum { FOLLOW_PERSISTENT = -1, FOLLOW_ABSENT = -2 };
/* Two clocks count as agreeing if they differ by at most this much. */
#define FOLLOW_CLOCK_SLACK_MS 2000

/* The value of a key on one side. A zeroed struct means that the key is absent. */
struct follow_value {
    const struct follow_type *type; /* NULL: absent */
    int64_t expiry_ms;              /* since 1970, or FOLLOW_PERSISTENT */
    uint64_t digest;                /* covers everything except `fields` */
    struct follow_hash_field *fields;
    size_t field_count, field_capacity;
    struct wire_writer field_names;
    bool has_pending; /* a stream with entries that are delivered and not acknowledged */
};

/* follow_is_exact - whether expiries of keys are compared and copied as absolute times. Otherwise
 * they are durations, because the source is too old or the clocks do not agree. */
bool follow_is_exact(const struct follow *follow, const struct follow_source *source);
/* follow_values_read - read @keys, of one source and database, from @side into @values. */
int follow_values_read(struct follow *follow, struct follow_source *side,
                       const struct follow_key *keys, struct follow_value *values,
                       uint32_t count) SKEIN_MUST_CHECK;
/* follow_values_equal - compare both values, ignoring whatever expires by @horizon_ms. The expiries
 * of the keys may differ by @slack_ms. */
bool follow_values_equal(const struct follow_value *a, const struct follow_value *b,
                         int64_t horizon_ms, int64_t slack_ms);
void follow_value_deinit(struct follow_value *value);

/* ---- compare.c ---- */

/* follow_compare_page - take some keys out of @todo, and compare them. Those that are equal stop
 * being suspects, and those that differ are copied again. @is_final: the source's writes have
 * stopped. **Returns** the number of keys, which is 0 if @todo is empty. */
int follow_compare_page(struct follow *follow, struct table *todo, bool is_final) SKEIN_MUST_CHECK;

/* ---- functions.c ---- */

/* follow_compare_functions - compare the libraries. If they differ, copy them again and set
 * `functions_changed`. */
int follow_compare_functions(struct follow *follow) SKEIN_MUST_CHECK;

/* ---- modules.c ---- */

struct rdb_module_data;
/* follow_leave_out - report skipped module data. It serves as rdb_module_skipper.left_out. */
void follow_leave_out(void *follow, const struct rdb_module_data *data);
void follow_leave_out_command(struct follow *follow, const char *name);
/* follow_learn_command - ask @source, once, about a command that Skein lacks. */
int follow_learn_command(struct follow *follow, struct follow_source *source,
                         struct kv_arg name) SKEIN_MUST_CHECK;
/* follow_skip_command - skip a command that is known to be a module's, without a round trip.
 * **Returns** false if the source must be asked for the command's keys. */
bool follow_skip_command(struct follow *follow, struct follow_source *source,
                         const struct kv_arg *argv, uint32_t argc);
/* follow_check_type - handle a source's key whose @type Skein lacks. **Returns** 0 if the key is
 * skipped. */
int follow_check_type(struct follow *follow, const struct follow_key *key,
                      struct kv_arg type) SKEIN_MUST_CHECK;

/* ---- cut_over.c ---- */

/* follow_cut_over - make both sides equal, stop the source's writes, and remove the marker. */
int follow_cut_over(struct follow *follow) SKEIN_MUST_CHECK;

#endif
