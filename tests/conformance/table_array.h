/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_CONFORMANCE_TABLE_ARRAY_H
#define TESTS_CONFORMANCE_TABLE_ARRAY_H

#include <skein/table.h>

/* A table as a user would write it, on the public headers alone. Its "disk" is a global. */
extern const struct skein_table_ops array_ops;
void *array_open(void);
void array_wipe_disk(void);

#endif
