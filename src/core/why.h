/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_WHY_H
#define CORE_WHY_H

#include "skein/error.h"

/*
 * Provides error text for the released open functions that have no `out_why`. The `_why` variant of
 * such a function lends its buffer to the running fiber, and calls the released function. A lower
 * layer can then write the cause of a failure into that buffer.
 */

/* WHY_EXPLAIN - evaluate @call. If it fails without a cause, @out_why gets the formatted context
 * and the text of the code. @out_why may be NULL. */
#define WHY_EXPLAIN(out_why, call, ...) (why_begin(out_why), why_end((call), __VA_ARGS__))

void why_begin(char out_why[SKEIN_WHY_BYTES]);
__attribute__((format(printf, 2, 3))) int why_end(int rc, const char *format, ...);

/* why_fail - record the cause of a failure, if a caller wants it and has none yet. Returns @rc. */
__attribute__((format(printf, 2, 3))) int why_fail(int rc, const char *format, ...);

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
