/* SPDX-License-Identifier: Apache-2.0 */
/*
 * string.find, match, gmatch and gsub (Lua 5.1 Reference Manual, section 5.4.1). The stock matcher
 * recurses without a limit and backtracks where the count hook cannot stop it. This one charges
 * steps and bounds its depth.
 */
#include <ctype.h>
#include <string.h>

#include "kv/lua/vm_internal.h"

#define CAPTURES_MAX 32
#define DEPTH_MAX 200
#define NO_MATCH ((ptrdiff_t)-1)
#define CAPTURE_OPEN ((ptrdiff_t)-1)
#define CAPTURE_POSITION ((ptrdiff_t)-2)

struct matcher {
    lua_State *state;
    struct kv_lua *vm;
    const uint8_t *subject;
    ptrdiff_t length;
    int depth, capture_count;
    struct {
        ptrdiff_t begin, length;
    } captures[CAPTURES_MAX];
};

static inline void
charge(struct matcher *m, uint64_t steps)
{
    vm_charge_known(m->vm, m->state, steps);
}

static bool
in_class(int byte, int letter)
{
    bool member;
    switch (tolower(letter)) {
    case 'a':
        member = isalpha(byte);
        break;
    case 'c':
        member = iscntrl(byte);
        break;
    case 'd':
        member = isdigit(byte);
        break;
    case 'l':
        member = islower(byte);
        break;
    case 'p':
        member = ispunct(byte);
        break;
    case 's':
        member = isspace(byte);
        break;
    case 'u':
        member = isupper(byte);
        break;
    case 'w':
        member = isalnum(byte);
        break;
    case 'x':
        member = isxdigit(byte);
        break;
    case 'z':
        member = byte == 0;
        break;
    default:
        return byte == letter;
    }
    return isupper(letter) ? !member : member;
}

/* @item is "[...]", and @end is behind it. */
static bool
in_set(int byte, const uint8_t *item, const uint8_t *end)
{
    bool negated = item[1] == '^', found = false;
    for (const uint8_t *at = item + 1 + negated; at < end - 1 && !found; at++) {
        if (*at == '%') {
            found = in_class(byte, *++at);
        } else if (at[1] == '-' && at + 2 < end - 1) {
            found = at[0] <= byte && byte <= at[2];
            at += 2;
        } else {
            found = *at == byte;
        }
    }
    return found != negated;
}

/* The end of the item that matches one byte. */
static const uint8_t *
item_end(struct matcher *m, const uint8_t *item)
{
    if (*item == '%' && !item[1])
        luaL_error(m->state, "malformed pattern (ends with '%%')");
    if (*item != '[')
        return item + (*item == '%' ? 2 : 1);
    const uint8_t *at = item + 1 + (item[1] == '^');
    do {
        if (!*at)
            luaL_error(m->state, "malformed pattern (missing ']')");
        at += *at == '%' && at[1] ? 2 : 1;
    } while (*at != ']');
    charge(m, (uint64_t)(at - item) / 4);
    return at + 1;
}

static bool
item_matches(struct matcher *m, ptrdiff_t at, const uint8_t *item, const uint8_t *end)
{
    charge(m, 1 + (uint64_t)(end - item) / 4);
    if (at >= m->length)
        return false;
    int byte = m->subject[at];
    return *item == '%'   ? in_class(byte, item[1])
           : *item == '[' ? in_set(byte, item, end)
                          : *item == '.' || *item == byte;
}

static ptrdiff_t match(struct matcher *m, ptrdiff_t at, const uint8_t *pattern);

static ptrdiff_t
open_capture(struct matcher *m, ptrdiff_t at, const uint8_t *pattern)
{
    bool position = pattern[1] == ')';
    if (m->capture_count == CAPTURES_MAX)
        luaL_error(m->state, "too many captures");
    m->captures[m->capture_count].begin = at;
    m->captures[m->capture_count++].length = position ? CAPTURE_POSITION : CAPTURE_OPEN;
    ptrdiff_t end = match(m, at, pattern + 1 + position);
    m->capture_count -= end == NO_MATCH;
    return end;
}

