/* SPDX-License-Identifier: Apache-2.0 */
/* Opens the LMDB environment, manages its read transactions and grows its map. */
#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/file.h>
#include <unistd.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>

#include "base/mem.h"
#include "base/wire.h"
#include "core/backend.h"
#include "core/io/work.h"
#include "disk/explain.h"
#include "skein/error.h"
#include "skein/file.h"
#include "core/process/limits.h"
#include "skein/shard.h"
#include "table/lmdb/lmdb_int.h"

#define RECORD_VERSION 1u
/* The table's record is written with this version only while the file has a journal. Releases
 * before 0.4.0 would overlook the journal, so this version, which they do not know, makes them
 * refuse the file. */
#define RECORD_VERSION_JOURNAL 2u
#define READERS_MAX 1024u
#define MAP_BYTES_MIN ((uint64_t)16 << 20)
/* The default size of the map. It takes only address space, because no page is touched before it
 * has data. */
#define MAP_BYTES_DEFAULT ((uint64_t)1 << 40)
/* The map starts at least this many times as large as the opened file, if the address space allows,
 * so that the file can grow before the map has to. */
#define MAP_ROOM 4u

/* The number of tables, on all threads, that have taken a share of the address space. */
static atomic_uint share_count;

static const struct bytes record_name = {.data = (const uint8_t *)"T", .count = 1};
static const struct bytes note_name = {.data = (const uint8_t *)"N", .count = 1};

int
lmdb_record_read(MDB_txn *txn, MDB_dbi dbi, struct lmdb_record *out_record)
{
    struct bytes stored;
    *out_record = (struct lmdb_record){.next_space = SPACE_FIRST};
    int rc = lmdb_get(txn, dbi, SPACE_RECORD, record_name, &stored);
    if (rc < 0)
        return rc == -SKEIN_ENOTFOUND ? 0 : rc;
    struct wire_reader in = wire_reader_of(stored.data, stored.count);
    uint32_t version = wire_get_u32(&in);
    struct lmdb_record record = {.root = wire_get_u64(&in),
                                 .loading = wire_get_u64(&in),
                                 .next_space = wire_get_u64(&in),
                                 .key_count = wire_get_u64(&in),
                                 .data_bytes = wire_get_u64(&in)};
    if (version == RECORD_VERSION_JOURNAL)
        record.journal = wire_get_u64(&in);
    else if (version != RECORD_VERSION)
        return -SKEIN_EFORMAT;
    if (!wire_done(&in) || record.next_space < SPACE_FIRST || record.root >= record.next_space ||
        record.loading >= record.next_space || record.journal >= record.next_space)
        return -SKEIN_ECORRUPT;
    *out_record = record;
    return 0;
}

int
lmdb_record_write(MDB_cursor *cursor, const struct lmdb_record *record)
{
    struct wire_writer out = {0};
    struct space_key buffer;
    wire_put_u32(&out, record->journal ? RECORD_VERSION_JOURNAL : RECORD_VERSION);
    wire_put_u64(&out, record->root);
    wire_put_u64(&out, record->loading);
    wire_put_u64(&out, record->next_space);
    wire_put_u64(&out, record->key_count);
    wire_put_u64(&out, record->data_bytes);
    if (record->journal)
        wire_put_u64(&out, record->journal);
    MDB_val at = lmdb_key_of(&buffer, SPACE_RECORD, record_name.data, record_name.count, false);
    int rc = lmdb_entry_write(cursor, at, record_name, bytes_borrow(out.data, out.count));
    wire_writer_deinit(&out);
    return rc;
}

int
lmdb_note_write(MDB_cursor *cursor, struct bytes note)
{
    struct space_key buffer;
    MDB_val at = lmdb_key_of(&buffer, SPACE_RECORD, note_name.data, note_name.count, false);
    return lmdb_entry_write(cursor, at, note_name, note);
}

int
lmdb_note_read(struct lmdb_table *table, struct bytes *out_note)
{
    struct bytes stored;
    int rc = lmdb_get(table->view->txn, table->dbi, SPACE_RECORD, note_name, &stored);
    if (rc < 0)
        return rc;
    struct skein_bytes_buf *copy = bytes_try_new(stored.count);
    if (!copy)
        return -SKEIN_ENOMEM;
    if (stored.count)
        memcpy(copy->data, stored.data, stored.count);
    *out_note = bytes_of(copy, stored.count);
    return 0;
}

