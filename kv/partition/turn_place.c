/* SPDX-License-Identifier: Apache-2.0 */
/* Collecting a turn for several partitions (kv/server/turn/turn_partitions.h): which batch takes a
 * command, and when the rest of a pipeline becomes a transaction. */
#include <string.h>

#include "base/amount.h"
#include "base/sometimes.h"
#include "kv/command/command.h"
#include "kv/compat/features.h"
#include "kv/machine/exec.h"
#include "kv/server/turn/turn_partitions.h"
#include "resp/resp.h"
#include "skein/timer.h"

/* A transaction takes about as long as this many turns. So a pipeline becomes a transaction only
 * after the order among partitions has cut at least this many of its turns short. */
#define BULK_CUTS_MIN 3u
/* The higher threshold that applies while other clients are active. Turns then share their commits
 * with those clients, so a transaction costs the CPU time of far more turns. */
#define BULK_CUTS_AMONG_CLIENTS 32u
/* In a pipeline of plain commands that keeps its order, nearly every command cuts a turn short. So
 * the first cut begins a bulk turn, if the input has about this many further commands. */
#define BULK_ORDERED_REST_MIN 2u
/* Only a bulk turn with at least this many entries predicts that the next window of input will need
 * a bulk turn too. */
#define BULK_ENTRIES_MIN 8u
/* A bulk turn ends after this many consecutive entries that need no order among partitions. The
 * pipeline then continues in ordinary turns, which take no locks. */
#define BULK_UNORDERED_MAX 32u
/* How long bulk turns pause after a command on a long string: ten times as long as fetching the
 * string would take at 100 MB/s, but at most a second. */
#define PAUSE_NS_PER_BYTE 100u
#define PAUSE_STRING_BYTES_MAX 10000000u
/* A turn that has an entry with one of these traits takes no commands for other partitions. */
#define ORDERED_TRAITS (KV_TRAIT_SCRIPT | KV_TRAIT_MULTI)

/* The results of placing a command or a MULTI in a turn. A positive result is 1 + the index of the
 * batch that takes it. */
enum { TURN_IS_FULL = 0, TURN_IS_CUT = -1 /* to keep the order among partitions */ };

static struct kv_slots
slots_of(const struct kv_turn_unit *unit)
{
    return unit->command ? kv_route(unit->command, unit->argv, unit->argc) : unit->multi->slots;
}

/* The partition that owns all keys of @unit, or NULL if they are in several partitions. */
static const struct kv_part *
part_of(const struct kv_conn *conn, const struct kv_turn_unit *unit)
{
    const struct kv_layout *layout = conn->server->layout;
    if (layout->count == 1)
        return layout->parts;
    if (unit->command && kv_routes_by_first_argument(unit->command))
        return kv_layout_owner(layout, kv_slot(unit->argv[1]));
    return kv_layout_find(layout, slots_of(unit));
}

/* Whether @unit must run after all earlier commands, even those for other partitions. A published
 * message must, because it often announces the writes before it. A script may use the keys of those
 * writes, and a MULTI may do either. */
static bool
follows_all(const struct kv_conn *conn, const struct kv_turn_unit *unit)
{
    return !unit->command || unit->command->script || unit->command->publishes || conn->watch ||
           !conn->server->options.reorders_pipelines;
}

static bool
is_plain_read(const struct kv_turn_unit *unit)
{
    const struct kv_command *command = unit->command;
    return command && command->kind == KV_READ && !command->script && kv_command_has_keys(command);
}

/* Whether @unit and the entries of @turn are all reads that stamps can keep in order, so that their
 * partitions may answer in parallel (kv/server/turn/stamps.h). */
static bool
joins_reads(const struct kv_conn *conn, const struct kv_turn *turn, const struct kv_turn_unit *unit)
{
    if (turn->spread.has_more_than_reads || !is_plain_read(unit) || conn->watch ||
        turn->edition < KV_EDITION_SINCE)
        return false;
    uint64_t paused_until_ns =
        amount_max(conn->turns.stamps_paused_until_ns, conn->server->stamps.paused_until_ns);
    return turn->batch_count > 1 || turn->entries_max != KV_TURN_FIRST_TRY ||
           skein_coarse_now_ns() >= paused_until_ns;
}

/* ---- transactions ---- */

