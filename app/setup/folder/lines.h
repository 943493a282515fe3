/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_FOLDER_LINES_H
#define APP_FOLDER_LINES_H

#include <stdbool.h>
#include <stddef.h>

#include "base/assert.h"

/*
 * A text file that both a person and skein setup edit. Changing a variable keeps every other line,
 * comments included. A variable is NAME=VALUE, as in systemd's EnvironmentFile.
 *
 * Reading uses the C library, because a command needs its context before it has a shard.
 */

#define LINES_VALUE_BYTES 4096

/* Zeroed memory is an empty file. */
struct lines {
    char **list;
    size_t count, capacity;
    bool had_mark; /* the file began with a byte order mark, which systemd does not skip */
};

struct lines_variable {
    char name[128], value[LINES_VALUE_BYTES];
};

/* lines_read_file - a whole file of up to 1 MiB, followed by a NUL. **Ownership**: mem_free.
 * **Returns** 0, -SKEIN_ETOOBIG or -errno. */
int lines_read_file(const char *path, char **out_data, size_t *out_bytes) SKEIN_MUST_CHECK;

/* lines_load - **Returns** as lines_read_file, or -SKEIN_EFORMAT if the file is no UTF-8 text. */
int lines_load(struct lines *out_lines, const char *path) SKEIN_MUST_CHECK;
/* lines_join - the file's text. **Ownership**: mem_free. */
char *lines_join(const struct lines *lines);
void lines_deinit(struct lines *lines);

void lines_add(struct lines *lines, const char *format, ...) __attribute__((format(printf, 2, 3)));
void lines_remove(struct lines *lines, size_t at);
bool lines_contain(const struct lines *lines, const char *line);
void lines_sort(struct lines *lines);
/* lines_unfold - join a line that ends in a backslash with the next, which is left empty. */
void lines_unfold(struct lines *lines);

/* lines_trim - @line without the white space around it, and "" if it is a comment. */
char *lines_trim(char *line);
/* lines_parse - **Returns** false if @line sets no variable. */
bool lines_parse(const char *line, struct lines_variable *out_variable);
/* lines_get - the last line that sets @name. **Returns** false if there is none. */
bool lines_get(const struct lines *lines, const char *name, struct lines_variable *out_variable);
/* lines_set - set a variable in its place, or at the end. A @value of NULL removes it. */
void lines_set(struct lines *lines, const char *name, const char *value);
/* lines_copy - set the variable that @line sets. Its escapes and inner quotes keep their spelling,
 * and so their meaning. */
void lines_copy(struct lines *lines, const char *line);
/* lines_ambiguity - **Returns** why the value on @line may not end where its author thinks, with
 * the fix, or NULL. */
const char *lines_ambiguity(const char *line);

#endif
