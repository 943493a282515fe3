/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_TOKEN_CACHE_H
#define NODE_TOKEN_CACHE_H

#include "base/hash/table.h"
#include "node/token/source.h"
#include "skein/token.h"

/*
 * The tokens that one shard has verified. Only a genuine token gets an entry, so clients cannot
 * fill the cache or displace each other, and the registry's limits bound its size.
 */

struct token_entry {
    struct skein_list link;
    struct skein_token token;
    enum skein_role role;
    bool is_app;
    uint64_t change_count; /* the source's, when the record was last looked up */
    struct skein_list holders;
    size_t text_bytes;
    char text[SKEIN_TOKEN_TEXT_BYTES];
};

/* A request or a connection that must end with its token. It starts zeroed, apart from `end`. */
struct token_holder {
    struct skein_list link;
    struct token_cache *cache;
    /* Called once, after the holder was released, and must not suspend. @cause is -EACCES, or
     * another error if the node cannot tell whether the token is still valid. */
    void (*end)(struct token_holder *holder, int cause);
};

struct token_cache {
    struct token_source *source;
    struct token_cache *next; /* that of another node in this runtime */
    struct hash_table entries;
    uint64_t holder_count;
    bool is_watching; /* a fiber runs in `scope` */
    struct skein_scope scope;
};

/* These run on the cache's shard. token_cache_deinit ends all holders, and suspends. */
void token_cache_init(struct token_cache *cache, struct token_source *source);
void token_cache_deinit(struct token_cache *cache);

/* token_cache_here - the calling shard's cache, or NULL unless its runtime has exactly one node. */
struct token_cache *token_cache_here(void);

/*
 * token_cache_check - check @text, which may be NULL, as a token of the kind @is_app. @out_entry is
 * valid until the fiber suspends. **Returns** as token_source_look_up.
 */
int token_cache_check(struct token_cache *cache, const char *text, bool is_app,
                      enum token_need need, struct token_entry **out_entry) SKEIN_MUST_CHECK;

/* token_cache_find - the entry of the token @id, or NULL. It does not check the entry again. */
struct token_entry *token_cache_find(const struct token_cache *cache, uint64_t id);

/* token_has_expired - whether the cluster's time has reached @expiry_s. */
bool token_has_expired(const struct token_source *source, uint64_t expiry_s);

/*
 * token_admit - check an application's token with the runtime's node, copy it to @out_token, and
 * tie @holder to it. **Returns** as skein_token_check, or an error of skein_spawn.
 */
int token_admit(const char *text, struct token_holder *holder,
                struct skein_token *out_token) SKEIN_MUST_CHECK;
/* token_release - undo token_admit. It may be repeated, also after the node has closed. */
void token_release(struct token_holder *holder);

#endif
