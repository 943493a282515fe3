/* SPDX-License-Identifier: Apache-2.0 */
/* Static files, with validators and ranges (RFC 9110, sections 13 and 14). */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/crc32c.h"
#include "base/usage.h"
#include "http/exchange.h"
#include "skein/file.h"
#include "skein/http_middleware.h"

struct file {
    const char *path;
    struct skein_stat stat;
    char tag[48], date[HTTP_DATE_BYTES + 1];
    char *piece; /* room for the whole file, or for HTTP_PIECE_BYTES of it */
};

static const char *
type_of(const char *path)
{
    static const char *const types[][2] = {
        {".html", "text/html; charset=utf-8"},
        {".htm", "text/html; charset=utf-8"},
        {".css", "text/css; charset=utf-8"},
        {".js", "text/javascript; charset=utf-8"},
        {".mjs", "text/javascript; charset=utf-8"},
        {".txt", "text/plain; charset=utf-8"},
        {".md", "text/markdown; charset=utf-8"},
        {".csv", "text/csv; charset=utf-8"},
        {".json", "application/json"},
        {".map", "application/json"},
        {".xml", "application/xml"},
        {".wasm", "application/wasm"},
        {".pdf", "application/pdf"},
        {".zip", "application/zip"},
        {".gz", "application/gzip"},
        {".svg", "image/svg+xml"},
        {".png", "image/png"},
        {".jpg", "image/jpeg"},
        {".jpeg", "image/jpeg"},
        {".gif", "image/gif"},
        {".webp", "image/webp"},
        {".avif", "image/avif"},
        {".ico", "image/x-icon"},
        {".woff", "font/woff"},
        {".woff2", "font/woff2"},
        {".mp3", "audio/mpeg"},
        {".mp4", "video/mp4"},
        {".webm", "video/webm"},
    };
    const char *extension = strrchr(path, '.');
    for (size_t i = 0; extension && i < BASE_COUNT_OF(types); i++)
        if (http_same(extension, types[i][0]))
            return types[i][1];
    return "application/octet-stream";
}

static bool
is_hidden(const char *name)
{
    for (const char *at = name; at; at = strchr(at, '/')) {
        at += *at == '/';
        if (*at == '.' && strncmp(at, ".well-known/", 12) != 0)
            return true;
    }
    return false;
}

static int
refuse(struct skein_http_exchange *x, int rc)
{
    if (rc == -ENOENT || rc == -ENOTDIR || rc == -ENAMETOOLONG || rc == -ELOOP)
        return skein_http_reply_error(x, 404);
    return rc == -EACCES ? skein_http_reply_error(x, 403) : rc;
}

/* Relative links in an index page need the slash. The reference is relative too, because a target
 * that begins with "//" would name another host. */
static int
redirect_to_directory(struct skein_http_exchange *x)
{
    size_t path_bytes = strcspn(x->target, "?");
    const char *last = (const char *)memrchr(x->target, '/', path_bytes) + 1;
    size_t bytes = strlen(last) + sizeof(".//");
    char *location = skein_http_alloc(x, bytes);
    if (!location)
        return -SKEIN_ENOMEM;
    snprintf(location, bytes, "./%.*s/%s", (int)(x->target + path_bytes - last), last,
             x->target + path_bytes);
    skein_http_set_header(x, "Location", location);
    return skein_http_reply_text(x, 301, "Moved Permanently\n");
}

static bool
lists_tag(const char *list, const char *tag, bool weak)
{
    const char *found = strstr(list, tag);
    return strcmp(list, "*") == 0 || (found && (weak || found == list || found[-1] != '/'));
}

/* Dates are compared as text, since clients send back the Last-Modified that they got. */
static int
check_conditions(struct skein_http_exchange *x, const struct file *file)
{
    const char *match = skein_http_header(x, "if-match");
    const char *none_match = skein_http_header(x, "if-none-match");
    const char *modified = skein_http_header(x, "if-modified-since");
    const char *unmodified = skein_http_header(x, "if-unmodified-since");
    if (match ? !lists_tag(match, file->tag, false)
              : unmodified && strcmp(unmodified, file->date) != 0)
        return 412;
    if (none_match ? lists_tag(none_match, file->tag, true)
                   : modified && strcmp(modified, file->date) == 0)
        return 304;
    return 200;
}

/* Returns 206 with [*begin, *end), or 416. Several ranges or a malformed one get the whole file. */
static int
choose_range(struct skein_http_exchange *x, const struct file *file, uint64_t *begin, uint64_t *end)
{
    const char *range = skein_http_header(x, "range"), *unless = skein_http_header(x, "if-range");
    const char *at = range ? http_skip_prefix(range, "bytes=") : NULL;
    uint64_t size = file->stat.size_bytes, first = 0, last = UINT64_MAX - 1;
    if (!at || (unless && strcmp(unless, file->tag) != 0 && strcmp(unless, file->date) != 0))
        return 200;
    if (*at == '-') {
        uint64_t suffix;
        if (!http_parse_length(at + 1, &suffix))
            return 200;
        first = size - http_min(suffix, size);
    } else if (!(at = http_parse_digits(at, &first)) || *at != '-' ||
               (at[1] && !http_parse_length(at + 1, &last)) || last < first) {
        return 200;
    }
    if (first >= size)
        return 416;
    *begin = first;
    *end = http_min(last + 1, size);
    return 206;
}

