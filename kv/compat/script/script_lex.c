/* SPDX-License-Identifier: Apache-2.0 */
/* The frozen interpreter of release 0.1.0: the lexer. */
#include "kv/compat/script/script_lex.h"

#include <string.h>

#include "base/mem.h"

static bool
is_digit(uint8_t c)
{
    return c >= '0' && c <= '9';
}

static bool
is_letter(uint8_t c)
{
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '_';
}

static uint8_t
peek(const struct script_lex *lex, size_t ahead)
{
    return (size_t)(lex->end - lex->at) > ahead ? lex->at[ahead] : 0;
}

static uint8_t
take(struct script_lex *lex)
{
    uint8_t c = *lex->at++;
    lex->script->line += c == '\n';
    return c;
}

/* "[[" or "[==[": how many signs, -1: no such bracket. */
static int
bracket_level(const struct script_lex *lex)
{
    size_t level = 0;
    while (peek(lex, 1 + level) == '=')
        level++;
    return peek(lex, 0) == '[' && peek(lex, 1 + level) == '[' ? (int)level : -1;
}

/* The text between long brackets, without a first line end. */
static bool
long_text(struct script_lex *lex, int level, struct kv_arg *out_text)
{
    lex->at += level + 2;
    if (peek(lex, 0) == '\r')
        take(lex);
    if (peek(lex, 0) == '\n')
        take(lex);
    const uint8_t *begin = lex->at;
    for (; lex->at < lex->end; take(lex)) {
        int signs = 0;
        if (*lex->at != ']')
            continue;
        while (peek(lex, 1 + (size_t)signs) == '=')
            signs++;
        if (signs != level || peek(lex, 1 + (size_t)signs) != ']')
            continue;
        *out_text = (struct kv_arg){begin, (size_t)(lex->at - begin)};
        lex->at += level + 2;
        return true;
    }
    return script_fail(lex->script, "unfinished long string or comment");
}

static bool
skip_space(struct script_lex *lex)
{
    for (;;) {
        uint8_t c = peek(lex, 0);
        struct kv_arg comment;
        if (lex->at < lex->end && (c == ' ' || (c >= '\t' && c <= '\r'))) {
            take(lex);
            continue;
        }
        if (c != '-' || peek(lex, 1) != '-')
            return true;
        lex->at += 2;
        int level = bracket_level(lex);
        if (level >= 0 && !long_text(lex, level, &comment))
            return false;
        while (level < 0 && lex->at < lex->end && *lex->at != '\n')
            lex->at++;
    }
}

/* Behind a backslash. */
static uint8_t
escaped(struct script_lex *lex)
{
    static const char names[] = "abfnrtv", meanings[] = "\a\b\f\n\r\t\v";
    uint32_t number = 0;
    uint8_t c = take(lex);
    if (is_digit(c)) {
        number = c - '0';
        for (int i = 0; i < 2 && is_digit(peek(lex, 0)); i++)
            number = number * 10 + take(lex) - '0';
        return (uint8_t)number;
    }
    const char *found = c ? strchr(names, c) : NULL;
    return found ? (uint8_t)meanings[found - names] : c;
}

static bool
short_text(struct script_lex *lex)
{
    uint8_t quote = take(lex);
    const uint8_t *end = lex->at;
    size_t count = 0;
    while (end < lex->end && *end != quote)
        end += 1 + (*end == '\\');
    uint8_t *text = script_alloc(lex->script, (size_t)(end - lex->at) + 1);
    if (!text)
        return false;
    while (lex->at < lex->end && *lex->at != quote && *lex->at != '\n') {
        uint8_t c = take(lex);
        if (c == '\\' && lex->at < lex->end)
            c = escaped(lex);
        text[count++] = c;
    }
    if (lex->at == lex->end || *lex->at != quote)
        return script_fail(lex->script, "unfinished string");
    lex->at++;
    lex->token = TOKEN_STRING;
    lex->value = script_text(text, count);
    return true;
}

static bool
number(struct script_lex *lex)
{
    const uint8_t *begin = lex->at;
    while (is_digit(peek(lex, 0)) || is_letter(peek(lex, 0)) || peek(lex, 0) == '.' ||
           ((peek(lex, 0) == '+' || peek(lex, 0) == '-') && (lex->at[-1] | 0x20) == 'e'))
        lex->at++;
    struct script_value text = script_text(begin, (size_t)(lex->at - begin));
    double found;
    if (!script_to_number(&text, &found))
        return script_fail(lex->script, "malformed number near '%.*s'",
                           (int)(text.string.count < 40 ? text.string.count : 40),
                           (const char *)begin);
    lex->token = TOKEN_NUMBER;
    lex->value = script_number(found);
    return true;
}

static void
word(struct script_lex *lex)
{
    static const char *const keywords[] = {
        "and", "break",    "do",     "else", "elseif", "end",   "false",
        "for", "function", "if",     "in",   "local",  "nil",   "not",
        "or",  "repeat",   "return", "then", "true",   "until", "while"};
    const uint8_t *begin = lex->at;
    while (is_letter(peek(lex, 0)) || is_digit(peek(lex, 0)))
        lex->at++;
    lex->word = (struct kv_arg){begin, (size_t)(lex->at - begin)};
    lex->token = TOKEN_NAME;
    for (size_t i = 0; i < BASE_COUNT_OF(keywords); i++)
        if (strlen(keywords[i]) == lex->word.count &&
            memcmp(keywords[i], begin, lex->word.count) == 0)
            lex->token = TOKEN_AND + (int)i;
}

static bool
symbol(struct script_lex *lex)
{
    static const struct {
        char text[4];
        int token;
    } symbols[] = {{"...", TOKEN_DOTS},   {"..", TOKEN_JOIN},       {"==", TOKEN_EQUAL},
                   {"~=", TOKEN_UNEQUAL}, {"<=", TOKEN_LESS_EQUAL}, {">=", TOKEN_GREATER_EQUAL}};
    for (size_t i = 0; i < BASE_COUNT_OF(symbols); i++) {
        size_t count = strlen(symbols[i].text);
        if ((size_t)(lex->end - lex->at) < count || memcmp(lex->at, symbols[i].text, count) != 0)
            continue;
        lex->token = symbols[i].token;
        lex->at += count;
        return true;
    }
    lex->token = *lex->at++;
    return lex->token || script_fail(lex->script, "unexpected symbol");
}

bool
script_lex_next(struct script_lex *lex)
{
    if (!skip_space(lex))
        return false;
    const uint8_t *begin = lex->at;
    uint8_t c = peek(lex, 0);
    int level = bracket_level(lex);
    bool ok = true;
    lex->word = (struct kv_arg){begin, 0};
    if (lex->at == lex->end) {
        lex->token = TOKEN_END;
    } else if (is_letter(c)) {
        word(lex);
    } else if (is_digit(c) || (c == '.' && is_digit(peek(lex, 1)))) {
        ok = number(lex);
    } else if (c == '"' || c == '\'') {
        ok = short_text(lex);
    } else if (level >= 0) {
        lex->token = TOKEN_STRING;
        lex->value.type = SCRIPT_STRING;
        ok = long_text(lex, level, &lex->value.string);
    } else {
        ok = symbol(lex);
    }
    lex->word.count = (size_t)(lex->at - begin);
    return ok;
}
