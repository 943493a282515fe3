/* SPDX-License-Identifier: Apache-2.0 */
#include "msg/stats.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/callback.h"
#include "base/usage.h"
#include "msg/refusal.h"
#include "skein/metrics.h"

static const char *const drop_names[SKEIN_MSG_DROP_COUNT] = {
    "oldest", "newest",    "replaced", "disconnected", "lost",      "closed",
    "denied", "malformed", "too_big",  "late",         "duplicate", "filtered"};

const char *
skein_msg_drop_name(enum skein_msg_drop reason)
{
    return (unsigned)reason < SKEIN_MSG_DROP_COUNT ? drop_names[reason] : "unknown";
}

/* ---- latency and TCP ---- */

static void
record(struct skein_histogram **histogram, uint8_t digits, const struct msg_latency_run *run)
{
    struct skein_histogram_options options = {
        .lowest = 128, .highest = 60 * SECOND_NS, .digits = digits};
    if (*histogram || skein_histogram_open(histogram, &options) == 0)
        skein_histogram_record_n(*histogram, run->value_ns, run->count);
}

void
msg_stats_flush_latency(struct msg_peer *peer)
{
    if (peer->latency.count == 0)
        return;
    record(&peer->socket->latency, 2, &peer->latency);
    /* A peer's histogram is coarser, to save memory. */
    record(&peer->latency.histogram, 1, &peer->latency);
    peer->latency.count = 0;
}

static struct skein_msg_latency
latency_of(const struct skein_histogram *histogram)
{
    if (!histogram)
        return (struct skein_msg_latency){0};
    return (struct skein_msg_latency){.count = skein_histogram_count(histogram),
                                      .p50_ns = skein_histogram_quantile(histogram, 0.5),
                                      .p99_ns = skein_histogram_quantile(histogram, 0.99),
                                      .p999_ns = skein_histogram_quantile(histogram, 0.999),
                                      .max_ns = skein_histogram_max(histogram)};
}

void
msg_stats_sample(struct msg_peer *peer)
{
    uint64_t now_ns = skein_coarse_now_ns();
    if (now_ns < peer->sample_due_ns)
        return;
    peer->sample_due_ns = now_ns + SECOND_NS;
    int handle = skein_stream_socket(peer->stream);
    int64_t rtt_us, retransmit_count;
    if (handle < 0 || skein_net_get(handle, SKEIN_SOCKET_RTT_US, &rtt_us) < 0 ||
        skein_net_get(handle, SKEIN_SOCKET_RETRANSMIT_COUNT, &retransmit_count) < 0) {
        peer->sample_due_ns = SKEIN_NEVER;
        return;
    }
    peer->socket->retransmit_count += (uint32_t)(retransmit_count - peer->tcp_retransmit_count);
    peer->tcp_rtt_ns = (uint64_t)rtt_us * 1000;
    peer->tcp_retransmit_count = (uint64_t)retransmit_count;
}

/* ---- the calls ---- */

void
skein_msg_stats_read(struct skein_msg_socket *socket, struct skein_msg_stats *out_stats)
{
    OBJECT_CHECK(socket);
    OWNER_CHECK(socket->shard);
    *out_stats = socket->stats;
    out_stats->latency = latency_of(socket->latency);
}

void
skein_msg_peers_visit(struct skein_msg_socket *socket,
                      void (*visit)(void *arg, const struct skein_msg_peer_info *info), void *arg)
{
    OBJECT_CHECK(socket);
    OWNER_CHECK(socket->shard);
    for (size_t i = 0; i < socket->peers.count; i++) {
        const struct msg_peer *peer = socket->peers.ready[i];
        struct skein_msg_peer_info info = {.peer = peer->id,
                                           .endpoint = peer->endpoint->number,
                                           .dialect = peer->dialect,
                                           .extended = peer->extended,
                                           .address = peer->address,
                                           .identity = &peer->identity,
                                           .traffic = peer->traffic,
                                           .latency = latency_of(peer->latency.histogram),
                                           .tcp_rtt_ns = peer->tcp_rtt_ns,
                                           .tcp_retransmit_count = peer->tcp_retransmit_count,
                                           .routing_id = peer->routing_id};
        CALLBACK(visit(arg, &info));
    }
}

/* ---- metrics ---- */

static int64_t
read_socket_p50(const void *object)
{
    return (int64_t)latency_of(((const struct skein_msg_socket *)object)->latency).p50_ns;
}

static int64_t
read_socket_p99(const void *object)
{
    return (int64_t)latency_of(((const struct skein_msg_socket *)object)->latency).p99_ns;
}

static int64_t
read_socket_rtt(const void *object)
{
    const struct msg_peers *peers = &((const struct skein_msg_socket *)object)->peers;
    uint64_t rtt_ns = 0;
    for (size_t i = 0; i < peers->count; i++)
        rtt_ns = peers->ready[i]->tcp_rtt_ns > rtt_ns ? peers->ready[i]->tcp_rtt_ns : rtt_ns;
    return (int64_t)rtt_ns;
}

