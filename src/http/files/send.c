/* SPDX-License-Identifier: Apache-2.0 */
/* Sending one file, with validators and ranges (RFC 9110, sections 13 and 14). */
#include "http/files/send.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/hash/crc32c.h"
#include "base/text/utf8.h"
#include "core/io/file.h"
#include "http/exchange.h"
#include "http/files/copy.h"
#include "http/front/front.h"
#include "http/h1/h1.h"
#include "http/server/media_type.h"
#include "skein/http_client.h"
#include "skein/group.h"

/* Less than this is copied, which takes fewer system calls than sendfile. */
#define DIRECT_BYTES_MIN ((uint64_t)32 << 10)
/* The checksum of a shorter file is computed as quickly as it is looked up. */
#define REMEMBERED_BYTES_MIN ((uint64_t)4 << 10)
/* Reading more than this for an ETag would noticeably delay the file's first response. */
#define SUMMED_BYTES_MAX ((uint64_t)64 << 20)

struct file {
    const char *path;
    const char *encoding; /* the encoding of the precompressed copy that is sent instead, or NULL */
    struct skein_stat stat; /* with the size of that copy */
    const char *sent_path;  /* of the file or its copy, like `sent` */
    struct storage_version sent;
    char tag[48], date[HTTP_DATE_BYTES + 1];
    char *piece; /* NULL, or room for the whole file or for HTTP_PIECE_BYTES of it */
};

static bool
lists_tag(const char *list, const char *tag, bool weak)
{
    const char *found = strstr(list, tag);
    return strcmp(list, "*") == 0 || (found && (weak || found == list || found[-1] != '/'));
}

/* Evaluates the request's If-* headers, and returns the status 200, 304 or 412. If-Modified-Since
 * is compared as text, so that a file is also sent if an older one has replaced it. */
static int
check_conditions(struct skein_http_exchange *x, const struct file *file)
{
    const char *match = skein_http_header(x, "if-match");
    const char *none_match = skein_http_header(x, "if-none-match");
    const char *modified = skein_http_header(x, "if-modified-since");
    const char *unmodified = skein_http_header(x, "if-unmodified-since");
    uint64_t since_s;
    if (match ? !lists_tag(match, file->tag, false)
              : unmodified && http_parse_date(unmodified, &since_s) &&
                    since_s < file->stat.modified_ns / SECOND_NS)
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
        return first == 0 ? 200 : 416; /* an empty file has no range that could be named */
    *begin = first;
    *end = http_min(last + 1, size);
    return 206;
}

/* Sends [*@begin, @end) within the kernel, as far as that works and pays. */
static int
send_directly(struct skein_http_exchange *x, int handle, uint64_t *begin, uint64_t end)
{
    if (end - *begin < DIRECT_BYTES_MIN)
        return 0;
    while (*begin < end) {
        int64_t n = h1_send_file(x, handle, *begin, end - *begin);
        if (n <= 0)
            return (int)n;
        *begin += (uint64_t)n;
    }
    return 0;
}

/* Fills `piece` with @bytes of the file from @offset. */
static int
read_piece(struct skein_http_exchange *x, struct file *file, int handle, uint64_t offset,
           size_t bytes)
{
    if (!file->piece &&
        !(file->piece = skein_http_alloc(x, http_min(file->stat.size_bytes, HTTP_PIECE_BYTES))))
        return -SKEIN_ENOMEM;
    ssize_t n = bytes > 0 ? file_read_buffered(handle, file->piece, bytes, offset) : 0;
    if (n < 0)
        return (int)n;
    return (size_t)n == bytes ? 0 : -EIO; /* the file has shrunk */
}

