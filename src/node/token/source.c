/* SPDX-License-Identifier: Apache-2.0 */
#include "node/token/source.h"

#include <errno.h>

#include "base/amount.h"
#include "base/mem.h"
#include "base/units.h"
#include "cluster/partition/timeouts.h"
#include "core/failure.h"
#include "core/housekeeping.h"
#include "core/smp/call.h"
#include "node/service.h"
#include "node/token/cache.h"
#include "skein/call.h"

static void
on_change(void *arg)
{
    struct token_source *source = arg;
    source->change_count++;
    skein_wake_all(&source->changed);
}

static void
extend_lease(struct token_source *source)
{
    const struct root_access *root = &source->node->replicas.access;
    uint64_t now_ns = skein_now_ns(), version = root_access_version(root);
    if (version != source->version)
        on_change(source);
    source->version = version;
    source->time_offset_ms = root_access_now_ms(root) - now_ns / MS_NS;
    bool is_fresh = version != 0 && root_access_trust(root) == ROOT_FRESH;
    source->lease_until_ns = is_fresh ? amount_min(root->fresh_until_ns, now_ns + ROOT_LOOK_NS) : 0;
}

/* ---- the node's life ---- */

static int64_t
open_cache(void *arg)
{
    struct token_source *source = arg;
    token_cache_init(&source->caches[skein_shard_index()], source);
    return 0;
}

static int64_t
close_cache(void *arg)
{
    struct token_source *source = arg;
    token_cache_deinit(&source->caches[skein_shard_index()]);
    return 0;
}

void
token_source_start(struct skein_node *node)
{
    struct token_source *source = mem_zalloc(sizeof *source);
    source->node = node;
    source->caches = mem_zalloc(skein_shard_count() * sizeof *source->caches);
    skein_waitq_init(&source->changed);
    root_access_watch(&node->replicas.access, on_change, source);
    partition_on_all(open_cache, source);
    node->tokens = source;
}

void
token_source_stop(struct skein_node *node)
{
    struct token_source *source = node->tokens;
    if (!source)
        return;
    skein_assert(node->cluster.calls.cancelled);
    node->tokens = NULL;
    root_access_watch(&node->replicas.access, NULL, NULL);
    partition_on_all(close_cache, source);
    mem_free(source->caches);
    mem_free(source);
}

/* ---- looking up ---- */

static uint64_t
deadline_for(const struct root_access *root, enum timeout kind)
{
    return timeouts_deadline(node_timeouts(root->replica, root->partitions), kind);
}

int
token_await_rules(struct root_access *root, bool needs_majority)
{
    /* A node that knows a leader or reaches a partition's majority can get current data, and so
     * needs current rules. */
    bool has_leader = root->replica && control_figures(root->replica).leader;
    bool is_served = has_leader || skein_now_ns() < root->serving_until_ns;
    enum root_trust trust = needs_majority || is_served ? ROOT_FRESH : ROOT_KNOWN;
    if (root_access_trust(root) >= trust)
        return 0;
    int rc = root_access_await(root, trust, deadline_for(root, TIMEOUT_BARRIER));
    return rc == -SKEIN_ENOLEADER ? -SKEIN_EAGAIN : rc;
}

int
token_explain(int rc)
{
    if (rc != -SKEIN_EAGAIN)
        return rc;
    return failure_record(rc, 0,
                          "this node cannot check credentials now, because it is catching up or "
                          "reaches no majority");
}

struct look_up {
    struct token_source *source;
    struct access_claim claim;
    enum token_need need;
    struct token_answer *answer;
};

static int
find(const struct look_up *call)
{
    struct token_answer *answer = call->answer;
    extend_lease(call->source);
    answer->change_count = call->source->change_count;
    return access_token_find(root_access_view(&call->source->node->replicas.access), call->claim,
                             &answer->record, &answer->role);
}

static int
look_up_main(void *arg)
{
    const struct look_up *call = arg;
    struct skein_node *node = call->source->node;
    struct root_access *root = &node->replicas.access;
    if (root->replica && control_is_witness(root->replica))
        return -EOPNOTSUPP;
    /* An operator may need a node that is cut off, to see its status. An application's client can
     * use another node, and its handler might do more than read the replicated state. */
    int rc = call->need == TOKEN_LINEARIZABLE
                 ? root_access_sync(root, node_command_deadline(node, SKEIN_NEVER))
                 : token_await_rules(root, call->claim.is_app);
    if (rc < 0)
        return call->claim.is_app && rc != -SKEIN_ECANCELED ? -SKEIN_EAGAIN : rc;
    rc = find(call);
    if (rc == -SKEIN_ENOTFOUND && call->need == TOKEN_MAY_BE_NEW) {
        rc = root_access_sync(root, deadline_for(root, TIMEOUT_COMMIT));
        if (rc < 0)
            return rc == -SKEIN_ECANCELED ? rc : -SKEIN_EAGAIN;
        rc = find(call);
    }
    return rc == -SKEIN_ENOTFOUND || rc == -SKEIN_ETIMEDOUT ? -EACCES : rc;
}

int
token_source_look_up(struct token_source *source, struct access_claim claim, enum token_need need,
                     struct token_answer *out_answer)
{
    struct look_up call = {source, claim, need, out_answer};
    return token_explain(node_cluster_run(&source->node->cluster.calls, look_up_main, &call));
}

/* ---- waiting for a change ---- */

struct change_wait {
    struct token_source *source;
    uint64_t seen_count;
};

static int64_t
await_change_here(void *arg)
{
    const struct change_wait *wait = arg;
    struct token_source *source = wait->source;
    if (source->change_count == wait->seen_count &&
        skein_wait(&source->changed, housekeeping_deadline(ROOT_LOOK_NS)) == -SKEIN_ECANCELED)
        return -SKEIN_ECANCELED;
    extend_lease(source);
    return 0;
}

int
token_source_await_change(struct token_source *source, uint64_t seen_count)
{
    struct change_wait wait = {source, seen_count};
    if (skein_shard_index() == 0)
        return (int)await_change_here(&wait);
    return (int)call_own(0, await_change_here, &wait, SKEIN_NEVER);
}
