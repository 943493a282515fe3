/* SPDX-License-Identifier: Apache-2.0 */
/* The machine's half of the command table, and the lookup of its names. */
#include <string.h>

#include "kv/command/command.h"
#include "kv/command/edition.h"
#include "kv/machine/exec.h"

/* Last, because its names are short. */
#include "kv/command/row_words.h"

#define ROW(name_, function, arity_, kind_, flags_, keys, group_, syntax_, summary_, ...) \
    {name_,                                                                               \
     arity_,                                                                              \
     KV_##kind_,                                                                          \
     flags_,                                                                              \
     keys,                                                                                \
     .exec = kv_exec_cmd_##function,                                                      \
     .group = KV_GROUP_##group_,                                                          \
     .syntax = syntax_,                                                                   \
     .summary = summary_,                                                                 \
     __VA_ARGS__},
#define INTERNAL(name_, arity_, kind_, exec_, ...) \
    INTERNAL_OF(KV_EDITION_TYPES, name_, arity_, kind_, exec_, __VA_ARGS__)
#define INTERNAL_OF(edition_, name_, arity_, kind_, exec_, ...)                     \
    {                                                                               \
        .name = name_, .arity = arity_, .kind = kind_, .exec = kv_exec_cmd_##exec_, \
        .edition = edition_, .internal = true, __VA_ARGS__                          \
    }

const struct kv_command kv_data_commands[] = {
#include "kv/command/data_rows.h"
};
const size_t kv_data_command_count = BASE_COUNT_OF(kv_data_commands);

/* Commands that clients cannot name. A batch names one by a single byte, its index here. */
static const struct kv_command internal_commands[] = {
    [KV_INTERNAL_GUARD] = {.name = "watch",
                           .arity = -2,
                           .kind = KV_READ,
                           .exec = kv_exec_cmd_guard,
                           .internal = true},
    [KV_INTERNAL_EFFECTS] = {.name = "effects",
                             .arity = 4,
                             .kind = KV_WRITE,
                             .exec = kv_exec_cmd_effects,
                             .special = KV_SPECIAL_EFFECTS,
                             .edition = KV_EDITION_TYPES,
                             .script = true,
                             .internal = true},
    [KV_INTERNAL_META] = INTERNAL("meta", -2, KV_WRITE, meta),
    [KV_INTERNAL_PUBLISH] =
        INTERNAL("publish", 4, KV_WRITE, publish, .special = KV_SPECIAL_PUBLISH),
    [KV_INTERNAL_WAITER] = INTERNAL("waiter", -2, KV_READ, waiter, .special = KV_SPECIAL_WAITER),
    [KV_INTERNAL_EVICT] = INTERNAL("evict", -2, KV_WRITE, evict),
    [KV_INTERNAL_PRUNE] = INTERNAL("prune", 2, KV_WRITE, prune),
    [KV_INTERNAL_EDITION] = INTERNAL("edition", 1, KV_READ, edition),
    [KV_INTERNAL_ORIGIN] = {.name = "origin",
                            .arity = 2,
                            .kind = KV_READ,
                            .exec = kv_exec_cmd_origin,
                            .edition = KV_EDITION_FIELDS,
                            .internal = true},
    [KV_INTERNAL_FETCH] = INTERNAL_OF(KV_EDITION_TXN, "share", -2, KV_READ, fetch),
    [KV_INTERNAL_INSTALL] = INTERNAL_OF(KV_EDITION_TXN, "install", -2, KV_WRITE, install,
                                        .special = KV_SPECIAL_INSTALL),
    [KV_INTERNAL_TRY] =
        INTERNAL_OF(KV_EDITION_TXN, "try", 2, KV_READ, try, .special = KV_SPECIAL_TRY),
    [KV_INTERNAL_SHARED] =
        INTERNAL_OF(KV_EDITION_SHARED, "shared", -1, KV_READ, shared, .special = KV_SPECIAL_SHARED),
    [KV_INTERNAL_WEIGH] =
        INTERNAL_OF(KV_EDITION_WEIGH, "weigh", 2, KV_READ, weigh, .special = KV_SPECIAL_WEIGH),
    [KV_INTERNAL_UNIT] = INTERNAL_OF(KV_EDITION_UNITS, "unit", -2, KV_READ, shared),
    [KV_INTERNAL_SINCE] = INTERNAL_OF(KV_EDITION_SINCE, "since", -1, KV_READ, since),
    [KV_INTERNAL_VICTIMS] = INTERNAL("victims", 3, KV_READ, victims),
};

