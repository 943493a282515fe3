/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/history/cursor.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#define HEADING "skein-history-cursor"
#define VERSION 1
#define END "end\n"

void
history_cursor_add(struct history_cursor *cursor, const struct history_chain *chain, uint64_t index)
{
    mem_grow(&cursor->chains, &cursor->capacity, cursor->count, sizeof *cursor->chains);
    cursor->chains[cursor->count++] = (struct history_watermark){*chain, index};
}

const struct history_watermark *
history_cursor_find(const struct history_cursor *cursor, uint32_t partition)
{
    for (size_t i = 0; i < cursor->count; i++)
        if (cursor->chains[i].chain.partition == partition)
            return &cursor->chains[i];
    return NULL;
}

static void
put_line(struct wire_writer *out, uint32_t first, const uint8_t *lineage, uint64_t last)
{
    char line[96], text[HISTORY_LINEAGE_TEXT_BYTES];
    snprintf(line, sizeof line, "%" PRIu32 " %s %" PRIu64 "\n", first,
             history_lineage_format(lineage, text), last);
    wire_put_raw(out, line, strlen(line));
}

void
history_cursor_format(const struct history_cursor *cursor, struct wire_writer *out)
{
    wire_put_raw(out, HEADING " ", sizeof HEADING);
    put_line(out, VERSION, cursor->timeline, cursor->until_ms);
    for (size_t i = 0; i < cursor->count; i++)
        put_line(out, cursor->chains[i].chain.partition, cursor->chains[i].chain.lineage,
                 cursor->chains[i].index);
    wire_put_raw(out, END, strlen(END));
}

static bool
take_line(char **at, struct history_watermark *out_line)
{
    char *end;
    out_line->chain.partition = (uint32_t)strtoul(*at, &end, 10);
    if (end == *at || *end != ' ' || !history_lineage_parse(end + 1, out_line->chain.lineage) ||
        end[HISTORY_LINEAGE_TEXT_BYTES] != ' ')
        return false;
    out_line->index = strtoull(end + HISTORY_LINEAGE_TEXT_BYTES, &end, 10);
    if (*end != '\n' || out_line->index > INT64_MAX)
        return false;
    *at = end + 1;
    return true;
}

bool
history_cursor_parse(struct bytes text, struct history_cursor *out_cursor)
{
    struct history_watermark line = {0};
    *out_cursor = (struct history_cursor){0};
    if (text.count < sizeof HEADING || memcmp(text.data, HEADING " ", sizeof HEADING) != 0)
        return false;
    char *copy = mem_zalloc(text.count + 1), *at = copy + sizeof HEADING;
    memcpy(copy, text.data, text.count);
    bool is_whole = take_line(&at, &line) && line.chain.partition == VERSION;
    memcpy(out_cursor->timeline, line.chain.lineage, sizeof out_cursor->timeline);
    out_cursor->until_ms = line.index;
    while (is_whole && take_line(&at, &line))
        history_cursor_add(out_cursor, &line.chain, line.index);
    /* Also accept a cursor without its last line feed, which a shell's $(...) removes. */
    is_whole = is_whole && (strcmp(at, END) == 0 || strcmp(at, "end") == 0);
    mem_free(copy);
    return is_whole;
}

void
history_cursor_deinit(struct history_cursor *cursor)
{
    mem_free(cursor->chains);
    *cursor = (struct history_cursor){0};
}
