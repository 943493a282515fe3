/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table on which a coordinator runs commands (kv/server/txn/remote.h). The commands may run
 * several times on what has been fetched:
 *
 *   OPENED --start--> RUNNING --discard--> DISCARDED --rewind--> RUNNING
 *   OPENED or RUNNING --fail--> FAILED
 *
 * Invariants:
 * 1. A row is fetched once in an attempt and then kept unchanged, so all runs see the same rows.
 * 2. A fetched row never replaces one that this run has written or removed.
 * 3. A run that has guessed only collects the names of keys. Nothing that it writes is emitted.
 * 4. Once a run has stopped, its reads fail and its writes are dropped, so its commands end soon.
 *
 * Nothing here changes a partition's keys, so a crash leaves only locks, which recovery releases.
 */
#include "kv/server/txn/remote.h"

#include "base/mem.h"
#include "kv/command/budget.h"
#include "kv/command/room.h"
#include "kv/machine/keyspace/rows.h"
#include "skein/shard.h"

#define USES_PER_YIELD 2048u
#define ROW_OVERHEAD_BYTES 96u
/* A larger value is checked against the limits at once, and not only at the next yield. */
#define LARGE_VALUE_BYTES ((size_t)1 << 20)

/* ---- states and limits ---- */

static void
stop(struct kv_remote *remote, enum kv_remote_state state, int failure)
{
    if (kv_remote_is_stopped(remote))
        return;
    remote->state = state;
    remote->failure = failure;
    kv_row_note(&remote->keys, -SKEIN_ECANCELED); /* invariant 4 */
}

void
kv_remote_fail(struct kv_remote *remote, int rc)
{
    if (rc < 0)
        stop(remote, KV_REMOTE_FAILED, rc);
}

void
kv_remote_discard(struct kv_remote *remote)
{
    skein_assert(remote->state != KV_REMOTE_OPENED);
    stop(remote, KV_REMOTE_DISCARDED, 0);
}

void
kv_remote_limit(struct kv_remote *remote, uint64_t bytes)
{
    const struct kv_server_options *options = &remote->attempt->conn->server->options;
    if (bytes <= KV_ROOM_SMALL_BYTES)
        return;
    uint64_t peak_bytes = 4 * bytes; /* the data is copied into a batch, a request and a message */
    if (bytes > kv_budget_bytes(options->process_bytes_max, KV_BUDGET_TXN))
        kv_remote_fail(remote, KV_TXN_TOO_LARGE);
    else if (kv_room_is_limited(options->room) && peak_bytes > kv_room_own(options->room))
        kv_remote_fail(remote, KV_TXN_NO_ROOM);
}

bool
kv_remote_spend(struct kv_remote *remote, size_t bytes)
{
    kv_remote_fail(remote, kv_attempt_spend(remote->attempt, bytes));
    return !kv_remote_is_stopped(remote);
}

void
kv_remote_limit_rows(struct kv_remote *remote)
{
    struct table_stats rows, known;
    remote->rows->ops->stats(remote->rows, &rows);
    remote->known->ops->stats(remote->known, &known);
    uint64_t row_count = rows.key_count > known.key_count ? rows.key_count : known.key_count;
    kv_remote_limit(remote, rows.data_bytes + known.data_bytes + row_count * ROW_OVERHEAD_BYTES);
}

void
kv_remote_check_work(struct kv_remote *remote)
{
    if (!kv_remote_is_stopped(remote))
        kv_remote_fail(remote, kv_attempt_check_work(remote->attempt, remote->fetched_bytes));
}

/* ---- rows ---- */

void
kv_remote_note(struct kv_remote *remote, struct table *set, struct bytes name)
{
    skein_assert(set == remote->known || set == remote->dirty || set == remote->changed);
    kv_remote_fail(remote, set->ops->put(set, name.data, name.count, (struct bytes){0}));
}

