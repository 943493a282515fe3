/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_SEND_COMMIT_NOTICE_H
#define REPLICA_SEND_COMMIT_NOTICE_H

#include "replica/state/replica.h"

/*
 * A follower learns of a commit from the next append. If none follows, its subscribers and blocked
 * clients would wait for a heartbeat, so the leader sends an empty append: at once after a lone
 * write, and after a short pause at the end of a run of writes. Under steady load it sends none
 * (docs/design/0095-writes.md).
 */

/* commit_notice_on_entries - record that the leader has appended entries. */
void commit_notice_on_entries(struct replica *replica);

/* commit_notice_due_ns - when to call commit_notice_send; SKEIN_NEVER if there is nothing to tell.
 * Call it after each turn. */
uint64_t commit_notice_due_ns(struct replica *replica);

/* commit_notice_send - make Raft send the commit index. The messages come with the next Ready. */
void commit_notice_send(struct replica *replica);

#endif
