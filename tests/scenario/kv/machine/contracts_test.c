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
#include "tests/scenario/fixture/store.h"

#define REPLIES(text, ...) EXPECT(strcmp(RIG_CALL(&rig, __VA_ARGS__), text) == 0)
#define ENTRY_COUNT 600u

static struct rig rig;
static struct keyspace *keys;

static void
with_keyspace(void (*body)(void))
{
    sim_heap_enter();
    rig_open(&rig);
    keys = rig.keys;
    RIG_CALL(&rig, "DEL none"); /* sets the log time, and extends the keyspace */
    body();
    EXPECT(!keys->failure);
    rig_close(&rig);
    EXPECT_IS(sim_heap_leave(), 0);
}

#define KEYSPACE_SCENARIO(name) SCENARIO_IN(with_keyspace(name), name, void)

static void
append(struct kv_object *list, uint32_t count)
{
    static const uint8_t filler[100];
    struct tree_cursor cursor;
    while (count-- > 0) {
        kv_tree_at(&cursor, list, list->count);
        kv_tree_insert(&cursor, RIG_TEXT(""), (struct kv_arg){filler, sizeof filler});
        EXPECT(cursor.depth == 0);
    }
}

static void
open_long_list(struct kv_object *list)
{
    kv_object_create(list, keys, RIG_TEXT("list"), KV_LIST);
    append(list, ENTRY_COUNT);
    kv_object_close(list);
    EXPECT(kv_object_open(list, keys, RIG_TEXT("list"), KV_LIST) && list->height > 0);
}

KEYSPACE_SCENARIO(check_ranks)
{
    struct kv_object object;
    struct tree_cursor cursor;
    struct tree_entry entry;
    open_long_list(&object);
    for (uint64_t rank = 0; rank < ENTRY_COUNT; rank += 97) {
        kv_tree_at_to_write(&cursor, &object, rank);
        EXPECT(kv_tree_hold(&cursor) && cursor.rank == rank && !cursor.to_write);
        EXPECT(!cursor.levels[object.height].in_place);
        kv_tree_close(&cursor);
        EXPECT(!kv_tree_next(&cursor, &entry));
    }
    kv_object_close(&object);
    RIG_CALL(&rig, "HSET hash a 1 b 2 c 3");
    EXPECT(kv_object_open(&object, keys, RIG_TEXT("hash"), KV_HASH));
    EXPECT(kv_tree_search(&cursor, &object, 0, RIG_TEXT("c"), &entry) && cursor.rank == 2);
    kv_tree_close(&cursor);
    kv_object_close(&object);
}

/* Pages that no key owns become garbage, and new pages are numbered from the start. */
KEYSPACE_SCENARIO(check_emptying)
{
    struct kv_object list;
    open_long_list(&list);
    uint64_t page_count = list.page_count;
    kv_tree_remove_range(&list, 0, ENTRY_COUNT);
    EXPECT(list.height == 0 && keys->garbage_count == 1);
    append(&list, ENTRY_COUNT);
    EXPECT(list.page_count == page_count);
    kv_object_close(&list);
    kv_keyspace_collect(keys, UINT64_MAX);
    kv_object_create(&list, keys, RIG_TEXT("other"), KV_LIST);
    append(&list, ENTRY_COUNT);
    kv_object_abandon(&list);
    EXPECT(keys->garbage_count == 1);
}

/* A collection stays in the database in which it was opened. */
KEYSPACE_SCENARIO(check_databases)
{
    struct kv_object list;
    struct tree_cursor cursor;
    open_long_list(&list);
    uint64_t worked_bytes = keys->worked_bytes;
    keys->db = 1;
    kv_tree_at_to_write(&cursor, &list, ENTRY_COUNT / 2);
    kv_tree_remove(&cursor);
    EXPECT(keys->db == 1 && list.row);
    kv_object_close(&list);
    EXPECT(keys->db == 1 && keys->worked_bytes > worked_bytes);
    keys->db = 0;
    EXPECT(kv_object_open(&list, keys, RIG_TEXT("short"), KV_LIST));
    append(&list, 1);
    keys->db = 1;
    kv_object_close(&list);
    keys->db = 0;
    REPLIES(":1\r\n", "LLEN short");
    REPLIES(":599\r\n", "LLEN list");
}

