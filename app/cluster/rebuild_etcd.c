/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The rule of rebuild_access.c for the users and roles of skein-etcd, which are rows of its table
 * (etcd/state/store.h). The present rows come from a backup of the running cluster, or from the
 * bucket's newest state, and the founder gets a copy of the backup in which they are replaced:
 *
 *   a user of the backup    is as in the present, which may mean deleted
 *   a later user            is dropped, because an intruder may have made it; root stays
 *   the roles               are the present ones, because a role gives nothing without a user
 *   logins                  are required if either state requires them
 *
 * The folder keeps the present rows, as a small backup, until the restore has ended. So a repeated
 * run finds them although the old cluster is gone.
 */
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "app/backup/snapshot/pipe.h"
#include "app/backup/snapshot/snapshot.h"
#include "app/cluster/rebuild.h"
#include "node/machine.h"
#include "replica/edition.h"
#include "replica/snapshot/backup.h"
#include "skein/file.h"
#include "table/table_stream.h"

#define PRESENT_FILE "etcd-users.snap"
#define SERVICE "etcd"
#define ROOT_KEY "uroot"
enum { ROW_META = 'm', ROW_ROLE = 'r', ROW_SECRET = 's', ROW_USER = 'u' };
/* The row of counters is a list of varints, in which auth_enabled and auth_revision follow these.
 */
#define COUNTERS_BEFORE_AUTH 19

static const struct table_stream_limits limits = {TABLE_KEY_BYTES_MAX, TABLE_VALUE_BYTES_MAX};

/* No other row sorts after the counters. */
static bool
is_access_row(struct bytes key)
{
    return key.count > 0 && key.data[0] >= ROW_META;
}

/* ---- reading and writing a backup's rows ---- */

struct pass {
    struct replica_source source;
    struct checkpoint_reader *reader;
    struct rebuild_records *rows;
    /* The rest is for a pass that writes a backup. */
    const char *path; /* supplies the other rows; NULL if there are none */
    struct replica_sink *sink;
    struct backup_sink *output;
    struct wire_writer chunk;
    uint64_t row_count;
    int rc;
};

static int
read_bytes(void *arg, void *data, size_t count)
{
    return checkpoint_read(((struct pass *)arg)->reader, data, count);
}

static int
read_source(struct replica_source *source, void *data, size_t count)
{
    return read_bytes(BASE_CONTAINER_OF(source, struct pass, source), data, count);
}

static int
flush(struct pass *pass)
{
    uint8_t length[4];
    if (pass->chunk.count == 0)
        return 0;
    wire_store(length, pass->chunk.count, sizeof length);
    int rc = pass->sink->write(pass->sink, length, sizeof length);
    if (rc == 0)
        rc = pass->sink->write(pass->sink, pass->chunk.data, pass->chunk.count);
    pass->chunk.count = 0;
    return rc;
}

static int
write_row(struct pass *pass, struct bytes key, struct bytes value)
{
    wire_put_u32(&pass->chunk, (uint32_t)key.count);
    wire_put_u32(&pass->chunk, (uint32_t)value.count);
    wire_put_raw(&pass->chunk, key.data, key.count);
    wire_put_raw(&pass->chunk, value.data, value.count);
    pass->row_count++;
    return pass->chunk.count >= TABLE_STREAM_CHUNK_BYTES ? flush(pass) : 0;
}

static void
put_row(struct table *table, struct bytes key, struct bytes value)
{
    struct bytes copy = bytes_copy(value.data, value.count);
    int rc = table->ops->put(table, key.data, key.count, copy);
    skein_assert(rc == 0);
    bytes_unref(&copy);
}

static int
take_row(void *arg, struct bytes key, struct bytes value)
{
    struct pass *pass = arg;
    if (pass->sink)
        return is_access_row(key) ? 0 : write_row(pass, key, value);
    if (is_access_row(key))
        put_row(pass->rows->table, key, value);
    return 0;
}

