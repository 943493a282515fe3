/* SPDX-License-Identifier: Apache-2.0 */
/* From a file to a reader: size, encoding and format. */
#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <strings.h>

#include "config/document.h"
#include "core/io/text_file.h"
#include "skein/error.h"
#include "skein/file.h"
#include "skein/memory.h"
#include "skein/shard.h"

enum document_format
document_format_named(const char *name)
{
    if (strcasecmp(name, "toml") == 0)
        return DOCUMENT_TOML;
    if (strcasecmp(name, "yaml") == 0 || strcasecmp(name, "yml") == 0)
        return DOCUMENT_YAML;
    return strcasecmp(name, "json") == 0 ? DOCUMENT_JSON : DOCUMENT_UNKNOWN;
}

/* TOML and JSON both may begin with "[", but only TOML has `key =` at the start of a line. */
static enum document_format
guess_format(const char *at, const char *end)
{
    bool bracket = false;
    while (at < end) {
        while (at < end && isspace((unsigned char)*at))
            at++;
        const char *start = at;
        while (at < end && !strchr("=:#{\n", *at))
            at++;
        if (start < end && (*start == '/' || (*start == '{' && !bracket)))
            return DOCUMENT_JSON;
        if (start < end && *start == '[')
            bracket = true;
        else if (at < end && *at == '=')
            return DOCUMENT_TOML;
        else if (at < end && *at == ':')
            break;
        while (at < end && *at != '\n')
            at++;
    }
    return bracket ? DOCUMENT_JSON : DOCUMENT_YAML;
}

static int
refuse_size(struct document *document)
{
    document_fail(document, 0, "the file is too large: the limit is %zu MiB",
                  DOCUMENT_FILE_BYTES_MAX >> 20);
    return -SKEIN_EINVALID;
}

/* Text that is pasted from a word processor or a web page brings these along. */
static void
explain_lookalikes(struct document *document, const char *at, const char *end)
{
    static const struct {
        const char *bytes, *advice;
    } lookalikes[] = {
        {"\xc2\xa0", "a no-break space; use a plain space"},
        {"\xe2\x80\x9c", "curly quotes; use straight ones"},
        {"\xe2\x80\x98", "curly quotes; use straight ones"},
        {"```", "a Markdown fence; remove it"},
        {"\xef\xbb\xbf", "a byte order mark; remove it"},
    };
    for (uint32_t line = 1; at < end && line < document->error_line; at++)
        line += *at == '\n';
    const char *stop = memchr(at, '\n', (size_t)(end - at));
    size_t count = (size_t)((stop ? stop : end) - at), used = strlen(document->error);
    for (size_t i = 0; i < BASE_COUNT_OF(lookalikes); i++)
        if (memmem(at, count, lookalikes[i].bytes, strlen(lookalikes[i].bytes)))
            snprintf(document->error + used, sizeof(document->error) - used, " (this line has %s)",
                     lookalikes[i].advice);
}

int
document_parse(struct document *document, const char *data, size_t count,
               enum document_format format)
{
    if (count > DOCUMENT_FILE_BYTES_MAX)
        return refuse_size(document);
    struct text_file file;
    if (text_file_from(&file, data, count, TEXT_FILE_SOURCE) < 0 ||
        text_file_require_utf8(&file) < 0) {
        text_file_deinit(&file);
        document_fail(document, file.line, "%s", file.why);
        return -SKEIN_EINVALID;
    }
    data = file.text;
    count = file.bytes;
    for (size_t i = 0; i < count && !document->has_text; i++)
        document->has_text = (uint8_t)data[i] > ' ';
    if (format == DOCUMENT_UNKNOWN)
        format = guess_format(data, data + count);
    bool parsed = format == DOCUMENT_TOML   ? toml_read(document, data, count)
                  : format == DOCUMENT_YAML ? yaml_read(document, data, count)
                                            : json_read(document, data, count);
    skein_assert(parsed == !document->error[0] && (!parsed || document->root));
    if (!parsed)
        explain_lookalikes(document, data, data + count);
    text_file_deinit(&file);
    return parsed ? 0 : -SKEIN_EINVALID;
}

/* A program reads its configuration before it has a shard. This also takes pipes. */
static int
load_blocking(struct document *document, const char *path, enum document_format format)
{
    FILE *file = strcmp(path, "-") == 0 ? stdin : fopen(path, "re");
    if (!file)
        return -errno;
    char *data = mem_alloc(DOCUMENT_FILE_BYTES_MAX + 1);
    size_t count = fread(data, 1, DOCUMENT_FILE_BYTES_MAX + 1, file);
    int rc = ferror(file) ? -errno : document_parse(document, data, count, format);
    document->is_piped = count > 0 && (file == stdin || ftell(file) < 0);
    if (file != stdin)
        fclose(file);
    mem_free(data);
    return rc;
}

static int
load_in_fiber(struct document *document, const char *path, enum document_format format)
{
    void *data;
    size_t count;
    int rc = skein_file_load(path, DOCUMENT_FILE_BYTES_MAX, &data, &count);
    if (rc < 0)
        return rc == -SKEIN_ETOOBIG ? refuse_size(document) : rc;
    /* A pipe has no size. */
    struct skein_stat status;
    document->is_piped = count > 0 && skein_file_stat(path, &status) == 0 && status.size_bytes == 0;
    rc = document_parse(document, data, count, format);
    skein_free(data);
    return rc;
}

int
document_load(struct document *document, const char *path, enum document_format format)
{
    const char *dot = strrchr(path, '.');
    if (format == DOCUMENT_UNKNOWN && dot)
        format = document_format_named(dot + 1);
    int rc = skein_shard_current() ? load_in_fiber(document, path, format)
                                   : load_blocking(document, path, format);
    if (rc < 0)
        document_fail(document, 0, "cannot be read: %s", skein_error_text(rc));
    return rc;
}
