/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_TRACE_H
#define MSG_TRACE_H

#include "core/trace/trace.h"
#include "skein/msg.h"

/*
 * Trace context in messages. It is a hidden part, at parts[part_count], so code and dialects that
 * do not know of it leave it out. Two private flags say that it is there.
 */

#define MSG_TRACE_TO_SEND 0x40000000u
#define MSG_TRACE_RECEIVED 0x80000000u

/* msg_stored_part_count - the parts of a message to send, including a hidden one. */
static inline uint32_t
msg_stored_part_count(const struct skein_msg *message)
{
    return message->part_count + ((message->flags & MSG_TRACE_TO_SEND) != 0);
}

/* msg_trace_attach - @message with the fiber's trace context, which it borrows, or NULL if there is
 * none or no room for it. **Ownership**: mem_free. */
struct skein_msg *msg_trace_attach(const struct skein_msg *message);

/* msg_trace_detach - hide the last part of a received message. **Returns** 0; -SKEIN_ECORRUPT if
 * that is no context. */
int msg_trace_detach(struct skein_msg *message) SKEIN_MUST_CHECK;

#endif