static int
read_table(void *arg, const struct checkpoint_info *info, struct checkpoint_reader *reader)
{
    struct pass *pass = arg;
    char name[NODE_NAME_BYTES_MAX + 1];
    uint32_t part_count;
    pass->source.read = read_source;
    pass->reader = reader;
    if (!pass->sink) {
        cluster_id_of_backup(pass->rows->cluster, info->cluster);
        pass->rows->time_ms = info->time_ms;
    }
    int rc = node_snapshot_get_head(&pass->source, name, &part_count, NULL, NULL);
    if (rc == 0 && (part_count > 0 || strcmp(name, SERVICE) != 0))
        return -SKEIN_EFORMAT;
    if (rc == 0)
        rc = table_stream_load(NULL, &limits, read_bytes, take_row, pass);
    return rc < 0 ? rc : checkpoint_finish(reader);
}

/* The result has no table if the file cannot be read. */
static struct rebuild_records
read_rows(const char *path)
{
    struct rebuild_records rows = {0};
    char why[512];
    if (table_memtable_open(&rows.table) == 0 &&
        backup_read_state(path, read_table, &(struct pass){.rows = &rows}, why) < 0)
        rebuild_records_deinit(&rows);
    return rows;
}

static int
write_table(void *arg, struct replica_sink *sink)
{
    struct pass *pass = arg;
    struct table *table = pass->rows->table;
    struct bytes key, value;
    uint8_t end[12] = {0};
    char why[512];
    pass->sink = sink;
    int rc = node_snapshot_put_head(sink, SERVICE, 0, 0);
    if (rc == 0 && pass->path)
        rc = backup_read_state(pass->path, read_table, pass, why);
    struct table_cursor *cursor = table->ops->cursor_open(table, NULL, "", 0);
    while (rc == 0 && table->ops->cursor_next(cursor, &key, &value) == 0)
        rc = write_row(pass, key, value);
    table->ops->cursor_close(cursor);
    if (rc == 0)
        rc = flush(pass);
    wire_writer_deinit(&pass->chunk);
    wire_store(end + 4, pass->row_count, 8);
    return rc < 0 ? rc : sink->write(sink, end, sizeof end);
}

static const struct replica_machine_ops writer_ops = {.snapshot_save = write_table};

static void
send_copy(void *arg, const struct checkpoint_info *info, struct table *registry)
{
    struct pass *pass = arg;
    const struct backup_state state = {.ops = &writer_ops,
                                       .machines = (void *[]){pass},
                                       .group_count = 1,
                                       .edition = edition_unpack(info->edition).machine,
                                       .time_ms = info->time_ms,
                                       .registry = registry,
                                       .log_edition = edition_unpack(info->edition).log};
    pass->rc = backup_send(pass->output, &state, pass->rows->cluster);
}

static int
make_copy(void *arg, struct backup_sink *sink, char out_why[512])
{
    struct pass *pass = arg;
    pass->output = sink;
    int rc = backup_read_registry(pass->path, send_copy, pass, out_why);
    return rc < 0 ? rc : pass->rc;
}

/* **Returns** a path for a new file without a name, or "". Close @out_file to delete it. */
static struct folder_text
open_temporary(const struct rebuild *rebuild, int *out_file)
{
    struct folder_text path = folder_format("%s/skein-XXXXXX", snapshot_pipe_dir());
    *out_file = mkostemp(path.text, O_CLOEXEC);
    if (*out_file < 0) {
        folder_say(&rebuild->folder, "cannot make a temporary file in %s: %s", snapshot_pipe_dir(),
                   strerror(errno));
        return (struct folder_text){""};
    }
    unlink(path.text);
    return folder_format("/proc/self/fd/%d", *out_file);
}

/* ---- finding the present ---- */

static bool
is_outdated_by(const struct rebuild_records *rows, const struct rebuild_records *other)
{
    if (memcmp(rows->cluster, other->cluster, CLUSTER_ID_BYTES) != 0)
        return cluster_id_replaces(other->cluster, rows->cluster);
    return other->time_ms > rows->time_ms;
}

bool
rebuild_etcd_learn(struct rebuild *rebuild, const char *path)
{
    struct rebuild_records rows = read_rows(path), *present = &rebuild->etcd_present;
    bool is_read = rows.table != NULL;
    if (is_read && (!present->table || is_outdated_by(present, &rows))) {
        rebuild_records_deinit(present);
        *present = rows;
    } else {
        rebuild_records_deinit(&rows);
    }
    return is_read;
}