static ptrdiff_t
close_capture(struct matcher *m, ptrdiff_t at, const uint8_t *pattern)
{
    int i = m->capture_count - 1;
    while (i >= 0 && m->captures[i].length != CAPTURE_OPEN)
        i--;
    if (i < 0)
        return luaL_error(m->state, "invalid pattern capture");
    m->captures[i].length = at - m->captures[i].begin;
    ptrdiff_t end = match(m, at, pattern + 1);
    if (end == NO_MATCH)
        m->captures[i].length = CAPTURE_OPEN;
    return end;
}

static ptrdiff_t
match_balanced(struct matcher *m, ptrdiff_t at, const uint8_t *pair)
{
    if (!pair[0] || !pair[1])
        luaL_error(m->state, "unbalanced pattern");
    if (at >= m->length || m->subject[at] != pair[0])
        return NO_MATCH;
    ptrdiff_t open = 1, end = at + 1;
    for (; end < m->length && open; end++)
        open += m->subject[end] == pair[1] ? -1 : m->subject[end] == pair[0];
    charge(m, (uint64_t)(end - at) / 4);
    return open ? NO_MATCH : end;
}

static ptrdiff_t
match_earlier(struct matcher *m, ptrdiff_t at, int index)
{
    if (index < 0 || index >= m->capture_count || m->captures[index].length == CAPTURE_OPEN)
        return luaL_error(m->state, "invalid capture index");
    ptrdiff_t length = m->captures[index].length;
    if (length < 0 || length > m->length - at)
        return NO_MATCH;
    charge(m, 1 + (uint64_t)length / KV_LUA_STEP_BYTES);
    bool same = memcmp(m->subject + m->captures[index].begin, m->subject + at, (size_t)length) == 0;
    return same ? at + length : NO_MATCH;
}

/* %b, %f or %1 to %9; advances *@pattern. */
static ptrdiff_t
match_escape(struct matcher *m, ptrdiff_t at, const uint8_t **pattern)
{
    const uint8_t *rest = *pattern + 2;
    if (rest[-1] == 'b') {
        at = match_balanced(m, at, rest);
        *pattern = rest + 2;
        return at;
    }
    if (rest[-1] != 'f') {
        *pattern = rest;
        return match_earlier(m, at, rest[-1] - '1');
    }
    if (*rest != '[')
        luaL_error(m->state, "missing '[' after '%%f' in pattern");
    *pattern = item_end(m, rest);
    /* A Lua string ends with a zero byte, which a frontier at the end sees. */
    bool frontier = !in_set(at ? m->subject[at - 1] : 0, rest, *pattern) &&
                    in_set(m->subject[at], rest, *pattern);
    return frontier ? at : NO_MATCH;
}

/* The item is followed by one of * + - ?, at @end. */
static ptrdiff_t
match_repeated(struct matcher *m, ptrdiff_t at, const uint8_t *item, const uint8_t *end)
{
    ptrdiff_t found, count = 0;
    if (*end == '-') {
        while ((found = match(m, at, end + 1)) == NO_MATCH && item_matches(m, at, item, end))
            at++;
        return found;
    }
    while ((*end != '?' || count == 0) && item_matches(m, at + count, item, end))
        count++;
    for (found = NO_MATCH; found == NO_MATCH && count >= (*end == '+'); count--)
        found = match(m, at + count, end + 1);
    return found;
}

static ptrdiff_t
match_items(struct matcher *m, ptrdiff_t at, const uint8_t *pattern)
{
    while (*pattern && at != NO_MATCH) {
        if (*pattern == '(')
            return open_capture(m, at, pattern);
        if (*pattern == ')')
            return close_capture(m, at, pattern);
        if (*pattern == '$' && !pattern[1])
            return at == m->length ? at : NO_MATCH;
        if (*pattern == '%' && (pattern[1] == 'b' || pattern[1] == 'f' || isdigit(pattern[1]))) {
            charge(m, 1);
            at = match_escape(m, at, &pattern);
            continue;
        }
        const uint8_t *end = item_end(m, pattern);
        if (*end == '*' || *end == '+' || *end == '-' || *end == '?')
            return match_repeated(m, at, pattern, end);
        at = item_matches(m, at, pattern, end) ? at + 1 : NO_MATCH;
        pattern = end;
    }
    return at;
}

