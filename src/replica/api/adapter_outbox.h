/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_ADAPTER_OUTBOX_H
#define REPLICA_ADAPTER_OUTBOX_H

#include "replica/api/adapter.h"

/* adapter_outbox_begin, adapter_outbox_finish - enclose the callback for @command, in a machine
 * with an outbox_edition whose guard is set. @command is NULL for a step of a migration. */
void adapter_outbox_begin(struct adapted *adapted, const struct bytes *command);
void adapter_outbox_finish(struct adapted *adapted);

#endif
