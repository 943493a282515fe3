/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a link keeps what peer/link.h and link_tcp.h say, over TCP, TLS and QUIC, with its like
 * and with a peer that is played here frame by frame. Node n listens on the port 7100 + n.
 */
#include <errno.h>

#include "base/arena.h"
#include "peer/rotation.h"
#include "peer/transport/link_tcp.h"
#include "peer/wire/hello.h"
#include "replica/wire/envelope.h"
#include "tests/scenario/fixture/host.h"
#include "skein/quic.h"
#include "skein/tls.h"

#define SOON (20 * MS_NS)
#define FRAME_BYTES LINK_FRAME_HEADER_BYTES
#define CLOSED (-1)

enum transport { PLAIN, TLS, QUIC };

struct end {
    struct replica_link *link;
    struct replica_link_handler handler;
    uint64_t received_count, received_bytes, last_bytes;
    uint32_t lost, refused, key_refused, ticket_refused, other_cluster, asked;
    enum link_verdict verdict; /* on an unknown key */
    bool is_leaderless;
};

static struct end ends[3];
static struct skein_key keys[4];
static struct replica_peer peers[2];

static struct replica_peer
peer_of(uint32_t node, uint32_t key)
{
    return (struct replica_peer){.node = node,
                                 .addr = skein_sim_addr(1, (uint16_t)(7100 + node)),
                                 .key = keys[key].public_key};
}

static void
on_message(void *owner, uint32_t from, struct bytes message)
{
    struct end *end = owner;
    EXPECT_IS(from, 3 - (end - ends));
    for (size_t i = 1; i < message.count; i += 1 + i / 16)
        EXPECT_IS(message.data[i], i % 251);
    end->received_count++;
    end->received_bytes += message.count + FRAME_BYTES;
    end->last_bytes = message.count;
}

#define COUNTER(name)                               \
    static void on_##name(void *end, uint32_t node) \
    {                                               \
        ((struct end *)end)->name++;                \
    }
COUNTER(lost)
COUNTER(refused)
COUNTER(key_refused)

static void
on_other_cluster(void *end, uint32_t node, bool is_successor)
{
    ((struct end *)end)->other_cluster += is_successor ? 10 : 1;
}

static void
on_ticket_refused(void *end, uint32_t node, enum link_verdict verdict)
{
    ((struct end *)end)->ticket_refused++;
}

static enum link_verdict
on_claim(void *end, uint32_t node, const struct link_claim *claim, struct bytes credential)
{
    return claim->cluster[15] == 7 && claim->serves && !claim->yields ? LINK_OTHER_CLUSTER
                                                                      : LINK_WELCOME;
}

static bool
is_leaderless(void *end)
{
    return ((struct end *)end)->is_leaderless;
}

static void
put_credential(void *owner, struct wire_writer *out)
{
    const struct end *end = owner;
    if (!rotation_put_credential(end->link->keys, "c", (uint32_t)(end - ends), out))
        wire_put_raw(out, fixture_text(1000), 1000);
}

static enum link_verdict
admit(void *owner, uint32_t node, const struct skein_public_key *key, struct bytes credential)
{
    struct end *end = owner;
    EXPECT(credential.count == 1000 || credential.data[0] == CREDENTIAL_ENDORSEMENT);
    EXPECT(skein_public_key_equal(key, &keys[3].public_key));
    end->asked++;
    return end->verdict;
}

static void
set_stage(enum transport transport)
{
    for (uint32_t i = 1; i < BASE_COUNT_OF(keys); i++)
        keys[i] = fixture_key(i);
    for (uint32_t i = 1; i <= 2; i++)
        peers[i - 1] = peer_of(i, transport == PLAIN ? 0 : i);
    forget_log();
}

static struct link_tcp_options
options_of(uint32_t node, enum transport transport)
{
    return (struct link_tcp_options){.cluster_name = "c",
                                     .node = node,
                                     .peers = peers,
                                     .peer_count = 2,
                                     .queue_bytes_max = 4 << 20,
                                     .key = transport == PLAIN ? NULL : &keys[node],
                                     .over_tcp = transport == TLS};
}

static void
start(struct link_tcp_options options)
{
    struct end *end = &ends[options.node];
    *end =
        (struct end){.verdict = LINK_WRONG_KEY,
                     .handler = {end, on_message, on_lost, NULL, NULL, on_refused, on_key_refused,
                                 NULL, on_claim, on_other_cluster, is_leaderless, NULL,
                                 put_credential, admit, .on_ticket_refused = on_ticket_refused}};
    EXPECT_IS(link_tcp_open(&end->link, &options), 0);
    EXPECT_IS(end->link->ops->start(end->link, &end->handler), 0);
}

