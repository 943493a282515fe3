/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_ACL_CACHE_H
#define KV_ACL_CACHE_H

#include "cluster/admin/root.h"

/*
 * Where a node's server finds the cluster's users, tokens and anonymous role, which are records of
 * the root's registry (cluster/admin/root.h, docs/design/store.md).
 *
 * Everything runs on shard 0. The functions are pointers so that the server links without a
 * replica.
 */

struct kv_server;

struct kv_acl_cache {
    /* Its registry is NULL if the node has no records now. Do not keep it across a suspension. */
    struct access_view (*view)(struct kv_acl_cache *cache);
    /* Differs after every change of the view. */
    uint64_t (*version)(struct kv_acl_cache *cache);
    int (*check_token)(struct access_view view, const char *token, size_t count,
                       struct access_record *out_record);
    enum skein_role (*token_role)(struct access_view view, uint64_t id);
    enum skein_role (*anonymous_role)(struct kv_acl_cache *cache);
    /* These suspend. `sync` waits for every change that was acknowledged before the call, and
     * returns as control_catch_up. `update` returns as control_update. */
    int (*sync)(struct kv_acl_cache *cache, uint64_t deadline_ns);
    int (*update)(struct kv_acl_cache *cache, const struct registry_update *update,
                  uint64_t deadline_ns);
    /* Returns as root_access_await. */
    int (*settle)(struct kv_acl_cache *cache, enum root_trust trust, uint64_t deadline_ns);
    enum skein_role (*role_without_user)(struct access_view view, struct bytes user);
    bool (*requires_login)(struct access_view view);
    /* If the node has just regained touch with others, it waits briefly for their records, because
     * a partition can catch up before the root does. */
    void (*await_news)(struct kv_acl_cache *cache);
    /* The trust in the records by which the connections were last reviewed: they are known, and are
     * fresh until this time. It is 0 while they are unknown. */
    uint64_t fresh_until_ns;
    /* Until this time they were fresh, or a partition served without them; 0 if neither was so. */
    uint64_t in_touch_until_ns;
    /* As root_access_is_outrun. Only the node's own users then wait for messages or keys. */
    bool is_outrun;
};

/* kv_acl_cache_open - @root is borrowed. */
struct kv_acl_cache *kv_acl_cache_open(struct root_access *root);
/* kv_acl_cache_start - follow the root, and pass changes on to the connections of @server, in a
 * fiber of its scope. **Returns** as skein_spawn. */
int kv_acl_cache_start(struct kv_acl_cache *cache, struct kv_server *server) SKEIN_MUST_CHECK;
/* kv_acl_cache_close - after the server. @cache may be NULL. */
void kv_acl_cache_close(struct kv_acl_cache *cache);

#endif
