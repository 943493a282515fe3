/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sends a batch's run of one plain INSERT as a statement with many rows. The server stops at the
 * first row that fails, so nothing runs after a failed step, as it would in a pipeline. Each row of
 * such a statement counts 1.
 */
#include "base/surplus.h"
#include "db/mysql/internal.h"

/* A shorter run does not repay the questions about its table, and preparing the statement. */
#define ROW_COUNT_MIN 8
#define ROW_COUNT_MAX 1024
#define PARAM_COUNT_MAX 8192
#define PACKET_BYTES_MAX ((size_t)1 << 20)

/* The parts of INSERT INTO table (columns) VALUES (row). */
struct insert {
    struct mariadb_statement *statement;
    const char *table, *table_end, *row, *row_end;
};

static struct mariadb_statement *
statement_of(struct db_statement *statement)
{
    return BASE_CONTAINER_OF(statement, struct mariadb_statement, base);
}

/* **Returns** the end of the list that begins at the parenthesis @at; NULL if the list may have a
 * call, a query or a variable, whose value could depend on the rows before it. */
static const char *
skip_list(struct skein_db *db, const char *at)
{
    for (at = db_text_next(db, at); *at != ')'; at = db_text_next(db, at))
        if (!*at || strchr("(@/", *at) || db_text_is_among(at, "SELECT FOR"))
            return NULL;
    return at + 1;
}

static bool
parse_insert(struct skein_db *db, const char *sql, struct insert *insert)
{
    const char *at = db_text_skip(db, sql);
    if (!db_text_is_among(at, "INSERT") || !db_text_is_among(at = db_text_next(db, at), "INTO"))
        return false;
    insert->table = at = db_text_next(db, at);
    if (*db_text_next(db, at) == '.')
        at = db_text_next(db, db_text_next(db, at));
    insert->table_end = at + db_text_token(db, at);
    at = db_text_next(db, at);
    if (*at == '(' && !(at = skip_list(db, at)))
        return false;
    if (!db_text_is_among(db_text_skip(db, at), "VALUES VALUE"))
        return false;
    insert->row = db_text_next(db, at);
    if (*insert->row != '(' || !(insert->row_end = skip_list(db, insert->row)))
        return false;
    at = db_text_skip(db, insert->row_end);
    return !*at || (*at == ';' && !*db_text_next(db, at));
}

struct findings {
    struct mariadb_mode *mode;
    bool is_innodb, counts_ids;
};

static void
take_finding(void *arg, MYSQL_ROW row, unsigned count)
{
    struct findings *findings = arg;
    if (count == 2 && row[1]) {
        findings->is_innodb = strstr(row[1], "\n) ENGINE=InnoDB") != NULL;
        findings->counts_ids = strstr(row[1], "AUTO_INCREMENT") != NULL;
    } else if (count == 1 && row[0]) {
        findings->mode->is_known = true;
        findings->mode->is_strict = strstr(row[0], "STRICT_") != NULL;
        /* This mode hides AUTO_INCREMENT, but not the engine. */
        findings->mode->hides_ids = strstr(row[0], "NO_FIELD_OPTIONS") != NULL;
    }
}

/* Sets `may_merge` and `counts_ids`, after the statements of @lead. Without a strict mode and a
 * table with transactions, the server would adjust a bad value in a statement with several rows,
 * where it refuses a single row. */
static int
check_table(struct mariadb *my, const char *lead, const struct insert *insert,
            struct db_batch *batch)
{
    const char *questions =
        my->mode.is_known ? "SHOW CREATE TABLE " : "SELECT @@sql_mode; SHOW CREATE TABLE ";
    struct findings findings = {&my->mode};
    struct wire_writer sql = {0};
    wire_put_raw(&sql, lead, strlen(lead));
    wire_put_raw(&sql, questions, strlen(questions));
    wire_put_raw(&sql, insert->table, (size_t)(insert->table_end - insert->table));
    my->write = NULL;
    int rc = db_mysql_run(my, (const char *)sql.data, sql.count, take_finding, &findings);
    wire_writer_deinit(&sql);
    if (rc == -SKEIN_EREFUSED && !my->base.broken && my->base.driver->in_transaction(&my->base))
        rc = my->base.error.code = 0;
    batch->may_merge = findings.is_innodb && my->mode.is_known && my->mode.is_strict;
    batch->counts_ids = findings.counts_ids || my->mode.hides_ids;
    return rc;
}

/* **Returns** the end of the steps that have the same text as the next one. */
static size_t
run_end(const struct db_batch *batch)
{
    const char *sql = batch->steps[batch->index].sql;
    size_t end = batch->index + 1;
    while (end < batch->count &&
           (batch->steps[end].sql == sql || strcmp(batch->steps[end].sql, sql) == 0))
        end++;
    return end;
}

int
db_mysql_begin_batch(struct skein_db *db, struct db_batch *batch)
{
    struct insert insert;
    if (batch->count <= ROW_COUNT_MIN || run_end(batch) <= ROW_COUNT_MIN ||
        !parse_insert(db, batch->steps[0].sql, &insert))
        return db->driver->script(db, db->driver->begin_sql[0]);
    return check_table(mariadb_of(db), "START TRANSACTION; ", &insert, batch);
}

