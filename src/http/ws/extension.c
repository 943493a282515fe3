/* SPDX-License-Identifier: Apache-2.0 */
#include "http/ws/extension.h"

#include <string.h>
#include <strings.h>

struct word {
    const char *text;
    size_t length;
};

/* A token or a quoted string, without the white space around it. */
static struct word
take_word(const char **text)
{
    const char *at = *text + strspn(*text, " \t");
    bool quoted = *at == '"';
    struct word word = {at + quoted, strcspn(at + quoted, quoted ? "\"" : " \t;,=")};
    at = word.text + word.length;
    at += quoted && *at == '"';
    *text = at + strspn(at, " \t");
    return word;
}

static bool
is(struct word word, const char *name)
{
    return word.length == strlen(name) && strncasecmp(word.text, name, word.length) == 0;
}

static bool
set_flag(bool *flag, const struct word *value)
{
    bool valid = !*flag && !value;
    *flag = true;
    return valid;
}

static bool
set_bits(int *bits, const struct word *value)
{
    static const char *const names[] = {"8", "9", "10", "11", "12", "13", "14", "15"};
    if (*bits != 0)
        return false;
    *bits = -1;
    for (int i = 0; value && i < 8; i++)
        if (is(*value, names[i]))
            *bits = 8 + i;
    return !value || *bits > 0;
}

static bool
take_parameter(const char **text, struct ws_extension *extension)
{
    struct word name = take_word(text), given;
    const struct word *value = NULL;
    if (**text == '=') {
        ++*text;
        given = take_word(text);
        value = &given;
    }
    if (is(name, "server_no_context_takeover"))
        return set_flag(&extension->server_no_context, value);
    if (is(name, "client_no_context_takeover"))
        return set_flag(&extension->client_no_context, value);
    if (is(name, "server_max_window_bits"))
        return value && set_bits(&extension->server_bits, value);
    return is(name, "client_max_window_bits") && set_bits(&extension->client_bits, value);
}

bool
ws_extension_next(const char **text, struct ws_extension *out_extension)
{
    *out_extension = (struct ws_extension){0};
    bool valid = is(take_word(text), "permessage-deflate");
    while (**text == ';') {
        ++*text;
        valid &= take_parameter(text, out_extension);
    }
    valid &= **text == ',' || **text == '\0';
    *text += strcspn(*text, ",");
    *text += **text == ',';
    return valid;
}
