/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_PROPOSAL_H
#define SKEIN_PROPOSAL_H

#include "skein/replica.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Writes that say where they came from. The metadata is stored in the log beside the command, where
 * `skein log inspect` and the management API show it. The state machine does not see it.
 *
 *     struct skein_proposal_metadata metadata = {.origin = "billing", .correlation_id = order_id};
 *     n = skein_replica_propose(replica, &metadata, "add 5", 5, reply, sizeof(reply), deadline_ns);
 */

#define SKEIN_PROPOSAL_TEXT_BYTES_MAX 255

/* A label for whoever reads the log. It does not change the order of writes. */
enum skein_proposal_priority {
    SKEIN_PROPOSAL_NORMAL,
    SKEIN_PROPOSAL_LOW,
    SKEIN_PROPOSAL_HIGH,
    SKEIN_PROPOSAL_CRITICAL,
    SKEIN_PROPOSAL_PRIORITY_COUNT
};

/* skein_proposal_priority_name - "normal", "low", "high" or "critical"; NULL if out of range. */
const char *skein_proposal_priority_name(enum skein_proposal_priority priority);

/* The texts may be NULL, and have at most SKEIN_PROPOSAL_TEXT_BYTES_MAX bytes. */
struct skein_proposal_metadata {
    const char *origin;
    const char *correlation_id;
    enum skein_proposal_priority priority;
    uint64_t reserved[2];
};

/*
 * skein_replica_propose - like skein_replica_write, with @metadata, which is borrowed and may be
 * NULL. The first such write needs every member to be up. Suspends.
 * **Returns** the same as skein_replica_write, or, with the write not applied:
 * - -SKEIN_EINVALID: a text is too long or the priority is unknown.
 * - -SKEIN_EFORMAT: a member runs a version without metadata, or has not reported its version.
 */
ssize_t skein_replica_propose(struct skein_replica *replica,
                              const struct skein_proposal_metadata *metadata, const void *command,
                              size_t count, void *reply, size_t capacity,
                              uint64_t deadline_ns) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
