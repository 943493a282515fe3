/* SPDX-License-Identifier: Apache-2.0 */
/* The handshake of a replica, and the full copy when the source cannot continue at the marker. */
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "app/follow/follow.h"
#include "kv/server/conn/following.h"
#include "app/backup/snapshot/rdb.h"
#include "kv/machine/keyspace/keyspace.h"
#include "skein/file.h"
#include "skein/shard.h"

#define LINE_BYTES 256
#define END_MARK_BYTES 40
/* Valkey sends expiring fields only to a replica that announces a version which can read them. */
#define VALKEY_VERSION "9.0.0"
#define PIECE_BYTES ((size_t)1 << 20)

/* Skips the empty lines with which the source shows that it is still making its snapshot. */
static int
read_line(struct follow *follow, struct follow_replication *replication, char out[LINE_BYTES])
{
    for (;;) {
        struct kv_arg data = follow_replication_peek(replication);
        const uint8_t *end = memchr(data.data, '\n', data.count);
        if (!end && data.count > KV_RESP_LINE_BYTES_MAX)
            return follow_fail(follow, -SKEIN_EPROTO, "the source does not answer as Redis does");
        if (!end) {
            int rc = follow_replication_wait(follow, replication, data.count);
            if (rc < 0)
                return rc;
            continue;
        }
        size_t count = (size_t)(end - data.data);
        follow_quote((struct kv_arg){data.data, count - (count > 0 && end[-1] == '\r')}, out);
        follow_replication_consume(replication, count + 1);
        if (*out)
            return 0;
    }
}

/* A snapshot comes as "$LENGTH", or as "$EOF:MARK" and ends with the same 40 bytes. After the mark
 * the source sends nothing before our first acknowledgement. */
static int
download(struct follow *follow, struct follow_replication *replication, int file)
{
    char head[LINE_BYTES] = "";
    int rc = read_line(follow, replication, head);
    if (rc < 0)
        return rc;
    bool marked = strncmp(head, "$EOF:", 5) == 0 && strlen(head) == 5 + END_MARK_BYTES;
    uint64_t all_bytes = marked ? UINT64_MAX : strtoull(head + 1, NULL, 10), done_bytes = 0;
    if (head[0] != '$' || all_bytes == 0)
        return follow_fail(follow, -SKEIN_EAGAIN, "the source sends no snapshot: %s", head);
    size_t held = marked ? END_MARK_BYTES : 0;
    uint8_t *piece = mem_alloc(PIECE_BYTES);
    while (rc == 0 && done_bytes < all_bytes) {
        struct kv_arg data = follow_replication_peek(replication);
        if (marked && data.count == held && memcmp(data.data, head + 5, held) == 0) {
            follow_replication_consume(replication, held);
            break;
        }
        if (data.count <= held) {
            rc = follow_replication_wait(follow, replication, data.count);
            continue;
        }
        size_t count = data.count - held < PIECE_BYTES ? data.count - held : PIECE_BYTES;
        count = all_bytes - done_bytes < count ? (size_t)(all_bytes - done_bytes) : count;
        memcpy(piece, data.data, count);
        follow_replication_consume(replication, count);
        rc = skein_file_pwrite(file, piece, count, done_bytes, 0);
        if (rc < 0)
            follow_fail(follow, rc,
                        "the snapshot cannot be written to %s (%s); see --temporary-dir",
                        follow->options->temporary_dir, skein_error_text(rc));
        done_bytes += count;
        follow_say(follow, "receiving the snapshot: %" PRIu64 " MiB", done_bytes >> 20);
    }
    mem_free(piece);
    return rc;
}

static void
show_progress(void *owner, const char *what, uint64_t done_bytes, uint64_t all_bytes)
{
    struct follow *follow = owner;
    if (skein_now_ns() < follow->report_after_ns)
        return;
    follow->report_after_ns = skein_deadline_in(SECOND_NS);
    follow_say(follow, "copying the snapshot: %s %" PRIu64 " of %" PRIu64 " MiB", what,
               done_bytes >> 20, all_bytes >> 20);
}

