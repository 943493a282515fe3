/* SPDX-License-Identifier: Apache-2.0 */
/* The leader's side of a trial (trial.h): the memory limit around each command, the handling of
 * commands that exceed it, and the memory that is reserved for an entry until it is applied. */
#include "kv/command/command.h"
#include "kv/command/edition.h"
#include "kv/command/reply.h"
#include "kv/machine/machine_internal.h"
#include "table/overlay.h"
#include "kv/machine/scripting.h"
#include "kv/machine/cost/shared.h"
#include "kv/machine/cost/trial.h"
#include "skein/shard.h"

/* A reservation ends after this time. An entry that is not applied by then was lost in a change of
 * leader. */
#define PROMISE_NS UINT64_C(10000000000)
/* A batch gets at least this much time, however long it has already waited. */
#define TIME_NS_MIN UINT64_C(1000000000)

/* What a trial must know about its batch. */
struct outline {
    struct kv_shared markers;
    /* Internal commands, whose names have one byte, are not counted, because even a single client
     * command may come with some. */
    uint32_t command_count;
    bool in_multi;
};

static struct outline
outline_of(struct kv_batch_reader reader)
{
    struct outline outline = {0};
    struct kv_arg head[2];
    uint32_t argc;
    while (kv_batch_skim(&reader, head, 2, &argc) == 0) {
        outline.in_multi |= reader.context.in_multi;
        outline.command_count += head[0].count > 1;
        if (head[0].count == 1 && reader.edition >= KV_EDITION_SHARED)
            kv_shared_note(&outline.markers, head, argc, reader.left == 0);
    }
    return outline;
}

void
kv_trial_begin(struct kv_trial *trial, struct keyspace *keys, struct bytes batch, uint16_t edition,
               bool is_first)
{
    struct kv_batch_reader reader;
    wire_writer_deinit(&trial->refused);
    *trial = (struct kv_trial){.is_first = is_first};
    if (!kv_room_is_limited(keys->room) || kv_batch_open(&reader, batch) < 0)
        return;
    const struct outline outline = outline_of(reader);
    uint64_t growth_bytes = outline.markers.growth_bytes_max;
    trial->in_multi = outline.in_multi;
    trial->is_divisible =
        growth_bytes > 0 || (edition >= KV_EDITION_DIVIDED && outline.command_count > 1);
    if (growth_bytes > 0 && growth_bytes < KV_ROOM_UNLIMITED)
        trial->growth_bytes_max = table_overlay_growth(keys->table) + growth_bytes;
    trial->bytes_max =
        kv_room_for_growth(keys->room, kv_room_least_for(keys->room, batch), batch.count);
    trial->is_large = kv_trial_is_large(keys->room, &reader);
}

uint64_t
kv_trial_end_ns(const struct replica_command *command, bool is_long, uint64_t now_ns)
{
    uint64_t ns = KV_LUA_TIME_NS_MAX;
    if (!is_long)
        return now_ns + KV_SCRIPT_QUICK_NS;
    if (command->deadline_ns) {
        uint64_t left_ns = command->deadline_ns > now_ns ? command->deadline_ns - now_ns : 0;
        left_ns -= left_ns / KV_SCRIPT_REPLY_DIVISOR;
        ns = left_ns < ns ? left_ns : ns;
    }
    return now_ns + (ns > TIME_NS_MIN ? ns : TIME_NS_MIN);
}

bool
kv_trial_covers(const struct kv_trial *trial, const struct kv_command *command,
                const struct kv_arg *argv)
{
    if (!trial->bytes_max || command->internal || command->script)
        return false;
    return kv_command_may_amplify(command) ||
           (trial->is_large && command->kind == KV_WRITE &&
            (trial->in_multi || kv_command_may_grow(command, argv)));
}

void
kv_trial_enter(const struct kv_trial *trial, struct keyspace *keys)
{
    table_overlay_limit(keys->table, trial->bytes_max);
    if (trial->bytes_max)
        kv_keyspace_limit_work(keys, trial->bytes_max);
}

bool
kv_trial_leave(struct kv_trial *trial, struct keyspace *keys, const struct kv_batch_reader *reader)
{
    table_overlay_limit(keys->table, 0);
    keys->work_bytes_max = 0;
    if (trial->growth_bytes_max && table_overlay_growth(keys->table) > trial->growth_bytes_max &&
        !keys->failure)
        keys->failure = -SKEIN_ENOMEM;
    if (keys->failure != -SKEIN_ENOMEM)
        return false;
    trial->in_multi |= reader->context.in_multi; /* a script can lack memory even without a limit */
    wire_put_u32(&trial->refused, reader->left);
    return true;
}

