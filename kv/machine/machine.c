/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/machine/machine.h"

#include "base/audit.h"
#include "base/hash/crc32c.h"
#include "base/mem.h"
#include "kv/command/command.h"
#include "kv/command/reply.h"
#include "kv/compat/plain_layout.h"
#include "kv/machine/changes.h"
#include "kv/machine/evict.h"
#include "kv/machine/exec.h"
#include "kv/machine/keyspace/rows.h"
#include "kv/machine/types/fields.h"
#include "kv/machine/loans.h"
#include "kv/machine/machine_internal.h"
#include "kv/machine/noop.h"
#include "kv/machine/scripting.h"
#include "kv/machine/since.h"
#include "kv/machine/cost/trial.h"
#include "kv/machine/txn_commands.h"
#include "kv/machine/watcher.h"
#include "replica/outcome.h"
#include "skein/error.h"
#include "skein/fiber.h"
#include "table/cold.h"
#include "table/table_stream.h"

#define SNAPSHOT_VERSION 2
#define SNAPSHOT_FIELDS_BYTES_MAX 2048
#define SNAPSHOT_HEAD_BYTES 25
/* During a load, a few hundred index rows are collected, and their keys are fetched together. */
#define DEFERRED_BYTES 8192u
/* An argument array with more slots than this is freed after its batch. */
#define ARGV_KEPT_MAX 4096
/* The bytes that the machine puts before each key and before each value in the table. */
#define KEY_OVERHEAD_BYTES KEYSPACE_KEY_HEAD_BYTES_MAX
#define VALUE_OVERHEAD_BYTES 16

_Static_assert(KV_KEY_BYTES_MAX <= TABLE_KEY_BYTES_MAX - KEY_OVERHEAD_BYTES, "keys fit the table");
_Static_assert(KV_VALUE_BYTES_MAX + VALUE_OVERHEAD_BYTES <= TABLE_VALUE_BYTES_MAX,
               "values fit the table");

struct machine *
kv_machine_of(void *opaque)
{
    struct machine *machine = opaque;
    skein_assert(machine->magic == MACHINE_MAGIC);
    return machine;
}

void
kv_machine_close_slowly(void *opaque)
{
    struct machine *machine = kv_machine_of(opaque);
    machine->closes_slowly = !machine->keys.table->ops->disk;
}

void
kv_machine_close(void *opaque)
{
    if (!opaque)
        return;
    struct machine *machine = kv_machine_of(opaque);
    if (machine->closes_slowly) {
        kv_keyspace_reset(&machine->keys);
        while (kv_machine_reclaim(machine, KV_RECLAIM_NODES))
            skein_yield();
    }
    kv_trial_promise(machine, 0, 0);
    kv_keyspace_deinit(&machine->keys);
    kv_scripting_deinit(machine->scripting);
    mem_free(machine->scripting);
    mem_free(machine->argv);
    machine->magic = 0;
    mem_free(machine);
}

/* Checks the whole batch. **Returns** 0; -SKEIN_EFORMAT if its edition is too new; -SKEIN_EPROTO
 * if a command cannot be decoded. */
static int
check_batch(struct machine *machine, struct bytes batch)
{
    struct kv_batch_reader reader;
    uint32_t argc;
    int rc = kv_batch_open(&reader, batch);
    if (rc == 0 && reader.edition > machine->edition_max)
        rc = -SKEIN_EFORMAT;
    if (rc == 0 && kv_machine_is_long_batch(machine, &reader))
        rc = kv_machine_prepare_long(machine, &reader);
    while (rc == 0)
        rc = kv_batch_next(&reader, &machine->argv, &machine->argv_capacity, &argc);
    return rc == -SKEIN_ENOTFOUND ? 0 : rc;
}

static inline void
prepare_next(struct machine *machine, const struct kv_batch_reader *reader)
{
    if (!kv_machine_is_long_batch(machine, reader))
        return;
    struct kv_batch_reader ahead = *reader;
    (void)kv_machine_prepare_long(machine, &ahead);
}

