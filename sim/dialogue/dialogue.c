/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/dialogue/dialogue.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "skein/fiber.h"

#define WITHIN_NS (20 * SIM_MS)
#define RETRY_NS (50 * SIM_MS)
#define UNTIL_NS (40 * SIM_SECOND)
#define NAME_LETTERS "abcdefghijklmnopqrstuvwxyz0123456789_"
#define SHOWN_BYTES 400
#define ARROW " => "

struct text {
    const char *at, *end;
};

struct statement {
    struct text words;
    struct text whole;  /* the pattern after the arrow; NULL without one */
    struct text checks; /* the indented lines that follow */
};

void
dialogue_fail(struct dialogue *dialogue, const char *format, ...)
{
    char why[DIALOGUE_WHY_BYTES - 128];
    va_list args;
    va_start(args, format);
    vsnprintf(why, sizeof why, format, args);
    va_end(args);
    if (dialogue->transcript)
        fprintf(dialogue->transcript, "FAILED %u: %s\n", dialogue->line, why);
    if (!dialogue->why[0])
        snprintf(dialogue->why, sizeof dialogue->why, "%.100s:%u: %s", dialogue->name,
                 dialogue->line, why);
}

static size_t
find_variable(const struct dialogue *dialogue, const char *name)
{
    size_t at = 0;
    while (dialogue->variables[at].value && strcmp(dialogue->variables[at].name, name) != 0)
        at++;
    return at;
}

void
dialogue_set(struct dialogue *dialogue, const char *name, const char *value, size_t bytes)
{
    size_t at = find_variable(dialogue, name);
    skein_assert(at + 1 < DIALOGUE_VARIABLE_COUNT_MAX);
    char *copy = mem_zalloc(bytes + 1);
    memcpy(copy, value, bytes);
    mem_free(dialogue->variables[at].value);
    dialogue->variables[at].value = copy;
    snprintf(dialogue->variables[at].name, DIALOGUE_NAME_BYTES, "%s", name);
}

const char *
dialogue_get(const struct dialogue *dialogue, const char *name)
{
    return dialogue->variables[find_variable(dialogue, name)].value;
}

void
dialogue_put(struct dialogue *dialogue, const void *data, size_t count)
{
    for (const uint8_t *at = data; count > 0; at++, count--) {
        char escape[8];
        if (*at == '\n')
            wire_put_raw(&dialogue->reply, "\\n", 2);
        else if (*at >= ' ' && *at <= '~')
            wire_put_u8(&dialogue->reply, *at);
        else if (*at != '\r' || count == 1 || at[1] != '\n')
            wire_put_raw(&dialogue->reply, escape,
                         (size_t)snprintf(escape, sizeof escape, "\\x%02x", *at));
    }
}

void
dialogue_print(struct dialogue *dialogue, const char *format, ...)
{
    char text[DIALOGUE_WHY_BYTES];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    dialogue_put(dialogue, text, strlen(text));
}

uint64_t
dialogue_number(struct dialogue *dialogue, const struct dialogue_words *words, uint32_t at,
                uint64_t max)
{
    char *end;
    uint64_t number = strtoull(words->at[at], &end, 10);
    if (number >= 1 && number <= max && !*end)
        return number;
    dialogue_fail(dialogue, "\"%s\" is not a number from 1 to %" PRIu64, words->at[at], max);
    return 1;
}

/* ---- words ---- */

/* @at follows "$[". $[N] is N times "x", and $[N:TEXT] is N times the text, in which "?" counts
 * from 1. **Returns** what follows the bracket. */
static const char *
put_repeated(struct wire_writer *out, const char *at)
{
    char *text, number[24];
    size_t count = strtoul(at, &text, 10);
    const char *end = text + strcspn(text, "]\n");
    if (*text != ':' && count > 0)
        memset(wire_put_space(out, count), 'x', count);
    for (size_t i = 1; *text == ':' && i <= count; i++) {
        for (const char *c = text + 1; c < end; c++) {
            if (*c == '?')
                wire_put_raw(out, number, (size_t)snprintf(number, sizeof number, "%zu", i));
            else
                wire_put_u8(out, (uint8_t)*c);
        }
    }
    return end + (*end == ']');
}

/* $name is a variable, and $[...] a repetition. Any other $ stays. **Returns** a text to free. */
static char *
expand(const struct dialogue *dialogue, struct text text)
{
    struct wire_writer out = {0};
    while (text.at < text.end) {
        char name[DIALOGUE_NAME_BYTES] = "";
        if (text.at[0] == '$')
            snprintf(name, sizeof name, "%.*s", (int)strspn(text.at + 1, NAME_LETTERS),
                     text.at + 1);
        const char *value = name[0] ? dialogue_get(dialogue, name) : NULL;
        if (value) {
            wire_put_raw(&out, value, strlen(value));
            text.at += 1 + strlen(name);
        } else if (text.at[0] == '$' && text.at[1] == '[') {
            text.at = put_repeated(&out, text.at + 2);
        } else {
            wire_put_u8(&out, (uint8_t)*text.at++);
        }
    }
    wire_put_u8(&out, 0);
    return (char *)out.data;
}