/* An open-addressed hash table. Every command is looked up several times on its way, so a name of
 * up to eight bytes is compared as one word. */
#define SLOT_BITS 9u
#define SLOT_COUNT (1u << SLOT_BITS)
#define NAME_BYTES_MAX 32u
#define CASE_BITS UINT64_C(0x2020202020202020)

_Static_assert(BASE_COUNT_OF(kv_data_commands) <= 256, "a turn keeps a row in one byte");
_Static_assert(BASE_COUNT_OF(kv_data_commands) <= SLOT_COUNT / 2, "probes stay short");

static struct slot {
    uint64_t word;
    uint64_t letters; /* the case bits of the word's letters */
    size_t name_bytes;
    const struct kv_command *command; /* NULL: free */
} slots[SLOT_COUNT];

/* The first and the last four bytes, which overlap in a short name. @count is at least 1. */
static inline uint64_t
word_of(const uint8_t *name, size_t count)
{
    if (count < 4)
        return name[0] | (uint64_t)name[count / 2] << 8 | (uint64_t)name[count - 1] << 16;
    return wire_load(name, 4) | wire_load(name + count - 4, 4) << 32;
}

static uint32_t
slot_of(uint64_t word)
{
    return (uint32_t)((word | CASE_BITS) * UINT64_C(0x9e3779b97f4a7c15) >> (64 - SLOT_BITS));
}

__attribute__((constructor)) static void
fill_slots(void)
{
    for (size_t i = 0; i < BASE_COUNT_OF(kv_data_commands); i++) {
        const char *name = kv_data_commands[i].name;
        struct slot slot = {.name_bytes = strlen(name), .command = &kv_data_commands[i]};
        slot.word = word_of((const uint8_t *)name, slot.name_bytes);
        for (unsigned shift = 0; shift < 64; shift += 8)
            if ((uint8_t)(slot.word >> shift) >= 'a')
                slot.letters |= UINT64_C(0x20) << shift;
        uint32_t at = slot_of(slot.word);
        while (slots[at].command)
            at = (at + 1) % SLOT_COUNT;
        slots[at] = slot;
    }
}

static inline __attribute__((always_inline)) const struct kv_command *
probe(struct kv_arg name, bool is_long)
{
    uint64_t word = word_of(name.data, name.count);
    for (uint32_t at = slot_of(word); slots[at].command; at = (at + 1) % SLOT_COUNT) {
        const struct slot *slot = &slots[at];
        if ((word | slot->letters) == slot->word && name.count == slot->name_bytes &&
            (!is_long || kv_exec_is(name, slot->command->name)))
            return slot->command;
    }
    return NULL;
}

static __attribute__((noinline)) const struct kv_command *
find_unusual(struct kv_arg name)
{
    if (name.count == 1 && name.data[0] < BASE_COUNT_OF(internal_commands))
        return internal_commands[name.data[0]].exec ? &internal_commands[name.data[0]] : NULL;
    return name.count == 0 || name.count > NAME_BYTES_MAX ? NULL : probe(name, true);
}

const struct kv_command *
kv_data_command_find(struct kv_arg name)
{
    return name.count >= 2 && name.count <= 8 ? probe(name, false) : find_unusual(name);
}

bool
kv_command_arity_ok(const struct kv_command *command, uint32_t argc)
{
    if (command->arity < 0)
        return argc >= (uint32_t)-command->arity;
    return argc == (uint32_t)command->arity;
}
