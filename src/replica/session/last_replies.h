/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_LAST_REPLIES_H
#define REPLICA_LAST_REPLIES_H

#include "base/bytes.h"
#include "replica/machine.h"

/*
 * A write in a session is repeated whenever its reply is late, so the repetition must find that
 * reply, however long it is. The replicated sessions keep only short replies. A replica of the
 * store therefore holds each session's last reply in memory if the session has not kept it.
 *
 * These replies are not part of the replicated state. They decide only whether a repetition gets
 * its reply or
 * -SKEIN_EREPEATED. A session's next write releases its reply, so their memory grows with the
 * number of clients and not with their rate.
 */

#define LAST_REPLIES_KEPT_NS UINT64_C(60000000000)
/* The limit for a whole node. Each shard evicts only its own replies, and always keeps its
 * newest. */
#define LAST_REPLIES_BYTES_MAX ((size_t)128 << 20)

struct last_replies;      /* the replies of one replica */
struct last_replies_pool; /* the replies of all replicas of one driver, oldest first */

/* last_replies_open - create one replica's set of replies in *@pool, which is NULL until its first
 * replica is added. @node_bytes counts the bytes of all pools of the node. Both must outlive the
 * result. **Runs on** a shard. */
struct last_replies *last_replies_open(struct last_replies_pool **pool, _Atomic size_t *node_bytes);
/* last_replies_add - store a copy of @reply, which replaces the session's earlier reply. The pool's
 * older replies are evicted while @ops says that @machine is short of memory. */
void last_replies_add(struct last_replies *replies, const struct replica_machine_ops *ops,
                      void *machine, uint64_t session, uint64_t sequence, struct bytes reply);

/* The following functions accept a NULL @replies. */
void last_replies_release(struct last_replies *replies, uint64_t session);
/*
 * last_replies_find - get the reply to write @sequence of @session, and return whether it is held.
 * **Ownership**: bytes_unref @out_reply.
 */
bool last_replies_find(struct last_replies *replies, uint64_t session, uint64_t sequence,
                       struct bytes *out_reply);
void last_replies_close(struct last_replies *replies);

#endif
