/* SPDX-License-Identifier: Apache-2.0 */
#include "app/setup/folder/lines.h"

#include <ctype.h>
#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "core/io/text_file.h"
#include "skein/error.h"

#define FILE_BYTES_MAX ((size_t)1 << 20)
#define NAME_CHARACTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_"

int
lines_read_file(const char *path, char **out_data, size_t *out_bytes)
{
    FILE *file = fopen(path, "re");
    if (!file)
        return -errno;
    char *data = mem_alloc(FILE_BYTES_MAX + 1);
    size_t bytes = fread(data, 1, FILE_BYTES_MAX + 1, file);
    int rc = ferror(file) ? -errno : 0;
    fclose(file);
    if (rc == 0 && bytes > FILE_BYTES_MAX)
        rc = -SKEIN_ETOOBIG;
    if (rc < 0) {
        mem_free(data);
        return rc;
    }
    data[bytes] = '\0';
    *out_data = data;
    *out_bytes = bytes;
    return 0;
}

int
lines_load(struct lines *out_lines, const char *path)
{
    char *data = NULL;
    size_t bytes = 0;
    *out_lines = (struct lines){0};
    int rc = lines_read_file(path, &data, &bytes);
    if (rc < 0 || !data)
        return rc;
    struct text_file file;
    rc = text_file_from(&file, data, bytes, TEXT_FILE_LINES);
    mem_free(data);
    for (const char *line; rc == 0 && (line = text_file_next_line(&file));)
        lines_add(out_lines, "%s", line);
    out_lines->had_mark = file.had_mark;
    text_file_deinit(&file);
    return rc;
}

char *
lines_join(const struct lines *lines)
{
    size_t bytes = 1;
    for (size_t i = 0; i < lines->count; i++)
        bytes += strlen(lines->list[i]) + 1;
    char *text = mem_zalloc(bytes), *at = text;
    for (size_t i = 0; i < lines->count; i++) {
        at = stpcpy(at, lines->list[i]);
        *at++ = '\n';
    }
    return text;
}

void
lines_deinit(struct lines *lines)
{
    for (size_t i = 0; i < lines->count; i++)
        mem_free(lines->list[i]);
    mem_free(lines->list);
    *lines = (struct lines){0};
}

void
lines_add(struct lines *lines, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    size_t bytes = (size_t)vsnprintf(NULL, 0, format, arguments) + 1;
    va_end(arguments);
    char *line = mem_alloc(bytes);
    va_start(arguments, format);
    vsnprintf(line, bytes, format, arguments);
    va_end(arguments);
    mem_grow(&lines->list, &lines->capacity, lines->count, sizeof(*lines->list));
    lines->list[lines->count++] = line;
}

void
lines_remove(struct lines *lines, size_t at)
{
    skein_assert(at < lines->count);
    mem_free(lines->list[at]);
    lines->count--;
    memmove(lines->list + at, lines->list + at + 1, (lines->count - at) * sizeof(*lines->list));
}

bool
lines_contain(const struct lines *lines, const char *line)
{
    for (size_t i = 0; i < lines->count; i++)
        if (strcmp(lines->list[i], line) == 0)
            return true;
    return false;
}

