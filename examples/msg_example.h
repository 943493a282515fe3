/* SPDX-License-Identifier: Apache-2.0 */
/* What the messaging examples share: ending on an error, and messages as text. */
#ifndef MSG_EXAMPLE_H
#define MSG_EXAMPLE_H

#include <err.h>
#include <stdio.h>
#include <string.h>

#include <skein/msg.h>

/* The arguments for "%.*s". */
#define TEXT(bytes) (int)(bytes).count, (const char *)(bytes).data
#define MUST(call) must(call, #call)

static inline int
must(int rc, const char *call)
{
    if (rc < 0)
        errx(1, "%s: %s", call, skein_error_text(rc));
    return rc;
}

static inline struct skein_msg
text_message(const char *text)
{
    return skein_msg_of(text, strlen(text));
}

#endif