#define CALL(node, op, ...) ends[node].link->ops->op(ends[node].link, __VA_ARGS__)

static void
stop(uint32_t node)
{
    uint32_t lost = ends[node].lost;
    uint64_t begun_ns = skein_now_ns();
    ends[node].link->ops->stop(ends[node].link);
    EXPECT(ends[node].lost == lost && skein_now_ns() - begun_ns < 200 * MS_NS);
}

static struct replica_link_stats
stats(uint32_t node)
{
    struct replica_link_stats now;
    CALL(node, stats, &now);
    return now;
}

static bool
are_connected(void)
{
    return CALL(1, connected, 2) && CALL(2, connected, 1);
}

static int
send_by(int (*op)(struct replica_link *, uint32_t, struct bytes), uint32_t from, uint8_t type,
        size_t count)
{
    struct skein_bytes_buf *buf = bytes_try_new(count);
    EXPECT(buf);
    for (size_t i = 0; i < count; i++)
        buf->data[i] = i ? (uint8_t)(i % 251) : type;
    struct bytes message = bytes_of(buf, count);
    int rc = op(ends[from].link, 3 - from, message);
    bytes_unref(&message);
    return rc;
}

#define SEND(op, from, type, count) send_by(ends[from].link->ops->op, from, type, count)

static void
expect_all_received(uint32_t from, uint64_t count)
{
    const struct end *to = &ends[3 - from];
    AWAIT(to->received_count == count && stats(from).sent == count, 5 * SECOND_NS);
    EXPECT(stats(3 - from).received == count && stats(from).sent_bytes == to->received_bytes);
    EXPECT_IS(stats(3 - from).received_bytes, to->received_bytes);
}

static void
talk_over(enum transport transport)
{
    static const char *const names[] = {"over=tcp", "over=tls", "over=quic"};
    static const uint8_t types[] = {ENVELOPE_RAFT, ENVELOPE_SNAP_CHUNK, ENVELOPE_FORWARD, 0};
    struct skein_public_key key;
    set_stage(transport);
    start(options_of(1, transport));
    EXPECT(SEND(send, 1, 0, 1) == -SKEIN_EAGAIN && stats(1).dropped_unconnected == 1);
    EXPECT(!CALL(1, connected, 2) && !CALL(1, peer_key, 2, &key) && !CALL(1, connected, 3));
    sleep_ns(12 * SECOND_NS);
    EXPECT_IS(logged_count("\"cannot connect\" node=1 to=2"), 1);
    start(options_of(2, transport));
    AWAIT(are_connected(), SOON);
    AWAIT(logged_count(" connected ") == 2, 6 * SECOND_NS);
    sleep_ns(SOON);
    EXPECT(logged_count("peer connected") == 2 && logged_count(names[transport]) == 3);
    EXPECT_IS(logged_count(transport == PLAIN ? "version=6 encrypted=0" : "version=6 encrypted=1"),
              2);
    EXPECT(stats(1).verdicts[LINK_WELCOME] == (transport == PLAIN ? 1 : 4) &&
           stats(1).welcomed_older == 0);
    EXPECT_IS(CALL(1, peer_key, 2, &key) && skein_public_key_equal(&key, &keys[2].public_key),
              transport != PLAIN);
    for (uint32_t from = 1; from <= 2; from++) {
        for (size_t i = 0; i < 600; i++)
            EXPECT_IS(SEND(send, from, types[i % 4], 1 + i), 0);
        EXPECT(SEND(send_ahead, from, 0, 1) == 0 && SEND(send_aside, from, 0, 1) == 0);
        expect_all_received(from, 602);
    }

    /* One message may exceed the queue. A short one overtakes it, and frees no room. */
    EXPECT_IS(SEND(send, 1, ENVELOPE_RAFT, (4 << 20) + 1), 0);
    EXPECT(SEND(send, 1, ENVELOPE_RAFT, 1) == -SKEIN_EAGAIN && stats(1).dropped_queue_full == 1);
    EXPECT_IS(SEND(send_ahead, 1, 0, 2), 0);
    expect_all_received(1, 604);
    EXPECT(ends[2].last_bytes > 2);
    EXPECT(SEND(send, 1, ENVELOPE_RAFT, 1) == 0 && SEND(send, 1, ENVELOPE_RAFT, 3) == 0);
    expect_all_received(1, 606);
    sleep_ns(30 * SECOND_NS);
    EXPECT(ends[2].last_bytes == 3 && ends[1].lost + ends[2].lost == 0 &&
           logged_count("lost") == 0);

    /* A heartbeat may share the connection of the appends, but overtakes a long one. */
    EXPECT_IS(SEND(send_ahead, 1, ENVELOPE_RAFT, 2), 0);
    EXPECT_IS(SEND(send, 1, ENVELOPE_RAFT, 3 << 20), 0);
    EXPECT_IS(SEND(send_ahead, 1, ENVELOPE_RAFT, 2), 0);
    expect_all_received(1, 609);
    EXPECT_IS(ends[2].last_bytes, 3 << 20);

    /* A restart is noticed. A peer that is dropped is refused, until it is set again. */
    CALL(1, drop_peer, 3);
    EXPECT(CALL(1, set_peer, &peers[0]) == 0 && CALL(1, set_peer, &peers[1]) == 0 &&
           are_connected());
    stop(2);
    AWAIT(ends[1].lost > 0 && !CALL(1, connected, 2), SOON);
    start(options_of(2, transport));
    AWAIT(are_connected(), SOON);
    sleep_ns(6 * SECOND_NS);
    EXPECT_IS(logged_count("\"connection lost\" node=1 to=2"), 1);
    keys[3] = keys[2];
    ends[1].verdict = LINK_WRONG_NODE;
    ends[1].lost = 0;
    CALL(1, drop_peer, 2);
    EXPECT(SEND(send, 1, 0, 1) == -SKEIN_ENOTFOUND &&
           SEND(send_ahead, 1, 0, 1) == -SKEIN_ENOTFOUND);
    EXPECT_IS(SEND(send_aside, 1, 0, 1), -SKEIN_ENOTFOUND);
    AWAIT(ends[2].refused > 0 && ends[2].lost > 0, SECOND_NS);
    EXPECT(ends[1].lost == 0 && !CALL(2, connected, 1) && CALL(1, set_peer, &peers[1]) == 0);
    AWAIT(are_connected(), SOON);
    stop(1);
    stop(2);
}