bool
kv_remote_knows(const struct kv_remote *remote, struct bytes name)
{
    struct bytes value = {0};
    int rc = remote->known->ops->get(remote->known, name.data, name.count, &value);
    bytes_unref(&value);
    return rc == 0;
}

void
kv_remote_record_changes(struct kv_remote *remote)
{
    if (table_memtable_open(&remote->changed) < 0)
        mem_exhausted("no memory for a transaction");
}

bool
kv_remote_has_changed(const struct kv_remote *remote, struct bytes name)
{
    struct bytes value = {0};
    int rc = remote->changed->ops->get(remote->changed, name.data, name.count, &value);
    bytes_unref(&value);
    return rc == 0;
}

void
kv_remote_show(struct kv_remote *remote, struct bytes name, struct bytes value)
{
    kv_remote_fail(remote, remote->rows->ops->put(remote->rows, name.data, name.count, value));
}

void
kv_remote_keep(struct kv_remote *remote, struct kv_remote_row row)
{
    mem_grow(&remote->fetched, &remote->fetched_capacity, remote->fetched_count, sizeof(row));
    remote->fetched[remote->fetched_count++] = row;
    remote->fetched_bytes += row.name.count + row.value.count + ROW_OVERHEAD_BYTES;
    kv_remote_limit(remote, remote->fetched_bytes);
}

bool
kv_remote_ask(struct kv_remote *remote, struct kv_sub_batch *sub, uint8_t db, enum kv_fetch_op op,
              const struct kv_arg *argv, uint32_t argc, struct wire_reader *out_rest)
{
    struct kv_attempt *attempt = remote->attempt;
    if (kv_remote_is_stopped(remote))
        return false;
    skein_assert(sub->query.count == 0); /* the next reply must belong to this query */
    kv_attempt_add_fetch(attempt, sub, db, op, argv, argc);
    int rc = kv_attempt_fetch(attempt);
    if (rc == 0)
        rc = kv_attempt_take_fetched(attempt, sub, out_rest);
    kv_remote_fail(remote, rc);
    return rc == 0;
}

/* ---- the table ---- */

static struct kv_remote *
remote_of(struct table *table)
{
    return BASE_CONTAINER_OF(table, struct kv_remote, table);
}

/* Yields from time to time, because commands run in one of the node's fibers and must not delay its
 * heartbeats. */
static void
count_use(struct kv_remote *remote)
{
    if (++remote->use_count % USES_PER_YIELD)
        return;
    skein_yield();
    kv_remote_limit_rows(remote);
    kv_remote_check_work(remote);
    if (skein_cancelled())
        kv_remote_fail(remote, -SKEIN_ECANCELED);
}

/* Whether @name is a page of a collection that this transaction has created. No partition has such
 * pages, and all of them are emitted, so they need not be tracked. That saves two thirds of the
 * lookups for a large result. */
static bool
is_own_page(const struct kv_remote *remote, struct bytes name)
{
    if (name.data[0] != ROW_PAGE)
        return false;
    uint64_t id = kv_load_big_endian(name.data + 1, ROW_ID_BYTES);
    return id >= remote->object_count || !remote->objects[id].sub;
}

static void
fetch_if_unknown(struct kv_remote *remote, struct bytes name)
{
    struct kv_arg key;
    uint64_t space;
    count_use(remote);
    if (is_own_page(remote, name) || kv_remote_knows(remote, name))
        return;
    if (kv_remote_split(name, &space, &key)) {
        kv_remote_want_key(remote, space, key);
        kv_remote_miss(remote);
    } else if (name.data[0] == ROW_PAGE) {
        kv_remote_fetch_page(remote, name);
    } else if (name.data[0] == ROW_META) {
        kv_remote_fetch_meta(remote, &(struct kv_arg){name.data + 1, name.count - 1});
    }
}

/* A client with NOLOOP is not told of a write that has its origin. So in a group, a key gets the
 * running request's origin only if nobody else has changed it since it was last emitted. */
