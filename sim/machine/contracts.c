/* SPDX-License-Identifier: Apache-2.0 */
/* Keyspaces, collections and their cursors do what their headers say, also where no command of
 * today depends on it. */
#include "base/crc32c.h"
#include "base/mem.h"
#include "kv/command/edition.h"
#include "kv/machine/evict.h"
#include "kv/machine/fields.h"
#include "kv/machine/long_work.h"
#include "kv/machine/machine_internal.h"
#include "kv/machine/object.h"
#include "kv/machine/page.h"
#include "kv/machine/stream.h"
#include "kv/rdb/rdb.h"
#include "sim/machine/rig.h"

#define REQUIRE(condition) sim_rig_require(condition, "contracts.c:%d: %s", __LINE__, #condition)
#define REPLIES(text, ...) REQUIRE(strcmp(SIM_RIG_CALL(&rig, __VA_ARGS__), text) == 0)
#define ENTRY_COUNT 600u

static struct sim_rig rig;
static struct keyspace *keys;

static void
append(struct kv_object *list, uint32_t count)
{
    static const uint8_t filler[100];
    struct tree_cursor cursor;
    while (count-- > 0) {
        kv_tree_at(&cursor, list, list->count);
        kv_tree_insert(&cursor, SIM_TEXT(""), (struct kv_arg){filler, sizeof filler});
        REQUIRE(cursor.depth == 0);
    }
}

static void
open_long_list(struct kv_object *list)
{
    kv_object_create(list, keys, SIM_TEXT("list"), KV_LIST);
    append(list, ENTRY_COUNT);
    kv_object_close(list);
    REQUIRE(kv_object_open(list, keys, SIM_TEXT("list"), KV_LIST) && list->height > 0);
}

static void
check_ranks(void)
{
    struct kv_object object;
    struct tree_cursor cursor;
    struct tree_entry entry;
    open_long_list(&object);
    for (uint64_t rank = 0; rank < ENTRY_COUNT; rank += 97) {
        kv_tree_at_to_write(&cursor, &object, rank);
        REQUIRE(kv_tree_hold(&cursor) && cursor.rank == rank && !cursor.to_write);
        REQUIRE(!cursor.levels[object.height].in_place);
        kv_tree_close(&cursor);
        REQUIRE(!kv_tree_next(&cursor, &entry));
    }
    kv_object_close(&object);
    SIM_RIG_CALL(&rig, "HSET hash a 1 b 2 c 3");
    REQUIRE(kv_object_open(&object, keys, SIM_TEXT("hash"), KV_HASH));
    REQUIRE(kv_tree_search(&cursor, &object, 0, SIM_TEXT("c"), &entry) && cursor.rank == 2);
    kv_tree_close(&cursor);
    kv_object_close(&object);
}

/* Pages that no key owns become garbage, and new pages are numbered from the start. */
static void
check_emptying(void)
{
    struct kv_object list;
    open_long_list(&list);
    uint64_t page_count = list.page_count;
    kv_tree_remove_range(&list, 0, ENTRY_COUNT);
    REQUIRE(list.height == 0 && keys->garbage_count == 1);
    append(&list, ENTRY_COUNT);
    REQUIRE(list.page_count == page_count);
    kv_object_close(&list);
    kv_keyspace_collect(keys, UINT64_MAX);
    kv_object_create(&list, keys, SIM_TEXT("other"), KV_LIST);
    append(&list, ENTRY_COUNT);
    kv_object_abandon(&list);
    REQUIRE(keys->garbage_count == 1);
}

/* A collection stays in the database in which it was opened. */
static void
check_databases(void)
{
    struct kv_object list;
    struct tree_cursor cursor;
    open_long_list(&list);
    uint64_t worked_bytes = keys->worked_bytes;
    keys->db = 1;
    kv_tree_at_to_write(&cursor, &list, ENTRY_COUNT / 2);
    kv_tree_remove(&cursor);
    REQUIRE(keys->db == 1 && list.row);
    kv_object_close(&list);
    REQUIRE(keys->db == 1 && keys->worked_bytes > worked_bytes);
    keys->db = 0;
    REQUIRE(kv_object_open(&list, keys, SIM_TEXT("short"), KV_LIST));
    append(&list, 1);
    keys->db = 1;
    kv_object_close(&list);
    keys->db = 0;
    REPLIES(":1\r\n", "LLEN short");
    REPLIES(":599\r\n", "LLEN list");
}

