/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_WHY_H
#define CORE_WHY_H

#include "skein/error.h"

/*
 * Provides error text for public open functions that have no `out_why` parameter, and cannot get
 * one because they are already released. The `_why` variant of such a function stores a pointer to
 * its buffer in the running fiber, and then calls the plain function. A lower layer can then write
 * the cause of a failure into that buffer.
 */

/*
 * WHY_EXPLAIN - evaluate @call, and if it fails, explain why in @out_why, which may be NULL. If no
 * lower layer has called why_fail, the explanation is the formatted remaining arguments, followed
 * by the text of the error code.
 */
#define WHY_EXPLAIN(out_why, call, ...) (why_begin(out_why), why_end((call), __VA_ARGS__))

void why_begin(char out_why[SKEIN_WHY_BYTES]);
__attribute__((format(printf, 2, 3))) int why_end(int rc, const char *format, ...);

/*
 * why_fail - write the cause of a failure to the buffer of the enclosing WHY_EXPLAIN, if there is
 * one and it is still empty. Returns @rc.
 */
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
