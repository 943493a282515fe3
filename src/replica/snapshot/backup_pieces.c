/* SPDX-License-Identifier: Apache-2.0 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/list.h"
#include "replica/snapshot/backup_sink.h"
#include "skein/error.h"

static int
put(struct backup_pieces *pieces, const void *data, size_t count)
{
    if (pieces->failure == 0 && count > 0)
        pieces->failure = pieces->put(pieces->arg, data, count);
    return pieces->failure;
}

static void
announce(struct backup_pieces *pieces)
{
    char line[64];
    if (pieces->is_announced)
        return;
    pieces->is_announced = true;
    snprintf(line, sizeof line, "+" BACKUP_ANNOUNCEMENT " %" PRIu64 "\r\n",
             pieces->sink.expected_bytes);
    put(pieces, line, strlen(line));
}

int
backup_pieces_write(struct backup_sink *sink, const void *data, size_t count)
{
    struct backup_pieces *pieces = BASE_CONTAINER_OF(sink, struct backup_pieces, sink);
    char line[32];
    announce(pieces);
    snprintf(line, sizeof line, "$%zu\r\n", count);
    put(pieces, line, strlen(line));
    put(pieces, data, count);
    return put(pieces, "\r\n", 2);
}

int
backup_pieces_leave_out(struct backup_sink *sink, const char *partition)
{
    struct backup_pieces *pieces = BASE_CONTAINER_OF(sink, struct backup_pieces, sink);
    char line[128];
    announce(pieces);
    snprintf(line, sizeof line, "+" BACKUP_MISSING " %.100s\r\n", partition);
    return put(pieces, line, strlen(line));
}

int
backup_pieces_end(struct backup_pieces *pieces, int result, const char *why)
{
    char line[600] = "+OK\r\n";
    announce(pieces);
    if (result < 0)
        snprintf(line, sizeof line, "-%s %.*s\r\n", result == -SKEIN_EAGAIN ? BACKUP_AGAIN : "ERR",
                 (int)strcspn(why, "\r\n"), why);
    return put(pieces, line, strlen(line));
}
