/* SPDX-License-Identifier: Apache-2.0 */
#include "msg/codec/trace.h"

#include <string.h>

#include "base/mem.h"

/* Leaves room for the context within the bytes that a receiver allows for the parts' sizes. */
#define TRACED_PART_COUNT_MAX (SKEIN_MSG_PART_COUNT_MAX - 16)

struct skein_msg *
msg_trace_attach(const struct skein_msg *message)
{
    const struct skein_trace_context *context = skein_trace_current();
    uint32_t count = message->part_count;
    if (!context || count > TRACED_PART_COUNT_MAX)
        return NULL;
    struct skein_msg *copy = mem_alloc(sizeof(*copy) + (count + 1) * sizeof(struct skein_bytes));
    struct skein_bytes *parts = (struct skein_bytes *)(copy + 1);
    *copy = *message;
    if (count > 0)
        memcpy(parts, message->parts, count * sizeof(*parts));
    parts[count] = skein_bytes_static(context, TRACE_CONTEXT_BYTES);
    copy->parts = parts;
    copy->flags |= MSG_TRACE_TO_SEND;
    return copy;
}

int
msg_trace_detach(struct skein_msg *message)
{
    if (message->part_count == 0 ||
        message->parts[message->part_count - 1].count != TRACE_CONTEXT_BYTES)
        return -SKEIN_ECORRUPT;
    struct skein_bytes *last =
        (struct skein_bytes *)(uintptr_t)&message->parts[--message->part_count];
    const uint8_t *data = last->data;
    skein_bytes_unref(last); /* the body keeps the same buffer alive */
    *last = skein_bytes_static(data, TRACE_CONTEXT_BYTES);
    message->flags |= MSG_TRACE_RECEIVED;
    return 0;
}

const struct skein_trace_context *
skein_msg_trace(const struct skein_msg *message)
{
    if (!(message->flags & MSG_TRACE_RECEIVED) || !message->parts)
        return NULL;
    const struct skein_trace_context *context =
        (const void *)message->parts[message->part_count].data;
    return trace_is_valid(context) ? context : NULL;
}
