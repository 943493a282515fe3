/* SPDX-License-Identifier: Apache-2.0 */
/* A date is read word by word, in any order, so that the output of `date` and of logs fits. */
#include "cluster/history/moment.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <time.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/units.h"

#define WORD_BYTES 64
#define DIGITS "0123456789"
#define EXAMPLES                                                                                \
    "write it as \"2027-01-31 14:03:00\", \"14:03 UTC\", \"10 minutes ago\", or \"before ID\" " \
    "with an ID from skein history list"

struct date {
    const char *at; /* what is left of the text */
    int year, month, day, hour, minute, second, ms;
    int days_ago;
    bool has_clock, has_offset;
    int64_t offset_s;
    char zone[WORD_BYTES]; /* Area/City, or an abbreviation */
    const char *objection;
};

/* Reads up to @digits_max digits. **Returns** how many. */
static size_t
take_number(const char **at, size_t digits_max, uint64_t *out_number)
{
    size_t count = 0;
    for (*out_number = 0; count < digits_max && isdigit((unsigned char)**at); count++)
        *out_number = *out_number * 10 + (uint64_t)(*(*at)++ - '0');
    return count;
}

static bool
take_char(const char **at, char c)
{
    if (**at != c)
        return false;
    (*at)++;
    return true;
}

static int
take_fraction_ms(const char **at)
{
    uint64_t ms = 0;
    if ((**at != '.' && **at != ',') || !isdigit((unsigned char)(*at)[1]))
        return 0;
    (*at)++;
    for (size_t count = take_number(at, 3, &ms); count < 3; count++)
        ms *= 10;
    *at += strspn(*at, DIGITS);
    return (int)ms;
}

static void
take_word(const char **at, const char *others, char out[WORD_BYTES])
{
    size_t count = 0;
    while (**at && count + 1 < WORD_BYTES && (isalpha((unsigned char)**at) || strchr(others, **at)))
        out[count++] = *(*at)++;
    out[count] = '\0';
}

/* ---- ids, numbers and durations ---- */

static bool
parse_write(const char *at, struct moment *moment)
{
    uint64_t numbers[5];
    if (strncasecmp(at, "before", 6) == 0)
        at += 6 + strspn(at + 6, " :=");
    for (size_t i = 0; i < BASE_COUNT_OF(numbers); i++)
        if ((i > 0 && !take_char(&at, '-')) ||
            take_number(&at, i == 0 || i == 2 ? 18 : 9, &numbers[i]) == 0)
            return false;
    *moment = (struct moment){
        MOMENT_BEFORE,
        numbers[0],
        {(uint32_t)numbers[1], numbers[2], (uint32_t)numbers[3], (uint32_t)numbers[4]}};
    return *at == '\0' && numbers[0] > 0 && numbers[2] > 0;
}

/* Without "@", only numbers of ten and thirteen digits cannot be meant as a date or a duration. */
static bool
parse_since_1970(const char *at, uint64_t *out_ms)
{
    bool is_marked = take_char(&at, '@');
    size_t count = take_number(&at, 13, out_ms);
    if (count == 13 && !is_marked)
        return *at == '\0';
    *out_ms = *out_ms * 1000 + (uint64_t)take_fraction_ms(&at);
    return *at == '\0' && (is_marked ? count > 0 && count <= 11 : count == 10 && *out_ms < 2e12);
}

static uint64_t
unit_ms(const char *word)
{
    static const struct {
        const char *names;
        uint64_t ms;
    } units[] = {{" ms millisecond milliseconds ", 1},   {" s sec secs second seconds ", 1000},
                 {" m min mins minute minutes ", 60000}, {" h hr hrs hour hours ", 3600000},
                 {" d day days ", DAY_S * 1000},         {" w week weeks ", 7 * DAY_S * 1000}};
    char spaced[WORD_BYTES + 2];
    snprintf(spaced, sizeof spaced, " %s ", word);
    for (size_t i = 0; word[0] && i < BASE_COUNT_OF(units); i++)
        if (strcasestr(units[i].names, spaced))
            return units[i].ms;
    return 0;
}