static void
check_lost_pages(void)
{
    struct kv_object list;
    struct tree_cursor cursor, holder = {0};
    struct bytes page;
    open_long_list(&list);
    REQUIRE(!kv_page_load(&list, list.page_count + 1, &page) && keys->failure == -SKEIN_ECORRUPT);
    keys->failure = 0;
    kv_tree_at(&holder, &list, ENTRY_COUNT - 1);
    kv_tree_at_to_write(&cursor, &list, 0);
    list.id++; /* no page can be found any more */
    REQUIRE(kv_tree_next(&holder, &(struct tree_entry){0}) && !keys->failure);
    kv_tree_close(&holder);
    REQUIRE(!kv_tree_hold(&cursor) && cursor.depth == 0);
    kv_tree_at(&cursor, &list, 0);
    REQUIRE(cursor.depth == 0);
    list.id--;
    keys->failure = 0;
    const size_t root_bytes = list.root.count;
    list.root.count = 1; /* no link is intact */
    kv_tree_at(&cursor, &list, 0);
    REQUIRE(cursor.depth == 0 && keys->failure == -SKEIN_ECORRUPT);
    list.root.count = root_bytes;
    keys->failure = 0;
    list.key = SIM_TEXT("gone");
    REQUIRE(!kv_object_writable_root(&list) && keys->failure == -SKEIN_ECORRUPT);
    REQUIRE(list.height == 0 && list.root.count == 0);
    kv_object_close(&list);
    keys->failure = 0;
}

static void
check_streams(void)
{
    struct kv_stream stream;
    struct stream_pending pending;
    struct tree_cursor cursor;
    for (int i = 1; i <= 3; i++)
        SIM_RIG_CALL(&rig, "XADD stream MAXLEN 1 %d f v", i);
    REQUIRE(kv_stream_open(&stream, keys, SIM_TEXT("stream")) && stream.object.count == 1);
    REQUIRE(!kv_stream_find_pending(&stream, &cursor, &(struct stream_group){0},
                                    (struct stream_id){7, 8}, &pending));
    REQUIRE(pending.id.ms == 7 && pending.delivery_count == 0);
    kv_tree_close(&cursor);
    kv_stream_close(&stream, NULL);
    kv_stream_create(&stream, keys, SIM_TEXT("new"));
    REQUIRE(stream.length == 0 && stream.last_id.ms == 0);
    kv_stream_close(&stream, NULL);
}

static void
note_hash(void *last, const struct kv_element *element)
{
    *(uint64_t *)last = kv_keyspace_hash(element->name);
}

/* A scan does not stop among hashes that its cursor cannot distinguish. */
static void
check_scans(void)
{
    struct kv_object set;
    uint64_t last = 0;
    for (uint32_t i = 0; i < ENTRY_COUNT; i++)
        sim_rig_write(&rig, "SADD set member%u", i);
    sim_rig_apply(&rig);
    REQUIRE(kv_object_open(&set, keys, SIM_TEXT("set"), KV_SET));
    for (uint64_t next = 0; (next = kv_elements_scan(&set, next, 1, 44, note_hash, &last));)
        REQUIRE(next >> 44 > last >> 44);
    kv_object_close(&set);
}

/* Long reads work on copies of the keyspace, which must not repeat each other's random choices. */
static void
check_long_reads(void)
{
    uint32_t sums[2];
    SIM_RIG_CALL(&rig, "SADD set a b c d");
    for (size_t i = 0; i < 2; i++) {
        sim_rig_write(&rig, "SRANDMEMBER set -40");
        struct replica_command command = sim_rig_take_batch(&rig);
        REQUIRE(kv_machine_query_snapshot(rig.machine, command.data, 0, &rig.reply) == 0);
        sums[i] = crc32c(0, rig.reply.data, rig.reply.count);
        bytes_unref(&command.data);
    }
    REQUIRE(sums[0] != sums[1]);
}

/* A partition that keeps no slots keeps no keys. */
static void
check_pruning_all(void)
{
    const uint8_t name = KV_INTERNAL_PRUNE, request[KV_PRUNE_BYTES] = {1};
    sim_rig_write(&rig, "SET k v");
    sim_rig_add(&rig, (struct kv_arg[]){{&name, 1}, {request, sizeof request}}, 2);
    sim_rig_apply(&rig);
    REPLIES(":0\r\n", "DBSIZE");
}