HOST_SCENARIO(talk_plain)
{
    talk_over(PLAIN);
}

HOST_SCENARIO(talk_tls)
{
    talk_over(TLS);
}

HOST_SCENARIO(talk_quic)
{
    talk_over(QUIC);
}

HOST_SCENARIO(bad_options)
{
    struct link_tcp_options bad[3], good = options_of(1, PLAIN);
    struct replica_link *link;
    set_stage(PLAIN);
    for (size_t i = 0; i < BASE_COUNT_OF(bad); i++)
        bad[i] = good;
    bad[0].node = 3;
    bad[1].cluster_name = "";
    bad[2].cluster_name = fixture_text(65);
    for (size_t i = 0; i < BASE_COUNT_OF(bad); i++)
        EXPECT_IS(link_tcp_open(&link, &bad[i]), -SKEIN_EINVALID);
    good.cluster_name = fixture_text(64);
    start(good);
    EXPECT(link_tcp_open(&link, &good) == 0 && link->listen_port == 7101 &&
           link->await_members_ns == 0);
    EXPECT_IS(link->ops->start(link, &ends[1].handler), -EADDRINUSE);
    link->ops->stop(link);
    good.node = 2;
    start(good);
    AWAIT(are_connected(), SOON);
    stop(1);
    stop(2);
}

/* ---- a peer that is played here ---- */

static void
put_frame(int handle, const void *payload, size_t count)
{
    uint8_t frame[FRAME_BYTES + 256];
    link_frame_header(frame, payload, count);
    memcpy(frame + FRAME_BYTES, payload, count);
    EXPECT_IS(skein_socket_send(handle, frame, FRAME_BYTES + count, SKEIN_NEVER), 0);
}

/* **Returns** the payload's length, or CLOSED. */
static int
get_frame(int handle, uint8_t out[256], uint64_t ns)
{
    uint64_t deadline_ns = skein_deadline_in(ns);
    uint8_t head[FRAME_BYTES] = {0};
    for (size_t at = 0; at < FRAME_BYTES + head[0]; at++) {
        ssize_t n = skein_socket_recv(handle, at < FRAME_BYTES ? head + at : out + at - FRAME_BYTES,
                                      1, deadline_ns);
        EXPECT(n != -SKEIN_ETIMEDOUT);
        if (n <= 0)
            return CLOSED;
    }
    return head[0];
}

