/* SPDX-License-Identifier: Apache-2.0 */
/* Collecting a turn (kv/server/turn/turn.h): adding commands to its batch until that is full. */
#include <string.h>

#include "base/mem.h"
#include "kv/command/command.h"
#include "kv/machine/exec.h"
#include "kv/server/blocking/pop.h"
#include "kv/server/turn/turn_partitions.h"
#include "kv/server/conn/watch.h"

#define WIDE_COMMANDS_MAX (16 * KV_CONN_BATCH_COMMANDS)

bool
kv_turn_has_room(const struct kv_conn *conn, const struct kv_turn *turn,
                 const struct kv_turn_unit *unit, uint32_t at)
{
    const struct kv_command *command = unit->command;
    /* A turn with scripts gets no more than the usual number of commands, even if it is wide. All
     * scripts of a batch share one short time limit, beyond which the leader has to warn its
     * peers. */
    if (turn->traits & KV_TRAIT_WIDE && turn->count >= KV_CONN_BATCH_COMMANDS &&
        (turn->traits & KV_TRAIT_SCRIPT || (command ? command->script : unit->multi->has_script)))
        return false;
    if (turn->count == turn->entries_max || turn->count == conn->turns.entries_max ||
        turn->commands_left < (command ? 1 : unit->multi->count))
        return false;
    if (at == 0)
        return turn->batch_count < KV_SERVER_BATCHES_MAX;
    return conn->server->turn.batches[at - 1].data.count + unit->bytes <= turn->bytes_max;
}

void
kv_turn_open(struct kv_conn *conn, struct kv_turn *turn, enum kv_turn_kind kind)
{
    skein_assert(!conn->server->turn.is_open); /* invariant 1 */
    conn->server->turn.is_open = true;
    turn->edition = kv_server_edition(conn->server);
    turn->kind = kind;
    turn->spread = (struct kv_turn_spread){0};
    turn->entries = turn->first_entries;
    turn->capacity = BASE_COUNT_OF(turn->first_entries);
    bool is_wide = conn->input.is_wide && turn->entries_max == KV_TURN_FIRST_TRY && !conn->watch &&
                   kind != KV_TURN_SPANNING;
    turn->traits = is_wide ? KV_TRAIT_WIDE : 0;
    turn->commands_left = is_wide ? WIDE_COMMANDS_MAX : KV_CONN_BATCH_COMMANDS;
    if (is_wide && kind != KV_TURN_BULK)
        turn->bytes_max = KV_WINDOW_BYTES_MAX;
    else if (turn->entries_max != KV_TURN_FIRST_TRY ||
             (conn->input.is_wide && kind != KV_TURN_BULK))
        turn->bytes_max = KV_WINDOW_BYTES_MIN;
    else
        turn->bytes_max = KV_CONN_BATCH_BYTES;
}

int
kv_turn_open_batch(struct kv_conn *conn, struct kv_turn *turn, const struct kv_part *part)
{
    struct kv_server *server = conn->server;
    struct kv_open_batch *batch = &server->turn.batches[turn->batch_count++];
    skein_assert(batch->data.count == 0);
    batch->part = (uint16_t)(part - server->layout->parts);
    batch->slots = part->slots;
    batch->long_count = 0;
    batch->writes = false;
    batch->is_guarded = kv_conn_needs_guard(conn, part->slots);
    kv_batch_begin(&batch->data, &server->options.limits);
    if (batch->is_guarded)
        kv_conn_guard(conn, &batch->data, part->slots, KV_GUARD_LOOK);
    return (int)turn->batch_count;
}

/* Finds the batch for @unit, after ending the turn if that is full. The usual case of one partition
 * is handled here. Returns as kv_turn_place_among_partitions. */
