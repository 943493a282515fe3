/* SPDX-License-Identifier: Apache-2.0 */
#include "db/sql/session.h"

#include <strings.h>

#include "db/sql/driver.h"

/* Keywords and types that a parenthesis may follow. */
static const char syntax[] =
    "VALUES IN AS ON AND OR NOT EXISTS FROM JOIN WHERE USING OVER ANY ALL SOME SELECT SET BY "
    "CONFLICT FILTER GROUP HAVING WHEN THEN ELSE CASE UNION INTERSECT EXCEPT DISTINCT LATERAL ROW "
    "ARRAY CAST BETWEEN LIKE ILIKE IS LIMIT OFFSET RETURNING MATERIALIZED VALUE INSERT EXPLAIN "
    "WITH COPY STDIN STDOUT KEY INDEX UNIQUE CHECK DEFAULT INTERVAL ZONE ROLLUP CUBE SETS MATCH "
    "AGAINST PARTITION COLUMNS DIV XOR CHAR VARCHAR VARYING BINARY DECIMAL NUMERIC BIT FLOAT "
    "DATE TIME DATETIME TIMESTAMP TIMESTAMPTZ";

/* Common built-in functions. One that is missing here only costs its callers a reset. */
static const char harmless[] =
    "COUNT SUM MIN MAX AVG COALESCE NULLIF GREATEST LEAST NOW LOWER UPPER LENGTH ABS ROUND FLOOR "
    "CEIL CEILING TRUNC TRUNCATE MOD POWER POW SQRT EXP LN LOG SIGN SIN COS TAN ASIN ACOS ATAN "
    "ATAN2 RADIANS DEGREES PI RANDOM RAND IF IFNULL ISNULL CONCAT CONCAT_WS SUBSTRING SUBSTR "
    "SUBSTRING_INDEX TRIM LTRIM RTRIM BTRIM LPAD RPAD LEFT RIGHT REPLACE REPEAT REVERSE POSITION "
    "STRPOS LOCATE INSTR OVERLAY TRANSLATE INITCAP FORMAT CHAR_LENGTH OCTET_LENGTH ASCII CHR "
    "SPLIT_PART STARTS_WITH STRING_AGG STRING_TO_ARRAY GROUP_CONCAT FIND_IN_SET FIELD CONVERT "
    "CONVERT_FROM CONVERT_TO ENCODE DECODE HEX UNHEX TO_BASE64 FROM_BASE64 MD5 SHA1 SHA2 SHA256 "
    "CRC32 HASHTEXT BOOL_AND BOOL_OR EVERY BIT_AND BIT_OR STDDEV VARIANCE PERCENTILE_CONT "
    "PERCENTILE_DISC MODE GROUPING ROW_NUMBER RANK DENSE_RANK NTILE LAG LEAD FIRST_VALUE "
    "LAST_VALUE UNNEST CARDINALITY GENERATE_SERIES EXTRACT DATE_TRUNC DATE_PART DATE_BIN DATE_ADD "
    "DATE_SUB DATE_FORMAT DATEDIFF TIMESTAMPDIFF TIMESTAMPADD AGE MAKE_INTERVAL MAKE_DATE TIMEZONE "
    "CONVERT_TZ YEAR MONTH DAY HOUR MINUTE SECOND CURDATE CURRENT_DATE CURRENT_TIMESTAMP "
    "LOCALTIMESTAMP CLOCK_TIMESTAMP STATEMENT_TIMESTAMP TRANSACTION_TIMESTAMP UTC_TIMESTAMP "
    "SYSDATE UNIX_TIMESTAMP FROM_UNIXTIME STR_TO_DATE TO_CHAR TO_DATE TO_NUMBER TO_TIMESTAMP "
    "TO_JSON TO_JSONB ROW_TO_JSON TO_TSVECTOR TO_TSQUERY PLAINTO_TSQUERY WEBSEARCH_TO_TSQUERY "
    "TS_RANK TS_RANK_CD TS_HEADLINE SIMILARITY DATERANGE TSRANGE TSTZRANGE INT4RANGE INT8RANGE "
    "UUID UUID_TO_BIN BIN_TO_UUID GEN_RANDOM_UUID UUIDV4 UUIDV7 UUID_GENERATE_V4 NEXTVAL CURRVAL "
    "LASTVAL LAST_INSERT_ID ROW_COUNT FOUND_ROWS CONNECTION_ID CURRENT_SETTING CURRENT_SCHEMA "
    "CURRENT_DATABASE CURRENT_USER DATABASE USER VERSION TXID_CURRENT SLEEP";

/* PostgreSQL's functions that change the session, although their names begin with pg_. */
static const char session_locks[] = "PG_ADVISORY_LOCK PG_ADVISORY_LOCK_SHARED PG_TRY_ADVISORY_LOCK "
                                    "PG_TRY_ADVISORY_LOCK_SHARED PG_ADVISORY_UNLOCK "
                                    "PG_ADVISORY_UNLOCK_SHARED PG_ADVISORY_UNLOCK_ALL";

static bool
has_builtin_prefix(const char *name)
{
    static const char *const prefixes[] = {"pg_", "json_", "jsonb_", "array_", "regexp_", "st_"};
    for (size_t i = 0; i < BASE_COUNT_OF(prefixes); i++)
        if (strncasecmp(name, prefixes[i], strlen(prefixes[i])) == 0)
            return true;
    return false;
}

static bool
is_quoted_name(const char *token)
{
    return *token == '"' || *token == '`';
}