static int
send_range(struct skein_http_exchange *x, struct file *file, int handle, uint64_t begin,
           uint64_t end)
{
    if (begin == end)
        return 0;
    bool has_start = file->piece && begin == 0; /* it was read for the ETag */
    int rc = has_start ? 0 : send_directly(x, handle, &begin, end);
    for (bool is_first = true; rc == 0 && begin < end; is_first = false) {
        size_t bytes = http_min(end - begin, HTTP_PIECE_BYTES);
        if (!(is_first && has_start) && (rc = read_piece(x, file, handle, begin, bytes)) < 0)
            return rc;
        begin += bytes;
        if (begin == end)
            return skein_http_end(x, file->piece, bytes, SKEIN_NEVER);
        rc = skein_http_write(x, file->piece, bytes, SKEIN_NEVER);
        /* The first piece carries the head, and settles whether the body is compressed. */
        if (rc == 0 && is_first)
            rc = send_directly(x, handle, &begin, end);
    }
    return rc < 0 ? rc : skein_http_end(x, "", 0, SKEIN_NEVER);
}

/* Sums all of the file if its time is a whole second. Such a time was probably set by a build or an
 * archive, and may be the same for every version. Otherwise the first piece is enough. The pieces
 * are read from the last to the first, which then stays in `piece` for send_range. */
static int
compute_checksum(struct skein_http_exchange *x, struct file *file, int handle,
                 uint32_t *out_checksum)
{
    uint64_t end = file->stat.size_bytes;
    if (file->stat.modified_ns % SECOND_NS != 0 || end > SUMMED_BYTES_MAX)
        end = http_min(end, HTTP_PIECE_BYTES);
    for (*out_checksum = 0; end > 0;) {
        uint64_t begin = (end - 1) / HTTP_PIECE_BYTES * HTTP_PIECE_BYTES;
        int rc = read_piece(x, file, handle, begin, end - begin);
        if (rc < 0)
            return rc;
        *out_checksum = crc32c(*out_checksum, file->piece, end - begin);
        end = begin;
        if (end > 0 && skein_should_yield())
            skein_yield();
    }
    return 0;
}

static int
find_checksum(struct skein_http_exchange *x, struct file *file, int handle, uint32_t *out_checksum)
{
    const struct storage_version *version = &file->sent;
    const struct http_fact_key key = {
        HTTP_FACT_CHECKSUM,
        file->sent_path,
        {version->device, version->inode, version->changed_ns, version->stat.size_bytes}};
    bool remembers =
        x->front && version->inode != 0 && file->stat.size_bytes >= REMEMBERED_BYTES_MIN;
    if (remembers && http_facts_find(&x->front->file_facts, &key, out_checksum))
        return 0;
    remembers = remembers && file_version_has_settled(version);
    int rc = compute_checksum(x, file, handle, out_checksum);
    if (rc == 0 && remembers)
        http_facts_add(&x->front->file_facts, &key, *out_checksum, &x->front->budget);
    return rc;
}

static char *
put_hex(char *at, uint64_t number, char after)
{
    for (int shift = (63 - __builtin_clzll(number | 1)) / 4 * 4; shift >= 0; shift -= 4)
        *at++ = "0123456789abcdef"[number >> shift & 15];
    *at = after;
    return at + 1;
}

/* Computes the ETag. It also covers the content, because reproducible builds give every version of
 * a file the same time. It does not use the inode or its change time, which would differ between
 * servers. */
static int
make_tag(struct skein_http_exchange *x, struct file *file, int handle)
{
    uint32_t checksum;
    int rc = find_checksum(x, file, handle, &checksum);
    if (rc < 0)
        return rc;
    file->tag[0] = '"';
    char *at = put_hex(file->tag + 1, file->stat.modified_ns, '-');
    *put_hex(put_hex(at, file->stat.size_bytes, '-'), checksum, '"') = '\0';
    return 0;
}

/* Sets Content-Disposition (RFC 6266). The name may come from a client, so the quoted form keeps
 * only harmless characters. */
static int
set_download_name(struct skein_http_exchange *x, const char *name)
{
    size_t name_bytes = strlen(name), encoded_bytes = 3 * name_bytes + 1;
    char *value = skein_http_alloc(x, sizeof("attachment; filename=\"\"; filename*=UTF-8''") +
                                          name_bytes + encoded_bytes);
    if (!value)
        return -SKEIN_ENOMEM;
    char *quoted = stpcpy(value, "attachment; filename=\""), *at = quoted;
    for (const char *c = name; *c; c++)
        *at++ = (char)(*c < ' ' || *c > '~' || strchr("\"\\/%;", *c) ? '_' : *c);
    at = stpcpy(at, "\"");
    if (memcmp(quoted, name, name_bytes) != 0 && utf8_valid(name, name_bytes))
        (void)!skein_http_encode(stpcpy(at, "; filename*=UTF-8''"), encoded_bytes, name);
    return skein_http_set_header(x, "Content-Disposition", value);
}