static int
dial(void)
{
    int handle = skein_socket_connect(&peers[0].addr, SKEIN_NEVER);
    EXPECT(handle >= 0);
    return handle;
}

static void
expect_end(int handle, uint64_t ns)
{
    uint8_t rest[256];
    EXPECT_IS(get_frame(handle, rest, ns), CLOSED);
    skein_close(handle);
}

static int
greet(struct link_hello hello, struct link_answer *out_answer)
{
    struct wire_writer out = {0};
    uint8_t payload[256];
    int handle = dial();
    link_hello_encode(&out, &hello);
    put_frame(handle, out.data, out.count);
    wire_writer_deinit(&out);
    int count = get_frame(handle, payload, SOON);
    EXPECT(count > 0 && link_answer_decode(bytes_borrow(payload, (size_t)count), out_answer) == 0);
    return handle;
}

static int
dial_as_peer(void)
{
    struct link_answer answer;
    int handle = greet((struct link_hello){2, 1, "c", {3, 5}}, &answer);
    EXPECT_IS(answer.verdict, LINK_WELCOME);
    return handle;
}

HOST_SCENARIO(hellos)
{
    static const struct {
        struct link_hello hello;
        struct link_answer answer;
    } rows[] = {{{2, 1, "c", {4, 5}}, {LINK_WELCOME, {5, 5}}},
                {{2, 1, "c", {5, 9}}, {LINK_WELCOME, {6, 6}}},
                {{2, 1, "c", {4, 4}}, {LINK_WRONG_VERSION}},
                {{2, 1, "c", {7, 8}}, {LINK_WRONG_VERSION, {5, 6}}},
                {{2, 1, "d", {4, 5}, {{[15] = 7}, true}}, {LINK_WRONG_CLUSTER, {5, 6}}},
                {{2, 3, "c", {4, 5}}, {LINK_WRONG_NODE, {5, 6}}},
                {{1, 1, "c", {4, 5}}, {LINK_WRONG_NODE, {5, 6}}},
                {{3, 1, "c", {4, 5}, {{[15] = 7}, true, true}}, {LINK_WRONG_NODE, {5, 6}}},
                {{3, 1, "c", {4, 5}, {{[15] = 7}, true}}, {LINK_OTHER_CLUSTER, {5, 6}}},
                {{2, 1, "c", {4, 5}, {{[15] = 7}, true}}, {LINK_WELCOME, {5, 5}}}};
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        struct link_tcp_options options = options_of(1, PLAIN);
        struct link_answer answer;
        bool is_welcome = rows[i].answer.verdict == LINK_WELCOME;
        set_stage(PLAIN);
        start(options);
        int handle = greet(rows[i].hello, &answer);
        EXPECT_IS(answer.verdict, rows[i].answer.verdict);
        EXPECT(memcmp(&answer.versions, &rows[i].answer.versions, sizeof answer.versions) == 0);
        put_frame(handle, "", 1);
        sleep_ns(SOON);
        EXPECT(ends[1].received_count == is_welcome && stats(1).verdicts[answer.verdict] == 1);
        EXPECT(stats(1).refused == !is_welcome &&
               logged_count(link_verdict_text(answer.verdict)) == !is_welcome);
        stop(1);
        expect_end(handle, SOON);
    }
}

static void
expect_refusal(int handle, const void *data, size_t count, const char *why)
{
    uint64_t refused = stats(1).refused;
    forget_log();
    EXPECT_IS(count ? skein_socket_send(handle, data, count, SKEIN_NEVER) : 0, 0);
    expect_end(handle, count ? SOON : 5 * SECOND_NS + SOON);
    EXPECT(logged_count(why) == 1 && stats(1).refused == refused + 1);
}

