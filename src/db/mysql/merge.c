/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sends a batch's run of one plain INSERT as a statement with many rows. The server stops at the
 * first row that fails, so nothing runs after a failed step, as it would in a pipeline. Each row of
 * such a statement counts 1.
 *
 * Rows are merged only where the result is that of single statements. That takes a strict mode,
 * unique_checks, and a table of InnoDB without triggers.
 */
#include <ctype.h>
#include <stdio.h>

#include "base/surplus.h"
#include "base/units.h"
#include "db/mysql/internal.h"
#include "skein/shard.h"

/* A shorter run does not repay the questions about its table, and preparing the statement. */
#define ROW_COUNT_MIN 8
#define ROW_COUNT_MAX 1024
#define PARAM_COUNT_MAX 8192
#define PACKET_BYTES_MAX ((size_t)1 << 20)
#define NAME_BYTES (4 * 64 + 1)
/* The questions about a table cost more than a small batch, so their answers are trusted for this
 * long. Meanwhile put_verb and may_send_singly keep the data right if another client alters it. */
#define TRUSTED_NS SECOND_NS

/* The parts of INSERT INTO table (columns) VALUES (row). */
struct insert {
    struct mariadb_statement *statement;
    const char *into, *table, *table_end, *row, *row_end;
    const char *schema_end; /* NULL unless the table's name is qualified */
    const char *columns;    /* NULL if they are not listed */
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
    insert->into = at;
    insert->table = at = db_text_next(db, at);
    insert->schema_end = *db_text_next(db, at) == '.' ? at + db_text_token(db, at) : NULL;
    if (insert->schema_end)
        at = db_text_next(db, db_text_next(db, at));
    insert->table_end = at + db_text_token(db, at);
    at = db_text_next(db, at);
    insert->columns = *at == '(' ? at : NULL;
    if (insert->columns && !(at = skip_list(db, at)))
        return false;
    if (!db_text_is_among(db_text_skip(db, at), "VALUES VALUE"))
        return false;
    insert->row = db_text_next(db, at);
    if (*insert->row != '(' || !(insert->row_end = skip_list(db, insert->row)))
        return false;
    at = db_text_skip(db, insert->row_end);
    return !*at || (*at == ';' && !*db_text_next(db, at));
}

/* Asks a question that the server may refuse, which leaves the answer unknown. */
static int
ask(struct mariadb *my, struct wire_writer *sql, db_mysql_row_fn *on_row, void *arg)
{
    my->write = NULL;
    int rc = db_mysql_run(my, (const char *)sql->data, sql->count, on_row, arg);
    wire_writer_deinit(sql);
    if (rc == -SKEIN_EREFUSED && !my->base.broken && my->base.driver->in_transaction(&my->base))
        rc = my->base.error.code = 0;
    return rc;
}

static void
put_text(struct wire_writer *out, const char *text)
{
    wire_put_raw(out, text, strlen(text));
}

struct findings {
    struct mariadb_mode *mode;
    bool is_innodb, counts_ids, has_triggers;
    char name[NAME_BYTES], id_name[NAME_BYTES]; /* of the table, and of its AUTO_INCREMENT column */
    size_t id_index;
};

static void
learn_mode(struct mariadb_mode *mode, const char *sql_mode, const char *unique_checks)
{
    mode->is_known = true;
    mode->learned_count++;
    /* Without unique_checks, MariaDB loads an empty table in a way that reports a duplicate only at
     * the commit, or that silently undoes the whole transaction. */
    mode->allows_merging = strstr(sql_mode, "STRICT_") && strcmp(unique_checks, "1") == 0 &&
                           strlen(sql_mode) < sizeof(mode->sql_mode);
    /* This mode hides AUTO_INCREMENT, but not the engine. */
    mode->hides_ids = strstr(sql_mode, "NO_FIELD_OPTIONS") != NULL;
    snprintf(mode->sql_mode, sizeof(mode->sql_mode), "%s", sql_mode);
}

/* After its first line, the @definition of a table has a line for each column. */
static void
find_id_column(const char *definition, struct findings *findings)
{
    for (const char *line = strchr(definition, '\n'); line; line = strchr(line + 1, '\n')) {
        const char *name = line + strspn(line, "\n `\"");
        size_t bytes = strcspn(name, "\n");
        if (memmem(name, bytes, " AUTO_INCREMENT", 15)) {
            snprintf(findings->id_name, sizeof(findings->id_name), "%.*s",
                     (int)strcspn(name, name[-1] == ' ' ? " " : "`\""), name);
            return;
        }
        findings->id_index += !memmem(name, bytes, " INVISIBLE", 10);
    }
}

static void
take_finding(void *arg, MYSQL_ROW row, unsigned count)
{
    struct findings *findings = arg;
    if (count == 2 && row[0] && row[1]) {
        findings->is_innodb = strstr(row[1], "\n) ENGINE=InnoDB") != NULL;
        findings->counts_ids = strstr(row[1], "AUTO_INCREMENT") != NULL;
        snprintf(findings->name, sizeof(findings->name), "%s", row[0]);
        find_id_column(row[1], findings);
    } else if (count == 3 && row[0] && row[1]) {
        learn_mode(findings->mode, row[0], row[1]);
    }
}