/* Whether the browser would run scripts in a file whose name, and so whose type, a client may have
 * chosen. Any XML type can hold them, such as SVG. Other types get no sandbox, because browsers do
 * not show a PDF in one. */
static bool
needs_sandbox(const struct skein_http_exchange *x,
              const struct skein_http_send_file_options *options, const char *type)
{
    return options->root && !options->content_type &&
           (strcasestr(type, "html") || strcasestr(type, "xml")) &&
           !http_fields_find(&x->out.headers, "content-security-policy");
}

static int
describe_content(struct skein_http_exchange *x, const struct skein_http_send_file_options *options,
                 const struct file *file)
{
    const char *type = options->content_type;
    if (!type)
        type = http_media_type_of(http_router_media_types(x->routing.router), file->path);
    if (needs_sandbox(x, options, type)) {
        int rc = skein_http_set_header(x, "Content-Security-Policy", "sandbox");
        if (rc < 0)
            return rc;
    }
    skein_http_set_header(x, "Content-Type", type);
    skein_http_set_header(x, "X-Content-Type-Options", "nosniff");
    if (file->encoding)
        skein_http_set_header(x, "Content-Encoding", file->encoding);
    return options->download_name ? set_download_name(x, options->download_name) : 0;
}

static int
answer(struct skein_http_exchange *x, const struct skein_http_send_file_options *options,
       struct file *file, int handle)
{
    char text[80];
    uint64_t size = file->stat.size_bytes, begin = 0, end = size;
    /* Conditions apply only to the resource, and not to an error page or the result of a POST. */
    bool is_resource = x->status == 200 && (x->is_head || strcmp(x->method, "GET") == 0);
    int status = is_resource ? check_conditions(x, file) : x->status;
    if (is_resource && status == 200 && !x->is_head && !file->encoding)
        status = choose_range(x, file, &begin, &end);
    if (is_resource && status == 416) {
        snprintf(text, sizeof(text), "bytes */%" PRIu64, size);
        skein_http_set_header(x, "Content-Range", text);
    }
    if (is_resource && status >= 400)
        return skein_http_reply_error(x, status);
    skein_http_set_status(x, status);
    if (is_resource) {
        skein_http_set_header(x, "ETag", file->tag);
        skein_http_set_header(x, "Last-Modified", file->date);
        skein_http_set_header(x, "Accept-Ranges", file->encoding ? NULL : "bytes");
    }
    if (options->cache_control)
        skein_http_set_header(x, "Cache-Control", options->cache_control);
    if (status == 304)
        return 0;
    if (status == 206) {
        snprintf(text, sizeof(text), "bytes %" PRIu64 "-%" PRIu64 "/%" PRIu64, begin, end - 1,
                 size);
        skein_http_set_header(x, "Content-Range", text);
    }
    int rc = describe_content(x, options, file);
    if (rc < 0)
        return rc;
    x->out.length = end - begin;
    return x->is_head ? 0 : send_range(x, file, handle, begin, end);
}

/* Whether @copy is at least as new as @source. Some compressors, such as brotli, give their output
 * the source's time without its fraction of a second. */
static bool
is_current(const struct skein_stat *copy, const struct skein_stat *source)
{
    return copy->modified_ns >= source->modified_ns ||
           copy->modified_ns == source->modified_ns / SECOND_NS * SECOND_NS;
}

