/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/backup/writes.h"

#include <stdlib.h>

#include "base/amount.h"
#include "base/hash/crc32c.h"
#include "kv/backup/commands.h"
#include "kv/backup/past.h"
#include "kv/command/command.h"
#include "kv/command/expiry.h"
#include "kv/command/route.h"
#include "kv/machine/exec.h"
#include "kv/machine/machine.h"
#include "kv/machine/txn_commands.h"
#include "kv/machine/types/page.h"
#include "kv/machine/unit.h"
#include "kv/machine/watcher.h"
#include "kv/rdb/rdb.h"
#include "replica/replica.h"
#include "table/watch.h"

/* A row's checksum covers only this many bytes, so that a small change to a large string stays
 * cheap. */
#define SUMMED_BYTES_MAX ((size_t)16 << 10)
#define EFFECTS_ARGC 4u
#define NAMED_COUNT_MAX 64 /* they are searched one by one */
#define CHECKSUM_STEP_BYTES ((size_t)256 << 10)

struct touched_key {
    uint8_t db;
    size_t offset; /* the name's offset in `names`, whose buffer moves as it grows */
    struct kv_arg name;
};

/* A key that a write names, with its state before that write. The name lies in the batch. */
struct named_key {
    uint8_t db;
    struct kv_arg name;
    struct kv_key_state before;
};

struct watching {
    struct replay_observer replay;
    struct kv_watcher watcher;
    struct keyspace_observer observer;
    struct kv_write_visitor *visitor;
    struct replay_step command; /* the command that the replay is applying */
    bool is_reported;           /* whether the visitor is told of that command's writes */
    uint32_t position;          /* the position of the batch's next command */
    /* In a transaction, what its last marker says, and that marker's position. */
    struct kv_unit unit;
    uint32_t unit_position;

    /* The write that is being applied. The state before it is in `view`, or in `named` if no view
     * was opened. */
    bool is_open;
    struct kv_write write;
    const char *running_name;
    struct keyspace view;
    struct named_key *named; /* all keys of the write, if named_count is not 0 */
    size_t named_count;
    struct wire_writer names;
    struct touched_key *touched;
    size_t touched_count, touched_capacity;
    struct table_watch rows; /* the rows that it may have changed; set only with `before` */
};

/* ---- comparing ---- */

static struct kv_key_state
state_of(struct keyspace *keys, uint8_t db, struct kv_arg key)
{
    struct keyspace_entry entry = {0};
    uint8_t selected = keys->db;
    keys->db = db;
    (void)kv_keyspace_get(keys, key, &entry);
    keys->db = selected;
    size_t summed_bytes = amount_min(entry.value_bytes, SUMMED_BYTES_MAX);
    const struct kv_key_state state = {entry.type, entry.expiry_ms, entry.value_bytes,
                                       summed_bytes ? crc32c(0, entry.value, summed_bytes) : 0,
                                       entry.type <= KV_STRING &&
                                           summed_bytes == entry.value_bytes};
    kv_keyspace_entry_deinit(&entry);
    return state;
}

static const struct named_key *
find_named(const struct watching *watching, uint8_t db, struct kv_arg key)
{
    for (size_t i = 0; i < watching->named_count; i++) {
        const struct named_key *named = &watching->named[i];
        if (named->db == db && named->name.count == key.count &&
            (key.count == 0 || memcmp(named->name.data, key.data, key.count) == 0))
            return named;
    }
    return NULL;
}

struct comparing {
    struct watching *watching;
    kv_change_fn *visit;
    void *arg;
};

static void
compare_key(const struct comparing *comparing, uint8_t db, struct kv_arg key)
{
    struct watching *watching = comparing->watching;
    struct kv_change change = {db, key, .after = state_of(watching->write.after, db, key)};
    /* MOVE is the only single-key command that reaches another database. It never overwrites a
     * key there, so the earlier state in that database is "absent". */
    const struct named_key *named = find_named(watching, db, key);
    if (watching->view.table)
        change.before = state_of(&watching->view, db, key);
    else if (named)
        change.before = named->before;
    if (!kv_change_keeps_row(&change) || !change.after.is_summed_whole ||
        change.before.expiry_ms != change.after.expiry_ms)
        comparing->visit(comparing->arg, &watching->write, &change);
}

