/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SHIPPING_OWNER_H
#define SHIPPING_OWNER_H

#include "cluster/shipping/place.h"
#include "replica/membership/cluster_id.h"

/*
 * A destination of backups belongs to one cluster, whose id is in the file SHIP_OWNER_NAME
 * (docs/design/recovery.md). Only that cluster stores or expires anything there. A cluster that
 * has replaced the owner inherits the destination.
 *
 *   skein-owner 1 CLUSTER_ID
 */

#define SHIP_OWNER_NAME ".skein-owner"

struct ship_claim {
    uint8_t cluster[CLUSTER_ID_BYTES];
    const char *adopts_from; /* the operator's word: a prefix of the owner's id; may be NULL */
    bool has_never_stored;   /* the cluster is known to have recorded no backup anywhere */
    uint64_t
        recorded_ms; /* the time in the name of its last backup, if that was stored here; or 0 */
    /* Finds the cluster of the backup @file, or returns false if it cannot. May be NULL. */
    bool (*identify)(struct place *place, const struct place_file *file,
                     uint8_t out_id[CLUSTER_ID_BYTES]);
};

/* The owner of a destination that has backups of another cluster from before owners existed. */
#define SHIP_OWNER_UNKNOWN "unknown"

/* ship_owner_read - **Returns** 0; -ENOENT if there is no owner; an error that it has explained. */
int ship_owner_read(struct place *place, uint8_t out_owner[CLUSTER_ID_BYTES]) SKEIN_MUST_CHECK;
/* ship_owner_claim - check that the cluster may use @place, and record it as the owner if it is not
 * yet. **Returns** 0; -SKEIN_EREFUSED, with the owner's id or SHIP_OWNER_UNKNOWN in @out_owner; an
 * error that it has explained. */
int ship_owner_claim(struct place *place, const struct ship_claim *claim,
                     char out_owner[CLUSTER_ID_TEXT_BYTES]) SKEIN_MUST_CHECK;

#endif
