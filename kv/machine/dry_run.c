/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/machine/dry_run.h"

#include <string.h>

#include "kv/command/budget.h"
#include "kv/command/command.h"
#include "kv/machine/keyspace/rows.h"
#include "kv/machine/cost/long_work.h"
#include "kv/machine/noop.h"
#include "kv/machine/scripting.h"
#include "kv/machine/cost/trial.h"
#include "kv/machine/types/fields.h"
#include "table/cold.h"
#include "table/overlay.h"

/* A pass of a dry run ends once its commands' estimated times add up to more than this. A leader
 * refuses a batch that takes longer than a script may, and the factor allows for overestimates. */
#define EXPECTED_US_MAX (2 * KV_LUA_TIME_NS_MAX / 1000)
/* A read outside the driver gets no dry run if its estimated time exceeds this, because the table
 * view on which it runs reads ahead by itself. */
#define ASIDE_US_MAX 2000u
/* The step limit of a script in a dry run, which is enough to visit some 100,000 keys. The script's
 * time in Lua is limited separately, by KV_SCRIPT_QUICK_NS. */
#define SCRIPT_STEPS_MAX (4 * KV_SCRIPT_QUICK_STEPS)

struct dry_run {
    const struct upcoming *upcoming;
    bool is_aside;
    struct keyspace start;  /* the keyspace as of the snapshot */
    struct keyspace keys;   /* the keyspace of the current pass */
    struct keyspace before; /* the keyspace before the current step */
    struct kv_scripting scripting;
    struct replica_command command;
    struct kv_arg *argv;
    size_t argv_capacity;
    struct wire_writer reply;
    /* A byte for each query, set once the query has found all its pages. */
    struct wire_writer done;
    uint64_t script_run_count; /* the count of script runs, which seeds math.random */
    uint8_t edition_max;
    struct pass {
        uint64_t overlay_bytes_max, expected_us;
        size_t command_count;
        /* Set once expiry or garbage collection has needed a page that is not in memory. That work
         * is then skipped for the rest of the pass, because it would miss the same page again. */
        bool expiry_has_missed, garbage_has_missed;
        bool is_over;
    } pass;
};

static bool
writes(const struct dry_run *dry_run)
{
    return dry_run->upcoming->kind != UPCOMING_QUERY;
}

/* ---- steps ---- */

static void
begin_step(struct dry_run *dry_run)
{
    skein_assert(dry_run->keys.failure == 0);
    dry_run->before = dry_run->keys;
    if (!writes(dry_run))
        return;
    table_overlay_limit(dry_run->keys.table, dry_run->pass.overlay_bytes_max);
    table_overlay_savepoint(dry_run->keys.table);
}

/* A step that has failed is undone, so that the next one finds a consistent state. **Returns**
 * whether it has succeeded. */
static bool
end_step(struct dry_run *dry_run)
{
    struct keyspace *keys = &dry_run->keys;
    if (keys->failure == 0) {
        if (writes(dry_run))
            table_overlay_keep(keys->table);
        return true;
    }
    dry_run->pass.is_over |= keys->failure != -SKEIN_EAGAIN && keys->failure != -SKEIN_ENOMEM;
    if (writes(dry_run) && table_overlay_undo(keys->table) < 0)
        dry_run->pass.is_over = true;
    *keys = dry_run->before;
    return false;
}

/* ---- upkeep ---- */

/* Reads the keys that are due to expire according to an index. The scratch buffer holds the first
 * possible row of that index. */
static void
read_due(struct keyspace *keys, size_t head_bytes, uint64_t *left)
{
    uint8_t head[KEYSPACE_KEY_HEAD_BYTES_MAX];
    const struct kv_arg prefix = {head, head_bytes - 8};
    struct bytes row, value;
    memcpy(head, keys->scratch, head_bytes);
    struct table_cursor *cursor =
        keys->table->ops->cursor_open(keys->table, NULL, head, head_bytes);
    for (; *left > 0 && kv_row_next(keys, cursor, prefix, &row, &value); --*left) {
        struct keyspace_entry entry = {0};
        if (row.count < head_bytes ||
            kv_load_big_endian(row.data + prefix.count, 8) > keys->time_ms)
            break;
        (void)kv_row_read_key(keys, (struct kv_arg){row.data + head_bytes, row.count - head_bytes},
                              &entry);
        kv_keyspace_entry_deinit(&entry);
    }
    keys->table->ops->cursor_close(cursor);
}

