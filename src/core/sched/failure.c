/* SPDX-License-Identifier: Apache-2.0 */
#include "core/failure.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/mem.h"
#include "core/rejection.h"
#include "core/sched/internal.h"

struct entry {
    struct entry *next;
    uint64_t number;
    struct failure failure;
};

struct failures {
    struct entry *entries; /* newest first; there is one for each code, which bounds the list */
    uint64_t recorded_count;
    uint64_t reference_count;
    char rejection[REJECTION_BYTES];
};

struct failures failures_empty;

static struct skein_fiber *
running_fiber(void)
{
    return shard_current ? shard_current->running : NULL;
}

static struct failures *
current(void)
{
    return running_fiber() ? running_fiber()->failures : NULL;
}

bool
failure_is_tracked(void)
{
    return current() != NULL;
}

static struct failures *
make_writable(struct failures **failures)
{
    if (*failures == &failures_empty) {
        *failures = mem_zalloc(sizeof(**failures));
        (*failures)->reference_count = 1;
    }
    return *failures;
}

struct failures *
failures_share(struct failures **failures)
{
    make_writable(failures)->reference_count++;
    return *failures;
}

void
failures_release(struct failures *failures)
{
    if (failures == &failures_empty)
        return;
    skein_assert(failures->reference_count > 0);
    if (--failures->reference_count > 0)
        return;
    while (failures->entries) {
        struct entry *entry = failures->entries;
        failures->entries = entry->next;
        mem_free(entry);
    }
    mem_free(failures);
}

static struct entry **
find(struct failures *failures, int rc)
{
    struct entry **at = &failures->entries;
    while (*at && (*at)->failure.code != rc)
        at = &(*at)->next;
    return at;
}

static struct entry *
take(struct failures *failures, int rc)
{
    struct entry **at = find(failures, rc), *entry = *at;
    if (entry)
        *at = entry->next;
    return entry;
}

int
failure_record(int rc, unsigned flags, const char *format, ...)
{
    if (rc >= 0 || !current())
        return rc;
    struct failures *failures = make_writable(&running_fiber()->failures);
    struct entry *entry = take(failures, rc);
    if (!entry)
        entry = mem_zalloc(sizeof(*entry));
    entry->next = failures->entries;
    entry->number = ++failures->recorded_count;
    failures->entries = entry;
    entry->failure.code = rc;
    /*
     * If an earlier failure with the same code may have taken effect, keep that flag. The request's
     * handler may return the error of that earlier call, and the code alone does not tell the two
     * calls apart.
     */
    entry->failure.flags = flags | (entry->failure.flags & FAILURE_MAY_HAVE_ACTED);
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(entry->failure.cause, sizeof(entry->failure.cause), format, arguments);
    va_end(arguments);
    return rc;
}

int
failure_of_path(int rc, const char *path)
{
    bool names_no_file = rc == -ENOENT || rc == -ENOTDIR || rc == -EISDIR || rc == -ENAMETOOLONG;
    return failure_of(rc, names_no_file ? FAILURE_ANSWER : 0, path);
}

int
failure_forget(int rc)
{
    if (current())
        mem_free(take(current(), rc));
    return rc;
}

const struct failure *
failure_find(int rc)
{
    const struct entry *entry = current() ? *find(current(), rc) : NULL;
    return entry ? &entry->failure : NULL;
}

uint64_t
failure_position(void)
{
    return current() ? current()->recorded_count : 0;
}

int
failure_outage_since(uint64_t position)
{
    const struct entry *entry = current() ? current()->entries : NULL;
    for (; entry && entry->number > position; entry = entry->next)
        if (!(entry->failure.flags & FAILURE_ANSWER))
            return entry->failure.code;
    return 0;
}

struct failures *
failure_pause(void)
{
    struct failures *paused = current();
    if (paused)
        running_fiber()->failures = NULL;
    return paused;
}

void
failure_resume(struct failures *paused)
{
    skein_assert(!current());
    if (paused)
        fiber_self()->failures = paused;
}

void
rejection_note(const char *fields)
{
    if (current())
        snprintf(make_writable(&running_fiber()->failures)->rejection, REJECTION_BYTES, "%s",
                 fields);
}

const char *
rejection_find(void)
{
    return current() && current()->rejection[0] ? current()->rejection : NULL;
}