/* Several commands cannot share a transaction if the client uses WATCH or wants redirections,
 * because WATCH's guard and a redirection each apply to a single command. */
bool
kv_turn_may_transact(const struct kv_conn *conn, const struct kv_turn *turn)
{
    return !conn->watch && !conn->redirect.is_wanted && turn->entries_max > 1 &&
           kv_server_has(conn->server, KV_FEATURE_TXN_TIME);
}

bool
kv_turn_suits_bulk(const struct kv_command *command)
{
    return command->brief || command->publishes ||
           (kv_command_has_keys(command) && command->reach != KV_REACH_WHOLE &&
            command->reach != KV_REACH_SORTED && command->reach != KV_REACH_PRODUCT);
}

/* A partition that has a live leader again is worth trying, however long ago it was silent. */
static bool
is_silent(struct kv_server *server, const struct kv_part *part)
{
    struct txn_coordinator *coordinator = &server->txn.coordinator;
    return txn_is_silent(coordinator, part->id) &&
           !(coordinator->has_live_leader && coordinator->has_live_leader(coordinator, part->id));
}

/* Whether @unit may need a partition that has stopped answering. Such a unit is kept out of shared
 * transactions, because all their other commands would have to wait with it. */
static bool
may_need_silent(const struct kv_conn *conn, const struct kv_turn_unit *unit,
                const struct kv_part *part)
{
    struct kv_server *server = conn->server;
    if (server->txn.coordinator.silent_count == 0 || part)
        return part && is_silent(server, part);
    if (!unit->command) {
        for (uint32_t i = 0; i < server->layout->count; i++)
            if (is_silent(server, &server->layout->parts[i]))
                return true;
        return false;
    }
    struct kv_key_range keys = kv_command_keys(unit->command, unit->argv, unit->argc);
    for (uint32_t n = 0, count = kv_key_count(keys); n < count; n++) {
        uint32_t slot = kv_slot(unit->argv[kv_key_at(keys, n)]);
        if (is_silent(server, kv_layout_owner(server->layout, slot)))
            return true;
    }
    return false;
}

/* Whether @unit may join a turn that runs as one transaction across partitions. Scripts may, and so
 * may small writes that a transaction's coordinator would have to execute anyway. */
static bool
joins_spanning(const struct kv_conn *conn, const struct kv_turn *turn,
               const struct kv_turn_unit *unit, const struct kv_part *part)
{
    const struct kv_command *command = unit->command;
    return command && (!part || command->script) && command->scatter == KV_SCATTER_REFUSED &&
           command->kind == KV_WRITE && command->reach != KV_REACH_WHOLE &&
           kv_command_has_keys(command) && kv_turn_may_transact(conn, turn) &&
           !may_need_silent(conn, unit, part);
}

/* The offset of a SETBIT or a SETRANGE can show that its string is longer than a bulk turn of this
 * window may fetch. The coordinator would learn that only after it has fetched the string.
 * Returns the least length of such a string, and otherwise 0. */
static uint64_t
long_string_bytes(const struct kv_conn *conn, const struct kv_turn *turn,
                  const struct kv_turn_unit *unit)
{
    int64_t offset;
    if (!unit->command || unit->command->reach != KV_REACH_OFFSET ||
        !kv_resp_integer(unit->argv[2].data, unit->argv[2].count, &offset) || offset < 0)
        return 0;
    uint64_t string_bytes = (uint64_t)offset / (unit->command->growth == KV_GROWS_TO_BIT ? 8 : 1);
    uint64_t command_count = turn->count + 1 + (conn->input.end - conn->input.begin) / unit->bytes;
    return string_bytes > command_count * KV_BULK_FETCHED_BYTES ? string_bytes : 0;
}

static bool
joins_bulk(const struct kv_conn *conn, const struct kv_turn *turn, const struct kv_turn_unit *unit,
           const struct kv_part *part)
{
    return (unit->command ? kv_turn_suits_bulk(unit->command) : !unit->multi->is_costly) &&
           kv_turn_may_transact(conn, turn) && !may_need_silent(conn, unit, part) &&
           long_string_bytes(conn, turn, unit) == 0;
}

/* Whether one transaction is cheaper than the turns that the rest of the input would take. Their
 * number is extrapolated from how often turns were cut in the input parsed so far. If @part is
 * NULL, the command spans partitions and needs a transaction anyway, so a bulk turn is avoided only
 * under contention, when the command does better to share a transaction with other clients. */
