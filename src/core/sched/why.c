/* SPDX-License-Identifier: Apache-2.0 */
#include "core/why.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>

#include "core/failure.h"
#include "core/sched/internal.h"

int
why_fail(char out_why[SKEIN_WHY_BYTES_MAX], int rc, const char *format, ...)
{
    char unwanted[SKEIN_WHY_BYTES_MAX];
    char *why = out_why ? out_why : unwanted;
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(why, SKEIN_WHY_BYTES_MAX, format, arguments);
    va_end(arguments);
    /* EEXIST is no failure of a request, because it only says that the object to be created exists
     * already. */
    if (rc != -SKEIN_EEXIST)
        failure_record(rc, rc == -ENOENT ? FAILURE_ANSWER : 0, "%s", why);
    return why_report(rc, why);
}

int
why_fail_code(char out_why[SKEIN_WHY_BYTES_MAX], int rc, const char *context)
{
    return why_fail(out_why, rc, "%s: %s", context, skein_error_text(rc));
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
