/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_TEST_REPORT_H
#define SKEIN_TEST_REPORT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "skein/error.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Test reports as text, JSON, JUnit XML and HTML.
 *
 *     struct skein_report *report = skein_report_open("checkout");
 *     struct skein_report_case done = {"survives a restart", SKEIN_REPORT_PASSED};
 *     skein_report_add(report, &done);
 *     rc = skein_report_save(report, "checkout.xml");
 *     skein_report_close(report);
 *
 * Names, messages and logs may hold any bytes, and stay text in every format. Bytes that a format
 * cannot carry, such as invalid UTF-8 or a terminal's escape character, appear as \xNN. No function
 * needs a shard.
 */

struct skein_report;

enum skein_report_status { SKEIN_REPORT_PASSED, SKEIN_REPORT_FAILED, SKEIN_REPORT_SKIPPED };

enum skein_report_format {
    SKEIN_REPORT_TEXT,
    SKEIN_REPORT_JSON,
    SKEIN_REPORT_JUNIT,
    SKEIN_REPORT_HTML
};

struct skein_report_case {
    const char *name;
    enum skein_report_status status;
    uint64_t duration_ns;
    const char *message; /* may be NULL */
};

/* skein_report_open - create an empty report of the suite @name. Never NULL. */
struct skein_report *skein_report_open(const char *name);

/* skein_report_close - free a report. @report may be NULL. */
void skein_report_close(struct skein_report *report);

/* skein_report_add - append a copy of a case. */
void skein_report_add(struct skein_report *report, const struct skein_report_case *test);

/* skein_report_attach - append a copy of a log. Text reports show logs only if a case failed. */
void skein_report_attach(struct skein_report *report, const char *name, const void *data,
                         size_t count);

/* skein_report_count - get the number of cases with @status. */
size_t skein_report_count(const struct skein_report *report, enum skein_report_status status);

/* skein_report_write - write the report to @file. Check ferror afterwards. */
void skein_report_write(const struct skein_report *report, enum skein_report_format format,
                        FILE *file);

/*
 * skein_report_save - write the report to @path: as JSON if it ends in .json, as JUnit XML for
 * .xml, as a self-contained page for .html, and otherwise as text.
 * **Returns** 0, or -errno if the file cannot be written.
 */
int skein_report_save(const struct skein_report *report, const char *path) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
