/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_TABLE_MACHINE_H
#define REPLICA_TABLE_MACHINE_H

#include "skein/machine.h"

/*
 * A user's machine that has only `apply` and `query`. Its state is one table of skein/table.h,
 * which is what its callbacks get as the machine, and the library supplies the other callbacks.
 */

/* table_machine_is - whether @ops and @extras leave the state to the library. */
bool table_machine_is(const struct skein_machine_ops *ops,
                      const struct skein_machine_extras *extras);

/* table_machine_complete - fill in the callbacks of such a machine, those for the disk included. */
void table_machine_complete(struct skein_machine_ops *ops, struct skein_machine_extras *extras);

/* The callbacks `merge` and `count_bytes` of skein/node.h. */
int table_machine_merge(void *table, struct skein_source *source) SKEIN_MUST_CHECK;
uint64_t table_machine_count_bytes(void *table);

/* table_machine_prolong_migration - migration_prolong, for the simulation of a service. */
void table_machine_prolong_migration(const bool *is_paused);

#endif
