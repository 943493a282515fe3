/* SPDX-License-Identifier: Apache-2.0 */
/* The parsers for lists, choices and log levels. */
#include <ctype.h>
#include <inttypes.h>
#include <string.h>
#include <strings.h>

#include "base/usage.h"
#include "base/text/utf8.h"
#include "skein/config.h"
#include "skein/log.h"

/* Moves *@at to the next item, and returns its length, or 0 at the end of the text. */
static size_t
next_item(const char **at)
{
    while (**at == ',' || isspace((unsigned char)**at))
        ++*at;
    size_t bytes = strcspn(*at, ",\r\n");
    while (bytes > 0 && isspace((unsigned char)(*at)[bytes - 1]))
        bytes--;
    return bytes;
}

/* Whether a list is written as in a file, ["a"] or [a, b], or has kept the quotes of "a,b". Its
 * first and last items would silently include those signs. [::1],[::2] is an ordinary list. */
static bool
is_enclosed(const char *text)
{
    size_t first_bytes = next_item(&text);
    if (first_bytes == 0 || !strchr("[\"'", text[0]))
        return false;
    if (text[0] == '[' && (text[1] == '"' || text[1] == '\''))
        return true;
    int closing = text[0] == '[' ? ']' : text[0];
    return !memchr(text + 1, closing, first_bytes - 1) && strchr(text + first_bytes, closing);
}

int
skein_option_list(const struct skein_option *option, const char *text, void *field,
                  char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct skein_text_list *list = field;
    USAGE_REQUIRE(option->field_bytes == sizeof(*list),
                  "the option's field has another type; make it a struct skein_text_list");
    uint64_t min = option->min, max = option->max;
    size_t count = 0, used_bytes = 0, bytes;
    if (max == 0 || max > SKEIN_TEXT_LIST_COUNT_MAX)
        max = SKEIN_TEXT_LIST_COUNT_MAX;
    if (option->repeats) {
        min = 0;
        count = list->count;
        used_bytes = list->used_bytes;
    }
    text += utf8_mark_bytes(text, strlen(text));
    if (is_enclosed(text)) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX,
                 "a list such as a,b,c, without brackets or quotes around it");
        return -SKEIN_EINVALID;
    }

    /* Measure first, because a refused value must leave the list as it was. */
    for (const char *at = text; (bytes = next_item(&at)) > 0; at += bytes) {
        count++;
        used_bytes += bytes + 1;
    }
    if (count < min || count > max || used_bytes > sizeof(list->storage)) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX,
                 "a list of %" PRIu64 " to %" PRIu64
                 " items, separated by commas, with fewer than %zu bytes in all",
                 min, max, sizeof(list->storage));
        return -SKEIN_EINVALID;
    }
    if (!option->repeats)
        list->count = list->used_bytes = 0;
    for (const char *at = text; (bytes = next_item(&at)) > 0; at += bytes) {
        char *item = memcpy(list->storage + list->used_bytes, at, bytes);
        item[bytes] = '\0';
        list->items[list->count++] = item;
        list->used_bytes += bytes + 1;
    }
    list->items[list->count] = NULL;
    return 0;
}

static void
store_position(void *field, size_t field_bytes, uint32_t position)
{
    switch (field_bytes) {
    case sizeof(uint8_t):
        *(uint8_t *)field = (uint8_t)position;
        break;
    case sizeof(uint16_t):
        *(uint16_t *)field = (uint16_t)position;
        break;
    case sizeof(uint32_t):
        *(uint32_t *)field = position;
        break;
    case sizeof(uint64_t):
        *(uint64_t *)field = position;
        break;
    default:
        usage_fail("skein_option_choice", "the option's field is not an integer; make it an enum");
    }
}

int
skein_option_choice(const struct skein_option *option, const char *text, void *field,
                    char out_why[SKEIN_WHY_BYTES_MAX])
{
    USAGE_REQUIRE(option->value && strchr(option->value, '|'),
                  "the row's `value` lists no words; write them as in \"fast|safe\"");
    const char *word = option->value;
    out_why[0] = '\0';
    for (uint32_t position = 0; *word; position++) {
        size_t bytes = strcspn(word, "|"), used = strlen(out_why);
        if (strlen(text) == bytes && strncasecmp(text, word, bytes) == 0) {
            store_position(field, option->field_bytes, position);
            return 0;
        }
        const char *separator = word[bytes] ? ", " : " or ";
        snprintf(out_why + used, 256 - used, "%s%.*s", used ? separator : "", (int)bytes, word);
        word += bytes + (word[bytes] == '|');
    }
    return -SKEIN_EINVALID;
}

int
skein_option_log_levels(const struct skein_option *option, const char *text, void *field,
                        char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct skein_log_levels levels = {.fallback = SKEIN_LOG_INFO};
    USAGE_REQUIRE(option->field_bytes == sizeof(levels),
                  "the option's field has another type; make it a struct skein_log_levels");
    int rc = skein_log_levels_parse(&levels, text, out_why);
    if (rc == 0)
        *(struct skein_log_levels *)field = levels;
    return rc;
}