static bool
ask_cluster(struct rebuild *rebuild)
{
    bool answers = false;
    int file;
    rebuild_for_each (site, rebuild)
        answers |= site->answers && admin_is_true(site->facts, "admitted");
    if (!answers)
        return true;
    const struct folder_text path = open_temporary(rebuild, &file);
    if (file < 0)
        return false;
    struct snapshot_options options = snapshot_defaults(path.text);
    options.is_temporary = options.is_quiet = true;
    options.stale = !rebuild->has_majority;
    printf("reading the present users and roles\n");
    bool ok = snapshot_save(&options) == 0 && rebuild_etcd_learn(rebuild, path.text);
    close(file);
    return ok || folder_say(&rebuild->folder,
                            "cannot read the cluster's users and roles; try again, or give "
                            "--revert-access to take those of the backup");
}

static bool
store_present(struct rebuild *rebuild)
{
    struct pass pass = {.rows = &rebuild->etcd_present};
    const struct backup_state state = {.ops = &writer_ops,
                                       .machines = (void *[]){&pass},
                                       .group_count = 1,
                                       .time_ms = pass.rows->time_ms};
    char why[512] = "";
    return backup_write(folder_path(&rebuild->folder, PRESENT_FILE).text, &state,
                        pass.rows->cluster, why) == 0 ||
           folder_say(&rebuild->folder, "%s", why);
}

/* ---- deciding ---- */

static uint64_t
take_varint(struct wire_reader *in)
{
    uint64_t number = 0;
    uint8_t byte = 0x80;
    for (unsigned shift = 0; shift < 64 && byte & 0x80; shift += 7) {
        byte = wire_left(in) ? wire_get_u8(in) : 0;
        number |= (uint64_t)(byte & 0x7f) << shift;
    }
    return number;
}

static void
put_varint(struct wire_writer *out, uint64_t number)
{
    for (; number >= 0x80; number >>= 7)
        wire_put_u8(out, (uint8_t)(number | 0x80));
    wire_put_u8(out, (uint8_t)number);
}

struct counters {
    uint64_t before[COUNTERS_BEFORE_AUTH], auth_enabled, auth_revision;
    struct bytes row; /* release it with bytes_unref */
    struct wire_reader rest;
};

static struct counters
read_counters(struct table *table)
{
    struct counters counters = {0};
    if (table->ops->get(table, &(char){ROW_META}, 1, &counters.row) < 0)
        return counters;
    counters.rest = wire_reader_of(counters.row.data, counters.row.count);
    for (size_t i = 0; i < COUNTERS_BEFORE_AUTH; i++)
        counters.before[i] = take_varint(&counters.rest);
    counters.auth_enabled = take_varint(&counters.rest);
    counters.auth_revision = take_varint(&counters.rest);
    return counters;
}

/* A token names its password by the auth revision, so that counter must not go back. */
static void
merge_counters(struct table *merged, const struct counters *old, const struct counters *now)
{
    struct wire_writer row = {0};
    for (size_t i = 0; i < COUNTERS_BEFORE_AUTH; i++)
        put_varint(&row, old->row.count ? old->before[i] : i == 0 ? now->before[0] : 0);
    put_varint(&row, old->auth_enabled || now->auth_enabled);
    put_varint(&row,
               old->auth_revision > now->auth_revision ? old->auth_revision : now->auth_revision);
    if (old->row.count)
        wire_put_raw(&row, old->rest.at, wire_left(&old->rest));
    put_row(merged, bytes_borrow(&(char){ROW_META}, 1), bytes_borrow(row.data, row.count));
    wire_writer_deinit(&row);
}

static bool
has_row(struct table *table, struct bytes key)
{
    struct bytes value = {0};
    bool has = table->ops->get(table, key.data, key.count, &value) == 0;
    bytes_unref(&value);
    return has;
}

static bool
is_root(struct bytes key)
{
    return key.count == strlen(ROOT_KEY) && memcmp(key.data, ROOT_KEY, key.count) == 0;
}

static void
report_user(struct bytes key, const char *fate)
{
    printf("  - ");
    manage_print_text(folder_format("the user %.*s %s",
                                    (int)(key.count > 200 ? 200 : key.count - 1),
                                    (const char *)key.data + 1, fate)
                          .text,
                      0);
    putchar('\n');
}