static bool
parse_ago(const char *at, uint64_t now_ms, uint64_t *out_ms)
{
    char word[WORD_BYTES];
    uint64_t ago_ms = 0;
    for (bool has_unit = false; ago_ms <= now_ms; has_unit = true) {
        uint64_t count = 1, thousandths = 0;
        at += strspn(at, " ,");
        if (isdigit((unsigned char)*at)) {
            (void)take_number(&at, 9, &count);
            thousandths = (uint64_t)take_fraction_ms(&at);
        } else {
            take_word(&at, "", word);
            *out_ms = now_ms - ago_ms;
            if (strcasecmp(word, "a") != 0 && strcasecmp(word, "an") != 0)
                return has_unit && strcasecmp(word, "ago") == 0 && *at == '\0';
        }
        at += strspn(at, " ");
        take_word(&at, "", word);
        if (unit_ms(word) == 0)
            return false;
        ago_ms += count * unit_ms(word) + thousandths * unit_ms(word) / 1000;
    }
    return false;
}

/* ---- the words of a date ---- */

/* The place from 1 of the name that @word is, or begins with three letters of; else 0. */
static int
place_in(const char *const *names, size_t count, const char *word)
{
    for (size_t i = 0; i < count && strlen(word) >= 3; i++)
        if (strncasecmp(names[i], word, strlen(word)) == 0)
            return (int)i + 1;
    return 0;
}

static bool
take_half_day(struct date *date, bool is_pm)
{
    if (!date->has_clock || date->hour < 1 || date->hour > 12)
        return false;
    date->hour = date->hour % 12 + (is_pm ? 12 : 0);
    return true;
}

static bool
take_name(struct date *date)
{
    static const char *const months[] = {"january",   "february", "march",    "april",
                                         "may",       "june",     "july",     "august",
                                         "september", "october",  "november", "december"};
    static const char *const days[] = {"monday", "tuesday",  "wednesday", "thursday",
                                       "friday", "saturday", "sunday"};
    char word[WORD_BYTES];
    bool is_place = date->at[strcspn(date->at, " /")] == '/';
    take_word(&date->at, is_place ? "/_+-" DIGITS : "", word);
    int month = place_in(months, BASE_COUNT_OF(months), word);
    if (month && !date->month) {
        date->month = month;
    } else if (place_in(days, BASE_COUNT_OF(days), word)) {
        date->days_ago = -1; /* it is no date by itself */
    } else if (strcasecmp(word, "am") == 0 || strcasecmp(word, "pm") == 0) {
        return take_half_day(date, tolower(word[0]) == 'p');
    } else if (strcasecmp(word, "yesterday") == 0 || strcasecmp(word, "today") == 0) {
        date->days_ago = strcasecmp(word, "yesterday") == 0;
    } else if (strcasecmp(word, "z") == 0 || strcasecmp(word, "utc") == 0 ||
               strcasecmp(word, "gmt") == 0) {
        if (date->has_offset && date->offset_s != 0)
            return false;
        date->has_offset = true;
    } else if (strcasecmp(word, "t") != 0 && strcasecmp(word, "at") != 0) {
        if (date->zone[0] || !date->has_clock)
            return false;
        memcpy(date->zone, word, sizeof word);
    }
    return true;
}

static bool
take_offset(struct date *date)
{
    int64_t sign = *date->at++ == '-' ? -1 : 1;
    uint64_t hours, minutes = 0;
    if (!date->has_clock || date->offset_s != 0 || take_number(&date->at, 2, &hours) == 0)
        return false;
    if ((take_char(&date->at, ':') || isdigit((unsigned char)*date->at)) &&
        take_number(&date->at, 2, &minutes) != 2)
        return false;
    date->has_offset = true;
    date->offset_s = sign * (int64_t)(hours * 3600 + minutes * 60);
    return hours <= 14 && minutes < 60;
}

