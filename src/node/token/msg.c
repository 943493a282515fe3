/* SPDX-License-Identifier: Apache-2.0 */
/* The cluster's tokens on messaging connections, with the handshake of skein_msg_token_hook. */
#include <errno.h>
#include <string.h>

#include "base/mem.h"
#include "base/usage.h"
#include "msg/peer.h"
#include "node/token/cache.h"
#include "skein/msg_auth.h"

_Static_assert(SKEIN_TOKEN_NAME_BYTES <= SKEIN_IDENTITY_NAME_BYTES, "a name is copied whole");

/* The peer owns it, so the token is watched until the peer's last message has been released. */
struct token_connection {
    struct token_holder holder;
    struct msg_credential credential;
    struct msg_peer *peer;
    uint64_t expiry_s;
};

static void
release_connection(struct msg_credential *credential)
{
    struct token_connection *connection =
        BASE_CONTAINER_OF(credential, struct token_connection, credential);
    token_release(&connection->holder);
    mem_free(connection);
}

static void
end_connection(struct token_holder *holder, int cause)
{
    const struct token_connection *connection =
        BASE_CONTAINER_OF(holder, struct token_connection, holder);
    struct msg_peer *peer = connection->peer;
    peer->dismissed = true;
    if (cause == -EACCES)
        msg_peer_fail(peer, -EACCES, "the peer's token has expired or was revoked");
    else
        msg_peer_fail(peer, -ECONNABORTED, "this node can no longer check the peer's token");
    /* A revoked token may have been stolen. After any other end, the unread messages were sent
     * rightfully, and their sender takes them to be delivered. */
    if (cause == -EACCES && !token_has_expired(holder->cache->source, connection->expiry_s))
        msg_peer_deny(peer);
}

struct admission {
    const char *scope;
    struct token_connection *connection;
    struct skein_token token;
    const char *failure; /* NULL if the handshake's own text fits */
};

static bool
admit(void *arg, const void *text, size_t count, char out_name[SKEIN_IDENTITY_NAME_BYTES])
{
    struct admission *admission = arg;
    /* The handshake puts a NUL after the token. */
    if (strlen(text) != count)
        return false;
    int rc = token_admit(text, &admission->connection->holder, &admission->token);
    if (rc < 0 && rc != -EACCES)
        admission->failure = "this node cannot check tokens now";
    if (rc < 0)
        return false;
    admission->connection->expiry_s = admission->token.expiry_s;
    if (admission->scope && !skein_token_allows(&admission->token, admission->scope, NULL, 0)) {
        admission->failure = "the peer's token lacks the scope that this endpoint needs";
        return false;
    }
    memcpy(out_name, admission->token.name, sizeof admission->token.name);
    return true;
}

static int
run_hook(void *scope, struct skein_msg_handshake *handshake, uint64_t deadline_ns)
{
    if (!handshake->accepted || !handshake->internal) {
        handshake->failure = "skein_token_hook is for an endpoint that listens; a client uses "
                             "skein_msg_token_hook";
        return -SKEIN_EINVALID;
    }
    struct token_connection *connection = mem_alloc(sizeof *connection);
    *connection = (struct token_connection){.holder.end = end_connection,
                                            .credential.release = release_connection,
                                            .peer = handshake->internal};
    /* A hook of the application may run this one a second time, as for another scope. */
    if (connection->peer->credential)
        release_connection(connection->peer->credential);
    connection->peer->credential = &connection->credential;

    struct admission admission = {scope, connection};
    const struct skein_msg_token verifier = {.admit = admit, .arg = &admission};
    const struct skein_msg_hook inner = skein_msg_token_hook(&verifier);
    int rc = inner.run(inner.arg, handshake, deadline_ns);
    if (rc == 0)
        memcpy(handshake->identity.key, &admission.token.id, sizeof admission.token.id);
    else if (admission.failure)
        handshake->failure = admission.failure;
    return rc;
}

struct skein_msg_hook
skein_token_hook(const char *scope)
{
    return (struct skein_msg_hook){.run = run_hook, .arg = (void *)scope};
}

bool
skein_token_of_peer(const struct skein_identity *identity, struct skein_token *out_token)
{
    USAGE_NOT_NULL(out_token);
    const struct token_cache *cache = token_cache_here();
    const struct token_entry *entry = NULL;
    uint64_t id;
    if (cache && identity && identity->kind == SKEIN_IDENTITY_NAME) {
        memcpy(&id, identity->key, sizeof id);
        entry = token_cache_find(cache, id);
    }
    if (entry && entry->is_app) {
        *out_token = entry->token;
        return true;
    }
    memset(out_token, 0, sizeof *out_token);
    return false;
}
