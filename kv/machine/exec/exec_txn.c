/* SPDX-License-Identifier: Apache-2.0 */
/* What a transaction's coordinator reads from a partition, and writes to it
 * (kv/machine/txn_commands.h).
 */
#include <xxhash.h>

#include "base/mem.h"
#include "kv/command/budget.h"
#include "kv/command/command.h"
#include "kv/command/reply.h"
#include "kv/machine/keyspace/watched.h"
#include "kv/machine/types/fields.h"
#include "kv/machine/cost/long_work.h"
#include "table/overlay.h"
#include "kv/machine/types/page.h"
#include "kv/machine/machine_internal.h"
#include "kv/machine/scripting.h"
#include "kv/machine/cost/trial.h"
#include "kv/machine/txn_commands.h"
#include "replica/locks/locks.h"

/* The metadata row that holds the partition's version. Its name cannot collide with the rows of a
 * function library (kv/machine/libraries.h). */
static const struct kv_arg partition_version_row = {(const uint8_t *)"t", 1};

uint64_t
kv_partition_version(struct keyspace *keys)
{
    struct bytes row = {0};
    (void)kv_keyspace_meta_get(keys, partition_version_row, &row);
    uint64_t version = row.count == 8 ? wire_load(row.data, 8) : 0;
    bytes_unref(&row);
    return version;
}

static uint64_t
fold(uint64_t sum, uint64_t value)
{
    return kv_keyspace_mix(sum ^ value) + 1;
}

/* Returns the size limit of a fetch. Only in a query may it depend on this node's memory, because
 * applying the log must give the same result on every node. */
static uint64_t
fetch_bytes_max(const struct keyspace *keys)
{
    if (!keys->work_bytes_max)
        return KV_FETCH_BYTES_MAX;
    uint64_t bytes = kv_budget_bytes(keys->room->process_bytes_max, KV_BUDGET_TXN);
    return bytes < KV_FETCH_BYTES_MAX ? bytes : KV_FETCH_BYTES_MAX;
}

/* An absent key has no row to hold a version. Its version comes from the counts of expiries and
 * deletions, so it changes if the key comes and goes, and sometimes without need. */
static uint64_t
key_version(struct keyspace *keys, struct kv_arg key, struct keyspace_entry *out_entry)
{
    uint64_t version = fold(keys->dbs[keys->db].space, kv_plain_version_salt(keys));
    *out_entry = (struct keyspace_entry){0};
    bool is_stored = kv_row_read_key(keys, key, out_entry);
    version = fold(version, out_entry->version);
    if (is_stored && !kv_row_is_expired(keys, out_entry->expiry_ms))
        return version & ~KV_VERSION_ABSENT;
    kv_keyspace_entry_deinit(out_entry);
    return fold(fold(version, keys->expired_total), kv_keyspace_last_deletion(keys, key)) |
           KV_VERSION_ABSENT;
}

static uint64_t
db_version(struct keyspace *keys)
{
    uint64_t version = fold(kv_keyspace_count(keys), kv_plain_version_salt(keys));
    version = fold(fold(version, keys->dbs[keys->db].key_count), keys->expired_total);
    for (size_t i = 0; i < KEYSPACE_DELETIONS; i++)
        version = fold(version, keys->deletions[i].version);
    return version & ~KV_VERSION_ABSENT;
}

/* Appends the keys' versions to @out, and as many of their rows as fit in a reply to @out_rows.
 * Returns the earliest expiry among the keys. */
static uint64_t
put_versions(struct keyspace *keys, const struct kv_arg *names, uint32_t count,
             struct wire_writer *out, struct wire_writer *out_rows)
{
    struct keyspace_entry entry;
    uint64_t next_ms = UINT64_MAX;
    kv_machine_prefetch(keys, names, count);
    wire_put_u32(out, count);
    for (uint32_t i = 0; i < count; i++) {
        wire_put_u64(out, key_version(keys, names[i], &entry));
        if (out_rows && out_rows->count <= fetch_bytes_max(keys) &&
            kv_keyspace_extend(keys, out_rows, 4 + entry.held.count))
            txn_put_list(out_rows, entry.held.data, entry.held.count);
        if (entry.held.count > 0 && kv_entry_next_expiry_ms(&entry, keys->time_ms) < next_ms)
            next_ms = kv_entry_next_expiry_ms(&entry, keys->time_ms);
        kv_keyspace_entry_deinit(&entry);
    }
    return next_ms;
}

