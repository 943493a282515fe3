/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_TABLE_MACHINE_H
#define REPLICA_TABLE_MACHINE_H

#include "skein/machine.h"

/*
 * A table machine is a user's state machine that defines only `apply` and `query`. Its state is one
 * table of skein/table.h, which those callbacks get as their `machine` argument. The library
 * supplies the other callbacks.
 */

/* table_machine_is - whether @ops and @extras describe a table machine, which has no callbacks of
 * its own to open, save or load its state. */
bool table_machine_is(const struct skein_machine_ops *ops,
                      const struct skein_machine_extras *extras);

/* table_machine_complete - fill in the callbacks that the library supplies for a table machine,
 * including those that keep the table on disk. */
void table_machine_complete(struct skein_machine_ops *ops, struct skein_machine_extras *extras);

/* table_machine_save_visible - like skein_table_save, without the rows that the table hides. */
int table_machine_save_visible(void *table, struct skein_sink *sink) SKEIN_MUST_CHECK;

/* A table machine's implementations of the callbacks `merge` and `count_bytes` of skein/node.h. */
int table_machine_merge(void *table, struct skein_source *source) SKEIN_MUST_CHECK;
uint64_t table_machine_count_bytes(void *table);

/* table_machine_prolong_migration - call migration_prolong (replica/upgrade/upgrade.h), which
 * makes migrations last longer when a service is simulated. */
void table_machine_prolong_migration(const bool *is_paused);

#endif