static inline int
choose_batch(struct kv_conn *conn, struct kv_turn *turn, const struct kv_turn_unit *unit)
{
    if (turn->count > 0 && turn->kind == KV_TURN_PLAIN) {
        if (kv_turn_has_room(conn, turn, unit, 1))
            return 1;
        int rc = kv_turn_end(conn, turn);
        if (rc < 0)
            return rc;
    }
    if (turn->count > 0 || conn->server->layout->count > 1)
        return kv_turn_place_among_partitions(conn, turn, unit);
    kv_turn_open(conn, turn, KV_TURN_PLAIN);
    return kv_turn_open_batch(conn, turn, conn->server->layout->parts);
}

static void
grow_entries(struct kv_turn *turn)
{
    struct kv_turn_entry *entries = mem_alloc((size_t)4 * turn->capacity * sizeof(*entries));
    memcpy(entries, turn->entries, turn->count * sizeof(*entries));
    if (turn->entries != turn->first_entries)
        mem_free(turn->entries);
    turn->entries = entries;
    turn->capacity *= 4;
}

static inline struct kv_open_batch *
add_entry(struct kv_conn *conn, struct kv_turn *turn, struct kv_turn_entry entry)
{
    struct kv_open_batch *batch = &conn->server->turn.batches[entry.batch];
    if (turn->count == turn->capacity)
        grow_entries(turn);
    entry.reply_at = (uint32_t)conn_buffer_pending(conn);
    turn->entries[turn->count++] = entry;
    if (conn->tracker && entry.writes && !batch->writes && turn->kind != KV_TURN_BULK)
        kv_tracking_tag(conn, &batch->data);
    batch->writes |= entry.writes;
    return batch;
}

int
kv_turn_add(struct kv_conn *conn, struct kv_turn *turn, const struct kv_command *command,
            const struct kv_arg *argv, uint32_t argc)
{
    struct kv_turn_unit unit = {command, argv, argc, 4};
    for (uint32_t i = 0; i < argc; i++)
        unit.bytes += 4 + argv[i].count;
    int at = choose_batch(conn, turn, &unit);
    if (at <= 0)
        return at < 0 ? at : KV_TURN_ALONE;
    struct kv_turn_entry entry = {.writes = command->kind == KV_WRITE,
                                  .batch = (uint8_t)(at - 1),
                                  .row = (uint8_t)(command - kv_data_commands)};
    struct kv_open_batch *batch = add_entry(conn, turn, entry);
    struct kv_context context = kv_conn_context(conn);
    kv_conn_batch_add(conn, &batch->data, &context, command, argv, argc);
    uint32_t traits = kv_turn_traits_of(command, argv, argc);
    batch->long_count += (traits & (KV_TRAIT_NOT_BRIEF | KV_TRAIT_MESSAGE)) == KV_TRAIT_NOT_BRIEF;
    turn->commands_left--;
    turn->traits |= traits;
    return 0;
}

int
kv_turn_add_multi(struct kv_conn *conn, struct kv_turn *turn, const struct kv_conn_multi *multi)
{
    const struct kv_turn_unit unit = {.bytes = multi->batch.count, .multi = multi};
    skein_assert(multi->count > 0 && multi->count <= KV_CONN_BATCH_COMMANDS);
    int at = choose_batch(conn, turn, &unit);
    if (at <= 0)
        return at < 0 ? at : KV_TURN_ALONE;
    struct kv_turn_entry entry = {
        .multi_count = multi->count & 0x7fff, .writes = multi->write, .batch = (uint8_t)(at - 1)};
    struct kv_open_batch *batch = add_entry(conn, turn, entry);
    kv_batch_append(&batch->data, bytes_borrow(multi->batch.data, multi->batch.count));
    batch->long_count += multi->long_count;
    turn->commands_left -= multi->count;
    turn->traits |= KV_TRAITS_OF_MULTI | (multi->has_script ? KV_TRAIT_SCRIPT : 0);
    turn->traits |= multi->pop_roles == KV_POP_TAKES ? KV_TRAIT_POP : 0;
    turn->traits |= multi->may_vary ? KV_TRAIT_VARYING : 0;
    return 0;
}