static __attribute__((noinline)) void
skip_write(struct kv_exec *exec, const struct kv_command *command, const struct kv_arg *argv,
           uint32_t argc)
{
    const struct kv_noop_shortcut shortcut = {exec, command, argv, argc};
    if (audit_is_on())
        (void)audit_hook(&(struct audit_event){AUDIT_SHORTCUT, .shortcut = &shortcut});
    kv_exec_integer(exec, 0);
}

static void
run_command(struct machine *machine, struct kv_exec *exec, uint32_t argc, bool may_write)
{
    const struct kv_arg *argv = machine->argv;
    const struct kv_command *command = kv_data_command_find(argv[0]);
    uint64_t waiter = exec->waiter;
    if (command && command->edition > exec->edition)
        command = NULL;
    if (!command) {
        if (exec->out)
            kv_reply_unknown_command(exec->out, argv, argc);
    } else if (!kv_command_arity_ok(command, argc)) {
        if (exec->out)
            kv_reply_wrong_arity(exec->out, command);
    } else if (command->kind == KV_WRITE && !may_write) {
        if (kv_noop_holds(exec, command, argv, argc))
            skip_write(exec, command, argv, argc);
        else
            kv_exec_error(exec, "ERR a command that writes was sent as a query");
    } else if (command->kind == KV_WRITE || exec->out || command->internal) {
        kv_exec_run(exec, command, argv, argc);
    }
    /* kv_exec_block clears exec->waiter, so a waiter that is still set has been answered. */
    if (waiter && exec->waiter && may_write && machine->keys.observer)
        machine->keys.observer->unblocked(machine->keys.observer, waiter);
    if (waiter)
        exec->waiter = 0;
}

/* A reply gets only a third of the available memory, because its buffer grows by doubling and is
 * copied on its way to the client. */
void
kv_machine_limit_query(struct kv_exec *exec, size_t start)
{
    int64_t available_bytes = kv_room_available(exec->keys->room, MEMORY_FOR_BUFFER);
    uint64_t bytes = admission_amount(available_bytes) / 3 + KV_ROOM_SMALL_BYTES;
    kv_keyspace_limit_work(exec->keys, KV_ROOM_UNLIMITED);
    exec->lacks_room = bytes < exec->limits->reply_bytes_max;
    if (exec->lacks_room)
        exec->out_bytes_max = start + bytes;
}

/* Replaces the reply of a read that ran out of memory, from the offset @reply_start on, by an
 * error. The keyspace's failure can be cleared, because a read has changed nothing. */
static __attribute__((noinline)) void
refuse_read(struct kv_exec *exec, size_t reply_start)
{
    exec->keys->failure = 0;
    if (exec->out)
        kv_exec_rewind(exec, reply_start);
    kv_exec_error(exec, KV_REPLY_NO_ROOM);
}