static bool
bulk_pays(const struct kv_conn *conn, const struct kv_part *part)
{
    const struct kv_turn_history *history = &conn->turns;
    const struct kv_server *server = conn->server;
    uint64_t cuts_min = 0;
    if (history->cut_count < BULK_CUTS_MIN && !history->follows_bulk)
        return false;
    if (skein_coarse_now_ns() < history->contended_until_ns)
        cuts_min = part ? KV_BULK_LONG_ENTRIES : KV_BULK_LONG_SPANNING;
    else if (part && server->clients.waiting_count > 0)
        cuts_min = BULK_CUTS_AMONG_CLIENTS;
    uint64_t left_bytes = conn->input.end - conn->input.begin;
    return left_bytes * history->cut_count >= cuts_min * history->parsed_bytes;
}

/* Whether only the order of the whole pipeline keeps @unit from running in parallel with the
 * commands before it, and enough commands follow it. Under contention, bulk_pays decides. */
static bool
is_in_ordered_run(const struct kv_conn *conn, const struct kv_turn_unit *unit,
                  const struct kv_part *part)
{
    const struct kv_server *server = conn->server;
    return !server->options.reorders_pipelines && part && unit->command && !unit->command->script &&
           conn->input.end - conn->input.begin >= BULK_ORDERED_REST_MIN * unit->bytes &&
           skein_coarse_now_ns() >= conn->turns.contended_until_ns;
}

/* Whether to start a bulk turn with @unit. This is asked when a turn had to end before @unit to
 * keep the order among partitions, or when @unit needs a transaction anyway. */
static bool
begins_bulk(const struct kv_conn *conn, const struct kv_turn *turn, const struct kv_turn_unit *unit,
            const struct kv_part *part)
{
    const struct kv_turn_history *history = &conn->turns;
    bool writes = unit->command ? unit->command->kind == KV_WRITE : unit->multi->write;
    return turn->entries_max == KV_TURN_FIRST_TRY &&
           (is_in_ordered_run(conn, unit, part) || bulk_pays(conn, part) ||
            buggify("pipeline.is_bulk")) &&
           (writes || conn->reads.level != REPLICA_STALE) && /* a stale read needs no leader */
           conn->input.begin < conn->input.end &&
           skein_coarse_now_ns() >= history->bulk_paused_until_ns &&
           kv_server_has(conn->server, KV_FEATURE_SHARED_BATCHES) &&
           joins_bulk(conn, turn, unit, part);
}

void
kv_turn_end_window(struct kv_turn_history *history)
{
    history->cut_count = 0;
    history->parsed_bytes = 0;
    history->follows_bulk = history->had_bulk;
    history->had_bulk = false;
}

/* Resets the count of turns that were cut short, so that they no longer lead to a bulk turn. */
static void
forget_cuts(struct kv_turn_history *history)
{
    history->had_bulk = false;
    kv_turn_end_window(history);
}

/* Suspends bulk turns after a command has revealed a long string, because later commands may use
 * that string without revealing its length. The pause is about as long as the pause after a bulk
 * turn that has fetched the string in vain. */
static void
pause_bulk(struct kv_turn_history *history, uint64_t string_bytes)
{
    if (string_bytes > PAUSE_STRING_BYTES_MAX)
        string_bytes = PAUSE_STRING_BYTES_MAX;
    uint64_t until_ns = skein_coarse_now_ns() + string_bytes * PAUSE_NS_PER_BYTE;
    if (until_ns > history->bulk_paused_until_ns)
        history->bulk_paused_until_ns = until_ns;
    forget_cuts(history);
}

/* Tells the coordinator to publish the messages that follow in the partition of @slots. Messages
 * keep their order only within a partition, so each must use the same partition as it would outside
 * a bulk turn. */
static void
direct_messages(struct wire_writer *batch, struct kv_slots slots)
{
    static const uint8_t name = KV_INTERNAL_SHARED;
    uint8_t slot[2];
    wire_store(slot, kv_slots_is_empty(slots) ? 0 : slots.first, sizeof(slot));
    kv_batch_add(batch, (const struct kv_arg[]){{&name, 1}, {slot, sizeof(slot)}}, 2);
}

