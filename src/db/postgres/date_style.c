/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Translates dates and timestamps into the ISO style. The session's DateStyle belongs to the
 * program, so the driver does not change it. These are the other styles, each of which may end in
 * " BC". With the order DMY, the day comes before the month.
 *
 *     SQL        11/20/2026   11/20/2026 21:00:00.5 CET
 *     German     20.11.2026   20.11.2026 21:00:00.5 CET
 *     Postgres   11-20-2026   Fri Nov 20 21:00:00.5 2026 CET
 */
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "db/number.h"
#include "db/postgres/internal.h"

#define TEXT_BYTES 96

struct style {
    char name; /* the first letter */
    bool is_day_first;
    const struct postgres_zone *zone; /* NULL if the column's type has none */
};

/* The parts of a value as they are written. An absent one is empty. */
struct parts {
    char year[8], month[4], day[4], clock[16], zone[16];
};

static int
number_at(const char *text)
{
    return (int)(strtol(text, NULL, 10) % 10000000);
}

static int
month_of(const char *text)
{
    static const char names[] = "JanFebMarAprMayJunJulAugSepOctNovDec";
    const char *name = strstr(names, text);
    return name ? (int)(name - names) / 3 + 1 : number_at(text);
}

static bool
split(const struct style *style, const char *text, struct parts *out)
{
    char *first = style->is_day_first ? out->day : out->month;
    char *second = style->is_day_first ? out->month : out->day;
    switch (style->name) {
    case 'G':
        return sscanf(text, "%2s.%2s.%7s %15s %15s", out->day, out->month, out->year, out->clock,
                      out->zone) >= 3;
    case 'S':
        return sscanf(text, "%2s/%2s/%7s %15s %15s", first, second, out->year, out->clock,
                      out->zone) >= 3;
    default:
        return sscanf(text, "%2s-%2s-%7s", first, second, out->year) == 3 ||
               sscanf(text, "%*3[A-Za-z] %3s %3s %15s %7s %15s", first, second, out->clock,
                      out->year, out->zone) >= 4;
    }
}

static bool
format_offset(const struct postgres_zone *zone, const struct parts *parts, bool is_bc,
              char out[DB_NUMBER_BYTES])
{
    int year = number_at(parts->year), offset_s;
    struct tm local = {.tm_year = (is_bc ? 1 - year : year) - 1900,
                       .tm_mon = month_of(parts->month) - 1,
                       .tm_mday = number_at(parts->day),
                       .tm_hour = number_at(parts->clock),
                       .tm_min = number_at(parts->clock + 3),
                       .tm_sec = number_at(parts->clock + 6)};
    if (!postgres_zone_offset(zone, timegm(&local), parts->zone, &offset_s))
        return false;
    int size_s = abs(offset_s);
    int bytes = snprintf(out, DB_NUMBER_BYTES, "%c%02d:%02d:%02d", offset_s < 0 ? '-' : '+',
                         size_s / 3600, size_s / 60 % 60, size_s % 60);
    if (size_s % 60 == 0)
        out[bytes - 3] = 0;
    return true;
}

/* Appends the translation of one value. **Returns** false, with nothing done, if there is none. */
static bool
translate(const struct style *style, const char *data, size_t bytes, struct wire_writer *out)
{
    char text[TEXT_BYTES] = "", offset[DB_NUMBER_BYTES] = "";
    struct parts parts = {0};
    if (bytes >= sizeof(text))
        return false;
    bool is_bc = bytes > 3 && memcmp(data + bytes - 3, " BC", 3) == 0;
    memcpy(text, data, is_bc ? bytes - 3 : bytes);
    if (!split(style, text, &parts) ||
        (style->zone && !format_offset(style->zone, &parts, is_bc, offset)))
        return false;
    snprintf(text, sizeof(text), "%s-%02d-%s%s%s%s%s", parts.year, month_of(parts.month), parts.day,
             parts.clock[0] ? " " : "", parts.clock, offset, is_bc ? " BC" : "");
    wire_put_raw(out, text, strlen(text));
    return true;
}

int
postgres_add_iso(struct postgres *session, PGresult *result, bool has_zone,
                 struct skein_db_value *value)
{
    const char *name = PQparameterStatus(session->conn, "DateStyle");
    if (!name || name[0] == 'I')
        return 0;
    struct style style = {name[0], strstr(name, "DMY") != NULL, NULL};
    if (has_zone) {
        const char *zone = PQparameterStatus(session->conn, "TimeZone");
        postgres_zone_load(&session->zone, zone ? zone : "");
        style.zone = &session->zone;
    }
    /* The value may be an array. Its items never contain its punctuation, which is copied. */
    struct wire_writer both = {0};
    wire_put_raw(&both, value->data, value->bytes + 1);
    for (const char *at = value->data; at <= value->data + value->bytes; at++) {
        size_t bytes = strcspn(at, "{},\"");
        if (!translate(&style, at, bytes, &both))
            wire_put_raw(&both, at, bytes);
        at += bytes;
        wire_put_raw(&both, at, 1);
    }
    skein_assert(both.data && both.count > value->bytes + 1); /* each form ends in a NUL */
    char *kept = PQresultAlloc(result, both.count);
    if (kept) {
        value->data = memcpy(kept, both.data, both.count);
        value->iso_bytes = (uint32_t)(both.count - value->bytes - 1);
    }
    wire_writer_deinit(&both);
    return kept ? 0 : -SKEIN_ENOMEM;
}
