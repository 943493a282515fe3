/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_TOKEN_SOURCE_H
#define NODE_TOKEN_SOURCE_H

#include <stdatomic.h>

#include "cluster/admin/root.h"
#include "cluster/admin/root_news.h"

/*
 * Checks of tokens (skein/token.h). The records are on shard 0, and each shard remembers the tokens
 * that it has verified.
 *
 *   source.c  shard 0 looks a record up, and tells all shards whether their copies still hold
 *   cache.c   a shard's verified tokens, and the requests and connections that depend on them
 *   api.c     the public calls that need no port
 *   http.c, rpc.c, msg.c   the middleware, the interceptor and the hook
 *
 * A shard may use its copy of a record while both of these hold:
 *
 * 1. `change_count` is what it was when the record was looked up. Shard 0 raises it as it applies a
 *    change, so a revocation has reached every shard before this node acknowledges it.
 * 2. `lease_until_ns` has not passed. Shard 0 extends the lease only while its records are
 *    ROOT_FRESH, and only for ROOT_LOOK_NS, because a snapshot replaces them without notice.
 *
 * A node that reaches no data admits operators by its old records. Their requests could then wait
 * for a leader, and get data from long after a revocation. The node cannot tell those requests from
 * others, so for a while every request passes only if fresh records prove to be the same.
 */

struct skein_node;
struct token_cache;

struct token_source {
    /* Shard 0 writes these, and all shards read them. */
    _Atomic uint64_t change_count;
    _Atomic uint64_t lease_until_ns;
    _Atomic uint64_t time_offset_ms; /* the cluster's time minus monotonic time, modulo 2^64 */
    /* Until then a request may come from a client that records with this mark have admitted,
     * although they were not fresh. It is 0 otherwise. */
    _Atomic uint64_t doubt_until_ns, doubted_mark;

    struct skein_node *node;
    struct token_cache *caches;    /* one for each shard */
    uint64_t version;              /* root_access_version, when the lease was last extended */
    uint64_t mark, marked_version; /* a checksum of the records of that root_access_version */
    struct skein_waitq changed;
    struct root_news news;
};

enum token_need {
    TOKEN_KNOWN,       /* the node's own records are enough */
    TOKEN_MAY_BE_NEW,  /* ask the leader if they lack the token, which may have just been made */
    TOKEN_LINEARIZABLE /* ask the leader first */
};

struct token_answer {
    struct access_record record;
    enum skein_role role; /* which the token's user may have changed */
    uint64_t change_count;
};

/* token_source_start - set node->tokens, once the node's replicas are open. token_source_stop ends
 * all that depends on a token, after the node's calls were cancelled. Both run on shard 0 and
 * suspend. The second does nothing without the first. **Returns** as skein_spawn. */
int token_source_start(struct skein_node *node) SKEIN_MUST_CHECK;
void token_source_stop(struct skein_node *node);

/* token_source_look_up - get a token's record, from any shard. **Returns** 0; -EACCES if it is
 * unknown, revoked or expired; else as skein_node_token_role. */
int token_source_look_up(struct token_source *source, struct access_claim claim,
                         enum token_need need, struct token_answer *out_answer) SKEIN_MUST_CHECK;

/* token_source_await_change - from any shard, wait until `change_count` differs from @seen_count,
 * but for at most ROOT_LOOK_NS, and extend the lease if possible. **Returns** 0; -SKEIN_ECANCELED.
 */
int token_source_await_change(struct token_source *source, uint64_t seen_count) SKEIN_MUST_CHECK;

/* token_await_rules - wait briefly until the node may judge clients by its records. Without
 * @needs_majority, a node that reaches no data may go by the newest that it has had.
 * **Returns** 0; -SKEIN_EAGAIN; another error of root_access_await. */
int token_await_rules(struct token_source *source, bool needs_majority) SKEIN_MUST_CHECK;

/* token_explain - if @rc is -SKEIN_EAGAIN, record its cause for the request's log line. Returns
 * @rc. */
int token_explain(int rc);

#endif
