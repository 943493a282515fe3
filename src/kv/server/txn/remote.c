/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/txn/remote.h"

#include <errno.h>

#include "base/mem.h"
#include "kv/machine/page.h"
#include "replica/locks/locks.h"
#include "skein/shard.h"

/* From so many misses on, each brings further pages along, and one more than the miss before. A
 * walk over n pages thus takes about the square root of 2n rounds. */
#define SWEEP_AFTER_MISSES 8u
#define SWEEP_BYTES_MAX ((uint64_t)1 << 20)
#define USES_PER_YIELD 2048u
#define ROW_OVERHEAD_BYTES 96u

static struct kv_remote *
remote_of(struct store_table *table)
{
    return BASE_CONTAINER_OF(table, struct kv_remote, table);
}

void
kv_remote_fail(struct kv_remote *remote, int status)
{
    if (status == 0 || remote->status < 0)
        return;
    remote->status = status;
    kv_row_note(&remote->keys, -SKEIN_ECANCELED);
}

static bool
has(struct store_table *set, const void *key, size_t key_bytes)
{
    struct bytes value = {0};
    bool found = set->ops->get(set, key, key_bytes, &value) == 0;
    bytes_unref(&value);
    return found;
}

static void
add(struct kv_remote *remote, struct store_table *table, const void *key, size_t key_bytes,
    struct bytes value)
{
    kv_remote_fail(remote, table->ops->put(table, key, key_bytes, value));
}

static void
count_bytes(struct kv_remote *remote)
{
    struct store_stats rows, known;
    remote->rows->ops->stats(remote->rows, &rows);
    remote->known->ops->stats(remote->known, &known);
    remote->bytes = rows.data_bytes + known.data_bytes + known.key_count * ROW_OVERHEAD_BYTES;
    kv_remote_fail(remote, remote->bytes > KV_REMOTE_BYTES_MAX ? -EFBIG : 0);
}

/* Stores a fetched row, unless the transaction has already changed it. */
static void
learn(struct kv_remote *remote, const void *key, size_t key_bytes, struct bytes value)
{
    if (has(remote->known, key, key_bytes))
        return;
    add(remote, remote->known, key, key_bytes, (struct bytes){0});
    add(remote, remote->rows, key, key_bytes, value);
}

bool
kv_remote_split(struct bytes row, uint64_t *out_space, struct kv_arg *out_key)
{
    if (row.data[0] != ROW_KEY && row.data[0] != ROW_KEY + 1)
        return false;
    size_t space_bytes = row.data[0] == ROW_KEY ? 0 : ROW_SPACE_BYTES;
    size_t head_bytes = 1 + space_bytes + KEYSPACE_HASH_BYTES;
    *out_space = kv_load_big_endian(row.data + 1, space_bytes);
    *out_key = (struct kv_arg){row.data + head_bytes, row.count - head_bytes};
    return true;
}

static void
reserve_name(struct kv_remote *remote, size_t key_bytes)
{
    if (remote->name_capacity >= KEYSPACE_KEY_HEAD_BYTES_MAX + key_bytes)
        return;
    remote->name_capacity = KEYSPACE_KEY_HEAD_BYTES_MAX + 2 * key_bytes;
    remote->name = mem_realloc(remote->name, remote->name_capacity);
}

size_t
kv_remote_name_key(struct kv_remote *remote, uint64_t space, struct kv_arg key)
{
    reserve_name(remote, key.count);
    size_t at = kv_row_prefix(remote->name, ROW_KEY, space);
    kv_store_big_endian(remote->name + at, kv_keyspace_hash(key), KEYSPACE_HASH_BYTES);
    if (key.count)
        memcpy(remote->name + at + KEYSPACE_HASH_BYTES, key.data, key.count);
    return at + KEYSPACE_HASH_BYTES + key.count;
}

/* ---- keys ---- */

