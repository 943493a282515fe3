/* SPDX-License-Identifier: Apache-2.0 */
/* Marks where each client's command, script or MULTI begins in the writes of an attempt
 * (kv/machine/unit.h). The units are numbered through all requests of the attempt. */
#include "kv/command/command.h"
#include "kv/compat/features.h"
#include "kv/server/txn/attempt.h"

void
kv_attempt_reset_units(struct kv_attempt *attempt)
{
    attempt->units =
        (struct kv_units){.are_marked = kv_server_has(attempt->conn->server, KV_FEATURE_UNITS)};
    for (uint32_t i = 0; i < attempt->used_count; i++)
        attempt->used[i]->unit = (struct kv_unit){0};
}

bool
kv_attempt_is_next_unit(const struct kv_attempt *attempt, const struct kv_batch_reader *reader)
{
    return attempt->units.are_marked && attempt->units.count > 0 &&
           !kv_context_continues(&reader->context);
}

void
kv_attempt_enter_unit(struct kv_attempt *attempt, const struct kv_batch_reader *reader,
                      enum kv_unit_kind kind, const struct kv_command *command)
{
    struct kv_units *units = &attempt->units;
    bool continues = units->count > 0 && kv_context_continues(&reader->context);
    if (!units->are_marked)
        return;
    units->count += !continues;
    if (continues || kv_batch_next_continues(reader))
        kind = KV_UNIT_PART;
    units->current = (struct kv_unit){kind, kind == KV_UNIT_PLAIN ? 0 : units->count - 1,
                                      kind == KV_UNIT_RESULT ? command : NULL};
}

struct wire_writer *
kv_attempt_writes_of(const struct kv_attempt *attempt, struct kv_sub_batch *sub,
                     const struct kv_unit *unit)
{
    struct wire_writer *writes = kv_attempt_writes(attempt, sub);
    if (unit->kind != sub->unit.kind || unit->number != sub->unit.number) {
        skein_assert(attempt->units.are_marked);
        kv_unit_mark(writes, unit);
        sub->unit = *unit;
    }
    return writes;
}
