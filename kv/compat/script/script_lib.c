/* SPDX-License-Identifier: Apache-2.0 */
/* The functions that scripts of release 0.1.0 may call: redis.*, and those of Lua's libraries that
 * have one answer on every machine. */
#include <math.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "kv/machine/exec.h"
#include "kv/compat/script/script_internal.h"

static const struct {
    const char *library, *name;
    enum script_function function;
} functions[] = {
    {"redis", "call", SCRIPT_CALL},
    {"redis", "pcall", SCRIPT_PCALL},
    {"redis", "error_reply", SCRIPT_ERROR_REPLY},
    {"redis", "status_reply", SCRIPT_STATUS_REPLY},
    {"redis", "replicate_commands", SCRIPT_REPLICATE_COMMANDS},
    {"redis", "log", SCRIPT_LOG},
    {"", "tonumber", SCRIPT_TONUMBER},
    {"", "tostring", SCRIPT_TOSTRING},
    {"", "type", SCRIPT_TYPE},
    {"", "error", SCRIPT_ERROR},
    {"", "assert", SCRIPT_ASSERT},
    {"", "unpack", SCRIPT_UNPACK},
    {"", "ipairs", SCRIPT_IPAIRS},
    {"", "pairs", SCRIPT_PAIRS},
    {"math", "floor", SCRIPT_FLOOR},
    {"math", "ceil", SCRIPT_CEIL},
    {"math", "abs", SCRIPT_ABS},
    {"math", "max", SCRIPT_MAX},
    {"math", "min", SCRIPT_MIN},
    {"string", "sub", SCRIPT_SUB},
    {"string", "len", SCRIPT_LEN},
    {"string", "lower", SCRIPT_LOWER},
    {"string", "upper", SCRIPT_UPPER},
    {"table", "insert", SCRIPT_INSERT},
    {"table", "remove", SCRIPT_REMOVE},
    {"table", "concat", SCRIPT_CONCAT},
    {"table", "getn", SCRIPT_GETN},
};

static bool
is(struct kv_arg word, const char *name)
{
    return word.count == strlen(name) && (!word.count || memcmp(word.data, name, word.count) == 0);
}

int
script_function_find(struct kv_arg library, struct kv_arg name)
{
    for (size_t i = 0; i < BASE_COUNT_OF(functions); i++)
        if (is(library, functions[i].library) && is(name, functions[i].name))
            return (int)functions[i].function;
    return -1;
}

static const char *
name_of(enum script_function function)
{
    for (size_t i = 0; i < BASE_COUNT_OF(functions); i++)
        if (functions[i].function == function)
            return functions[i].name;
    skein_unreachable();
}

/* What a function is called with. */
struct called {
    struct script *script;
    enum script_function function;
    const struct script_value *argv;
    uint32_t argc;
};

static bool
wrong(const struct called *called, uint32_t at, const char *wanted)
{
    return script_fail(called->script, "bad argument #%u to '%s' (%s expected, got %s)", at + 1,
                       name_of(called->function), wanted,
                       at < called->argc ? script_type_name(&called->argv[at]) : "no value");
}

static bool
number_at(const struct called *called, uint32_t at, double *out_number)
{
    if (at < called->argc && script_to_number(&called->argv[at], out_number))
        return true;
    (void)wrong(called, at, "number");
    return false;
}

static bool
text_at(const struct called *called, uint32_t at, char room[SCRIPT_NUMBER_BYTES],
        struct kv_arg *out_text)
{
    if (at < called->argc && script_to_text(&called->argv[at], room, out_text))
        return true;
    (void)wrong(called, at, "string");
    return false;
}

static bool
table_at(const struct called *called, uint32_t at, struct script_table **out_table)
{
    if (at < called->argc && called->argv[at].type == SCRIPT_TABLE) {
        *out_table = called->argv[at].table;
        return true;
    }
    (void)wrong(called, at, "table");
    return false;
}

/* ---- redis ---- */

/* {ok = text} or {err = text} */
static bool
told(struct script *script, const char *field, struct kv_arg text, struct script_value *out)
{
    struct script_table *table = script_table_new(script);
    struct script_value key = script_text(field, strlen(field));
    if (!table)
        return false;
    *out = (struct script_value){.type = SCRIPT_TABLE, .table = table};
    return script_table_set(script, table, &key, script_copy(script, text.data, text.count));
}