/* ---- opening, on a helper thread ---- */

struct opening {
    struct lmdb_table *table;
    struct lmdb_record record;
    const char *what; /* describes the step that failed */
    bool is_foreign;
};

static void
close_env(struct lmdb_table *table)
{
    if (table->simulator)
        table->simulator->ops->file_release(table->simulator, table);
    mdb_env_close(table->env);
    table->env = NULL;
}

void
lmdb_env_close(struct lmdb_table *table)
{
    if (table->replaced_env)
        mdb_env_close(table->replaced_env);
    if (table->env)
        close_env(table);
    if (table->lock_file >= 0)
        close(table->lock_file);
    if (table->has_share)
        atomic_fetch_sub(&share_count, 1);
    table->has_share = false;
}

/* Locks the table's directory. LMDB itself allows several writing processes, but each would
 * overwrite the other's counts and note. */
static int
lock(struct lmdb_table *table)
{
    if (!table->locks || table->simulator)
        return 0;
    table->lock_file = open(table->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (table->lock_file >= 0 && flock(table->lock_file, LOCK_EX | LOCK_NB) == 0)
        return 0;
    return errno == EWOULDBLOCK ? -SKEIN_EBUSY : -errno;
}

static uint64_t
file_bytes(const struct lmdb_table *table)
{
    char path[4200];
    struct stat stat_now;
    int file;
    if (table->env && mdb_env_get_fd(table->env, &file) == 0)
        return fstat(file, &stat_now) == 0 ? (uint64_t)stat_now.st_size : 0;
    if (table->simulator)
        return 0;
    snprintf(path, sizeof(path), "%.4000s/data.mdb", table->dir);
    return stat(path, &stat_now) == 0 ? (uint64_t)stat_now.st_size : 0;
}

static int
open_env(struct lmdb_table *table, uint64_t map_bytes)
{
    int rc = mdb_env_create(&table->env);
    if (rc)
        return rc;
    rc = mdb_env_set_mapsize(table->env, map_bytes);
    if (rc == 0)
        rc = mdb_env_set_maxreaders(table->env, READERS_MAX);
    unsigned flags = table->read_only ? MDB_RDONLY | MDB_NOLOCK : MDB_NORDAHEAD;
    if (rc == 0 && table->simulator)
        rc = lmdb_open_simulated(table, MDB_NOTLS | flags);
    else if (rc == 0)
        rc = mdb_env_open(table->env, table->dir, MDB_NOTLS | flags, 0600);
    if (rc != 0)
        close_env(table);
    return rc;
}

/* Returns this table's share of the address space, as the size of its map. The map starts large,
 * because it cannot grow while a snapshot is held. The number of tables is not known in advance, so
 * each table gets less than the table before. The first gets a quarter of the address space, and
 * 4,000 tables still fit. */
static uint64_t
take_share(struct lmdb_table *table)
{
    static _Atomic uint64_t space_bytes;
    if (space_bytes == 0)
        space_bytes = limits_address_space("");
    table->has_share = true;
    uint64_t bytes = space_bytes / (4 + 12 * (uint64_t)atomic_fetch_add(&share_count, 1));
    bytes -= bytes % MAP_BYTES_MIN;
    if (bytes < MAP_BYTES_MIN)
        return MAP_BYTES_MIN;
    return bytes < MAP_BYTES_DEFAULT ? bytes : MAP_BYTES_DEFAULT;
}

/* Opens the environment, and halves the size of its map until the address space has room for it. */
static int
map(struct lmdb_table *table)
{
    uint64_t least = file_bytes(table);
    if (table->map_bytes == 0)
        table->map_bytes = table->simulator ? MAP_BYTES_DEFAULT : take_share(table);
    if (table->map_bytes < least * MAP_ROOM)
        table->map_bytes = least * MAP_ROOM;
    for (;;) {
        int rc = open_env(table, table->map_bytes);
        if (rc != ENOMEM || table->map_bytes / 2 < MAP_BYTES_MIN || table->map_bytes / 2 < least)
            return lmdb_code(rc);
        table->map_bytes /= 2;
    }
}

static int
read_record(struct opening *opening)
{
    struct lmdb_table *table = opening->table;
    MDB_txn *txn;
    int rc = mdb_txn_begin(table->env, NULL, table->read_only ? MDB_RDONLY : 0, &txn);
    if (rc)
        return lmdb_code(rc);
    rc = lmdb_code(mdb_dbi_open(txn, NULL, 0, &table->dbi));
    if (rc == 0)
        rc = lmdb_record_read(txn, table->dbi, &opening->record);
    if (rc < 0) {
        mdb_txn_abort(txn);
        return rc;
    }
    return lmdb_code(mdb_txn_commit(txn));
}

static int64_t
open_work(void *arg)
{
    struct opening *opening = arg;
    int dead;
    opening->what = "cannot lock the table, which may be open elsewhere";
    int rc = lock(opening->table);
    if (rc < 0)
        return rc;
    opening->is_foreign = !opening->table->simulator && lmdb_format_is_foreign(opening->table->dir);
    if (opening->is_foreign)
        return -SKEIN_EFORMAT;
    opening->what = "cannot open the table";
    rc = map(opening->table);
    if (rc < 0)
        return rc;
    opening->what = "the file is shorter than its header says";
    rc = lmdb_length_check(opening->table->env, file_bytes(opening->table));
    if (rc < 0)
        return rc;
    opening->what = "cannot read the table's record";
    rc = lmdb_code(mdb_reader_check(opening->table->env, &dead));
    return rc < 0 ? rc : read_record(opening);
}

static int
make_dir(const char *dir, char out_why[512])
{
    char parent[4200];
    int rc = skein_file_mkdir(dir, 0700);
    if (rc == -EEXIST)
        return 0;
    snprintf(parent, sizeof(parent), "%.4000s/..", dir);
    if (rc == 0)
        rc = skein_file_sync_directory(parent);
    return rc < 0 ? disk_explain(rc, "cannot create the table's directory", dir, out_why) : 0;
}

int
lmdb_env_open(struct lmdb_table *table, char out_why[512])
{
    if (skein_shard_backend()->ops->file_acquire)
        table->simulator = skein_shard_backend();
    int rc = table->read_only ? 0 : make_dir(table->dir, out_why);
    if (rc < 0)
        return rc;
    struct opening *opening = mem_zalloc(sizeof(*opening));
    opening->table = table;
    rc = (int)work_own(open_work, opening);
    if (opening->is_foreign) {
        lmdb_format_explain(table->dir, out_why);
    } else if (rc < 0) {
        disk_explain(rc, opening->what, table->dir, out_why);
    } else if (!table->read_only) {
        rc = skein_file_sync_directory(table->dir);
        if (rc < 0)
            disk_explain(rc, "cannot sync the table's directory", table->dir, out_why);
    }
    if (rc == 0) {
        const struct lmdb_record *record = &opening->record;
        table->persisted_root = record->root;
        rc = lmdb_view_renew(table, record->root);
        if (rc == 0 && record->journal)
            rc = lmdb_journal_replay(table, record->journal);
        /* The record's counts already include the journal's changes. */
        table->key_count = record->key_count;
        table->data_bytes = record->data_bytes;
        if (rc < 0)
            disk_explain(rc, "cannot read from", table->dir, out_why);
    }
    mem_free(opening);
    return rc;
}

/* ---- reopening, for a table that saves memory ---- */

/* Reopens the environment to switch between read-only and writable. After a failure the table is
 * unchanged. */
static int
reopen(struct lmdb_table *table)
{
    MDB_env *former = table->env;
    struct lmdb_view *view = table->view;
    skein_assert(table->warming_count == 0 && !view->pin);
    table->read_only = !table->read_only;
    table->env = NULL;
    /* A read-only map can be requested small, because LMDB enlarges it to the file's size. */
    int rc = lmdb_code(open_env(table, table->read_only ? MAP_BYTES_MIN : table->map_bytes));
    if (rc == 0)
        rc = read_record(&(struct opening){table}); /* this also opens the tree */
    if (rc == 0 && !table->read_only)
        rc = lmdb_code(mdb_txn_begin(table->env, NULL, MDB_RDONLY, &view->pin));
    if (rc == 0)
        rc = lmdb_view_renew(table, view->root);
    if (rc == 0)
        return 0;
    if (view->pin)
        mdb_txn_abort(view->pin);
    view->pin = NULL;
    if (table->env)
        close_env(table);
    table->env = former;
    table->read_only = !table->read_only;
    return rc;
}

int
lmdb_env_begin_writing(struct lmdb_table *table)
{
    return table->saves_memory && table->read_only ? reopen(table) : 0;
}

/* Reopens a table that saves memory as read-only. If the table has readers or reopening fails, it
 * stays writable, and so keeps LMDB's write buffers until the next flush. */
void
lmdb_env_end_writing(struct lmdb_table *table)
{
    MDB_env *writable = table->env;
    if (table->saves_memory && !table->read_only && !lmdb_has_readers(table) && reopen(table) == 0)
        mdb_env_close(writable);
}

void
table_lmdb_save_memory(struct table *base)
{
    struct lmdb_table *table = lmdb_table_of(base);
    skein_assert(!table->writing);
    /* A simulated table cannot reopen its file, because the simulator lends the file to only one
     * environment. */
    table->saves_memory = !table->simulator;
    lmdb_env_end_writing(table);
}

/* ---- views ---- */

int
lmdb_view_renew(struct lmdb_table *table, uint64_t root)
{
    MDB_txn *txn;
    int rc = mdb_txn_begin(table->env, NULL, MDB_RDONLY, &txn);
    if (rc)
        return lmdb_code(rc);
    struct lmdb_view *view = mem_alloc(sizeof(*view));
    *view = (struct lmdb_view){
        .refs = 1, .txn = txn, .root = root, .pages = lmdb_pages_of(txn, table->dbi)};
    list_push_back(&table->views, &view->link);
    table->view_count++;
    if (table->view)
        lmdb_view_unref(table, table->view);
    table->view = view;
    /* The pages that a flush has written are in the page cache. The simulated page cache cannot
     * tell which pages those are, so make it treat all pages as present. */
    lmdb_model_forget(table);
    return 0;
}

struct lmdb_view *
lmdb_view_ref(struct lmdb_view *view)
{
    view->refs++;
    return view;
}

void
lmdb_view_unref(struct lmdb_table *table, struct lmdb_view *view)
{
    skein_assert(view->refs > 0);
    if (--view->refs > 0)
        return;
    MDB_env *own = view->pin ? mdb_txn_env(view->txn) : NULL;
    mdb_txn_abort(view->txn);
    if (own) {
        mdb_txn_abort(view->pin);
        mdb_env_close(own);
    }
    list_remove(&view->link);
    table->view_count--;
    mem_free(view->checked);
    lmdb_forget_found(view);
    mem_free(view);
}

/* Returns whether @bytes more could be mapped. This is checked before the map grows, because LMDB
 * unmaps the old map first, and cannot continue if the new map then fails. */
static bool
has_address_space(uint64_t bytes)
{
    void *at = mmap(NULL, bytes, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (at == MAP_FAILED)
        return false;
    munmap(at, bytes);
    return true;
}

int
lmdb_map_grow(struct lmdb_table *table)
{
    table->growing = true;
    while (table->warming_count > 0)
        (void)!skein_wait(&table->warmed, SKEIN_NEVER);
    table->growing = false;
    struct lmdb_view *view = table->view;
    if (table->view_count > 1 || view->refs > 1 || table->map_bytes > UINT64_MAX / 2 ||
        !has_address_space(table->map_bytes))
        return -ENOSPC;
    /* End the read transaction, because none may be open while the map moves. */
    mdb_txn_abort(view->txn);
    view->txn = NULL;
    mem_free(view->checked);
    view->checked = NULL;
    lmdb_forget_found(view);
    int rc = mdb_env_set_mapsize(table->env, table->map_bytes * 2);
    if (rc == 0)
        table->map_bytes *= 2;
    int again = mdb_txn_begin(table->env, NULL, MDB_RDONLY, &view->txn);
    /* This cannot fail, because the new transaction reuses the reader slot and the memory that were
     * just freed. */
    skein_assert(again == 0);
    view->pages = lmdb_pages_of(view->txn, table->dbi);
    return rc ? -ENOSPC : 0;
}
