/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_KEYS_H
#define PEER_KEYS_H

/*
 * The connections for pings accept a peer's key only while the member list or the partition map
 * lists that key (docs/design/0098-silence.md#the-protocol). A new connection is checked when it
 * opens. Code that changes either list reports the change here, so that open connections are
 * checked too.
 */

struct peer_table;

/* peer_table_review_keys - close the connections for pings of all peers whose key is no longer
 * listed. It runs on the link's shard and does not suspend. @table may be NULL. */
void peer_table_review_keys(struct peer_table *table);

#endif