static int
send_range(struct skein_http_exchange *x, char *piece, int handle, uint64_t begin, uint64_t end)
{
    size_t piece_bytes = http_min(end - begin, HTTP_PIECE_BYTES);
    for (int rc = 0; begin < end;) {
        ssize_t n = skein_file_pread(handle, piece, http_min(end - begin, piece_bytes), begin);
        if (n <= 0)
            return n < 0 ? (int)n : -EIO; /* the file has shrunk */
        begin += (uint64_t)n;
        rc = begin < end ? skein_http_write(x, piece, (size_t)n, SKEIN_NEVER)
                         : skein_http_end(x, piece, (size_t)n, SKEIN_NEVER);
        if (rc < 0)
            return rc;
    }
    return 0;
}

/* Reproducible builds give every version of a file the same time, so the tag covers the content
 * too, as far as one read goes. The inode or its change time would differ between replicas. */
static int
make_tag(struct skein_http_exchange *x, struct file *file, int handle)
{
    size_t bytes = http_min(file->stat.size_bytes, HTTP_PIECE_BYTES);
    if (!(file->piece = skein_http_alloc(x, bytes)))
        return -SKEIN_ENOMEM;
    for (size_t done = 0; done < bytes;) {
        ssize_t n = skein_file_pread(handle, file->piece + done, bytes - done, done);
        if (n <= 0)
            return n < 0 ? (int)n : -EIO; /* the file has shrunk */
        done += (size_t)n;
    }
    snprintf(file->tag, sizeof(file->tag), "\"%" PRIx64 "-%" PRIx64 "-%" PRIx32 "\"",
             file->stat.modified_ns, file->stat.size_bytes, crc32c(0, file->piece, bytes));
    return 0;
}

static int
answer(struct skein_http_exchange *x, const struct skein_http_files_options *options,
       const struct file *file, int handle)
{
    char text[80];
    uint64_t size = file->stat.size_bytes, begin = 0, end = size;
    int status = check_conditions(x, file);
    if (status == 200 && !x->is_head)
        status = choose_range(x, file, &begin, &end);
    if (status == 416) {
        snprintf(text, sizeof(text), "bytes */%" PRIu64, size);
        skein_http_set_header(x, "Content-Range", text);
    }
    if (status >= 400)
        return skein_http_reply_error(x, status);
    skein_http_set_status(x, status);
    skein_http_set_header(x, "ETag", file->tag);
    skein_http_set_header(x, "Last-Modified", file->date);
    if (options->cache_control)
        skein_http_set_header(x, "Cache-Control", options->cache_control);
    if (status == 304)
        return 0;
    if (status == 206) {
        snprintf(text, sizeof(text), "bytes %" PRIu64 "-%" PRIu64 "/%" PRIu64, begin, end - 1,
                 size);
        skein_http_set_header(x, "Content-Range", text);
    }
    skein_http_set_header(x, "Content-Type", type_of(file->path));
    skein_http_set_header(x, "X-Content-Type-Options", "nosniff");
    skein_http_set_header(x, "Accept-Ranges", "bytes");
    x->out.length = end - begin;
    return x->is_head ? 0 : send_range(x, file->piece, handle, begin, end);
}

int
skein_http_serve_files(struct skein_http_exchange *x, void *files_options)
{
    OBJECT_CHECK(x);
    const struct skein_http_files_options *options = files_options;
    if (!x->is_head && strcmp(x->method, "GET") != 0) {
        skein_http_set_header(x, "Allow", "GET, HEAD");
        return skein_http_reply_error(x, 405);
    }
    const char *name = skein_http_param(x, "*");
    name = name ? name : x->path + 1;
    if (is_hidden(name) || !options->root || !options->root[0])
        return skein_http_reply_error(x, 404);
    bool directory = x->path[strlen(x->path) - 1] == '/';
    const char *index = !directory ? "" : options->index ? options->index : "index.html";
    char *path = skein_http_alloc(x, strlen(options->root) + strlen(name) + strlen(index) + 2);
    if (!path)
        return -SKEIN_ENOMEM;
    stpcpy(stpcpy(stpcpy(stpcpy(path, options->root), "/"), name), index);
    struct file file = {.path = path};
    int rc = skein_file_stat(path, &file.stat);
    if (rc == 0 && file.stat.is_directory)
        return directory ? refuse(x, -ENOENT) : redirect_to_directory(x);
    int handle = rc < 0 ? rc : skein_file_open(path, SKEIN_FILE_RDONLY, 0);
    if (handle < 0)
        return refuse(x, handle);
    /* The name may have been given to another file in between. */
    rc = skein_file_size(handle, &file.stat.size_bytes);
    if (rc == 0)
        rc = make_tag(x, &file, handle);
    http_format_date(file.date, file.stat.modified_ns);
    if (rc == 0)
        rc = answer(x, options, &file, handle);
    skein_close(handle);
    return rc;
}
