/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/command/command.h"

#include <string.h>

#define NAME_BYTES_MAX 32

/* The table is in alphabetical order. */
static const struct kv_command *
find_in(const struct kv_command *rows, size_t count, const char *name)
{
    size_t low = 0, high = count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        int order = strcmp(name, rows[middle].name);
        if (order == 0)
            return &rows[middle];
        if (order < 0)
            high = middle;
        else
            low = middle + 1;
    }
    return NULL;
}

const struct kv_command *
kv_command_find(struct kv_arg name)
{
    char lower[NAME_BYTES_MAX + 1];
    const struct kv_command *data = kv_data_command_find(name);
    if (data)
        return data->internal ? NULL : data;
    if (name.count > NAME_BYTES_MAX)
        return NULL;
    for (size_t i = 0; i < name.count; i++) {
        uint8_t c = name.data[i];
        if (!c)
            return NULL;
        lower[i] = (char)(c >= 'A' && c <= 'Z' ? c - 'A' + 'a' : c);
    }
    lower[name.count] = 0;
    /* Clients repeat a few local commands, above all MULTI and EXEC. */
    static __thread const struct kv_command *last_of_letter[32];
    const struct kv_command **last = &last_of_letter[(uint8_t)lower[0] % 32];
    if (!*last || strcmp(lower, (*last)->name) != 0)
        *last = find_in(kv_local_commands, kv_local_command_count, lower);
    return *last;
}

/* The two tables merged. */
const struct kv_command *
kv_command_at(size_t index)
{
    size_t data = 0, local = 0;
    for (;;) {
        bool has_data = data < kv_data_command_count;
        bool has_local = local < kv_local_command_count;
        const struct kv_command *next;
        if (!has_data && !has_local)
            return NULL;
        if (!has_local ||
            (has_data && strcmp(kv_data_commands[data].name, kv_local_commands[local].name) < 0))
            next = &kv_data_commands[data++];
        else
            next = &kv_local_commands[local++];
        if (index-- == 0)
            return next;
    }
}

struct kv_key_range
kv_command_keys(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    if (command->counts_keys)
        return kv_keys_counted_second(argv, argc);
    if (command->find_keys)
        return command->find_keys(argv, argc);
    /* A subcommand such as HELP may end before the key. */
    if (command->first_key == 0 || (uint32_t)command->first_key >= argc)
        return (struct kv_key_range){.step = 1};
    int last = command->last_key < 0 ? (int)argc + command->last_key : command->last_key;
    return (struct kv_key_range){.first = (uint32_t)command->first_key,
                                 .end = (uint32_t)last + 1,
                                 .step = (uint32_t)command->key_step};
}