/* Runs the commands, and stops with -SKEIN_EPROTO at the first that cannot be decoded. */
static int
run_batch(struct machine *machine, const struct replica_command *command, struct wire_writer *reply,
          bool may_write, struct kv_loans *loans)
{
    struct kv_batch_reader reader;
    uint32_t argc;
    int rc = kv_batch_open(&reader, command->data);
    if (rc < 0)
        return rc;
    if (!may_write) /* for a write, check_batch has done this */
        prepare_next(machine, &reader);
    uint32_t done_count = 0;
    if (machine->replaces)
        reader.edition = machine->replacement_edition;
    size_t start = reply ? reply->count : 0;
    if (may_write)
        kv_plain_before_write(&machine->keys, reader.edition);
    struct kv_exec exec = {.keys = &machine->keys,
                           .limits = &reader.limits,
                           .edition = reader.edition,
                           .group_edition = (uint8_t)command->edition,
                           .term = command->term,
                           .is_logged = may_write,
                           .scripting = machine->scripting,
                           .out = reply,
                           .out_bytes_max = start + reader.limits.reply_bytes_max,
                           .loans = loans};
    bool may_refuse = !may_write && !machine->keys.failure;
    if (may_refuse && kv_room_is_limited(machine->keys.room))
        kv_machine_limit_query(&exec, start);
    while (!exec.stopped &&
           (rc = kv_batch_next(&reader, &machine->argv, &machine->argv_capacity, &argc)) == 0) {
        if (machine->watcher && may_write)
            machine->watcher->before_command(machine->watcher, &reader, machine->argv, argc);
        if (!machine->keys.failure) /* a failure stays attributed to the command that caused it */
            kv_machine_running_name = machine->argv[0].data;
        machine->keys.db = reader.context.db;
        exec.resp3 = reader.context.resp3;
        exec.admin = reader.context.admin;
        exec.is_traced = reader.context.is_traced;
        exec.rules = reader.context.rules;
        size_t reply_start = reply ? reply->count : 0;
        if (!machine->intercepts || !kv_machine_replace(machine, &exec, &reader, argc))
            run_command(machine, &exec, argc, may_write);
        if (machine->keys.failure == -SKEIN_ENOMEM && may_refuse)
            refuse_read(&exec, reply_start);
        if (machine->keys.since.has_changed)
            kv_since_mark_reply(&exec, reply_start);
        machine->keys.command_count += may_write;
        if (reply_start - start > OUTCOME_REPLY_BYTES_MAX && command->is_spare)
            exec.out = NULL;
        if (++done_count % KV_PREPARED_COMMANDS == 0)
            prepare_next(machine, &reader);
    }
    machine->keys.db = 0;
    machine->keys.origin = 0;
    machine->keys.since.is_on = false;
    machine->keys.work_bytes_max = 0;
    if (machine->argv_capacity > ARGV_KEPT_MAX) {
        mem_free(machine->argv);
        machine->argv = NULL;
        machine->argv_capacity = 0;
    }
    return rc == -SKEIN_ENOTFOUND ? 0 : rc;
}

static void
reply_unreadable(struct wire_writer *reply)
{
    if (reply)
        kv_reply_error(reply, "ERR the batch cannot be read");
}

static struct bytes
reply_since(const struct wire_writer *reply, size_t start)
{
    return reply && reply->count > start ? bytes_borrow(reply->data + start, reply->count - start)
                                         : (struct bytes){0};
}

/* A batch is applied entirely or not at all, so it is decoded to its end before any command
 * runs. If its edition is too new for this build, the replica stops, and machine_failure reports
 * why. */
void
kv_machine_apply(void *opaque, const struct replica_command *command, struct wire_writer *reply)
{
    struct machine *machine = kv_machine_of(opaque);
    size_t start = reply ? reply->count : 0;
    machine->keys.locks = command->locks;
    kv_keyspace_advance(&machine->keys, command->time_ms);
    kv_keyspace_expire(&machine->keys, EXPIRE_COUNT_MAX);
    kv_fields_expire(&machine->keys, EXPIRE_FIELDS_MAX);
    machine->keys.new_page_count = 0;
    /* A transaction runs at its own time. Its locks have kept the rows of its keys, even if they
     * have expired since. */
    uint64_t log_ms = machine->keys.time_ms;
    if (command->txn_time_ms)
        machine->keys.time_ms = command->txn_time_ms;
    uint64_t hit_count = machine->keys.hit_count, miss_count = machine->keys.miss_count;
    int rc = check_batch(machine, command->data);
    if (rc == -SKEIN_EFORMAT)
        machine->unread = command->data.data[0];
    else if (rc < 0 || run_batch(machine, command, reply, true, NULL) < 0)
        reply_unreadable(reply);
    if (machine->watcher)
        machine->watcher->after_batch(machine->watcher);
    machine->keys.time_ms = log_ms;
    if (command->is_spare) { /* the leader counts these reads */
        machine->keys.hit_count = hit_count;
        machine->keys.miss_count = miss_count;
    }
    /* Collect some garbage. The leader's fork skips this when it runs scripts or a trial, because
     * garbage is invisible to commands and removing it from a fork frees no memory. */
    if (!machine->intercepts)
        kv_keyspace_collect(&machine->keys, COLLECT_COUNT + 2 * machine->keys.new_page_count);
    machine->keys.locks = NULL;
    if (machine->keys.room && !machine->fork)
        kv_trial_on_applied(machine, command->index);
    if (machine->tap && !machine->unread) {
        struct bytes made = reply_since(reply, start);
        bool is_whole = reply && !(command->is_spare && made.count > OUTCOME_REPLY_BYTES_MAX);
        machine->tap->on_applied(machine->tap, &machine->keys, &machine->tap_word, command,
                                 is_whole ? &made : NULL);
    }
}

