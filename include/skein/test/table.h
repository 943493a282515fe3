/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_TEST_TABLE_H
#define SKEIN_TEST_TABLE_H

#include "skein/table.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * The conformance suite of skein/table.h, which Skein's own tables pass.
 *
 *     if (skein_table_check(open_mine, "/tmp/scratch", why) < 0)
 *         fprintf(stderr, "%s\n", why);
 *
 * It compares a table with a sorted array through random changes from fixed seeds, with snapshots
 * held across them. A table that can persist does so during the changes, and is reopened. The suite
 * kills no process, so it does not show that a persist survives a crash.
 */

/*
 * skein_table_check - run the suite in this fiber, which takes seconds. @open(@arg) returns 0 or a
 * negative code, and is called many times, after the previous table was closed. It opens an empty
 * table, or on disk always the same one, which must be new at first.
 * **Returns** 0; -SKEIN_EINVALID, with the first broken rule in @out_why.
 */
int skein_table_check(int (*open)(struct skein_table **out_table, void *arg), void *arg,
                      char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
