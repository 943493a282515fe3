/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/membership/cluster_id.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/wire.h"
#include "skein/shard.h"

#define TAG_BYTES 4
#define LINE_AT 4
#define MARK_AT 8
#define MARK 0x6b53u
#define FIELD_AT 10
#define FIELD_BYTES 6

/* The values of the last field. A successor's is below SUCCESSOR_END, and times lie in between. */
#define GENERATION_SHIFT 24
#define GENERATION_MAX 0x7ffeu
#define PARENT_SHIFT 8
#define SUCCESSOR_END (UINT64_C(1) << 39)
#define TIME_MS_MIN UINT64_C(1000000000000)
#define COPY_FIELD ((UINT64_C(1) << 43) - 2)
#define UNSET_CLOCK_FIELD (COPY_FIELD + 1)
_Static_assert(SUCCESSOR_END < TIME_MS_MIN, "no time of founding looks like a successor");

static uint64_t
field_of(const uint8_t id[CLUSTER_ID_BYTES])
{
    return wire_load(id + MARK_AT, 2) == MARK ? wire_load(id + FIELD_AT, FIELD_BYTES)
                                              : UNSET_CLOCK_FIELD;
}

static bool
is_successor(const uint8_t id[CLUSTER_ID_BYTES])
{
    return field_of(id) < SUCCESSOR_END;
}

static uint32_t
generation_of(const uint8_t id[CLUSTER_ID_BYTES])
{
    return is_successor(id) ? GENERATION_MAX + 1 - (uint32_t)(field_of(id) >> GENERATION_SHIFT) : 0;
}

static uint64_t
line_of(const uint8_t id[CLUSTER_ID_BYTES])
{
    return wire_load(is_successor(id) ? id + LINE_AT : id, TAG_BYTES);
}

static uint8_t
node_byte(uint32_t node)
{
    return node ? (uint8_t)((node - 1) % 255 + 1) : 0;
}

static void
draw(uint8_t out_id[CLUSTER_ID_BYTES], uint64_t field)
{
    skein_entropy(out_id, CLUSTER_ID_BYTES);
    wire_store(out_id + MARK_AT, MARK, 2);
    wire_store(out_id + FIELD_AT, field, FIELD_BYTES);
}

void
cluster_id_draw(uint8_t out_id[CLUSTER_ID_BYTES])
{
    uint64_t now_ms = skein_wall_ns() / 1000000;
    draw(out_id, now_ms > TIME_MS_MIN && now_ms < COPY_FIELD ? now_ms : UNSET_CLOCK_FIELD);
}

void
cluster_id_draw_copy(uint8_t out_id[CLUSTER_ID_BYTES], const uint8_t original[CLUSTER_ID_BYTES])
{
    uint64_t line = line_of(original);
    draw(out_id, COPY_FIELD);
    if (cluster_id_is_set(original))
        wire_store(out_id + LINE_AT, line, TAG_BYTES);
}

void
cluster_id_draw_successor(uint8_t out_id[CLUSTER_ID_BYTES], const uint8_t parent[CLUSTER_ID_BYTES],
                          uint32_t node)
{
    uint64_t line = line_of(parent), generation = generation_of(parent) + 1;
    /* At the limit, a line goes on with siblings, between which only the operator can decide. */
    if (generation > GENERATION_MAX)
        generation = GENERATION_MAX;
    draw(out_id, (GENERATION_MAX + 1 - generation) << GENERATION_SHIFT |
                     wire_load(parent, 2) << PARENT_SHIFT | node_byte(node));
    wire_store(out_id + LINE_AT, line, TAG_BYTES);
}

void
cluster_id_of_backup(uint8_t out_id[CLUSTER_ID_BYTES], const uint8_t stored[CLUSTER_ID_BYTES])
{
    bool is_inverted = wire_load(stored + MARK_AT, 2) == (uint16_t)~MARK;
    for (size_t i = 0; i < CLUSTER_ID_BYTES; i++)
        out_id[i] = is_inverted ? (uint8_t)~stored[i] : stored[i];
}

enum cluster_origin
cluster_id_origin(const uint8_t id[CLUSTER_ID_BYTES])
{
    if (is_successor(id))
        return (uint8_t)field_of(id) ? CLUSTER_RECOVERED : CLUSTER_RESTORED;
    return field_of(id) == COPY_FIELD ? CLUSTER_COPIED : CLUSTER_FOUNDED;
}

bool
cluster_id_is_restored(const uint8_t id[CLUSTER_ID_BYTES])
{
    enum cluster_origin origin = cluster_id_origin(id);
    return origin == CLUSTER_COPIED || origin == CLUSTER_RESTORED;
}

bool
cluster_id_replaces(const uint8_t id[CLUSTER_ID_BYTES], const uint8_t other[CLUSTER_ID_BYTES])
{
    if (line_of(id) != line_of(other) || generation_of(id) <= generation_of(other))
        return false;
    /* A line may have branches, but an id names only its parent. */
    return generation_of(id) > generation_of(other) + 1 ||
           (uint16_t)(field_of(id) >> PARENT_SHIFT) == wire_load(other, 2);
}

bool
cluster_id_shares_line(const uint8_t id[CLUSTER_ID_BYTES], const uint8_t other[CLUSTER_ID_BYTES])
{
    return line_of(id) == line_of(other);
}

bool
cluster_id_copies(const uint8_t id[CLUSTER_ID_BYTES], const uint8_t other[CLUSTER_ID_BYTES])
{
    return field_of(id) == COPY_FIELD && wire_load(id + LINE_AT, TAG_BYTES) == line_of(other);
}

bool
cluster_id_was_recovered_on(const uint8_t id[CLUSTER_ID_BYTES], uint32_t node)
{
    return is_successor(id) && (uint8_t)field_of(id) == node_byte(node);
}

bool
cluster_id_is_set(const uint8_t id[CLUSTER_ID_BYTES])
{
    return wire_load(id, 8) || wire_load(id + 8, 8);
}

const char *
cluster_id_format(const uint8_t id[CLUSTER_ID_BYTES], char out_text[CLUSTER_ID_TEXT_BYTES])
{
    for (size_t i = 0; i < CLUSTER_ID_BYTES; i++)
        snprintf(out_text + 2 * i, 3, "%02x", id[i]);
    return out_text;
}

bool
cluster_id_parse(const char *text, uint8_t out_id[CLUSTER_ID_BYTES])
{
    size_t digit_count = strspn(text, "0123456789abcdef");
    if (digit_count != CLUSTER_ID_TEXT_BYTES - 1 || text[digit_count])
        return false;
    for (size_t i = 0; i < CLUSTER_ID_BYTES; i++)
        out_id[i] = (uint8_t)strtoul((char[]){text[2 * i], text[2 * i + 1], '\0'}, NULL, 16);
    return true;
}