/* Returns the handle of a usable copy, and then describes it in @file. The source is not opened. */
static int
open_copy(struct skein_http_exchange *x, struct file *file, const char *suffix,
          enum http_copies copies)
{
    struct storage_version version, source;
    const struct skein_stat *stat = &version.stat;
    if (copies == HTTP_COPIES_VERIFIED && strcmp(suffix, ".gz") != 0)
        return -ENOENT;
    char *path = skein_http_alloc(x, strlen(file->path) + strlen(suffix) + 1);
    if (!path)
        return -SKEIN_ENOMEM;
    stpcpy(stpcpy(path, file->path), suffix);
    int handle = skein_file_open(path, SKEIN_FILE_RDONLY, 0);
    if (handle < 0)
        return handle;
    if (file_version_read(handle, &version) == 0 && !stat->is_directory && stat->size_bytes > 0 &&
        file_version_of(file->path, &source) == 0 && !source.stat.is_directory &&
        is_current(stat, &source.stat) &&
        (copies == HTTP_COPIES_TRUSTED ||
         http_copy_is_exact(x, file->path, &source, handle, &version))) {
        file->stat = source.stat;
        file->stat.size_bytes = stat->size_bytes;
        file->sent_path = path;
        file->sent = version;
        return handle;
    }
    file_close_read(handle, &version);
    return -ENOENT;
}

/* Returns the handle of the precompressed copy that the client prefers, or an error. */
static int
open_precompressed(struct skein_http_exchange *x, struct file *file, enum http_copies copies)
{
    static const struct {
        const char *encoding, *suffix;
    } kinds[] = {{"br", ".br"}, {"gzip", ".gz"}};
    const char *accepted = skein_http_header(x, "accept-encoding");
    /* Do not use a compressed copy for a range request, because a part of a compressed file is
     * useless to a client that seeks. But a client that resumes by date may hold the start of
     * either file, so it gets the whole copy. */
    const char *unless = skein_http_header(x, "if-range");
    if (!accepted || (skein_http_header(x, "range") && (!unless || strchr(unless, '"'))))
        return -ENOENT;
    size_t first = http_list_weight(accepted, "gzip") > http_list_weight(accepted, "br");
    for (size_t i = 0; i < BASE_COUNT_OF(kinds); i++) {
        size_t kind = (first + i) % BASE_COUNT_OF(kinds);
        if (http_list_weight(accepted, kinds[kind].encoding) == 0)
            continue;
        int handle = open_copy(x, file, kinds[kind].suffix, copies);
        if (handle >= 0) {
            file->encoding = kinds[kind].encoding;
            return handle;
        }
    }
    return -ENOENT;
}

static void
vary_by_encoding(struct skein_http_exchange *x)
{
    const struct http_fields *headers = &x->out.headers;
    for (uint32_t i = 0; i < headers->count; i++)
        if (http_same(headers->at[i].name, "vary") &&
            http_list_find(headers->at[i].value, "accept-encoding"))
            return;
    skein_http_add_header(x, "Vary", "Accept-Encoding");
}

/* Returns the handle of the file, -EISDIR or another error. It opens first, because the attributes
 * of an open file are at hand, and are those of the content that is sent. */
static int
open_source(struct file *file)
{
    int handle = skein_file_open(file->path, SKEIN_FILE_RDONLY, 0);
    /* What cannot be opened may still be a directory. */
    int rc = handle >= 0         ? file_version_read(handle, &file->sent)
             : handle == -ENOENT ? handle
                                 : skein_file_stat(file->path, &file->sent.stat);
    file->stat = file->sent.stat;
    if (rc == 0 && file->stat.is_directory)
        rc = -EISDIR;
    if (rc < 0 && handle >= 0)
        skein_close(handle);
    return rc < 0 ? rc : handle;
}

int
http_file_send(struct skein_http_exchange *x, const char *path,
               const struct skein_http_send_file_options *options, enum http_copies copies)
{
    struct file file = {.path = path, .sent_path = path};
    int handle = copies != HTTP_COPIES_NONE ? open_precompressed(x, &file, copies) : -ENOENT;
    if (handle < 0)
        handle = open_source(&file);
    if (handle < 0)
        return handle;
    if (copies != HTTP_COPIES_NONE)
        vary_by_encoding(x);
    int rc = make_tag(x, &file, handle);
    http_format_date(file.date, file.stat.modified_ns);
    if (rc == 0)
        rc = answer(x, options, &file, handle);
    file_close_read(handle, &file.sent);
    return rc;
}
