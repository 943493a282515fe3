/* SPDX-License-Identifier: Apache-2.0 */
/* The handshake of a replica, and the full copy when the source cannot continue at the marker. */
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "app/follow/follow.h"
#include "app/snapshot/rdb.h"
#include "kv/machine/keyspace.h"
#include "skein/file.h"
#include "skein/shard.h"

#define LINE_BYTES 256
#define END_MARK_BYTES 40
#define PIECE_BYTES ((size_t)1 << 20)

/* Skips the empty lines with which the source shows that it is still making its snapshot. */
static int
read_line(struct follow *follow, char out[LINE_BYTES])
{
    for (;;) {
        struct kv_arg data = follow_feed_peek(&follow->feed);
        const uint8_t *end = memchr(data.data, '\n', data.count);
        if (!end && data.count > KV_RESP_LINE_BYTES_MAX)
            return follow_fail(follow, -SKEIN_EPROTO, "the source does not answer as Redis does");
        if (!end) {
            int rc = follow_feed_wait(follow, data.count, SKEIN_NEVER);
            if (rc < 0)
                return rc;
            continue;
        }
        size_t count = (size_t)(end - data.data);
        follow_quote((struct kv_arg){data.data, count - (count > 0 && end[-1] == '\r')}, out);
        follow_feed_consume(&follow->feed, count + 1);
        if (*out)
            return 0;
    }
}

/* A snapshot comes as "$LENGTH", or as "$EOF:MARK" and ends with the same 40 bytes. After the mark
 * the source sends nothing before our first acknowledgement. */
