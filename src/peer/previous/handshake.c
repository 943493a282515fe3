/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The handshakes of release 0.10.0. Both begin with a frame in plaintext, after the magic of a
 * preface. With keys, the acceptor then sends one byte, and TLS follows unless the stream is QUIC.
 *
 *   a shard   u8 1 | u16 from | u16 to | u16 shard | u8 greeting | u64 map id | cluster name
 *             Answer: a first byte, also without keys; then ADMITTED, or UNLISTED | u32 epoch, or
 *             FOREIGN, or nothing. The search for a twin, and the request for the key history, are
 *             answered by the first byte alone.
 *   pings     u8 128, or 129 with keys | u16 from | u16 to | cluster name
 *             Answer: with keys, one byte in TLS; otherwise nothing.
 */
#include "peer/previous/interface/handshake.h"

#include <string.h>

#include "base/units.h"
#include "peer/conn/mesh.h"
#include "peer/table/entry.h"
#include "skein/error.h"
#include "skein/shard.h"
#include "skein/tls.h"

enum { PROTOCOL_SHARD = 1, PROTOCOL_PINGS = 128, PROTOCOL_KEYED_PINGS = 129 };
enum { GREETING_PLAINTEXT, GREETING_KEYED, GREETING_HISTORY };
enum { ADMITTED = 1, UNLISTED, FOREIGN };

#define VERSION 5u
#define EPOCH_BYTES 4u
#define LINGER_NS (500 * MS_NS)

/* ---- the acceptor ---- */

int
previous_greeting_decode(uint8_t protocol, struct wire_reader *in, bool is_keyed,
                         struct peer_greeting *out_greeting)
{
    struct link_hello *hello = &out_greeting->hello;
    out_greeting->is_previous = true;
    hello->versions = (struct link_versions){VERSION, VERSION};
    hello->from = wire_get_u16(in);
    hello->to = wire_get_u16(in);
    if (protocol == PROTOCOL_SHARD) {
        out_greeting->shard = wire_get_u16(in);
        uint8_t greeting = wire_get_u8(in);
        out_greeting->channel = greeting == GREETING_HISTORY ? LINK_HISTORY : LINK_SHARD;
        out_greeting->has_tls = greeting == GREETING_KEYED && !is_keyed;
        wire_store(hello->claim.cluster, wire_get_u64(in), 8);
    } else if (protocol == PROTOCOL_PINGS || protocol == PROTOCOL_KEYED_PINGS) {
        out_greeting->channel = LINK_PINGS;
        out_greeting->has_tls = protocol == PROTOCOL_KEYED_PINGS;
    } else {
        return -SKEIN_EPROTO;
    }
    if (in->failed || wire_left(in) >= sizeof hello->name || memchr(in->at, 0, wire_left(in)))
        return -SKEIN_EPROTO;
    memcpy(hello->name, in->at, wire_left(in));
    return 0;
}

/* Waits briefly for the dialler to close. Closing with unread input would reset the connection, and
 * the dialler could lose the refusal. */
static void
linger(struct peer_conn *conn)
{
    uint64_t deadline_ns = skein_deadline_in(LINGER_NS);
    uint8_t ignored[256];
    ssize_t n = 1;
    while (n > 0 && skein_now_ns() < deadline_ns)
        n = skein_stream_read(conn->stream, ignored, sizeof ignored, deadline_ns);
}

int
previous_send_answer(struct peer_conn *conn, const struct peer_greeting *greeting,
                     const struct peer_answer *answer, uint64_t deadline_ns)
{
    bool is_welcome = answer->verdict == LINK_WELCOME;
    bool is_foreign = answer->verdict == LINK_OTHER_CLUSTER;
    uint8_t bytes[2 + EPOCH_BYTES] = {LINK_PREFACE_VERSION, ADMITTED};
    size_t begin = greeting->has_tls ? 1 : 0, end = 2; /* the first byte has preceded TLS */
    if (greeting->channel == LINK_PINGS)
        begin = greeting->has_tls ? 1 : 2;
    else if (greeting->channel == LINK_HISTORY || greeting->hello.from == greeting->hello.to)
        end = 1;
    if (is_foreign || answer->details_bytes == EPOCH_BYTES) {
        bytes[1] = is_foreign ? FOREIGN : UNLISTED;
        memcpy(bytes + 2, answer->details, EPOCH_BYTES);
        end = sizeof bytes;
    } else if (!is_welcome || begin == end) {
        return 0;
    }
    int rc = skein_stream_write(conn->stream, bytes + begin, end - begin, deadline_ns);
    if (rc == 0 && !is_welcome)
        linger(conn);
    return rc;
}

/* ---- the dialler ---- */