KEYSPACE_SCENARIO(check_lost_pages)
{
    struct kv_object list;
    struct tree_cursor cursor, holder = {0};
    struct bytes page;
    open_long_list(&list);
    EXPECT(!kv_page_load(&list, list.page_count + 1, &page) && keys->failure == -SKEIN_ECORRUPT);
    keys->failure = 0;
    kv_tree_at(&holder, &list, ENTRY_COUNT - 1);
    kv_tree_at_to_write(&cursor, &list, 0);
    list.id++; /* no page can be found any more */
    EXPECT(kv_tree_next(&holder, &(struct tree_entry){0}) && !keys->failure);
    kv_tree_close(&holder);
    EXPECT(!kv_tree_hold(&cursor) && cursor.depth == 0);
    kv_tree_at(&cursor, &list, 0);
    EXPECT(cursor.depth == 0);
    list.id--;
    keys->failure = 0;
    const size_t root_bytes = list.root.count;
    list.root.count = 1; /* no link is intact */
    kv_tree_at(&cursor, &list, 0);
    EXPECT(cursor.depth == 0 && keys->failure == -SKEIN_ECORRUPT);
    list.root.count = root_bytes;
    keys->failure = 0;
    list.key = RIG_TEXT("gone");
    EXPECT(!kv_object_writable_root(&list) && keys->failure == -SKEIN_ECORRUPT);
    EXPECT(list.height == 0 && list.root.count == 0);
    kv_object_close(&list);
    keys->failure = 0;
}

KEYSPACE_SCENARIO(check_streams)
{
    struct kv_stream stream;
    struct stream_pending pending;
    struct tree_cursor cursor;
    for (int i = 1; i <= 3; i++)
        RIG_CALL(&rig, "XADD stream MAXLEN 1 %d f v", i);
    EXPECT(kv_stream_open(&stream, keys, RIG_TEXT("stream")) && stream.object.count == 1);
    EXPECT(!kv_stream_find_pending(&stream, &cursor, &(struct stream_group){0},
                                   (struct stream_id){7, 8}, &pending));
    EXPECT(pending.id.ms == 7 && pending.delivery_count == 0);
    kv_tree_close(&cursor);
    kv_stream_close(&stream, NULL);
    kv_stream_create(&stream, keys, RIG_TEXT("new"));
    EXPECT(stream.length == 0 && stream.last_id.ms == 0);
    kv_stream_close(&stream, NULL);
}

static void
note_hash(void *last, const struct kv_element *element)
{
    *(uint64_t *)last = kv_keyspace_hash(element->name);
}

/* A scan does not stop among hashes that its cursor cannot distinguish. */
KEYSPACE_SCENARIO(check_scans)
{
    struct kv_object set;
    uint64_t last = 0;
    for (uint32_t i = 0; i < ENTRY_COUNT; i++)
        rig_write(&rig, "SADD set member%u", i);
    rig_apply(&rig);
    EXPECT(kv_object_open(&set, keys, RIG_TEXT("set"), KV_SET));
    for (uint64_t next = 0; (next = kv_elements_scan(&set, next, 1, 44, note_hash, &last));)
        EXPECT(next >> 44 > last >> 44);
    kv_object_close(&set);
}

/* Long reads work on copies of the keyspace, which must not repeat each other's random choices. */
KEYSPACE_SCENARIO(check_long_reads)
{
    uint32_t sums[2];
    RIG_CALL(&rig, "SADD set a b c d");
    for (size_t i = 0; i < 2; i++) {
        rig_write(&rig, "SRANDMEMBER set -40");
        struct replica_command command = rig_take_batch(&rig);
        EXPECT(kv_machine_query_snapshot(rig.machine, command.data, 0, &rig.reply) == 0);
        sums[i] = crc32c(0, rig.reply.data, rig.reply.count);
        bytes_unref(&command.data);
    }
    EXPECT(sums[0] != sums[1]);
}