static void
note_dirty_key(struct kv_remote *remote, struct bytes name)
{
    struct table *dirty = remote->dirty;
    uint64_t origin = remote->attempt->request->origin;
    struct bytes earlier = {0};
    uint8_t id[8];
    bool is_own = origin != 0 && kv_attempt_serves_others(remote->attempt);
    if (is_own && dirty->ops->get(dirty, name.data, name.count, &earlier) == 0 &&
        earlier.count != KV_REMOTE_UNCHANGED_BYTES)
        is_own = earlier.count == sizeof(id) && wire_load(earlier.data, sizeof(id)) == origin;
    bytes_unref(&earlier);
    wire_store(id, origin, sizeof(id));
    struct bytes value = is_own ? bytes_borrow(id, sizeof(id)) : (struct bytes){0};
    kv_remote_fail(remote, dirty->ops->put(dirty, name.data, name.count, value));
}

void
kv_remote_note_deletion(struct kv_remote *remote, struct bytes name)
{
    struct table *dirty = remote->dirty;
    struct bytes origin = {0}, unchanged = bytes_borrow("", KV_REMOTE_UNCHANGED_BYTES);
    if (dirty->ops->get(dirty, name.data, name.count, &origin) < 0)
        kv_remote_fail(remote, dirty->ops->put(dirty, name.data, name.count, unchanged));
    bytes_unref(&origin);
}

/* Notes that a row is about to change. Returns false if the change is to be dropped. */
static bool
begin_change(struct kv_remote *remote, struct bytes name)
{
    struct kv_arg key;
    uint64_t space;
    bool is_key = kv_remote_split(name, &space, &key);
    bool is_kept = is_key || name.data[0] == ROW_PAGE || name.data[0] == ROW_META;
    if (!is_kept || kv_remote_is_stopped(remote))
        return false;
    count_use(remote);
    remote->change_count++;
    if (is_own_page(remote, name))
        return true;
    kv_remote_note(remote, remote->known, name); /* invariant 2 */
    if (is_key)
        note_dirty_key(remote, name);
    else
        kv_remote_note(remote, remote->dirty, name);
    if (is_key && remote->changed)
        kv_remote_note(remote, remote->changed, name);
    return true;
}

static int
remote_get(struct table *table, const void *key, size_t key_bytes, struct bytes *out_value)
{
    struct kv_remote *remote = remote_of(table);
    fetch_if_unknown(remote, bytes_borrow(key, key_bytes));
    if (kv_remote_is_stopped(remote))
        return -SKEIN_ECANCELED;
    return remote->rows->ops->get(remote->rows, key, key_bytes, out_value);
}

static int
remote_put(struct table *table, const void *key, size_t key_bytes, struct bytes value)
{
    struct kv_remote *remote = remote_of(table);
    if (!begin_change(remote, bytes_borrow(key, key_bytes)))
        return 0;
    kv_remote_show(remote, bytes_borrow(key, key_bytes), value);
    if (value.count > LARGE_VALUE_BYTES)
        kv_remote_limit_rows(remote);
    return 0;
}

/* Without this operation, each SETBIT or APPEND would copy its whole string. The fetched row stays
 * as it is (invariant 1), because the table copies a value that it shares. */
static int
remote_edit(struct table *table, const void *key, size_t key_bytes, size_t value_bytes,
            uint8_t **out_data)
{
    struct kv_remote *remote = remote_of(table);
    kv_remote_limit(remote, value_bytes);
    if (!begin_change(remote, bytes_borrow(key, key_bytes)))
        return -SKEIN_ECANCELED;
    int rc = remote->rows->ops->edit(remote->rows, key, key_bytes, value_bytes, out_data);
    kv_remote_limit_rows(remote);
    return rc;
}

/* Reports a missing row only for function libraries, because no other caller uses that result.
 * Other rows are not fetched first, and a page may be removed without having been read. */