/* Only keys that the partition owns are compared. After a split it still has the keys that it has
 * given away, until it prunes them. */
static void
compare_database(const struct comparing *comparing, struct keyspace *keys, uint8_t db)
{
    struct watching *watching = comparing->watching;
    const struct partition_slots owned = watching->command.slots;
    struct keyspace_cursor cursor;
    struct keyspace_item item;
    uint8_t selected = keys->db;
    keys->db = db;
    kv_keyspace_cursor_open(keys, &cursor, 0);
    while (kv_keyspace_cursor_next(&cursor, &item)) {
        uint32_t slot = kv_slot(item.key);
        bool was_compared =
            keys != &watching->view && state_of(&watching->view, db, item.key).type != KV_NONE;
        if (slot >= owned.first && slot < owned.end && !was_compared)
            compare_key(comparing, db, item.key);
        keys->db = db;
    }
    kv_keyspace_cursor_close(&cursor);
    keys->db = selected;
}

static int
compare_touched(const void *left, const void *right)
{
    const struct touched_key *a = left, *b = right;
    if (a->db != b->db)
        return a->db - b->db;
    if (a->name.count != b->name.count)
        return a->name.count < b->name.count ? -1 : 1;
    return a->name.count ? memcmp(a->name.data, b->name.data, a->name.count) : 0;
}

void
kv_write_each_change(const struct kv_write *write, kv_change_fn *visit, void *arg)
{
    struct watching *watching = BASE_CONTAINER_OF(write, struct watching, write);
    const struct comparing comparing = {watching, visit, arg};
    skein_assert(write->replaced_dbs == 0 || watching->view.table);
    for (uint8_t db = 0; write->replaced_dbs >> db; db++) {
        if (!(write->replaced_dbs >> db & 1))
            continue;
        compare_database(&comparing, &watching->view, db);
        compare_database(&comparing, write->after, db);
    }
    for (size_t i = 0; i < watching->touched_count; i++) {
        const struct touched_key *key = &watching->touched[i];
        if (!(write->replaced_dbs >> key->db & 1) && (i == 0 || compare_touched(key - 1, key) != 0))
            compare_key(&comparing, key->db, key->name);
    }
}

static bool
discard(struct rdb_writer *writer)
{
    rdb_writer_take(writer);
    return true;
}

static uint64_t
checksum_of(struct keyspace *keys, struct kv_arg key, const struct keyspace_entry *entry)
{
    struct rdb_writer writer = {.flush = discard, .flush_bytes = CHECKSUM_STEP_BYTES};
    rdb_write_value(&writer, keys, key, entry);
    rdb_writer_take(&writer);
    wire_writer_deinit(&writer.out);
    return writer.checksum;
}

static bool
are_equal(struct bytes a, struct bytes b)
{
    return a.count == b.count && (a.count == 0 || memcmp(a.data, b.data, a.count) == 0);
}

static bool
keeps_row(const struct kv_write *write, struct bytes row_key)
{
    struct table *before = write->before->table, *after = write->after->table;
    struct bytes old = {0}, new = {0};
    bool keeps = before->ops->get(before, row_key.data, row_key.count, &old) == 0 &&
                 after->ops->get(after, row_key.data, row_key.count, &new) == 0 &&
                 are_equal(old, new);
    bytes_unref(&old);
    bytes_unref(&new);
    return keeps;
}

/* Compares only those pages of the collection that the write has touched. */
static bool
keeps_pages(const struct watching *watching, struct kv_arg key, enum kv_type type)
{
    struct table *touched = watching->rows.changed;
    struct kv_object object;
    struct bytes row_key, unused;
    uint8_t first[ROW_PAGE_KEY_BYTES];
    if (watching->rows.failure || !kv_object_open(&object, watching->write.after, key, type))
        return false;
    page_row_key(first, object.id, 0);
    bool has_pages = object.height > 0, keeps = true;
    kv_object_close(&object);
    struct table_cursor *cursor = touched->ops->cursor_open(touched, NULL, first, sizeof first);
    while (has_pages && keeps && touched->ops->cursor_next(cursor, &row_key, &unused) == 0 &&
           row_key.count == sizeof first && memcmp(row_key.data, first, 1 + ROW_ID_BYTES) == 0)
        keeps = keeps_row(&watching->write, row_key);
    touched->ops->cursor_close(cursor);
    return keeps;
}

