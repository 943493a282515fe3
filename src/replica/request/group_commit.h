/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_GROUP_COMMIT_H
#define REPLICA_GROUP_COMMIT_H

#include <stdbool.h>
#include <stdint.h>

struct replica;
struct returning;

#define GATHER_NS_MAX UINT64_C(2000000)
/* group_commit_until - let what is queued wait for more until @end_ns. false: it is that late
 * already. */
bool group_commit_until(struct replica *replica, uint64_t end_ns, uint64_t now_ns);
/* group_commit_expect - @answered requests that went together at @begun_ns have their answers,
 * @queued ones have not. */
void group_commit_expect(struct returning *returning, uint32_t queued, uint32_t answered,
                         uint64_t begun_ns, uint64_t now_ns);
/* group_commit_on_request - one has come. Those of whom this is never said are awaited all
 * together. */
void group_commit_on_request(struct returning *returning, uint64_t now_ns);

#endif