static void
put_page(struct keyspace *keys, struct wire_writer *out, uint64_t number, struct bytes page)
{
    if (!kv_keyspace_extend(keys, out, 12 + page.count))
        return;
    wire_put_u64(out, number);
    txn_put_list(out, page.data, page.count);
}

static void
put_pages(struct keyspace *keys, struct kv_arg key, struct kv_arg request, struct wire_writer *out)
{
    struct wire_reader in = wire_reader_of(request.data, request.count);
    struct keyspace_entry entry = {0};
    struct bytes row, page = {0};
    uint8_t name[ROW_PAGE_KEY_BYTES];
    uint64_t version = wire_get_u64(&in), wanted = wire_get_u64(&in), from = wire_get_u64(&in);
    uint64_t bytes_max = wire_get_u64(&in), next = 0;
    uint64_t id = kv_row_read_key(keys, key, &entry) && entry.version == version
                      ? kv_tree_id(entry.type, (struct kv_arg){entry.value, entry.value_bytes})
                      : 0;
    kv_keyspace_entry_deinit(&entry);
    if (id == 0 || !wire_done(&in))
        return;
    size_t start = out->count;
    wire_put_u64(out, 0);
    page_row_key(name, id, wanted);
    if (kv_row_get(keys, name, sizeof(name), &page))
        put_page(keys, out, wanted, page);
    bytes_unref(&page);
    page_row_key(name, id, from);
    struct table_cursor *cursor =
        keys->table->ops->cursor_open(keys->table, NULL, name, sizeof(name));
    for (size_t begun = out->count;
         kv_row_next(keys, cursor, (struct kv_arg){name, 1 + ROW_ID_BYTES}, &row, &page);) {
        uint64_t number = kv_load_big_endian(row.data + 1 + ROW_ID_BYTES, ROW_ID_BYTES);
        if (number > 0 &&
            (out->count - begun >= bytes_max || out->count > KV_FETCH_BYTES_MAX || keys->failure)) {
            next = number;
            break;
        }
        put_page(keys, out, number, page);
    }
    keys->table->ops->cursor_close(cursor);
    wire_store(out->data + start, next, 8);
}

static void
put_meta_row(void *out, struct kv_arg name, struct kv_arg value)
{
    txn_put_list(out, name.data, name.count);
    txn_put_list(out, value.data, value.count);
}

/* Leaves out the rows that matter only to this partition. */
static void
put_common_meta_row(void *out, struct kv_arg name, struct kv_arg value)
{
    uint8_t kind = name.count > 0 ? name.data[0] : 0;
    if (kind != KV_META_DRAWS && kind != KV_META_SWAPS && kind != KV_META_MARK)
        put_meta_row(out, name, value);
}

void
kv_meta_hash(struct bytes value, uint8_t out_hash[KV_META_HASH_BYTES])
{
    XXH128_hash_t hash = XXH3_128bits(value.data, value.count);
    wire_store(out_hash, hash.low64, 8);
    wire_store(out_hash + 8, hash.high64, 8);
}

static bool
has_hash(struct bytes value, struct kv_arg hash)
{
    uint8_t own[KV_META_HASH_BYTES];
    kv_meta_hash(value, own);
    return kv_exec_same(hash, (struct kv_arg){own, sizeof own});
}

static void
put_meta(struct keyspace *keys, const struct kv_arg *argv, uint32_t argc, struct wire_writer *out)
{
    struct bytes value = {0};
    if (argc == 0) {
        kv_keyspace_meta_each(keys, (struct kv_arg){0}, put_common_meta_row, out);
    } else if (argv[0].count <= KV_KEY_BYTES_MAX && kv_keyspace_meta_get(keys, argv[0], &value)) {
        bool is_known = argc == 2 && has_hash(value, argv[1]);
        put_meta_row(out, argv[0], (struct kv_arg){value.data, is_known ? 0 : value.count});
    }
    bytes_unref(&value);
}

