/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/transcript/transcript.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "skein/fiber.h"

#define WITHIN_NS (20 * MS_NS)
#define RETRY_NS (50 * MS_NS)
#define UNTIL_NS (40 * SECOND_NS)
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
transcript_fail(struct transcript *transcript, const char *format, ...)
{
    char why[TRANSCRIPT_WHY_BYTES - 128];
    va_list args;
    va_start(args, format);
    vsnprintf(why, sizeof why, format, args);
    va_end(args);
    if (transcript->output)
        fprintf(transcript->output, "FAILED %u: %s\n", transcript->line, why);
    if (!transcript->why[0])
        snprintf(transcript->why, sizeof transcript->why, "%.100s:%u: %s", transcript->name,
                 transcript->line, why);
}

static size_t
find_variable(const struct transcript *transcript, const char *name)
{
    size_t at = 0;
    while (transcript->variables[at].value && strcmp(transcript->variables[at].name, name) != 0)
        at++;
    return at;
}

void
transcript_set(struct transcript *transcript, const char *name, const char *value, size_t bytes)
{
    size_t at = find_variable(transcript, name);
    skein_assert(at + 1 < TRANSCRIPT_VARIABLE_COUNT_MAX);
    char *copy = mem_zalloc(bytes + 1);
    memcpy(copy, value, bytes);
    mem_free(transcript->variables[at].value);
    transcript->variables[at].value = copy;
    snprintf(transcript->variables[at].name, TRANSCRIPT_NAME_BYTES, "%s", name);
}

const char *
transcript_get(const struct transcript *transcript, const char *name)
{
    return transcript->variables[find_variable(transcript, name)].value;
}

void
transcript_put(struct transcript *transcript, const void *data, size_t count)
{
    for (const uint8_t *at = data; count > 0; at++, count--) {
        char escape[8];
        if (*at == '\n')
            wire_put_raw(&transcript->reply, "\\n", 2);
        else if (*at >= ' ' && *at <= '~')
            wire_put_u8(&transcript->reply, *at);
        else if (*at != '\r' || count == 1 || at[1] != '\n')
            wire_put_raw(&transcript->reply, escape,
                         (size_t)snprintf(escape, sizeof escape, "\\x%02x", *at));
    }
}

void
transcript_print(struct transcript *transcript, const char *format, ...)
{
    char text[TRANSCRIPT_WHY_BYTES];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    transcript_put(transcript, text, strlen(text));
}

