/* SPDX-License-Identifier: Apache-2.0 */
#include "core/why.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>

#include "core/failure.h"
#include "core/sched/internal.h"

/*
 * Returns where the pointer to the caller's error buffer is stored: in the running fiber, or else
 * in a thread-local variable. Some objects can be opened outside a fiber. Nothing suspends there,
 * so one pointer per thread is enough.
 */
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
    char unwanted[SKEIN_WHY_BYTES] = "";
    char *why = *lent_buffer() ? *lent_buffer() : unwanted;
    if (why[0])
        return rc;
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(why, SKEIN_WHY_BYTES, format, arguments);
    va_end(arguments);
    /*
     * Also record the error as a failure of the current request, if any (core/failure.h). EEXIST is
     * left out, because it only says that the object to be created exists already.
     */
    if (rc != -SKEIN_EEXIST)
        failure_record(rc, rc == -ENOENT ? FAILURE_ANSWER : 0, "%s", why);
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
        if (*lent_buffer())
            why_report(rc, *lent_buffer());
    }
    *lent_buffer() = NULL;
    return rc;
}

static const struct skein_local collector_key;

void
why_collect(struct why_collector *collector)
{
    if (collector)
        collector->code = 0;
    skein_local_set(&collector_key, collector);
}

int
why_report(int rc, const char *text)
{
    bool is_in_fiber = shard_current && shard_current->running;
    struct why_collector *collector = is_in_fiber ? skein_local_get(&collector_key) : NULL;
    if (collector) {
        collector->code = rc;
        snprintf(collector->text, sizeof collector->text, "%s", text);
    }
    return rc;
}

const char *
why_collected(const struct why_collector *collector, int rc)
{
    /* Ignore a reason with another code, which belongs to a failure that the callback has recovered
     * from.
     */
    return collector->code == rc ? collector->text : skein_error_text(rc);
}
