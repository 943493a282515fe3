/* SPDX-License-Identifier: Apache-2.0 */
/* The buffered reader and writer of a bare handle. Each call that may suspend copies its state into
 * the stream's reader or writer, which does the work, and copies it back. */
#include "skein/socket_stream.h"

#include "base/assert.h"
#include "base/usage.h"
#include "net/stream/socket.h"
#include "net/stream/writer.h"

struct reading {
    struct socket_stream stream;
    struct skein_stream_reader reader;
};

static struct skein_stream_reader *
reading_begin(struct reading *reading, const struct skein_socket_reader *from)
{
    socket_stream_borrow(&reading->stream, from->handle);
    reading->reader = (struct skein_stream_reader){
        &reading->stream.base, from->data, from->bytes_max, from->begin, from->end, from->ended};
    return &reading->reader;
}

static ssize_t
reading_end(const struct reading *reading, struct skein_socket_reader *to, ssize_t result)
{
    to->begin = reading->reader.begin;
    to->end = reading->reader.end;
    to->ended = reading->reader.ended;
    return result;
}

void
skein_socket_reader_init(struct skein_socket_reader *reader, int handle, void *buffer, size_t bytes)
{
    USAGE_NOT_NULL(reader);
    USAGE_REQUIRE(bytes > 0, "the size is 0; pass at least 1");
    *reader = (struct skein_socket_reader){.handle = handle, .data = buffer, .bytes_max = bytes};
}

bool
skein_socket_reader_has(const struct skein_socket_reader *reader)
{
    USAGE_NOT_NULL(reader);
    return reader->end > reader->begin;
}

ssize_t
skein_socket_reader_peek(struct skein_socket_reader *reader, size_t count, const void **out_data,
                         uint64_t deadline_ns)
{
    USAGE_INITIALIZED(reader, data, "skein_socket_reader_init");
    struct reading r;
    ssize_t n = skein_stream_reader_peek(reading_begin(&r, reader), count, out_data, deadline_ns);
    return reading_end(&r, reader, n);
}

void
skein_socket_reader_skip(struct skein_socket_reader *reader, size_t count)
{
    USAGE_INITIALIZED(reader, data, "skein_socket_reader_init");
    USAGE_REQUIRE(count <= reader->end - reader->begin,
                  "`count` exceeds the buffered bytes; skip at most the result of the last peek");
    reader->begin += count;
}

ssize_t
skein_socket_reader_until(struct skein_socket_reader *reader, char last, const char **out_text,
                          uint64_t deadline_ns)
{
    USAGE_INITIALIZED(reader, data, "skein_socket_reader_init");
    struct reading r;
    ssize_t n = skein_stream_reader_until(reading_begin(&r, reader), last, out_text, deadline_ns);
    return reading_end(&r, reader, n);
}

ssize_t
skein_socket_reader_read(struct skein_socket_reader *reader, void *data, size_t count,
                         uint64_t deadline_ns)
{
    USAGE_INITIALIZED(reader, data, "skein_socket_reader_init");
    struct reading r;
    ssize_t n = skein_stream_reader_read(reading_begin(&r, reader), data, count, deadline_ns);
    return reading_end(&r, reader, n);
}

int
skein_socket_reader_read_all(struct skein_socket_reader *reader, void *data, size_t count,
                             size_t *out_taken, uint64_t deadline_ns)
{
    USAGE_INITIALIZED(reader, data, "skein_socket_reader_init");
    struct reading r;
    int rc = skein_stream_reader_read_all(reading_begin(&r, reader), data, count, out_taken,
                                          deadline_ns);
    return (int)reading_end(&r, reader, rc);
}

struct writing {
    struct socket_stream stream;
    struct skein_stream_writer writer;
};

static struct skein_stream_writer *
writing_begin(struct writing *writing, const struct skein_socket_writer *from)
{
    socket_stream_borrow(&writing->stream, from->handle);
    writing->writer = (struct skein_stream_writer){&writing->stream.base, from->data,
                                                   from->bytes_max, from->count, from->failure};
    return &writing->writer;
}

static int
writing_end(const struct writing *writing, struct skein_socket_writer *to, int result)
{
    to->count = writing->writer.count;
    to->failure = writing->writer.failure;
    return result;
}

void
skein_socket_writer_init(struct skein_socket_writer *writer, int handle, void *buffer, size_t bytes)
{
    USAGE_NOT_NULL(writer);
    USAGE_REQUIRE(bytes > 0, "the size is 0; pass at least 1");
    *writer = (struct skein_socket_writer){.handle = handle, .data = buffer, .bytes_max = bytes};
}

int
skein_socket_writer_write(struct skein_socket_writer *writer, const void *data, size_t count,
                          uint64_t deadline_ns)
{
    USAGE_INITIALIZED(writer, data, "skein_socket_writer_init");
    struct writing w;
    int rc = skein_stream_writer_write(writing_begin(&w, writer), data, count, deadline_ns);
    return writing_end(&w, writer, rc);
}

int
skein_socket_writer_printf(struct skein_socket_writer *writer, uint64_t deadline_ns,
                           const char *format, ...)
{
    USAGE_INITIALIZED(writer, data, "skein_socket_writer_init");
    struct writing w;
    va_list arguments;
    va_start(arguments, format);
    int rc = stream_writer_vprintf(writing_begin(&w, writer), deadline_ns, format, arguments);
    va_end(arguments);
    return writing_end(&w, writer, rc);
}

int
skein_socket_writer_flush(struct skein_socket_writer *writer, uint64_t deadline_ns)
{
    USAGE_NOT_NULL(writer);
    struct writing w;
    int rc = skein_stream_writer_flush(writing_begin(&w, writer), deadline_ns);
    return writing_end(&w, writer, rc);
}
