/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The application's story (core/story.h). Each line goes to the trace, to the tail that a failure's
 * report shows, and with --story to a file. None goes into the trace's hash.
 *
 * The file has the lines in order, each after two numbers: that of its request or 0, and whether it
 * mentions the key. A request is shown if one of its replies does, so the file can be filtered only
 * after the run.
 */
#include <ctype.h>
#include <dlfcn.h>
#include <stdarg.h>
#include <string.h>

#include "obs/log_origin.h"
#include "sim/runner/tail.h"
#include "sim/user/user.h"
#include "sim/world/story.h"

#define TEXT_BYTES 1200
#define LINE_BYTES (TEXT_BYTES + 128)
/* Of a longer word, such as a token's signature, only the beginning is shown. */
#define WORD_BYTES_MAX 64
#define WORD_SHOWN_BYTES 12

struct memory {
    struct skein_list link;
    uint64_t key, value;
};

/* A seed may have several runs, which continue one file. */
static __thread uint64_t line_count;

/* ---- readable text ---- */

struct text {
    char data[TEXT_BYTES];
    size_t count;
};

/* **Returns** the length of the printable character at @at, which may be in UTF-8, or else 0. */
static size_t
printable_bytes(const uint8_t *at, size_t left)
{
    if (at[0] < 0x80)
        return at[0] >= ' ' && at[0] != 0x7f;
    size_t bytes = at[0] >= 0xf0 ? 4 : at[0] >= 0xe0 ? 3 : 2;
    bool is_control = at[0] == 0xc2 && left > 1 && at[1] < 0xa0;
    if (at[0] < 0xc2 || at[0] > 0xf4 || bytes > left || is_control)
        return 0;
    for (size_t i = 1; i < bytes; i++)
        if ((at[i] & 0xc0) != 0x80)
            return 0;
    return bytes;
}

static bool
is_letter_or_digit(uint8_t byte)
{
    return byte < 0x80 && isalnum(byte);
}

/* Writes the next word or character of @at to @out. **Returns** how many bytes that stands for. */
static size_t
show_next(const uint8_t *at, size_t left, char out[WORD_BYTES_MAX + 1])
{
    size_t bytes = 0;
    while (bytes < left && is_letter_or_digit(at[bytes]))
        bytes++;
    if (bytes > WORD_BYTES_MAX) {
        snprintf(out, WORD_BYTES_MAX + 1, "%.*s...", WORD_SHOWN_BYTES, (const char *)at);
        return bytes;
    }
    if (bytes > 0 || (bytes = printable_bytes(at, left)) > 0) {
        *(char *)mempcpy(out, at, bytes) = '\0';
        return bytes;
    }
    if (at[0] == '\n' || at[0] == '\0')
        snprintf(out, WORD_BYTES_MAX + 1, "\\%c", at[0] ? 'n' : '0');
    else
        snprintf(out, WORD_BYTES_MAX + 1, "\\x%02x", at[0]);
    return 1;
}

/* Appends @data, after a space if there is text already. */
static void
put(struct text *text, const uint8_t *data, size_t count)
{
    const size_t count_max = sizeof(text->data) - 48; /* leaves space for the note of a cut */
    if (count > 0 && text->count > 0 && text->count < count_max)
        text->data[text->count++] = ' ';
    for (size_t at = 0; at < count && text->count < count_max;) {
        char piece[WORD_BYTES_MAX + 1];
        at += show_next(data + at, count - at, piece);
        if (text->count + strlen(piece) >= count_max) {
            text->count += (size_t)snprintf(text->data + text->count, 48, "... (%zu bytes)", count);
            break;
        }
        text->count = (size_t)(stpcpy(text->data + text->count, piece) - text->data);
    }
    text->data[text->count] = '\0';
}

/* ---- keys ---- */

/* Whether two neighbours belong to one word. A capital before a small letter may be a command's
 * code. In binary data any byte may happen to be a letter or a digit, so they must be of a kind. */
static bool
are_joined(uint8_t left, uint8_t right, bool is_binary)
{
    if (!is_letter_or_digit(left) || !is_letter_or_digit(right))
        return false;
    if (is_binary)
        return !isdigit(left) == !isdigit(right) && !isupper(left) == !isupper(right);
    return !(isupper(left) && islower(right));
}