bool
kv_write_keeps_value(const struct kv_write *write, const struct kv_change *change)
{
    const struct watching *watching = BASE_CONTAINER_OF(write, struct watching, write);
    struct keyspace *before = write->before, *after = write->after;
    struct keyspace_entry old = {0}, new = {0};
    if (!kv_change_keeps_row(change))
        return false;
    skein_assert(before);
    uint8_t before_db = before->db, after_db = after->db;
    before->db = after->db = change->db;
    bool keeps = true;
    if (kv_keyspace_get(before, change->key, &old) && kv_keyspace_get(after, change->key, &new)) {
        keeps = are_equal(bytes_borrow(old.value, old.value_bytes),
                          bytes_borrow(new.value, new.value_bytes));
        /* Different pages may still hold the same elements. */
        if (new.type != KV_STRING && !(keeps && keeps_pages(watching, change->key, new.type)))
            keeps = checksum_of(before, change->key, &old) == checksum_of(after, change->key, &new);
    }
    kv_keyspace_entry_deinit(&old);
    kv_keyspace_entry_deinit(&new);
    before->db = before_db;
    after->db = after_db;
    return keeps;
}

/* ---- the keyspace's reports ---- */

static void
note_replaced_dbs(struct watching *watching)
{
    const struct keyspace_db *before = watching->view.dbs, *after = watching->write.after->dbs;
    for (size_t db = 0; db < KV_DB_COUNT; db++) {
        bool has_moved = before[db].space != after[db].space;
        if (after[db].key_count > 0 ? has_moved : before[db].key_count > 0)
            watching->write.replaced_dbs |= 1u << db;
    }
}

static void
on_changed(struct keyspace_observer *observer, uint8_t db, const struct kv_arg *key)
{
    struct watching *watching = BASE_CONTAINER_OF(observer, struct watching, observer);
    if (!watching->is_open)
        return;
    if (!watching->write.name)
        watching->write.name = watching->running_name;
    if (!key) {
        note_replaced_dbs(watching);
        return;
    }
    mem_grow(&watching->touched, &watching->touched_capacity, watching->touched_count,
             sizeof *watching->touched);
    watching->touched[watching->touched_count++] =
        (struct touched_key){db, watching->names.count, {NULL, key->count}};
    wire_put_raw(&watching->names, key->data, key->count);
}

static void
on_blocked(struct keyspace_observer *observer, const struct keyspace_waiter *waiter)
{
}

static void
on_unblocked(struct keyspace_observer *observer, uint64_t id)
{
}

/* ---- where writes begin and end ---- */

static void
end_write(struct watching *watching)
{
    if (!watching->is_open)
        return;
    watching->is_open = false;
    for (size_t i = 0; watching->names.count > 0 && i < watching->touched_count; i++)
        watching->touched[i].name.data = watching->names.data + watching->touched[i].offset;
    if (watching->touched_count > 1)
        qsort(watching->touched, watching->touched_count, sizeof *watching->touched,
              compare_touched);
    if (watching->touched_count > 0 || watching->write.replaced_dbs)
        watching->visitor->on_write(watching->visitor, &watching->write);
    watching->touched_count = watching->names.count = 0;
    table_watch_deinit(&watching->rows);
    if (!watching->view.table)
        return;
    if (!watching->write.after->failure)
        watching->write.after->failure = watching->view.failure;
    kv_keyspace_deinit(&watching->view);
}

/* Whether each command is a write of its own, unless it continues a MULTI. */
static bool
has_plain_commands(const struct watching *watching)
{
    return watching->command.transaction == 0 || watching->unit.kind == KV_UNIT_PLAIN;
}

static bool
is_internal(struct kv_arg name, uint8_t kind)
{
    return name.count == 1 && name.data[0] == kind;
}