uint64_t
transcript_number(struct transcript *transcript, const struct transcript_words *words, uint32_t at,
                  uint64_t max)
{
    char *end;
    uint64_t number = strtoull(words->at[at], &end, 10);
    if (number >= 1 && number <= max && !*end)
        return number;
    transcript_fail(transcript, "\"%s\" is not a number from 1 to %" PRIu64, words->at[at], max);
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
    const char *end = text;
    for (int depth = 0; *end && *end != '\n' && (*end != ']' || depth > 0); end++)
        depth += (*end == '[') - (*end == ']');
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
expand(const struct transcript *transcript, struct text text)
{
    struct wire_writer out = {0};
    while (text.at < text.end) {
        char name[TRANSCRIPT_NAME_BYTES] = "";
        if (text.at[0] == '$')
            snprintf(name, sizeof name, "%.*s", (int)strspn(text.at + 1, NAME_LETTERS),
                     text.at + 1);
        const char *value = name[0] ? transcript_get(transcript, name) : NULL;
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
split(char *at, struct transcript_words *words)
{
    *words = (struct transcript_words){0};
    while (*(at += strspn(at, " "))) {
        skein_assert(words->count < TRANSCRIPT_WORD_COUNT_MAX);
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
let(struct transcript *transcript, const struct transcript_words *words)
{
    transcript_set(transcript, words->at[1], words->at[2], words->bytes[2]);
}

static void
pause_for(struct transcript *transcript, const struct transcript_words *words)
{
    (void)!skein_sleep(skein_deadline_in(transcript_number(transcript, words, 1, 600000) * MS_NS));
}

static void
within(struct transcript *transcript, const struct transcript_words *words)
{
    transcript->within_ns = transcript_number(transcript, words, 1, 600000) * MS_NS;
}

static const struct transcript_verb plain_verbs[] = {
    {"let", 3, let}, {"wait", 2, pause_for}, {"within", 2, within}, {0}};

static const struct transcript_verb *
find_verb(const struct transcript *transcript, const char *name)
{
    const struct transcript_verb *const tables[] = {
        plain_verbs, transcript_talk_verbs, transcript_manage_verbs, transcript_trouble_verbs,
        transcript->own_verbs};
    for (size_t i = 0; i < BASE_COUNT_OF(tables); i++)
        for (const struct transcript_verb *verb = tables[i]; verb && verb->name; verb++)
            if (verb->name[0] == '.'
                    ? islower((unsigned char)name[0]) && strcmp(verb->name + 1, name + 1) == 0
                    : strcmp(verb->name, name) == 0)
                return verb;
    return NULL;
}

/* ---- running ---- */

void
transcript_execute(struct transcript *transcript, const struct transcript_words *words)
{
    const struct transcript_verb *verb = words->count ? find_verb(transcript, words->at[0]) : NULL;
    transcript->reply.count = transcript->body_at = 0;
    transcript->is_error = false;
    if (verb && words->count >= verb->word_count_min)
        verb->run(transcript, words);
    else if (verb || !words->count || !transcript_talk_together(transcript, words))
        transcript_fail(transcript, "the statement is unknown, or lacks a word");
}

static void
execute(struct transcript *transcript, struct text text)
{
    struct transcript_words words;
    char *line = expand(transcript, text);
    split(line, &words);
    transcript_execute(transcript, &words);
    wire_put_u8(&transcript->reply, 0);
    mem_free(line);
}

static bool
fits(struct transcript *transcript, struct text pattern, bool anywhere)
{
    const char *reply = (const char *)transcript->reply.data;
    char *expanded = expand(transcript, pattern);
    bool matches = transcript_match(transcript, expanded,
                                    reply + (anywhere ? 0 : transcript->body_at), anywhere);
    mem_free(expanded);
    return matches;
}

/* **Returns** the first expectation that the reply does not meet; its `at` is NULL if none. */
static struct text
find_misfit(struct transcript *transcript, const struct statement *statement)
{
    static const char no_error[] = "no error";
    if (statement->whole.at && !fits(transcript, statement->whole, false))
        return statement->whole;
    if (!statement->whole.at && transcript->is_error)
        return (struct text){no_error, no_error + strlen(no_error)};
    for (const char *at = statement->checks.at; at < statement->checks.end;) {
        at += strspn(at, " ");
        const struct text check = {at, at + strcspn(at, "\n")};
        if (check.end - at < 3 || !strchr("~!", *at) ||
            fits(transcript, (struct text){at + 2, check.end}, true) != (*at == '~'))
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
run_once(struct transcript *transcript, const struct statement *statement, bool retries)
{
    uint64_t begun_ns = transcript->world->now_ns;
    struct text misfit;
    do {
        execute(transcript, statement->words);
        misfit = find_misfit(transcript, statement);
    } while (misfit.at && retries && transcript->world->now_ns < begun_ns + UNTIL_NS &&
             skein_sleep(skein_deadline_in(RETRY_NS)) == 0);
    const char *reply = (const char *)transcript->reply.data + transcript->body_at;
    if (transcript->output)
        fprintf(transcript->output, "%u (%" PRIu64 " ms) %.*s" ARROW "%s\n", transcript->line,
                (uint64_t)((transcript->world->now_ns - begun_ns) / MS_NS),
                (int)(statement->words.end - statement->words.at), statement->words.at, reply);
    if (misfit.at)
        transcript_fail(transcript, "expected %.*s, but got %.*s", (int)(misfit.end - misfit.at),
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
goes_on(const struct transcript *transcript)
{
    return !transcript->why[0] || transcript->output;
}

static void
run_statement(struct transcript *transcript, struct statement statement)
{
    char number[24];
    unsigned long count = take_number(&statement.words, "repeat ", 1);
    unsigned long pause_ms = take_number(&statement.words, "after ", 0);
    bool retries = skip(&statement.words, "until ");
    for (unsigned long i = 1; i <= count && goes_on(transcript); i++) {
        transcript_set(transcript, "i", number, (size_t)snprintf(number, sizeof number, "%lu", i));
        if (pause_ms > 0)
            (void)!skein_sleep(skein_deadline_in(pause_ms * MS_NS));
        run_once(transcript, &statement, retries);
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
transcript_run(struct transcript *transcript)
{
    uint32_t line = 1;
    transcript->within_ns = WITHIN_NS;
    for (const char *at = transcript->text; *at && goes_on(transcript);) {
        struct statement statement = {.words = {at, at + strcspn(at, "\n")}};
        const char *arrow = memmem(at, (size_t)(statement.words.end - at), ARROW, strlen(ARROW));
        if (arrow) {
            statement.whole = (struct text){arrow + strlen(ARROW), statement.words.end};
            statement.words.end = arrow;
        }
        transcript->line = line;
        statement.checks.at = at = next_line(at, &line);
        while (*at == ' ')
            at = next_line(at, &line);
        statement.checks.end = at;
        if (!strchr("#\n", *statement.words.at))
            run_statement(transcript, statement);
    }
    for (size_t i = 0; i < BASE_COUNT_OF(transcript->connections); i++)
        transcript_disconnect(&transcript->connections[i]);
    for (size_t i = 0; i < TRANSCRIPT_VARIABLE_COUNT_MAX; i++)
        mem_free(transcript->variables[i].value);
    memset(transcript->variables, 0, sizeof transcript->variables);
    wire_writer_deinit(&transcript->reply);
    return !transcript->why[0];
}