static void
want_key(struct kv_remote *remote, uint64_t space, struct kv_arg key)
{
    struct kv_attempt *attempt = remote->attempt;
    if (space >= KV_DB_COUNT || key.count > KV_KEY_BYTES_MAX)
        return;
    size_t name_bytes = kv_remote_name_key(remote, space, key);
    if (has(remote->known, remote->name, name_bytes))
        return;
    add(remote, remote->known, remote->name, name_bytes, (struct bytes){0});
    struct kv_sub_batch *sub = kv_attempt_sub_of(attempt, key);
    txn_want(sub->txn, txn_key_hash(key.data, key.count), false);
    kv_attempt_add(attempt, &sub->query, (uint8_t)space, KV_INTERNAL_FETCH, KV_FETCH_KEYS, &key, 1);
    kv_attempt_add(attempt, &sub->checks, (uint8_t)space, KV_INTERNAL_FETCH, KV_FETCH_VERSIONS,
                   &key, 1);
    remote->wanted_count++;
}

void
kv_remote_want(struct kv_remote *remote, const struct kv_command *command,
               const struct kv_arg *argv, uint32_t argc)
{
    struct kv_key_range keys = kv_command_keys(command, argv, argc);
    for (uint32_t n = 0, count = command->publishes ? 0 : kv_key_count(keys); n < count; n++)
        want_key(remote, remote->keys.dbs[remote->keys.db].space, argv[kv_key_at(keys, n)]);
}

static uint64_t
add_object(struct kv_remote *remote, const struct kv_remote_object *object)
{
    uint64_t id = ++remote->keys.object_count;
    while (remote->object_count <= id) {
        mem_grow(&remote->objects, &remote->object_capacity, remote->object_count, sizeof(*object));
        remote->objects[remote->object_count++] = (struct kv_remote_object){0};
    }
    remote->objects[id] = *object;
    return id;
}

/* The partition has the key, but by the transaction's time it has expired. A write removes it, so
 * that no later read finds it again, and a read goes back to the partition's time. */
static bool
is_expired_here(struct kv_remote *remote, uint64_t expiry_ms, uint64_t partition_ms)
{
    if (kv_row_is_expired(&remote->keys, expiry_ms) && !remote->attempt->writes)
        remote->keys.time_ms = partition_ms;
    return kv_row_is_expired(&remote->keys, expiry_ms);
}

static void
take_key(struct kv_remote *remote, struct kv_sub_batch *sub, uint8_t space, struct kv_arg key,
         struct wire_reader *in)
{
    struct keyspace_entry entry;
    uint64_t partition_ms = wire_get_u64(in);
    (void)wire_get_u64(in);
    struct bytes row = txn_get_list(in);
    size_t name_bytes = kv_remote_name_key(remote, space, key);
    if (row.count == 0 && !in->failed)
        return;
    if (in->failed || !kv_row_decode(row, &entry) ||
        (entry.type != KV_STRING && !kv_tree_root_ok(&entry))) {
        kv_remote_fail(remote, -SKEIN_EPROTO);
        return;
    }
    if (is_expired_here(remote, entry.expiry_ms, partition_ms)) {
        add(remote, remote->dirty, remote->name, name_bytes, (struct bytes){0});
        for (uint8_t db = 0; db < KV_DB_COUNT; db++)
            if (remote->keys.dbs[db].space == space)
                kv_remote_on_event(remote, 'x', "expired", db, key);
        return;
    }
    struct bytes_buf *buf = bytes_new(row.count);
    struct bytes copy = bytes_of(buf, row.count);
    memcpy(buf->data, row.data, row.count);
    if (kv_tree_id(entry.type, (struct kv_arg){entry.value, entry.value_bytes}))
        kv_tree_set_id(
            buf->data + (entry.value - row.data),
            add_object(remote, &(struct kv_remote_object){sub, bytes_copy(key.data, key.count),
                                                          space, entry.version, .sweep_from = 1}));
    add(remote, remote->rows, remote->name, name_bytes, copy);
    bytes_unref(&copy);
}

/* The earliest time of the partitions of the first round, so that no key expires early. Log time
 * stands still between writes, so a write takes the time that an entry would get. */
static void
take_time(struct kv_remote *remote, struct kv_sub_batch *sub)
{
    struct keyspace *keys = &remote->keys;
    struct kv_sub_batch copy = *sub;
    struct wire_reader in = {0};
    copy.versions = (struct wire_writer){0};
    int rc = kv_attempt_take_fetched(remote->attempt, &copy, &in);
    wire_writer_deinit(&copy.versions);
    if (rc < 0)
        return;
    uint64_t log_ms = wire_get_u64(&in), now_ms = wire_get_u64(&in);
    uint64_t time_ms = remote->attempt->writes ? now_ms : log_ms;
    keys->time_ms = !remote->has_time || time_ms < keys->time_ms ? time_ms : keys->time_ms;
    keys->query_ms = !remote->has_time || now_ms < keys->query_ms ? now_ms : keys->query_ms;
    remote->has_time = true;
}