/* Whether @data has @key as a word of its own, so that "j7" does not find "j70". */
static bool
mentions(const uint8_t *data, size_t count, const char *key)
{
    size_t key_bytes = strlen(key);
    bool is_binary = false;
    for (size_t i = 0; i < count; i++)
        is_binary |= data[i] < ' ' && !isspace(data[i]);
    for (size_t at = 0; at + key_bytes <= count; at++) {
        size_t end = at + key_bytes;
        if (memcmp(data + at, key, key_bytes) == 0 &&
            (at == 0 || !are_joined(data[at - 1], data[at], is_binary)) &&
            (end == count || !are_joined(data[end - 1], data[end], is_binary)))
            return true;
    }
    return false;
}

/* ---- lines ---- */

struct line {
    uint32_t machine;
    const char *kind;
    uint64_t request;
    bool is_chosen;  /* it is shown with --key */
    bool is_traced;  /* the trace has its own line for this */
    bool is_process; /* it is only about the start or the end of a process */
    struct text text;
};

static uint64_t
add(struct skein_sim *sim, const struct line *line)
{
    struct sim_world *world = &sim->world;
    char whole[LINE_BYTES], number[24];
    if (world->is_closing)
        return UINT64_MAX;
    line_count++;
    snprintf(number, sizeof(number), "#%" PRIu64, line->request ? line->request : line_count);
    if (!line->is_traced)
        sim_trace_tell(&world->trace, line->machine, line->kind, "%s %s", number, line->text.data);
    snprintf(whole, sizeof(whole), "%4" PRIu64 ".%06" PRIu64 " %-8s %-7s %-6s %s",
             (uint64_t)(world->now_ns / SECOND_NS), (uint64_t)(world->now_ns % SECOND_NS / 1000),
             sim_trace_name(&world->trace, line->machine), line->kind,
             line->is_traced && !line->request ? "" : number, line->text.data);
    if (sim_tail) {
        sim_tail_add(sim_tail, whole);
        sim_tail->has_application |= !line->is_process;
    }
    if (user_session.story)
        fprintf(user_session.story, "%" PRIu64 " %d %s\n", line->request, line->is_chosen, whole);
    return line_count;
}

static void
fill(struct line *line, const void *data, size_t count)
{
    put(&line->text, data, count);
    line->is_chosen |= user_session.key && mentions(data, count, user_session.key);
}

uint64_t
user_story_tell(const char *kind, uint64_t request, const void *data, size_t count,
                const char *format, ...)
{
    struct sim_process *process = sim_process_current();
    if (!story_is_on())
        return UINT64_MAX;
    if (sim_crashes && strcmp(kind, "apply") == 0) /* the program is a replicated service */
        sim_crashes->omits_replicas = true;
    struct line line = {process->host->number, kind, request};
    char words[TEXT_BYTES];
    va_list args;
    va_start(args, format);
    vsnprintf(words, sizeof(words), format, args);
    va_end(args);
    fill(&line, words, strlen(words));
    fill(&line, data, count);
    return add(process->sim, &line);
}

void
user_story_process(struct user_node *node, const char *what)
{
    struct line line = {node->number, "process", .is_traced = true, .is_process = true};
    if (!node->sim->story.is_told)
        return;
    put(&line.text, (const uint8_t *)what, strlen(what));
    (void)add(node->sim, &line);
}

void
user_story_mark_restore(void)
{
    static const char what[] = "the cluster is replaced by a restore of its backup";
    struct sim_process *process = sim_process_current();
    struct line line = {process->host->number, "restore", .is_chosen = true};
    if (!story_is_on())
        return;
    put(&line.text, (const uint8_t *)what, strlen(what));
    (void)add(process->sim, &line);
}

/* Whether the line in progress is the program's, which may use any name for its module. A static
 * link cannot tell, because there Skein's strings lie in the same file. */
static bool
is_from_program(void)
{
    const char *module = log_module_in_progress();
    Dl_info origin, simulator;
    if (!module)
        return false;
    if (!dladdr(module, &origin) || !origin.dli_fname)
        return true; /* Skein's modules are literals */
    const char *slash = strrchr(origin.dli_fname, '/');
    return strncmp(slash ? slash + 1 : origin.dli_fname, "libskein", 8) != 0 &&
           dladdr((void *)is_from_program, &simulator) && origin.dli_fbase != simulator.dli_fbase;
}