/* **Returns** the position of the AUTO_INCREMENT column in the row, or SIZE_MAX. */
static size_t
id_position(struct mariadb *my, const struct insert *insert, const struct findings *findings)
{
    size_t position = 0, bytes = strlen(findings->id_name);
    if (!insert->columns)
        return findings->id_index;
    for (const char *at = insert->columns; *at != ')'; at = db_text_next(&my->base, at)) {
        size_t quote_bytes = *at == '`' || *at == '"';
        if (db_text_token(&my->base, at) == bytes + 2 * quote_bytes &&
            strncasecmp(at + quote_bytes, findings->id_name, bytes) == 0)
            return position;
        position += *at == ',';
    }
    return SIZE_MAX;
}

static void
take_trigger(void *arg, MYSQL_ROW row, unsigned count)
{
    struct findings *findings = arg;
    if (count > 2 && row[1] && row[2] && strstr(row[1], "INSERT"))
        findings->has_triggers |= strcasecmp(row[2], findings->name) == 0;
}

static int
find_triggers(struct mariadb *my, const struct insert *insert, struct findings *findings)
{
    struct wire_writer sql = {0};
    put_text(&sql, insert->schema_end ? "SHOW TRIGGERS FROM " : "SHOW TRIGGERS");
    if (insert->schema_end)
        wire_put_raw(&sql, insert->table, (size_t)(insert->schema_end - insert->table));
    put_text(&sql, " LIKE '");
    for (const char *at = findings->name; *at; at++) /* a wildcard needs no escape */
        wire_put_u8(&sql, isascii(*at) && isalnum((uint8_t)*at) ? (uint8_t)*at : '%');
    put_text(&sql, "'");
    return ask(my, &sql, take_trigger, findings);
}

/* Brings the statement's `table` up to date. Without a strict mode and a table with transactions,
 * the server would adjust a bad value in a statement with several rows, where it refuses a single
 * row. A trigger would see other values of LAST_INSERT_ID(), and run twice if its rows are sent
 * again. */
static int
check_table(struct mariadb *my, const struct insert *insert)
{
    struct mariadb_table *table = &insert->statement->table;
    struct findings findings = {&my->mode};
    struct wire_writer sql = {0};
    if (my->mode.is_known && table->learned_count == my->mode.learned_count &&
        skein_now_ns() < table->until_ns)
        return 0;
    /* The number of columns tells the two answers apart. */
    if (!my->mode.is_known)
        put_text(&sql, "SELECT @@sql_mode, @@unique_checks + 0, 0; ");
    put_text(&sql, "SHOW CREATE TABLE ");
    wire_put_raw(&sql, insert->table, (size_t)(insert->table_end - insert->table));
    int rc = ask(my, &sql, take_finding, &findings);
    bool allows_merging = findings.is_innodb && my->mode.is_known && my->mode.allows_merging;
    if (rc == 0 && allows_merging)
        rc = find_triggers(my, insert, &findings);
    if (rc == 0)
        *table = (struct mariadb_table){.allows_merging = allows_merging && !findings.has_triggers,
                                        .counts_ids = findings.counts_ids || my->mode.hides_ids,
                                        .id_position = id_position(my, insert, &findings),
                                        .until_ns = skein_deadline_in(TRUSTED_NS),
                                        .learned_count = my->mode.learned_count};
    return rc;
}

static bool
asks_for_id(const struct skein_db_value *value)
{
    if (value->type == SKEIN_DB_TEXT)
        return value->bytes == 1 && value->data[0] == '0';
    return value->type == SKEIN_DB_NULL || (value->type == SKEIN_DB_INT && value->integer == 0);
}

/* Whether only some of the @count steps give their own id. One statement would reserve an id for
 * each of its rows, which leaves gaps and changes LAST_INSERT_ID(). */
