/* SPDX-License-Identifier: Apache-2.0 */
/* Repeating the entries of a refused batch (kv/server/turn/turn_end.h). The connection has parsed
 * further input by then, so their commands are read back from the batch. */
#include <string.h>

#include "base/mem.h"
#include "base/sometimes.h"
#include "base/spare.h"
#include "base/units.h"
#include "kv/command/command.h"
#include "kv/machine/exec.h"
#include "kv/server/turn/scatter.h"
#include "kv/server/turn/turn_end.h"
#include "kv/server/txn/outcome.h"
#include "kv/server/write_target.h"
#include "skein/shard.h"

/* If a repetition of more than LONG_READS_MIN reads finds a changed key among its first
 * CLOSE_CHANGES_PLACES, the pipeline takes so many rounds that a transaction with locks is faster.
 */
#define LONG_READS_MIN 64u
#define CLOSE_CHANGES_PLACES 8u
#define STAMPS_PAUSE_NS SECOND_NS

/* An entry that was read back from the batch. If it is a single command, its arguments are in the
 * argv of struct kv_turn_repeat. */
struct repeated {
    struct kv_conn_multi multi;
    bool needs_room; /* the available memory must be checked before the entry runs */
    /* The entry has already waited for a lock as long as it would have on its own. */
    bool is_locked;
};

/* If several batches are repeated, the smallest of their limits holds for all. */
static void
limit_repetition(struct kv_turn_end *ending, uint32_t entries_max)
{
    if (!ending->repeated || entries_max < ending->repeated_entries_max)
        ending->repeated_entries_max = entries_max;
}

void
kv_turn_divide(struct kv_turn_end *ending, uint32_t batch, uint32_t piece_count)
{
    skein_assert(ending->calls[batch].call.status != -SKEIN_EUNKNOWN); /* it may be applied */
    limit_repetition(ending, (ending->turn->count + piece_count - 1) / piece_count);
    ending->repeated |= UINT64_C(1) << batch;
    ending->calls[batch].call.status = 0;
}

/* A read has found its key changed since the partition's last answer, so the later reads may be
 * older than it (stamps.h). Their first repetition usually succeeds, and is therefore whole.
 * Further ones get shorter, which bounds the reads that are made in vain, and the depth of the
 * recursion. */
void
kv_turn_divide_reads(struct kv_turn_end *ending, uint32_t place)
{
    const struct kv_turn *turn = ending->turn;
    bool is_repetition = turn->entries_max != KV_TURN_FIRST_TRY;
    sometimes("pipeline.reads_repeated");
    if (!is_repetition)
        limit_repetition(ending, turn->count);
    else if (turn->entries_max > LONG_READS_MIN)
        limit_repetition(ending, turn->entries_max / KV_TURN_PIECES);
    else
        limit_repetition(ending, (turn->entries_max + 1) / 2);
    if (is_repetition && turn->count > LONG_READS_MIN && place < CLOSE_CHANGES_PLACES)
        ending->conn->turns.stamps_paused_until_ns = skein_coarse_now_ns() + STAMPS_PAUSE_NS;
    for (uint32_t i = 0; i < turn->batch_count; i++)
        if (ending->calls[i].call.status == 0)
            ending->repeated |= UINT64_C(1) << i;
}

/* ---- reading ---- */

static struct kv_turn_repeat *
open_repetition(const struct kv_turn_end *ending)
{
    uint32_t count = ending->turn->batch_count;
    struct kv_turn_repeat *repeat = mem_zalloc(sizeof(*repeat) + count * sizeof(*repeat->readers));
    kv_turn_begin(&repeat->turn, ending->repeated_entries_max);
    for (uint32_t i = 0; i < count; i++) {
        int rc = kv_batch_open(&repeat->readers[i], ending->calls[i].call.command);
        skein_assert(rc == 0);
    }
    return repeat;
}

/* Reads the next command that a client has sent. Internal commands are skipped, except for the
 * internal form of PUBLISH. */