/* Checks the snapshot in @file or, if @loads, writes it to the target. */
static int
read_snapshot(struct follow *follow, struct follow_source *source, int file, bool loads)
{
    char path[32], why[512] = "";
    struct kv_import import = {0};
    struct snapshot_changes changes;
    const struct backup_progress progress = {show_progress, follow};
    const struct rdb_module_skipper skipper = {follow_leave_out, follow};
    const struct snapshot_load job = {.path = path,
                                      .nodes = &follow->options->nodes,
                                      .timeout_ns = follow->options->timeout_ns,
                                      .existing = SNAPSHOT_REPLACE,
                                      .progress = &progress,
                                      .client_name = KV_FOLLOWER_NAME,
                                      .skipper = follow->options->skip_modules ? &skipper : NULL};
    snprintf(path, sizeof path, "/proc/self/fd/%d", file);
    int rc =
        loads ? snapshot_load(&job, &import, &changes, why)
              : snapshot_check_rdb(path, 1, &progress, snapshot_quiet_skipper(&job), &import, why);
    /* A replica relays its master's stream, and so cannot begin it with a SELECT. */
    source->position.db = import.stream_db;
    kv_import_close(&import);
    if (rc == 0)
        return 0;
    const char *cause = strncmp(why, path, strlen(path)) == 0 ? why + strlen(path) + 2 : why;
    return follow_fail(follow, rc, "the source's snapshot cannot be loaded: %s", cause);
}

/* The old copy is deleted only once all new snapshots have proved to be readable. A crash after
 * that leaves a marker with the offset "loading", and the next run copies everything again. */
static int
load(struct follow *follow, const int *files)
{
    char marker[FOLLOW_MARKER_BYTES];
    int rc = 0;
    for (uint32_t i = 0; rc == 0 && i < follow->source_count; i++)
        rc = read_snapshot(follow, &follow->sources[i], files[i], false);
    if (rc < 0)
        return rc;
    follow_target_add(&follow->target, (struct kv_arg[]){kv_arg_of("FLUSHALL")}, 1);
    follow_target_add(&follow->target, (struct kv_arg[]){kv_arg_of("FUNCTION"), kv_arg_of("FLUSH")},
                      2);
    follow_marker_format(follow, FOLLOW_LOADING, marker);
    if ((rc = follow_target_commit(follow, marker)) < 0)
        return rc;
    follow->may_replace = false;
    for (uint32_t i = 0; rc == 0 && i < follow->source_count; i++)
        rc = read_snapshot(follow, &follow->sources[i], files[i], true);
    return rc < 0 ? rc : follow_target_advance(follow);
}

static int
receive_snapshot(struct follow *follow, struct follow_source *source, int *out_file)
{
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/skein-follow-XXXXXX", follow->options->temporary_dir);
    *out_file = mkstemp(path);
    if (*out_file < 0)
        return follow_fail(follow, -SKEIN_EINVALID, "--temporary-dir %s: %s",
                           follow->options->temporary_dir, skein_error_text(-errno));
    /* Without a name, the file disappears however this process ends. */
    (void)unlink(path);
    int rc = download(follow, &source->replication, *out_file);
    if (rc == -SKEIN_EAGAIN)
        follow_fail(follow, rc,
                    "%s; its snapshot did not arrive, and its log says why: saving may have "
                    "failed, or its client-output-buffer-limit for replicas may be too low",
                    follow->why);
    if (rc == 0)
        follow_replication_start_acks(&source->replication);
    return rc;
}