static bool
take_clock(struct date *date, uint64_t hour)
{
    uint64_t minute = 0, second = 0;
    if (date->has_clock || (take_char(&date->at, ':') && take_number(&date->at, 2, &minute) != 2))
        return false;
    if (take_char(&date->at, ':')) {
        if (take_number(&date->at, 2, &second) != 2)
            return false;
        date->ms = take_fraction_ms(&date->at);
    }
    date->has_clock = true;
    date->hour = (int)hour;
    date->minute = (int)minute;
    date->second = (int)second;
    return true;
}

static bool
take_digits(struct date *date)
{
    uint64_t first, month, day;
    size_t count = take_number(&date->at, 4, &first);
    const char *next = date->at + strspn(date->at, " ");
    char between = *date->at;
    if (count <= 2 &&
        (between == ':' || strncasecmp(next, "am", 2) == 0 || strncasecmp(next, "pm", 2) == 0))
        return take_clock(date, first);
    if (between && strchr("-/.", between) && isdigit((unsigned char)date->at[1])) {
        if (count != 4)
            date->objection = "its day and month could be either way round; begin with the year";
        date->at++;
        if (count != 4 || date->month || take_number(&date->at, 2, &month) == 0 ||
            !take_char(&date->at, between) || take_number(&date->at, 2, &day) == 0)
            return false;
        date->year = (int)first;
        date->month = (int)month;
        date->day = (int)day;
        return month > 0 && day > 0;
    }
    int *field = count == 4 ? &date->year : &date->day;
    if (*field || first == 0 || count == 3 || isdigit((unsigned char)between))
        return false;
    *field = (int)first;
    return true;
}

static bool
take_words(struct date *date)
{
    bool fits = true;
    while (fits && *(date->at += strspn(date->at, " ,_")) != '\0') {
        if (isdigit((unsigned char)*date->at))
            fits = take_digits(date);
        else if (*date->at == '+' || *date->at == '-')
            fits = take_offset(date);
        else
            fits = isalpha((unsigned char)*date->at) && take_name(date);
    }
    if (fits && !date->has_clock && (date->day || date->days_ago))
        date->objection = "it lacks the time of day";
    return fits && date->has_clock && !date->day == !date->month && (date->day || !date->year) &&
           (date->day ? date->days_ago <= 0 : date->days_ago >= 0);
}

/* ---- zones ---- */

/* The seconds since 1970 that the date would be in UTC. False if there is no such date. */
static bool
count_seconds(const struct date *date, uint64_t now_ms, int64_t *out_seconds)
{
    struct tm today, given;
    time_t now = (time_t)(now_ms / 1000) + date->offset_s;
    if (!(date->has_offset ? gmtime_r(&now, &today) : localtime_r(&now, &today)))
        return false;
    given = (struct tm){.tm_year = date->year ? date->year - 1900 : today.tm_year,
                        .tm_mon = date->month ? date->month - 1 : today.tm_mon,
                        .tm_mday = date->day ? date->day : today.tm_mday,
                        .tm_hour = date->hour,
                        .tm_min = date->minute,
                        .tm_sec = date->second};
    struct tm normal = given;
    *out_seconds = timegm(&normal) - (date->days_ago > 0 ? DAY_S : 0);
    return normal.tm_mon == given.tm_mon && normal.tm_mday == given.tm_mday &&
           normal.tm_hour == given.tm_hour && normal.tm_min == given.tm_min &&
           *out_seconds > 2 * DAY_S;
}

/* In the process's zone. Around a change of summer time, either of two offsets may apply. */
static bool
resolve_local(struct date *date, bool has_abbreviation, int64_t *seconds)
{
    int64_t found = 0, local_s = *seconds;
    for (int64_t side = -1; side <= 1; side += 2) {
        struct tm near, there;
        if (!localtime_r(&(time_t){local_s + side * DAY_S}, &near))
            continue;
        time_t candidate = local_s - near.tm_gmtoff;
        if (!localtime_r(&candidate, &there) || there.tm_gmtoff != near.tm_gmtoff ||
            (has_abbreviation && strcasecmp(there.tm_zone, date->zone) != 0))
            continue;
        if (found && found != candidate) {
            date->objection = "that time occurs twice, because the clocks were set back; add its "
                              "offset, such as +02:00";
            return false;
        }
        found = *seconds = candidate;
    }
    if (!found && has_abbreviation)
        date->objection = "such an abbreviation can stand for several zones, and is not this "
                          "machine's; give an offset such as +02:00, or a name such as "
                          "Europe/Paris";
    else if (!found)
        date->objection = "that time does not exist, because the clocks were set forward";
    return found != 0;
}

