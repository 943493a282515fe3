/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_AUDIT_OUTBOX_H
#define BASE_AUDIT_OUTBOX_H

#include <stdbool.h>
#include <stdint.h>

/* Events by which the simulator follows a service's messages (sim/world/judge_outbox.h). Like those
 * of base/audit.h, they hold plain values. */

enum audit_outbox_kind {
    /* Each replica reports these while it applies an entry. They describe a message. */
    AUDIT_OUTBOX_SENT,
    AUDIT_OUTBOX_CANCELLED, /* or replaced */
    AUDIT_OUTBOX_DUE,
    AUDIT_OUTBOX_APPLIED,
    AUDIT_OUTBOX_REMOVED, /* by its sender, which has heard that it was applied */
    AUDIT_OUTBOX_HANDLED, /* its handler's outcome is committed */
    AUDIT_OUTBOX_FAILED,
    AUDIT_OUTBOX_DROPPED, /* by an operator, who may be retrying it */
    AUDIT_OUTBOX_MOVED,   /* the message of the previous event, or its result, waits again */

    AUDIT_OUTBOX_OFFERED,    /* to a handler; `ordinal` is its place in the batch, from 0 */
    AUDIT_OUTBOX_SEEN,       /* by a census */
    AUDIT_OUTBOX_OPENED,     /* `subject` is a new machine */
    AUDIT_OUTBOX_MAY_COUNT,  /* the hook returns whether the fiber `subject` is to take a census */
    AUDIT_OUTBOX_COUNTED,    /* that fiber has had every partition list its messages */
    AUDIT_OUTBOX_CAPTURING,  /* the fiber `subject` holds a backup's locks */
    AUDIT_OUTBOX_SAVED,      /* that fiber has saved the backup with `cluster` and `index` */
    AUDIT_OUTBOX_MAY_BE_LOST /* an operator recovers a partition, or loads a backup */
};

struct audit_outbox_number {
    uint64_t number, lineage;
};

struct audit_outbox {
    enum audit_outbox_kind kind;
    const void *subject; /* for a message, the machine */
    uint64_t cluster;    /* as in struct audit_replica */
    uint64_t index, time_ms;
    uint32_t ordinal;

    struct audit_outbox_number id, position;
    uint64_t queue; /* a hash of its routing key, and its handler or its destination's slot */
    uint64_t due_ms;
    bool is_export;
};

/* Set only by the simulator. */
extern __thread bool (*audit_outbox_hook)(const struct audit_outbox *event);

/* audit_outbox - report an event with these fields. Outside a simulation it is false. */
#define audit_outbox(...)                           \
    (__builtin_expect(audit_outbox_hook != 0, 0) && \
     audit_outbox_hook(&(struct audit_outbox){__VA_ARGS__}))

#endif
