/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CALLER_H
#define KV_CALLER_H

#include "db/redis/client.h"
#include "replica/submit.h"

/*
 * The Redis client (skein/redis.h) as the program's commands, the drills and the simulator use it:
 * with their addresses, credentials, read level and type of reply. It goes from node to node until
 * a command is answered or its deadline passes, and writes in a session, so that no write is
 * applied twice (docs/design/replication.md).
 */

#define KV_CALLER_NODES_MAX 32u

struct kv_caller;

/* kv_caller_open - @addrs: 1 to KV_CALLER_NODES_MAX, copied; tried in this order. Connects to none
 * yet. @session_ttl_ms: how long, without a write, the session lives; longer than any deadline. */
void kv_caller_open(struct kv_caller **out_caller, const struct skein_addr *addrs, uint32_t count,
                    uint64_t session_ttl_ms);

/* Prepares a new connection, such as with TLS and AUTH, and may replace *@stream. -EACCES means
 * that the node and we do not accept each other, which counts like a refused connection. */
typedef int kv_caller_prepare_fn(struct skein_stream **stream, const struct skein_addr *addr,
                                 uint64_t deadline_ns);
void kv_caller_set_prepare(struct kv_caller *caller, kv_caller_prepare_fn *prepare);

/* kv_caller_read_level - reads are at @level from now on. @stale_ms: for REPLICA_STALE. Before the
 * first call; a node that refuses the level answers the read by its error. */
void kv_caller_read_level(struct kv_caller *caller, enum replica_level level, uint64_t stale_ms);

/*
 * kv_caller_call - run one command. Of the strings in a reply, only "OK" counts as simple.
 * @out_reply: **Ownership**: kv_reply_deinit. May be an error that is none of the above.
 * **Returns** 0; -SKEIN_EUNKNOWN: the deadline passed, and the write may have been or may yet be
 * executed; -SKEIN_ENOLEADER: it passed, and nothing was or will be executed;
 * -SKEIN_EREPEATED: the write was executed, but its reply is lost; -SKEIN_ECANCELED (of a write:
 * outcome unknown); -SKEIN_EPROTO: a node does not speak as one; -ECONNREFUSED: nobody listens at
 * any of the addresses, and never has for this caller. kv_caller_why says more.
 * **Runs on** a fiber, suspends.
 */
int kv_caller_call(struct kv_caller *caller, const struct kv_arg *argv, uint32_t argc,
                   uint64_t deadline_ns, struct kv_reply *out_reply) SKEIN_MUST_CHECK;
/* kv_caller_why - of the last failed attempt, one line: "127.0.0.1:7001: connection refused". */
const char *kv_caller_why(const struct kv_caller *caller);
/* kv_caller_attempts - the requests sent so far. */
uint64_t kv_caller_attempts(const struct kv_caller *caller);

/* kv_caller_close - end the session, if that is quick (else it expires).
 * NULL: nothing. Suspends. */
void kv_caller_close(struct kv_caller *caller);

#endif
