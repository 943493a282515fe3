/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/machine/unit.h"

#include <string.h>

#include "kv/command/command.h"
#include "kv/machine/exec.h"

#define HEAD_BYTES 5u

void
kv_unit_mark(struct wire_writer *batch, const struct kv_unit *unit)
{
    static const uint8_t name = KV_INTERNAL_UNIT;
    uint8_t head[HEAD_BYTES] = {(uint8_t)unit->kind};
    struct kv_arg argv[3] = {{&name, 1}, {head, sizeof(head)}};
    skein_assert((unit->kind == KV_UNIT_RESULT) == (unit->command != NULL));
    wire_store(head + 1, unit->number, 4);
    if (unit->command)
        argv[2] =
            (struct kv_arg){(const uint8_t *)unit->command->name, strlen(unit->command->name)};
    kv_batch_add(batch, argv, unit->command ? 3 : 2);
}

bool
kv_unit_read(const struct kv_arg *argv, uint32_t argc, struct kv_unit *out_unit)
{
    if (argc < 2 || argv[0].count != 1 || argv[0].data[0] != KV_INTERNAL_UNIT ||
        argv[1].count != HEAD_BYTES || argv[1].data[0] > KV_UNIT_MIXED)
        return false;
    const struct kv_unit unit = {argv[1].data[0], (uint32_t)wire_load(argv[1].data + 1, 4),
                                 argc == 3 ? kv_data_command_find(argv[2]) : NULL};
    if ((unit.kind == KV_UNIT_RESULT) != (unit.command != NULL))
        return false;
    *out_unit = unit;
    return true;
}