static int
count_keys(struct follow *follow, void *arg)
{
    struct kv_reply reply;
    int64_t *count = arg;
    int rc = follow_call(follow, NULL, (const char *[]){"FUNCTION", "LIST", NULL}, &reply);
    *count = (int64_t)reply.element_count;
    for (uint32_t db = 0; rc == 0 && db < KV_DB_COUNT; db++) {
        kv_reply_deinit(&reply);
        if ((rc = follow_select(follow, NULL, db)) > 0)
            rc = follow_call(follow, NULL, (const char *[]){"DBSIZE", NULL}, &reply);
        *count += reply.integer;
    }
    kv_reply_deinit(&reply);
    return rc;
}

static int
check_empty(struct follow *follow)
{
    int64_t count = 0;
    int rc = follow_target_retry(follow, count_keys, &count);
    if (rc == 0 && count > 0)
        return follow_fail(follow, -SKEIN_EEXIST,
                           "the cluster has keys or functions, and is not following a source; use "
                           "an empty cluster, or give --replace to delete them");
    return rc;
}

/* A server that does not know an option answers with an error, which does no harm. */
static int
greet(struct follow *follow, struct follow_source *source)
{
    struct skein_stream *stream;
    char answer[LINE_BYTES];
    follow_replication_close(&source->replication);
    int rc = follow_source_dial(follow, source, &stream);
    if (rc < 0)
        return rc;
    follow_replication_open(&source->replication, stream, follow->replication_bytes_max,
                            &follow->arrived);
    follow_replication_send(&source->replication,
                            (const char *[]){"REPLCONF", "capa", "eof", "capa", "psync2", NULL});
    follow_replication_send(&source->replication,
                            (const char *[]){"REPLCONF", "version", VALKEY_VERSION, NULL});
    rc = read_line(follow, &source->replication, answer);
    return rc < 0 ? rc : read_line(follow, &source->replication, answer);
}

enum { STREAM_CONTINUES, SNAPSHOT_FOLLOWS };

/* Asks for the stream after @from, or with NULL for a snapshot, and sets the source's position.
 * **Returns** one of the above, or an error. */
static int
handshake(struct follow *follow, struct follow_source *source, const struct follow_position *from)
{
    struct follow_position *position = &source->position;
    char answer[LINE_BYTES] = "", offset[24] = "-1";
    int rc = greet(follow, source);
    if (rc < 0)
        return rc;
    if (from)
        snprintf(offset, sizeof offset, "%" PRIu64, from->offset + 1);
    follow_replication_send(&source->replication,
                            (const char *[]){"PSYNC", from ? from->history : "?", offset, NULL});
    if ((rc = read_line(follow, &source->replication, answer)) < 0)
        return rc;
    if (from && strncmp(answer, "+CONTINUE", 9) == 0) {
        *position = *from;
        /* After a failover of the source, the same history goes on under a new id. */
        (void)!sscanf(answer, "+CONTINUE %40s", position->history);
        source->replication.ack_offset = position->offset;
        follow_replication_start_acks(&source->replication);
        follow_say(follow, "continuing after offset %" PRIu64, position->offset);
        return STREAM_CONTINUES;
    }
    if (sscanf(answer, "+FULLRESYNC %40s %23s", position->history, offset) == 2) {
        position->offset = strtoull(offset, NULL, 10);
        return SNAPSHOT_FOLLOWS;
    }
    bool passes = strstr(answer, "-NOMASTERLINK") == answer || strstr(answer, "-LOADING") == answer;
    return follow_fail(follow, passes ? -SKEIN_EAGAIN : -SKEIN_EREFUSED,
                       "the source does not let this user replicate (%s); allow PSYNC and "
                       "REPLCONF, or import an RDB file with skein snapshot load",
                       answer);
}

/* Fetches one snapshot at a time, so that the masters do not all fork at once. @offering, unless
 * NULL, has announced its snapshot already, and goes first. */