static bool
resolve(struct date *date, uint64_t now_ms, int64_t *out_seconds)
{
    tzset();
    if (!count_seconds(date, now_ms, out_seconds)) {
        date->objection = "there is no such date or time";
        return false;
    }
    *out_seconds -= date->offset_s;
    return date->has_offset ||
           resolve_local(date, date->zone[0] && !strchr(date->zone, '/'), out_seconds);
}

/* The C library takes a zone that it does not know for UTC. */
static bool
resolve_in_zone(struct date *date, uint64_t now_ms, int64_t *out_seconds)
{
    char path[4096];
    snprintf(path, sizeof path, "%.3000s/%s",
             getenv("TZDIR") ? getenv("TZDIR") : "/usr/share/zoneinfo", date->zone);
    size_t count = strlen(path);
    bool is_there = access(path, R_OK) == 0;
    snprintf(path + count, sizeof path - count, "/.");
    if (!is_there || access(path, F_OK) == 0) {
        date->objection = "this machine does not know that zone; give an offset such as +02:00";
        return false;
    }
    char *before = getenv("TZ") ? mem_strdup(getenv("TZ")) : NULL;
    bool is_resolved = setenv("TZ", date->zone, 1) == 0 && resolve(date, now_ms, out_seconds);
    (void)(before ? setenv("TZ", before, 1) : unsetenv("TZ"));
    tzset();
    mem_free(before);
    return is_resolved;
}

bool
moment_parse(const char *text, uint64_t now_ms, struct moment *out_moment, char out_why[512])
{
    struct date date = {.at = text};
    int64_t seconds = 0;
    if (parse_write(text, out_moment))
        return true;
    *out_moment = (struct moment){MOMENT_TIME, now_ms};
    if (strcasecmp(text, "latest") == 0 || strcasecmp(text, "now") == 0) {
        out_moment->kind = MOMENT_LATEST;
        return true;
    }
    if (parse_since_1970(text, &out_moment->time_ms) ||
        parse_ago(text, now_ms, &out_moment->time_ms))
        return true;
    bool is_known = take_words(&date);
    if (is_known && strchr(date.zone, '/') && !date.has_offset)
        is_known = resolve_in_zone(&date, now_ms, &seconds);
    else if (is_known)
        is_known = resolve(&date, now_ms, &seconds);
    out_moment->time_ms = (uint64_t)seconds * 1000 + (uint64_t)date.ms;
    if (!is_known)
        snprintf(out_why, 512, "\"%.80s\" is not one point in time: %s", text,
                 date.objection ? date.objection : EXAMPLES);
    return is_known;
}

const char *
moment_format_time(uint64_t time_ms, char out[MOMENT_TEXT_BYTES])
{
    char day[40] = "?", offset[16] = "";
    struct tm local;
    if (localtime_r(&(time_t){(time_t)(time_ms / 1000)}, &local)) {
        strftime(day, sizeof day, "%Y-%m-%d %H:%M:%S", &local);
        strftime(offset, sizeof offset, "%z", &local);
    }
    snprintf(out, MOMENT_TEXT_BYTES, "%s.%03u %s", day, (unsigned)(time_ms % 1000), offset);
    return out;
}

const char *
moment_format_write(uint64_t time_ms, const struct history_write_id *write,
                    char out[MOMENT_TEXT_BYTES])
{
    snprintf(out, MOMENT_TEXT_BYTES, "%" PRIu64 "-%" PRIu32 "-%" PRIu64 "-%" PRIu32 "-%" PRIu32,
             time_ms, write->partition, write->index, write->ordinal, write->position);
    return out;
}
