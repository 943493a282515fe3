/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/membership/bootstrap.h"

#include <string.h>

#include "skein/error.h"

/* docs/design/replication.md specifies this message. */
#define BOOTSTRAP_VERSION 2 /* 1: no groups */

void
bootstrap_encode_map(struct wire_writer *out, const struct bootstrap_map *map)
{
    wire_put_raw(out, map->cluster, 16);
    wire_put_u8(out, (uint8_t)map->count);
    for (uint32_t i = 0; i < map->count; i++)
        wire_put_u64(out, map->ids[i]);
}

int
bootstrap_decode_map(struct wire_reader *in, struct bootstrap_map *out_map)
{
    struct bootstrap_map map = {0};
    const uint8_t *cluster = wire_get_raw(in, 16);
    map.count = wire_get_u8(in);
    if (!cluster || map.count == 0 || map.count > REPLICA_NODES_MAX)
        return -SKEIN_EPROTO;
    memcpy(map.cluster, cluster, 16);
    for (uint32_t i = 0; i < map.count; i++) {
        map.ids[i] = wire_get_u64(in);
        if (map.ids[i] >> 48 == 0 || map.ids[i] << 16 == 0)
            return -SKEIN_EPROTO;
        if (i > 0 && map.ids[i - 1] >> 48 >= map.ids[i] >> 48)
            return -SKEIN_EPROTO;
    }
    if (in->failed)
        return -SKEIN_EPROTO;
    *out_map = map;
    return 0;
}

void
bootstrap_encode(struct wire_writer *out, const struct bootstrap_message *message)
{
    size_t name_bytes = strlen(message->name);
    wire_put_u8(out, BOOTSTRAP_VERSION);
    wire_put_u8(out, (uint8_t)message->state);
    wire_put_u8(out, message->join);
    wire_put_u64(out, message->incarnation);
    wire_put_u64(out, message->heard);
    wire_put_u64(out, message->challenge);
    if (message->join || message->edition.log == 0)
        wire_put_u64(out, message->echo);
    else
        wire_put_u64(out, BOOTSTRAP_EDITION_TAG << 32 | (uint32_t)message->edition.log << 16 |
                              message->edition.machine);
    wire_put_u8(out, (uint8_t)name_bytes);
    wire_put_raw(out, message->name, name_bytes);
    wire_put_u8(out, (uint8_t)message->node_count);
    for (uint32_t i = 0; i < message->node_count; i++)
        wire_put_u32(out, message->nodes[i]);
    wire_put_u32(out, message->group_count);
    if (message->state != BOOTSTRAP_UNINITIALIZED)
        bootstrap_encode_map(out, &message->map);
}

static int
decode_nodes(struct wire_reader *in, struct bootstrap_message *message)
{
    message->node_count = wire_get_u8(in);
    if (message->node_count == 0 || message->node_count > REPLICA_NODES_MAX)
        return -SKEIN_EPROTO;
    for (uint32_t i = 0; i < message->node_count; i++) {
        message->nodes[i] = wire_get_u32(in);
        if (message->nodes[i] == 0 || message->nodes[i] > UINT16_MAX ||
            (i > 0 && message->nodes[i - 1] >= message->nodes[i]))
            return -SKEIN_EPROTO;
    }
    return 0;
}

int
bootstrap_decode(struct wire_reader *in, struct bootstrap_message *out_message)
{
    struct bootstrap_message message = {0};
    if (wire_get_u8(in) != BOOTSTRAP_VERSION)
        return -SKEIN_EPROTO;
    uint8_t state = wire_get_u8(in);
    uint8_t join = wire_get_u8(in);
    message.incarnation = wire_get_u64(in);
    message.heard = wire_get_u64(in);
    message.challenge = wire_get_u64(in);
    message.echo = wire_get_u64(in);
    if (message.echo >> 32 == BOOTSTRAP_EDITION_TAG) {
        message.edition.log = (uint16_t)(message.echo >> 16);
        message.edition.machine = (uint16_t)message.echo;
    }
    uint8_t name_bytes = wire_get_u8(in);
    const uint8_t *name = wire_get_raw(in, name_bytes);
    if (in->failed || state > BOOTSTRAP_JOINING || join > 1 || name_bytes == 0 ||
        name_bytes > BOOTSTRAP_NAME_BYTES_MAX || memchr(name, 0, name_bytes) ||
        message.incarnation == 0 || message.incarnation >> 48 != 0)
        return -SKEIN_EPROTO;
    memcpy(message.name, name, name_bytes);
    message.state = state;
    message.join = join;
    if (decode_nodes(in, &message) < 0)
        return -SKEIN_EPROTO;
    message.group_count = wire_get_u32(in);
    if (message.group_count == 0)
        return -SKEIN_EPROTO;
    if (state != BOOTSTRAP_UNINITIALIZED && bootstrap_decode_map(in, &message.map) < 0)
        return -SKEIN_EPROTO;
    if (!wire_done(in))
        return -SKEIN_EPROTO;
    *out_message = message;
    return 0;
}
