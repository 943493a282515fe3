/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/membership/cluster_id.h"

#include <stdio.h>
#include <string.h>

#include "base/wire.h"
#include "skein/shard.h"

#define MARK_AT 8
#define MARK 0x6b53u
#define TIME_AT 10
#define TIME_BYTES 6
/* The year 2248. This limit and MARK together mistake only one in two million random ids for an id
 * with a time. */
#define TIME_MS_MAX (UINT64_C(1) << 43)
#define UNKNOWN_MS 0

static uint64_t
founded_ms(const uint8_t id[CLUSTER_ID_BYTES])
{
    uint64_t time_ms = wire_load(id + TIME_AT, TIME_BYTES);
    return wire_load(id + MARK_AT, 2) == MARK && time_ms < TIME_MS_MAX ? time_ms : UNKNOWN_MS;
}

void
cluster_id_draw(uint8_t out_id[CLUSTER_ID_BYTES])
{
    uint64_t now_ms = skein_wall_ns() / 1000000;
    /* A clock that was never set must not make this cluster older than all others. */
    bool is_set = now_ms > UINT64_C(1000000000000) && now_ms < TIME_MS_MAX;
    skein_entropy(out_id, CLUSTER_ID_BYTES);
    wire_store(out_id + MARK_AT, MARK, 2);
    wire_store(out_id + TIME_AT, is_set ? now_ms : TIME_MS_MAX - 1, TIME_BYTES);
}

bool
cluster_id_is_older(const uint8_t id[CLUSTER_ID_BYTES], const uint8_t other[CLUSTER_ID_BYTES])
{
    uint64_t time_ms = founded_ms(id), other_ms = founded_ms(other);
    if (time_ms != other_ms)
        return time_ms < other_ms;
    return time_ms != UNKNOWN_MS && memcmp(id, other, CLUSTER_ID_BYTES) < 0;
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
