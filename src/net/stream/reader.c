/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <string.h>

#include "base/assert.h"
#include "base/usage.h"
#include "core/failure.h"
#include "skein/stream.h"

void
skein_stream_reader_init(struct skein_stream_reader *reader, struct skein_stream *stream,
                         void *buffer, size_t bytes)
{
    USAGE_NOT_NULL(reader);
    USAGE_REQUIRE(bytes > 0, "the size is 0; pass at least 1");
    *reader = (struct skein_stream_reader){.stream = stream, .data = buffer, .bytes_max = bytes};
}

bool
skein_stream_reader_has(const struct skein_stream_reader *reader)
{
    USAGE_NOT_NULL(reader);
    return reader->end > reader->begin;
}

/* One receive behind what is there, which is moved where @count bytes would not fit. */
static int
receive(struct skein_stream_reader *reader, size_t count, uint64_t deadline_ns)
{
    size_t there = reader->end - reader->begin;
    skein_assert(there < count);
    if (count > reader->bytes_max)
        usage_fail("skein_stream_reader_peek",
                   "`count` exceeds the buffer; give the reader a larger one");
    if (there == 0 || reader->begin + count > reader->bytes_max) {
        memmove(reader->data, reader->data + reader->begin, there);
        reader->begin = 0;
        reader->end = there;
    }
    ssize_t n = skein_stream_read(reader->stream, reader->data + reader->end,
                                  reader->bytes_max - reader->end, deadline_ns);
    if (n < 0)
        return (int)n;
    reader->ended = n == 0;
    reader->end += (size_t)n;
    return 0;
}

ssize_t
skein_stream_reader_peek(struct skein_stream_reader *reader, size_t count, const void **out_data,
                         uint64_t deadline_ns)
{
    USAGE_INITIALIZED(reader, data, "skein_stream_reader_init");
    USAGE_REQUIRE(count > 0, "`count` is 0; pass at least 1");
    while (reader->end - reader->begin < count && !reader->ended) {
        int rc = receive(reader, count, deadline_ns);
        if (rc < 0)
            return rc;
    }
    *out_data = reader->data + reader->begin;
    return (ssize_t)(reader->end - reader->begin);
}

void
skein_stream_reader_skip(struct skein_stream_reader *reader, size_t count)
{
    USAGE_INITIALIZED(reader, data, "skein_stream_reader_init");
    USAGE_REQUIRE(count <= reader->end - reader->begin,
                  "`count` exceeds the buffered bytes; skip at most the result of the last peek");
    reader->begin += count;
}

int
skein_stream_reader_discard(struct skein_stream_reader *reader, uint64_t count,
                            uint64_t deadline_ns)
{
    USAGE_INITIALIZED(reader, data, "skein_stream_reader_init");
    while (count > 0) {
        const void *data;
        ssize_t n = skein_stream_reader_peek(reader, 1, &data, deadline_ns);
        if (n <= 0)
            return n < 0 ? (int)n : -ENODATA;
        size_t dropped = count < (uint64_t)n ? (size_t)count : (size_t)n;
        skein_stream_reader_skip(reader, dropped);
        count -= dropped;
    }
    return 0;
}

ssize_t
skein_stream_reader_until(struct skein_stream_reader *reader, char last, const char **out_text,
                          uint64_t deadline_ns)
{
    USAGE_INITIALIZED(reader, data, "skein_stream_reader_init");
    size_t seen = 0;
    for (;;) {
        const char *text = reader->data + reader->begin;
        size_t there = reader->end - reader->begin;
        const char *at = there > seen ? memchr(text + seen, last, there - seen) : NULL;
        if (at) {
            size_t count = (size_t)(at - text) + 1;
            reader->begin += count;
            *out_text = text;
            return (ssize_t)count;
        }
        if (reader->ended)
            return there > 0 ? -ENODATA : 0;
        if (there == reader->bytes_max)
            return failure_of(-SKEIN_ETOOBIG, FAILURE_UPSTREAM | FAILURE_MAY_HAVE_ACTED,
                              "reading a line of a stream");
        seen = there;
        int rc = receive(reader, there + 1, deadline_ns);
        if (rc < 0)
            return rc;
    }
}

ssize_t
skein_stream_reader_read(struct skein_stream_reader *reader, void *data, size_t count,
                         uint64_t deadline_ns)
{
    USAGE_INITIALIZED(reader, data, "skein_stream_reader_init");
    USAGE_REQUIRE(count > 0, "`count` is 0; pass at least 1");
    if (!skein_stream_reader_has(reader) && !reader->ended && count >= reader->bytes_max) {
        ssize_t n = skein_stream_read(reader->stream, data, count, deadline_ns);
        reader->ended = n == 0;
        return n;
    }
    const void *from;
    ssize_t n = skein_stream_reader_peek(reader, 1, &from, deadline_ns);
    if (n <= 0)
        return n;
    size_t taken = (size_t)n < count ? (size_t)n : count;
    memcpy(data, from, taken);
    reader->begin += taken;
    return (ssize_t)taken;
}

int
skein_stream_reader_read_all(struct skein_stream_reader *reader, void *data, size_t count,
                             size_t *out_taken, uint64_t deadline_ns)
{
    USAGE_INITIALIZED(reader, data, "skein_stream_reader_init");
    size_t taken = 0;
    ssize_t n = 1;
    while (taken < count && n > 0) {
        n = skein_stream_reader_read(reader, (char *)data + taken, count - taken, deadline_ns);
        taken += n > 0 ? (size_t)n : 0;
    }
    if (out_taken)
        *out_taken = taken;
    if (n < 0)
        return (int)n;
    return taken < count ? -ENODATA : 0;
}
