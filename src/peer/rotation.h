/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_ROTATION_H
#define PEER_ROTATION_H

#include "peer/link.h"

/*
 * How a node changes its key (docs/design/membership.md). It restarts with both keys, and
 * the previous key signs the new one. That signature is an *endorsement*. A peer that lists the
 * previous key accepts the endorsed key as well, until the cluster has recorded it. Endorsements
 * need no secure channel, and reach a peer in two ways:
 *
 * - A dialler puts the endorsement of this start into its hello, as a credential.
 * - An acceptor shows its last endorsements, its *key history*, to whoever asks. A node that was
 *   away while all members rotated their keys has no other way to learn them.
 */

struct peer_table;

/* The first byte of a credential that is an endorsement. The signature follows. */
#define CREDENTIAL_ENDORSEMENT 1
#define SUCCESSION_COUNT_MAX 32u

/* One rotation, as in the file and on the wire. The previous key has signed the next. */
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

/* ---- this node's key ---- */

/* rotation_put_credential - append the endorsement of @keys' key, if @node is rotating its key.
 * **Returns** whether it is. */
bool rotation_put_credential(const struct replica_keys *keys, const char *cluster_name,
                             uint32_t node, struct wire_writer *out);
/* peer_table_own_history - copy this node's key history, on any shard. */
void peer_table_own_history(struct peer_table *table, struct key_history *out_history);
/* peer_table_keep_history - merge this node's key history with the file `successions` in @dir,
 * unless that has succeeded before. **Runs on** the table's shard, and suspends. */
void peer_table_keep_history(struct peer_table *table, const char *dir);

/* ---- the keys of peers; @keys supplies only the check of signatures ---- */

/* rotation_endorses - whether @credential proves that @node has rotated from @known to @key. */
bool rotation_endorses(const struct replica_keys *keys, const char *cluster_name, uint32_t node,
                       const struct skein_public_key *known, const struct skein_public_key *key,
                       struct bytes credential);
/* rotation_leads_from - whether endorsements lead from @known to the current key in @history. */
bool rotation_leads_from(const struct replica_keys *keys, const char *cluster_name, uint32_t node,
                         const struct skein_public_key *known, const struct key_history *history);
/* peer_table_on_history - accept the current key in the untrusted @history of @node, in each scope
 * whose listed key leads to it. It runs on any shard. */
void peer_table_on_history(struct peer_table *table, uint32_t node,
                           const struct key_history *history);

#endif
