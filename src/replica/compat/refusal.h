/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_REFUSAL_H
#define REPLICA_REFUSAL_H

#include <stdbool.h>

#include "replica/edition.h"

/*
 * Refusing a peer whose release is too old (oldest.h).
 *
 * Invariants:
 * - Only the edition in such a peer's status messages is read. Raft sees it as down.
 * - The peer still holds back the Raft group's edition, so nothing is stored that it cannot read.
 * - The few messages that precede its first status message are handled as usual. That is safe,
 *   because Raft's messages and the log's entries mean the same in all releases.
 */

struct host;
struct peer;

/* refusal_applies - whether a peer that reads up to @edition is too old. Edition 0.0 is not too
 * old, because it stands for a peer that has not reported yet. */
bool refusal_applies(const struct host *host, struct replica_edition edition);

/* refusal_note - record that @peer has reported @edition, which is too old. If the remaining voters
 * do not form a majority, the host fails with -SKEIN_EFORMAT, because it could never serve. */
void refusal_note(struct host *host, struct peer *peer, struct replica_edition edition);

#endif
