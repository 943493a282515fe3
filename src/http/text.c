/* SPDX-License-Identifier: Apache-2.0 */
#include "http/text.h"

#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/text/hex.h"
#include "http/scan.h"

const char http_token_chars[256] = {
    ['!'] = '!', ['#'] = '#', ['$'] = '$', ['%'] = '%', ['&'] = '&', ['\''] = '\'', ['*'] = '*',
    ['+'] = '+', ['-'] = '-', ['.'] = '.', ['^'] = '^', ['_'] = '_', ['`'] = '`',   ['|'] = '|',
    ['~'] = '~', ['0'] = '0', ['1'] = '1', ['2'] = '2', ['3'] = '3', ['4'] = '4',   ['5'] = '5',
    ['6'] = '6', ['7'] = '7', ['8'] = '8', ['9'] = '9', ['a'] = 'a', ['b'] = 'b',   ['c'] = 'c',
    ['d'] = 'd', ['e'] = 'e', ['f'] = 'f', ['g'] = 'g', ['h'] = 'h', ['i'] = 'i',   ['j'] = 'j',
    ['k'] = 'k', ['l'] = 'l', ['m'] = 'm', ['n'] = 'n', ['o'] = 'o', ['p'] = 'p',   ['q'] = 'q',
    ['r'] = 'r', ['s'] = 's', ['t'] = 't', ['u'] = 'u', ['v'] = 'v', ['w'] = 'w',   ['x'] = 'x',
    ['y'] = 'y', ['z'] = 'z', ['A'] = 'a', ['B'] = 'b', ['C'] = 'c', ['D'] = 'd',   ['E'] = 'e',
    ['F'] = 'f', ['G'] = 'g', ['H'] = 'h', ['I'] = 'i', ['J'] = 'j', ['K'] = 'k',   ['L'] = 'l',
    ['M'] = 'm', ['N'] = 'n', ['O'] = 'o', ['P'] = 'p', ['Q'] = 'q', ['R'] = 'r',   ['S'] = 's',
    ['T'] = 't', ['U'] = 'u', ['V'] = 'v', ['W'] = 'w', ['X'] = 'x', ['Y'] = 'y',   ['Z'] = 'z',
};

size_t
http_token_bytes(const char *text)
{
    size_t count = 0;
    while (http_token_chars[(uint8_t)text[count]])
        count++;
    return text[count] ? 0 : count;
}

static bool
ends_value(uint8_t c)
{
    return (c < 0x20 && c != '\t') || c == 0x7f;
}

size_t
http_value_span(const char *data, size_t count)
{
    size_t at = 0;
#if HAVE_LANES
    for (; at + sizeof(lanes) <= count; at += sizeof(lanes)) {
        lanes text = lanes_load(data + at);
        uint64_t found =
            lanes_found((http_mark_between(text, 0, 0x1f) & (text != '\t')) | (text == 0x7f));
        if (found)
            return at + (size_t)lanes_first(found);
    }
#endif
    if (http_is_usual(data + at, count - at, HTTP_USUAL_VALUE))
        return count;
    while (at < count && !ends_value((uint8_t)data[at]))
        at++;
    return at;
}

static int
lower(char c)
{
    return c >= 'A' && c <= 'Z' ? c + ('a' - 'A') : c;
}

const char *
http_skip_prefix(const char *text, const char *prefix)
{
    for (; *prefix; text++, prefix++)
        if (*text != *prefix && lower(*text) != lower(*prefix))
            return NULL;
    return text;
}

bool
http_same(const char *a, const char *b)
{
    if ((a[0] ^ b[0]) & ~0x20) /* most names differ in their first letter */
        return false;
    const char *rest = http_skip_prefix(a, b);
    return rest && !*rest;
}

const char *
http_list_find(const char *list, const char *token)
{
    while (list) {
        const char *rest = http_skip_prefix(list + strspn(list, ", \t"), token);
        if (rest) {
            rest += strspn(rest, " \t");
            if (!*rest || *rest == ',' || *rest == ';')
                return rest;
        }
        list = strchr(list + strspn(list, ", \t"), ',');
    }
    return NULL;
}

/* @rest is what follows a token in its list. The weight may come after other parameters. */
static unsigned
weight_at(const char *rest)
{
    const char *at = NULL;
    for (; !at && *rest == ';'; rest += strcspn(rest, ";,")) {
        rest += strspn(rest, "; \t");
        at = http_skip_prefix(rest, "q=");
    }
    if (!at || (*at >= '1' && *at <= '9'))
        return 1000;
    at += strspn(at, "0");
    if (*at++ != '.')
        return 0;
    unsigned weight = 0;
    for (unsigned unit = 100; unit > 0 && *at >= '0' && *at <= '9'; unit /= 10)
        weight += unit * (unsigned)(*at++ - '0');
    return weight;
}