/* One element of a reply, at *@at, which moves behind it. Arrays are the caller's. */
static bool
take_element(struct script *script, struct kv_arg reply, size_t *at, struct script_value *out)
{
    const uint8_t *line = reply.data + *at;
    const uint8_t *end = *at < reply.count ? memchr(line, '\r', reply.count - *at) : NULL;
    skein_assert(end); /* the machine's own reply */
    struct kv_arg text = {line + 1, (size_t)(end - line) - 1};
    int64_t number = 0;
    *at += text.count + 3;
    if (line[0] == '+')
        return told(script, "ok", text, out);
    if (line[0] == '-')
        return told(script, "err", text, out);
    bool valid = kv_exec_parse_integer(text, &number);
    skein_assert(valid);
    if (line[0] == ':') {
        *out = script_number((double)number);
    } else if (number < 0) {
        *out = script_boolean(false);
    } else {
        skein_assert(line[0] == '$');
        *out = script_copy(script, reply.data + *at, (size_t)number);
        *at += (size_t)number + 2;
    }
    return !script->failed;
}

/* No command of the store nests its reply deeper than one array. */
static bool
take_reply(struct script *script, struct kv_arg reply, struct script_value *out)
{
    size_t at = 0;
    if (reply.data[0] != '*')
        return take_element(script, reply, &at, out);
    struct script_table *table = script_table_new(script);
    if (!table)
        return false;
    at = (size_t)((const uint8_t *)memchr(reply.data, '\n', reply.count) - reply.data) + 1;
    while (at < reply.count) {
        struct script_value key = script_number(table->count + 1.0), element;
        if (!take_element(script, reply, &at, &element) ||
            !script_table_set(script, table, &key, element))
            return false;
    }
    *out = (struct script_value){.type = SCRIPT_TABLE, .table = table};
    return true;
}

/* A reply is the value of redis.call and redis.pcall, but for an error, which ends the script when
 * it is not asked for. */
static bool
answer(const struct called *called, struct kv_arg reply, struct script_value *out)
{
    struct script *script = called->script;
    if (!take_reply(script, reply, out))
        return false;
    if (reply.data[0] != '-' || called->function == SCRIPT_PCALL)
        return true;
    script->failed = true;
    script->raised = script_table_field(script, out->table, "err").string;
    return false;
}

static bool
refuse(const struct called *called, const char *reply, struct script_value *out)
{
    return answer(called, (struct kv_arg){(const uint8_t *)reply, strlen(reply)}, out);
}

/* As Redis gives numbers to commands: with all their digits. false: it is none, and no string. */
static bool
command_text(struct script *script, const struct script_value *value, struct kv_arg *out_text)
{
    char text[SCRIPT_NUMBER_BYTES];
    if (value->type == SCRIPT_STRING) {
        *out_text = value->string;
        return true;
    }
    if (value->type != SCRIPT_NUMBER || isnan(value->number))
        return false;
    int count = snprintf(text, sizeof(text), "%.17g", value->number);
    struct script_value copy = script_copy(script, text, (size_t)count);
    *out_text = copy.string;
    return !script->failed;
}

static bool
command(const struct called *called, struct script_value *out)
{
    struct script *script = called->script;
    struct kv_arg reply, *argv = script_alloc(script, (called->argc + 1) * sizeof(*argv));
    if (!argv)
        return false;
    if (called->argc == 0)
        return refuse(called,
                      "-ERR Please specify at least one argument for this redis lib call\r\n", out);
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < called->argc; i++) {
        if (!command_text(script, &called->argv[i], &argv[i]))
            return !script->failed &&
                   refuse(called,
                          "-ERR Lua redis lib command arguments must be strings or integers\r\n",
                          out);
        bytes += argv[i].count;
    }
    if (!script_charge(script, 50 + 10 * called->argc + bytes / SCRIPT_STEP_BYTES) ||
        !script->host(script, argv, called->argc, &reply) ||
        !script_charge(script, reply.count / SCRIPT_STEP_BYTES))
        return false;
    return answer(called, reply, out);
}

static bool
error(const struct called *called)
{
    char room[SCRIPT_NUMBER_BYTES];
    struct kv_arg text = {(const uint8_t *)"nil", 3};
    struct script *script = called->script;
    uint32_t at = called->function == SCRIPT_ASSERT;
    if (called->argc > at && called->argv[at].type == SCRIPT_TABLE) {
        struct script_value field = script_table_field(script, called->argv[at].table, "err");
        if (field.type == SCRIPT_STRING && field.string.count) {
            script->failed = true;
            script->raised = field.string;
            return false;
        }
    }
    if (called->argc > at)
        (void)script_to_text(&called->argv[at], room, &text);
    else if (at)
        return script_fail(script, "assertion failed!");
    return script_fail(script, "%.*s", (int)(text.count < 200 ? text.count : 200),
                       (const char *)text.data);
}

