/* SPDX-License-Identifier: Apache-2.0 */
/* A span for each database call of a fiber that is being traced. Spans contain no values. */
#include <ctype.h>

#include "core/trace/trace.h"
#include "db/sql/driver.h"

/* Whether a token is known to be no literal. Only PostgreSQL never takes "a" for a string. */
static bool
is_syntax(const struct skein_db *db, const char *token, size_t bytes)
{
    if (token[0] == '"')
        return db->driver->kind == SKEIN_DB_POSTGRES;
    if (token[0] == '$')
        return isdigit((unsigned char)token[1]);
    return !isdigit((unsigned char)token[0]) && !memchr(token, '\'', bytes);
}

/* Copies as much of @sql as fits, without its comments and with "?" for each literal. */
static void
redact(struct skein_db *db, const char *sql, char *out, size_t out_bytes)
{
    size_t used = 0;
    for (const char *at = db_text_skip(db, sql); *at;) {
        size_t bytes = db_text_token(db, at);
        if (at[0] == '$' && bytes == 1)
            bytes += strspn(at + 1, "0123456789");
        bool is_kept = is_syntax(db, at, bytes);
        size_t kept_bytes = is_kept ? bytes : 1;
        if (used + kept_bytes + sizeof(" ") > out_bytes)
            break;
        memcpy(out + used, is_kept ? at : "?", kept_bytes);
        used += kept_bytes;
        const char *end = at + bytes;
        at = db_text_skip(db, end);
        if (at != end && *at)
            out[used++] = ' ';
    }
    out[used] = '\0';
}

bool
db_span_begin_for(const struct db_driver *driver, struct skein_span *span, const char *name)
{
    static const char *const systems[] = {[SKEIN_DB_POSTGRES] = "postgresql",
                                          [SKEIN_DB_MYSQL] = "mysql",
                                          [SKEIN_DB_SQLITE] = "sqlite"};
    skein_assert(!skein_span_is_recording(span));
    /* The span is detached, because the fiber may begin and end others between a query's rows. */
    if (!trace_current_span() || !trace_begin_detached(span, name, SKEIN_SPAN_CLIENT, NULL) ||
        !skein_span_is_recording(span))
        return false;
    skein_span_set_text(span, "db.system.name", systems[driver->kind]);
    return true;
}

void
db_span_begin(struct skein_db *db, const char *operation, const char *sql)
{
    char keyword[16] = "";
    if (!db_span_begin_for(db->driver, &db->span, "SQL"))
        return;
    if (sql) {
        char text[256] = "";
        redact(db, sql, text, sizeof(text));
        skein_span_set_text(&db->span, "db.query.text", text);
        for (size_t i = 0; i + 1 < sizeof(keyword) && isalpha((unsigned char)text[i]); i++)
            keyword[i] = (char)toupper((unsigned char)text[i]);
    }
    if (operation || keyword[0])
        trace_rename(&db->span, operation ? operation : keyword);
}

void
db_span_end(struct skein_db *db, int rc)
{
    if (rc < 0 && db->error.state[0])
        skein_span_set_text(&db->span, "db.response.status_code", db->error.state);
    skein_span_end(&db->span, rc);
}