/* Turns the open turn into a bulk turn if it has only a few entries and @unit would start a bulk
 * turn. Those entries then need no commit of their own. Returns whether it did so. */
static bool
extend_to_bulk(struct kv_conn *conn, struct kv_turn *turn, const struct kv_turn_unit *unit)
{
    struct kv_server *server = conn->server;
    struct kv_open_batch *batch = server->turn.batches;
    if (turn->kind != KV_TURN_PARALLEL || turn->batch_count > 1 || turn->count > BULK_ENTRIES_MIN ||
        turn->spread.has_costly_multi || turn->traits & KV_TRAIT_LIMITS_GROWTH ||
        batch->data.count + unit->bytes > KV_WINDOW_BYTES_MIN ||
        !kv_turn_has_room(conn, turn, unit, 1) ||
        is_silent(server, &server->layout->parts[batch->part]) ||
        !begins_bulk(conn, turn, unit, part_of(conn, unit)))
        return false;
    for (uint32_t i = 0; i < turn->count; i++)
        if (turn->entries[i].multi_count == 0 &&
            !kv_turn_suits_bulk(&kv_data_commands[turn->entries[i].row]))
            return false;
    sometimes("pipeline.rest_runs_as_transaction");
    struct wire_writer earlier = batch->data;
    batch->data = (struct wire_writer){0};
    kv_batch_begin(&batch->data, &server->options.limits);
    kv_tracking_tag(conn, &batch->data);
    if (turn->traits & (ORDERED_TRAITS | KV_TRAIT_MESSAGE))
        direct_messages(&batch->data, batch->slots);
    kv_batch_append(&batch->data, bytes_borrow(earlier.data, earlier.count));
    wire_writer_deinit(&earlier);
    turn->kind = KV_TURN_BULK;
    turn->bytes_max = KV_CONN_BATCH_BYTES;
    return true;
}

/* ---- placing ---- */

static int
place_in_bulk(struct kv_conn *conn, struct kv_turn *turn, const struct kv_turn_unit *unit,
              const struct kv_part *part)
{
    bool needs_order = !part || follows_all(conn, unit) || unit->command->wakes;
    turn->spread.unordered_count = needs_order ? 0 : turn->spread.unordered_count + 1;
    turn->spread.spanning_count += !part;
    conn->turns.had_bulk |= turn->count >= BULK_ENTRIES_MIN;
    if (turn->spread.unordered_count > BULK_UNORDERED_MAX) {
        forget_cuts(&conn->turns);
        return TURN_IS_FULL;
    }
    return joins_bulk(conn, turn, unit, part) && kv_turn_has_room(conn, turn, unit, 1)
               ? 1
               : TURN_IS_CUT;
}

/* Whether @unit is a published message that can join the late phase of partition @index. It then
 * still runs after all earlier commands, provided that no other partition has a batch in the late
 * phase. */
static bool
may_be_late_message(const struct kv_conn *conn, const struct kv_turn *turn,
                    const struct kv_turn_unit *unit, size_t index)
{
    uint32_t own = conn->server->turn.batch_of_part[KV_PHASE_LATE][index];
    return unit->command && unit->command->publishes && !(turn->traits & ORDERED_TRAITS) &&
           !conn->watch && conn->server->options.reorders_pipelines &&
           turn->spread.late_batches == (own ? UINT64_C(1) << (own - 1) : 0);
}

static int
place_in_partition(struct kv_conn *conn, struct kv_turn *turn, const struct kv_turn_unit *unit,
                   const struct kv_part *part)
{
    struct kv_turn_batches *open = &conn->server->turn;
    size_t index = (size_t)(part - conn->server->layout->parts);
    enum kv_phase phase = KV_PHASE_EARLY;
    bool is_late = open->batch_of_part[KV_PHASE_LATE][index] != 0;
    bool has_other_batches = turn->batch_count > (open->batch_of_part[phase][index] != 0);
    if (has_other_batches && (turn->traits & ORDERED_TRAITS || follows_all(conn, unit)) &&
        !joins_reads(conn, turn, unit)) {
        if (!may_be_late_message(conn, turn, unit, index))
            return TURN_IS_CUT;
        is_late = true;
    }
    if (unit->command) {
        phase = kv_turn_order_place(&open->order, part->id, is_late, unit->command);
        if (phase == KV_PHASE_NEXT_TURN)
            return TURN_IS_CUT;
    }
    uint32_t at = open->batch_of_part[phase][index];
    if (turn->count > 0 && !kv_turn_has_room(conn, turn, unit, at))
        return TURN_IS_FULL;
    if (at > 0)
        return (int)at;
    if (phase == KV_PHASE_LATE)
        turn->spread.late_batches |= UINT64_C(1) << turn->batch_count;
    return open->batch_of_part[phase][index] = (uint8_t)kv_turn_open_batch(conn, turn, part);
}