HOST_SCENARIO(bad_frames)
{
    uint8_t frame[FRAME_BYTES + LINK_HELLO_BYTES_MAX] = {0}, payload[256];
    int silent[70];
    set_stage(PLAIN);
    start(options_of(1, PLAIN));
    expect_refusal(dial(), frame, FRAME_BYTES, "the peer sent an empty or oversized frame");
    link_frame_header(frame, frame + FRAME_BYTES, LINK_HELLO_BYTES_MAX);
    expect_refusal(dial(), frame, sizeof frame, "the peer's first message is not a handshake");
    frame[FRAME_BYTES]++;
    expect_refusal(dial_as_peer(), frame, sizeof frame,
                   "from=2 why=\"the peer sent a frame with a wrong checksum");
    EXPECT(ends[1].lost == 1 && ends[1].received_count == 0);
    frame[0]++;
    expect_refusal(dial(), frame, FRAME_BYTES, "oversized");
    wire_store(frame, REPLICA_MESSAGE_BYTES_MAX + 1, 4);
    expect_refusal(dial_as_peer(), frame, FRAME_BYTES, "oversized");
    int handle = dial_as_peer();
    wire_store(frame, REPLICA_MESSAGE_BYTES_MAX, 4);
    fixture_host()->fails_once = true;
    fixture_host()->failing_in = 1;
    expect_refusal(handle, frame, sizeof frame, "no memory");
    expect_refusal(dial(), NULL, 0, "the peer did not send its handshake in time");

    /* A newer connection takes the place of the older, and silent ones keep nobody out. */
    ends[1].lost = 0;
    int older = dial_as_peer();
    for (size_t i = 0; i < BASE_COUNT_OF(silent); i++) {
        silent[i] = dial();
        sleep_ns(MS_NS);
    }
    EXPECT_IS(logged_count("the peer has sent no handshake, and other connections are waiting"),
              BASE_COUNT_OF(silent) + 1 - 64);
    EXPECT(SEND(send, 1, 0, 3) == 0 && get_frame(older, payload, SOON) == 3 && ends[1].lost == 0);
    EXPECT_IS(SEND(send_aside, 1, 0, 1), -SKEIN_ENOTFOUND);
    handle = dial_as_peer();
    expect_end(older, SOON);
    EXPECT(SEND(send, 1, 0, 4) == 0 && get_frame(handle, payload, SOON) == 4 && ends[1].lost == 1);
    for (size_t i = 0; i < BASE_COUNT_OF(silent); i++)
        expect_end(silent[i], i < 8 ? SOON : 5 * SECOND_NS);

    /* A peer that takes nothing for 10 s is disconnected. */
    EXPECT_IS(SEND(send, 1, 0, 3 << 20), 0);
    sleep_ns(9 * SECOND_NS);
    EXPECT(CALL(1, connected, 2));
    AWAIT(!CALL(1, connected, 2), 2 * SECOND_NS);
    AWAIT(ends[1].lost == 2, SOON);
    skein_close(handle);

    /* After a bad frame, the connection closes once such a send ends. The queue is dropped. */
    handle = dial_as_peer();
    AWAIT(CALL(1, connected, 2), SOON);
    for (int i = 0; i < 2; i++, sleep_ns(SOON))
        EXPECT_IS(SEND(send, 1, 0, i ? 1 : 3 << 20), 0);
    EXPECT_IS(skein_socket_send(handle, (const uint8_t[FRAME_BYTES]){0}, FRAME_BYTES, SKEIN_NEVER),
              0);
    AWAIT(ends[1].lost == 3 && stats(1).dropped_unconnected == 1, 10 * SECOND_NS);
    skein_close(handle);
    stop(1);
}

/* **Returns** the connection, once its hello has come. */
static int
take_call(int listener, struct link_hello *out_hello, uint64_t ns)
{
    uint8_t payload[256];
    int handle = skein_socket_accept(listener, NULL, skein_deadline_in(ns));
    EXPECT(handle >= 0);
    int count = get_frame(handle, payload, SOON);
    EXPECT(count > 0 && link_hello_decode(bytes_borrow(payload, (size_t)count), out_hello) == 0);
    EXPECT(out_hello->from == 1 && out_hello->to == 2 && strcmp(out_hello->name, "c") == 0);
    return handle;
}