/* Notes the key of a command, and returns false unless it has exactly one. */
static bool
name_key(struct watching *watching, uint8_t db, const struct kv_arg *argv, uint32_t argc)
{
    const struct kv_command *command = kv_data_command_find(argv[0]);
    if (!command || command->internal || argc < 2 || !kv_routes_by_first_argument(command))
        return false;
    if (find_named(watching, db, argv[1]))
        return true;
    if (watching->named_count == NAMED_COUNT_MAX)
        return false;
    watching->named[watching->named_count++] = (struct named_key){db, argv[1]};
    return true;
}

/* The same for a command that may be a script's effects. */
static bool
name_keys(struct watching *watching, uint8_t db, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_batch_reader effects;
    struct kv_arg head[2];
    if (!is_internal(argv[0], KV_INTERNAL_EFFECTS) || argc != EFFECTS_ARGC)
        return name_key(watching, db, argv, argc);
    int rc = kv_batch_open(&effects, bytes_borrow(argv[3].data, argv[3].count));
    while (rc == 0 && (rc = kv_batch_skim(&effects, head, 2, &argc)) == 0)
        if (!name_key(watching, effects.context.db, head, argc))
            return false;
    return rc == -SKEIN_ENOTFOUND;
}

/* The same for the command that @reader has just read, and for the rest of its MULTI. */
static bool
name_all_keys(struct watching *watching, struct kv_batch_reader reader, const struct kv_arg *argv,
              uint32_t argc)
{
    struct kv_arg head[EFFECTS_ARGC];
    for (; name_keys(watching, reader.context.db, argv, argc); argv = head) {
        int rc = kv_batch_skim(&reader, head, EFFECTS_ARGC, &argc);
        if (rc < 0 || !reader.context.is_joined)
            return rc == 0 || rc == -SKEIN_ENOTFOUND;
    }
    return false;
}

static bool
needs_before(const struct watching *watching)
{
    struct kv_write_visitor *visitor = watching->visitor;
    uint64_t time_ms = watching->write.time_ms;
    if (!visitor->needs_before)
        return false;
    for (size_t i = 0; i < watching->named_count; i++)
        if (visitor->needs_before(visitor, time_ms, watching->named[i].db,
                                  &watching->named[i].name))
            return true;
    return watching->named_count == 0 && visitor->needs_before(visitor, time_ms, 0, NULL);
}

/* Saves the state before a write. If its keys are named, their checksums are often enough. That
 * avoids opening a view, which would make the table copy a large value for each small change. */
static void
begin_write(struct watching *watching, bool is_multi)
{
    const struct replay_step *command = &watching->command;
    struct kv_write *write = &watching->write;
    *write = (struct kv_write){command->time_ms, command->id, .within = is_multi ? "MULTI" : NULL,
                               .after = kv_machine_keys(replica_machine(command->replica))};
    write->id.position = watching->position;
    write->identity = kv_keyspace_mix(kv_keyspace_mix(write->id.index << 16 ^ write->id.partition) ^
                                      (uint64_t)write->id.ordinal << 32 ^ write->id.position) |
                      1;
    if (!has_plain_commands(watching)) {
        const struct kv_unit *unit = &watching->unit;
        write->id.position = watching->unit_position;
        write->identity = command->transaction + 2 * (uint64_t)unit->number;
        write->is_transaction = kv_unit_spans(unit);
        write->is_mixed = unit->kind == KV_UNIT_MIXED;
        write->within = write->is_transaction ? "transaction" : NULL;
        write->name = unit->command ? unit->command->name : NULL;
    }
    if (needs_before(watching)) {
        write->before = &watching->view;
        watching->named_count = 0;
    }
    if (watching->named_count == 0)
        kv_keyspace_open_view(&watching->view, write->after);
    for (size_t i = 0; i < watching->named_count; i++)
        watching->named[i].before =
            state_of(write->after, watching->named[i].db, watching->named[i].name);
    if (write->before)
        table_watch_init(&watching->rows, write->after->table);
    watching->is_open = true;
}

static const char *
name_of(const struct kv_command *command, const struct kv_arg *argv)
{
    if (is_internal(argv[0], KV_INTERNAL_EFFECTS))
        return "script";
    if (!is_internal(argv[0], KV_INTERNAL_INSTALL))
        return command->name;
    /* A transaction's write is reported only as "del" or "write". The original command is unknown,
     * because the coordinator ran it and the log has only its result. */
    return is_internal(argv[1], KV_INSTALL_DELETE) ? "del" : "write";
}

