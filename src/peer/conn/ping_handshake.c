/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How a connection for pings begins (docs/design/formats.md). After the handshake
 * (handshake.h):
 *
 *   dialler:  with keys, a label and a secret in TLS; the secret authenticates all further records
 *   acceptor: one byte, from the thread that answers the pings (core/io/echo.h)
 *
 * The thread cannot use TLS, so both sides drop it once the secret is shared.
 *
 * A node accepts only the key that it has itself verified on another connection to that peer, and
 * only while the cluster lists that key. Once it knows a key, it accepts no plaintext from that
 * peer. So the connection of a stranger or of a removed node never reaches the thread.
 */
#include "peer/table/entry.h"

#include <string.h>

#include "net/identity/digest.h"
#include "net/stream/socket.h"
#include "peer/conn/set.h"
#include "peer/liveness/peer_table.h"
#include "peer/previous/interface/handshake.h"
#include "skein/shard.h"

_Static_assert(ECHO_MAC_BYTES == DIGEST_BYTES, "a seal uses HMAC-SHA-256");

/*
 * This label precedes the secret, because the link and the mesh authenticate with the same keys.
 * Without it, an attacker on the path could splice in one of their connections, whose predictable
 * first bytes would become the secret.
 */
static const char label[16] = "skein-ping/1";

/* Closes @conn, but keeps the socket of its @innermost stream. TLS thus sends no closing alert,
 * which the peer would mistake for a ping record. **Returns** the socket. */
static int
keep_socket(struct peer_conn *conn, struct skein_stream *innermost)
{
    int handle = socket_stream_take(innermost);
    peer_conn_close(conn);
    return handle;
}

/* ---- the dialler ---- */

static int
send_secret(struct peer_conn *conn, struct echo_seal *out_seal, uint64_t deadline_ns)
{
    out_seal->mac = digest_hmac_sha256;
    skein_entropy(out_seal->secret, sizeof out_seal->secret);
    int rc = skein_stream_write(conn->stream, label, sizeof label, deadline_ns);
    if (rc == 0)
        rc = skein_stream_write(conn->stream, out_seal->secret, sizeof out_seal->secret,
                                deadline_ns);
    return rc;
}

/* Runs @greet on @handle, and shares the secret. **Returns** as peer_conn_greet. */
static int
greet_with(int (*greet)(struct peer_conn *conn, struct peer_dial *dial), int handle,
           struct peer_dial *dial, struct echo_seal *out_seal)
{
    struct skein_stream *innermost = skein_stream_from_socket(handle);
    struct peer_conn conn = {.stream = innermost};
    int rc = greet(&conn, dial);
    if (rc == 0 && dial->answer.verdict != LINK_WELCOME)
        rc = -SKEIN_EEOF;
    if (rc == 0 && dial->is_keyed)
        rc = send_secret(&conn, out_seal, dial->deadline_ns);
    (void)keep_socket(&conn, innermost);
    return rc;
}

/* The handshake has a long deadline. With a short one, repeated attempts would fill the listen
 * queue of a peer whose process hangs. */
int
ping_greet(const struct peer_entry *peer, int *handle, bool is_keyed, struct echo_seal *out_seal)
{
    uint64_t timeout_ns = peer_table_timeout_ns(peer->table, peer->node, TIMEOUT_OPERATION);
    struct peer_dial dial = {.end = peer_end_of(peer->table, link_secure_tls(peer->table->secure)),
                             .peer = {.node = peer->node, .addr = peer->addr, .key = peer->key},
                             .channel = LINK_PINGS,
                             .is_keyed = is_keyed,
                             .deadline_ns = skein_deadline_in(timeout_ns)};
    uint8_t byte;
    *out_seal = (struct echo_seal){0};
    int rc = greet_with(peer_conn_greet, *handle, &dial, out_seal);
    if (rc == PEER_UNANSWERED && (rc = previous_redial(handle, &dial)) == 0)
        rc = greet_with(previous_greet, *handle, &dial, out_seal);
    ssize_t n = rc < 0 ? rc : skein_socket_recv(*handle, &byte, 1, dial.deadline_ns);
    if (n == 0)
        return -SKEIN_EEOF;
    return n < 0 ? (int)n : 0;
}

/* ---- the acceptor ---- */

/* Returns whether @conn may carry the pings of @peer. */
static bool
admits(const struct peer_entry *peer, const struct peer_conn *conn)
{
    if (!peer || !peer->table->has_pings)
        return false;
    if (!atomic_load(&peer->has_key))
        return !replica_key_is_set(&conn->key);
    return replica_key_is_set(&conn->key) && skein_public_key_equal(&conn->key, &peer->key) &&
           !peer_entry_is_revoked(peer);
}

static void
judge(struct peer_conn *conn, const struct peer_greeting *greeting, struct peer_answer *answer)
{
    if (answer->verdict == LINK_WELCOME &&
        !admits(peer_table_find(conn->set->table, greeting->hello.from), conn))
        answer->verdict = LINK_WRONG_NODE;
}

static int
receive_secret(struct peer_conn *conn, struct echo_seal *out_seal, uint64_t deadline_ns)
{
    char told[sizeof label];
    out_seal->mac = digest_hmac_sha256;
    int rc = skein_stream_read_all(conn->stream, told, sizeof told, deadline_ns);
    if (rc == 0 && memcmp(told, label, sizeof label) != 0)
        rc = -SKEIN_EPROTO;
    if (rc == 0)
        rc = skein_stream_read_all(conn->stream, out_seal->secret, sizeof out_seal->secret,
                                   deadline_ns);
    return rc;
}

void
ping_accept(struct peer_inbound *inbound, struct skein_stream *innermost)
{
    struct peer_conn *conn = &inbound->conn;
    struct peer_table *table = conn->set->table;
    const struct timeouts timeouts = {table->election_ns, peer_table_round_trip_max_ns(table)};
    uint64_t deadline_ns = timeouts_deadline(timeouts, TIMEOUT_OPERATION);
    struct echo_seal seal = {0};
    link_watch(skein_stream_socket(innermost));
    int rc = peer_inbound_accept(inbound, link_secure_tls(table->secure), judge, deadline_ns);
    if (rc == 0 && replica_key_is_set(&conn->key))
        rc = receive_secret(conn, &seal, deadline_ns);
    int handle = keep_socket(conn, innermost);
    /* The peer's key may have been replaced or revoked during these waits. */
    struct peer_entry *peer = rc == 0 ? peer_table_find(table, conn->node) : NULL;
    if (!admits(peer, conn)) {
        skein_close(handle);
        return;
    }
    skein_assert((seal.mac != NULL) == atomic_load(&peer->has_key));
    if (seal.mac)
        atomic_store(&peer->has_proved_key, true);
    const struct skein_public_key key = peer->key;
    echo_adopt(table->echo, peer->node, handle, &seal);
    /* Check the key again. The handover suspends, and a key change during it would not have closed
     * this socket. */
    if (!skein_public_key_equal(&key, &peer->key) || peer_entry_is_revoked(peer))
        echo_drop(table->echo, peer->node);
}
