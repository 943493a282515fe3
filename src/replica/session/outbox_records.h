/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_SESSION_OUTBOX_RECORDS_H
#define REPLICA_SESSION_OUTBOX_RECORDS_H

#include "replica/membership/cluster_id.h"
#include "replica/registry.h"

/*
 * What restores and recoveries mean for a service's messages (docs/design/outbox.md), as two
 * records of the registry:
 *
 *   outbox/copy    a cluster's id | u8 whether the handlers of that cluster's line may run
 *   outbox/doubt   u8 enum outbox_doubt_cause | u64 Unix time in ms, or 0 in a backup
 *
 * A cluster's id shows that it is a test copy, but the id of its successor does not. Whatever
 * replaces a copy therefore writes the first record, unless the copy's handlers have been started.
 */

/* Why messages may have been lost or repeated. These numbers are stored. */
enum outbox_doubt_cause {
    OUTBOX_DOUBT_NONE,
    OUTBOX_DOUBT_STALE_BACKUP,
    OUTBOX_DOUBT_RECOVERY,
    OUTBOX_DOUBT_MIXED_LOAD
};

struct outbox_doubt {
    enum outbox_doubt_cause cause;
    uint64_t since_ms;
};

/* An update of either record, and the bytes that it points to. */
struct outbox_update {
    struct registry_update update;
    uint8_t value[CLUSTER_ID_BYTES + 1];
};

/* outbox_holds_handlers - whether @cluster is a test copy whose handlers have not been started. */
bool outbox_holds_handlers(struct table *registry, const uint8_t cluster[CLUSTER_ID_BYTES]);
struct outbox_doubt outbox_get_doubt(struct table *registry);

/* These two fill @out, and return its `update`. */
struct registry_update *outbox_update_copy(struct outbox_update *out,
                                           const uint8_t cluster[CLUSTER_ID_BYTES], bool may_run);
struct registry_update *outbox_update_doubt(struct outbox_update *out, struct outbox_doubt doubt);

/* The functions below append changes for registry_amend to @out. */

void outbox_amend_doubt(struct wire_writer *out, struct outbox_doubt doubt);
/*
 * outbox_amend_copy - prepare the @registry of the cluster @original for a cluster that replaces
 * @replaced. If that is of another line, as when a staging cluster gets the data of production, the
 * result is a test copy too. **Returns** whether the new cluster holds its handlers.
 */
bool outbox_amend_copy(struct wire_writer *out, struct table *registry,
                       const uint8_t original[CLUSTER_ID_BYTES],
                       const uint8_t replaced[CLUSTER_ID_BYTES]);

#endif
