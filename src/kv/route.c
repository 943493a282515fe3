/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/route.h"

#include <string.h>

/* CRC-16/XMODEM. The polynomial x^16 + x^12 + x^5 + 1 is so sparse that shifts do a whole byte. */
static uint16_t
crc16(const uint8_t *data, size_t count)
{
    uint16_t crc = 0;
    for (size_t i = 0; i < count; i++) {
        unsigned top = (unsigned)(crc >> 8) ^ data[i];
        top ^= top >> 4;
        crc = (uint16_t)((unsigned)crc << 8 ^ top << 12 ^ top << 5 ^ top);
    }
    return crc;
}

/* What stands between the first brace and the next closing one, unless that is nothing. */
static struct kv_arg
hashed_part(struct kv_arg key)
{
    const uint8_t *open = key.count ? memchr(key.data, '{', key.count) : NULL;
    if (!open)
        return key;
    size_t left = (size_t)(key.data + key.count - open) - 1;
    const uint8_t *close = left ? memchr(open + 1, '}', left) : NULL;
    if (!close || close == open + 1)
        return key;
    return (struct kv_arg){.data = open + 1, .count = (size_t)(close - open) - 1};
}

uint32_t
kv_slot(struct kv_arg key)
{
    struct kv_arg part = hashed_part(key);
    return crc16(part.data, part.count) % KV_SLOT_COUNT;
}

uint32_t
kv_slot_group(uint32_t slot, uint32_t group_count)
{
    skein_assert(slot < KV_SLOT_COUNT);
    skein_assert(group_count >= 1 && group_count <= KV_GROUPS_MAX);
    return slot * group_count / KV_SLOT_COUNT;
}

/* SORT reads other keys through BY and GET patterns. Their slot is known only if a {tag} comes
 * before the pattern's star. */
static struct kv_slots
route_patterns(const struct kv_arg *argv, uint32_t argc)
{
    struct kv_slots slots = KV_SLOTS_NONE;
    for (uint32_t i = 3; i < argc; i++) {
        const uint8_t *star = argv[i].count ? memchr(argv[i].data, '*', argv[i].count) : NULL;
        struct kv_arg tag = hashed_part(argv[i]);
        if (star && tag.data + tag.count > star)
            return KV_SLOTS_ALL;
        if (star)
            slots = kv_slots_join(slots, kv_slots_of(argv[i]));
    }
    return slots;
}

struct kv_slots
kv_route(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_slots slots = KV_SLOTS_NONE;
    if (command->first_key == 1 && command->last_key == 1 && !command->find_keys &&
        strncmp(command->name, "sort", 4) != 0)
        return kv_slots_of(argv[1]);
    if (command->spread == KV_SPREAD_ANYWHERE || command->internal)
        return slots;
    if (!kv_command_has_keys(command))
        return KV_SLOTS_ALL;
    if (strncmp(command->name, "sort", 4) == 0)
        slots = route_patterns(argv, argc);
    struct kv_key_range keys = kv_command_keys(command, argv, argc);
    for (uint32_t n = 0; n < kv_key_count(keys); n++)
        slots = kv_slots_join(slots, kv_slots_of(argv[kv_key_at(keys, n)]));
    return slots;
}