static bool
is_signed(const struct kv_arg *argv, uint32_t argc)
{
    struct kv_batch_reader effects;
    struct kv_arg name = argv[0];
    if (is_internal(name, KV_INTERNAL_EFFECTS) && argc == EFFECTS_ARGC &&
        (kv_batch_open(&effects, bytes_borrow(argv[3].data, argv[3].count)) < 0 ||
         kv_batch_skim(&effects, &name, 1, &argc) < 0))
        return false;
    return kv_command_is_signed(name);
}

/* Whether the command deletes members of its first key, or that key on a condition. Pops do not
 * count, because workers poll empty queues all the time. */
static bool
deletes_part(const char *name)
{
    static const char *const names[] = {"hdel", "hgetdel", "srem",  "zrem",
                                        "lrem", "xdel",    "delex", "delifeq"};
    for (size_t i = 0; i < BASE_COUNT_OF(names); i++)
        if (strcmp(name, names[i]) == 0)
            return true;
    return false;
}

/* The keyspace reports no change for the deletion of an absent key, so this reads the command. */
static void
report_absent(struct watching *watching, uint8_t db, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_write_visitor *visitor = watching->visitor;
    const struct kv_command *command = kv_data_command_find(argv[0]);
    if (!command || !kv_command_arity_ok(command, argc))
        return;
    const char *name = name_of(command, argv);
    if (strncmp(name, "flush", 5) == 0)
        for (uint8_t other = 0; other < KV_DB_COUNT; other++)
            if (other == db || strcmp(name, "flushall") == 0)
                visitor->on_absent(visitor, &watching->write, other, NULL, true);
    if (strcmp(name, "del") != 0 &&
        !kv_command_deletes_keys(command, argv, argc, watching->write.time_ms)) {
        if (deletes_part(name) && state_of(watching->write.after, db, argv[1]).type == KV_NONE)
            visitor->on_absent(visitor, &watching->write, db, &argv[1], false);
        return;
    }
    /* A transaction's deletion has its only key after the operation. */
    size_t end = command->last_key < 0 ? argc : 2;
    if (command->internal)
        end = amount_min(argc, 3);
    for (size_t i = command->internal ? 2 : 1; i < end; i++)
        if (state_of(watching->write.after, db, argv[i]).type == KV_NONE)
            visitor->on_absent(visitor, &watching->write, db, &argv[i], true);
}

static void
report_absent_in_script(struct watching *watching, struct kv_arg effects)
{
    struct kv_batch_reader reader;
    struct kv_arg *argv = NULL;
    size_t capacity = 0;
    uint32_t argc;
    if (kv_batch_open(&reader, bytes_borrow(effects.data, effects.count)) < 0)
        return;
    while (kv_batch_next(&reader, &argv, &capacity, &argc) >= 0)
        report_absent(watching, reader.context.db, argv, argc);
    mem_free(argv);
}

static void
before_command(struct kv_watcher *watcher, const struct kv_batch_reader *reader,
               const struct kv_arg *argv, uint32_t argc)
{
    struct watching *watching = BASE_CONTAINER_OF(watcher, struct watching, watcher);
    if (!watching->is_reported)
        return;
    if (watching->command.transaction != 0 && kv_unit_read(argv, argc, &watching->unit)) {
        end_write(watching);
        watching->unit_position = watching->position;
    }
    bool is_transaction = !has_plain_commands(watching);
    if (!reader->context.is_joined && !is_transaction)
        end_write(watching);
    const struct kv_command *command = kv_data_command_find(argv[0]);
    if (command && command->kind == KV_WRITE && kv_command_arity_ok(command, argc) &&
        !is_internal(argv[0], KV_INTERNAL_EVICT) && !is_internal(argv[0], KV_INTERNAL_PRUNE)) {
        bool was_open = watching->is_open;
        if (!was_open) {
            bool is_multi = reader->context.is_joined || kv_batch_next_continues(reader);
            watching->named_count = 0;
            if (is_transaction || !name_all_keys(watching, *reader, argv, argc))
                watching->named_count = 0;
            begin_write(watching, is_multi);
        }
        /* Without markers, only their different names tell the commands of a pipeline apart. */
        watching->write.is_mixed |= is_transaction && was_open && !reader->context.is_joined &&
                                    !command->internal &&
                                    strcmp(watching->running_name, command->name) != 0;
        watching->running_name = name_of(command, argv);
        watching->write.is_signed |= is_signed(argv, argc);
        watching->write.last_position = watching->position;
        bool is_script = is_internal(argv[0], KV_INTERNAL_EFFECTS) && argc == EFFECTS_ARGC;
        bool reports_absent = watching->visitor->on_absent && !watching->write.is_signed;
        if (reports_absent && is_script)
            report_absent_in_script(watching, argv[3]);
        else if (reports_absent)
            report_absent(watching, reader->context.db, argv, argc);
    }
    watching->position++;
}