/* A partition that keeps no slots keeps no keys. */
KEYSPACE_SCENARIO(check_pruning_all)
{
    const uint8_t name = KV_INTERNAL_PRUNE, request[KV_PRUNE_BYTES] = {1};
    rig_write(&rig, "SET k v");
    rig_add(&rig, (struct kv_arg[]){{&name, 1}, {request, sizeof request}}, 2);
    rig_apply(&rig);
    REPLIES(":0\r\n", "DBSIZE");
}

/* A batch needs the edition of the commands that are appended to it. */
KEYSPACE_SCENARIO(check_appending)
{
    struct wire_writer joined = {0};
    struct kv_batch_reader reader;
    rig_write(&rig, "GET k");
    kv_batch_begin(&joined, &rig.limits);
    kv_batch_append(&joined, bytes_borrow(rig.batch.data, rig.batch.count));
    EXPECT(kv_batch_open(&reader, bytes_borrow(joined.data, joined.count)) == 0);
    EXPECT(reader.edition == KV_EDITION);
    wire_writer_deinit(&joined);
}

/* Writing a key is a use of it. */
KEYSPACE_SCENARIO(check_usage)
{
    const struct keyspace_item old = {.hash = kv_keyspace_hash(RIG_TEXT("old"))};
    const struct keyspace_item new = {.hash = kv_keyspace_hash(RIG_TEXT("new"))};
    kv_usage_track(keys, KV_EVICT_ALLKEYS_LRU);
    RIG_CALL(&rig, "SET old v");
    rig.time_ms += 10000;
    RIG_CALL(&rig, "SET new v");
    EXPECT(kv_usage_worth(keys, &new) > kv_usage_worth(keys, &old));
}

static bool
count_key(void *count, struct kv_arg key, uint64_t expiry_ms)
{
    ++*(int *)count;
    return true;
}

/* A key is absent from the millisecond of its expiry on, although its rows are still there. */
KEYSPACE_SCENARIO(check_expired_keys)
{
    uint64_t now_ms = keys->time_ms;
    int count = 0;
    kv_keyspace_put(keys, RIG_TEXT("soon"), RIG_TEXT("v"), RIG_TEXT(""), now_ms + 1);
    kv_keyspace_put(keys, RIG_TEXT("late"), RIG_TEXT("v"), RIG_TEXT(""), now_ms + 9);
    kv_keyspace_advance(keys, now_ms + 1);
    kv_keyspace_each_expiring(keys, count_key, &count);
    EXPECT(count == 1 && kv_keyspace_count(keys) == 1);
    kv_keyspace_advance(keys, now_ms + 2);
    EXPECT(kv_keyspace_count(keys) == 1);
    kv_keyspace_put(keys, RIG_TEXT("past"), RIG_TEXT("v"), RIG_TEXT(""), now_ms + 2);
    EXPECT(kv_keyspace_count(keys) == 1);
}

/* A write releases the entry that it replaces, and counts its bytes as work. */
KEYSPACE_SCENARIO(check_writes)
{
    static const int sizes[] = {10, 100000};
    const struct kv_arg key = RIG_TEXT("k");
    struct keyspace_entry entry;
    struct keyspace_edit edit;
    for (size_t i = 0; i < BASE_COUNT_OF(sizes); i++) {
        uint64_t worked_bytes = keys->worked_bytes;
        RIG_CALL(&rig, "SET k $[%d]", sizes[i]);
        EXPECT(keys->worked_bytes - worked_bytes == (uint64_t)sizes[i]);
        EXPECT(kv_keyspace_get(keys, key, &entry));
        kv_keyspace_set_expiry(keys, key, &entry, keys->time_ms + 9);
        EXPECT(!entry.value && kv_keyspace_get(keys, key, &entry));
        EXPECT(kv_keyspace_edit(keys, key, &entry, 1, &edit) && !entry.value);
        kv_keyspace_commit(keys, key, &edit);
    }
    EXPECT(kv_keyspace_remove(keys, key));
    EXPECT(kv_keyspace_deleted_since(keys, key, keys->command_count));
    EXPECT(!kv_keyspace_deleted_since(keys, key, keys->command_count + 1));
}