/* The tap gets the reply as the client will. */
static __attribute__((cold)) void
show_answer(struct machine *machine, uint64_t expected, const struct replica_command *command,
            struct bytes reply, const struct kv_loans *loans)
{
    struct wire_writer whole = {0};
    if (loans && kv_loans_are_in(loans, reply)) {
        kv_loans_fill(loans, reply, &whole);
        reply = bytes_borrow(whole.data, whole.count);
    }
    machine->tap->on_answer(machine->tap, &machine->keys, expected, command, reply);
    wire_writer_deinit(&whole);
}

/* A query changes nothing, so it needs no check in advance: a malformed command is detected when
 * it is reached. */
static void
query(struct machine *machine, const struct replica_command *command, struct wire_writer *reply)
{
    struct kv_machine_tap *tap = machine->tap;
    size_t start = reply ? reply->count : 0;
    uint64_t expected = tap ? tap->on_query(tap, &machine->keys, machine->tap_word, command) : 0;
    if (machine->scripting)
        kv_scripting_begin(machine->scripting, KV_SCRIPT_QUERY, command, command->is_long);
    uint64_t log_ms = machine->keys.time_ms; /* restored below, because KV_FETCH_AT changes it */
    machine->keys.locks = command->locks;
    machine->keys.query_ms = command->now_ms;
    struct kv_loans *loans = kv_loans_begin(command->data, reply);
    int rc = run_batch(machine, command, reply, false, loans);
    if (loans && loans->count > 0)
        wire_put_u8(reply, KV_LENT);
    machine->keys.query_ms = 0;
    machine->keys.locks = NULL;
    machine->keys.time_ms = log_ms;
    if (machine->scripting)
        machine->scripting->mode = KV_SCRIPT_REPLAY;
    if (rc == 0 && reply && machine->scripting && machine->scripting->is_elsewhere) {
        reply->count = start;
        kv_reply_elsewhere(reply, command->data);
        return;
    }
    if (rc == 0 && tap && reply)
        show_answer(machine, expected, command, reply_since(reply, start), loans);
    if (rc == 0)
        return;
    if (reply)
        reply->count = start;
    reply_unreadable(reply);
}

void
kv_machine_query(void *opaque, const struct replica_command *command, struct wire_writer *reply)
{
    struct machine *machine = kv_machine_of(opaque);
    if (!command->pause) {
        bool records = command->usage_records && machine->keys.usage;
        if (records)
            kv_usage_record(&machine->keys, command->usage_records);
        query(machine, command, reply);
        if (records)
            kv_usage_record(&machine->keys, NULL);
        return;
    }
    /* The query runs on a copy, because other fibers overwrite the machine's argv and selected
     * database while the query is paused. */
    struct machine *copy = mem_alloc(sizeof *copy);
    *copy = *machine;
    copy->keys.usage = NULL;
    copy->argv = NULL;
    copy->argv_capacity = 0;
    query(copy, command, reply);
    machine->keys.drawn = copy->keys.drawn;
    kv_keyspace_learn(&machine->keys, &copy->keys, true);
    if (!machine->keys.failure)
        machine->keys.failure = copy->keys.failure;
    mem_free(copy->argv);
    mem_free(copy);
}

static int
write_to_sink(void *context, const void *data, size_t count)
{
    struct replica_sink *sink = context;
    return sink->write(sink, data, count);
}

void
kv_machine_set_snapshot_time(uint8_t *head, uint64_t time_ms)
{
    wire_store(head + 1, time_ms, 8);
}

