/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_TEXT_FILE_H
#define CORE_TEXT_FILE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "skein/error.h"

/*
 * The loader of text files that people edit. It removes what depends on the editor: the text has no
 * byte order mark and no NUL, and each of its lines ends in LF. UTF-16 is refused with its cause.
 *
 * Other bytes that are not UTF-8 are kept, because a password or a comment in another encoding
 * does no harm. A reader that would misread them calls text_file_require_utf8.
 *
 *     struct text_file file;
 *     if (text_file_load(&file, path, BYTES_MAX, TEXT_FILE_LINES) < 0)
 *         return fail("%s: %s", path, file.why);
 *     for (char *line; (line = text_file_next_line(&file));)
 *         parse(line, file.line);
 *     text_file_deinit(&file);
 */

enum text_file_kind {
    /* Each line stands alone. CRLF and CR end a line, and a mark is dropped from the start of any
     * line, because files get appended to each other. */
    TEXT_FILE_LINES,
    /* A language whose literals may hold any character. Only the first mark is dropped, and a CR
     * alone ends a line only in a file without any LF. */
    TEXT_FILE_SOURCE,
    /* Text or random bytes. Only the first mark is dropped, and NUL is allowed. */
    TEXT_FILE_OPAQUE,
};

#define TEXT_FILE_WHY_BYTES 128

struct text_file {
    char *text; /* followed by a NUL; NULL after a failure */
    size_t bytes;
    bool had_mark;     /* the file began with a byte order mark */
    bool had_cr_lines; /* the file had no LF, so each LF of `text` was a CR */
    uint32_t line;     /* the number of the last line taken or of the fault, from 1; else 0 */
    size_t next_at;
    char why[TEXT_FILE_WHY_BYTES]; /* after a failure: the cause and the fix, without the path */
};

/* These three return 0, -SKEIN_EFORMAT for UTF-16 or a NUL, -SKEIN_ETOOBIG or the error of reading.
 * A failure leaves nothing to release. */

/* text_file_load - read @path. In a fiber, this suspends; without a shard, it blocks. */
int text_file_load(struct text_file *out_file, const char *path, size_t bytes_max,
                   enum text_file_kind kind) SKEIN_MUST_CHECK;
/* text_file_read - read @stream to its end, which blocks. */
int text_file_read(struct text_file *out_file, FILE *stream, size_t bytes_max,
                   enum text_file_kind kind) SKEIN_MUST_CHECK;
/* text_file_from - take a copy of a file that is already in memory. */
int text_file_from(struct text_file *out_file, const void *data, size_t count,
                   enum text_file_kind kind) SKEIN_MUST_CHECK;

/* text_file_require_utf8 - **Returns** 0, or -SKEIN_EFORMAT with `why` and `line` set. The text
 * stays loaded. */
int text_file_require_utf8(struct text_file *file) SKEIN_MUST_CHECK;

/* text_file_next_line - the next line, whose LF is overwritten with a NUL; or NULL at the end. */
char *text_file_next_line(struct text_file *file);

/* text_file_trim - remove the white space at both ends of the text. */
void text_file_trim(struct text_file *file);

/* text_file_deinit - erase and release the text, which may be a secret. `why` stays. */
void text_file_deinit(struct text_file *file);

#endif
