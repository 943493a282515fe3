/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_API_OUTBOX_AUDIT_H
#define REPLICA_API_OUTBOX_AUDIT_H

#include "base/audit_outbox.h"
#include "replica/outbox/rows.h"

/* Tells the simulator of a machine's messages. @rows must be those of adapter_outbox_rows. */

/* outbox_audit_emit - report @event, whose kind is set, about @message. */
__attribute__((cold)) void outbox_audit_emit(struct outbox_rows *rows, struct audit_outbox event,
                                             const struct outbox_message *message);

static inline void
outbox_audit(struct outbox_rows *rows, enum audit_outbox_kind kind,
             const struct outbox_message *message)
{
    if (__builtin_expect(audit_outbox_hook != NULL, 0))
        outbox_audit_emit(rows, (struct audit_outbox){kind}, message);
}

/* outbox_audit_all - report every stored message as seen. Outside a simulation it does nothing. */
void outbox_audit_all(struct outbox_rows *rows);

#endif
