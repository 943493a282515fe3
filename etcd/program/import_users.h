/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_PROGRAM_IMPORT_USERS_H
#define ETCD_PROGRAM_IMPORT_USERS_H

#include "etcd/program/remote.h"

/* etcd_import_users - copy all roles and users, and say which users need a password. It may be
 * repeated, and keeps the passwords that the target has. Returns false after printing why. */
bool etcd_import_users(struct etcd_remote *from, struct etcd_remote *to);

#endif