/* Reads the keys that will expire in any of the batches. Expiry itself cannot find them, because it
 * stops at the first page that is not in memory. */
static void
read_expired(struct dry_run *dry_run)
{
    struct keyspace *keys = &dry_run->keys;
    uint64_t key_count = dry_run->upcoming->count * EXPIRE_COUNT_MAX;
    uint64_t hash_count = dry_run->upcoming->count * EXPIRE_FIELDS_MAX;
    begin_step(dry_run);
    for (keys->db = 0; keys->db < KV_DB_COUNT; keys->db++) {
        if (keys->dbs[keys->db].expiring_count > 0)
            read_due(keys, kv_row_index_key(keys, 0, (struct kv_arg){0}), &key_count);
        if (keys->dbs[keys->db].key_count > 0 && keys->field_expiry_ms <= keys->time_ms)
            read_due(keys, kv_row_fields_key(keys, 0, (struct kv_arg){0}), &hash_count);
    }
    keys->db = 0;
    dry_run->pass.expiry_has_missed = !end_step(dry_run);
}

static void
expire(struct dry_run *dry_run)
{
    if (dry_run->pass.expiry_has_missed || dry_run->pass.is_over)
        return;
    begin_step(dry_run);
    kv_keyspace_expire(&dry_run->keys, EXPIRE_COUNT_MAX);
    kv_fields_expire(&dry_run->keys, EXPIRE_FIELDS_MAX);
    dry_run->pass.expiry_has_missed = !end_step(dry_run);
}

static void
collect(struct dry_run *dry_run)
{
    struct keyspace *keys = &dry_run->keys;
    if (keys->garbage_count == 0 || dry_run->pass.garbage_has_missed || dry_run->pass.is_over)
        return;
    begin_step(dry_run);
    kv_keyspace_collect(keys, COLLECT_COUNT + 2 * keys->new_page_count);
    dry_run->pass.garbage_has_missed = !end_step(dry_run);
}

/* ---- commands ---- */

static void
begin_script(struct dry_run *dry_run, const struct kv_exec *exec)
{
    struct kv_scripting *scripting = &dry_run->scripting;
    scripting->room_bytes = kv_budget_bytes(scripting->process_bytes_max, KV_BUDGET_SCRIPT_OUTPUT);
    kv_batch_begin(&scripting->writes, exec->limits);
}

static void
run_command(struct dry_run *dry_run, struct kv_exec *exec, uint32_t argc)
{
    const struct kv_arg *argv = dry_run->argv;
    const struct kv_command *command = kv_data_command_find(argv[0]);
    if (!command || command->edition > exec->edition || !kv_command_arity_ok(command, argc))
        return;
    kv_machine_running_name = argv[0].data;
    uint64_t expected_us = kv_command_expected_us(exec->keys, argv, argc);
    if (exec->keys->failure || (dry_run->is_aside && expected_us > ASIDE_US_MAX))
        return;
    if (expected_us > 0)
        table_pulse_beat(expected_us / 1000);
    if (command->script)
        begin_script(dry_run, exec);
    dry_run->reply.count = 0;
    if (command->kind == KV_WRITE && !writes(dry_run))
        (void)kv_noop_holds(exec, command, argv, argc);
    else
        kv_exec_run(exec, command, argv, argc);
    dry_run->pass.expected_us += expected_us;
    dry_run->pass.is_over |= dry_run->pass.expected_us > EXPECTED_US_MAX;
    exec->keys->command_count += writes(dry_run);
}