static bool
mixes_ids(struct mariadb *my, const struct insert *insert, const struct skein_db_step *steps,
          size_t count)
{
    size_t wanted = insert->statement->table.id_position, position = 0, placeholder = 0;
    for (const char *at = insert->row; *at != ')'; at = db_text_next(&my->base, at)) {
        position += *at == ',';
        if (*at != '?' && db_mysql_param_number(at, db_text_token(&my->base, at)) <= 0)
            continue;
        size_t param = insert->statement->numbers[placeholder++];
        for (size_t i = 1; position == wanted && i < count; i++)
            if (asks_for_id(&steps[i].params[param]) != asks_for_id(&steps[0].params[param]))
                return true;
    }
    return false;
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

/* The user may lack the right to see a trigger. If that wrote to a table without transactions,
 * STRICT_TRANS_TABLES would let the server adjust the bad values of the remaining rows. So the
 * statement gets STRICT_ALL_TABLES, for which each server has its own syntax. */
static void
put_verb(const struct mariadb *my, struct wire_writer *out, size_t *out_lead_bytes)
{
    put_text(out, my->is_oracle ? "INSERT /*+ SET_VAR(" : "SET STATEMENT ");
    put_text(out, "sql_mode = '");
    put_text(out, my->mode.sql_mode);
    put_text(out, my->is_oracle ? ",STRICT_ALL_TABLES') */ " : ",STRICT_ALL_TABLES' FOR ");
    *out_lead_bytes = my->is_oracle ? 0 : out->count;
    put_text(out, my->is_oracle ? "" : "INSERT ");
}

static struct db_statement *
create_merged(struct skein_db *db, const struct insert *insert, size_t row_count)
{
    struct wire_writer out = {0};
    size_t lead_bytes;
    put_verb(mariadb_of(db), &out, &lead_bytes);
    wire_put_raw(&out, insert->into, (size_t)(insert->row - insert->into));
    for (size_t i = 0; i < row_count; i++) {
        for (const char *at = insert->row; at < insert->row_end; at += db_text_token(db, at))
            if (db_mysql_param_number(at, db_text_token(db, at)) > 0)
                wire_put_u8(&out, '?');
            else
                wire_put_raw(&out, at, db_text_token(db, at));
        wire_put_u8(&out, i + 1 < row_count ? ',' : 0);
    }
    struct db_statement *merged = db_statement_create(db, (const char *)out.data);
    const struct db_statement *single = &insert->statement->base;
    wire_writer_deinit(&out);
    merged->change = single->change;
    memcpy(merged->may_commit, single->may_commit, sizeof(merged->may_commit));
    statement_of(merged)->lead_bytes = lead_bytes;
    return merged;
}

static void
free_slot(struct mariadb *my, struct mariadb_merged *slot)
{
    struct db_statement *statement = slot->statement;
    *slot = (struct mariadb_merged){0};
    if (statement)
        db_statement_free(&my->base, statement);
}

void
db_mysql_forget_merged(struct mariadb *my, const struct mariadb_statement *single)
{
    for (size_t i = 0; i < MARIADB_MERGED_COUNT; i++)
        if (my->merged[i].single == single)
            free_slot(my, &my->merged[i]);
}

/* Makes the statement for @row_count rows the first in `merged`. */
static int
find_merged(struct skein_db *db, const struct insert *insert, size_t row_count)
{
    struct mariadb_merged *slots = mariadb_of(db)->merged;
    size_t param_count = row_count * insert->statement->placeholder_count, at = 0;
    bool is_found = false;
    for (; at < MARIADB_MERGED_COUNT && !is_found; at++)
        is_found = slots[at].single == insert->statement && !slots[at].statement->outdated &&
                   slots[at].statement->param_count == param_count;
    const struct mariadb_merged chosen = slots[--at]; /* else the least recently used */
    memmove(slots + 1, slots, at * sizeof(*slots));
    slots[0] = chosen;
    if (is_found)
        return 0;
    free_slot(mariadb_of(db), &slots[0]);
    struct db_statement *merged = create_merged(db, insert, row_count);
    slots[0] = (struct mariadb_merged){insert->statement, merged};
    int rc = db->driver->prepare(db, merged);
    merged->outdated = rc < 0;
    return rc < 0 ? rc : db->interruption;
}

static int
insert_rows(struct skein_db *db, const struct insert *insert, const struct skein_db_step *steps,
            size_t row_count)
{
    const struct mariadb_statement *single = insert->statement;
    struct db_statement *merged = mariadb_of(db)->merged[0].statement;
    struct skein_db_value *params = mem_alloc(merged->param_count * sizeof(*params));
    struct skein_db_value *next = params;
    for (size_t i = 0; i < row_count; i++)
        for (size_t k = 0; k < single->placeholder_count; k++)
            *next++ = steps[i].params[single->numbers[k]];
    db->running = merged;
    int rc = db->driver->start(db, db->running, params);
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

/* Whether the transaction has outlasted the statement that failed with @rc. Its rows are then sent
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
    const struct mariadb_table *table = &insert.statement->table;
    int rc = check_table(my, &insert);
    if (rc < 0 || !table->allows_merging)
        return rc;
    if (table->counts_ids &&
        mixes_ids(my, &insert, &batch->steps[batch->index], end - batch->index))
        return 0;
    /* The last step runs singly if anything could ask for its LAST_INSERT_ID() or ROW_COUNT(). */
    if (table->counts_ids || end < batch->count || !batch->commits)
        end--;
    while (end - batch->index >= ROW_COUNT_MIN && !db->interruption) {
        struct skein_db_step *steps = &batch->steps[batch->index];
        size_t row_count = count_fitting(my, &insert, steps, end - batch->index);
        if (row_count < 2) {
            batch->single_end = batch->index + ROW_COUNT_MIN;
            break;
        }
        bool is_prepared = (rc = find_merged(db, &insert, row_count)) == 0;
        if (is_prepared)
            rc = insert_rows(db, &insert, steps, row_count);
        if (rc < 0 && !may_send_singly(db, rc))
            return rc;
        if (rc < 0 && is_prepared) {
            batch->refusal = mem_alloc(sizeof(*batch->refusal));
            *batch->refusal = db->error;
            batch->refusal->code = rc;
            batch->refused_end = batch->index + row_count;
        }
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