/* Where a match of @pattern at @at ends. */
static ptrdiff_t
match(struct matcher *m, ptrdiff_t at, const uint8_t *pattern)
{
    if (++m->depth > DEPTH_MAX)
        luaL_error(m->state, "pattern too complex");
    charge(m, 1);
    ptrdiff_t end = match_items(m, at, pattern);
    m->depth--;
    return end;
}

static ptrdiff_t
try_at(struct matcher *m, ptrdiff_t at, const char *pattern)
{
    m->depth = m->capture_count = 0;
    return match(m, at, (const uint8_t *)pattern);
}

static void
init_matcher(struct matcher *m, lua_State *state, int subject)
{
    size_t length;
    m->state = state;
    m->vm = vm_of(state);
    m->subject = (const uint8_t *)luaL_checklstring(state, subject, &length);
    m->length = (ptrdiff_t)length;
}

/* A pattern without captures has the whole match, from @begin to @end, as its first. */
static void
push_capture(struct matcher *m, int index, ptrdiff_t begin, ptrdiff_t end)
{
    ptrdiff_t length = end - begin;
    if (index < m->capture_count) {
        begin = m->captures[index].begin;
        length = m->captures[index].length;
    } else if (index > 0) {
        luaL_error(m->state, "invalid capture index");
    }
    if (length == CAPTURE_OPEN)
        luaL_error(m->state, "unfinished capture");
    if (length == CAPTURE_POSITION)
        lua_pushinteger(m->state, begin + 1);
    else
        lua_pushlstring(m->state, (const char *)m->subject + begin, (size_t)length);
}

static int
push_captures(struct matcher *m, ptrdiff_t begin, ptrdiff_t end, bool or_whole)
{
    int count = m->capture_count ? m->capture_count : or_whole;
    luaL_checkstack(m->state, count + 2, "too many captures");
    for (int i = 0; i < count; i++)
        push_capture(m, i, begin, end);
    return count;
}

static int
find_plain(struct matcher *m, ptrdiff_t at, const char *text, size_t count)
{
    const uint8_t *found = memmem(m->subject + at, (size_t)(m->length - at), text, count);
    ptrdiff_t end = found ? found - m->subject : m->length;
    charge(m, ((size_t)(end - at) + count) / KV_LUA_STEP_BYTES);
    if (!found) {
        lua_pushnil(m->state);
        return 1;
    }
    lua_pushinteger(m->state, end + 1);
    lua_pushinteger(m->state, end + (ptrdiff_t)count);
    return 2;
}

static int
search(lua_State *state, bool find)
{
    struct matcher m;
    size_t count;
    init_matcher(&m, state, 1);
    const char *pattern = luaL_checklstring(state, 2, &count);
    ptrdiff_t at = vm_opt_integer(state, 3, 1);
    at = at < 0 ? at + m.length : at - 1;
    at = at < 0 ? 0 : at > m.length ? m.length : at;
    if (find && (lua_toboolean(state, 4) || !strpbrk(pattern, "^$*+?.([%-")))
        return find_plain(&m, at, pattern, count);
    bool anchored = *pattern == '^';
    for (ptrdiff_t last = anchored ? at : m.length; at <= last; at++) {
        ptrdiff_t end = try_at(&m, at, pattern + anchored);
        if (end == NO_MATCH)
            continue;
        if (!find)
            return push_captures(&m, at, end, true);
        lua_pushinteger(state, at + 1);
        lua_pushinteger(state, end);
        return 2 + push_captures(&m, at, end, false);
    }
    lua_pushnil(state);
    return 1;
}

static int
string_find(lua_State *state)
{
    return search(state, true);
}

static int
string_match(lua_State *state)
{
    return search(state, false);
}

