/* SPDX-License-Identifier: Apache-2.0 */
#include "core/why.h"

#include <stdarg.h>
#include <stdio.h>

#include "core/sched/internal.h"

/* Some objects can be opened outside a fiber, where nothing suspends. */
static char **
lent_buffer(void)
{
    static __thread char *of_thread;
    return shard_current && shard_current->running ? &shard_current->running->why : &of_thread;
}

void
why_begin(char out_why[SKEIN_WHY_BYTES])
{
    *lent_buffer() = out_why;
    if (out_why)
        out_why[0] = '\0';
}

int
why_fail(int rc, const char *format, ...)
{
    char *why = *lent_buffer();
    if (!why || why[0])
        return rc;
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(why, SKEIN_WHY_BYTES, format, arguments);
    va_end(arguments);
    return rc;
}

int
why_end(int rc, const char *format, ...)
{
    char context[SKEIN_WHY_BYTES - 64];
    if (rc < 0) {
        va_list arguments;
        va_start(arguments, format);
        vsnprintf(context, sizeof(context), format, arguments);
        va_end(arguments);
        why_fail(rc, "%s: %s", context, skein_error_text(rc));
    }
    *lent_buffer() = NULL;
    return rc;
}
