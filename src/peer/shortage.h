/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_SHORTAGE_H
#define PEER_SHORTAGE_H

#include "core/process/admission.h"
#include "peer/reports.h"

/*
 * How nodes tell each other that they are short of memory or disk space
 * (docs/design/storage.md). It is the section REPORT_SHORTAGE of their reports, and the store
 * and users' services use it alike. A service decides when its node is short, and which nodes a
 * write concerns.
 */

/* These bits are part of the wire format. SHORT_RECLAIMS comes only with SHORT_OF_MEMORY. It means
 * that the node is freeing memory, so writes should wait instead of being refused. */
enum { SHORT_OF_MEMORY = 1, SHORT_OF_DISK = 2, SHORT_RECLAIMS = 4 };

/* What a node says about the writes that it can take. Zeroed, it takes any. */
struct shortage_report {
    uint8_t reasons;     /* SHORT_ bits */
    uint64_t room_bytes; /* how much more it can take, or 0 if it has no limit */
};

/* The worst shortage among some nodes, and the node that has it. */
struct short_node {
    uint8_t reasons; /* 0: no node is short */
    uint32_t node;
};

static inline enum admission
short_node_admission(struct short_node found)
{
    if (found.reasons == 0)
        return ADMISSION_ADMIT;
    return found.reasons & SHORT_RECLAIMS ? ADMISSION_WAIT : ADMISSION_REFUSE;
}

/* short_node_worse - the worse of two shortages. A full disk is the worst, because it stops even
 * the scripts that may still write during a memory shortage. */
static inline struct short_node
short_node_worse(struct short_node a, struct short_node b)
{
    if (short_node_admission(a) != short_node_admission(b))
        return short_node_admission(a) > short_node_admission(b) ? a : b;
    return b.reasons > a.reasons ? b : a;
}

/* shortage_published - what this node reports now. It runs on the link's shard, like the next two.
 */
struct shortage_report shortage_published(const struct reports *reports);
/* shortage_publish - report @own to all nodes of the table. Call it after each measurement, because
 * it also sends the repeats that are due. */
void shortage_publish(struct reports *reports, struct shortage_report own);
/* shortage_offer - only send those repeats. */
void shortage_offer(struct reports *reports);

/* Returns whether the caller's writes depend on @node. */
typedef bool shortage_filter(const void *arg, uint32_t node);

/* The next two functions consider the current reports of the other nodes that pass @filter, or of
 * all if it is NULL. They run on any shard. */
struct short_node shortage_worst(const struct reports *reports, shortage_filter *filter,
                                 const void *arg);
/* shortage_least_room - the lowest `room_bytes`, or UINT64_MAX if no node has a limit. */
uint64_t shortage_least_room(const struct reports *reports, shortage_filter *filter,
                             const void *arg);

#endif
