/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_PROGRAM_COMMANDS_H
#define ETCD_PROGRAM_COMMANDS_H

#include <stdbool.h>
#include <stdint.h>

#include "etcd/program/remote.h"

/* The interfaces of the files in this folder that export only a few functions. */

/* ---- dev.c ---- */

/* etcd_dev_main - `skein-etcd dev`, with the arguments after "dev". Returns the exit status. */
int etcd_dev_main(int argc, char **argv);

/* ---- import.c ---- */

/* etcd_import_main - `skein-etcd import`, with the arguments after that. Returns the exit status.
 */
int etcd_import_main(int argc, char **argv);

/* ---- import_users.c ---- */

/* etcd_import_users - copy all roles and users, and say which users need a password. It may be
 * repeated, and keeps the passwords that the target has. With a NULL @to it only reads them.
 * It appends all that it has read to @record. Returns false after printing why. */
bool etcd_import_users(struct etcd_remote *from, struct etcd_remote *to,
                       struct etcd_buffer *record);
/* etcd_import_protect - enable authentication in @to if @from has it, and log in there as in @from.
 * Returns false after printing why. */
bool etcd_import_protect(struct etcd_remote *from, struct etcd_remote *to);

#endif
