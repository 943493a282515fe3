/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_TOKEN_H
#define SKEIN_TOKEN_H

#include "skein/error.h"
#include "skein/msg.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Tokens for the clients of a service of skein/node.h. The cluster issues, lists and revokes them
 * as it does the operators' tokens, but they carry the application's own scopes instead of a role.
 * Neither kind is accepted in place of the other.
 *
 *     skein api create-token name=acme scopes=submit,follow:acme/
 *
 *     {SKEIN_HTTP_USE, "/jobs", skein_token_http, "submit"},       a row of the node's `routes`
 *     options.messaging_hook = skein_token_hook("work");
 *
 *     const struct skein_token *token = skein_token_of_request(x);
 *     if (!skein_token_allows(token, "follow", prefix, strlen(prefix)))
 *         return skein_http_reply_error(x, 403);
 *
 * A node accepts these tokens only while it can tell that it has the cluster's current records. It
 * accepts none while it replays its log, or after some seconds without a majority.
 *
 * The middleware, the interceptor and the hook use the node that runs in their runtime, and refuse
 * everybody unless there is exactly one. They keep watching the token, and end the stream or the
 * connection when the token is revoked or expires, or when the node can no longer tell.
 */

struct skein_http_exchange;
struct skein_node;
struct skein_rpc_call;

/* These sizes include the NUL. */
#define SKEIN_TOKEN_TEXT_BYTES 192
#define SKEIN_TOKEN_NAME_BYTES 96
#define SKEIN_TOKEN_SCOPES_BYTES 256

/* Who a client is, according to its token. Nothing in it is secret. */
struct skein_token {
    uint64_t id;       /* never 0; the management API shows it as 16 hexadecimal digits */
    uint64_t expiry_s; /* since 1970 */
    char name[SKEIN_TOKEN_NAME_BYTES];     /* several tokens may have the same name */
    char scopes[SKEIN_TOKEN_SCOPES_BYTES]; /* separated by commas */
    uint64_t reserved[4];
};

/*
 * skein_token_allows - whether @token, which may be NULL, has @scope for @key. A token's scope
 * "follow" holds for every key, and "follow:acme/" for those that begin with "acme/". So @key may
 * also be the prefix that a client wants to follow. Pass NULL and 0 if the scope has no keys.
 */
bool skein_token_allows(const struct skein_token *token, const char *scope, const void *key,
                        size_t key_bytes);

/* ---- ports ---- */

/* The @scope of these functions is borrowed, and clients need it for every key. With NULL any valid
 * token passes, and the handler judges its scopes. */

/*
 * skein_token_http - middleware: require "Authorization: Bearer TOKEN". A GET may instead have the
 * query parameter `access_token`, because a browser's EventSource and WebSocket cannot set a
 * header. The answer is 401 without a valid token, 403 without the scope, and 503 if the node
 * cannot tell. An EventSource would give up after a 503, so its connection is closed instead.
 * That parameter is removed from skein_http_target, so that no log gets it.
 *
 * When the token ends, the response is aborted and the handler's fiber is cancelled. A request
 * whose response has not begun may still complete within its first second. A WebSocket, also one
 * that has outlived its handler, sends a close frame and fails with -EACCES.
 */
int skein_token_http(struct skein_http_exchange *x, void *scope);

/*
 * skein_token_rpc - the same as an interceptor for skein_rpc_server_intercept. It reads the
 * metadata `authorization`, and fails with UNAUTHENTICATED, PERMISSION_DENIED or UNAVAILABLE. The
 * health service needs no token.
 */
int skein_token_rpc(struct skein_rpc_call *call, void *scope);

/* skein_token_of_request - get the token that either of the two has accepted, or NULL. It lives as
 * long as the exchange. A gRPC handler passes skein_rpc_exchange(call). */
const struct skein_token *skein_token_of_request(const struct skein_http_exchange *x);

/*
 * skein_token_hook - make the hook for a messaging endpoint that listens. Its clients use
 * skein_msg_token_hook. The token's name becomes the name of the peer's identity. A revocation also
 * drops the peer's unread messages, which count as SKEIN_MSG_DROP_DENIED.
 */
struct skein_msg_hook skein_token_hook(const char *scope);

/*
 * skein_token_of_peer - get the token behind the @identity of a message, of an event, or of a call
 * of `authorize`. **Runs on** the socket's shard, and does not suspend.
 * **Returns** false, with a zeroed @out_token that allows nothing, if the peer did not pass
 * skein_token_hook, or was disconnected because its token has ended.
 */
bool skein_token_of_peer(const struct skein_identity *identity, struct skein_token *out_token);

/* ---- without a port; these run on any shard, and may suspend ---- */

/*
 * skein_token_check - check the token @text, which may be NULL. A shard verifies the signature
 * once, and answers further checks from its own memory. @out_token is zeroed after an error.
 * **Returns** 0; -EACCES if the token is malformed, forged, expired, revoked or an operator's;
 * -SKEIN_EAGAIN if the node cannot tell now; -EOPNOTSUPP on a witness; -SKEIN_ETIMEDOUT;
 * -SKEIN_ECANCELED; -SKEIN_ECLOSED.
 */
int skein_token_check(struct skein_node *node, const char *text, struct skein_token *out_token,
                      uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_token_create, skein_token_revoke - run the operation "create-token" or "revoke-token". The
 * text of a token cannot be read again. A cluster holds up to 4,096 tokens of applications.
 * @scopes: separated by commas or spaces, or "" for none. So check that a client's text has
 * neither before you make it part of a scope.
 * @valid_s: 0 selects 30 days.
 * **Returns** as skein_node_manage.
 */
int skein_token_create(struct skein_node *node, const char *name, const char *scopes,
                       uint64_t valid_s, char out_text[SKEIN_TOKEN_TEXT_BYTES],
                       char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;
int skein_token_revoke(struct skein_node *node, uint64_t id,
                       char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
