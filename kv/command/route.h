/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_ROUTE_H
#define KV_ROUTE_H

#include <stdbool.h>
#include <stdint.h>

#include "resp/arg.h"

/*
 * Which group a key belongs to (docs/design/partitions.md).
 *
 *   key --> {tag} of it, if it has one --> CRC16 mod 16384: its slot --> slot x groups / 16384
 *
 * Slots are Redis Cluster's, so that keys which its users made to meet in one slot by a {tag} meet
 * here in one group. A group has a contiguous range of slots; the ranges differ by one at most.
 */

struct kv_command;

#define KV_SLOT_COUNT 16384u
/* SCAN's cursor names the group in 5 bits above the 48 of a place (kv/machine/keyspace/keyspace.h):
 * together they are a whole number that a double holds, as clients keep it. */
#define KV_GROUPS_MAX 32u

/* kv_slot - of @key. Redis Cluster specification, "Hash tags". */
uint32_t kv_slot(struct kv_arg key);
/* kv_slot_group - of @slot, below KV_SLOT_COUNT, among @group_count, 1 to KV_GROUPS_MAX. */
uint32_t kv_slot_group(uint32_t slot, uint32_t group_count);

/* The slots from first to last. A partition is such a range, so the lowest and the highest slot of
 * a command's keys decide whether one partition has them all. */
struct kv_slots {
    uint16_t first, last;
};
#define KV_SLOTS_NONE ((struct kv_slots){KV_SLOT_COUNT, 0})
#define KV_SLOTS_ALL ((struct kv_slots){0, KV_SLOT_COUNT - 1})

static inline bool
kv_slots_is_empty(struct kv_slots slots)
{
    return slots.first > slots.last;
}

static inline struct kv_slots
kv_slots_join(struct kv_slots a, struct kv_slots b)
{
    return (struct kv_slots){a.first < b.first ? a.first : b.first,
                             a.last > b.last ? a.last : b.last};
}

static inline bool
kv_slots_cover(struct kv_slots outer, struct kv_slots inner)
{
    return kv_slots_is_empty(inner) || (outer.first <= inner.first && inner.last <= outer.last);
}

static inline struct kv_slots
kv_slots_of(struct kv_arg key)
{
    uint16_t slot = (uint16_t)kv_slot(key);
    return (struct kv_slots){slot, slot};
}

/* kv_route - the slots of a command of the machine: those of its keys; all if it is about every
 * key; none if any partition can run it. @argv, @argc: kv_command_arity_ok. */
struct kv_slots kv_route(const struct kv_command *command, const struct kv_arg *argv,
                         uint32_t argc);

#endif
