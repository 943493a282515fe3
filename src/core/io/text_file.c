/* SPDX-License-Identifier: Apache-2.0 */
#include "core/io/text_file.h"

#include <errno.h>
#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "base/text/utf8.h"
#include "skein/error.h"
#include "skein/file.h"
#include "skein/memory.h"
#include "skein/shard.h"
#include "skein/unstable/files.h"

#define FIRST_READ_BYTES 4096

static int
refuse(struct text_file *file, uint32_t line, const char *why)
{
    file->line = line;
    snprintf(file->why, sizeof(file->why), "%s", why);
    return -SKEIN_EFORMAT;
}

static int
fail_to_read(struct text_file *out_file, int rc, size_t bytes_max)
{
    *out_file = (struct text_file){0};
    if (rc == -SKEIN_ETOOBIG)
        snprintf(out_file->why, sizeof(out_file->why), "it is larger than %zu bytes", bytes_max);
    else
        snprintf(out_file->why, sizeof(out_file->why), "%s", skein_error_text(rc));
    return rc;
}

static uint32_t
line_at(const char *text, size_t offset)
{
    uint32_t line = 1;
    for (size_t i = 0; i < offset; i++)
        line += text[i] == '\n';
    return line;
}

/* Returns the length of @out, which is at most @count. */
static size_t
settle_lines(char *out, const char *text, size_t count, bool cr_ends_line, bool drops_marks)
{
    size_t bytes = 0;
    for (size_t at = 0; at < count;) {
        bool begins_line = bytes == 0 || out[bytes - 1] == '\n';
        size_t mark_bytes = drops_marks && begins_line ? utf8_mark_bytes(text + at, count - at) : 0;
        if (mark_bytes > 0) {
            at += mark_bytes;
            continue;
        }
        char c = text[at++];
        if (c == '\r' && at < count && text[at] == '\n')
            c = text[at++];
        else if (c == '\r' && cr_ends_line)
            c = '\n';
        out[bytes++] = c;
    }
    return bytes;
}

int
text_file_from(struct text_file *out_file, const void *data, size_t count, enum text_file_kind kind)
{
    const char *text = count > 0 ? data : "";
    *out_file = (struct text_file){0};
    if (utf16_marked(text, count))
        return refuse(out_file, 0, "it is UTF-16; save it as UTF-8");
    const char *nul = kind == TEXT_FILE_OPAQUE ? NULL : memchr(text, '\0', count);
    if (nul)
        return refuse(out_file, line_at(text, (size_t)(nul - text)),
                      "it has a NUL byte, so it is UTF-16 or binary; save it as UTF-8");

    size_t mark_bytes = utf8_mark_bytes(text, count);
    out_file->had_mark = mark_bytes > 0;
    text += mark_bytes;
    count -= mark_bytes;
    out_file->text = mem_alloc(count + 1);
    if (kind == TEXT_FILE_OPAQUE) {
        memcpy(out_file->text, text, count);
        out_file->bytes = count;
    } else {
        bool has_lines = kind == TEXT_FILE_LINES;
        out_file->had_cr_lines = !memchr(text, '\n', count) && memchr(text, '\r', count);
        out_file->bytes = settle_lines(out_file->text, text, count,
                                       has_lines || out_file->had_cr_lines, has_lines);
    }
    skein_assert(out_file->bytes <= count);
    out_file->text[out_file->bytes] = '\0';
    return 0;
}

int
text_file_read(struct text_file *out_file, FILE *stream, size_t bytes_max, enum text_file_kind kind)
{
    size_t capacity = FIRST_READ_BYTES;
    char *data = mem_alloc(capacity);
    size_t count = fread(data, 1, capacity, stream);
    while (count == capacity && count <= bytes_max) {
        char *larger = mem_alloc(capacity *= 2);
        memcpy(larger, data, count);
        explicit_bzero(data, count);
        mem_free(data);
        data = larger;
        count += fread(data + count, 1, capacity - count, stream);
    }
    int rc;
    if (ferror(stream))
        rc = fail_to_read(out_file, errno ? -errno : -EIO, bytes_max);
    else if (count > bytes_max)
        rc = fail_to_read(out_file, -SKEIN_ETOOBIG, bytes_max);
    else
        rc = text_file_from(out_file, data, count, kind);
    explicit_bzero(data, count);
    mem_free(data);
    return rc;
}

static int
load_blocking(struct text_file *out_file, const char *path, size_t bytes_max,
              enum text_file_kind kind)
{
    FILE *stream = fopen(path, "re");
    if (!stream)
        return fail_to_read(out_file, -errno, bytes_max);
    int rc = text_file_read(out_file, stream, bytes_max, kind);
    fclose(stream);
    return rc;
}

int
text_file_load(struct text_file *out_file, const char *path, size_t bytes_max,
               enum text_file_kind kind)
{
    if (!skein_shard_current())
        return load_blocking(out_file, path, bytes_max, kind);
    void *data;
    size_t count;
    int rc = skein_file_load(path, bytes_max, &data, &count);
    if (rc < 0)
        return fail_to_read(out_file, rc, bytes_max);
    rc = text_file_from(out_file, data, count, kind);
    explicit_bzero(data, count);
    skein_free(data);
    return rc;
}

int
text_file_require_utf8(struct text_file *file)
{
    struct utf8_state state = {0};
    if (utf8_valid(file->text, file->bytes))
        return 0;
    size_t at = 0;
    while (at < file->bytes && utf8_feed(&state, file->text + at, 1))
        at++;
    return refuse(file, line_at(file->text, at),
                  at < file->bytes ? "the text is not UTF-8; save the file as UTF-8"
                                   : "the file ends within a UTF-8 character");
}

char *
text_file_next_line(struct text_file *file)
{
    if (file->next_at >= file->bytes)
        return NULL;
    char *line = file->text + file->next_at;
    size_t count = strcspn(line, "\n");
    line[count] = '\0';
    file->next_at += count + 1;
    file->line++;
    return line;
}

static bool
is_space(char c)
{
    return c == ' ' || c == '\t' || c == '\r' || c == '\n';
}

void
text_file_trim(struct text_file *file)
{
    size_t begin = 0, end = file->bytes;
    skein_assert(file->text && file->next_at == 0);
    while (begin < end && is_space(file->text[begin]))
        begin++;
    while (end > begin && is_space(file->text[end - 1]))
        end--;
    memmove(file->text, file->text + begin, end - begin);
    memset(file->text + (end - begin), 0, file->bytes - (end - begin));
    file->bytes = end - begin;
}

void
text_file_deinit(struct text_file *file)
{
    if (file->text)
        explicit_bzero(file->text, file->bytes);
    mem_free(file->text);
    file->text = NULL;
    file->bytes = 0;
}

int
skein_file_first_line(const char *path, char *out_line, size_t capacity, bool *out_had_mark,
                      char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct text_file file;
    skein_assert(capacity > 0);
    int rc = text_file_load(&file, path, capacity - 1, TEXT_FILE_LINES);
    const char *line = text_file_next_line(&file);
    snprintf(out_line, capacity, "%s", line ? line : "");
    snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%s", file.why);
    *out_had_mark = file.had_mark;
    text_file_deinit(&file);
    return rc;
}