/* @asked is the query that the sub-batch has answered. */
static void
take_keys(struct kv_remote *remote, struct kv_sub_batch *sub, struct bytes asked)
{
    struct kv_batch_reader reader;
    struct kv_arg *argv = NULL;
    struct wire_reader in = {0};
    size_t capacity = 0;
    uint32_t argc;
    int rc = kv_batch_open(&reader, asked);
    while (rc == 0 && kv_batch_next(&reader, &argv, &capacity, &argc) == 0)
        if ((rc = kv_attempt_take_fetched(remote->attempt, sub, &in)) == 0 && argc > 2)
            take_key(remote, sub, reader.context.db, argv[2], &in);
    kv_remote_fail(remote, rc);
    mem_free(argv);
}

/* The keyspace's scratch buffer is large. Most transactions do not suspend while they need it, so
 * one spare buffer serves them in turn. */
static void
borrow_scratch(struct kv_remote *remote)
{
    struct kv_server_txn *own = &remote->attempt->conn->server->txn;
    remote->keys.scratch = own->scratch ? own->scratch : mem_alloc(STORE_KEY_BYTES_MAX);
    own->scratch = NULL;
}

void
kv_remote_fetch(struct kv_remote *remote)
{
    struct kv_attempt *attempt = remote->attempt;
    bool had_time = remote->has_time;
    if (remote->status < 0 || (had_time && remote->wanted_count == 0))
        return;
    if (remote->wanted_count == 0)
        kv_attempt_add(attempt, &remote->home->query, 0, KV_INTERNAL_FETCH, KV_FETCH_KEYS, NULL, 0);
    remote->wanted_count = 0;
    uint32_t count = attempt->used_count;
    size_t *asked_bytes = mem_alloc(count * sizeof(*asked_bytes));
    for (uint32_t i = 0; i < count; i++)
        asked_bytes[i] = attempt->used[i]->query.count;
    kv_remote_fail(remote, kv_attempt_read(attempt));
    if (!remote->keys.scratch)
        borrow_scratch(remote);
    for (uint32_t i = 0; i < count && !had_time && remote->status == 0; i++)
        if (asked_bytes[i] > 0)
            take_time(remote, attempt->used[i]);
    /* A query's bytes stay until the next is begun. */
    for (uint32_t i = 0; i < count && remote->status == 0; i++)
        if (asked_bytes[i] > 0)
            take_keys(remote, attempt->used[i],
                      bytes_borrow(attempt->used[i]->query.data, asked_bytes[i]));
    mem_free(asked_bytes);
    count_bytes(remote);
}

/* ---- pages and libraries ---- */

/* False if the attempt has failed. */
static bool
ask_one(struct kv_remote *remote, struct kv_sub_batch *sub, uint8_t db, enum kv_fetch_op op,
        const struct kv_arg *argv, uint32_t argc, struct wire_reader *out_rest)
{
    skein_assert(remote->wanted_count == 0 || remote->status < 0);
    if (remote->status < 0)
        return false;
    kv_attempt_add(remote->attempt, &sub->query, db, KV_INTERNAL_FETCH, (uint8_t)op, argv, argc);
    int rc = kv_attempt_read(remote->attempt);
    kv_remote_fail(remote, rc < 0 ? rc : kv_attempt_take_fetched(remote->attempt, sub, out_rest));
    return remote->status == 0;
}

