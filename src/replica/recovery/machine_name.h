/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_MACHINE_NAME_H
#define REPLICA_MACHINE_NAME_H

#include <stdbool.h>

#include "skein/error.h"

/*
 * The file `machine` of a data directory: a smallfile (magic SKEINMCH, version 1) that holds the
 * name of the state machine whose commands are in the log. Another state machine would misread
 * those commands and then overwrite the checkpoints.
 *
 * The file only guards against a mistake. If it is missing or damaged, as in a directory of an
 * earlier release or a restored backup, the first state machine that opens the directory writes it.
 */

/* machine_name_check - compare @name, which may be NULL, with the file. @out_missing may be NULL.
 * **Returns** 0; -SKEIN_EIDENTITY with @out_why if the file names another state machine. */
int machine_name_check(const char *dir, const char *name, bool *out_missing,
                       char out_why[512]) SKEIN_MUST_CHECK;

/* machine_name_read - **Returns** false if the directory records no name. */
#define MACHINE_NAME_BYTES 65
bool machine_name_read(const char *dir, char out_name[MACHINE_NAME_BYTES]);

/* machine_name_write - write the file. A failure is logged only, so that a full disk still opens.
 */
void machine_name_write(const char *dir, const char *name);

#endif