/* A batch needs the edition of the commands that are appended to it. */
static void
check_appending(void)
{
    struct wire_writer joined = {0};
    struct kv_batch_reader reader;
    sim_rig_write(&rig, "GET k");
    kv_batch_begin(&joined, &rig.limits);
    kv_batch_append(&joined, bytes_borrow(rig.batch.data, rig.batch.count));
    REQUIRE(kv_batch_open(&reader, bytes_borrow(joined.data, joined.count)) == 0);
    REQUIRE(reader.edition == KV_EDITION);
    wire_writer_deinit(&joined);
}

/* Writing a key is a use of it. */
static void
check_usage(void)
{
    const struct keyspace_item old = {.hash = kv_keyspace_hash(SIM_TEXT("old"))};
    const struct keyspace_item new = {.hash = kv_keyspace_hash(SIM_TEXT("new"))};
    kv_usage_track(keys, KV_EVICT_ALLKEYS_LRU);
    SIM_RIG_CALL(&rig, "SET old v");
    rig.time_ms += 10000;
    SIM_RIG_CALL(&rig, "SET new v");
    REQUIRE(kv_usage_worth(keys, &new) > kv_usage_worth(keys, &old));
}

static bool
count_key(void *count, struct kv_arg key, uint64_t expiry_ms)
{
    ++*(int *)count;
    return true;
}

/* A key is absent from the millisecond of its expiry on, although its rows are still there. */
static void
check_expired_keys(void)
{
    uint64_t now_ms = keys->time_ms;
    int count = 0;
    kv_keyspace_put(keys, SIM_TEXT("soon"), SIM_TEXT("v"), SIM_TEXT(""), now_ms + 1);
    kv_keyspace_put(keys, SIM_TEXT("late"), SIM_TEXT("v"), SIM_TEXT(""), now_ms + 9);
    kv_keyspace_advance(keys, now_ms + 1);
    kv_keyspace_each_expiring(keys, count_key, &count);
    REQUIRE(count == 1 && kv_keyspace_count(keys) == 1);
    kv_keyspace_advance(keys, now_ms + 2);
    REQUIRE(kv_keyspace_count(keys) == 1);
    kv_keyspace_put(keys, SIM_TEXT("past"), SIM_TEXT("v"), SIM_TEXT(""), now_ms + 2);
    REQUIRE(kv_keyspace_count(keys) == 1);
}

/* A write releases the entry that it replaces, and counts its bytes as work. */
static void
check_writes(void)
{
    static const int sizes[] = {10, 100000};
    const struct kv_arg key = SIM_TEXT("k");
    struct keyspace_entry entry;
    struct keyspace_edit edit;
    for (size_t i = 0; i < BASE_COUNT_OF(sizes); i++) {
        uint64_t worked_bytes = keys->worked_bytes;
        SIM_RIG_CALL(&rig, "SET k $[%d]", sizes[i]);
        REQUIRE(keys->worked_bytes - worked_bytes == (uint64_t)sizes[i]);
        REQUIRE(kv_keyspace_get(keys, key, &entry));
        kv_keyspace_set_expiry(keys, key, &entry, keys->time_ms + 9);
        REQUIRE(!entry.value && kv_keyspace_get(keys, key, &entry));
        REQUIRE(kv_keyspace_edit(keys, key, &entry, 1, &edit) && !entry.value);
        kv_keyspace_commit(keys, key, &edit);
    }
    REQUIRE(kv_keyspace_remove(keys, key));
    REQUIRE(kv_keyspace_deleted_since(keys, key, keys->command_count));
    REQUIRE(!kv_keyspace_deleted_since(keys, key, keys->command_count + 1));
}

static void
check_views(void)
{
    struct keyspace view;
    keys->listener.owner = &rig;
    keys->usage = mem_zalloc(1);
    kv_keyspace_open_view(&view, keys);
    REQUIRE(!view.listener.owner && !view.usage);
    kv_keyspace_deinit(&view);
    kv_keyspace_deinit(&view);
}

