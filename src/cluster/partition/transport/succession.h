/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_SUCCESSION_H
#define PARTITION_SUCCESSION_H

#include "skein/key.h"

/*
 * The history of a node's key. A data node learns keys only from the map, and the map only from a
 * member whose key it knows. If every member has rotated its key while the data node was away, it
 * knows none. Each node therefore keeps the endorsements of its last rotations, in the smallfile
 * `successions`, and shows them to whoever asks. They are signed, so they need no secure channel.
 */

#define SUCCESSION_COUNT_MAX 32u

/* As in the file and on the wire. The previous key has signed the next (endorsement.h). */
struct succession {
    struct skein_public_key previous, next;
    uint8_t signature[SKEIN_SIGNATURE_BYTES];
};

/* As on the wire, where it ends after `count` entries. */
struct key_history {
    struct skein_public_key current;
    uint8_t count;
    struct succession list[SUCCESSION_COUNT_MAX]; /* the oldest first */
};

struct partition_host;

/* succession_init - sign this start's rotation, while the previous key is at hand. */
void succession_init(struct partition_host *host);
/* succession_keep - merge it with the file, unless that is done. **Runs on** shard 0, suspends. */
void succession_keep(struct partition_host *host);
/* succession_leads_from - whether endorsements lead from @known to the current key of @node. */
bool succession_leads_from(const struct key_history *history, const char *cluster_name,
                           uint32_t node, const struct skein_public_key *known);

#endif