static void
run_commands(struct dry_run *dry_run, struct kv_batch_reader *reader, struct kv_exec *exec)
{
    uint32_t argc;
    while (!exec->stopped && !dry_run->pass.is_over &&
           kv_batch_next(reader, &dry_run->argv, &dry_run->argv_capacity, &argc) == 0) {
        size_t number = dry_run->pass.command_count++;
        if (number == dry_run->done.count)
            wire_put_u8(&dry_run->done, false);
        if (dry_run->done.data[number])
            continue;
        exec->keys->db = reader->context.db;
        exec->resp3 = reader->context.resp3;
        exec->admin = reader->context.admin;
        exec->rules = reader->context.rules;
        begin_step(dry_run);
        run_command(dry_run, exec, argc);
        bool has_succeeded = end_step(dry_run);
        /* Only a successful step of a write batch may stop the batch. A query always runs to its
         * end, so that its commands have the same indexes in `done` in every pass. */
        exec->stopped &= has_succeeded && writes(dry_run);
        /* Later passes skip a read that has succeeded, unless it has used random numbers. Which
         * numbers such a read gets depends on the reads before it. */
        dry_run->done.data[number] =
            has_succeeded && !writes(dry_run) && exec->keys->drawn == dry_run->before.drawn;
    }
}

/* Runs @batch as kv_machine_apply, kv_machine_query or the resolver would. */
static void
run_batch(struct dry_run *dry_run, struct bytes batch)
{
    static const enum kv_script_mode modes[] = {[UPCOMING_APPLY] = KV_SCRIPT_REPLAY,
                                                [UPCOMING_QUERY] = KV_SCRIPT_QUERY,
                                                [UPCOMING_RESOLVE] = KV_SCRIPT_RESOLVE};
    const struct upcoming *upcoming = dry_run->upcoming;
    struct keyspace *keys = &dry_run->keys;
    struct kv_batch_reader reader;
    if (kv_batch_open(&reader, batch) < 0 || reader.edition > dry_run->edition_max)
        return;
    if (upcoming->kind == UPCOMING_RESOLVE &&
        kv_machine_resolver.is_needed(batch, upcoming->edition))
        reader.edition = kv_script_edition(reader.edition, upcoming->edition);
    if (writes(dry_run)) {
        expire(dry_run);
        kv_plain_before_write(keys, reader.edition);
    }
    enum kv_script_mode mode = modes[upcoming->kind];
    if (mode == KV_SCRIPT_RESOLVE && keys->plain.is_on)
        mode = KV_SCRIPT_REPLAY;
    kv_scripting_begin(&dry_run->scripting, mode, &dry_run->command, false);
    dry_run->scripting.steps_max = SCRIPT_STEPS_MAX;
    struct kv_exec exec = {.keys = keys,
                           .limits = &reader.limits,
                           .edition = reader.edition,
                           .group_edition = (uint8_t)dry_run->command.edition,
                           .scripting = dry_run->is_aside ? NULL : &dry_run->scripting,
                           .out = &dry_run->reply,
                           .out_bytes_max = reader.limits.reply_bytes_max};
    if (kv_room_is_limited(keys->room))
        kv_machine_limit_query(&exec, 0);
    keys->new_page_count = 0;
    run_commands(dry_run, &reader, &exec);
    keys->time_ms = dry_run->start.time_ms; /* KV_FETCH_AT changes the time */
    if (writes(dry_run))
        collect(dry_run);
}

static void
run_pass(void *arg, struct table *view)
{
    struct dry_run *dry_run = arg;
    struct keyspace *keys = &dry_run->keys;
    *keys = dry_run->start;
    keys->table = view;
    dry_run->pass = (struct pass){0};
    dry_run->scripting.run_count = dry_run->script_run_count;
    if (writes(dry_run)) {
        if (table_overlay_open(&keys->table, view) < 0)
            return;
        if (kv_room_is_limited(keys->room))
            dry_run->pass.overlay_bytes_max = kv_room_own(keys->room) / 2 + KV_ROOM_SMALL_BYTES;
        read_expired(dry_run);
    }
    for (size_t i = 0; i < dry_run->upcoming->count && !dry_run->pass.is_over; i++)
        run_batch(dry_run, dry_run->upcoming->commands[i]);
    /* Fetch the next expiries too, because the log's timer and reads will ask for them next. */
    if (!dry_run->pass.is_over && !dry_run->is_aside) {
        (void)kv_keyspace_next_expiry_ms(keys);
        (void)kv_fields_next_expiry_ms(keys);
    }
    if (writes(dry_run))
        keys->table->ops->close(keys->table);
}