static int
copy_all(struct follow *follow, struct follow_source *offering, bool must_be_empty)
{
    int files[FOLLOW_SOURCES_MAX];
    memset(files, -1, sizeof files);
    int rc = offering ? receive_snapshot(follow, offering, &files[offering - follow->sources]) : 0;
    for (uint32_t i = 0; rc == 0 && i < follow->source_count; i++) {
        struct follow_source *source = &follow->sources[i];
        if (source != offering && (rc = handshake(follow, source, NULL)) == SNAPSHOT_FOLLOWS)
            rc = receive_snapshot(follow, source, &files[i]);
    }
    /* Only now, so that a source that cannot be copied does not stop the cluster's writes. */
    if (rc == 0)
        rc = follow_guard_begin(follow);
    /* A client may have written during the download. */
    if (rc == 0 && must_be_empty && (rc = check_empty(follow)) == -SKEIN_EEXIST)
        (void)!follow_guard_end(follow);
    if (rc == 0)
        rc = load(follow, files);
    for (uint32_t i = 0; i < follow->source_count; i++)
        if (files[i] >= 0)
            close(files[i]);
    /* A source with a `timeout` has closed the idle connection. If it cannot be replaced, the next
     * question fails. */
    for (uint32_t i = 0; rc == 0 && i < follow->source_count; i++)
        (void)!follow_source_connect(follow, &follow->sources[i]);
    return rc;
}

/* A source that has restarted may be empty, and then the cluster holds the last copy. So that copy
 * is deleted without --replace only if the sources still have every history that it came from. */
static int
check_histories(struct follow *follow, const struct follow_marker *marker)
{
    for (uint32_t i = 0; i < marker->count && !follow->may_replace; i++) {
        bool is_known = false;
        for (uint32_t s = 0; s < follow->source_count; s++)
            is_known |=
                strcmp(marker->positions[i].history, follow->sources[s].position.history) == 0;
        if (!is_known)
            return follow_fail(follow, -SKEIN_EREFUSED,
                               "the source is not the one that was copied, or it has restarted and "
                               "may have lost data; the cluster keeps its copy. Give --replace to "
                               "delete that and copy the source again");
    }
    return 0;
}

/* Continues at @marker if every source can, and otherwise copies all sources again. */
static int
resume(struct follow *follow, struct follow_marker *marker)
{
    struct follow_source *offering = NULL;
    bool same_layout =
        marker->layout == follow->topology.layout && marker->count == follow->source_count;
    for (uint32_t i = 0; same_layout && !offering && i < follow->source_count; i++) {
        int rc = handshake(follow, &follow->sources[i], &marker->positions[i]);
        if (rc < 0)
            return rc;
        if (rc == SNAPSHOT_FOLLOWS)
            offering = &follow->sources[i];
        else
            marker->positions[i] = follow->sources[i].position;
    }
    if (same_layout && !offering) {
        follow->may_replace = false;
        return follow_guard_begin(follow);
    }
    int rc = check_histories(follow, marker);
    if (rc < 0)
        return rc;
    if (offering)
        follow_say(follow,
                   "the source no longer has the writes after offset %" PRIu64
                   ", so everything is copied again; a larger repl-backlog-size avoids this",
                   marker->positions[offering - follow->sources].offset);
    else
        follow_say(follow, "the source's slots have moved, so everything is copied again");
    return copy_all(follow, offering, false);
}

int
follow_sync(struct follow *follow)
{
    struct follow_marker marker;
    follow_marker_parse(follow->target.marker, &marker);
    bool has_copy = marker.stage == FOLLOW_COMPLETE || marker.stage == FOLLOW_LOADING;
    int rc = has_copy ? follow_guard_check(follow) : 0;
    if (rc == 0 && marker.stage == FOLLOW_COMPLETE)
        return resume(follow, &marker);
    bool must_be_empty = !has_copy && !follow->may_replace;
    if (must_be_empty)
        rc = check_empty(follow);
    return rc < 0 ? rc : copy_all(follow, NULL, must_be_empty);
}