static void
merge(struct table *merged, struct table *backup, struct table *present)
{
    struct counters old = read_counters(backup), now = read_counters(present);
    /* Logins stay required although the present has turned them off. That needs the backup's
     * secret, and a user root who has the role root, which only the backup is sure to have. */
    bool keeps_login = old.auth_enabled && !now.auth_enabled;
    struct bytes key, value;
    struct table_cursor *cursor = present->ops->cursor_open(present, NULL, &(char){ROW_ROLE}, 1);
    while (present->ops->cursor_next(cursor, &key, &value) == 0) {
        if (key.data[0] != ROW_USER || is_root(key) || has_row(backup, key))
            put_row(merged, key, value);
        else
            report_user(key, "is not in the backup, and is lost");
    }
    present->ops->cursor_close(cursor);
    cursor = backup->ops->cursor_open(backup, NULL, &(char){ROW_ROLE}, 1);
    while (backup->ops->cursor_next(cursor, &key, &value) == 0) {
        if (keeps_login && (key.data[0] == ROW_SECRET || is_root(key)))
            put_row(merged, key, value);
        else if (key.data[0] == ROW_USER && !has_row(present, key))
            report_user(key, "stays deleted");
    }
    backup->ops->cursor_close(cursor);
    if (now.row.count)
        merge_counters(merged, &old, &now);
    bytes_unref(&old.row);
    bytes_unref(&now.row);
}

/* Whether the present has had the backup's users, and is not the older of the two. */
static bool
continues(const struct rebuild *rebuild, const struct rebuild_records *backup)
{
    const struct rebuild_records *present = &rebuild->etcd_present;
    bool is_same = memcmp(backup->cluster, present->cluster, CLUSTER_ID_BYTES) == 0;
    if (!has_row(present->table, bytes_borrow(&(char){ROW_META}, 1)) ||
        (!rebuild->has_majority && is_outdated_by(present, backup)))
        return false;
    return is_same || cluster_id_shares_line(backup->cluster, present->cluster) ||
           (rebuild_knows_origin(rebuild) &&
            cluster_id_shares_line(present->cluster, rebuild->record.cluster));
}

static bool
write_amended(struct rebuild *rebuild, const struct rebuild_records *backup)
{
    struct rebuild_records merged = *backup;
    char why[512] = "";
    if (table_memtable_open(&merged.table) < 0)
        return folder_say(&rebuild->folder, "out of memory");
    printf("The users of etcd's API keep their present passwords and rights.\n");
    merge(merged.table, backup->table, rebuild->etcd_present.table);
    rebuild->amended = open_temporary(rebuild, &rebuild->amended_file);
    int rc =
        rebuild->amended_file < 0
            ? -SKEIN_EREFUSED
            : backup_fill_file(rebuild->amended.text, "to a temporary file in TMPDIR", make_copy,
                               &(struct pass){.rows = &merged, .path = rebuild->backup}, why);
    rebuild_records_deinit(&merged);
    return rc == 0 || folder_say(&rebuild->folder, "cannot amend the backup's users: %s",
                                 why[0] ? why : skein_error_text(rc));
}

bool
rebuild_etcd_amend(struct rebuild *rebuild)
{
    const struct folder *folder = &rebuild->folder;
    if (folder->kind != FOLDER_ETCD || !rebuild->backup || rebuild->is_founded ||
        rebuild->cluster->options.reverts_access)
        return true;
    /* A cluster with a majority knows better than a file, which an abandoned run may have left. */
    if (!rebuild->has_majority && folder_has(folder, PRESENT_FILE))
        (void)rebuild_etcd_learn(rebuild, folder_path(folder, PRESENT_FILE).text);
    if (!ask_cluster(rebuild))
        return false;
    if (!rebuild->etcd_present.table)
        return true;
    struct rebuild_records backup = read_rows(rebuild->backup);
    bool ok = backup.table ? !continues(rebuild, &backup) ||
                                 (write_amended(rebuild, &backup) && store_present(rebuild))
                           : folder_say(folder, "cannot read the users in %s", rebuild->backup);
    rebuild_records_deinit(&backup);
    return ok;
}

bool
rebuild_etcd_forget(const struct rebuild *rebuild)
{
    return !folder_has(&rebuild->folder, PRESENT_FILE) ||
           folder_delete(&rebuild->folder, PRESENT_FILE);
}
