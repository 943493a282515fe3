/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A durable state machine that keeps its rows in SQLite. A transaction is always open, and only
 * `persist` commits it, together with the position. A restart therefore rolls back exactly the
 * commands that the node then applies again from its log.
 *
 * SQLite's calls block the shard, so this suits a database whose commit takes well under an
 * election timeout.
 */
#include "journal.h"

#include <errno.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>

#define COUNT_LINES "SELECT coalesce(max(id), 0) FROM lines"
#define ADD_LINE "INSERT INTO lines (text) VALUES (?)"
#define GET_LINE "SELECT text FROM lines WHERE id = CAST(? AS INTEGER)"

struct journal {
    sqlite3 *db;
    int error; /* SQLite's first */
};

/* Runs one statement with an optional parameter. @out_value, which may be NULL, gets its first
 * value, if there is one. */
static int
run(struct journal *journal, const char *sql, const void *data, size_t count,
    struct skein_bytes *out_value)
{
    sqlite3_stmt *statement = NULL;
    int rc = journal->error ? journal->error
                            : sqlite3_prepare_v2(journal->db, sql, -1, &statement, NULL);
    if (rc == SQLITE_OK && data)
        rc = sqlite3_bind_blob64(statement, 1, data, count, SQLITE_STATIC);
    if (rc == SQLITE_OK)
        rc = sqlite3_step(statement);
    if (rc == SQLITE_ROW && out_value) {
        const void *value = sqlite3_column_blob(statement, 0);
        if (skein_bytes_copy(value, (size_t)sqlite3_column_bytes(statement, 0), out_value) < 0)
            rc = SQLITE_NOMEM;
    }
    sqlite3_finalize(statement);
    if (rc == SQLITE_ROW || rc == SQLITE_DONE)
        return 0;
    journal->error = rc;
    return rc == SQLITE_CORRUPT || rc == SQLITE_NOTADB ? -SKEIN_ECORRUPT : -EIO;
}

static void
journal_close(void *machine)
{
    struct journal *journal = machine;
    sqlite3_close(journal->db); /* which rolls back */
    free(journal);
}

static int
journal_open(void **out_machine, const char *dir, void *config)
{
    static const char *const setup[] = {
        "PRAGMA synchronous = EXTRA", "BEGIN",
        "CREATE TABLE IF NOT EXISTS lines (id INTEGER PRIMARY KEY, text BLOB)",
        "CREATE TABLE IF NOT EXISTS position (id INTEGER PRIMARY KEY, bytes BLOB)"};
    char path[4200];
    struct journal *journal = calloc(1, sizeof *journal);
    if (!journal)
        return -SKEIN_ENOMEM;
    snprintf(path, sizeof path, "%s/journal.db", dir);
    journal->error = sqlite3_open(path, &journal->db);
    int rc = 0;
    for (size_t i = 0; i < sizeof setup / sizeof *setup && rc == 0; i++)
        rc = run(journal, setup[i], NULL, 0, NULL);
    if (rc < 0)
        journal_close(journal);
    else
        *out_machine = journal;
    return rc;
}

static int
journal_persist(void *machine, const void *position, size_t count)
{
    /* After an error, the later statements fail too. */
    run(machine, "REPLACE INTO position VALUES (1, ?)", position, count, NULL);
    run(machine, "COMMIT", NULL, 0, NULL);
    return run(machine, "BEGIN", NULL, 0, NULL);
}

static int
journal_position(void *machine, struct skein_bytes *out_position)
{
    *out_position = (struct skein_bytes){0};
    int rc = run(machine, "SELECT bytes FROM position", NULL, 0, out_position);
    return rc == 0 && out_position->count == 0 ? -SKEIN_ENOTFOUND : rc;
}

static int
journal_failure(void *machine, char out_why[SKEIN_WHY_BYTES_MAX])
{
    const struct journal *journal = machine;
    if (!journal->error)
        return 0;
    snprintf(out_why, SKEIN_WHY_BYTES_MAX, "journal.db: %s", sqlite3_errstr(journal->error));
    return -EIO;
}

static void
journal_query(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    struct skein_bytes value = {0};
    if (command->count > 0)
        run(machine, GET_LINE, command->data, command->count, &value);
    else
        run(machine, COUNT_LINES, NULL, 0, &value);
    skein_reply_put(reply, value.data, value.count);
    skein_bytes_unref(&value);
}

static void
journal_apply(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    if (command->count <= JOURNAL_LINE_BYTES_MAX)
        run(machine, ADD_LINE, command->data, command->count, NULL);
    if (reply)
        journal_query(machine, &(struct skein_command){0}, reply);
}

/* Lines never change, so their number captures the state, and commands need not wait. */
static int
journal_save(void *machine, struct skein_sink *sink)
{
    struct skein_bytes value = {0};
    char number[24] = "";
    int rc = run(machine, COUNT_LINES, NULL, 0, &value);
    if (rc == 0)
        snprintf(number, sizeof number, "%.*s", (int)value.count, (const char *)value.data);
    skein_bytes_unref(&value);
    skein_sink_captured(sink);
    for (long long id = 1, last = strtoll(number, NULL, 10); id <= last && rc == 0; id++) {
        rc = run(machine, GET_LINE, number, (size_t)snprintf(number, sizeof number, "%lld", id),
                 &value);
        const uint8_t length[2] = {(uint8_t)(value.count >> 8), (uint8_t)value.count};
        if (rc == 0 && (rc = skein_sink_put(sink, length, 2)) == 0)
            rc = skein_sink_put(sink, value.data, value.count);
        skein_bytes_unref(&value);
    }
    return rc < 0 ? rc : skein_sink_put(sink, "\xff\xff", 2);
}

static int
journal_load(void *machine, struct skein_source *source)
{
    uint8_t length[2], line[JOURNAL_LINE_BYTES_MAX];
    int rc = run(machine, "DELETE FROM lines", NULL, 0, NULL);
    while (rc == 0 && (rc = skein_source_get(source, length, 2)) == 0) {
        size_t count = (size_t)length[0] << 8 | length[1];
        if (count == 0xffff)
            return 0;
        rc = count > sizeof line ? -SKEIN_ECORRUPT : skein_source_get(source, line, count);
        if (rc == 0)
            rc = run(machine, ADD_LINE, line, count, NULL);
    }
    run(machine, "DELETE FROM lines", NULL, 0, NULL);
    return rc;
}

const struct skein_machine_ops journal_machine = {.name = "journal",
                                                  .apply = journal_apply,
                                                  .query = journal_query,
                                                  .snapshot_save = journal_save,
                                                  .snapshot_load = journal_load,
                                                  .close = journal_close};

const struct skein_machine_extras journal_extras = {.open_durable = journal_open,
                                                    .persist = journal_persist,
                                                    .position = journal_position,
                                                    .failure = journal_failure,
                                                    .replies_on_all_nodes = true};
