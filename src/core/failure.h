/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_FAILURE_H
#define CORE_FAILURE_H

#include <stdbool.h>
#include <stdint.h>

#include "skein/error.h"

/*
 * Records where the errors of a request arose. A handler returns only a code, and the same code can
 * be the client's mistake or the server's failure: -SKEIN_EEOF comes from a truncated upload and
 * from a back end that has died. So a call that fails through no fault of the client records that
 * here, and the server looks up the handler's result. A code without a record is taken at face
 * value.
 *
 * A request keeps the latest record for each code. It shares its records with the fibers that it
 * spawns, and skein_call brings them back from other shards. Outside a request nothing is recorded.
 */

enum failure_flags {
    /* The failure is in another service, not in this service or its database. */
    FAILURE_UPSTREAM = 1,
    /* The call may have taken effect, so the status must not invite a retry. */
    FAILURE_MAY_HAVE_ACTED = 2,
    /* The error is a normal answer and not an outage, such as a missing name or a refused value. */
    FAILURE_ANSWER = 4,
    /* The call may succeed later, although its code does not say so. */
    FAILURE_TEMPORARY = 8,
    /* The cause is a fixed text that reveals nothing, so the client gets it too. */
    FAILURE_PUBLIC = 16,
};

struct failure {
    int code;
    unsigned flags;
    char cause[256]; /* for the log, and for the client only with FAILURE_PUBLIC */
};

struct failures;
/* A shared empty set of records. A request's fiber points to it until it needs its own set. */
extern struct failures failures_empty;

/* failure_is_tracked - whether the running fiber works for a request. */
bool failure_is_tracked(void);

/* failure_record - record that a call has failed with @rc, if that is negative. Returns @rc. */
__attribute__((format(printf, 3, 4), cold)) int failure_record(int rc, unsigned flags,
                                                               const char *format, ...);

/* failure_of - like failure_record, with the name of the call and the text of @rc as the cause. */
static inline int
failure_of(int rc, unsigned flags, const char *call)
{
    if (rc < 0)
        failure_record(rc, flags, "%s: %s", call, skein_error_text(rc));
    return rc;
}

/*
 * failure_of_path - like failure_record, for a call on the file @path. A missing file counts as a
 * FAILURE_ANSWER.
 */
int failure_of_path(int rc, const char *path);

/*
 * failure_forget - drop any earlier record of @rc, because the client has now caused that error.
 * Returns @rc.
 */
int failure_forget(int rc);

/* failure_find - the record of @rc, or NULL. It is valid until the fiber records or suspends. */
const struct failure *failure_find(int rc);

/*
 * failure_position - return the current position in the request's sequence of failures.
 * failure_outage_since returns the code of the latest failure after that position that was not a
 * FAILURE_ANSWER, or 0.
 */
uint64_t failure_position(void);
int failure_outage_since(uint64_t position);

/*
 * failure_pause, failure_resume - nothing is recorded between these two calls, and fibers spawned
 * in between never record. A call that recovers from failures of its own steps uses them, and then
 * records only its final result.
 */
struct failures *failure_pause(void);
void failure_resume(struct failures *paused);

/* failures_share, failures_release - take and drop a reference to a fiber's records. */
struct failures *failures_share(struct failures **failures);
void failures_release(struct failures *failures);

#endif