HOST_SCENARIO(answers)
{
    static const struct {
        size_t count;
        uint8_t data[6];
    } malformed[] = {{0}, {2}, {6}, {5, {0, 0, 0, 5}}, {5, {0, 5, 0, 4}}};
    struct link_hello hello;
    uint8_t payload[256];
    set_stage(PLAIN);
    int listener = skein_socket_listen(&peers[1].addr, 8), handle;
    for (int verdict = LINK_WRONG_VERSION; verdict <= LINK_VERDICT_END + 1; verdict++) {
        forget_log();
        start(options_of(1, PLAIN));
        for (int i = 0; i < 2; i++) {
            handle = take_call(listener, &hello, 100 * MS_NS);
            put_frame(handle, (const uint8_t[]){(uint8_t)verdict, 6, 0, 7, 0}, 5);
            expect_end(handle, SOON);
        }
        EXPECT_IS(logged_count("versions=5-6 its_versions=6-7"), verdict != LINK_NOT_YET);
        EXPECT_IS(logged_count(" link "), verdict != LINK_NOT_YET);
        EXPECT(ends[1].refused == (verdict == LINK_WRONG_NODE ? 2 : 0) &&
               ends[1].ticket_refused == 0);
        EXPECT_IS(ends[1].key_refused,
                  verdict == LINK_WRONG_KEY || verdict == LINK_NEEDS_KEY ? 2 : 0);
        EXPECT_IS(ends[1].other_cluster, verdict == LINK_OTHER_CLUSTER ? 2
                                         : verdict == LINK_REPLACED    ? 20
                                                                       : 0);
        stop(1);
    }

    /* The pauses grow to a second, and a welcome ends them. */
    start(options_of(1, PLAIN));
    uint64_t begun_ns = skein_now_ns();
    for (size_t i = 0; i < 3 * BASE_COUNT_OF(malformed); i++) {
        handle = take_call(listener, &hello, SECOND_NS + SOON);
        put_frame(handle, malformed[i / 3].data, malformed[i / 3].count);
        expect_end(handle, SOON);
    }
    EXPECT(skein_now_ns() - begun_ns > 4 * SECOND_NS && logged_count("error=EPROTO") == 1);

    handle = take_call(listener, &hello, SECOND_NS + SOON); /* and a wrong checksum */
    EXPECT_IS(skein_socket_send(handle, "\1\0\0\0sum?\0", FRAME_BYTES + 1, SKEIN_NEVER), 0);
    expect_end(handle, SOON);

    handle = take_call(listener, &hello, SECOND_NS + SOON);
    put_frame(handle, (const uint8_t[]){LINK_WELCOME}, 1);
    put_frame(handle, "", 1);
    AWAIT(ends[1].received_count == 1, SOON);

    /* The lower node's connection carries, and the other stands by. */
    int standby = dial_as_peer();
    EXPECT(SEND(send, 1, 0, 3) == 0 && get_frame(handle, payload, SOON) == 3);
    EXPECT(SEND(send_ahead, 1, 0, 4) == 0 && get_frame(handle, payload, SOON) == 4);
    EXPECT(SEND(send_aside, 1, 0, 5) == 0 && get_frame(standby, payload, SOON) == 5);
    skein_close(standby);
    sleep_ns(SOON);
    EXPECT_IS(ends[1].lost, 0);
    skein_close(handle);
    handle = take_call(listener, &hello, 100 * MS_NS);
    EXPECT(hello.versions.max == 6 && ends[1].lost == 1);
    expect_end(handle, 5 * SECOND_NS + SOON); /* it gets no answer */
    stop(1);
    skein_close(listener);
}

/* Without a leader, the address in the options is tried beside that in the member list. */
HOST_SCENARIO(places)
{
    static const char hosts[] = "::9 two\n10.0.0.2 two\n10.0.0.1 two\n10.0.0.1 one\n";
    struct link_tcp_options options = options_of(1, PLAIN);
    struct replica_peer moved = peer_of(2, 0);
    struct link_hello hello;
    set_stage(PLAIN);
    EXPECT(skein_file_mkdir("/etc", 0700) == 0 &&
           skein_file_store("/etc/hosts", hosts, sizeof hosts - 1, 0600) == 0);
    int listener = skein_socket_listen(&peers[1].addr, 8);
    start(options);
    int handle = take_call(listener, &hello, SOON);
    moved.addr.port++;
    EXPECT_IS(CALL(1, set_peer, &moved), 0);
    expect_end(handle, SOON);
    EXPECT_IS(skein_socket_accept(listener, NULL, skein_deadline_in(5 * SECOND_NS)),
              -SKEIN_ETIMEDOUT);
    ends[1].is_leaderless = true;
    skein_close(take_call(listener, &hello, 2 * SECOND_NS));
    stop(1);

    /* Each of a name's addresses gets its turn, IPv4 first. A name may be none, or too far away. */
    peers[1] = (struct replica_peer){.node = 2, .addr.port = 7102, .host = "two"};
    options.listen = &(struct skein_addr){.port = 7109};
    options.listen_host = "one";
    start(options);
    EXPECT_IS(ends[1].link->listen_port, 7109);
    skein_close(take_call(listener, &hello, 100 * MS_NS));
    EXPECT_IS(CALL(1, set_peer, &moved), 0); /* without a leader, it returns to the name */
    ends[1].is_leaderless = true;
    skein_close(take_call(listener, &hello, 10 * SECOND_NS));
    stop(1);
    for (int is_far = 0; is_far < 2; is_far++) {
        snprintf(peers[1].host, sizeof peers[1].host, is_far ? "two" : "absent");
        options.loopback_only = is_far;
        forget_log();
        start(options);
        EXPECT_IS(skein_socket_accept(listener, NULL, skein_deadline_in(20 * SECOND_NS)),
                  -SKEIN_ETIMEDOUT);
        EXPECT(logged_count("cannot use a peer's host name") == 1 && logged_count(" link ") == 1);
        EXPECT_IS(logged_count("it is not loopback"), is_far);
        stop(1);
    }
    skein_close(listener);
}

