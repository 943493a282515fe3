/* SPDX-License-Identifier: Apache-2.0 */
#include "obs/log.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <string.h>

#include "base/assert.h"
#include "base/callback.h"
#include "base/text/decimal.h"
#include "base/text/plain.h"
#include "base/usage.h"
#include "obs/log_fields.h"
#include "obs/log_origin.h"
#include "obs/log_thread.h"

#define SECONDS_BYTES (sizeof("2026-01-31T23:59:59.") - 1)

static __thread struct skein_log_sink *thread_sink;
static __thread const char *module_in_progress;
__thread uint8_t skein_log_threshold = SKEIN_LOG_OFF;

static void
update_threshold(void)
{
    skein_log_threshold = (uint8_t)(thread_sink ? log_levels_lowest(thread_sink) : SKEIN_LOG_OFF);
}

struct skein_log_sink *
skein_log_set_sink(struct skein_log_sink *sink)
{
    struct skein_log_sink *previous = thread_sink;
    USAGE_REQUIRE(!sink || (sink->wall_ns && sink->write),
                  "the sink lacks a function; set `wall_ns` and `write`, or use skein_log_stderr");
    thread_sink = sink;
    update_threshold();
    return previous;
}

struct skein_log_sink *const *
log_sink_variable(void)
{
    return &thread_sink;
}

static _Atomic uintptr_t thread_safe_writers[4];

void
log_declare_thread_safe(const struct skein_log_sink *sink)
{
    for (size_t i = 0; !log_is_thread_safe(sink); i++) {
        uintptr_t unused = 0;
        skein_assert(i < BASE_COUNT_OF(thread_safe_writers));
        atomic_compare_exchange_strong(&thread_safe_writers[i], &unused, (uintptr_t)sink->write);
    }
}

bool
log_is_thread_safe(const struct skein_log_sink *sink)
{
    for (size_t i = 0; sink->write && i < BASE_COUNT_OF(thread_safe_writers); i++)
        if (thread_safe_writers[i] == (uintptr_t)sink->write)
            return true;
    return false;
}

int
skein_log_set_levels(const struct skein_log_levels *levels)
{
    if (!thread_sink)
        return -SKEIN_ENOTFOUND;
    /* Lower the sink's initial level, so that only the new levels filter the lines. */
    thread_sink->level = SKEIN_LOG_DEBUG;
    thread_sink->levels = *levels;
    update_threshold();
    return 0;
}

bool
skein_log_get_levels(struct skein_log_levels *out_levels)
{
    if (!thread_sink)
        return false;
    *out_levels = thread_sink->levels;
    if (thread_sink->level > out_levels->fallback)
        out_levels->fallback = thread_sink->level;
    return true;
}

/*
 * Writes @seconds as a UTC timestamp in the proleptic Gregorian calendar. The
 * calculation begins years in March, so that the leap day is the last of its year (Hinnant,
 * "chrono-compatible low-level date algorithms").
 */
static void
format_seconds(char out[SECONDS_BYTES], uint64_t seconds)
{
    uint64_t of_day = seconds % 86400;
    uint64_t days = seconds / 86400 + 719468;
    uint64_t era = days / 146097, of_era = days % 146097;
    uint64_t year_of_era = (of_era - of_era / 1460 + of_era / 36524 - of_era / 146096) / 365;
    uint64_t of_year = of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    uint64_t month_from_march = (5 * of_year + 2) / 153;
    uint64_t day = of_year - (153 * month_from_march + 2) / 5 + 1;
    uint64_t month = month_from_march < 10 ? month_from_march + 3 : month_from_march - 9;
    uint64_t year = year_of_era + era * 400 + (month <= 2);
    char *at = decimal_put_padded(out, year, 4);
    const uint64_t parts[] = {month, day, of_day / 3600, of_day / 60 % 60, of_day % 60};
    for (size_t i = 0; i < BASE_COUNT_OF(parts); i++) {
        *at++ = "--T::"[i];
        at = decimal_put_padded(at, parts[i], 2);
    }
    *at = '.';
}