/* Whether @line, which begins with its level, is about the inner workings of Skein's nodes. */
static bool
is_routine(const char *line)
{
    static const char *const modules[] = {
        "admin",     "audit",   "cluster", "history", "link",  "net",       "raft",   "replica",
        "partition", "runtime", "serve",   "service", "stall", "telemetry", "verify", "wal"};
    const char *module = line + strcspn(line, " ") + 1;
    size_t bytes = strcspn(module, " ");
    for (size_t i = 0; i < BASE_COUNT_OF(modules); i++)
        if (strlen(modules[i]) == bytes && memcmp(modules[i], module, bytes) == 0)
            return strncmp(line, "error ", 6) != 0 && !is_from_program();
    return false;
}

void
user_story_log(struct sim_host *host, const char *text, size_t count)
{
    struct skein_sim *sim = host->world->owner;
    const char *level = memchr(text, ' ', count); /* the story has its own times */
    const char *callback = stand_in ? stand_in->pure.name : NULL;
    if (!sim->story.is_told || !level || is_routine(++level))
        return;
    /* What `apply` logs is told only with its command, and not for each replica. */
    struct line line = {host->number, "log", sim->story.shared.command, .is_traced = true};
    if (callback && strcmp(callback, "migrate") != 0 && !line.request)
        return;
    fill(&line, level, count - (size_t)(level - text));
    (void)add(sim, &line);
}

/* ---- a run ---- */

static uint64_t *
recall(uint64_t key)
{
    struct hash_table *memories = &sim_process_current()->sim->story.memories;
    struct memory *memory = hash_table_find(memories, key, NULL);
    if (!memory) {
        struct mem_arena *arena = mem_arena_set_current(NULL);
        memory = mem_zalloc(sizeof(*memory));
        memory->key = key;
        hash_table_add(memories, memory);
        mem_arena_set_current(arena);
    }
    return &memory->value;
}

void
user_story_init(struct user_story *story, bool has_trace, bool has_cluster)
{
    *story = (struct user_story){{user_story_tell, recall},
                                 .is_told = has_trace || sim_tail,
                                 .memories = HASH_TABLE_OF(struct memory, link, key, 0)};
    if (sim_tail)
        *sim_tail = (struct sim_tail){0};
    if (sim_crashes) /* a cluster may lose power before its first command */
        sim_crashes->omits_replicas = has_cluster;
    if (!user_session.story)
        line_count = 0;
}

void
user_story_deinit(struct user_story *story)
{
    hash_table_for_each (struct memory, memory, &story->memories) {
        hash_table_remove(&story->memories, memory);
        mem_free(memory);
    }
    hash_table_deinit(&story->memories);
}

/* ---- the file ---- */

/* **Returns** the text of the file's next line, or NULL at its end. */
static const char *
read_line(FILE *file, char buffer[2 * LINE_BYTES], uint64_t *out_request, bool *out_is_chosen)
{
    char *end;
    if (!fgets(buffer, 2 * LINE_BYTES, file) || !strchr(buffer, '\n'))
        return NULL;
    *out_request = strtoull(buffer, &end, 10);
    *out_is_chosen = end[1] == '1';
    return end + 3;
}

void
user_story_print(FILE *file, const char *key)
{
    enum { MENTIONS_KEY = 1, REPLY_MENTIONS_KEY = 2 };
    char buffer[2 * LINE_BYTES];
    uint8_t *marks = NULL; /* by the line's number less 1 */
    size_t count = 0, capacity = 0, shown_count = 0;
    uint64_t request;
    bool is_chosen;
    for (rewind(file); read_line(file, buffer, &request, &is_chosen); count++) {
        mem_grow(&marks, &capacity, count, 1);
        marks[count] = is_chosen ? MENTIONS_KEY : 0;
        if (is_chosen && request >= 1 && request <= count)
            marks[request - 1] |= REPLY_MENTIONS_KEY;
    }
    rewind(file);
    const char *text;
    for (size_t i = 0; i < count && (text = read_line(file, buffer, &request, &is_chosen)); i++) {
        bool follows_key = request >= 1 && request <= i && (marks[request - 1] & MENTIONS_KEY);
        if (key && !marks[i] && !follows_key)
            continue;
        fputs(text, stdout);
        shown_count++;
    }
    if (key)
        printf("%zu of the story's %zu lines are about %s\n", shown_count, count, key);
    mem_free(marks);
}
