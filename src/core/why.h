/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_WHY_H
#define CORE_WHY_H

#include "skein/error.h"

/*
 * why_fail - write the cause of the failure @rc to @out_why, which may be NULL. The cause is also
 * recorded for the current request and given to the fiber's collector. Returns @rc.
 */
__attribute__((format(printf, 3, 4))) int why_fail(char out_why[SKEIN_WHY_BYTES_MAX], int rc,
                                                   const char *format, ...);

/* why_fail_code - like why_fail, where the cause is @context and the text of the code @rc. */
int why_fail_code(char out_why[SKEIN_WHY_BYTES_MAX], int rc, const char *context);

/*
 * A user's callback can return only an error code. Its caller therefore collects the latest reason
 * that was reported on the fiber during the call, by the callback or by a Skein function that
 * failed within it.
 */
struct why_collector {
    int code; /* the error code that `text` explains, or 0 */
    char text[SKEIN_WHY_BYTES_MAX];
};

/* why_collect - start collecting the running fiber's reasons in @collector, or stop with NULL. */
void why_collect(struct why_collector *collector);
/* why_report - give @text to the fiber's collector, if there is one. Returns @rc. */
int why_report(int rc, const char *text);
/* why_collected - the reason for the callback's error @rc, or else the text of that code. */
const char *why_collected(const struct why_collector *collector, int rc);

#endif