static void
check_keys(enum transport transport)
{
    struct link_tcp_options other = options_of(2, transport);
    struct link_answer answer;
    struct skein_public_key key;
    char text[SKEIN_PUBLIC_KEY_TEXT_BYTES];
    set_stage(transport);
    start(options_of(1, transport));
    expect_end(greet((struct link_hello){2, 1, "c", {3, 5}}, &answer), SOON);
    EXPECT(answer.verdict == LINK_NEEDS_KEY && logged_count("from=2 key=none") == 1);
    expect_refusal(dial(), "\x16\x03\x01\x00\x04?\0\0\0", 9,
                   "the peer did not complete a TLS handshake");

    /* The owner judges a key that is not listed, and the dialler hears the verdict. */
    other.key = &keys[3];
    for (enum link_verdict verdict = LINK_WRONG_KEY; verdict <= LINK_TICKET_CONFLICT; verdict++) {
        uint64_t refused = stats(1).refused, asked = ends[1].asked;
        bool is_ticket = verdict >= LINK_TICKET_INVALID;
        ends[1].verdict = verdict;
        start(other);
        AWAIT(ends[1].asked > asked, SOON);
        sleep_ns(5 * MS_NS);
        EXPECT(!CALL(2, connected, 1) && ends[1].asked == asked + 1 &&
               ends[2].ticket_refused == is_ticket);
        EXPECT(verdict == LINK_NOT_YET || stats(1).refused > refused);
        stop(2);
    }
    EXPECT(logged_count(skein_public_key_format(&keys[3].public_key, text)) > 0);
    ends[1].verdict = LINK_WELCOME;
    start(other);
    AWAIT(CALL(1, peer_key, 2, &key), SOON);
    EXPECT(skein_public_key_equal(&key, &keys[3].public_key));
    AWAIT(logged_count("does not have the listed key") > 0, 6 * SECOND_NS);
    stop(2);

    /* A key that the listed one has endorsed needs no verdict, and is dialled too. */
    ends[1].verdict = LINK_WRONG_KEY;
    other.previous_key = &keys[2];
    start(other);
    AWAIT(CALL(1, is_dialled, 2) && CALL(2, is_dialled, 1), 6 * SECOND_NS);

    /* Its connections outlast the recording of that key, but not the next one. */
    struct replica_peer listed = peer_of(2, 3);
    sleep_ns(6 * SECOND_NS);
    EXPECT_IS(CALL(1, set_peer, &listed), 0);
    sleep_ns(6 * SECOND_NS);
    EXPECT(ends[2].lost == 0 && SEND(send, 2, 0, 1) == 0);
    AWAIT(ends[1].received_count == 1, SOON);
    listed = peer_of(2, 1);
    EXPECT(CALL(1, set_peer, &listed) == 0 && SEND(send, 2, 0, 1) == 0);
    AWAIT(ends[2].key_refused > 0 && !CALL(2, connected, 1) && !CALL(1, connected, 2), SECOND_NS);
    EXPECT(ends[1].received_count == 1 && ends[1].lost > 0);
    listed = peer_of(2, 0);
    EXPECT_IS(CALL(1, set_peer, &listed), -SKEIN_EIDENTITY);
    stop(1);
    stop(2);
}

HOST_SCENARIO(wrong_keys)
{
    check_keys(TLS);
    check_keys(QUIC);
}

static bool
is_open(struct skein_quic_conn *conn)
{
    struct skein_stream *stream;
    return skein_quic_stream_accept(conn, &stream, skein_deadline_in(MS_NS)) == -SKEIN_ETIMEDOUT;
}