static void
check_validation(void)
{
    struct keyspace_tally tally = {0};
    struct bytes key, value;
    rig.context.db = 3;
    SIM_RIG_CALL(&rig, "SET k v EX 9");
    SIM_RIG_CALL(&rig, "HSETEX h EX 9 FIELDS 1 f v");
    struct store_cursor *cursor = keys->table->ops->cursor_open(keys->table, NULL, "", 0);
    while (keys->table->ops->cursor_next(cursor, &key, &value) == 0)
        REQUIRE(kv_keyspace_check_entry(keys, key, value, &tally) == 0 && keys->db == 0);
    keys->table->ops->cursor_close(cursor);
    REQUIRE(kv_keyspace_loaded(keys, &tally) == 0 && keys->field_expiry_ms == 0);
    SIM_RIG_CALL(&rig, "FLUSHALL");
    REQUIRE(keys->field_expiry_ms == UINT64_MAX);
}

/* The checksum depends on where a key ends and its value begins. */
static void
check_checksum(void)
{
    uint32_t sums[2];
    for (size_t i = 0; i < 2; i++) {
        const uint8_t text[] = "abc";
        kv_row_put(keys, text, 1 + i, bytes_borrow(text + 1 + i, 2 - i));
        sums[i] = kv_machine_checksum(rig.machine);
        kv_row_remove(keys, text, 1 + i);
    }
    REQUIRE(sums[0] != sums[1]);
}

/* A batch brings its protocol and its clock along, and a script's lookups count. */
static void
check_contexts(void)
{
    SIM_RIG_CALL(&rig, "SET k v PX 1000");
    sim_rig_write(&rig, "PTTL k");
    rig.time_ms += 300;
    REQUIRE(strcmp(sim_rig_query(&rig), ":700\r\n") == 0);
    uint64_t miss_count = keys->miss_count;
    SIM_RIG_CALL(&rig, "EVAL 'return redis.call(\"get\", \"none\")' 0");
    REQUIRE(keys->miss_count == miss_count + 1);
    rig.context.resp3 = true;
    REPLIES("%0\r\n", "HGETALL none");
}

/* A session recognizes a repeated script by the checksum that its effects carry. */
static void
check_effects(void)
{
    const struct replica_resolver_ops *resolver = kv_machine_ops.resolver;
    uint32_t checksum;
    sim_rig_write(&rig, "EVAL 'return 1' 0");
    struct replica_command command = sim_rig_take_batch(&rig);
    resolver->begin(rig.machine);
    REQUIRE(resolver->resolve(rig.machine, &command,
                              REPLICA_RESOLVE_NEEDED | REPLICA_RESOLVE_IN_SESSION,
                              &rig.batch) == REPLICA_RESOLVED);
    resolver->end(rig.machine);
    REQUIRE(resolver->original_checksum(bytes_borrow(rig.batch.data, rig.batch.count), &checksum));
    REQUIRE(checksum == crc32c(0, command.data.data + KV_BATCH_LIMITS_BYTES,
                               command.data.count - KV_BATCH_LIMITS_BYTES));
    bytes_unref(&command.data);
}

/* Redis compresses the code of a library. This LZF stream has two runs of literals. */
static void
check_compressed_library(void)
{
    static const char library[] = "\xf5\xc3\x33\x31"
                                  "\x1f#!lua name=l\nredis.register_func"
                                  "\x10tion('f', type)  "
                                  "\x0a\x00";
    struct wire_writer payload = {0};
    wire_put_raw(&payload, library, sizeof library - 1);
    wire_put_u64(&payload, rdb_crc64(0, payload.data, payload.count));
    const struct kv_arg argv[] = {
        SIM_TEXT("FUNCTION"), SIM_TEXT("RESTORE"), {payload.data, payload.count}};
    sim_rig_add(&rig, argv, BASE_COUNT_OF(argv));
    REQUIRE(strcmp(sim_rig_apply(&rig), "+OK\r\n") == 0);
    wire_writer_deinit(&payload);
}

/* A large value moves without a copy, and still gets a new version. */
static void
check_renaming(void)
{
    struct keyspace_entry entry;
    SIM_RIG_CALL(&rig, "SET a $[100000]");
    uint64_t touched_bytes = keys->worked_bytes - keys->spared_bytes;
    SIM_RIG_CALL(&rig, "RENAME a b");
    REQUIRE(keys->worked_bytes - keys->spared_bytes == touched_bytes);
    REQUIRE(kv_keyspace_get(keys, SIM_TEXT("b"), &entry) && entry.version == keys->command_count);
    kv_keyspace_entry_deinit(&entry);
}