static int
compare_lines(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

void
lines_sort(struct lines *lines)
{
    if (lines->count > 0)
        qsort(lines->list, lines->count, sizeof(*lines->list), compare_lines);
}

void
lines_unfold(struct lines *lines)
{
    for (size_t i = lines->count; i-- > 1;) {
        char *line = lines->list[i - 1];
        size_t bytes = strlen(line), backslash_count = 0;
        while (backslash_count < bytes && line[bytes - 1 - backslash_count] == '\\')
            backslash_count++;
        if (backslash_count % 2 == 0 || strchr("#;", line[strspn(line, " \t")]))
            continue;
        lines_add(lines, "%.*s%s", (int)bytes - 1, line, lines->list[i]);
        lines->list[i - 1] = lines->list[--lines->count];
        lines->list[i][0] = '\0';
        mem_free(line);
    }
}

char *
lines_trim(char *line)
{
    line += strspn(line, " \t");
    size_t count = *line == '#' || *line == ';' ? 0 : strlen(line);
    while (count > 0 && isspace((unsigned char)line[count - 1]))
        count--;
    line[count] = '\0';
    return line;
}

bool
lines_parse(const char *line, struct lines_variable *out_variable)
{
    const char *name = line + strspn(line, " \t");
    size_t name_bytes = strspn(name, NAME_CHARACTERS);
    const char *value = name + name_bytes + strspn(name + name_bytes, " \t");
    if (name_bytes == 0 || name_bytes >= sizeof(out_variable->name) || *value++ != '=')
        return false;
    value += strspn(value, " \t");
    size_t bytes = strlen(value);
    while (bytes > 0 && isspace((unsigned char)value[bytes - 1]))
        bytes--;
    if (bytes >= 2 && strchr("'\"", value[0]) && value[bytes - 1] == value[0]) {
        value++;
        bytes -= 2;
    }
    snprintf(out_variable->name, sizeof(out_variable->name), "%.*s", (int)name_bytes, name);
    snprintf(out_variable->value, sizeof(out_variable->value), "%.*s", (int)bytes, value);
    return true;
}

static size_t
find_last(const struct lines *lines, const char *name, struct lines_variable *out_variable)
{
    for (size_t i = lines->count; i-- > 0;)
        if (lines_parse(lines->list[i], out_variable) && strcmp(out_variable->name, name) == 0)
            return i;
    return SIZE_MAX;
}

bool
lines_get(const struct lines *lines, const char *name, struct lines_variable *out_variable)
{
    return find_last(lines, name, out_variable) != SIZE_MAX;
}

void
lines_set(struct lines *lines, const char *name, const char *value)
{
    struct lines_variable old;
    size_t at = find_last(lines, name, &old);
    if (!value) {
        for (; at != SIZE_MAX; at = find_last(lines, name, &old))
            lines_remove(lines, at);
        return;
    }
    if (at != SIZE_MAX && strcmp(old.value, value) == 0)
        return;
    /* In these quotes, systemd and a shell read the same text. */
    const char *quote = "";
    if (strpbrk(value, " \t\"'\\$`;&|<>()#"))
        quote = strchr(value, '\'') ? "\"" : "'";
    lines_add(lines, "%s=%s%s%s", name, quote, value, quote);
    if (at == SIZE_MAX)
        return;
    mem_free(lines->list[at]);
    lines->list[at] = lines->list[--lines->count];
}

void
lines_copy(struct lines *lines, const char *line)
{
    struct lines_variable variable;
    if (!lines_parse(line, &variable))
        return;
    if (!strpbrk(variable.value, "\\\"'")) {
        lines_set(lines, variable.name, variable.value);
        return;
    }
    const char *value = strchr(line, '=') + 1;
    lines_set(lines, variable.name, NULL);
    lines_add(lines, "%s=%s", variable.name, value + strspn(value, " \t"));
}

/* systemd has comments only on lines of their own, while a shell also has them after a value. For
 * systemd, a quote is an ordinary character once unquoted text has begun. */
const char *
lines_ambiguity(const char *line)
{
    struct lines_variable variable;
    char quote = '\0';
    bool has_bare_text = false, is_after_word = false;
    if (!lines_parse(line, &variable))
        return NULL;
    for (const char *at = strchr(line, '=') + 1; *at; at++) {
        if (*at == '\\' && quote != '\'') {
            if (!*++at)
                return "the last line ends in a backslash; remove it";
            has_bare_text |= !quote;
            is_after_word = false;
        } else if (quote) {
            is_after_word = *at == quote;
            if (is_after_word)
                quote = '\0';
        } else if (!has_bare_text && strchr("'\"", *at)) {
            quote = *at;
        } else if (is_after_word && strchr("#;", *at)) {
            return "systemd reads a comment after a value as part of that value; move the comment "
                   "to a line of its own, or put the whole value in quotes";
        } else {
            is_after_word = *at == ' ' || *at == '\t';
            has_bare_text |= !is_after_word;
        }
    }
    return quote ? "systemd reads the following lines as part of this value; close its quote on "
                   "the same line"
                 : NULL;
}
