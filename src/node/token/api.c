/* SPDX-License-Identifier: Apache-2.0 */
/* The calls of skein/token.h that need no port, and the role of an operator's token. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/usage.h"
#include "node/service.h"
#include "node/token/cache.h"
#include "skein/call.h"
#include "skein/memory.h"

/* Whether the scope at @granted, which is @count bytes long, covers @scope for @key. */
static bool
covers(const char *granted, size_t count, const char *scope, const void *key, size_t key_bytes)
{
    size_t scope_bytes = strlen(scope);
    if (count < scope_bytes || memcmp(granted, scope, scope_bytes) != 0)
        return false;
    if (count == scope_bytes)
        return true;
    size_t prefix_bytes = count - scope_bytes - 1;
    if (granted[scope_bytes] != ':' || prefix_bytes > key_bytes)
        return false;
    return prefix_bytes == 0 || memcmp(granted + scope_bytes + 1, key, prefix_bytes) == 0;
}

bool
skein_token_allows(const struct skein_token *token, const char *scope, const void *key,
                   size_t key_bytes)
{
    USAGE_NOT_NULL(scope);
    USAGE_REQUIRE(key || key_bytes == 0, "the key is NULL, but its size is not 0");
    for (const char *at = token ? token->scopes : ""; *(at += strspn(at, ","));) {
        size_t count = strcspn(at, ",");
        if (covers(at, count, scope, key, key_bytes))
            return true;
        at += count;
    }
    return false;
}

static int
check(struct skein_node *node, const char *text, bool is_app, enum token_need need,
      struct token_entry **out_entry)
{
    if (!node->tokens)
        return -SKEIN_ECLOSED;
    return token_cache_check(&node->tokens->caches[skein_shard_index()], text, is_app, need,
                             out_entry);
}

int
skein_token_check(struct skein_node *node, const char *text, struct skein_token *out_token,
                  uint64_t deadline_ns)
{
    OBJECT_CHECK(node);
    USAGE_NOT_NULL(out_token);
    struct skein_deadline deadline;
    struct token_entry *entry;
    skein_deadline_push(&deadline, deadline_ns);
    int rc = check(node, text, true, TOKEN_MAY_BE_NEW, &entry);
    skein_deadline_pop(&deadline);
    if (rc == 0)
        *out_token = entry->token;
    else
        memset(out_token, 0, sizeof *out_token);
    return rc;
}

int
skein_node_token_role(struct skein_node *node, const char *token, bool linearizable,
                      enum skein_role *out_role)
{
    OBJECT_CHECK(node);
    struct token_entry *entry;
    int rc = check(node, token, false, linearizable ? TOKEN_LINEARIZABLE : TOKEN_KNOWN, &entry);
    *out_role = rc == 0 ? entry->role : SKEIN_ROLE_NONE;
    return rc == -EACCES ? 0 : rc;
}

/* ---- issuing and revoking ---- */

static void
put_json_member(struct wire_writer *out, const char *name, const char *value)
{
    char text[32];
    wire_put_raw(out, text, (size_t)snprintf(text, sizeof text, "\"%s\":\"", name));
    for (const unsigned char *c = (const unsigned char *)value; *c; c++) {
        if (*c < ' ' || *c == '"' || *c == '\\')
            wire_put_raw(out, text, (size_t)snprintf(text, sizeof text, "\\u%04x", *c));
        else
            wire_put_u8(out, *c);
    }
    wire_put_u8(out, '"');
}

int
skein_token_create(struct skein_node *node, const char *name, const char *scopes, uint64_t valid_s,
                   char out_text[SKEIN_TOKEN_TEXT_BYTES], char out_why[SKEIN_WHY_BYTES_MAX])
{
    OBJECT_CHECK(node);
    USAGE_REQUIRE(name && scopes && out_text, "the name, the scopes or the buffer is NULL");
    struct wire_writer args = {0};
    char end[48] = "}", *result;
    wire_put_u8(&args, '{');
    put_json_member(&args, "name", name);
    wire_put_u8(&args, ',');
    put_json_member(&args, "scopes", scopes);
    if (valid_s)
        snprintf(end, sizeof end, ",\"valid_seconds\":%" PRIu64 "}", valid_s);
    wire_put_raw(&args, end, strlen(end) + 1);
    int rc = skein_node_manage(node, "create-token", (const char *)args.data, &result, out_why);
    wire_writer_deinit(&args);
    out_text[0] = '\0';
    if (rc < 0)
        return rc;
    /* Within the other members of the result, every quote is escaped. */
    static const char member[] = ",\"token\":\"";
    const char *text = strstr(result, member);
    skein_assert(text != NULL);
    text += sizeof member - 1;
    snprintf(out_text, SKEIN_TOKEN_TEXT_BYTES, "%.*s", (int)strcspn(text, "\""), text);
    explicit_bzero(result, strlen(result));
    skein_free(result);
    return 0;
}

int
skein_token_revoke(struct skein_node *node, uint64_t id, char out_why[SKEIN_WHY_BYTES_MAX])
{
    OBJECT_CHECK(node);
    char args[32];
    snprintf(args, sizeof args, "{\"id\":\"%016" PRIx64 "\"}", id);
    return skein_node_manage(node, "revoke-token", args, NULL, out_why);
}
