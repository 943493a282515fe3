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

/* refusal_own_release - the release that @host reports, in the form of SKEIN_VERSION_NUMBER. */
uint32_t refusal_own_release(const struct host *host);

/* refusal_applies - whether a peer that reports @release is too old. */
bool refusal_applies(const struct host *host, uint32_t release);

/* refusal_note - record that @peer, which reads up to @edition, is too old. If the remaining voters
 * do not form a majority, the host fails with -SKEIN_EFORMAT, because it could never serve. */
void refusal_note(struct host *host, struct peer *peer, struct replica_edition edition);

#endif
