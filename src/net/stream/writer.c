/* SPDX-License-Identifier: Apache-2.0 */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "base/usage.h"
#include "net/stream/writer.h"

void
skein_stream_writer_init(struct skein_stream_writer *writer, struct skein_stream *stream,
                         void *buffer, size_t bytes)
{
    USAGE_NOT_NULL(writer);
    USAGE_REQUIRE(bytes > 0, "the size is 0; pass at least 1");
    *writer = (struct skein_stream_writer){.stream = stream, .data = buffer, .bytes_max = bytes};
}

/* What is in the buffer, and @data behind it. */
static int
send_with(struct skein_stream_writer *writer, const void *data, size_t count, uint64_t deadline_ns)
{
    struct iovec iov[] = {{writer->data, writer->count}, {(void *)(uintptr_t)data, count}};
    if (writer->failure == 0)
        writer->failure = skein_stream_writev(writer->stream, iov, 2, deadline_ns);
    writer->count = 0;
    return writer->failure;
}

int
skein_stream_writer_write(struct skein_stream_writer *writer, const void *data, size_t count,
                          uint64_t deadline_ns)
{
    USAGE_INITIALIZED(writer, data, "skein_stream_writer_init");
    if (writer->failure < 0 || count > writer->bytes_max - writer->count)
        return send_with(writer, data, count, deadline_ns);
    memcpy(writer->data + writer->count, data, count);
    writer->count += count;
    return 0;
}

int
stream_writer_vprintf(struct skein_stream_writer *writer, uint64_t deadline_ns, const char *format,
                      va_list arguments)
{
    for (;;) {
        size_t room = writer->bytes_max - writer->count;
        va_list copy;
        va_copy(copy, arguments);
        int count = vsnprintf(writer->data + writer->count, room, format, copy);
        va_end(copy);
        skein_assert(count >= 0);
        if (writer->failure < 0)
            return writer->failure;
        if ((size_t)count < room) { /* with its final NUL */
            writer->count += (size_t)count;
            return 0;
        }
        if ((size_t)count >= writer->bytes_max)
            return -SKEIN_ETOOBIG;
        int rc = skein_stream_writer_flush(writer, deadline_ns);
        if (rc < 0)
            return rc;
    }
}

int
skein_stream_writer_printf(struct skein_stream_writer *writer, uint64_t deadline_ns,
                           const char *format, ...)
{
    USAGE_INITIALIZED(writer, data, "skein_stream_writer_init");
    va_list arguments;
    va_start(arguments, format);
    int rc = stream_writer_vprintf(writer, deadline_ns, format, arguments);
    va_end(arguments);
    return rc;
}

int
skein_stream_writer_flush(struct skein_stream_writer *writer, uint64_t deadline_ns)
{
    USAGE_NOT_NULL(writer);
    return send_with(writer, NULL, 0, deadline_ns);
}