static bool
is_name(const char *token)
{
    unsigned char first = (unsigned char)*token;
    return ((first | 0x20) >= 'a' && (first | 0x20) <= 'z') || first == '_' || first >= 0x80 ||
           is_quoted_name(token);
}

/* Whether the arguments that begin at the parenthesis @at end in the literal TRUE. */
static bool
ends_in_true(struct skein_db *db, const char *at)
{
    const char *last = at, *before = at;
    for (size_t depth = 0; *at; before = last, last = at, at = db_text_next(db, at)) {
        depth += *at == '(';
        if (*at == ')' && --depth == 0)
            return *before == ',' && db_text_is_among(last, "TRUE");
    }
    return false;
}

/* Whether calling @name of @schema, which may be NULL, leaves the session alone. */
static bool
is_harmless_call(struct skein_db *db, const char *schema, const char *name, const char *arguments)
{
    name += is_quoted_name(name);
    if (schema && !db_text_is_among(schema + is_quoted_name(schema), "PG_CATALOG"))
        return false;
    if (db_text_is_among(name, "SET_CONFIG"))
        return ends_in_true(db, arguments);
    if (has_builtin_prefix(name))
        return !db_text_is_among(name, session_locks);
    return db_text_is_among(name, syntax) || db_text_is_among(name, harmless);
}

/* Whether the statement from @at to @end has a part that may change the session: a function that
 * we do not know, an assignment to a variable of MySQL, or a temporary table. */
static bool
has_changing_part(struct skein_db *db, const char *at, const char *end)
{
    const char *previous = "", *lead = "", *schema = NULL;
    for (const char *next; at < end && *at; previous = at, at = next) {
        next = db_text_next(db, at);
        if (*at == '.') {
            schema = previous;
            continue;
        }
        /* `lead` is the token before a name and its schema. */
        if (*previous != '.') {
            lead = previous;
            schema = NULL;
        }
        if ((*at == ':' && at[1] == '=') ||
            (db_text_is_among(lead, "INTO") &&
             (*at == '@' || db_text_is_among(at, "TEMP TEMPORARY"))) ||
            db_text_is_among(at + is_quoted_name(at), "PG_TEMP") ||
            (db_text_is_among(lead, "UPDATE") &&
             db_text_is_among(at + is_quoted_name(at), "PG_SETTINGS")))
            return true;
        /* After these words, the parenthesis holds the columns of a table. */
        if (*next == '(' && is_name(at) &&
            !db_text_is_among(lead, "INTO AS WITH RECURSIVE COPY INSERT") &&
            !is_harmless_call(db, schema, at, next))
            return true;
    }
    return false;
}

static enum db_change
sqlite_change(struct skein_db *db, const char *at, const char *end)
{
    if (db_text_begins(db, at, "PRAGMA") && at + strcspn(at, "=(") < end)
        return DB_CHANGE_LASTING;
    if (db_text_begins(db, at, "ATTACH DETACH") ||
        (db_text_begins(db, at, "CREATE") && db_text_has(db, at, "TEMP TEMPORARY")))
        return DB_CHANGE_LASTING;
    return DB_CHANGE_NONE;
}

/* A reset keeps PostgreSQL's prepared statements and loaded modules, and MySQL's database and role.
 * MySQL's versioned comments and dynamic statements may change those too. */
static bool
outlasts_reset(struct skein_db *db, const char *at, const char *end)
{
    if (db->driver->kind == SKEIN_DB_POSTGRES)
        return db_text_begins(db, at, "PREPARE LOAD");
    return db_text_begins(db, at, "USE EXECUTE") || memmem(at, (size_t)(end - at), "/*!", 3) ||
           memmem(at, (size_t)(end - at), "/*M!", 4) ||
           (db_text_begins(db, at, "SET") && db_text_has(db, at, "ROLE"));
}

enum db_change
db_statement_change(struct skein_db *db, const char *at, const char *end)
{
    bool is_postgres = db->driver->kind == SKEIN_DB_POSTGRES;
    if (db->driver->kind == SKEIN_DB_SQLITE)
        return sqlite_change(db, at, end);
    if (outlasts_reset(db, at, end))
        return DB_CHANGE_LASTING;
    if (is_postgres && db_text_begins(db, at, "SET") &&
        db_text_is_among(db_text_next(db, at), "LOCAL TRANSACTION CONSTRAINTS"))
        return DB_CHANGE_NONE;
    /* On MySQL, BEGIN NOT ATOMIC opens a block of any statements. */
    if (!is_postgres && db_text_begins(db, at, "BEGIN") && db_text_has(db, at, "ATOMIC"))
        return DB_CHANGE_RESETTABLE;
    bool is_plain =
        db_text_begins(db, at,
                       "SELECT INSERT UPDATE DELETE WITH MERGE REPLACE VALUES TABLE SHOW BEGIN "
                       "START COMMIT END ROLLBACK ABORT SAVEPOINT RELEASE TRUNCATE COPY NOTIFY") ||
        (is_postgres && db_text_begins(db, at, "LOCK"));
    return is_plain && !has_changing_part(db, at, end) ? DB_CHANGE_NONE : DB_CHANGE_RESETTABLE;
}

enum db_change
db_session_change(struct skein_db *db, const char *sql)
{
    enum db_change greatest = DB_CHANGE_NONE;
    for (const char *end; *(sql = db_text_skip(db, sql)); sql = end) {
        end = db_text_end(db, sql);
        enum db_change change = *sql == ';' ? DB_CHANGE_NONE : db_statement_change(db, sql, end);
        if (change > greatest)
            greatest = change;
    }
    return greatest;
}

void
db_session_note(struct skein_db *db, enum db_change change)
{
    if (change > db->change)
        db->change = change;
}