static void
fetch_pages(struct kv_remote *remote, uint64_t id, uint64_t wanted, uint64_t sweep_bytes)
{
    struct kv_remote_object *object = &remote->objects[id];
    uint8_t request[KV_FETCH_REQUEST_BYTES], name[ROW_PAGE_KEY_BYTES];
    const struct kv_arg argv[] = {{object->key.data, object->key.count},
                                  {request, sizeof(request)}};
    struct wire_reader in = {0};
    wire_store(request, object->version, 8);
    wire_store(request + 8, wanted, 8);
    wire_store(request + 16, object->sweep_from == 1 ? 0 : object->sweep_from, 8);
    wire_store(request + 24, sweep_bytes < SWEEP_BYTES_MAX ? sweep_bytes : SWEEP_BYTES_MAX, 8);
    if (!ask_one(remote, object->sub, (uint8_t)object->space, KV_FETCH_PAGES, argv, 2, &in))
        return;
    object->sweep_from = wire_get_u64(&in);
    kv_remote_fail(remote, in.failed ? -SKEIN_EAGAIN : 0);
    while (remote->status == 0 && wire_left(&in) > 0) {
        page_row_key(name, id, wire_get_u64(&in));
        struct bytes page = txn_get_list(&in);
        kv_remote_fail(remote, in.failed ? -SKEIN_EPROTO : 0);
        learn(remote, name, sizeof(name), page);
    }
    count_bytes(remote);
}

static bool
lacks_pages(const struct kv_remote *remote, uint64_t id)
{
    return id < remote->object_count && remote->objects[id].sweep_from && remote->status == 0;
}

void
kv_remote_sweep(struct kv_remote *remote, uint64_t id)
{
    while (lacks_pages(remote, id))
        fetch_pages(remote, id, 0, SWEEP_BYTES_MAX);
}

static void
fetch_page(struct kv_remote *remote, const uint8_t *name)
{
    uint64_t id = kv_load_big_endian(name + 1, ROW_ID_BYTES);
    if (!lacks_pages(remote, id))
        return;
    uint32_t misses = ++remote->objects[id].miss_count;
    fetch_pages(remote, id, kv_load_big_endian(name + 1 + ROW_ID_BYTES, ROW_ID_BYTES),
                misses > SWEEP_AFTER_MISSES
                    ? (uint64_t)(misses - SWEEP_AFTER_MISSES) * TREE_PAGE_BYTES
                    : 0);
}

/* Fetches one row of the function libraries, or all. A change of a library changes the partition
 * version, so a validation without keys covers this read. */
static void
fetch_meta(struct kv_remote *remote, const struct kv_arg *name)
{
    struct kv_sub_batch *home = remote->home;
    struct wire_reader in = {0};
    txn_want(home->txn, KV_LOCK_NO_KEY, false);
    if (home->checks.count == 0)
        kv_attempt_add(remote->attempt, &home->checks, 0, KV_INTERNAL_FETCH, KV_FETCH_VERSIONS,
                       NULL, 0);
    if (remote->has_all_meta || !ask_one(remote, home, 0, KV_FETCH_META, name, name != NULL, &in))
        return;
    remote->has_all_meta = !name;
    while (remote->status == 0 && wire_left(&in) > 0) {
        struct bytes found = txn_get_list(&in), value = txn_get_list(&in);
        kv_remote_fail(remote,
                       in.failed || found.count - 1 >= KV_KEY_BYTES_MAX ? -SKEIN_EPROTO : 0);
        if (remote->status < 0)
            return;
        reserve_name(remote, found.count);
        remote->name[0] = ROW_META;
        memcpy(remote->name + 1, found.data, found.count);
        learn(remote, remote->name, 1 + found.count, value);
    }
}

/* ---- the table ---- */

static bool
is_kept(const void *key)
{
    uint8_t kind = *(const uint8_t *)key;
    return kind == ROW_KEY || kind == ROW_KEY + 1 || kind == ROW_PAGE || kind == ROW_META;
}

/* Commands run in a fiber of the node, and must not hold its heartbeats up. */
static void
use(struct kv_remote *remote)
{
    if (++remote->use_count % USES_PER_YIELD)
        return;
    skein_yield();
    count_bytes(remote);
    kv_remote_fail(remote, skein_cancelled() ? -SKEIN_ECANCELED : 0);
}

static void
fetch(struct kv_remote *remote, const uint8_t *key, size_t key_bytes)
{
    struct kv_arg name;
    uint64_t space;
    use(remote);
    if (has(remote->known, key, key_bytes))
        return;
    if (kv_remote_split(bytes_borrow(key, key_bytes), &space, &name)) {
        want_key(remote, space, name);
        kv_remote_fetch(remote);
    } else if (key[0] == ROW_PAGE) {
        fetch_page(remote, key);
    } else if (key[0] == ROW_META) {
        fetch_meta(remote, &(struct kv_arg){key + 1, key_bytes - 1});
    }
}

