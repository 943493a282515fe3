/* SPDX-License-Identifier: Apache-2.0 */
#include "peer/conn/handshake.h"

#include <stdio.h>
#include <string.h>

#include "peer/previous/interface/handshake.h"
#include "peer/table/entry.h"
#include "skein/error.h"
#include "skein/stream.h"
#include "skein/tls.h"

struct peer_end
peer_end_of(const struct peer_table *table, struct skein_tls *tls)
{
    return (struct peer_end){table->node, table->cluster_name, tls};
}

void
peer_conn_note_key(struct peer_conn *conn)
{
    struct skein_identity identity;
    skein_stream_identity(conn->stream, &identity);
    if (identity.kind == SKEIN_IDENTITY_KEY)
        memcpy(conn->key.bytes, identity.key, sizeof conn->key.bytes);
}

/* ---- the dialler ---- */

int
peer_conn_send_frame(struct peer_conn *conn, struct wire_writer *payload, uint64_t deadline_ns)
{
    link_frame_header(payload->data, payload->data + LINK_FRAME_HEADER_BYTES,
                      payload->count - LINK_FRAME_HEADER_BYTES);
    int rc = skein_stream_write(conn->stream, payload->data, payload->count, deadline_ns);
    wire_writer_deinit(payload);
    return rc;
}

int
peer_conn_start_tls(struct peer_conn *conn, const struct peer_dial *dial)
{
    const struct skein_tls_peer peer = {.key = &dial->peer.key};
    return skein_tls_connect(dial->end.tls, &conn->stream, &peer, NULL, dial->deadline_ns);
}

static void
put_preface(struct wire_writer *out, const struct peer_dial *dial)
{
    wire_put_u64(out, LINK_PREFACE_MAGIC);
    wire_put_u8(out, LINK_PREFACE_VERSION);
    wire_put_u8(out, (uint8_t)dial->channel);
    wire_put_u16(out, (uint16_t)dial->shard);
}

/* Sends a preface alone, and waits until the socket has reached the shard that runs TLS. */
static int
exchange_preface(struct peer_conn *conn, const struct peer_dial *dial)
{
    struct wire_writer out = {0};
    uint8_t ready;
    wire_put_space(&out, LINK_FRAME_HEADER_BYTES);
    put_preface(&out, dial);
    int rc = peer_conn_send_frame(conn, &out, dial->deadline_ns);
    return rc < 0 ? rc : skein_stream_read_all(conn->stream, &ready, 1, dial->deadline_ns);
}

static int
send_hello(struct peer_conn *conn, const struct peer_dial *dial, bool with_preface)
{
    struct link_hello hello = {.from = dial->end.node,
                               .to = dial->peer.node,
                               .versions = LINK_VERSIONS,
                               .claim = dial->claim};
    struct wire_writer out = {0};
    snprintf(hello.name, sizeof hello.name, "%s", dial->end.cluster_name);
    wire_put_space(&out, LINK_FRAME_HEADER_BYTES);
    if (with_preface)
        put_preface(&out, dial);
    if (dial->channel == LINK_PLAIN)
        link_hello_encode(&out, &hello);
    else
        link_keyed_hello_encode(&out, &hello, dial->channel);
    /* A credential may contain a ticket, so it never travels in plaintext. */
    if (dial->is_keyed && dial->credential.count > 0)
        wire_put_raw(&out, dial->credential.data, dial->credential.count);
    return peer_conn_send_frame(conn, &out, dial->deadline_ns);
}

static int
read_answer(struct peer_conn *conn, struct peer_dial *dial)
{
    struct link_answer answer;
    struct bytes frame;
    int rc = peer_conn_read_frame(conn, LINK_ANSWER_BYTES_MAX, &frame, dial->deadline_ns);
    if (rc < 0)
        return rc;
    rc = link_answer_decode(frame, &answer);
    bytes_unref(&frame);
    if (rc < 0)
        return rc;
    dial->answer = (struct peer_answer){answer.verdict, answer.versions};
    bool may_have_details = answer.verdict == LINK_NOT_YET ||
                            (answer.verdict == LINK_WRONG_NODE && dial->channel == LINK_SHARD);
    /* An acceptor that has no details closes the connection instead. */
    if (may_have_details && dial->wants_details &&
        peer_conn_read_frame(conn, LINK_REASON_BYTES, &frame, dial->deadline_ns) == 0) {
        memcpy(dial->answer.details, frame.data, frame.count);
        dial->answer.details_bytes = frame.count;
        bytes_unref(&frame);
    }
    return 0;
}