static int64_t
read_peer_p50(const void *object)
{
    return (int64_t)latency_of(((const struct msg_peer *)object)->latency.histogram).p50_ns;
}

static int64_t
read_peer_p99(const void *object)
{
    return (int64_t)latency_of(((const struct msg_peer *)object)->latency.histogram).p99_ns;
}

#define TRAFFIC_ROWS(prefix, field)                                                            \
    {prefix "sent_total", "Messages sent, once for each addressee.", SKEIN_COUNTER,            \
     field(sent_count)},                                                                       \
        {prefix "sent_bytes_total", "Bytes written.", SKEIN_COUNTER, field(sent_bytes)},       \
        {prefix "received_total", "Messages received.", SKEIN_COUNTER, field(received_count)}, \
        {prefix "received_bytes_total", "Bytes read.", SKEIN_COUNTER, field(received_bytes)},  \
        {prefix "send_queue_bytes", "Bytes waiting to be written.", SKEIN_GAUGE,               \
         field(send_queue_bytes)},                                                             \
        {prefix "recv_queue_bytes", "Bytes waiting for the application.", SKEIN_GAUGE,         \
         field(recv_queue_bytes)},                                                             \
    {                                                                                          \
        prefix "gaps_total", "Messages that a publisher reported as dropped.", SKEIN_COUNTER,  \
            field(gap_count)                                                                   \
    }
#define STAT(member) SKEIN_FIELD(struct skein_msg_socket, stats.member)
#define SOCKET_TRAFFIC(member) STAT(traffic.member)
#define PEER_TRAFFIC(member) SKEIN_FIELD(struct msg_peer, traffic.member)
#define SECONDS(function) SKEIN_GAUGE, .decimals = 9, .merge = SKEIN_MERGE_MAX, .read = (function)

static const struct skein_metric socket_rows[] = {
    TRAFFIC_ROWS("skein_msg_", SOCKET_TRAFFIC),
    {"skein_msg_unconfirmed",
     "Messages written to a broken connection, which may or may not have arrived.", SKEIN_GAUGE,
     STAT(unconfirmed_count)},
    {"skein_msg_unmatched_total", "Messages that had no peer to receive them.", SKEIN_COUNTER,
     STAT(unmatched_count)},
    {"skein_msg_requests", "Outstanding requests or surveys.", SKEIN_GAUGE, STAT(request_count)},
    {"skein_msg_timeouts_total", "Requests that timed out.", SKEIN_COUNTER, STAT(timeout_count)},
    {"skein_msg_resends_total", "Requests queued again after a disconnect.", SKEIN_COUNTER,
     STAT(resend_count)},
    {"skein_msg_peers", "Connected peers.", SKEIN_GAUGE, STAT(peer_count)},
    {"skein_msg_handshakes", "Connections that have not finished their handshake.", SKEIN_GAUGE,
     STAT(handshake_count)},
    {"skein_msg_connects_total", "Connections that finished their handshake.", SKEIN_COUNTER,
     STAT(connect_count)},
    {"skein_msg_reconnects_total", "Reconnections by endpoints that dial.", SKEIN_COUNTER,
     STAT(reconnect_count)},
    {"skein_msg_dial_failures_total", "Failed attempts to connect.", SKEIN_COUNTER,
     STAT(dial_failure_count)},
    {"skein_msg_handshake_failures_total", "Handshakes that failed or timed out.", SKEIN_COUNTER,
     STAT(handshake_failure_count)},
    {"skein_msg_refused_total", "Connections closed because of a limit.", SKEIN_COUNTER,
     STAT(refused_count)},
    {"skein_msg_protocol_errors_total", "Connections ended by a malformed or oversized frame.",
     SKEIN_COUNTER, STAT(protocol_error_count)},
    {"skein_msg_heartbeat_failures_total", "Peers that fell silent.", SKEIN_COUNTER,
     STAT(heartbeat_failure_count)},
    {"skein_msg_denied_total", "Subscriptions refused.", SKEIN_COUNTER, STAT(denied_count)},
    {"skein_msg_latency_seconds",
     "The round-trip time of requests, or the age of publications when they arrive.",
     SKEIN_HISTOGRAM, SKEIN_FIELD(struct skein_msg_socket, latency), .decimals = 9},
    {"skein_msg_latency_p50_seconds", "The median latency.", SECONDS(read_socket_p50)},
    {"skein_msg_latency_p99_seconds", "The 99th percentile of latency.", SECONDS(read_socket_p99)},
    {"skein_msg_tcp_rtt_seconds", "The longest TCP round-trip time of any peer.",
     SECONDS(read_socket_rtt)},
    {"skein_msg_tcp_retransmits_total", "TCP segments sent again.", SKEIN_COUNTER,
     SKEIN_FIELD(struct skein_msg_socket, retransmit_count)},
};