bool
kv_trial_goes_on(const struct kv_trial *trial)
{
    return trial->refused.count == 0 ||
           (trial->is_first && !trial->in_multi && !trial->is_divisible);
}

void
kv_trial_refuse_all(const struct kv_trial *trial, struct bytes batch, struct wire_writer *out)
{
    bool is_discarded = trial->in_multi || trial->is_divisible;
    if (is_discarded)
        wire_put_u8(out, KV_DISCARDED);
    for (uint32_t left = is_discarded ? 1 : kv_batch_count_of(batch); left > 0; left--)
        kv_reply_error(out, KV_REPLY_NO_ROOM);
}

void
kv_trial_rewrite(const struct kv_trial *trial, struct bytes batch, uint32_t checksum,
                 struct wire_writer *out)
{
    static const uint8_t name = KV_INTERNAL_EFFECTS;
    uint8_t head[KV_EFFECTS_HEAD_BYTES] = {0};
    wire_store(head, checksum, 4);
    static const char error[] = "-" KV_REPLY_NO_ROOM "\r\n";
    const struct kv_arg refusal[] = {
        {&name, 1}, {head, sizeof(head)}, {(const uint8_t *)error, sizeof(error) - 1}, {head, 0}};
    struct wire_reader refused = wire_reader_of(trial->refused.data, trial->refused.count);
    struct wire_writer rewritten = {0};
    struct kv_batch_reader reader;
    struct kv_arg *argv = NULL;
    size_t capacity = 0;
    uint32_t argc, next = wire_get_u32(&refused);
    int rc = kv_batch_open(&reader, batch);
    skein_assert(rc == 0 && !trial->in_multi && !refused.failed);
    kv_batch_begin(&rewritten, &reader.limits);
    kv_batch_require(&rewritten, reader.edition);
    while (kv_batch_next(&reader, &argv, &capacity, &argc) == 0) {
        if (refused.failed || reader.left != next) {
            kv_batch_add_in(&rewritten, &reader.context, argv, argc);
            continue;
        }
        kv_batch_add(&rewritten, refusal, BASE_COUNT_OF(refusal));
        next = wire_get_u32(&refused);
    }
    skein_assert(refused.failed); /* each refused command has been found */
    kv_batch_set_edition(&rewritten,
                         reader.edition > KV_EDITION_TYPES ? reader.edition : KV_EDITION_TYPES);
    wire_put_raw(out, rewritten.data, rewritten.count);
    wire_writer_deinit(&rewritten);
    mem_free(argv);
}

/* ---- promises ---- */

void
kv_trial_promise(struct machine *machine, uint64_t index, uint64_t bytes)
{
    if (machine->promise.bytes)
        kv_room_settle(machine->keys.room, machine->promise.bytes);
    machine->promise = (struct kv_promise){bytes, index, bytes ? skein_now_ns() : 0};
    if (bytes)
        kv_room_promise(machine->keys.room, bytes);
}

void
kv_trial_forget_lost_entry(struct machine *machine)
{
    if (machine->promise.bytes && skein_now_ns() - machine->promise.made_ns > PROMISE_NS)
        kv_trial_promise(machine, 0, 0);
}

void
kv_trial_on_applied(struct machine *machine, uint64_t index)
{
    struct kv_room *room = machine->keys.room;
    if (machine->promise.bytes && index >= machine->promise.index)
        kv_trial_promise(machine, 0, 0);
    /* If memory is short, free deleted data now instead of in the background. The leader may have
     * admitted the next entry only after it had freed that data, and a replica that catches up or
     * replays its log would reach that entry before the background work is done. */
    while (room->process_bytes_max && kv_room_is_limited(room) && kv_machine_reclaim(machine, 1) &&
           kv_room_own(room) < room->process_bytes_max / 2)
        (void)kv_machine_reclaim(machine, KV_RECLAIM_NODES);
}

bool
kv_machine_has_room(void *opaque, uint64_t reply_bytes)
{
    return kv_room_takes_reply(kv_machine_of(opaque)->keys.room, reply_bytes);
}