static void
put_times(const struct keyspace *keys, uint64_t next_expiry_ms, struct wire_writer *out)
{
    wire_put_u64(out, keys->time_ms);
    wire_put_u64(out, next_expiry_ms);
}

static void
put_lock_states(const struct keyspace *keys, const struct kv_arg *names, uint32_t count,
                struct wire_writer *out)
{
    for (uint32_t i = 0; i < count; i++) {
        if (!kv_keyspace_is_locked(keys, names[i]))
            wire_put_u8(out, KV_UNLOCKED);
        else if (txn_locks_blocker(keys->locks, txn_key_hash(names[i].data, names[i].count), false))
            wire_put_u8(out, KV_LOCKED_EXCLUSIVE);
        else
            wire_put_u8(out, KV_LOCKED_SHARED);
    }
}

/* Appends the keyspace's times to @out, and makes the batch's later commands run at @time. Only a
 * query may change the keyspace's time, which kv_machine_query then restores. A log entry, which
 * has no query_ms, must not change it. */
static void
read_at(struct keyspace *keys, struct kv_arg time, struct wire_writer *out)
{
    uint8_t selected = keys->db;
    uint64_t next_ms = kv_fields_next_expiry_ms(keys);
    for (keys->db = 0; keys->db < KV_DB_COUNT; keys->db++) {
        uint64_t expiry_ms = kv_keyspace_first_expiring(keys, keys->time_ms + 1, NULL);
        next_ms = expiry_ms < next_ms ? expiry_ms : next_ms;
    }
    keys->db = selected;
    put_times(keys, next_ms, out);
    if (time.count == 8 && keys->query_ms)
        keys->time_ms = keys->query_ms = wire_load(time.data, 8);
}

/* Appends the key versions to @out, and any further result of the operation to @rest. */
static void
run_fetch(struct keyspace *keys, uint8_t op, const struct kv_arg *argv, uint32_t argc,
          struct wire_writer *out, struct wire_writer *rest)
{
    bool peeks = op & KV_FETCH_PEEK;
    op &= (uint8_t)~KV_FETCH_PEEK;
    if (op == KV_FETCH_VERSIONS) {
        put_times(keys, put_versions(keys, argv, argc, out, NULL), rest);
    } else if (op == KV_FETCH_KEYS) {
        wire_put_u64(rest, keys->time_ms);
        wire_put_u64(rest, kv_keyspace_now_ms(keys));
        (void)put_versions(keys, argv, argc, out, rest);
    } else if (op == KV_FETCH_DB_VERSION) {
        wire_put_u32(out, 1);
        wire_put_u64(out, db_version(keys));
        put_times(keys, kv_keyspace_first_expiring(keys, keys->time_ms + 1, NULL), rest);
    } else {
        wire_put_u32(out, 0);
    }
    if (op == KV_FETCH_PAGES && argc == 2)
        put_pages(keys, argv[0], argv[1], rest);
    else if (op == KV_FETCH_META)
        put_meta(keys, argv, argc, rest);
    else if (op == KV_FETCH_AT && argc == 1)
        read_at(keys, argv[0], rest);
    else if (peeks && (op == KV_FETCH_VERSIONS || op == KV_FETCH_KEYS))
        put_lock_states(keys, argv, argc, rest);
}

KV_EXEC_COMMAND(fetch)
{
    struct keyspace *keys = exec->keys;
    struct wire_writer out = {0}, rest = {0};
    uint8_t op = argv[1].count == 1 ? argv[1].data[0] : UINT8_MAX;
    if (!exec->out)
        return;
    wire_put_u8(&out, !kv_plain_lacks_versions(keys));
    wire_put_u64(&out, kv_partition_version(keys));
    wire_put_u64(&out, exec->term);
    run_fetch(keys, op, argv + 2, argc - 2, &out, &rest);
    /* Only a fetch of data can be refused as too large. A fetch of versions, which validates a
     * transaction, is answered however long the earlier replies are. */
    bool has_data = op != KV_FETCH_VERSIONS && op != KV_FETCH_DB_VERSION && rest.count > 0;
    if (has_data && exec->out->count + rest.count > fetch_bytes_max(keys)) {
        kv_exec_error(exec, KV_FETCH_TOO_BIG);
    } else if (kv_keyspace_extend(keys, &out, rest.count) &&
               kv_keyspace_extend(keys, exec->out, out.count + 32 + rest.count)) {
        wire_put_raw(&out, rest.data, rest.count);
        kv_reply_bulk(exec->out, out.data, out.count);
    }
    wire_writer_deinit(&out);
    wire_writer_deinit(&rest);
}