void
peer_conn_take_answer(struct peer_conn *conn, const struct peer_dial *dial)
{
    if (dial->answer.verdict != LINK_WELCOME)
        return;
    conn->node = dial->peer.node;
    conn->channel = dial->channel;
    conn->version = dial->answer.versions.max;
    conn->key = dial->is_keyed ? dial->peer.key : (struct skein_public_key){{0}};
}

/* Returns whether @rc, the result of the first exchange, means that the acceptor has hung up. */
static bool
is_unanswered(int rc)
{
    return rc < 0 && rc != -SKEIN_ETIMEDOUT && rc != -SKEIN_ECANCELED && rc != -SKEIN_EPROTO;
}

int
peer_conn_greet(struct peer_conn *conn, struct peer_dial *dial)
{
    bool needs_tls = dial->is_keyed && !dial->is_quic;
    bool needs_preface = dial->channel >= LINK_MEMBER_END;
    int rc = 0;
    skein_assert(!needs_tls || dial->end.tls);
    if (needs_tls && needs_preface && is_unanswered(rc = exchange_preface(conn, dial)))
        return PEER_UNANSWERED;
    if (rc == 0 && needs_tls)
        rc = peer_conn_start_tls(conn, dial);
    if (rc == 0)
        rc = send_hello(conn, dial, needs_preface && !needs_tls);
    if (rc == 0)
        rc = read_answer(conn, dial);
    if (needs_preface && !needs_tls && is_unanswered(rc))
        return PEER_UNANSWERED;
    if (rc == 0)
        peer_conn_take_answer(conn, dial);
    return rc;
}

/* ---- the acceptor ---- */

/* A hello of a version that is too old is valid, but empty. Its dialler is told so. */
static int
decode_hello(struct bytes frame, bool has_channel, struct peer_greeting *greeting)
{
    int rc = has_channel ? link_keyed_hello_decode(frame, &greeting->hello, &greeting->channel,
                                                   &greeting->credential)
                         : link_hello_decode(frame, &greeting->hello);
    return rc == -SKEIN_EFORMAT ? 0 : rc;
}

/* Decodes the hello that belongs to a preface. It repeats the channel, so that nobody on the path
 * can pass one kind of connection off as another. */
static int
decode_prefaced_hello(struct bytes frame, struct peer_greeting *greeting)
{
    enum link_channel announced = greeting->channel;
    int rc = decode_hello(frame, true, greeting);
    return rc == 0 && greeting->channel != announced ? -SKEIN_EPROTO : rc;
}

int
peer_greeting_decode(struct bytes frame, bool is_keyed, struct peer_greeting *out_greeting)
{
    struct wire_reader in = wire_reader_of(frame.data, frame.count);
    *out_greeting = (struct peer_greeting){.channel = LINK_PLAIN};
    if (wire_get_u64(&in) != LINK_PREFACE_MAGIC) {
        int rc = decode_hello(frame, is_keyed, out_greeting);
        return out_greeting->channel < LINK_MEMBER_END ? rc : -SKEIN_EPROTO;
    }
    uint8_t version = wire_get_u8(&in);
    if (version != LINK_PREFACE_VERSION)
        return previous_greeting_decode(version, &in, is_keyed, out_greeting);
    uint8_t channel = wire_get_u8(&in);
    out_greeting->shard = wire_get_u16(&in);
    if (in.failed || channel < LINK_MEMBER_END || channel >= LINK_CHANNEL_END)
        return -SKEIN_EPROTO;
    out_greeting->channel = (enum link_channel)channel;
    out_greeting->has_tls = wire_left(&in) == 0;
    if (out_greeting->has_tls)
        return is_keyed ? -SKEIN_EPROTO : 0;
    return decode_prefaced_hello(bytes_borrow(in.at, wire_left(&in)), out_greeting);
}

