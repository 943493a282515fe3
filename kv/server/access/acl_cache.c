/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/access/acl_cache.h"

#include "base/amount.h"
#include "base/units.h"
#include "cluster/admin/root_news.h"
#include "cluster/admin/settings.h"
#include "core/housekeeping.h"
#include "kv/compat/features.h"
#include "kv/server/server.h"
#include "skein/shard.h"

struct cache {
    struct kv_acl_cache base;
    struct root_access *root;
    struct kv_server *server;
    uint64_t seen_version;
    struct root_news news;
};

static struct cache *
cache_of(struct kv_acl_cache *base)
{
    return BASE_CONTAINER_OF(base, struct cache, base);
}

static struct access_view
view(struct kv_acl_cache *base)
{
    return root_access_view(cache_of(base)->root);
}

static uint64_t
version(struct kv_acl_cache *base)
{
    return root_access_version(cache_of(base)->root);
}

/* The role of a client that has not logged in. A member without a registry has not formed its
 * cluster yet, and grants the admin role. Any other node without a registry grants no role. */
static enum skein_role
anonymous_role(struct kv_acl_cache *base)
{
    const struct root_access *root = cache_of(base)->root;
    struct access_view now = view(base);
    return now.registry    ? access_view_anonymous_role(now)
           : root->replica ? SKEIN_ROLE_ADMIN
                           : SKEIN_ROLE_NONE;
}

static int
update(struct kv_acl_cache *base, const struct registry_update *change, uint64_t deadline_ns)
{
    return root_access_update(cache_of(base)->root, change, deadline_ns);
}

/* ---- following the root ---- */

static int
catch_up(struct kv_acl_cache *base, uint64_t deadline_ns)
{
    struct cache *cache = cache_of(base);
    if (cache->root->replica && control_is_witness(cache->root->replica))
        return -SKEIN_ENOTFOUND;
    return root_access_sync(cache->root, deadline_ns);
}

/* Reviews the connections, and only then lets them rely on the records. */
static void
review(struct cache *cache, bool checks_tokens)
{
    struct root_access *root = cache->root;
    kv_access_follow(cache->server, checks_tokens);
    root_news_look(&cache->news, cache->root);
    if (!root->is_known)
        return;
    if (version(&cache->base) != cache->seen_version) {
        cache->seen_version = version(&cache->base);
        root->serves_anybody = root->guard != ROOT_GUARDED && kv_access_is_unlimited(cache->server);
    }
    /* The feeds must go on for the node's own users, so the others cannot wait for them. */
    bool was_outrun = cache->base.is_outrun;
    cache->base.is_outrun = root_access_is_outrun(root);
    if (cache->base.is_outrun && !was_outrun)
        kv_access_close_dependents(cache->server);
    /* Commands that have waited run next, and the fiber that follows the settings would be late. */
    if (root->confirmed_ns > cache->base.fresh_until_ns && cache->server->admin &&
        cache->server->options.config)
        cluster_settings_apply(cache->server->options.config, view(&cache->base).registry);
    cache->base.in_touch_until_ns = amount_max(root->fresh_until_ns, root->serving_until_ns);
    cache->base.fresh_until_ns = amount_max(root->fresh_until_ns, 1);
    /* The other shards do not look at the time. */
    if (skein_now_ns() >= cache->base.fresh_until_ns && !cache->base.is_outrun)
        kv_server_recall(cache->server);
}

static int
settle(struct kv_acl_cache *base, enum root_trust trust, uint64_t deadline_ns)
{
    struct cache *cache = cache_of(base);
    int rc = root_access_await(cache->root, trust, deadline_ns);
    review(cache, false);
    return rc == -SKEIN_ECANCELED || cache->server->stopping ? -SKEIN_ECLOSED : rc;
}

static void
await_news(struct kv_acl_cache *base)
{
    struct cache *cache = cache_of(base);
    root_news_look(&cache->news, cache->root);
    if (skein_now_ns() < cache->news.until_ns)
        (void)settle(base, ROOT_FRESH, cache->news.until_ns);
}

static void
follow(void *arg)
{
    struct cache *cache = arg;
    uint64_t ticks = 0;
    /* Check the clients' tokens once a second. Nothing else would notice an expired token, because
     * expiry changes no record, and a subscriber sends no commands. */
    do
        review(cache, ++ticks % (SECOND_NS / ROOT_LOOK_NS) == 0);
    while (skein_wait(&cache->root->changed, housekeeping_deadline(ROOT_LOOK_NS)) !=
           -SKEIN_ECANCELED);
}

struct kv_acl_cache *
kv_acl_cache_open(struct root_access *root)
{
    struct cache *cache = mem_alloc(sizeof(*cache));
    *cache = (struct cache){.base = {view, version, access_token_check, access_token_role,
                                     anonymous_role, catch_up, update, settle,
                                     access_role_without_user, access_requires_login, await_news},
                            .root = root};
    root->swap_edition = KV_FEATURE_USERS;
    return &cache->base;
}

int
kv_acl_cache_start(struct kv_acl_cache *base, struct kv_server *server)
{
    struct cache *cache = cache_of(base);
    cache->server = server;
    return skein_spawn(&server->scope, "acl-cache", follow, cache, SKEIN_STACK_LARGE);
}

void
kv_acl_cache_close(struct kv_acl_cache *base)
{
    mem_free(base ? cache_of(base) : NULL);
}
