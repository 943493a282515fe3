/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_WAIT_H
#define KV_WAIT_H

#include "kv/server/server.h"

/*
 * A blocked client, as in BLPOP, waits for its *turn* to try its command again
 * (kv/server/blocking/blocking.h). The client's node asks a replica of the partition to reply when
 * that turn comes. A request to another shard or node cannot be withdrawn, so it is answered after
 * a while at the latest, and then made again. That is KV_WAIT_NS, or longer on a node with many
 * blocked clients, whose repeated requests would otherwise keep it busy.
 *
 *   request: u8 KV_SERVE_WAIT | u32 generation | u64 id | u64 timeout ms | u8 db | u8 type |
 *            u32 count | (count + 1) x ( u32 bytes | a key, and last the consumer group ) |
 *            for a read, its batch; for a client that claims, u8 1
 *   reply:   u8 whether to attempt the command again
 */

#define KV_WAIT_NS UINT64_C(1000000000)
#define KV_WAIT_NS_MAX (10 * KV_WAIT_NS)

/* kv_wait_for_turn - suspends until the command in @batch should be attempted again. Returns false
 * if the fiber is cancelled. */
bool kv_wait_for_turn(struct kv_server *server, struct kv_slots slots,
                      const struct keyspace_waiter *wanted, struct bytes batch);
/* kv_conn_give_turn - if @conn is blocked, make it attempt its command again
 * (conn/conn_block.c). */
void kv_conn_give_turn(struct kv_conn *conn);
/* kv_wait_serve - the replica's side (wait_serve.c). @in is past the first byte. It waits
 * for the turn until shortly before the request's @deadline_ns, the client's timeout or the fiber's
 * cancellation. The deadline is SKEIN_NEVER for a client of the same shard. */
int kv_wait_serve(struct replica *replica, struct wire_reader *in, struct wire_writer *reply,
                  uint64_t deadline_ns);

#endif