static int
place_in_open_turn(struct kv_conn *conn, struct kv_turn *turn, const struct kv_turn_unit *unit)
{
    const struct kv_part *part = part_of(conn, unit);
    switch (turn->kind) {
    case KV_TURN_PARALLEL:
        return part ? place_in_partition(conn, turn, unit, part) : TURN_IS_CUT;
    case KV_TURN_SPANNING:
        if (!joins_spanning(conn, turn, unit, part))
            return TURN_IS_CUT;
        return kv_turn_has_room(conn, turn, unit, 1) ? 1 : TURN_IS_FULL;
    default:
        return place_in_bulk(conn, turn, unit, part);
    }
}

static void
open_parallel(struct kv_conn *conn, struct kv_turn *turn)
{
    struct kv_turn_batches *open = &conn->server->turn;
    kv_turn_open(conn, turn, KV_TURN_PARALLEL);
    open->order = (struct kv_turn_order){0};
    for (size_t phase = 0; phase < KV_PHASE_COUNT; phase++)
        memset(open->batch_of_part[phase], 0, conn->server->layout->count);
}

static int
place(struct kv_conn *conn, struct kv_turn *turn, const struct kv_turn_unit *unit)
{
    int verdict = turn->count > 0 ? place_in_open_turn(conn, turn, unit) : TURN_IS_FULL;
    if (verdict > 0)
        return verdict;
    if (verdict == TURN_IS_CUT) {
        conn->turns.cut_count++;
        if (extend_to_bulk(conn, turn, unit))
            return 1;
    }
    int rc = kv_turn_end(conn, turn);
    if (rc < 0)
        return rc;
    /* Look up the partition only now. The layout may have changed while kv_turn_end was suspended,
     * but cannot change during the rest of this function. */
    const struct kv_part *part = part_of(conn, unit);
    bool spans = !part && joins_spanning(conn, turn, unit, part);
    bool is_alone = !part && !spans;
    if (is_alone && verdict != TURN_IS_CUT)
        conn->turns.cut_count++;
    if ((verdict == TURN_IS_CUT || is_alone) && begins_bulk(conn, turn, unit, part)) {
        sometimes("pipeline.rest_runs_as_transaction");
        kv_turn_open(conn, turn, KV_TURN_BULK);
    } else if (spans) {
        kv_turn_open(conn, turn, KV_TURN_SPANNING);
    } else if (part) {
        open_parallel(conn, turn);
        return place_in_partition(conn, turn, unit, part);
    } else {
        return 0;
    }
    return kv_turn_open_batch(conn, turn, conn->server->layout->parts);
}

int
kv_turn_place_among_partitions(struct kv_conn *conn, struct kv_turn *turn,
                               const struct kv_turn_unit *unit)
{
    int at = place(conn, turn, unit);
    if (at <= 0)
        return at;
    turn->spread.has_more_than_reads |= !is_plain_read(unit);
    turn->spread.has_costly_multi |= !unit->command && unit->multi->is_costly;
    uint64_t string_bytes = long_string_bytes(conn, turn, unit);
    if (string_bytes > 0)
        pause_bulk(&conn->turns, string_bytes);
    if (turn->kind != KV_TURN_BULK)
        return at;
    struct wire_writer *batch = &conn->server->turn.batches[at - 1].data;
    /* Tag the batch with the tracking client's id at its very start, because the coordinator must
     * know which client is writing before it hands any command to a partition. */
    if (conn->tracker && turn->count == 0)
        kv_tracking_tag(conn, batch);
    if (!unit->command || unit->command->script || unit->command->publishes)
        direct_messages(batch, slots_of(unit));
    turn->spread.has_spanning_multi |= !unit->command && !part_of(conn, unit);
    return at;
}
