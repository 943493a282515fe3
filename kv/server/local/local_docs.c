/* SPDX-License-Identifier: Apache-2.0 */
/* COMMAND DOCS: turns the syntax in a command's row into Redis' tree of arguments, from which
 * redis-cli makes its hints. */
#include <ctype.h>
#include <string.h>

#include "kv/server/local.h"

#include "kv/command/command.h"

struct span {
    const char *at, *end;
};

/* Takes the text up to the next @separator that is outside any brackets. */
static struct span
take_part(struct span *rest, char separator)
{
    struct span part = {rest->at, rest->at};
    for (int depth = 0; part.end < rest->end && (depth || *part.end != separator); part.end++)
        depth += (*part.end == '[' || *part.end == '<') - (*part.end == ']' || *part.end == '>');
    rest->at = part.end + (part.end < rest->end);
    return part;
}

static uint64_t
count_parts(struct span text, char separator)
{
    uint64_t count = 0;
    for (; text.at < text.end; count++)
        take_part(&text, separator);
    return count;
}

static void
put_field(struct kv_local *local, const char *name, const char *text, size_t count)
{
    kv_local_bulk(local, name);
    kv_reply_bulk(local->out, text, count);
}

static const char *
type_of_word(struct span word)
{
    static const char *const keys[] = {"key", "newkey", "source", "destination"};
    const struct kv_arg arg = {(const uint8_t *)word.at, (size_t)(word.end - word.at)};
    for (size_t i = 0; i < BASE_COUNT_OF(keys) && islower(*word.at); i++)
        if (kv_local_is(&arg, keys[i]))
            return "key";
    return islower(*word.at) ? "string" : "pure-token";
}

static void put_arguments(struct kv_local *local, struct span text, char separator);

static void
put_argument(struct kv_local *local, struct span text)
{
    bool single = count_parts(text, ' ') == 1;
    bool multiple = single && text.end[-1] == '+', optional = single && *text.at == '[';
    text.end -= multiple;
    if (single && (*text.at == '[' || *text.at == '<'))
        text = (struct span){text.at + 1, text.end - 1};
    char separator = count_parts(text, '|') > 1 ? '|' : count_parts(text, ' ') > 1 ? ' ' : 0;
    const char *type = separator == '|' ? "oneof" : separator ? "block" : type_of_word(text);
    bool token = strcmp(type, "pure-token") == 0;
    size_t count = (size_t)(text.end - text.at);
    kv_local_map(local, 2u + (token || separator) + (optional || multiple));
    put_field(local, "name", separator ? type : text.at, separator ? strlen(type) : count);
    put_field(local, "type", type, strlen(type));
    if (token)
        put_field(local, "token", text.at, count);
    if (optional || multiple) {
        kv_local_bulk(local, "flags");
        kv_local_set(local, (uint64_t)optional + multiple);
    }
    if (optional)
        kv_reply_simple(local->out, "optional");
    if (multiple)
        kv_reply_simple(local->out, "multiple");
    if (separator)
        put_arguments(local, text, separator);
}

static void
put_arguments(struct kv_local *local, struct span text, char separator)
{
    kv_local_bulk(local, "arguments");
    kv_reply_array(local->out, count_parts(text, separator));
    while (text.at < text.end)
        put_argument(local, take_part(&text, separator));
}

void
kv_local_doc(struct kv_local *local, const struct kv_command *command)
{
    const char *syntax = command->syntax, *group = kv_group_name(command->group);
    kv_local_bulk(local, command->name);
    kv_local_map(local, syntax[0] ? 3 : 2);
    put_field(local, "summary", command->summary, strlen(command->summary));
    put_field(local, "group", group, strlen(group));
    if (syntax[0])
        put_arguments(local, (struct span){syntax, syntax + strlen(syntax)}, ' ');
}