bool
kv_machine_is_snapshot(const uint8_t *data, size_t count, bool is_all)
{
    struct wire_reader in = wire_reader_of(data, count);
    const uint8_t *head = wire_get_raw(&in, SNAPSHOT_HEAD_BYTES);
    if (!head || (head[0] != SNAPSHOT_VERSION && !kv_plain_is_trimmed(head[0])))
        return false;
    uint32_t fields_bytes = head[0] == SNAPSHOT_VERSION ? wire_get_u32(&in) : 0;
    if (fields_bytes > SNAPSHOT_FIELDS_BYTES_MAX)
        return false;
    (void)wire_get_raw(&in, fields_bytes);
    /* Check the framing of the rows (table/table_stream.h), as far as the given bytes go. */
    uint64_t entry_count = 0;
    for (uint64_t left; (left = wire_get_u32(&in)) > 0 && !in.failed;) {
        for (; left > 0; entry_count++) {
            uint64_t key_bytes = wire_get_u32(&in), bytes = key_bytes + wire_get_u32(&in);
            if (in.failed)
                return !is_all;
            if (key_bytes > TABLE_KEY_BYTES_MAX || 8 + bytes > left)
                return false;
            (void)wire_get_raw(&in, bytes);
            left -= 8 + bytes;
        }
    }
    bool adds_up = wire_get_u64(&in) == entry_count && wire_done(&in);
    return in.failed ? !is_all : adds_up;
}

int
kv_machine_snapshot_save(void *opaque, struct replica_sink *sink)
{
    struct machine *machine = kv_machine_of(opaque);
    struct table *table = machine->keys.table;
    struct wire_writer head = {0};
    if (machine->keys.failure)
        return machine->keys.failure;
    if (machine->tap)
        machine->tap->on_save(machine->tap, &machine->keys, machine->tap_word);
    wire_put_u8(&head, SNAPSHOT_VERSION);
    wire_put_u64(&head, machine->keys.time_ms);
    wire_put_u64(&head, machine->keys.expired_total);
    wire_put_u64(&head, machine->keys.command_count);
    wire_put_u32(&head, 0);
    kv_keyspace_save(&machine->keys, &head);
    wire_store(head.data + SNAPSHOT_HEAD_BYTES, head.count - SNAPSHOT_HEAD_BYTES - 4, 4);
    kv_plain_trim_head(&machine->keys, &head, SNAPSHOT_HEAD_BYTES);
    struct table_snapshot *snapshot = table->ops->snapshot_take(table);
    table_snapshot_may_wait(table, snapshot);
    int rc = sink->write(sink, head.data, head.count);
    wire_writer_deinit(&head);
    if (rc == 0)
        rc = table_stream_save(table, snapshot, write_to_sink, sink);
    table->ops->snapshot_release(snapshot);
    return rc;
}

/* The digest covers only the rows, because the layout of the counters in a snapshot's head
 * differs between releases. */
int
kv_machine_digest(void *opaque, struct replica_sink *sink)
{
    struct table *table = kv_machine_of(opaque)->keys.table;
    struct table_snapshot *snapshot = table->ops->snapshot_take(table);
    table_snapshot_may_wait(table, snapshot);
    int rc = table_stream_save_mapped(table, snapshot, sink->range, NULL, write_to_sink, sink);
    table->ops->snapshot_release(snapshot);
    return rc;
}

struct loading {
    struct machine *machine;
    struct replica_source *source;
    struct keyspace_tally tally;
    struct wire_writer deferred; /* index rows that await their check: u32 length | key */
};

static int
read_from_source(void *context, void *data, size_t count)
{
    struct loading *loading = context;
    return loading->source->read(loading->source, data, count);
}

