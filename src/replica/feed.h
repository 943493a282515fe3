/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_FEED_H
#define REPLICA_FEED_H

#include <stdbool.h>
#include <stdint.h>

/*
 * Where a service's feed (replica/feed/log.h) begins in a replica (docs/design/services.md).
 *
 * A restore, a recovery and a split each give a Raft group a new cluster id, and so a feed that it
 * has inherited is another lineage's. The root drops such a feed at once, because every cursor
 * names the root's lineage. A cursor has only a generation for each other partition, so there the
 * feed is unreadable until the fence that follows, and begins anew with that generation.
 */

struct feed_log;
struct replica;

/* replica_feed - NULL if the machine has no feed_edition. No snapshot may be loading. */
struct feed_log *replica_feed(const struct replica *replica);
/* replica_feed_if_any - the same at any time, but only for its ring, and NULL if none was made. */
struct feed_log *replica_feed_if_any(const struct replica *replica);
/* replica_feed_is_own - whether the feed, which must be on, is of the replica's own lineage. */
bool replica_feed_is_own(const struct replica *replica);

/* replica_feed_begin - turn the feed on, if its edition is in force, but was not @before. */
void replica_feed_begin(const struct replica *replica, uint16_t before);
/* replica_feed_on_fence - a fence has raised the generation, which was @before. */
void replica_feed_on_fence(const struct replica *replica, uint32_t before);
/* replica_feed_on_birth - the child of a split has applied its last delta. */
void replica_feed_on_birth(const struct replica *replica);

#endif