/* Upvalues: the subject, the pattern, and where to go on. */
static int
next_match(lua_State *state)
{
    struct matcher m;
    init_matcher(&m, state, lua_upvalueindex(1));
    const char *pattern = lua_tostring(state, lua_upvalueindex(2));
    for (ptrdiff_t at = lua_tointeger(state, lua_upvalueindex(3)); at <= m.length; at++) {
        ptrdiff_t end = try_at(&m, at, pattern);
        if (end == NO_MATCH)
            continue;
        lua_pushinteger(state, end + (end == at));
        lua_replace(state, lua_upvalueindex(3));
        return push_captures(&m, at, end, true);
    }
    return 0;
}

static int
string_gmatch(lua_State *state)
{
    luaL_checkstring(state, 1);
    luaL_checkstring(state, 2);
    lua_settop(state, 2);
    lua_pushinteger(state, 0);
    lua_pushcclosure(state, next_match, 3);
    return 1;
}

static void
put_top(lua_State *state)
{
    size_t count;
    const char *text = lua_tolstring(state, -1, &count);
    vm_put(state, text, count);
    lua_pop(state, 1);
}

static void
put_template(struct matcher *m, ptrdiff_t begin, ptrdiff_t end)
{
    size_t count;
    const uint8_t *text = (const uint8_t *)lua_tolstring(m->state, 3, &count);
    for (size_t i = 0; i < count; i++) {
        bool escaped = text[i] == '%';
        i += escaped;
        if (!escaped || !isdigit(text[i])) {
            vm_put_byte(m->state, text[i]);
        } else if (text[i] == '0') {
            vm_put(m->state, m->subject + begin, (size_t)(end - begin));
        } else {
            push_capture(m, text[i] - '1', begin, end);
            put_top(m->state);
        }
    }
}

static void
put_replacement(struct matcher *m, ptrdiff_t begin, ptrdiff_t end)
{
    lua_State *state = m->state;
    if (lua_isstring(state, 3)) {
        put_template(m, begin, end);
        return;
    }
    /* The callback may catch an error that left text of its own behind. */
    size_t text_count = m->vm->text.count;
    if (lua_istable(state, 3)) {
        push_capture(m, 0, begin, end);
        lua_gettable(state, 3);
    } else {
        lua_pushvalue(state, 3);
        lua_call(state, push_captures(m, begin, end, true), 1);
    }
    m->vm->text.count = text_count;
    if (!lua_toboolean(state, -1)) {
        lua_pop(state, 1);
        vm_put(state, m->subject + begin, (size_t)(end - begin));
    } else if (lua_isstring(state, -1)) {
        put_top(state);
    } else {
        luaL_error(state, "invalid replacement value (a %s)", luaL_typename(state, -1));
    }
}

static int
string_gsub(lua_State *state)
{
    struct matcher m;
    init_matcher(&m, state, 1);
    const char *pattern = luaL_checkstring(state, 2);
    ptrdiff_t count_max = vm_opt_integer(state, 4, m.length + 1), count = 0, at = 0, copied = 0;
    luaL_argcheck(state,
                  lua_isstring(state, 3) || lua_istable(state, 3) || lua_isfunction(state, 3), 3,
                  "string/function/table expected");
    bool anchored = *pattern == '^';
    size_t begin = m.vm->text.count;
    int top = lua_gettop(state);
    while (count < count_max && at <= (anchored ? 0 : m.length)) {
        ptrdiff_t end = try_at(&m, at, pattern + anchored);
        if (end != NO_MATCH) {
            vm_put(state, m.subject + copied, (size_t)(at - copied));
            put_replacement(&m, at, end);
            skein_assert(lua_gettop(state) == top); /* nothing checks the stack's size here */
            copied = end;
            count++;
        }
        at = end > at ? end : at + 1;
    }
    vm_put(state, m.subject + copied, (size_t)(m.length - copied));
    vm_push_text(state, begin);
    lua_pushinteger(state, count);
    return 2;
}

void
vm_add_patterns(lua_State *state)
{
    static const luaL_Reg functions[] = {{"find", string_find},     {"match", string_match},
                                         {"gmatch", string_gmatch}, {"gfind", string_gmatch},
                                         {"gsub", string_gsub},     {NULL, NULL}};
    luaL_register(state, NULL, functions);
}
