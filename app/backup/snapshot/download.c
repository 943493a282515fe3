/* SPDX-License-Identifier: Apache-2.0 */
#include "app/backup/snapshot/internal.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "app/manage/call.h"
#include "app/progress.h"
#include "base/amount.h"
#include "base/mem.h"
#include "base/wire.h"
#include "skein/shard.h"

#define PIECE_BYTES ((size_t)256 << 10)
#define LINE_BYTES 600

struct download {
    const struct snapshot_download *job;
    struct backup_sink *sink;
    char *why;
    /* The bytes come from one of these. */
    struct skein_stream *stream;
    struct admin_response *response;
    struct progress_bar bar;
    uint64_t bytes, expected_bytes;
    char line[LINE_BYTES];
    uint8_t buffer[PIECE_BYTES];
    struct wire_reader unread; /* of the buffer */
};

static bool
begins(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

static uint64_t
deadline_ns(const struct download *download)
{
    return skein_deadline_in(download->job->timeout_ns);
}

/* ---- reading ---- */

/* **Returns** 0 once there are unread bytes; -SKEIN_EEOF; the connection's error. */
static int
fill(struct download *download)
{
    ssize_t count;
    if (wire_left(&download->unread) > 0)
        return 0;
    if (download->stream)
        count = skein_stream_read(download->stream, download->buffer, PIECE_BYTES,
                                  deadline_ns(download));
    else
        count = admin_response_read(download->response, download->buffer, PIECE_BYTES,
                                    deadline_ns(download));
    if (count <= 0)
        return count < 0 ? (int)count : -SKEIN_EEOF;
    download->unread = wire_reader_of(download->buffer, (size_t)count);
    return 0;
}

static int
read_line(struct download *download)
{
    char *line = download->line;
    size_t count = 0;
    int rc = 0;
    while (count < LINE_BYTES - 1 && (count == 0 || line[count - 1] != '\n') &&
           (rc = fill(download)) == 0)
        line[count++] = (char)wire_get_u8(&download->unread);
    line[count] = '\0';
    line[strcspn(line, "\r\n")] = '\0';
    return rc;
}

static int
copy(struct download *download, uint64_t left)
{
    int rc = 0;
    while (left > 0 && rc == 0 && (rc = fill(download)) == 0) {
        size_t count = amount_min(left, wire_left(&download->unread));
        rc = download->sink->write(download->sink, wire_get_raw(&download->unread, count), count);
        download->bytes += count;
        left -= count;
        if (download->expected_bytes > 0)
            download->expected_bytes = amount_max(download->expected_bytes, download->bytes);
        progress_bar_show(&download->bar, "received", download->bytes, download->expected_bytes);
    }
    return rc;
}

/* The current line is what the node says instead of sending more. */
static int
fail_with_line(struct download *download)
{
    snprintf(download->why, 512, "the node answers: %.490s", download->line);
    return begins(download->line, "-" BACKUP_AGAIN) ? -SKEIN_EAGAIN : -SKEIN_EPROTO;
}

static int
receive_string(struct download *download)
{
    if (download->line[0] != '$')
        return fail_with_line(download);
    return copy(download, strtoull(download->line + 1, NULL, 10));
}

/* The first line announces pieces, which end with OK. */
static int
receive(struct download *download)
{
    static const char announcement[] = "+" BACKUP_ANNOUNCEMENT, missing[] = "+" BACKUP_MISSING " ";
    if (!begins(download->line, announcement))
        return fail_with_line(download);
    download->expected_bytes = strtoull(download->line + strlen(announcement), NULL, 10);
    int rc;
    while ((rc = read_line(download)) == 0 && strcmp(download->line, "+OK") != 0) {
        if (begins(download->line, missing)) {
            progress_bar_clear(&download->bar);
            fprintf(stderr,
                    "skein snapshot: warning: the backup LACKS %s, which has no replica on "
                    "any node that answers\n",
                    download->line + strlen(missing));
            continue;
        }
        if ((rc = receive_string(download)) < 0 || (rc = read_line(download)) < 0)
            break;
        if (download->bytes == 0)
            progress_bar_show(&download->bar, "the node prepares the backup; received", 0, 0);
    }
    return rc;
}

/* ---- the client port ---- */

static int
ask(struct download *download)
{
    char command[96];
    bool is_stale = download->job->is_stale, is_partial = download->job->is_partial;
    snprintf(command, sizeof command,
             "*%d\r\n$5\r\nSKEIN\r\n$8\r\nSNAPSHOT\r\n%s$6\r\nPIECES\r\n%s",
             3 + is_stale + is_partial, is_stale ? "$5\r\nSTALE\r\n" : "",
             is_partial ? "$7\r\nPARTIAL\r\n" : "");
    int rc = skein_stream_write(download->stream, command, strlen(command), deadline_ns(download));
    return rc < 0 ? rc : read_line(download);
}

static int
fetch_by_resp(struct download *download)
{
    int rc = nodes_open_stream(&download->stream, download->job->addr, deadline_ns(download));
    if (rc < 0)
        return rc;
    rc = ask(download);
    if (rc == 0)
        rc = receive(download);
    skein_stream_close(download->stream);
    return rc;
}

/* ---- the management API ---- */

static int
fetch_by_api(struct download *download)
{
    struct manage_result result;
    const struct admin_request request = {
        admin_operation_find("stream-backup"),
        json_pack("{s:b,s:b}", "pieces", true, "stale", download->job->is_stale)};
    int rc;
    if (download->job->is_partial) /* an older node would refuse the argument */
        json_object_set_new(request.args, "partial", json_true());
    if (manage_send(&request, &result, deadline_ns(download))) {
        download->response = result.response;
        if ((rc = read_line(download)) == 0)
            rc = receive(download);
    } else {
        snprintf(download->why, 512, "%.500s", result.why);
        rc = -SKEIN_EREFUSED;
    }
    manage_result_deinit(&result);
    json_decref(request.args);
    if (rc < 0 && !download->why[0])
        snprintf(download->why, 512, "the node stopped sending (%s); nothing was saved: save again",
                 skein_error_text(rc));
    return rc;
}

int
snapshot_download(void *arg, struct backup_sink *sink, char out_why[512])
{
    struct download *download = mem_zalloc(sizeof *download);
    download->job = arg;
    download->sink = sink;
    download->why = out_why;
    download->bar = progress_bar_begin();
    int rc = download->job->addr ? fetch_by_resp(download) : fetch_by_api(download);
    progress_bar_clear(&download->bar);
    mem_free(download);
    return rc;
}