/* In place. Single quotes hold spaces, and \r, \n and \xNN are bytes. */
static void
split(char *at, struct dialogue_words *words)
{
    *words = (struct dialogue_words){0};
    while (*(at += strspn(at, " "))) {
        skein_assert(words->count < DIALOGUE_WORD_COUNT_MAX);
        words->at[words->count] = at;
        char *out = at, stop = *at == '\'' ? *at++ : ' ';
        while (*at && *at != stop) {
            if (at[0] == '\\' && (at[1] == 'r' || at[1] == 'n')) {
                *out++ = at[1] == 'r' ? '\r' : '\n';
                at += 2;
            } else if (at[0] == '\\' && at[1] == 'x' && at[2] && at[3]) {
                *out++ = (char)strtoul((char[]){at[2], at[3], 0}, NULL, 16);
                at += 4;
            } else {
                *out++ = *at++;
            }
        }
        at += *at != '\0';
        *out = '\0';
        words->bytes[words->count] = (size_t)(out - words->at[words->count]);
        words->count++;
    }
}

/* ---- the statements that need no cluster ---- */

static void
let(struct dialogue *dialogue, const struct dialogue_words *words)
{
    dialogue_set(dialogue, words->at[1], words->at[2], words->bytes[2]);
}

static void
pause_for(struct dialogue *dialogue, const struct dialogue_words *words)
{
    (void)!skein_sleep(skein_deadline_in(dialogue_number(dialogue, words, 1, 600000) * SIM_MS));
}

static void
within(struct dialogue *dialogue, const struct dialogue_words *words)
{
    dialogue->within_ns = dialogue_number(dialogue, words, 1, 600000) * SIM_MS;
}

static const struct dialogue_verb plain_verbs[] = {
    {"let", 3, let}, {"wait", 2, pause_for}, {"within", 2, within}, {0}};

static const struct dialogue_verb *
find_verb(const struct dialogue *dialogue, const char *name)
{
    const struct dialogue_verb *const tables[] = {plain_verbs, dialogue_talk_verbs,
                                                  dialogue_manage_verbs, dialogue_trouble_verbs,
                                                  dialogue->own_verbs};
    for (size_t i = 0; i < BASE_COUNT_OF(tables); i++)
        for (const struct dialogue_verb *verb = tables[i]; verb && verb->name; verb++)
            if (verb->name[0] == '.'
                    ? islower((unsigned char)name[0]) && strcmp(verb->name + 1, name + 1) == 0
                    : strcmp(verb->name, name) == 0)
                return verb;
    return NULL;
}

/* ---- running ---- */

void
dialogue_execute(struct dialogue *dialogue, const struct dialogue_words *words)
{
    const struct dialogue_verb *verb = words->count ? find_verb(dialogue, words->at[0]) : NULL;
    dialogue->reply.count = dialogue->body_at = 0;
    dialogue->is_error = false;
    if (verb && words->count >= verb->word_count_min)
        verb->run(dialogue, words);
    else if (verb || !words->count || !dialogue_talk_together(dialogue, words))
        dialogue_fail(dialogue, "the statement is unknown, or lacks a word");
}

static void
execute(struct dialogue *dialogue, struct text text)
{
    struct dialogue_words words;
    char *line = expand(dialogue, text);
    split(line, &words);
    dialogue_execute(dialogue, &words);
    wire_put_u8(&dialogue->reply, 0);
    mem_free(line);
}

static bool
fits(struct dialogue *dialogue, struct text pattern, bool anywhere)
{
    const char *reply = (const char *)dialogue->reply.data;
    char *expanded = expand(dialogue, pattern);
    bool matches =
        dialogue_match(dialogue, expanded, reply + (anywhere ? 0 : dialogue->body_at), anywhere);
    mem_free(expanded);
    return matches;
}

