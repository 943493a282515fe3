/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How a connection for pings begins (docs/design/0098-silence.md#the-protocol).
 *
 *   dialler:  a frame with u64 magic | u8 protocol | u16 from | u16 to | cluster name
 *   with keys:
 *     acceptor: one byte;  then a TLS handshake with raw keys
 *     acceptor: one byte in TLS, if the dialler has proved the key of `from`
 *     dialler:  a label and a secret in TLS; the secret authenticates all further records
 *   acceptor: one byte, from the thread that answers the pings (core/io/echo.h)
 *
 * The thread cannot use TLS, so both sides drop it once the secret is shared. They write strictly
 * in turn, which keeps TLS from reading ahead into the bytes that follow it.
 *
 * A node accepts only the key that it has itself verified on another connection to that peer, and
 * only while the cluster lists that key. Once it knows a key, it accepts no plaintext from that
 * peer. So the connection of a stranger or of a removed node never reaches the thread.
 */
#include "peer/table/entry.h"

#include <string.h>

#include "net/identity/digest.h"
#include "peer/liveness/peer_table.h"
#include "skein/shard.h"
#include "skein/tls.h"

_Static_assert(ECHO_MAC_BYTES == DIGEST_BYTES, "a seal uses HMAC-SHA-256");

/*
 * This label precedes the secret, because the link and the mesh authenticate with the same keys.
 * Without it, an attacker on the path could splice in one of their connections, whose predictable
 * first bytes would become the secret.
 */
static const char label[16] = "skein-ping/1";

/* A stream that borrows a socket for the TLS handshake. Closing the stream leaves the socket
 * open. */
struct lent_socket {
    struct skein_stream base;
    int handle; /* -1 once TLS must not write any more */
};

static ssize_t
lent_read(struct skein_stream *stream, void *data, size_t count, uint64_t deadline_ns)
{
    return skein_socket_recv(((struct lent_socket *)stream)->handle, data, count, deadline_ns);
}

static int
lent_writev(struct skein_stream *stream, struct iovec *iov, int iov_count, uint64_t deadline_ns)
{
    int handle = ((struct lent_socket *)stream)->handle;
    int rc = handle < 0 ? -SKEIN_ECLOSED : 0;
    for (int i = 0; i < iov_count && rc == 0; i++)
        rc = skein_socket_send(handle, iov[i].iov_base, iov[i].iov_len, deadline_ns);
    return rc;
}

static int
lent_shutdown(struct skein_stream *stream, uint64_t deadline_ns)
{
    return 0;
}

static void
lent_close(struct skein_stream *stream)
{
}

static struct skein_stream *
lend(struct lent_socket *lent, int handle)
{
    static const struct skein_stream_ops ops = {
        .read = lent_read, .writev = lent_writev, .shutdown = lent_shutdown, .close = lent_close};
    *lent = (struct lent_socket){.handle = handle};
    skein_stream_init(&lent->base, &ops);
    return &lent->base;
}

/* Closes the TLS stream without sending its closing alert, which the peer would mistake for a ping
 * record. */
static void
take_back(struct lent_socket *lent, struct skein_stream *stream)
{
    lent->handle = -1;
    skein_stream_close(stream);
}

static int
receive_byte(int handle, uint64_t deadline_ns)
{
    uint8_t byte;
    ssize_t n = skein_socket_recv(handle, &byte, 1, deadline_ns);
    if (n == 0)
        return -SKEIN_EEOF;
    return n < 0 ? (int)n : 0;
}

/* ---- the dialler ---- */

static int
send_hello(const struct peer_entry *peer, int handle, enum ping_protocol protocol,
           uint64_t deadline_ns)
{
    const struct peer_table *table = peer->table;
    struct wire_writer out = {0};
    wire_put_space(&out, LINK_FRAME_HEADER_BYTES);
    wire_put_u64(&out, LINK_GUEST_MAGIC);
    wire_put_u8(&out, (uint8_t)protocol);
    wire_put_u16(&out, (uint16_t)table->node);
    wire_put_u16(&out, (uint16_t)peer->node);
    wire_put_raw(&out, table->cluster_name, strlen(table->cluster_name));
    link_frame_header(out.data, out.data + LINK_FRAME_HEADER_BYTES,
                      out.count - LINK_FRAME_HEADER_BYTES);
    int rc = skein_socket_send(handle, out.data, out.count, deadline_ns);
    wire_writer_deinit(&out);
    return rc;
}

static int
send_secret(const struct peer_entry *peer, int handle, struct echo_seal *out_seal,
            uint64_t deadline_ns)
{
    const struct skein_public_key key = peer->key;
    struct lent_socket lent;
    struct skein_stream *stream = lend(&lent, handle);
    uint8_t admitted;
    out_seal->mac = digest_hmac_sha256;
    skein_entropy(out_seal->secret, sizeof out_seal->secret);
    int rc = link_secure_connect(peer->table->secure, &key, &stream, deadline_ns);
    if (rc == 0)
        rc = skein_stream_read_all(stream, &admitted, 1, deadline_ns);
    if (rc == 0)
        rc = skein_stream_write(stream, label, sizeof label, deadline_ns);
    if (rc == 0)
        rc = skein_stream_write(stream, out_seal->secret, sizeof out_seal->secret, deadline_ns);
    take_back(&lent, stream);
    return rc;
}

/* The handshake has a long deadline. With a short one, repeated attempts would fill the listen
 * queue of a peer whose process hangs. */
int
ping_greet(const struct peer_entry *peer, int handle, enum ping_protocol protocol,
           struct echo_seal *out_seal)
{
    uint64_t deadline_ns =
        skein_deadline_in(peer_table_timeout_ns(peer->table, peer->node, TIMEOUT_OPERATION));
    *out_seal = (struct echo_seal){0};
    int rc = send_hello(peer, handle, protocol, deadline_ns);
    if (rc == 0)
        rc = receive_byte(handle, deadline_ns);
    if (rc < 0 || protocol == PING_PLAINTEXT)
        return rc;
    rc = send_secret(peer, handle, out_seal, deadline_ns);
    return rc < 0 ? rc : receive_byte(handle, deadline_ns);
}

/* ---- the acceptor ---- */

static bool
has_proved_key(const struct peer_entry *peer, struct skein_stream *stream)
{
    struct skein_identity identity;
    skein_stream_identity(stream, &identity);
    return identity.kind == SKEIN_IDENTITY_KEY && !peer_entry_is_revoked(peer) &&
           memcmp(identity.key, peer->key.bytes, sizeof peer->key.bytes) == 0;
}

static int
receive_secret(const struct peer_entry *peer, int handle, struct echo_seal *out_seal)
{
    uint64_t deadline_ns =
        skein_deadline_in(peer_table_timeout_ns(peer->table, peer->node, TIMEOUT_OPERATION));
    struct lent_socket lent;
    struct skein_stream *stream = lend(&lent, handle);
    char told[sizeof label];
    out_seal->mac = digest_hmac_sha256;
    int rc = skein_socket_send(handle, "", 1, deadline_ns);
    if (rc == 0)
        rc = link_secure_accept_tls(peer->table->secure, &stream, deadline_ns);
    if (rc == 0 && !has_proved_key(peer, stream))
        rc = -SKEIN_EIDENTITY;
    if (rc == 0)
        rc = skein_stream_write(stream, "", 1, deadline_ns);
    if (rc == 0)
        rc = skein_stream_read_all(stream, told, sizeof told, deadline_ns);
    if (rc == 0 && memcmp(told, label, sizeof label) != 0)
        rc = -SKEIN_EPROTO;
    if (rc == 0)
        rc = skein_stream_read_all(stream, out_seal->secret, sizeof out_seal->secret, deadline_ns);
    /* The peer's key may have been replaced or revoked during these waits. */
    if (rc == 0 && !has_proved_key(peer, stream))
        rc = -SKEIN_EIDENTITY;
    take_back(&lent, stream);
    return rc;
}

/* **Returns** the peer that @hello claims to come from, or NULL if it is refused. */
static struct peer_entry *
read_hello(const struct peer_table *table, struct bytes hello)
{
    struct wire_reader in = wire_reader_of(hello.data, hello.count);
    (void)wire_get_u64(&in);
    uint8_t protocol = wire_get_u8(&in);
    struct peer_entry *peer = peer_table_find(table, wire_get_u16(&in));
    uint32_t to = wire_get_u16(&in);
    if (in.failed || !peer || !table->has_pings || to != table->node ||
        wire_left(&in) != strlen(table->cluster_name) ||
        memcmp(in.at, table->cluster_name, wire_left(&in)) != 0)
        return NULL;
    return protocol == (atomic_load(&peer->has_key) ? PING_KEYED : PING_PLAINTEXT) ? peer : NULL;
}

void
ping_accept(struct peer_table *table, int handle, struct bytes hello)
{
    struct echo_seal seal = {0};
    link_watch(handle); /* this may suspend, so it must precede the checks of the key */
    struct peer_entry *peer = read_hello(table, hello);
    if (!peer || (atomic_load(&peer->has_key) && receive_secret(peer, handle, &seal) < 0)) {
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