KEYSPACE_SCENARIO(check_views)
{
    struct keyspace view;
    keys->listener.owner = &rig;
    keys->usage = mem_zalloc(1);
    kv_keyspace_open_view(&view, keys);
    EXPECT(!view.listener.owner && !view.usage);
    kv_keyspace_deinit(&view);
    kv_keyspace_deinit(&view);
}

KEYSPACE_SCENARIO(check_validation)
{
    struct keyspace_tally tally = {0};
    struct bytes key, value;
    rig.context.db = 3;
    RIG_CALL(&rig, "SET k v EX 9");
    RIG_CALL(&rig, "HSETEX h EX 9 FIELDS 1 f v");
    struct store_cursor *cursor = keys->table->ops->cursor_open(keys->table, NULL, "", 0);
    while (keys->table->ops->cursor_next(cursor, &key, &value) == 0)
        EXPECT(kv_keyspace_check_entry(keys, key, value, &tally) == 0 && keys->db == 0);
    keys->table->ops->cursor_close(cursor);
    EXPECT(kv_keyspace_loaded(keys, &tally) == 0 && keys->field_expiry_ms == 0);
    RIG_CALL(&rig, "FLUSHALL");
    EXPECT(keys->field_expiry_ms == UINT64_MAX);
}

/* The checksum depends on where a key ends and its value begins. */
KEYSPACE_SCENARIO(check_checksum)
{
    uint32_t sums[2];
    for (size_t i = 0; i < 2; i++) {
        const uint8_t text[] = "abc";
        kv_row_put(keys, text, 1 + i, bytes_borrow(text + 1 + i, 2 - i));
        sums[i] = kv_machine_checksum(rig.machine);
        kv_row_remove(keys, text, 1 + i);
    }
    EXPECT(sums[0] != sums[1]);
}

/* A batch brings its protocol and its clock along, and a script's lookups count. */
KEYSPACE_SCENARIO(check_contexts)
{
    RIG_CALL(&rig, "SET k v PX 1000");
    rig_write(&rig, "PTTL k");
    rig.time_ms += 300;
    EXPECT(strcmp(rig_query(&rig), ":700\r\n") == 0);
    uint64_t miss_count = keys->miss_count;
    RIG_CALL(&rig, "EVAL 'return redis.call(\"get\", \"none\")' 0");
    EXPECT(keys->miss_count == miss_count + 1);
    rig.context.resp3 = true;
    REPLIES("%0\r\n", "HGETALL none");
}

/* A session recognizes a repeated script by the checksum that its effects carry. */
KEYSPACE_SCENARIO(check_effects)
{
    const struct replica_resolver_ops *resolver = kv_machine_ops.resolver;
    uint32_t checksum;
    rig_write(&rig, "EVAL 'return 1' 0");
    struct replica_command command = rig_take_batch(&rig);
    resolver->begin(rig.machine);
    EXPECT(resolver->resolve(rig.machine, &command,
                             REPLICA_RESOLVE_NEEDED | REPLICA_RESOLVE_IN_SESSION,
                             &rig.batch) == REPLICA_RESOLVED);
    resolver->end(rig.machine);
    EXPECT(resolver->original_checksum(bytes_borrow(rig.batch.data, rig.batch.count), &checksum));
    EXPECT(checksum == crc32c(0, command.data.data + KV_BATCH_LIMITS_BYTES,
                              command.data.count - KV_BATCH_LIMITS_BYTES));
    bytes_unref(&command.data);
}

/* Redis compresses the code of a library. This LZF stream has two runs of literals. */
KEYSPACE_SCENARIO(check_compressed_library)
{
    static const char library[] = "\xf5\xc3\x33\x31"
                                  "\x1f#!lua name=l\nredis.register_func"
                                  "\x10tion('f', type)  "
                                  "\x0a\x00";
    struct wire_writer payload = {0};
    wire_put_raw(&payload, library, sizeof library - 1);
    wire_put_u64(&payload, rdb_crc64(0, payload.data, payload.count));
    const struct kv_arg argv[] = {
        RIG_TEXT("FUNCTION"), RIG_TEXT("RESTORE"), {payload.data, payload.count}};
    rig_add(&rig, argv, BASE_COUNT_OF(argv));
    EXPECT(strcmp(rig_apply(&rig), "+OK\r\n") == 0);
    wire_writer_deinit(&payload);
}