/* ---- installing ---- */

static void
install_pages(struct keyspace *keys, uint64_t id, struct kv_arg pages)
{
    struct wire_reader in = wire_reader_of(pages.data, pages.count);
    uint8_t name[ROW_PAGE_KEY_BYTES];
    while (wire_left(&in) > 0 && !in.failed) {
        page_row_key(name, id, wire_get_u64(&in));
        bool exists = wire_get_u8(&in);
        struct bytes page = txn_get_list(&in);
        keys->new_page_count++;
        /* The page may be absent, because the transaction may have created and deleted it. */
        if (!exists && !in.failed)
            kv_row_note(keys, keys->table->ops->remove(keys->table, name, sizeof(name)));
        else if (!in.failed && kv_tree_page_ok(page_view(page)))
            kv_row_put(keys, name, sizeof(name), page);
    }
}

/* The arguments are the key, the head, the value and the pages. */
static void
install_value(struct keyspace *keys, const struct kv_arg *argv)
{
    struct keyspace_entry old = {0};
    struct wire_reader in = wire_reader_of(argv[1].data, argv[1].count);
    uint8_t type = wire_get_u8(&in);
    const struct keyspace_entry entry = {.value = argv[2].data,
                                         .value_bytes = argv[2].count,
                                         .expiry_ms = wire_get_u64(&in) & ~ROW_TYPED,
                                         .type = type};
    bool keeps_pages = wire_get_u8(&in);
    if (!wire_done(&in) || type == KV_NONE || type > KV_STREAM ||
        (type != KV_STRING && !kv_tree_root_ok(&entry)))
        return;
    if (kv_tree_id(entry.type, argv[2]) == 0) {
        kv_keyspace_update(keys, argv[0], &old, entry.type, argv[2], (struct kv_arg){0},
                           entry.expiry_ms);
        return;
    }
    /* If the value keeps its pages, take their id from the old row. That row exists even if the key
     * has expired meanwhile, because a locked key is not removed. */
    uint64_t id = !keeps_pages ? ++keys->object_count
                  : kv_row_read_key(keys, argv[0], &old)
                      ? kv_tree_id(old.type, (struct kv_arg){old.value, old.value_bytes})
                      : 0;
    uint8_t *value = mem_alloc(argv[2].count);
    memcpy(value, argv[2].data, argv[2].count);
    if (id) {
        kv_tree_set_id(value, id);
        install_pages(keys, id, argv[3]);
        kv_keyspace_update(keys, argv[0], &old, entry.type, (struct kv_arg){value, argv[2].count},
                           (struct kv_arg){0}, entry.expiry_ms);
    }
    mem_free(value);
    kv_keyspace_entry_deinit(&old);
}

KV_EXEC_COMMAND(install)
{
    struct keyspace *keys = exec->keys;
    uint8_t op = argv[1].count == 1 ? argv[1].data[0] : UINT8_MAX, partition_version[8];
    if (argc > 2 && argv[2].count > KV_KEY_BYTES_MAX)
        return;
    if (op == KV_INSTALL_PUT && argc == 6) {
        install_value(keys, argv + 2);
    } else if (op == KV_INSTALL_DELETE && argc == 3) {
        /* A key that is absent here was created and removed again at the coordinator. */
        if (!kv_keyspace_remove(keys, argv[2]) && keys->may_have_marks)
            kv_watched_unmark(keys, argv[2]);
    } else if (op == KV_INSTALL_EVENT && argc == 4) {
        if (argv[3].count > 1 && argv[3].data[argv[3].count - 1] == 0)
            kv_keyspace_event(keys, (char)argv[3].data[0], (const char *)argv[3].data + 1, argv[2]);
    } else if (op == KV_INSTALL_NEW_VERSION) {
        wire_store(partition_version, keys->command_count + 1, sizeof(partition_version));
        kv_keyspace_meta_put(keys, partition_version_row,
                             (struct kv_arg){partition_version, sizeof(partition_version)});
    }
}

