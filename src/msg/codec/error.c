/* SPDX-License-Identifier: Apache-2.0 */
/* The codes of error replies. */
#include "msg/codec/error.h"

#include <errno.h>

#include "base/compat.h"

void
msg_error_attach(struct skein_msg *message, uint32_t code)
{
    message->status = -EREMOTEIO;
    if (code <= MSG_ERROR_MAX)
        message->flags |= code << MSG_ERROR_SHIFT;
}

int
skein_msg_error(const struct skein_msg *message)
{
    int code = (int)(message->flags >> MSG_ERROR_SHIFT & MSG_ERROR_MAX);
    return message->status == -EREMOTEIO && code != 0 ? -code : message->status;
}

bool
skein_msg_error_is_temporary(const struct skein_msg *message)
{
    switch (skein_msg_error(message)) {
    case -SKEIN_ECANCELED:
    case -SKEIN_ETIMEDOUT:
    case -SKEIN_EAGAIN:
    case -SKEIN_EBUSY:
    case -SKEIN_ECLOSED:
    case -SKEIN_ENOLEADER:
    case -SKEIN_ENOTLEADER:
    case -SKEIN_EUNKNOWN:
    case -SKEIN_ELATCHED:
    case -SKEIN_ENOMEM:
    case -SKEIN_EREMOVED:
    case -SKEIN_ESTALE:
    case -SKEIN_EMOVED:
    case -EAGAIN:
    case -EBUSY:
    case -ECONNREFUSED:
    case -ECONNRESET:
    case -EHOSTUNREACH:
    case -ENETUNREACH:
    case -ENOBUFS:
    case -ENOMEM:
    case -ENOSPC:
    case -EPIPE:
    case -ETIMEDOUT:
        return true;
    default:
        return false;
    }
}