/* **Returns** the first expectation that the reply does not meet; its `at` is NULL if none. */
static struct text
find_misfit(struct dialogue *dialogue, const struct statement *statement)
{
    static const char no_error[] = "no error";
    if (statement->whole.at && !fits(dialogue, statement->whole, false))
        return statement->whole;
    if (!statement->whole.at && dialogue->is_error)
        return (struct text){no_error, no_error + strlen(no_error)};
    for (const char *at = statement->checks.at; at < statement->checks.end;) {
        at += strspn(at, " ");
        const struct text check = {at, at + strcspn(at, "\n")};
        if (check.end - at < 3 || !strchr("~!", *at) ||
            fits(dialogue, (struct text){at + 2, check.end}, true) != (*at == '~'))
            return check;
        at = check.end + 1;
    }
    return (struct text){0};
}

/* Of a long reply, the part where the longest beginning of a check's pattern occurs. */
static const char *
nearest_part(const char *reply, struct text check)
{
    const char *found = NULL;
    for (const char *end = check.end; strchr("~!", *check.at) && end > check.at + 6 && !found;
         end--)
        found = memmem(reply, strlen(reply), check.at + 2, (size_t)(end - check.at - 2));
    return found && strlen(reply) > SHOWN_BYTES ? found : reply;
}

static void
run_once(struct dialogue *dialogue, const struct statement *statement, bool retries)
{
    uint64_t begun_ns = dialogue->world->now_ns;
    struct text misfit;
    do {
        execute(dialogue, statement->words);
        misfit = find_misfit(dialogue, statement);
    } while (misfit.at && retries && dialogue->world->now_ns < begun_ns + UNTIL_NS &&
             skein_sleep(skein_deadline_in(RETRY_NS)) == 0);
    const char *reply = (const char *)dialogue->reply.data + dialogue->body_at;
    if (dialogue->transcript)
        fprintf(dialogue->transcript, "%u (%" PRIu64 " ms) %.*s" ARROW "%s\n", dialogue->line,
                (uint64_t)((dialogue->world->now_ns - begun_ns) / SIM_MS),
                (int)(statement->words.end - statement->words.at), statement->words.at, reply);
    if (misfit.at)
        dialogue_fail(dialogue, "expected %.*s, but got %.*s", (int)(misfit.end - misfit.at),
                      misfit.at, SHOWN_BYTES, nearest_part(reply, misfit));
}

static bool
skip(struct text *text, const char *word)
{
    bool begins = strncmp(text->at, word, strlen(word)) == 0;
    text->at += begins ? strlen(word) : 0;
    return begins;
}

static unsigned long
take_number(struct text *text, const char *word, unsigned long fallback)
{
    char *end;
    if (!skip(text, word))
        return fallback;
    unsigned long number = strtoul(text->at, &end, 10);
    text->at = end + strspn(end, " ");
    return number;
}

static bool
goes_on(const struct dialogue *dialogue)
{
    return !dialogue->why[0] || dialogue->transcript;
}

static void
run_statement(struct dialogue *dialogue, struct statement statement)
{
    char number[24];
    unsigned long count = take_number(&statement.words, "repeat ", 1);
    unsigned long pause_ms = take_number(&statement.words, "after ", 0);
    bool retries = skip(&statement.words, "until ");
    for (unsigned long i = 1; i <= count && goes_on(dialogue); i++) {
        dialogue_set(dialogue, "i", number, (size_t)snprintf(number, sizeof number, "%lu", i));
        if (pause_ms > 0)
            (void)!skein_sleep(skein_deadline_in(pause_ms * SIM_MS));
        run_once(dialogue, &statement, retries);
    }
}

static const char *
next_line(const char *at, uint32_t *line)
{
    at += strcspn(at, "\n");
    ++*line;
    return at + (*at != '\0');
}

bool
dialogue_run(struct dialogue *dialogue)
{
    uint32_t line = 1;
    dialogue->within_ns = WITHIN_NS;
    for (const char *at = dialogue->text; *at && goes_on(dialogue);) {
        struct statement statement = {.words = {at, at + strcspn(at, "\n")}};
        const char *arrow = memmem(at, (size_t)(statement.words.end - at), ARROW, strlen(ARROW));
        if (arrow) {
            statement.whole = (struct text){arrow + strlen(ARROW), statement.words.end};
            statement.words.end = arrow;
        }
        dialogue->line = line;
        statement.checks.at = at = next_line(at, &line);
        while (*at == ' ')
            at = next_line(at, &line);
        statement.checks.end = at;
        if (!strchr("#\n", *statement.words.at))
            run_statement(dialogue, statement);
    }
    for (size_t i = 0; i < BASE_COUNT_OF(dialogue->connections); i++)
        dialogue_disconnect(&dialogue->connections[i]);
    for (size_t i = 0; i < DIALOGUE_VARIABLE_COUNT_MAX; i++)
        mem_free(dialogue->variables[i].value);
    memset(dialogue->variables, 0, sizeof dialogue->variables);
    wire_writer_deinit(&dialogue->reply);
    return !dialogue->why[0];
}