static void
line_put_time(struct log_text *line, uint64_t wall_ns)
{
    static __thread struct {
        uint64_t seconds;
        char text[SECONDS_BYTES];
    } latest;
    uint64_t seconds = wall_ns / 1000000000;
    if (seconds != latest.seconds || !latest.text[0])
        format_seconds(latest.text, latest.seconds = seconds);
    char *at = mempcpy(line->text, latest.text, SECONDS_BYTES);
    at = decimal_put_padded(at, wall_ns % 1000000000 / 1000, 6);
    line->count = (size_t)(stpcpy(at, "Z") - line->text);
}

/* Returns how many of the first @count bytes remain if no escape such as \x1b may be split. */
static size_t
whole_escape_bytes(const char *text, size_t count)
{
    for (size_t at = 0, step; at < count; at += step) {
        step = text[at] != '\\' ? 1 : text[at + 1] == 'x' ? 4 : 2;
        if (at + step > count)
            return at;
    }
    return count;
}

/* Ends the line, with "..." if it was cut. A control character of the format itself becomes '?'. */
static void
line_end(struct log_text *line)
{
    char *end = line->text + line->count;
    for (char *at = line->text; (at += plain_end(at, end, PLAIN_ANY) - at) < end; at++)
        if ((uint8_t)*at < ' ')
            *at = '?';
    for (char *at = line->text; (at = memchr(at, 0x7f, (size_t)(end - at)));)
        *at = '?';
    if (line->cut) {
        line->count = whole_escape_bytes(line->text, line->count - 3);
        memcpy(line->text + line->count, "...", 3);
        line->count += 3;
    }
    line->text[line->count++] = '\n';
}

/* Writes the line's head, and returns false instead if the line is not wanted. */
static bool
line_begin(struct log_text *line, enum skein_log_level level, const char *module, const char *event)
{
    struct skein_log_sink *sink = thread_sink;
    uint32_t suppressed;
    if (!sink || !log_levels_allow(sink, level, module))
        return false;
    uint64_t wall_ns = sink->wall_ns(sink->owner);
    if (!log_limit_allows(sink, module, event, wall_ns, &suppressed))
        return false;
    line->cut = false;
    line_put_time(line, wall_ns);
    log_put_word(line, skein_log_level_name(level));
    log_put_word(line, module);
    if (event[0])
        log_put_word(line, event);
    else
        log_put_raw(line, " \"\"", 3);
    if (suppressed > 0)
        log_put_fields(line, " suppressed=%" PRIu32, suppressed);
    return true;
}

const char *
log_module_in_progress(void)
{
    return module_in_progress;
}

static void
line_write(struct log_text *line, enum skein_log_level level, const char *module)
{
    struct skein_log_sink *sink = thread_sink;
    line_end(line);
    sink->counts.lines[level]++;
    module_in_progress = module;
    CALLBACK(sink->write(sink->owner, line->text, line->count));
    module_in_progress = NULL;
}

void
skein_log_line(enum skein_log_level level, const char *module, const char *event,
               const char *format, ...)
{
    struct log_text line;
    USAGE_REQUIRE(level < SKEIN_LOG_OFF, "`level` is out of range; pass a value of its enum");
    if (!line_begin(&line, level, module, event))
        return;
    if (format && *format) {
        va_list arguments;
        log_put_raw(&line, " ", 1);
        va_start(arguments, format);
        log_vput_fields(&line, format, arguments);
        va_end(arguments);
    }
    line_write(&line, level, module);
}

void
log_fields_line(enum skein_log_level level, const char *module, const char *event,
                const struct log_text *fields)
{
    struct log_text line;
    if (!line_begin(&line, level, module, event))
        return;
    log_put_raw(&line, " ", 1);
    log_put_raw(&line, fields->text, fields->count);
    line_write(&line, level, module);
}

size_t
log_loss_line(struct log_text *out, uint64_t wall_ns, uint64_t lost_count)
{
    out->cut = false;
    line_put_time(out, wall_ns);
    log_put_fields(out, " warn log \"lines were lost\" count=%" PRIu64, lost_count);
    line_end(out);
    return out->count;
}