unsigned
http_list_weight(const char *list, const char *token)
{
    const char *rest = http_list_find(list, token);
    unsigned weight = 0;
    if (!rest && (rest = http_list_find(list, "*")))
        return weight_at(rest);
    for (; rest; rest = http_list_find(strchr(rest, ','), token))
        if (weight_at(rest) > weight)
            weight = weight_at(rest);
    return weight;
}

int
http_hex(char c)
{
    return hex_digit(c);
}

const char *
http_parse_digits(const char *text, uint64_t *out_value)
{
    uint64_t value = 0;
    const char *at = text;
    for (; *at >= '0' && *at <= '9'; at++) {
        if (value >= INT64_MAX / 10)
            return NULL;
        value = value * 10 + (uint64_t)(*at - '0');
    }
    *out_value = value;
    return at > text ? at : NULL;
}

bool
http_parse_length(const char *text, uint64_t *out_value)
{
    uint64_t value;
    const char *end = http_parse_digits(text, &value);
    if (!end || *end)
        return false;
    *out_value = value;
    return true;
}

size_t
http_format_number(char *out, uint64_t value)
{
    size_t count = 1;
    for (uint64_t rest = value; rest >= 10; rest /= 10)
        count++;
    for (size_t i = count; i-- > 0; value /= 10)
        out[i] = (char)('0' + value % 10);
    return count;
}

void
http_format_date(char out[HTTP_DATE_BYTES + 1], uint64_t wall_ns)
{
    /* Format the date by hand, because strftime would follow the program's locale. */
    static const char days[] = "SunMonTueWedThuFriSat";
    static const char months[] = "JanFebMarAprMayJunJulAugSepOctNovDec";
    time_t seconds = (time_t)(wall_ns / 1000000000);
    struct tm tm;
    gmtime_r(&seconds, &tm);
    const int year = tm.tm_year + 1900;
    const struct {
        int offset, value;
    } pairs[] = {{5, tm.tm_mday},  {12, year / 100}, {14, year % 100},
                 {17, tm.tm_hour}, {20, tm.tm_min},  {23, tm.tm_sec}};
    memcpy(out, "Www, dd Mmm yyyy hh:mm:ss GMT", HTTP_DATE_BYTES + 1);
    memcpy(out, days + 3 * (size_t)tm.tm_wday, 3);
    memcpy(out + 8, months + 3 * (size_t)tm.tm_mon, 3);
    for (size_t i = 0; i < sizeof(pairs) / sizeof(pairs[0]); i++) {
        out[pairs[i].offset] = (char)('0' + pairs[i].value / 10);
        out[pairs[i].offset + 1] = (char)('0' + pairs[i].value % 10);
    }
}

bool
http_parse_date(const char *text, uint64_t *out_seconds)
{
    static const char months[] = "JanFebMarAprMayJunJulAugSepOctNovDec";
    static const size_t offsets[] = {5, 12, 17, 20, 23};
    uint64_t numbers[5];
    if (strlen(text) != HTTP_DATE_BYTES)
        return false;
    for (size_t i = 0; i < 5; i++)
        if (!http_parse_digits(text + offsets[i], &numbers[i]) || numbers[i] > 9999)
            return false;
    const char *month = memmem(months, sizeof(months) - 1, text + 8, 3);
    if (!month || numbers[1] < 1971)
        return false;
    struct tm date = {.tm_mday = (int)numbers[0],
                      .tm_mon = (int)(month - months) / 3,
                      .tm_year = (int)numbers[1] - 1900,
                      .tm_hour = (int)numbers[2],
                      .tm_min = (int)numbers[3],
                      .tm_sec = (int)numbers[4]};
    *out_seconds = (uint64_t)timegm(&date);
    return true;
}

bool
http_is_authority(const char *text)
{
    if (http_is_usual(text, strlen(text), HTTP_USUAL_AUTHORITY))
        return true;
    for (; *text; text++) {
        char c = *text;
        bool usual = (c >= '0' && c <= ':') || (lower(c) >= 'a' && lower(c) <= 'z') || c == '.';
        if (!usual && !strchr("-_~[]%!$&'()*+,;=", c))
            return false;
    }
    return true;
}