static void
check_rows(struct keyspace *keys, const struct wire_writer *rows, struct keyspace_tally *tally,
           int *rc)
{
    for (struct wire_reader in = wire_reader_of(rows->data, rows->count); wire_left(&in) > 0;) {
        size_t count = wire_get_u32(&in);
        const struct bytes key = bytes_borrow(wire_get_raw(&in, count), count);
        if (kv_keyspace_check_entry(keys, key, (struct bytes){0}, tally) < 0)
            *rc = -SKEIN_ECORRUPT;
    }
}

static void
dry_run_checks(void *context, struct table *view)
{
    const struct loading *loading = context;
    struct keyspace keys = loading->machine->keys;
    keys.table = view;
    keys.usage = NULL;
    keys.scratch = mem_alloc(TABLE_KEY_BYTES_MAX);
    check_rows(&keys, &loading->deferred, &(struct keyspace_tally){0}, &(int){0});
    mem_free(keys.scratch);
}

/* Checks the collected index rows against their keys. On a cold table, a dry run first fetches
 * those keys together, because they may have left memory since they were loaded. */
static int
check_deferred(struct loading *loading)
{
    struct keyspace *keys = &loading->machine->keys;
    int rc = 0;
    if (loading->deferred.count > 0 && table_is_cold(keys->table))
        table_dry_run(keys->table, dry_run_checks, loading, true);
    check_rows(keys, &loading->deferred, &loading->tally, &rc);
    loading->deferred.count = 0;
    return rc;
}

static int
check_loaded(void *context, struct bytes key, struct bytes value)
{
    struct loading *loading = context;
    struct table *table = loading->machine->keys.table;
    int rc = 0;
    if (value.count == 0 && key.count > 0 && key.data[0] >= ROW_INDEX && table_is_cold(table)) {
        wire_put_u32(&loading->deferred, (uint32_t)key.count);
        wire_put_raw(&loading->deferred, key.data, key.count);
        if (loading->deferred.count >= DEFERRED_BYTES)
            rc = check_deferred(loading);
    } else {
        rc = kv_keyspace_check_entry(&loading->machine->keys, key, value, &loading->tally);
    }
    if (rc == 0 && table->ops->disk)
        rc = table->ops->disk->relieve(table);
    return rc < 0 ? rc : 0;
}

static int
load_fields(struct machine *machine, uint8_t version, struct replica_source *source)
{
    uint8_t fields[SNAPSHOT_FIELDS_BYTES_MAX];
    if (version != SNAPSHOT_VERSION || kv_plain_is_required(machine->edition_max))
        return -SKEIN_EFORMAT;
    int rc = source->read(source, fields, 4);
    if (rc)
        return rc;
    size_t count = wire_load(fields, 4);
    rc = count > sizeof(fields) ? -SKEIN_ECORRUPT : source->read(source, fields, count);
    if (rc)
        return rc;
    struct wire_reader in = wire_reader_of(fields, count);
    return kv_keyspace_restore(&machine->keys, &in) && wire_done(&in) ? 0 : -SKEIN_ECORRUPT;
}

static int
load(struct machine *machine, struct replica_source *source)
{
    const struct table_stream_limits limits = {.key_bytes_max = TABLE_KEY_BYTES_MAX,
                                               .value_bytes_max = TABLE_VALUE_BYTES_MAX};
    struct loading loading = {.machine = machine, .source = source};
    uint8_t head[SNAPSHOT_HEAD_BYTES];
    int rc = source->read(source, head, sizeof(head));
    if (rc)
        return rc;
    if (!kv_plain_is_trimmed(head[0]))
        rc = load_fields(machine, head[0], source);
    if (rc == 0)
        rc = table_stream_load(machine->keys.table, &limits, read_from_source, check_loaded,
                               &loading);
    if (rc == 0)
        rc = check_deferred(&loading);
    wire_writer_deinit(&loading.deferred);
    if (rc == 0)
        rc = kv_keyspace_loaded(&machine->keys, &loading.tally);
    if (rc)
        return rc;
    machine->keys.time_ms = wire_load(head + 1, 8);
    machine->keys.expired_total = wire_load(head + 9, 8);
    machine->keys.command_count = wire_load(head + 17, 8);
    return 0;
}