/* Runs TLS after a preface, and reads the hello into @greeting, which then borrows @out_frame. */
static int
accept_tls(struct peer_conn *conn, const struct peer_end *end, struct peer_greeting *greeting,
           struct bytes *out_frame, uint64_t deadline_ns)
{
    int rc = skein_stream_write(conn->stream, &(uint8_t){LINK_PREFACE_VERSION}, 1, deadline_ns);
    if (rc < 0)
        return rc;
    if (!end->tls)
        return -SKEIN_EREFUSED;
    rc = skein_tls_accept(end->tls, &conn->stream, NULL, deadline_ns);
    if (rc < 0 || greeting->is_previous)
        return rc;
    rc = peer_conn_read_frame(conn, LINK_KEYED_HELLO_BYTES_MAX, out_frame, deadline_ns);
    return rc < 0 ? rc : decode_prefaced_hello(*out_frame, greeting);
}

static enum link_verdict
check_names(const struct peer_end *end, const struct link_hello *hello, uint16_t version)
{
    if (version == 0)
        return LINK_WRONG_VERSION;
    if (strcmp(hello->name, end->cluster_name) != 0)
        return LINK_WRONG_CLUSTER;
    return hello->to == end->node && hello->from != 0 ? LINK_WELCOME : LINK_WRONG_NODE;
}

/* Sends the answer and its details in one write. */
static int
send_answer(struct peer_conn *conn, const struct peer_answer *answer, uint64_t deadline_ns)
{
    uint8_t frames[2 * LINK_FRAME_HEADER_BYTES + LINK_ANSWER_BYTES_MAX + LINK_REASON_BYTES];
    size_t count = link_answer_encode(frames + LINK_FRAME_HEADER_BYTES,
                                      &(struct link_answer){answer->verdict, answer->versions});
    link_frame_header(frames, frames + LINK_FRAME_HEADER_BYTES, count);
    count += LINK_FRAME_HEADER_BYTES;
    if (answer->details_bytes > 0) {
        link_frame_header(frames + count, answer->details, answer->details_bytes);
        memcpy(frames + count + LINK_FRAME_HEADER_BYTES, answer->details, answer->details_bytes);
        count += LINK_FRAME_HEADER_BYTES + answer->details_bytes;
    }
    return skein_stream_write(conn->stream, frames, count, deadline_ns);
}

int
peer_conn_accept(struct peer_conn *conn, const struct peer_end *end, struct peer_greeting *greeting,
                 peer_judge *judge, uint64_t deadline_ns)
{
    struct bytes frame = {0};
    int rc = greeting->has_tls ? accept_tls(conn, end, greeting, &frame, deadline_ns) : 0;
    if (rc < 0) {
        bytes_unref(&frame);
        return rc;
    }
    const struct link_hello *hello = &greeting->hello;
    uint16_t version = link_versions_choose(LINK_VERSIONS, hello->versions);
    struct peer_answer answer = {.verdict = check_names(end, hello, version)};
    peer_conn_note_key(conn);
    conn->channel = greeting->channel;
    judge(conn, greeting, &answer);
    greeting->credential = (struct bytes){0};
    bytes_unref(&frame);
    skein_assert(answer.verdict != LINK_WELCOME || version != 0);
    if (answer.verdict == LINK_WELCOME)
        answer.versions = (struct link_versions){version, version};
    else if (hello->versions.max != 0)
        answer.versions = LINK_VERSIONS;
    rc = greeting->is_previous ? previous_send_answer(conn, greeting, &answer, deadline_ns)
                               : send_answer(conn, &answer, deadline_ns);
    if (rc < 0)
        return rc;
    if (answer.verdict != LINK_WELCOME)
        return -SKEIN_EREFUSED;
    conn->node = hello->from;
    conn->version = version;
    return 0;
}