/* ---- numbers and strings ---- */

static bool
mathematics(const struct called *called, struct script_value *out)
{
    double number, other;
    if (!number_at(called, 0, &number))
        return false;
    for (uint32_t i = 1; i < called->argc; i++) {
        if (called->function != SCRIPT_MAX && called->function != SCRIPT_MIN)
            break;
        if (!number_at(called, i, &other))
            return false;
        if (called->function == SCRIPT_MAX ? other > number : other < number)
            number = other;
    }
    if (called->function == SCRIPT_FLOOR)
        number = script_floor(number);
    else if (called->function == SCRIPT_CEIL)
        number = -script_floor(-number);
    else if (called->function == SCRIPT_ABS)
        number = number < 0 ? -number : number;
    *out = script_number(number);
    return true;
}

/* string.sub: places from 1 on, from the end when negative. */
static bool
part(const struct called *called, struct kv_arg text, struct script_value *out)
{
    double from, to = -1, count = (double)text.count;
    if (!number_at(called, 1, &from) || (called->argc > 2 && !number_at(called, 2, &to)))
        return false;
    from = from < 0 ? count + from + 1 : from;
    to = to < 0 ? count + to + 1 : to;
    from = from < 1 ? 1 : from;
    to = to > count ? count : to;
    if (!(from <= to)) {
        *out = script_text("", 0);
        return true;
    }
    size_t first = (size_t)from, last = (size_t)to;
    *out = script_text(text.data + first - 1, last - first + 1);
    return true;
}

static bool
string(const struct called *called, struct script_value *out)
{
    char room[SCRIPT_NUMBER_BYTES];
    struct kv_arg text;
    if (!text_at(called, 0, room, &text))
        return false;
    if (called->function == SCRIPT_LEN) {
        *out = script_number((double)text.count);
        return true;
    }
    struct script_value copy = script_copy(called->script, text.data, text.count);
    if (called->script->failed)
        return false;
    if (called->function == SCRIPT_SUB)
        return part(called, copy.string, out);
    uint8_t *own = script_alloc(called->script, text.count + 1);
    if (!own)
        return false;
    for (size_t i = 0; i < text.count; i++) {
        uint8_t c = text.data[i];
        bool lower = c >= 'a' && c <= 'z', upper = c >= 'A' && c <= 'Z';
        bool turn = called->function == SCRIPT_LOWER ? upper : lower;
        own[i] = turn ? c ^ 0x20 : c;
    }
    *out = script_text(own, text.count);
    return true;
}

static bool
to_string(const struct called *called, struct script_value *out)
{
    char room[SCRIPT_NUMBER_BYTES];
    struct kv_arg text;
    if (!called->argc)
        return wrong(called, 0, "value");
    const struct script_value *value = &called->argv[0];
    const char *name = value->type == SCRIPT_BOOLEAN ? (value->boolean ? "true" : "false")
                                                     : script_type_name(value);
    if (!script_to_text(value, room, &text))
        text = (struct kv_arg){(const uint8_t *)name, strlen(name)};
    *out = script_copy(called->script, text.data, text.count);
    return !called->script->failed;
}

/* ---- tables ---- */

static bool
insert(const struct called *called, struct script_table *table)
{
    double place;
    struct script_value last = script_number(table->count + 1.0);
    if (called->argc == 2)
        return script_table_set(called->script, table, &last, called->argv[1]);
    if (called->argc != 3)
        return script_fail(called->script, "wrong number of arguments to 'insert'");
    if (!number_at(called, 1, &place))
        return false;
    if (!(place >= 1 && place <= table->count + 1.0) || called->argv[2].type == SCRIPT_NIL)
        return script_fail(called->script, "bad argument #2 to 'insert' (out of bounds)");
    uint32_t at = (uint32_t)place - 1, moved = table->count - at;
    if (!script_charge(called->script, moved / 4) ||
        !script_table_set(called->script, table, &last, called->argv[2]))
        return false;
    memmove(&table->items[at + 1], &table->items[at], moved * sizeof(*table->items));
    table->items[at] = called->argv[2];
    return true;
}

static bool
take_out(const struct called *called, struct script_table *table, struct script_value *out)
{
    double place = table->count;
    if (called->argc > 1 && !number_at(called, 1, &place))
        return false;
    *out = script_nil();
    if (!(place >= 1 && place <= table->count))
        return true;
    uint32_t at = (uint32_t)place - 1;
    *out = table->items[at];
    table->count--;
    memmove(&table->items[at], &table->items[at + 1], (table->count - at) * sizeof(*table->items));
    return script_charge(called->script, (table->count - at) / 4);
}