static const struct skein_metric peer_rows[] = {
    TRAFFIC_ROWS("skein_msg_peer_", PEER_TRAFFIC),
    {"skein_msg_peer_latency_p50_seconds", "The median latency.", SECONDS(read_peer_p50)},
    {"skein_msg_peer_latency_p99_seconds", "The 99th percentile of latency.",
     SECONDS(read_peer_p99)},
    {"skein_msg_peer_tcp_rtt_seconds", "The smoothed TCP round-trip time.", SKEIN_GAUGE,
     SKEIN_FIELD(struct msg_peer, tcp_rtt_ns), .decimals = 9},
    {"skein_msg_peer_tcp_retransmits_total", "TCP segments sent again.", SKEIN_COUNTER,
     SKEIN_FIELD(struct msg_peer, tcp_retransmit_count)},
};

static const struct skein_metric socket_drop_row = {
    "skein_msg_dropped_total", "Messages dropped, by reason.", SKEIN_COUNTER, 0, sizeof(uint64_t)};
static const struct skein_metric peer_drop_row = {"skein_msg_peer_dropped_total",
                                                  "Messages dropped, by reason.", SKEIN_COUNTER, 0,
                                                  sizeof(uint64_t)};

/* The last of @labels is the drop reason. Errors are ignored, because a full registry counts the
 * series that it refuses. */
static void
add_drops(const struct skein_msg_traffic *traffic, const struct skein_metric *row,
          struct skein_label *labels, size_t label_count)
{
    for (size_t i = 0; i < SKEIN_MSG_DROP_COUNT; i++) {
        labels[label_count - 1] = (struct skein_label){"reason", drop_names[i]};
        (void)!skein_metrics_add(skein_shard_metrics(), &traffic->drop_counts[i], row, 1, labels,
                                 label_count);
    }
}

static void
remove_series(const void *object, const struct skein_msg_traffic *traffic)
{
    skein_metrics_remove(skein_shard_metrics(), object);
    for (size_t i = 0; i < SKEIN_MSG_DROP_COUNT; i++)
        skein_metrics_remove(skein_shard_metrics(), &traffic->drop_counts[i]);
}

void
msg_stats_add_socket(struct skein_msg_socket *socket)
{
    struct skein_label labels[2] = {{"socket", socket->name}};
    (void)!skein_metrics_add(skein_shard_metrics(), socket, socket_rows, BASE_COUNT_OF(socket_rows),
                             labels, 1);
    add_drops(&socket->stats.traffic, &socket_drop_row, labels, 2);
}

void
msg_stats_remove_socket(struct skein_msg_socket *socket)
{
    remove_series(socket, &socket->stats.traffic);
    skein_histogram_close(socket->latency);
}

void
msg_stats_add_peer(struct msg_peer *peer)
{
    struct skein_msg_socket *socket = peer->socket;
    if (socket->peers.metrics_count >= socket->options.peer_metrics_count_max)
        return;
    char number[16];
    snprintf(number, sizeof(number), "%" PRIu64, peer->id >> 32);
    struct skein_label labels[4] = {
        {"socket", socket->name}, {"peer", number}, {"address", peer->address}};
    if (skein_metrics_add(skein_shard_metrics(), peer, peer_rows, BASE_COUNT_OF(peer_rows), labels,
                          3) < 0)
        return;
    add_drops(&peer->traffic, &peer_drop_row, labels, 4);
    peer->has_metrics = true;
    socket->peers.metrics_count++;
}

void
msg_stats_remove_peer(struct msg_peer *peer)
{
    if (peer->has_metrics) {
        remove_series(peer, &peer->traffic);
        peer->socket->peers.metrics_count--;
    }
    skein_histogram_close(peer->latency.histogram);
}

static enum skein_msg_drop
reason_of(int error)
{
    switch (error) {
    case -SKEIN_ENOTFOUND:
        return SKEIN_MSG_DROP_DISCONNECTED;
    case -SKEIN_EINVALID:
        return SKEIN_MSG_DROP_MALFORMED;
    case -SKEIN_ETOOBIG:
        return SKEIN_MSG_DROP_TOO_BIG;
    case -ENOBUFS:
    case -SKEIN_ENOMEM:
        return SKEIN_MSG_DROP_NEWEST;
    default:
        return SKEIN_MSG_DROP_CLOSED;
    }
}

enum skein_msg_drop
msg_stats_count_unsendable(struct skein_msg_socket *socket, int error)
{
    socket->stats.traffic.sent_count++;
    socket->stats.traffic.drop_counts[reason_of(error)]++;
    /* A missing peer needs no event here, because its disconnect was already reported. */
    if (error == -SKEIN_EINVALID)
        msg_refuse_own(socket, REFUSAL_MALFORMED,
                       "a message was dropped: its envelope is missing, or it is for a REQ that "
                       "does not have exactly one unanswered request");
    else if (error == -SKEIN_ETOOBIG)
        msg_refuse_own(socket, REFUSAL_LIMIT,
                       "a message was dropped: it exceeds message_bytes_max, 1,024 parts or a "
                       "topic of 65,000 bytes");
    else if (error == -ENOBUFS)
        msg_refuse_own(
            socket, REFUSAL_FULL,
            "a message was dropped: its peer does not read, and send_bytes_max is used up");
    return reason_of(error);
}