/* A large value moves without a copy, and still gets a new version. */
KEYSPACE_SCENARIO(check_renaming)
{
    struct keyspace_entry entry;
    RIG_CALL(&rig, "SET a $[100000]");
    uint64_t touched_bytes = keys->worked_bytes - keys->spared_bytes;
    RIG_CALL(&rig, "RENAME a b");
    EXPECT(keys->worked_bytes - keys->spared_bytes == touched_bytes);
    EXPECT(kv_keyspace_get(keys, RIG_TEXT("b"), &entry) && entry.version == keys->command_count);
    kv_keyspace_entry_deinit(&entry);
}

KEYSPACE_SCENARIO(check_sorted_set)
{
    struct kv_object zset;
    struct tree_cursor cursor;
    struct kv_element element;
    for (uint32_t i = 0; i < ENTRY_COUNT; i++)
        rig_write(&rig, "ZADD z %u m%u", i, i);
    rig_apply(&rig);
    EXPECT(kv_object_open(&zset, keys, RIG_TEXT("z"), KV_ZSET));
    kv_elements_open(&cursor, &zset, 1);
    EXPECT(kv_elements_previous(&cursor, &element) && !kv_elements_previous(&cursor, &element));
    kv_tree_close(&cursor);
    kv_object_close(&zset);
}

static void
count_row(void *count, struct kv_arg name, struct kv_arg value)
{
    ++*(int *)count;
}

KEYSPACE_SCENARIO(check_other_rows)
{
    int count = 0;
    kv_keyspace_meta_put(keys, RIG_TEXT("a"), RIG_TEXT("v"));
    kv_keyspace_meta_put(keys, RIG_TEXT("ab"), RIG_TEXT("v"));
    kv_keyspace_meta_put(keys, RIG_TEXT("b"), RIG_TEXT("v"));
    kv_keyspace_meta_each(keys, RIG_TEXT("a"), count_row, &count);
    EXPECT(count == 2);

    /* The index of fields names a hash that does not exist. */
    RIG_CALL(&rig, "SET other v");
    kv_row_put(keys, keys->scratch, kv_row_fields_key(keys, 1, RIG_TEXT("h")), (struct bytes){0});
    keys->field_expiry_ms = 0;
    kv_fields_expire(keys, 1);
    EXPECT(keys->failure == -SKEIN_ECORRUPT);
    keys->failure = 0;
}

/* What a keyspace remembers of its earlier rows ends when it gets others. */
KEYSPACE_SCENARIO(check_memos)
{
    const struct keyspace_tally tally = {.dbs = {{1, 1, 1}}};
    struct wire_writer saved = {0};
    kv_keyspace_save(keys, &saved);
    struct wire_reader in = wire_reader_of(saved.data, saved.count);
    keys->field_expiry_ms = UINT64_MAX;
    EXPECT(kv_keyspace_restore(keys, &in) && keys->field_expiry_ms == 0);
    wire_writer_deinit(&saved);
    kv_keyspace_put(keys, RIG_TEXT("k"), RIG_TEXT("v"), RIG_TEXT(""), keys->time_ms + 1);
    keys->dbs[0].counted_ms = ++keys->time_ms;
    EXPECT(kv_keyspace_loaded(keys, &tally) == 0 && kv_keyspace_count(keys) == 0);
}

/* WATCH's guard looks into the database of each key, and leaves the selected one as it is. */
KEYSPACE_SCENARIO(check_guard)
{
    struct sim_request call = {0};
    struct kv_exec exec = {.keys = keys, .limits = &rig.limits, .edition = KV_EDITION};
    rig_split("\\x00 \\x03 k $[16]\\x02", &call);
    keys->db = 1;
    kv_exec_run(&exec, kv_data_command_find(call.argv[0]), call.argv, call.argc);
    EXPECT(keys->db == 1);
    sim_request_deinit(&call);
}