static bool
concat(const struct called *called, const struct script_table *table, struct script_value *out)
{
    char room[SCRIPT_NUMBER_BYTES], rooms[SCRIPT_NUMBER_BYTES];
    struct kv_arg between = {0}, text;
    size_t bytes = 1, at = 0;
    if (called->argc > 1 && !text_at(called, 1, rooms, &between))
        return false;
    for (uint32_t i = 0; i < table->count; i++) {
        if (!script_to_text(&table->items[i], room, &text))
            return script_fail(called->script,
                               "invalid value (%s) at index %u in table for 'concat'",
                               script_type_name(&table->items[i]), i + 1);
        bytes += text.count + between.count;
    }
    uint8_t *own = script_charge(called->script, table->count + bytes / SCRIPT_STEP_BYTES)
                       ? script_alloc(called->script, bytes)
                       : NULL;
    if (!own)
        return false;
    for (uint32_t i = 0; i < table->count; i++) {
        (void)script_to_text(&table->items[i], room, &text);
        if (i && between.count)
            memcpy(own + at, between.data, between.count);
        at += i ? between.count : 0;
        if (text.count)
            memcpy(own + at, text.data, text.count);
        at += text.count;
    }
    *out = script_text(own, at);
    return true;
}

static bool
table_function(const struct called *called, struct script_value *out)
{
    struct script_table *table;
    if (!table_at(called, 0, &table))
        return false;
    if (called->function == SCRIPT_INSERT)
        return insert(called, table);
    if (called->function == SCRIPT_REMOVE)
        return take_out(called, table, out);
    if (called->function == SCRIPT_CONCAT)
        return concat(called, table, out);
    *out = script_number(table->count);
    return true;
}

/* ---- all of them ---- */

static bool
to_number(const struct called *called, struct script_value *out)
{
    double number;
    if (!called->argc)
        return wrong(called, 0, "value");
    if (called->argc > 1)
        return script_fail(called->script, "tonumber takes no base here");
    if (script_to_number(&called->argv[0], &number))
        *out = script_number(number);
    return true;
}

bool
script_function_call(struct script *script, enum script_function function,
                     const struct script_value *argv, uint32_t argc, struct script_value *out_value)
{
    const struct called called = {script, function, argv, argc};
    struct kv_arg text;
    char room[SCRIPT_NUMBER_BYTES];
    *out_value = script_nil();
    switch (function) {
    case SCRIPT_CALL:
    case SCRIPT_PCALL:
        return command(&called, out_value);
    case SCRIPT_ERROR_REPLY:
    case SCRIPT_STATUS_REPLY:
        return text_at(&called, 0, room, &text) &&
               told(script, function == SCRIPT_ERROR_REPLY ? "err" : "ok", text, out_value);
    case SCRIPT_REPLICATE_COMMANDS: /* once needed for TIME */
        *out_value = script_boolean(true);
        return true;
    case SCRIPT_LOG:
        return true;
    case SCRIPT_TONUMBER:
        return to_number(&called, out_value);
    case SCRIPT_TOSTRING:
        return to_string(&called, out_value);
    case SCRIPT_TYPE:
        if (!argc)
            return wrong(&called, 0, "value");
        *out_value = script_text(script_type_name(argv), strlen(script_type_name(argv)));
        return true;
    case SCRIPT_ASSERT:
        if (!argc || !script_true(&argv[0]))
            return error(&called);
        *out_value = argv[0];
        return true;
    case SCRIPT_ERROR:
        return error(&called);
    case SCRIPT_UNPACK:
    case SCRIPT_IPAIRS:
    case SCRIPT_PAIRS:
        return script_fail(script, "%s is not possible here", name_of(function));
    case SCRIPT_FLOOR:
    case SCRIPT_CEIL:
    case SCRIPT_ABS:
    case SCRIPT_MAX:
    case SCRIPT_MIN:
        return mathematics(&called, out_value);
    case SCRIPT_SUB:
    case SCRIPT_LEN:
    case SCRIPT_LOWER:
    case SCRIPT_UPPER:
        return string(&called, out_value);
    case SCRIPT_INSERT:
    case SCRIPT_REMOVE:
    case SCRIPT_CONCAT:
    case SCRIPT_GETN:
        return table_function(&called, out_value);
    }
    skein_unreachable();
}