static int
send_hello(struct peer_conn *conn, const struct peer_dial *dial)
{
    struct wire_writer out = {0};
    uint8_t pings = dial->is_keyed ? PROTOCOL_KEYED_PINGS : PROTOCOL_PINGS;
    uint8_t greeting = dial->is_keyed ? GREETING_KEYED : GREETING_PLAINTEXT;
    wire_put_space(&out, LINK_FRAME_HEADER_BYTES);
    wire_put_u64(&out, LINK_PREFACE_MAGIC);
    wire_put_u8(&out, dial->channel == LINK_PINGS ? pings : PROTOCOL_SHARD);
    wire_put_u16(&out, (uint16_t)dial->end.node);
    wire_put_u16(&out, (uint16_t)dial->peer.node);
    if (dial->channel != LINK_PINGS) {
        bool wants_history = dial->channel == LINK_HISTORY; /* only shard 0 has that */
        wire_put_u16(&out, wants_history ? 0 : (uint16_t)dial->shard);
        wire_put_u8(&out, wants_history ? GREETING_HISTORY : greeting);
        wire_put_raw(&out, dial->claim.cluster, 8);
    }
    wire_put_raw(&out, dial->end.cluster_name, strlen(dial->end.cluster_name));
    return peer_conn_send_frame(conn, &out, dial->deadline_ns);
}

static int
read_verdict(struct peer_conn *conn, struct peer_dial *dial)
{
    struct peer_answer *answer = &dial->answer;
    uint8_t verdict;
    int rc = skein_stream_read_all(conn->stream, &verdict, 1, dial->deadline_ns);
    if (rc < 0 || dial->channel == LINK_PINGS)
        return rc;
    if (verdict == FOREIGN)
        answer->verdict = LINK_OTHER_CLUSTER;
    if (verdict != UNLISTED)
        return 0;
    answer->verdict = LINK_WRONG_NODE;
    if (skein_stream_read_all(conn->stream, answer->details, EPOCH_BYTES, dial->deadline_ns) == 0)
        answer->details_bytes = EPOCH_BYTES;
    return 0;
}

int
previous_redial(int *handle, const struct peer_dial *dial)
{
    int again = skein_socket_connect(&dial->peer.addr, dial->deadline_ns);
    if (again < 0)
        return again;
    skein_close(*handle);
    *handle = again;
    return 0;
}

int
previous_greet(struct peer_conn *conn, struct peer_dial *dial)
{
    bool is_pings = dial->channel == LINK_PINGS;
    bool is_question = dial->channel == LINK_HISTORY || dial->peer.node == dial->end.node;
    uint8_t first = 0;
    dial->answer = (struct peer_answer){LINK_WELCOME, {VERSION, VERSION}};
    int rc = send_hello(conn, dial);
    if (rc == 0 && (!is_pings || dial->is_keyed))
        rc = skein_stream_read_all(conn->stream, &first, 1, dial->deadline_ns);
    /* A node of this release has hung up on the preface for another reason, as when it was still
     * starting. It must not be taken for an older one. */
    if (rc == 0 && first == LINK_PREFACE_VERSION && !is_pings && !is_question)
        rc = -SKEIN_EAGAIN;
    if (rc == 0 && dial->is_keyed && !dial->is_quic)
        rc = peer_conn_start_tls(conn, dial);
    if (rc == 0 && (is_pings ? dial->is_keyed : !is_question))
        rc = read_verdict(conn, dial);
    if (rc == 0)
        peer_conn_take_answer(conn, dial);
    return rc;
}

/* That release reads no endorsement from a shard, and until its map has the new key it accepts a
 * poll only with the previous key. So shard 0 alternates between the two during a rotation. */
static struct skein_tls *
choose_tls(struct mesh *mesh, uint32_t failure_count)
{
    struct link_secure *secure = mesh->table->secure;
    const struct skein_tls_options options = {.key = secure ? link_secure_key(secure, true) : NULL};
    if (!options.key || mesh->shard->index != 0 || failure_count % 4 < 2)
        return mesh->tls;
    if (!mesh->previous_tls && skein_tls_open_why(&mesh->previous_tls, &options, NULL) < 0)
        return mesh->tls;
    return mesh->previous_tls;
}

int
previous_connect(struct mesh *mesh, struct peer_conn *conn, struct peer_dial *dial,
                 uint32_t failure_count)
{
    /* Keep the queue, whose messages have waited for this attempt. */
    skein_stream_close(conn->stream);
    conn->stream = NULL;
    dial->end.tls = choose_tls(mesh, failure_count);
    int rc = mesh_open_stream(mesh, conn, dial);
    return rc < 0 ? rc : previous_greet(conn, dial);
}

/* ---- after the handshake ---- */

/* That release names a script by its digest only after its peer has echoed an offer, whose body is
 * the u16 shard of the sender. */
enum { OFFER_TEXTS = 9, TAKES_TEXTS };

static void
take_offer(void *arg, const struct peer_head *head, struct bytes body)
{
    struct mesh *mesh = arg;
    struct wire_reader in = wire_reader_of(body.data, body.count);
    const struct peer_head back = {TAKES_TEXTS, mesh->shard->node->number, wire_get_u16(&in)};
    (void)peer_mesh_send(mesh, head->from, &back, body, (struct bytes){0}, MESH_IN_TURN);
}

void
previous_mesh_open(struct mesh *mesh)
{
    peer_handle(mesh->shard, OFFER_TEXTS, take_offer, mesh);
}

void
previous_mesh_close(struct mesh *mesh)
{
    peer_handle(mesh->shard, OFFER_TEXTS, NULL, NULL);
    skein_tls_close(mesh->previous_tls);
}
