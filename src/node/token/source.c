/* SPDX-License-Identifier: Apache-2.0 */
#include "node/token/source.h"

#include <errno.h>

#include "base/amount.h"
#include "base/hash/crc32c.h"
#include "base/mem.h"
#include "base/units.h"
#include "cluster/partition/api/commands.h"
#include "cluster/partition/timeouts.h"
#include "core/failure.h"
#include "core/housekeeping.h"
#include "core/smp/call.h"
#include "node/service.h"
#include "node/token/cache.h"
#include "skein/call.h"

/* A stale read that needs no other node is quicker than this. */
#define STALE_READ_NS_MAX (50 * MS_NS)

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
    if (is_fresh)
        source->doubt_until_ns = 0;
    source->lease_until_ns = is_fresh ? amount_min(root->fresh_until_ns, now_ns + ROOT_LOOK_NS) : 0;
}

static uint64_t
deadline_for(const struct root_access *root, enum timeout kind)
{
    return timeouts_deadline(node_timeouts(root->replica, root->partitions), kind);
}

/* ---- requests of clients that old records have admitted ---- */

/* It is never 0. The version would not do, because every audit record changes that too. */
static uint64_t
mark_of_records(struct token_source *source)
{
    const struct root_access *root = &source->node->replicas.access;
    struct wire_writer records = {0};
    if (source->mark && source->marked_version == root_access_version(root))
        return source->mark;
    if (root_access_view(root).registry)
        registry_export(root_access_view(root).registry, &records);
    source->marked_version = root_access_version(root);
    source->mark = UINT64_C(1) << 32 | crc32c(0, records.data, records.count);
    wire_writer_deinit(&records);
    return source->mark;
}

/* Whether the node knows a leader or reaches a partition's majority, and so can get new data. */
static bool
is_served(const struct root_access *root)
{
    return (root->replica && control_figures(root->replica).leader) ||
           skein_now_ns() < root->serving_until_ns;
}

struct confirmation {
    struct token_source *source;
    const struct partition_api_passage *passage;
    uint64_t deadline_ns;
};

static int
confirm_main(void *arg)
{
    const struct confirmation *call = arg;
    const struct partition_api_passage *passage = call->passage;
    struct root_access *root = &call->source->node->replicas.access;
    struct root_news *news = &call->source->news;
    /* A stale read that has had to wait has reached a leader, perhaps only that of a partition. */
    bool has_waited = skein_now_ns() - passage->began_ns > STALE_READ_NS_MAX;
    int rc = 0;
    root_news_look(news, root);
    if (passage->is_stale && skein_now_ns() < news->until_ns) {
        rc = root_access_await(root, ROOT_FRESH, amount_min(call->deadline_ns, news->until_ns));
        if (rc == -SKEIN_ENOLEADER && news->until_ns <= call->deadline_ns)
            rc = 0; /* the new contacts have no newer records */
        else if (rc < 0)
            return rc == -SKEIN_ENOLEADER ? -SKEIN_ESTALE : rc;
    }
    if (!passage->is_stale || has_waited || is_served(root)) {
        /* Wait in steps, because a partition may turn out to serve without the root. */
        do
            rc = root_access_await(root, ROOT_FRESH,
                                   amount_min(call->deadline_ns, skein_deadline_in(ROOT_LOOK_NS)));
        while (rc == -SKEIN_ENOLEADER && skein_now_ns() >= root->serving_until_ns &&
               skein_now_ns() < call->deadline_ns);
        if (rc == 0 || skein_now_ns() < root->serving_until_ns)
            call->source->doubt_until_ns = 0; /* no further client is admitted by old records */
    }
    if (rc == 0 && mark_of_records(call->source) != passage->mark)
        rc = -SKEIN_ENOLEADER;
    return rc == -SKEIN_ENOLEADER && passage->is_stale ? -SKEIN_ESTALE : rc;
}

static int
gate(void *arg, struct partition_api_passage *passage, uint64_t deadline_ns)
{
    struct skein_node *node = arg;
    struct token_source *source = node->tokens;
    if (!source)
        return 0;
    if (!passage->mark) {
        if (source->doubt_until_ns == 0 || skein_now_ns() >= source->doubt_until_ns)
            return 0;
        passage->mark = source->doubted_mark;
        passage->began_ns = skein_now_ns();
        if (passage->is_stale)
            return 0;
    }
    return node_cluster_run(&node->cluster.calls, confirm_main,
                            &(struct confirmation){source, passage, deadline_ns});
}

/* ---- the node's life ---- */

static void
follow_contacts(void *arg)
{
    struct token_source *source = arg;
    do
        root_news_look(&source->news, &source->node->replicas.access);
    while (skein_sleep(housekeeping_deadline(ROOT_LOOK_NS)) == 0);
}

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

int
token_source_start(struct skein_node *node)
{
    struct token_source *source = mem_zalloc(sizeof *source);
    source->node = node;
    source->caches = mem_zalloc(skein_shard_count() * sizeof *source->caches);
    skein_waitq_init(&source->changed);
    root_access_watch(&node->replicas.access, on_change, source);
    partition_on_all(open_cache, source);
    node->tokens = source;
    partition_api_set_gate(node->machine.partitions, gate, node);
    return skein_spawn(&node->scope, "token-contacts", follow_contacts, source, SKEIN_STACK_SMALL);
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

int
token_await_rules(struct token_source *source, bool needs_majority)
{
    struct root_access *root = &source->node->replicas.access;
    enum root_trust trust = needs_majority || is_served(root) ? ROOT_FRESH : ROOT_KNOWN;
    int rc = root_access_await(root, trust, deadline_for(root, TIMEOUT_BARRIER));
    if (rc == 0 && root_access_trust(root) < ROOT_FRESH) {
        source->doubted_mark = mark_of_records(source);
        source->doubt_until_ns = deadline_for(root, TIMEOUT_ABANDON);
    }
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
                 : token_await_rules(call->source, call->claim.is_app);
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