static int
remote_remove(struct table *table, const void *key, size_t key_bytes)
{
    struct kv_remote *remote = remote_of(table);
    struct bytes name = bytes_borrow(key, key_bytes);
    if (name.data[0] == ROW_META)
        fetch_if_unknown(remote, name);
    if (!begin_change(remote, name))
        return 0;
    int rc = remote->rows->ops->remove(remote->rows, key, key_bytes);
    if (rc == -SKEIN_ENOTFOUND && name.data[0] != ROW_META)
        return 0;
    return rc;
}

static void
remote_stats(struct table *table, struct table_stats *out_stats)
{
    remote_of(table)->rows->ops->stats(remote_of(table)->rows, out_stats);
}

/* A cursor sees only the rows that are here, so function libraries are fetched first. Keys need no
 * such fetch, because the partitions execute the commands that iterate over keys (execute.c). */
static struct table_cursor *
remote_cursor_open(struct table *table, struct table_snapshot *snapshot, const void *key,
                   size_t key_bytes)
{
    struct kv_remote *remote = remote_of(table);
    if (key_bytes > 0 && *(const uint8_t *)key == ROW_META)
        kv_remote_fetch_meta(remote, NULL);
    return remote->rows->ops->cursor_open(remote->rows, snapshot, key, key_bytes);
}

static void
remote_close(struct table *table)
{
    struct kv_remote *remote = remote_of(table);
    remote->rows->ops->close(remote->rows);
    remote->known->ops->close(remote->known);
    remote->dirty->ops->close(remote->dirty);
    if (remote->changed)
        remote->changed->ops->close(remote->changed);
}

struct kv_remote *
kv_remote_open(struct kv_attempt *attempt, struct kv_sub_batch *home)
{
    struct kv_remote *remote = mem_zalloc(sizeof(*remote));
    if (table_memtable_open(&remote->rows) < 0 || table_memtable_open(&remote->known) < 0 ||
        table_memtable_open(&remote->dirty) < 0)
        mem_exhausted("no memory for a transaction");
    remote->ops = (struct table_ops){.name = "remote",
                                     .close = remote_close,
                                     .get = remote_get,
                                     .put = remote_put,
                                     .edit = remote_edit,
                                     .remove = remote_remove,
                                     .stats = remote_stats,
                                     .cursor_open = remote_cursor_open,
                                     .cursor_next = remote->rows->ops->cursor_next,
                                     .cursor_close = remote->rows->ops->cursor_close};
    remote->table.ops = &remote->ops;
    remote->state = KV_REMOTE_OPENED;
    remote->attempt = attempt;
    remote->home = home;
    remote->keys.table = &remote->table;
    kv_row_reset_dbs(&remote->keys);
    remote->keys.may_yield = remote->keys.is_remote = true;
    remote->keys.drawn = remote->seed = skein_random();
    remote->times.next_expiry_ms = UINT64_MAX;
    /* A nonzero count makes every write first read the value that it replaces. */
    remote->keys.object_count = 1;
    remote->keys.listener = (struct keyspace_listener){remote, kv_remote_on_event};
    return remote;
}

void
kv_remote_close(struct kv_remote *remote)
{
    struct kv_server_txn *own = &remote->attempt->conn->server->txn;
    if (!own->scratch) { /* see borrow_scratch */
        own->scratch = remote->keys.scratch;
        remote->keys.scratch = NULL;
    }
    kv_keyspace_deinit(&remote->keys);
    kv_remote_forget_emitted(remote);
    for (size_t i = 0; i < remote->object_count; i++)
        bytes_unref(&remote->objects[i].key);
    for (size_t i = 0; i < remote->fetched_count; i++) {
        bytes_unref(&remote->fetched[i].name);
        bytes_unref(&remote->fetched[i].value);
    }
    for (size_t i = 0; i < remote->wanted_count; i++)
        bytes_unref(&remote->wanted[i].name);
    mem_free(remote->fetched);
    mem_free(remote->wanted);
    mem_free(remote->objects);
    mem_free(remote->name);
    mem_free(remote);
}
