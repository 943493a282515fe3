/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_GROUP_COMMIT_H
#define REPLICA_GROUP_COMMIT_H

#include <stdbool.h>
#include <stdint.h>

struct replica;
struct returning;

#define GROUP_COMMIT_NS_MAX UINT64_C(2000000)
/* group_commit_until - hold the queued requests back until @end_ns, so that more can join them.
 * **Returns** false if that time has passed. */
bool group_commit_until(struct replica *replica, uint64_t end_ns, uint64_t now_ns);
/* group_commit_expect - plan the next batch. The batch that began at @begun_ns has just answered
 * @answered requests, and @queued others are waiting. */
void group_commit_expect(struct returning *returning, uint32_t queued, uint32_t answered,
                         uint64_t begun_ns, uint64_t now_ns);

#endif