static void
check_sorted_set(void)
{
    struct kv_object zset;
    struct tree_cursor cursor;
    struct kv_element element;
    for (uint32_t i = 0; i < ENTRY_COUNT; i++)
        sim_rig_write(&rig, "ZADD z %u m%u", i, i);
    sim_rig_apply(&rig);
    REQUIRE(kv_object_open(&zset, keys, SIM_TEXT("z"), KV_ZSET));
    kv_elements_open(&cursor, &zset, 1);
    REQUIRE(kv_elements_previous(&cursor, &element) && !kv_elements_previous(&cursor, &element));
    kv_tree_close(&cursor);
    kv_object_close(&zset);
}

static void
count_row(void *count, struct kv_arg name, struct kv_arg value)
{
    ++*(int *)count;
}

static void
check_other_rows(void)
{
    int count = 0;
    kv_keyspace_meta_put(keys, SIM_TEXT("a"), SIM_TEXT("v"));
    kv_keyspace_meta_put(keys, SIM_TEXT("ab"), SIM_TEXT("v"));
    kv_keyspace_meta_put(keys, SIM_TEXT("b"), SIM_TEXT("v"));
    kv_keyspace_meta_each(keys, SIM_TEXT("a"), count_row, &count);
    REQUIRE(count == 2);

    /* The index of fields names a hash that does not exist. */
    SIM_RIG_CALL(&rig, "SET other v");
    kv_row_put(keys, keys->scratch, kv_row_fields_key(keys, 1, SIM_TEXT("h")), (struct bytes){0});
    keys->field_expiry_ms = 0;
    kv_fields_expire(keys, 1);
    REQUIRE(keys->failure == -SKEIN_ECORRUPT);
    keys->failure = 0;
}

/* What a keyspace remembers of its earlier rows ends when it gets others. */
static void
check_memos(void)
{
    const struct keyspace_tally tally = {.dbs = {{1, 1, 1}}};
    struct wire_writer saved = {0};
    kv_keyspace_save(keys, &saved);
    struct wire_reader in = wire_reader_of(saved.data, saved.count);
    keys->field_expiry_ms = UINT64_MAX;
    REQUIRE(kv_keyspace_restore(keys, &in) && keys->field_expiry_ms == 0);
    wire_writer_deinit(&saved);
    kv_keyspace_put(keys, SIM_TEXT("k"), SIM_TEXT("v"), SIM_TEXT(""), keys->time_ms + 1);
    keys->dbs[0].counted_ms = ++keys->time_ms;
    REQUIRE(kv_keyspace_loaded(keys, &tally) == 0 && kv_keyspace_count(keys) == 0);
}

/* WATCH's guard looks into the database of each key, and leaves the selected one as it is. */
static void
check_guard(void)
{
    struct sim_request call = {0};
    struct kv_exec exec = {.keys = keys, .limits = &rig.limits, .edition = KV_EDITION};
    sim_split("\\x00 \\x03 k $[16]\\x02", &call);
    keys->db = 1;
    kv_exec_run(&exec, kv_data_command_find(call.argv[0]), call.argv, call.argc);
    REQUIRE(keys->db == 1);
    sim_request_deinit(&call);
}

void
sim_check_contracts(uint64_t seed)
{
    static void (*const checks[])(void) = {check_ranks,
                                           check_emptying,
                                           check_databases,
                                           check_lost_pages,
                                           check_streams,
                                           check_expired_keys,
                                           check_writes,
                                           check_views,
                                           check_validation,
                                           check_checksum,
                                           check_contexts,
                                           check_effects,
                                           check_compressed_library,
                                           check_scans,
                                           check_long_reads,
                                           check_pruning_all,
                                           check_appending,
                                           check_usage,
                                           check_renaming,
                                           check_sorted_set,
                                           check_other_rows,
                                           check_memos,
                                           check_guard};
    for (size_t i = 0; i < BASE_COUNT_OF(checks); i++) {
        sim_rig_open(&rig);
        keys = rig.keys;
        SIM_RIG_CALL(&rig, "DEL none"); /* sets the log time, and extends the keyspace */
        checks[i]();
        REQUIRE(!keys->failure);
        sim_rig_close(&rig);
    }
}