static void
after_batch(struct kv_watcher *watcher)
{
    struct watching *watching = BASE_CONTAINER_OF(watcher, struct watching, watcher);
    end_write(watching);
    if (watching->command.transaction == 0) /* the pieces of a large transaction count on */
        watching->position = 0;
}

/* ---- the replay ---- */

static void
on_begin(struct replay_observer *observer)
{
    struct kv_write_visitor *visitor =
        BASE_CONTAINER_OF(observer, struct watching, replay)->visitor;
    visitor->seen_from_ms = 0;
    visitor->on_begin(visitor);
}

static void
on_command(struct replay_observer *observer, const struct replay_step *command)
{
    struct watching *watching = BASE_CONTAINER_OF(observer, struct watching, replay);
    void *machine = replica_machine(command->replica);
    skein_assert(!watching->is_open);
    watching->command = *command;
    watching->unit = (struct kv_unit){0};
    watching->position = watching->unit_position = 0;
    watching->is_reported = command->is_original && command->time_ms >= watching->visitor->from_ms;
    kv_machine_watch(machine, &watching->watcher);
    kv_machine_keys(machine)->observer = &watching->observer;
}

static int
on_end(struct replay_observer *observer, const struct replay *replay, char out_why[512])
{
    struct kv_write_visitor *visitor =
        BASE_CONTAINER_OF(observer, struct watching, replay)->visitor;
    const struct partition_map *map = replay->map;
    visitor->seen_from_ms = replay->from_ms;
    visitor->seen_until_ms = replay->time_ms;
    visitor->gap_from_ms = replay->gap_from_ms;
    visitor->gap_until_ms = replay->gap_until_ms;
    if (!visitor->on_end)
        return 0;
    struct keyspace **by_slot = mem_zalloc(KV_SLOT_COUNT * sizeof(struct keyspace *));
    for (uint32_t slot = 0; !map && slot < KV_SLOT_COUNT; slot++) {
        struct replica *replica = replay->parts[kv_slot_group(slot, replay->count)].replica;
        by_slot[slot] = kv_machine_keys(replica_machine(replica));
    }
    for (uint32_t i = 0; map && i < map->count; i++) {
        const struct partition *partition = partition_at(map, i);
        if (partition_is_empty(map, partition))
            continue;
        struct partition_slots slots = partition_range_slots(partition_range(map, partition));
        for (uint32_t slot = slots.first; slot < slots.end; slot++)
            by_slot[slot] = kv_machine_keys(replica_machine(replay_replica(replay, partition->id)));
    }
    int rc = visitor->on_end(visitor, by_slot, out_why);
    mem_free(by_slot);
    return rc;
}

int
kv_writes_replay(const char *history, const struct moment *until, const char *dir,
                 struct kv_write_visitor *visitor, char out_why[512])
{
    struct watching watching = {{visitor->from_ms, on_begin, on_command, on_end},
                                {before_command, after_batch},
                                {on_changed, on_blocked, on_unblocked},
                                visitor,
                                .named = mem_alloc(NAMED_COUNT_MAX * sizeof(struct named_key))};
    const struct replay_job job = {&kv_past_machine,
                                   history,
                                   *until,
                                   dir,
                                   .observer = &watching.replay,
                                   .on_short_memory = visitor->on_short_memory};
    int rc = replay_backup(&job, &(struct replay_report){0}, out_why);
    wire_writer_deinit(&watching.names);
    mem_free(watching.touched);
    mem_free(watching.named);
    return rc;
}