static const struct kv_command *
read_command(struct kv_turn_repeat *repeat, struct kv_batch_reader *reader)
{
    do {
        int rc = kv_batch_next(reader, &repeat->argv, &repeat->argv_capacity, &repeat->argc);
        skein_assert(rc == 0);
    } while (repeat->argv[0].count == 1 && repeat->argv[0].data[0] != KV_INTERNAL_PUBLISH);
    return kv_data_command_find(repeat->argv[0]);
}

static bool
names_key(const struct kv_turn_repeat *repeat, const struct kv_command *command,
          const struct txn_key_name *name)
{
    struct kv_key_range keys = kv_command_keys(command, repeat->argv, repeat->argc);
    for (uint32_t n = 0, count = kv_key_count(keys); n < count; n++) {
        const struct kv_arg key = repeat->argv[kv_key_at(keys, n)];
        struct txn_key_name own = txn_key_name_of(bytes_borrow(key.data, key.count));
        if (!own.is_cut && memcmp(&own, name, sizeof(own)) == 0)
            return true;
    }
    return false;
}

static void
add_to_multi(struct kv_conn *conn, struct kv_conn_multi *multi, const struct kv_turn_repeat *repeat,
             const struct kv_command *command, const struct kv_batch_reader *reader)
{
    const struct kv_arg *argv = repeat->argv;
    if (multi->count++ == 0) {
        multi->slots = KV_SLOTS_NONE;
        kv_batch_begin(&multi->batch, &reader->limits);
        kv_batch_require(&multi->batch, reader->edition);
    }
    if (command->kind == KV_WRITE && !multi->write)
        kv_tracking_tag(conn, &multi->batch);
    bool is_sharded = command->internal && argv[3].data[0];
    size_t command_at = multi->batch.count;
    multi->slots = kv_slots_join(multi->slots, is_sharded ? kv_slots_of(argv[1])
                                                          : kv_route(command, argv, repeat->argc));
    kv_batch_add_in(&multi->batch, &reader->context, argv, repeat->argc);
    kv_batch_share_texts(&multi->batch, command_at, &multi->texts);
    kv_multi_note(multi, command, argv, repeat->argc);
}

/* Reads entry @place back from its batch, after skipping the entries that were not repeated. */
static void
read_entry(const struct kv_turn_end *ending, uint32_t place, struct repeated *out)
{
    struct kv_conn *conn = ending->conn;
    struct kv_turn_repeat *repeat = ending->repeat;
    const struct kv_turn_entry *entries = ending->turn->entries, *entry = &entries[place];
    struct kv_batch_reader *reader = &repeat->readers[entry->batch];
    skein_assert(repeat->read_count <= place && place < ending->turn->count);
    for (; repeat->read_count < place; repeat->read_count++) {
        const struct kv_turn_entry *passed = &entries[repeat->read_count];
        for (uint32_t i = 0; i == 0 || i < passed->multi_count; i++)
            (void)read_command(repeat, &repeat->readers[passed->batch]);
    }
    repeat->read_count++;
    for (uint32_t i = 0; i == 0 || i < entry->multi_count; i++) {
        const struct kv_command *command = read_command(repeat, reader);
        /* No leader limits the growth of the repeated turns, so assume the worst case here. */
        if (ending->turn->traits & KV_TRAIT_LIMITS_GROWTH && !command->script)
            out->needs_room |=
                !kv_conn_draw_allowance(conn, NULL, command, repeat->argv, repeat->argc);
        /* The lock may be a shared lock, which stops only writes. */
        if (ending->has_met_lock &&
            (entry->writes || ending->calls[entry->batch].call.kind == REPLICA_READ))
            out->is_locked |= names_key(repeat, command, &conn->txn.locked_key);
        if (entry->multi_count > 0) {
            add_to_multi(conn, &out->multi, repeat, command, reader);
        } else if (command->internal) { /* restore the PUBLISH that the client has sent */
            const char *name = kv_turn_command_of(entry)->name;
            repeat->argv[0] = (struct kv_arg){(const uint8_t *)name, strlen(name)};
            repeat->argc = 3;
        }
    }
    out->multi.write = entry->writes;
}