/* ---- trying ---- */

KV_EXEC_COMMAND(shared)
{
}

struct trying {
    struct wire_writer *out; /* gets the last reply; may be NULL */
    uint64_t end_ns;         /* no command begins after this; 0: the batch is not timed */
    bool is_late;
};

static void
run_on(struct keyspace *copy, const struct kv_exec *outer, struct kv_batch_reader *reader,
       struct trying *trying)
{
    struct wire_writer unused = {0};
    struct kv_arg *argv = NULL;
    size_t capacity = 0;
    uint32_t argc;
    while (!copy->failure && kv_batch_next(reader, &argv, &capacity, &argc) == 0) {
        const struct kv_command *command = kv_data_command_find(argv[0]);
        struct kv_exec exec = {.keys = copy,
                               .limits = outer->limits,
                               .edition = outer->edition,
                               .out = reader->left == 0 ? trying->out : NULL,
                               .out_bytes_max = outer->out_bytes_max,
                               .resp3 = reader->context.resp3,
                               .rules = reader->context.rules};
        copy->db = reader->context.db;
        if ((trying->is_late = trying->end_ns && outer->scripting->now_ns() > trying->end_ns))
            break;
        /* A timed batch builds the replies of its reads, because a read without a reply skips its
         * work. */
        if (trying->end_ns && command && command->kind == KV_READ) {
            unused.count = 0;
            exec.out = &unused;
        }
        if (command && !command->script && command->special != KV_SPECIAL_TRY &&
            command->special != KV_SPECIAL_WEIGH && kv_command_arity_ok(command, argc))
            kv_exec_run(&exec, command, argv, argc);
    }
    wire_writer_deinit(&unused);
    mem_free(argv);
}

/* Returns the memory that the batch's changes have taken. */
static uint64_t
try_batch(struct kv_exec *exec, struct kv_arg batch, struct trying *trying)
{
    struct keyspace *keys = exec->keys;
    struct kv_batch_reader reader;
    if (!keys->table->ops->edit ||
        kv_batch_open(&reader, bytes_borrow(batch.data, batch.count)) < 0)
        return 0;
    struct keyspace *copy = mem_alloc(sizeof(*copy));
    *copy = *keys;
    kv_plain_end(copy);
    copy->listener = (struct keyspace_listener){0};
    copy->observer = NULL;
    copy->usage = NULL;
    copy->expires_soon = NULL;
    if (table_overlay_open(&copy->table, keys->table) < 0)
        mem_exhausted("no memory to try a transaction");
    if (keys->work_bytes_max) {
        uint64_t least_bytes = kv_room_least_for(keys->room, bytes_borrow(batch.data, batch.count));
        uint64_t growth_bytes_max = kv_room_for_growth(keys->room, least_bytes, 0);
        table_overlay_limit(copy->table, growth_bytes_max);
        kv_keyspace_limit_work(copy, growth_bytes_max);
    }
    run_on(copy, exec, &reader, trying);
    uint64_t bytes = table_overlay_bytes(copy->table);
    kv_row_note(keys, copy->failure);
    keys->drawn = copy->drawn;
    copy->table->ops->close(copy->table);
    mem_free(copy);
    return bytes;
}

KV_EXEC_COMMAND(try)
{
    if (exec->out)
        (void)try_batch(exec, argv[1], &(struct trying){exec->out});
}

KV_EXEC_COMMAND(weigh)
{
    struct bytes batch = bytes_borrow(argv[1].data, argv[1].count);
    struct trying trying = {0};
    if (exec->out && exec->scripting && exec->scripting->now_ns &&
        kv_batch_may_take_long(exec->keys, batch))
        trying.end_ns = exec->scripting->now_ns() + KV_WEIGH_NS_MAX;
    bool is_needed =
        trying.end_ns || (exec->keys->work_bytes_max && kv_trial_is_needed(exec->keys, batch));
    uint64_t bytes = is_needed ? try_batch(exec, argv[1], &trying) : 0;
    if (trying.is_late)
        kv_exec_error(exec, KV_WEIGH_TOO_LONG);
    else
        kv_exec_integer(exec, (int64_t)bytes);
}