static char *
write_merged(struct skein_db *db, const struct insert *insert, size_t row_count)
{
    const char *sql = insert->statement->base.sql;
    struct wire_writer out = {0};
    wire_put_raw(&out, sql, (size_t)(insert->row - sql));
    for (size_t i = 0; i < row_count; i++) {
        for (const char *at = insert->row; at < insert->row_end; at += db_text_token(db, at))
            if (db_mysql_param_number(at, db_text_token(db, at)) > 0)
                wire_put_u8(&out, '?');
            else
                wire_put_raw(&out, at, db_text_token(db, at));
        wire_put_u8(&out, i + 1 < row_count ? ',' : 0);
    }
    return (char *)out.data;
}

/* Makes the statement for @row_count rows the first in `merged`. */
static int
find_merged(struct skein_db *db, const struct insert *insert, size_t row_count)
{
    struct db_statement **merged = insert->statement->merged;
    size_t param_count = row_count * insert->statement->placeholder_count;
    if (merged[0] && merged[0]->param_count == param_count && !merged[0]->outdated)
        return 0;
    struct db_statement *other = merged[1];
    merged[1] = merged[0];
    merged[0] = other;
    if (other && other->param_count == param_count && !other->outdated)
        return 0;
    if (other)
        db_statement_free(db, other);
    char *sql = write_merged(db, insert, row_count);
    merged[0] = db_statement_create(db, sql);
    mem_free(sql);
    int rc = db->driver->prepare(db, merged[0]);
    merged[0]->outdated = rc < 0;
    return rc < 0 ? rc : db->interruption;
}

static int
insert_rows(struct skein_db *db, const struct insert *insert, const struct skein_db_step *steps,
            size_t row_count)
{
    const struct mariadb_statement *single = insert->statement;
    int rc = find_merged(db, insert, row_count);
    if (rc < 0)
        return rc;
    struct skein_db_value *params = mem_alloc(single->merged[0]->param_count * sizeof(*params));
    struct skein_db_value *next = params;
    for (size_t i = 0; i < row_count; i++)
        for (size_t k = 0; k < single->placeholder_count; k++)
            *next++ = steps[i].params[single->numbers[k]];
    db->running = single->merged[0];
    rc = db->driver->start(db, db->running, params);
    if (rc == 0)
        rc = db->driver->fetch(db);
    db->running = NULL;
    surplus_give(params, (size_t)(next - params) * sizeof(*params));
    return rc;
}

/* **Returns** how many of the @count steps fit in one statement. */
static size_t
count_fitting(const struct mariadb *my, const struct insert *insert,
              const struct skein_db_step *steps, size_t count)
{
    size_t bytes_max = PACKET_BYTES_MAX, bytes = 0, row_count = 0;
    if (my->packet_bytes_max > 0 && (size_t)my->packet_bytes_max / 2 < bytes_max)
        bytes_max = (size_t)my->packet_bytes_max / 2;
    for (; row_count < count && row_count < ROW_COUNT_MAX; row_count++) {
        bytes += db_mysql_execute_bytes(insert->statement, steps[row_count].params) +
                 (size_t)(insert->row_end - insert->row);
        if (bytes > bytes_max ||
            (row_count + 1) * insert->statement->placeholder_count > PARAM_COUNT_MAX)
            break;
    }
    return row_count;
}

/* Whether the server has undone just the statement that failed with @rc. Its rows are then sent
 * again singly, so that each step gets its own count and error. */
static bool
may_send_singly(struct skein_db *db, int rc)
{
    if ((rc != -SKEIN_EEXIST && rc != -SKEIN_EREFUSED) || db->broken || db->interruption)
        return false;
    const struct skein_db_error cause = db->error;
    bool is_undone = db_mysql_refresh_status(db) && db->driver->in_transaction(db) &&
                     !(db->depth > 0 && db_mysql_keeps_changes(db)) && !db->interruption;
    db->error = cause;
    return is_undone;
}

int
db_mysql_run_steps(struct skein_db *db, struct db_batch *batch)
{
    struct mariadb *my = mariadb_of(db);
    const char *sql = batch->steps[batch->index].sql;
    size_t end = batch->single_end = run_end(batch);
    struct db_statement *cached = db_statement_lookup(db, sql);
    if (end - batch->index <= ROW_COUNT_MIN || !cached || cached->param_count == 0)
        return 0;
    struct insert insert = {.statement = statement_of(cached)};
    if (!parse_insert(db, cached->sql, &insert))
        return 0;
    int rc = batch->index == 0 && batch->may_merge ? 0 : check_table(my, "", &insert, batch);
    if (rc < 0 || !batch->may_merge)
        return rc;
    /* The last step runs singly if anything could ask for its LAST_INSERT_ID() or ROW_COUNT(). */
    if (batch->counts_ids || end < batch->count || !batch->commits)
        end--;
    while (end - batch->index >= ROW_COUNT_MIN && !db->interruption) {
        struct skein_db_step *steps = &batch->steps[batch->index];
        size_t row_count = count_fitting(my, &insert, steps, end - batch->index);
        if (row_count < 2) {
            batch->single_end = batch->index + ROW_COUNT_MIN;
            break;
        }
        rc = insert_rows(db, &insert, steps, row_count);
        if (rc < 0 && !may_send_singly(db, rc))
            return rc;
        if (rc < 0) {
            db->error.code = 0;
            db->stale = db->misplaced = false;
            break;
        }
        for (size_t i = 0; i < row_count; i++)
            steps[i].row_count = 1;
        batch->index += row_count;
    }
    return 0;
}
