/* SPDX-License-Identifier: Apache-2.0 */
/* The list of problems, their places, and suggestions for misspelled names. */
#include <ctype.h>
#include <stdarg.h>

#include "base/usage.h"
#include "config/internal.h"

void
config_report(struct skein_config *config, uint32_t line, const char *format, ...)
{
    char text[1024];
    va_list arguments;
    int used = line ? snprintf(text, sizeof(text), "%.400s:%u: ", config->path, line) : 0;
    if (config->problem_count > CONFIG_PROBLEMS_MAX)
        return;
    va_start(arguments, format);
    vsnprintf(text + used, sizeof(text) - (size_t)used, format, arguments);
    va_end(arguments);
    for (char *c = text; *c; c++)
        if (iscntrl((unsigned char)*c))
            *c = '?';
    bool is_last = config->problem_count == CONFIG_PROBLEMS_MAX;
    config->problems[config->problem_count++] =
        mem_strdup(is_last ? "further problems are not shown" : text);
}

void
config_report_value(struct skein_config *config, size_t index, struct choice choice,
                    const char *accepted)
{
    const struct skein_option *option = &config->schema.options[index];
    char place[CONFIG_NAME_BYTES], shown[80] = "the value";
    if (choice.source == SKEIN_CONFIG_ENVIRONMENT)
        config_env_name(config->schema.env_prefix, option, place);
    else
        snprintf(place, sizeof(place), "%s%s", choice.source == SKEIN_CONFIG_FLAG ? "--" : "",
                 option->name);
    if (!option->secret)
        snprintf(shown, sizeof(shown), "\"%.64s\"", choice.text);
    config_report(config, choice.line, "%s: %s is not %s", place, shown, accepted);
    config->slots[index].is_invalid = true;
}

void
skein_config_complain(struct skein_config *config, const char *format, ...)
{
    OBJECT_CHECK(config);
    char message[512], name[CONFIG_NAME_BYTES];
    va_list arguments;
    uint32_t line = 0;
    USAGE_REQUIRE(config->checked,
                  "no check is running; call it from the `check` function of the schema");
    va_start(arguments, format);
    vsnprintf(message, sizeof(message), format, arguments);
    va_end(arguments);
    for (const char *at = strstr(message, "--"); at; at = strstr(at + 2, "--")) {
        int length = (int)strspn(at + 2, "abcdefghijklmnopqrstuvwxyz0123456789-");
        snprintf(name, sizeof(name), "%.*s", length, at + 2);
        size_t index = config_find(config, name);
        if (index != SIZE_MAX && config->slots[index].is_invalid)
            return;
        if (index != SIZE_MAX && line == 0)
            line = config->checked[index].line;
    }
    config_report(config, line, "%s", message);
}

const char *
skein_config_problem(const struct skein_config *config, size_t index)
{
    OBJECT_CHECK(config);
    return index < config->problem_count ? config->problems[index] : NULL;
}

void
config_clear_problems(struct skein_config *config)
{
    while (config->problem_count > 0)
        mem_free(config->problems[--config->problem_count]);
    for (size_t i = 0; i < config->schema.option_count; i++)
        config->slots[i].is_invalid = false;
}

static size_t
smaller(size_t a, size_t b)
{
    return a < b ? a : b;
}

/* Insertions, deletions, substitutions and swaps of neighbors that turn @a into @b. */
static size_t
edit_distance(const char *a, const char *b)
{
    size_t rows[3][CONFIG_NAME_BYTES] = {0};
    size_t a_count = strlen(a), b_count = strnlen(b, CONFIG_NAME_BYTES - 1);
    for (size_t i = 0; i <= a_count; i++) {
        size_t *row = rows[i % 3], *above = rows[(i + 2) % 3], *before = rows[(i + 1) % 3];
        for (size_t k = 0; k <= b_count; k++) {
            if (i == 0 || k == 0) {
                row[k] = i + k;
                continue;
            }
            row[k] =
                smaller(smaller(above[k], row[k - 1]) + 1, above[k - 1] + (a[i - 1] != b[k - 1]));
            if (i > 1 && k > 1 && a[i - 1] == b[k - 2] && a[i - 2] == b[k - 1])
                row[k] = smaller(row[k], before[k - 2] + 1);
        }
    }
    return rows[a_count % 3][b_count];
}

/* Whether @name is @stem followed by more words, as tick-ms is for tick. */
static bool
extends(const char *name, const char *stem)
{
    size_t count = strlen(stem);
    return strncmp(name, stem, count) == 0 && name[count] == '-';
}

const char *
config_nearest(const struct skein_config *config, const char *name)
{
    char wanted[CONFIG_NAME_BYTES];
    const char *best = NULL;
    snprintf(wanted, sizeof(wanted), "%s", name);
    config_fold_name(wanted);
    size_t allowed = 1 + strlen(wanted) / 4, best_distance = SIZE_MAX;
    for (size_t i = 0; i < config->schema.option_count; i++) {
        const char *own = config->schema.options[i].name;
        /* A missing or extra word ranks between one wrong letter and two. */
        size_t distance = 2 * edit_distance(wanted, own);
        if (extends(own, wanted) || extends(wanted, own))
            distance = 3;
        if (distance <= 2 * allowed + 1 && distance < best_distance) {
            best = own;
            best_distance = distance;
        }
    }
    return best;
}