/* ---- running ---- */

/* If the entry must not run again, replies with an error and returns true. */
static bool
refuse(struct kv_conn *conn, const struct kv_turn_entry *entry, const struct repeated *repeated,
       const char *shortage)
{
    size_t reply_start = conn_buffer_pending(conn);
    if (repeated->is_locked) {
        kv_conn_fail(conn, KV_TXN_LOCKED, !entry->writes);
    } else if (shortage) {
        kv_reply_errorf(conn_buffer_out(conn), "%s%s", entry->multi_count ? KV_EXECABORT : "",
                        shortage);
    } else {
        return false;
    }
    conn_buffer_count_reply(conn, kv_turn_command_of(entry), reply_start, !repeated->is_locked);
    return true;
}

static void
run_multi_alone(struct kv_conn *conn, struct kv_conn_multi *multi)
{
    struct bytes batch = spare_take(&multi->batch), reply = {0};
    int rc = kv_conn_submit(conn, multi->slots, multi->write, batch, &reply);
    bytes_unref(&batch);
    if (rc < 0)
        kv_conn_fail(conn, rc, !multi->write);
    else
        kv_conn_exec_reply(conn, multi->count, reply);
    bytes_unref(&reply);
}

/* Runs a repeated entry. A script may turn out to need a transaction, which a turn with a single
 * entry would not start. */
static int
run(struct kv_conn *conn, struct kv_turn_repeat *repeat, const struct kv_command *command,
    struct kv_conn_multi *multi)
{
    int rc = KV_TURN_ALONE;
    if (repeat->turn.entries_max > 1 || !(command->script || multi->has_script))
        rc = multi->count > 0
                 ? kv_turn_add_multi(conn, &repeat->turn, multi)
                 : kv_turn_add(conn, &repeat->turn, command, repeat->argv, repeat->argc);
    if (rc != KV_TURN_ALONE || (rc = kv_turn_end(conn, &repeat->turn)) < 0)
        return rc;
    size_t reply_start = conn_buffer_pending(conn);
    if (multi->count > 0)
        run_multi_alone(conn, multi);
    else
        kv_conn_scatter(conn, command, repeat->argv, repeat->argc);
    conn_buffer_count_reply(conn, command, reply_start, false);
    return 0;
}

int
kv_turn_repeat(struct kv_turn_end *ending, uint32_t place)
{
    struct kv_conn *conn = ending->conn;
    const struct kv_turn_entry *entry = &ending->turn->entries[place];
    struct repeated repeated = {0};
    if (!ending->repeat)
        ending->repeat = open_repetition(ending);
    struct kv_turn_repeat *repeat = ending->repeat;
    uint8_t db = conn->db;
    int rc = 0;
    const char *shortage = NULL;
    read_entry(ending, place, &repeated);
    struct kv_write_target target = {.batch = &repeated.multi.batch};
    if (entry->multi_count == 0)
        target = (struct kv_write_target){kv_turn_command_of(entry), repeat->argv, repeat->argc};
    if (repeated.needs_room && (rc = kv_turn_end(conn, &repeat->turn)) == 0)
        shortage = kv_conn_admit(conn, &target);
    /* A later SELECT may have changed the database. */
    conn->db = repeat->readers[entry->batch].context.db;
    if (rc == 0 && !refuse(conn, entry, &repeated, shortage))
        rc = run(conn, repeat, kv_turn_command_of(entry), &repeated.multi);
    conn->db = db;
    wire_writer_deinit(&repeated.multi.batch);
    wire_writer_deinit(&repeated.multi.texts);
    return rc;
}

int
kv_turn_end_repeat(struct kv_turn_end *ending)
{
    struct kv_turn_repeat *repeat = ending->repeat;
    int rc = kv_turn_end(ending->conn, &repeat->turn);
    ending->repeated_entries_max = repeat->turn.entries_max;
    ending->repeat = NULL;
    mem_free(repeat->argv);
    mem_free(repeat);
    return rc;
}