static int
remote_get(struct store_table *table, const void *key, size_t key_bytes, struct bytes *out_value)
{
    struct kv_remote *remote = remote_of(table);
    fetch(remote, key, key_bytes);
    return remote->status < 0 ? -SKEIN_ECANCELED
                              : remote->rows->ops->get(remote->rows, key, key_bytes, out_value);
}

static void
note_change(struct kv_remote *remote, const void *key, size_t key_bytes)
{
    use(remote);
    remote->change_count++;
    add(remote, remote->known, key, key_bytes, (struct bytes){0});
    add(remote, remote->dirty, key, key_bytes, (struct bytes){0});
}

static int
remote_put(struct store_table *table, const void *key, size_t key_bytes, struct bytes value)
{
    struct kv_remote *remote = remote_of(table);
    if (!is_kept(key) || remote->status < 0)
        return 0;
    note_change(remote, key, key_bytes);
    add(remote, remote->rows, key, key_bytes, value);
    if (value.count > SWEEP_BYTES_MAX)
        count_bytes(remote);
    return 0;
}

/* A page may be removed without having been read. */
static int
remote_remove(struct store_table *table, const void *key, size_t key_bytes)
{
    struct kv_remote *remote = remote_of(table);
    bool is_meta = *(const uint8_t *)key == ROW_META;
    if (is_meta)
        fetch(remote, key, key_bytes);
    if (!is_kept(key) || remote->status < 0)
        return 0;
    note_change(remote, key, key_bytes);
    int rc = remote->rows->ops->remove(remote->rows, key, key_bytes);
    return rc == -SKEIN_ENOTFOUND && !is_meta ? 0 : rc;
}

static void
remote_stats(struct store_table *table, struct store_stats *out_stats)
{
    remote_of(table)->rows->ops->stats(remote_of(table)->rows, out_stats);
}

/* Commands that walk over keys are executed by the partitions (execute.c). */
static struct store_cursor *
remote_cursor_open(struct store_table *table, struct store_snapshot *snapshot, const void *key,
                   size_t key_bytes)
{
    struct kv_remote *remote = remote_of(table);
    if (key_bytes > 0 && *(const uint8_t *)key == ROW_META)
        fetch_meta(remote, NULL);
    return remote->rows->ops->cursor_open(remote->rows, snapshot, key, key_bytes);
}

static void
remote_close(struct store_table *table)
{
    struct kv_remote *remote = remote_of(table);
    remote->rows->ops->close(remote->rows);
    remote->known->ops->close(remote->known);
    remote->dirty->ops->close(remote->dirty);
}

struct kv_remote *
kv_remote_open(struct kv_attempt *attempt, struct kv_sub_batch *home)
{
    struct kv_remote *remote = mem_zalloc(sizeof(*remote));
    if (store_memtable_open(&remote->rows) < 0 || store_memtable_open(&remote->known) < 0 ||
        store_memtable_open(&remote->dirty) < 0)
        mem_exhausted("no memory for a transaction");
    remote->ops = (struct store_ops){.name = "remote",
                                     .close = remote_close,
                                     .get = remote_get,
                                     .put = remote_put,
                                     .remove = remote_remove,
                                     .stats = remote_stats,
                                     .cursor_open = remote_cursor_open,
                                     .cursor_next = remote->rows->ops->cursor_next,
                                     .cursor_close = remote->rows->ops->cursor_close};
    remote->table.ops = &remote->ops;
    remote->attempt = attempt;
    remote->home = home;
    remote->keys.table = &remote->table;
    kv_row_reset_dbs(&remote->keys);
    remote->keys.extended = true;
    remote->keys.may_yield = true;
    remote->keys.drawn = skein_random();
    remote->keys.object_count = 1; /* so that every write first reads what it replaces */
    remote->keys.listener = (struct keyspace_listener){remote, kv_remote_on_event};
    return remote;
}

void
kv_remote_close(struct kv_remote *remote)
{
    struct kv_server_txn *own = &remote->attempt->conn->server->txn;
    if (!own->scratch) {
        own->scratch = remote->keys.scratch;
        remote->keys.scratch = NULL;
    }
    kv_keyspace_deinit(&remote->keys);
    for (size_t i = 0; i < remote->object_count; i++)
        bytes_unref(&remote->objects[i].key);
    mem_free(remote->objects);
    mem_free(remote->name);
    mem_free(remote);
}