/* The newest 32 connections with unknown keys may stay, for five seconds. */
HOST_SCENARIO(unknown_keys)
{
    static const char *const protocols[] = {"skein-raft/1"};
    struct skein_quic_conn *conns[33];
    struct skein_tls *tls;
    struct skein_quic *quic;
    set_stage(QUIC);
    start(options_of(1, QUIC));
    const struct skein_tls_options options = {
        .key = &keys[3], .protocols = protocols, .protocol_count = 1};
    const struct skein_quic_peer peer = {&keys[1].public_key, NULL, &peers[0].addr, 1};
    EXPECT_IS(skein_tls_open_why(&tls, &options, NULL), 0);
    EXPECT_IS(
        skein_quic_open_why(&quic, &peers[1].addr, &(struct skein_quic_options){.tls = tls}, NULL),
        0);
    for (size_t i = 0; i < BASE_COUNT_OF(conns); i++) {
        EXPECT_IS(skein_quic_connect(quic, &peer, protocols[0], &conns[i], NULL, SKEIN_NEVER), 0);
        EXPECT_IS(is_open(conns[0]), i < 32);
    }
    sleep_ns(4 * SECOND_NS);
    for (size_t i = 1; i < BASE_COUNT_OF(conns); i++)
        EXPECT(is_open(conns[i]));
    AWAIT(!is_open(conns[32]), SECOND_NS + SOON);
    for (size_t i = 0; i < BASE_COUNT_OF(conns); i++)
        skein_quic_conn_close(conns[i]);
    skein_quic_close(quic, 0);
    skein_tls_close(tls);
    stop(1);
}

static void
locate(void *arg, const struct skein_public_key *key, struct skein_addr *addr)
{
    *addr = *(const struct skein_addr *)arg;
}

HOST_SCENARIO(comings_and_goings)
{
    struct link_tcp_options options = options_of(1, PLAIN);
    struct skein_addr found = peer_of(5, 0).addr;
    struct link_hello hello;
    uint8_t payload[256];
    size_t used_bytes = 0;
    set_stage(PLAIN);
    options.locate = locate;
    options.locate_arg = &found;
    int listener = skein_socket_listen(&found, 8);
    start(options);

    /* Peers that are dropped, even in the middle of a send, leave nothing behind. */
    for (uint32_t i = 0; i < 30; i++) {
        int handle = take_call(listener, &hello, 100 * MS_NS);
        put_frame(handle, (const uint8_t[]){LINK_WELCOME}, 1);
        AWAIT(CALL(1, connected, 2), SOON);
        EXPECT_IS(SEND(send, 1, 0, 1 << 20), 0);
        sleep_ns(MS_NS);
        EXPECT_IS(SEND(send, 1, 0, 1), 0);
        CALL(1, drop_peer, 2);
        sleep_ns(MS_NS);
        skein_close(handle);
        sleep_ns(SOON);
        EXPECT_IS(CALL(1, set_peer, &peers[1]), 0);
        used_bytes = i == 5 ? arena_used_bytes(fixture_host()->arena) : used_bytes;
    }
    EXPECT(arena_used_bytes(fixture_host()->arena) < used_bytes + (4 << 10));
    EXPECT(stats(1).dropped_unconnected >= 29 && stats(1).sent == 0);

    /* Each loss of a connection is reported. */
    forget_log();
    for (uint32_t i = 1; i <= 3; i++) {
        int handle = take_call(listener, &hello, 100 * MS_NS);
        put_frame(handle, (const uint8_t[]){LINK_WELCOME}, 1);
        AWAIT(CALL(1, connected, 2), SOON);
        skein_close(handle);
        AWAIT(logged_count("connection lost") == i, SOON);
    }
    skein_close(listener);

    /* A node without a mesh hangs up on a shard, and logs nothing. */
    int shard = dial();
    forget_log();
    put_frame(shard, (const uint8_t[]){'K', 'I', 'E', 'G', 'U', 'E', 'S', 'T', 2, LINK_SHARD, 0, 0},
              12);
    EXPECT(get_frame(shard, payload, SOON) == CLOSED && logged_count("refused") == 0);
    skein_close(shard);
    stop(1);
}

/* Plaintext is allowed until the peer's key is recorded. */
HOST_SCENARIO(migration)
{
    struct link_tcp_options options = options_of(1, TLS);
    set_stage(TLS);
    options.migrating = true;
    start(options);
    start(options_of(2, PLAIN));
    AWAIT(are_connected(), SOON);
    EXPECT(SEND(send, 1, ENVELOPE_RAFT, 9) == 0 && SEND(send, 2, ENVELOPE_RAFT, 9) == 0);
    expect_all_received(1, 1);
    expect_all_received(2, 1);
    EXPECT_IS(CALL(1, set_peer, &peers[1]), 0);
    AWAIT(ends[2].key_refused > 0 && !CALL(2, connected, 1), SECOND_NS);
    stop(1);
    stop(2);
}