int
kv_machine_snapshot_load(void *opaque, struct replica_source *source)
{
    struct machine *machine = kv_machine_of(opaque);
    kv_keyspace_reset(&machine->keys);
    if (machine->keys.failure == -SKEIN_ECORRUPT) /* the damaged rows are gone */
        machine->keys.failure = 0;
    machine->keys.loading = true;
    int rc = load(machine, source);
    machine->keys.loading = false;
    if (rc)
        kv_keyspace_reset(&machine->keys);
    kv_changes_report(&machine->keys, NULL);
    if (machine->keys.listener.loaded)
        machine->keys.listener.loaded(machine->keys.listener.owner);
    if (machine->tap)
        machine->tap->on_load(machine->tap, &machine->keys, &machine->tap_word);
    return rc;
}

void
kv_machine_stats(void *opaque, struct kv_machine_stats *out_stats)
{
    struct machine *machine = kv_machine_of(opaque);
    struct keyspace *keys = &machine->keys;
    *out_stats = (struct kv_machine_stats){.evicted_total = keys->evicted_total,
                                           .expired_total = keys->expired_total,
                                           .hit_total = keys->hit_count,
                                           .miss_total = keys->miss_count,
                                           .commands_total = keys->command_count};
    keys->table->ops->stats(keys->table, &out_stats->table);
    out_stats->on_disk = keys->table->ops->disk != NULL;
    if (out_stats->on_disk)
        keys->table->ops->disk->stats(keys->table, &out_stats->disk);
    for (size_t i = 0; i < KV_DB_COUNT; i++) {
        out_stats->key_count += out_stats->dbs[i].key_count = keys->dbs[i].key_count;
        out_stats->expiring_key_count += out_stats->dbs[i].expiring_key_count =
            keys->dbs[i].expiring_count;
    }
}

void
kv_machine_watch(void *opaque, struct kv_watcher *watcher)
{
    kv_machine_of(opaque)->watcher = watcher;
}

struct keyspace *
kv_machine_keys(void *opaque)
{
    return &kv_machine_of(opaque)->keys;
}

static uint64_t
next_expiry_ms(struct keyspace *keys)
{
    uint64_t key_ms = kv_keyspace_next_expiry_ms(keys), field_ms = kv_fields_next_expiry_ms(keys);
    return key_ms < field_ms ? key_ms : field_ms;
}

/* If the expiry indexes are not in memory, this reports that an expiry is due now. The log entry
 * that performs the expiry then reads them ahead. */
static uint64_t
next_expiry_ms_when_cold(struct keyspace *keys)
{
    const struct table_cold_ops *cold = table_cold_ops_of(keys->table);
    uint64_t field_expiry_ms = keys->field_expiry_ms;
    cold->on_miss(keys->table, NULL, TABLE_MISS_FAILS);
    uint64_t next_ms = next_expiry_ms(keys);
    cold->on_miss(keys->table, NULL, TABLE_MISS_BLOCKS);
    if (keys->failure != -SKEIN_EAGAIN)
        return next_ms;
    keys->failure = 0;
    keys->field_expiry_ms = field_expiry_ms;
    return 0;
}

uint64_t
kv_machine_next_expiry_ms(void *opaque)
{
    struct keyspace *keys = kv_machine_keys(opaque);
    if (keys->garbage_count > 0)
        return 0;
    return table_is_cold(keys->table) ? next_expiry_ms_when_cold(keys) : next_expiry_ms(keys);
}

uint32_t
kv_machine_checksum(void *opaque)
{
    struct table *table = kv_machine_of(opaque)->keys.table;
    struct table_cursor *cursor = table->ops->cursor_open(table, NULL, "", 0);
    struct bytes key, value;
    uint32_t sum = 0;
    while (table->ops->cursor_next(cursor, &key, &value) == 0) {
        sum += (uint32_t)key.count; /* so that the boundary between key and value affects the sum */
        sum = crc32c(sum, key.data, key.count);
        sum = crc32c(sum, value.data, value.count);
    }
    table->ops->cursor_close(cursor);
    return sum;
}
