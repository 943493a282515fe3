/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ADMIN_RESTORED_H
#define ADMIN_RESTORED_H

#include "cluster/admin/internal.h"
#include "replica/session/outbox_records.h"

/* What an operator sees of replica/session/outbox_records.h. */

admin_handler admin_start_handlers;

/* admin_record_doubt - before an operation that may lose or repeat messages, record that, if the
 * machine sends any. Suspends. **Returns** false if @call has failed. */
bool admin_record_doubt(struct admin_call *call, enum outbox_doubt_cause cause);

/* admin_check_origin - refuse to load the messages of a backup of the cluster @origin, which is in
 * hexadecimal, if they would run the handlers of an unrelated cluster. Suspends.
 * **Returns** false if @call has failed. */
bool admin_check_origin(struct admin_call *call, const char *origin);

void health_judge_restored(struct health *health);

#endif