/* Borrows the machine's interpreter, with its compiled scripts. That is safe because only the
 * driver runs scripts. */
static void
borrow_scripting(struct dry_run *dry_run, const struct kv_scripting *own)
{
    dry_run->script_run_count = own->run_count;
    dry_run->scripting = (struct kv_scripting){.vm = own->vm,
                                               .slots = own->slots,
                                               .now_ns = own->now_ns,
                                               .listener = &dry_run->start.listener,
                                               .process_bytes_max = own->process_bytes_max,
                                               .pool = own->pool,
                                               .is_dry_run = true};
    /* Look up the slots now, because their owner is freed if its replica begins to close while a
     * pass waits for the disk. */
    if (own->find_slots)
        dry_run->scripting.slots = own->find_slots(own->owner);
}

static void
run_passes(struct machine *machine, const struct upcoming *upcoming, bool is_aside)
{
    if (machine->keys.loading || machine->keys.failure || !table_is_cold(machine->keys.table))
        return;
    struct dry_run *dry_run = mem_zalloc(sizeof(*dry_run));
    struct keyspace *start = &dry_run->start;
    dry_run->upcoming = upcoming;
    dry_run->is_aside = is_aside;
    dry_run->edition_max = machine->edition_max;
    dry_run->command.edition = upcoming->kind == UPCOMING_APPLY ? 0 : upcoming->edition;
    *start = machine->keys;
    start->scratch = mem_alloc(TABLE_KEY_BYTES_MAX);
    start->listener = (struct keyspace_listener){0};
    start->observer = NULL;
    start->usage = NULL;
    start->expires_soon = NULL;
    start->locks = NULL;
    if (writes(dry_run))
        kv_keyspace_advance(start, upcoming->time_ms);
    else
        start->query_ms = upcoming->now_ms;
    if (!is_aside)
        borrow_scripting(dry_run, machine->scripting);
    table_dry_run(machine->keys.table, run_pass, dry_run, !is_aside);
    if (!is_aside)
        machine->scripting->vm = dry_run->scripting.vm;
    dry_run->scripting.vm = NULL;
    kv_scripting_deinit(&dry_run->scripting);
    wire_writer_deinit(&dry_run->reply);
    wire_writer_deinit(&dry_run->done);
    mem_free(dry_run->argv);
    mem_free(start->scratch);
    mem_free(dry_run);
}

void
kv_dry_run(struct machine *machine, const struct upcoming *upcoming)
{
    run_passes(machine, upcoming, false);
}

void
kv_dry_run_aside(struct machine *machine, struct bytes batch, uint64_t now_ms)
{
    run_passes(machine, &(struct upcoming){UPCOMING_QUERY, &batch, 1, .now_ms = now_ms}, true);
}

bool
kv_ask_or_assume(struct machine *machine, bool (*question)(struct machine *, struct bytes),
                 struct bytes batch)
{
    struct table *table = machine->keys.table;
    const struct table_cold_ops *cold = table_cold_ops_of(table);
    /* The question runs on a copy, because a page that is not in memory would leave wrong counts in
     * the keyspace's caches. */
    struct machine *copy = mem_alloc(sizeof(*copy));
    *copy = *machine;
    copy->keys.usage = NULL;
    cold->on_miss(table, NULL, TABLE_MISS_FAILS);
    bool answer = question(copy, batch) || copy->keys.failure == -SKEIN_EAGAIN;
    cold->on_miss(table, NULL, TABLE_MISS_BLOCKS);
    machine->argv = copy->argv;
    machine->argv_capacity = copy->argv_capacity;
    mem_free(copy);
    return answer;
}
