/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DISK_EXPLAIN_H
#define DISK_EXPLAIN_H

#include <errno.h>
#include <stdbool.h>

/*
 * disk_explain - describe a disk error in @out_why: what failed, the path, the cause and the fix.
 * @what is a phrase such as "cannot create the log segment". **Returns** @code.
 *
 * For -SKEIN_ECORRUPT the caller must add the fix, which differs between a node and a backup.
 */
int disk_explain(int code, const char *what, const char *path, char out_why[512]);

/* disk_is_full - whether @code says that there is no room. */
static inline bool
disk_is_full(int code)
{
    return code == -ENOSPC || code == -EDQUOT;
}

/* disk_is_environment_error - whether @code blames the machine, such as its disk or its memory, and
 * says nothing about the data that was being loaded. */
bool disk_is_environment_error(int code);

#endif
