/* SPDX-License-Identifier: Apache-2.0 */
/* The marker's text (docs/design/store.md):
 *
 *   1 HISTORY OFFSET DB RANDOM               one server
 *   2 LAYOUT (HISTORY OFFSET DB)... RANDOM   the masters of a Redis Cluster
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "app/follow/follow.h"
#include "skein/shard.h"

void
follow_marker_format(const struct follow *follow, enum follow_stage stage,
                     char out[FOLLOW_MARKER_BYTES])
{
    uint32_t layout = follow->topology.layout;
    size_t at = (size_t)(layout ? snprintf(out, FOLLOW_MARKER_BYTES, "2 %08" PRIx32, layout)
                                : snprintf(out, FOLLOW_MARKER_BYTES, "1"));
    for (uint32_t i = 0; i < follow->source_count; i++) {
        const struct follow_position *position = &follow->sources[i].position;
        char offset[24] = "loading";
        if (stage == FOLLOW_COMPLETE)
            snprintf(offset, sizeof offset, "%" PRIu64, position->offset);
        at += (size_t)snprintf(out + at, FOLLOW_MARKER_BYTES - at, " %s %s %" PRIu32,
                               position->history, offset, position->db);
        skein_assert(at < FOLLOW_MARKER_BYTES);
    }
    /* The random part distinguishes commits at one position, and those of two followers. */
    snprintf(out + at, FOLLOW_MARKER_BYTES - at, " %016" PRIx64, skein_random());
}

void
follow_marker_parse(const char *text, struct follow_marker *out)
{
    struct follow_position position;
    char layout[9], offset[24], db[12];
    int used = 2;
    *out = (struct follow_marker){0};
    if (sscanf(text, "2 %8s%n", layout, &used) == 1)
        out->layout = (uint32_t)strtoul(layout, NULL, 16);
    else if (strncmp(text, "1 ", 2) != 0)
        return;
    for (text += used; out->count < FOLLOW_SOURCES_MAX; text += used) {
        int64_t number = 0;
        if (sscanf(text, "%40s %23s %11s%n", position.history, offset, db, &used) != 3 ||
            strlen(position.history) != FOLLOW_HISTORY_BYTES - 1)
            return;
        out->stage =
            kv_resp_integer(offset, strlen(offset), &number) ? FOLLOW_COMPLETE : FOLLOW_LOADING;
        position.offset = (uint64_t)number;
        position.db = (uint32_t)strtoul(db, NULL, 10);
        out->positions[out->count++] = position;
    }
}