static int
download(struct follow *follow, int file)
{
    char head[LINE_BYTES] = "";
    int rc = read_line(follow, head);
    if (rc < 0)
        return rc;
    bool marked = strncmp(head, "$EOF:", 5) == 0 && strlen(head) == 5 + END_MARK_BYTES;
    uint64_t all_bytes = marked ? UINT64_MAX : strtoull(head + 1, NULL, 10), done_bytes = 0;
    if (head[0] != '$' || all_bytes == 0)
        return follow_fail(follow, -SKEIN_EAGAIN, "the source sends no snapshot: %s", head);
    size_t held = marked ? END_MARK_BYTES : 0;
    uint8_t *piece = mem_alloc(PIECE_BYTES);
    while (rc == 0 && done_bytes < all_bytes) {
        struct kv_arg data = follow_feed_peek(&follow->feed);
        if (marked && data.count == held && memcmp(data.data, head + 5, held) == 0) {
            follow_feed_consume(&follow->feed, held);
            break;
        }
        if (data.count <= held) {
            rc = follow_feed_wait(follow, data.count, SKEIN_NEVER);
            continue;
        }
        size_t count = data.count - held < PIECE_BYTES ? data.count - held : PIECE_BYTES;
        count = all_bytes - done_bytes < count ? (size_t)(all_bytes - done_bytes) : count;
        memcpy(piece, data.data, count);
        follow_feed_consume(&follow->feed, count);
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
    follow->report_after_ns = skein_deadline_in(FOLLOW_SECOND_NS);
    follow_say(follow, "copying the snapshot: %s %" PRIu64 " of %" PRIu64 " MiB", what,
               done_bytes >> 20, all_bytes >> 20);
}

/* The old copy is deleted only once the new snapshot has proved to be readable. A crash after that
 * leaves a marker with the offset "loading", and the next run copies everything again. */
static int
load(struct follow *follow, const char *path)
{
    struct kv_import import = {0};
    const struct backup_progress progress = {show_progress, follow};
    const struct snapshot_load job = {.path = path,
                                      .nodes = &follow->options->nodes,
                                      .timeout_ns = follow->options->timeout_ns,
                                      .replace = true,
                                      .progress = &progress};
    char why[512] = "", marker[FOLLOW_MARKER_BYTES];
    int rc = snapshot_check_rdb(path, 1, &progress, &import, why);
    kv_import_close(&import);
    if (rc == 0) {
        follow_target_add(&follow->target, (struct kv_arg[]){follow_word("FLUSHALL")}, 1);
        follow_target_add(&follow->target,
                          (struct kv_arg[]){follow_word("FUNCTION"), follow_word("FLUSH")}, 2);
        snprintf(marker, sizeof marker, "1 %s loading 0 %016" PRIx64, follow->position.history,
                 skein_random());
        if ((rc = follow_target_commit(follow, marker)) < 0)
            return rc;
        follow->may_replace = false;
        import = (struct kv_import){0};
        rc = snapshot_load(&job, &import, why);
        kv_import_close(&import);
    }
    if (rc == 0)
        return follow_target_advance(follow);
    const char *cause = strncmp(why, path, strlen(path)) == 0 ? why + strlen(path) + 2 : why;
    return follow_fail(follow, rc, "the source's snapshot cannot be loaded: %s", cause);
}

static int
copy_all(struct follow *follow)
{
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/skein-follow-XXXXXX", follow->options->temporary_dir);
    int file = mkstemp(path);
    if (file < 0)
        return follow_fail(follow, -SKEIN_EINVALID, "--temporary-dir %s: %s",
                           follow->options->temporary_dir, skein_error_text(-errno));
    /* Without a name, the file disappears however this process ends. */
    (void)unlink(path);
    snprintf(path, sizeof path, "/proc/self/fd/%d", file);
    int rc = download(follow, file);
    if (rc == 0) {
        follow_feed_start_acks(&follow->feed);
        rc = load(follow, path);
    }
    close(file);
    return rc;
}

static int
count_keys(struct follow *follow, void *arg)
{
    struct kv_reply reply;
    kv_client_send(follow->target.client,
                   (struct kv_arg[]){follow_word("FUNCTION"), follow_word("LIST")}, 2);
    int rc = follow_target_receive(follow, &reply);
    *(int64_t *)arg = (int64_t)reply.element_count;
    for (uint32_t db = 0; rc == 0 && db < KV_DB_COUNT; db++) {
        kv_reply_deinit(&reply);
        follow_send_select(follow->target.client, db);
        kv_client_send(follow->target.client, (struct kv_arg[]){follow_word("DBSIZE")}, 1);
        rc = follow_target_receive(follow, &reply);
        kv_reply_deinit(&reply);
        if (rc == 0)
            rc = follow_target_receive(follow, &reply);
        *(int64_t *)arg += reply.integer;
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

/* **Returns** whether the marker names a complete copy. `history` is also set for an incomplete
 * one. */
static bool
parse_marker(const char *marker, struct follow_position *out)
{
    char offset[24], db[4];
    int64_t offset_value, db_value;
    *out = (struct follow_position){0};
    if (sscanf(marker, "1 %40s %23s %3s", out->history, offset, db) != 3 ||
        !kv_resp_integer(offset, strlen(offset), &offset_value) ||
        !kv_resp_integer(db, strlen(db), &db_value))
        return false;
    out->offset = (uint64_t)offset_value;
    out->db = (uint32_t)db_value;
    return true;
}

static int
handshake(struct follow *follow, bool continues, char out_answer[LINE_BYTES])
{
    struct skein_stream *stream;
    char offset[24];
    int rc = follow_source_dial(follow, &stream);
    if (rc < 0)
        return rc;
    follow_feed_open(&follow->feed, stream, follow->options->buffer_bytes);
    follow_feed_send(&follow->feed,
                     (const char *[]){"REPLCONF", "capa", "eof", "capa", "psync2", NULL});
    if ((rc = read_line(follow, out_answer)) < 0)
        return rc;
    snprintf(offset, sizeof offset, "%" PRIu64, follow->position.offset + 1);
    follow_feed_send(&follow->feed,
                     (const char *[]){"PSYNC", continues ? follow->position.history : "?",
                                      continues ? offset : "-1", NULL});
    return read_line(follow, out_answer);
}

int
follow_sync(struct follow *follow)
{
    struct follow_position *position = &follow->position;
    char answer[LINE_BYTES] = "", history[FOLLOW_HISTORY_BYTES], offset[24];
    bool complete = parse_marker(follow->target.marker, position);
    int rc = *position->history || follow->may_replace ? 0 : check_empty(follow);
    if (rc < 0 || (rc = handshake(follow, complete, answer)) < 0)
        return rc;
    if (complete && strncmp(answer, "+CONTINUE", 9) == 0) {
        /* After a failover of the source, the same history goes on under a new id. */
        (void)!sscanf(answer, "+CONTINUE %40s", position->history);
        follow->may_replace = false;
        follow->feed.ack_offset = position->offset;
        follow_feed_start_acks(&follow->feed);
        follow_say(follow, "continuing after offset %" PRIu64, position->offset);
        return 0;
    }
    if (sscanf(answer, "+FULLRESYNC %40s %23s", history, offset) != 2) {
        bool passes =
            strstr(answer, "-NOMASTERLINK") == answer || strstr(answer, "-LOADING") == answer;
        return follow_fail(follow, passes ? -SKEIN_EAGAIN : -SKEIN_EREFUSED,
                           "the source does not let this user replicate (%s); allow PSYNC and "
                           "REPLCONF, or import an RDB file with skein snapshot load",
                           answer);
    }
    /* A source that has restarted may be empty, and then the cluster holds the last copy. */
    if (complete && strcmp(history, position->history) != 0 && !follow->may_replace)
        return follow_fail(follow, -SKEIN_EREFUSED,
                           "the source is not the one that was copied, or it has restarted and may "
                           "have lost data; the cluster keeps its copy. Give --replace to delete "
                           "that and copy the source again");
    if (complete)
        follow_say(follow,
                   "the source no longer has the writes after offset %" PRIu64
                   ", so everything is copied again; a larger repl-backlog-size avoids this",
                   position->offset);
    *position = (struct follow_position){.offset = strtoull(offset, NULL, 10)};
    memcpy(position->history, history, sizeof history);
    return copy_all(follow);
}
