/* SPDX-License-Identifier: Apache-2.0 */
/* The dialling half: for each peer and channel, a fiber dials, sends the hello and redials after a
 * failure. */
#include "peer/conn/link_tcp_internal.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "base/wire.h"
#include "net/addr.h"
#include "net/dialer.h"
#include "net/dns/dns_internal.h"
#include "skein/dial.h"
#include "skein/fiber.h"
#include "obs/log.h"
#include "obs/log_fields.h"
#include "peer/liveness/peer_table.h"
#include "peer/oldest.h"
#include "peer/outage.h"
#include "skein/error.h"

static const char *
transport_name(const struct link_tcp_outbound *out)
{
    return out->channel == LINK_PLAIN ? "tcp" : out->tcp->base.keys->over_tcp ? "tls" : "quic";
}

/* Logs a connection error if it differs from the previous error. Errors are logged only for the
 * control channel and the plaintext channel, because the other channels connect and fail along with
 * the control channel. */
static void
report(struct link_tcp_outbound *out, int rc, const char *what)
{
    if (out->last_error == rc || rc == -SKEIN_EAGAIN || out->channel > LINK_CONTROL)
        return;
    out->last_error = rc;
    struct log_text fields = {0};
    log_put_fields(&fields, "node=%u to=%u over=%s error=%s", out->tcp->node, out->node,
                   transport_name(out), skein_error_name(rc));
    if (rc == -SKEIN_EIDENTITY)
        log_put_fields(&fields, " why=\"the node at that address does not have the listed key\"");
    log_fields_line(link_outage_level(rc), "link", what, &fields);
}

/* Reads exactly the answer to the hello and no more, because messages may follow it immediately. */
static int
receive_answer(struct skein_stream *stream, struct link_answer *out_answer, uint64_t deadline_ns)
{
    uint8_t frame[LINK_FRAME_HEADER_BYTES + LINK_ANSWER_BYTES_MAX] = {0};
    int rc = skein_stream_read_all(stream, frame, LINK_FRAME_HEADER_BYTES, deadline_ns);
    size_t count = (size_t)wire_load(frame, 4);
    if (rc == 0 && (count == 0 || count > LINK_ANSWER_BYTES_MAX))
        return -SKEIN_EPROTO;
    if (rc == 0)
        rc = skein_stream_read_all(stream, frame + LINK_FRAME_HEADER_BYTES, count, deadline_ns);
    if (rc < 0)
        return rc;
    const uint8_t *data = frame;
    struct link_frame_parser parser = {.limit_bytes = LINK_ANSWER_BYTES_MAX};
    struct bytes payload;
    count += LINK_FRAME_HEADER_BYTES;
    rc = link_frame_feed(&parser, &data, &count, &payload);
    link_frame_parser_deinit(&parser);
    if (rc <= 0)
        return -SKEIN_EPROTO;
    rc = link_answer_decode(payload, out_answer);
    bytes_unref(&payload);
    return rc;
}

static void
report_refusal(struct link_tcp_outbound *out, const struct link_answer *answer)
{
    const struct link_versions *ours = &out->tcp->versions, *theirs = &answer->versions;
    if (out->last_error == -SKEIN_EIDENTITY)
        return;
    out->last_error = -SKEIN_EIDENTITY;
    const struct replica_link_handler *handler = out->tcp->handler;
    if (answer->verdict == LINK_WRONG_NODE && handler->is_joining &&
        handler->is_joining(handler->owner)) {
        obs_log(OBS_INFO, "link", "peer does not know this node yet",
                "node=%u to=%u hint=\"skein cluster add admits it; if that has been run, check "
                "--node and --peers\"",
                out->tcp->node, out->node);
        return;
    }
    struct log_text fields = {0};
    log_put_fields(&fields, "node=%u to=%u why=\"%s\" versions=%u-%u its_versions=%u-%u",
                   out->tcp->node, out->node, link_verdict_text(answer->verdict), ours->min,
                   ours->max, theirs->min, theirs->max);
    if (answer->verdict == LINK_WRONG_VERSION && theirs->max < ours->min)
        log_put_fields(&fields, " remedy=\"%s\"", OLDEST_PEER_REMEDY);
    log_fields_line(OBS_ERROR, "link", "peer refuses this node", &fields);
}

/* **Returns** the length of the frame that follows LINK_NOT_YET, or 0 if there is none. */
static size_t
receive_details(struct skein_stream *stream, uint8_t out_payload[LINK_REASON_BYTES],
                uint64_t deadline_ns)
{
    uint8_t header[LINK_FRAME_HEADER_BYTES], wanted[LINK_FRAME_HEADER_BYTES];
    if (skein_stream_read_all(stream, header, sizeof header, deadline_ns) < 0)
        return 0;
    size_t count = (size_t)wire_load(header, 4);
    if ((count != LINK_LOADING_BYTES && count != LINK_REASON_BYTES) ||
        skein_stream_read_all(stream, out_payload, count, deadline_ns) < 0)
        return 0;
    link_frame_header(wanted, out_payload, count);
    return memcmp(header, wanted, sizeof header) == 0 ? count : 0;
}

/* Reads the details that may follow LINK_NOT_YET. A node that is loading sends its progress, and a
 * leader sends the reason for the wait. Any other node closes the connection. */
static void
read_details(struct link_tcp_outbound *out, struct skein_stream *stream, uint64_t deadline_ns)
{
    const struct replica_link_handler *handler = out->tcp->handler;
    uint8_t payload[LINK_REASON_BYTES] = {0};
    if (!handler->on_loading && !handler->on_wait)
        return;
    size_t count = receive_details(stream, payload, deadline_ns);
    if (count == LINK_LOADING_BYTES && handler->on_loading) {
        const struct link_loading figures = link_loading_decode(payload);
        handler->on_loading(handler->owner, out->node, &figures);
    }
    /* Cut the reason at the first unprintable byte, because it is shown as a line of INFO. */
    size_t length = 0;
    while (length < sizeof payload - 1 && payload[length] >= ' ' && payload[length] <= '~')
        length++;
    payload[length] = 0;
    if (handler->on_wait)
        handler->on_wait(handler->owner, out->node,
                         count == LINK_REASON_BYTES && length > 0 ? (const char *)payload : NULL);
}

static int
read_verdict(struct link_tcp_outbound *out, struct skein_stream *stream, uint64_t deadline_ns)
{
    struct link_answer answer;
    int rc = receive_answer(stream, &answer, deadline_ns);
    if (rc < 0)
        return rc;
    if (answer.verdict == LINK_WELCOME)
        return answer.versions.max;
    if (answer.verdict == LINK_NOT_YET) {
        read_details(out, stream, deadline_ns);
        return -SKEIN_EAGAIN;
    }
    report_refusal(out, &answer);
    const struct replica_link_handler *handler = out->tcp->handler;
    if (answer.verdict >= LINK_TICKET_INVALID && answer.verdict <= LINK_TICKET_CONFLICT &&
        out->channel != LINK_PLAIN)
        handler->on_ticket_refused(handler->owner, out->node, answer.verdict);
    if (answer.verdict == LINK_WRONG_NODE && handler->on_refused)
        handler->on_refused(handler->owner, out->node);
    if ((answer.verdict == LINK_WRONG_KEY || answer.verdict == LINK_NEEDS_KEY) &&
        handler->on_key_refused)
        handler->on_key_refused(handler->owner, out->node);
    if ((answer.verdict == LINK_OTHER_CLUSTER || answer.verdict == LINK_REPLACED) &&
        handler->on_other_cluster)
        handler->on_other_cluster(handler->owner, out->node, answer.verdict == LINK_REPLACED);
    return -SKEIN_EIDENTITY;
}

/* **Returns** the chosen version, or an error. */
static int
say_hello(struct link_tcp_outbound *out, struct skein_stream *stream, uint64_t deadline_ns)
{
    struct link_hello hello = {
        .from = out->tcp->node, .to = out->node, .versions = out->tcp->versions};
    snprintf(hello.name, sizeof hello.name, "%s", out->tcp->cluster_name);
    if (out->tcp->handler->claim)
        out->tcp->handler->claim(out->tcp->handler->owner, &hello.claim);
    struct wire_writer frame = {0};
    wire_put_space(&frame, LINK_FRAME_HEADER_BYTES);
    if (out->channel == LINK_PLAIN) {
        link_hello_encode(&frame, &hello);
    } else {
        link_keyed_hello_encode(&frame, &hello, out->channel);
        out->tcp->handler->credential(out->tcp->handler->owner, &frame);
    }
    link_frame_header(frame.data, frame.data + LINK_FRAME_HEADER_BYTES,
                      frame.count - LINK_FRAME_HEADER_BYTES);
    int rc = skein_stream_write(stream, frame.data, frame.count, deadline_ns);
    wire_writer_deinit(&frame);
    return rc < 0 ? rc : read_verdict(out, stream, deadline_ns);
}

struct dialled {
    struct link_tcp_conn conn;
    struct skein_waitq over;
    bool done;
    int rc;
};

static int
no_hello(struct link_tcp_conn *conn, struct bytes payload)
{
    (void)conn;
    (void)payload;
    return -SKEIN_EPROTO;
}

static void
read_dialled(void *arg)
{
    struct dialled *dialled = arg;
    struct link_tcp_conn *conn = &dialled->conn;
    ssize_t n;
    uint8_t *data;
    do {
        n = link_tcp_conn_read(conn, &data, SKEIN_NEVER);
        dialled->rc = n < 0 ? (int)n : -SKEIN_EEOF;
    } while (n > 0 && link_tcp_conn_take(conn, data, (size_t)n, no_hello) == 0);
    dialled->done = true;
    skein_wake_all(&dialled->over);
}

static int
serve(struct link_tcp_outbound *out, struct skein_stream *stream,
      const struct skein_public_key *key, uint16_t version)
{
    struct skein_scope scope;
    struct dialled dialled = {0};
    skein_scope_init(&scope);
    skein_waitq_init(&dialled.over);
    link_tcp_conn_init(&dialled.conn, out->tcp, &scope, stream);
    if (out->channel != LINK_PLAIN)
        dialled.conn.key = *key;
    dialled.conn.version = version;
    link_tcp_conn_up(&dialled.conn, out, true);
    int rc = skein_spawn(&scope, "link-read", read_dialled, &dialled, link_tcp_stack(out->tcp));
    if (rc == 0)
        out->last_error = 0;
    if (rc == 0 && out->channel <= LINK_CONTROL)
        obs_log(OBS_INFO, "link", "connected", "node=%u to=%u over=%s", out->tcp->node, out->node,
                transport_name(out));
    if (rc == 0 && out->channel <= LINK_CONTROL)
        peer_table_on_connected(out->tcp->peer_table, out->node, &out->dialled_addr,
                                &dialled.conn.key);
    while (rc == 0 && !dialled.done)
        rc = skein_wait(&dialled.over, SKEIN_NEVER);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    link_tcp_conn_close(&dialled.conn);
    link_tcp_conn_deinit(&dialled.conn);
    return rc < 0 ? rc : dialled.rc;
}

static int
open_resolver(struct skein_dns **out_dns)
{
    struct skein_dns_options options = SKEIN_DNS_OPTIONS_INIT;
    struct skein_dns *dns;
    /* Cache only briefly. A name is looked up only after a connection has failed, so the node may
     * well have moved. */
    options.ttl_ns_max = options.negative_ns_max = LINK_TCP_BACKOFF_MAX_NS;
    int rc = skein_dns_open_why(&dns, &options, NULL);
    if (rc == 0 && *out_dns) /* another dialler was faster */
        skein_dns_close(dns);
    else if (rc == 0)
        *out_dns = dns;
    return rc;
}

int
link_resolve(struct skein_dns **dns, const struct replica_peer *peer,
             struct skein_dns_addresses *out_addresses, uint64_t deadline_ns)
{
    struct skein_dns_addresses found = {.count = 0};
    *out_addresses = (struct skein_dns_addresses){.count = 1, .list = {peer->addr}};
    if (replica_peer_needs_relay(peer))
        out_addresses->count = 0;
    if (!peer->host[0])
        return 0;
    int rc = *dns ? 0 : open_resolver(dns);
    if (rc == 0)
        rc = dns_lookup_to_dial(*dns, peer->host, SKEIN_DNS_ANY, &found, deadline_ns);
    if (rc < 0)
        return net_addr_is_unspecified(&peer->addr) ? rc : 0;
    /* The address that the peer had before may be one of those that the answer lacks. */
    if (dns_may_lack_ipv4(&found) && !net_addr_is_unspecified(&peer->addr) &&
        net_addr_is_ipv4(&peer->addr) && found.count < SKEIN_DNS_ADDRESSES_MAX)
        found.list[found.count++] = peer->addr;
    /* Try IPv4 first. The resolver puts IPv6 first, but more networks carry IPv4 between all
     * nodes. */
    uint32_t first = 0;
    while (first < found.count && !net_addr_is_ipv4(&found.list[first]))
        first++;
    for (uint32_t i = 0; i < found.count; i++) {
        out_addresses->list[i] = found.list[(first + i) % found.count];
        out_addresses->list[i].port = peer->addr.port;
    }
    out_addresses->count = found.count;
    return 0;
}

static void
report_lookup(struct link_tcp_outbound *out, const char *name, int rc)
{
    bool is_new = out->lookup_error != rc;
    out->lookup_error = rc;
    if (!is_new || rc == 0 || rc == -SKEIN_ECANCELED || out->channel > LINK_CONTROL)
        return;
    obs_log(OBS_WARN, "link", "cannot use a peer's host name", "node=%u to=%u name=%s why=\"%s\"",
            out->tcp->node, out->node, name,
            rc == -SKEIN_EREFUSED ? "it is not loopback, and nothing is encrypted; use keys, or "
                                    "--allow-plaintext on a trusted network"
                                  : skein_dns_error_text(rc));
}

/* Races the addresses that the link may use, beginning with the one at @first. */
static int
connect_tcp(struct link_tcp_outbound *out, const struct skein_dns_addresses *addresses,
            uint32_t first, struct skein_stream **out_stream, uint64_t deadline_ns)
{
    bool needs_loopback = out->channel == LINK_PLAIN && out->tcp->loopback_only;
    struct skein_addr list[SKEIN_DNS_ADDRESSES_MAX];
    struct skein_dial_info info;
    uint32_t count = 0;
    for (uint32_t i = 0; i < addresses->count; i++) {
        list[count] = addresses->list[(first + i) % addresses->count];
        count += i == 0 || !needs_loopback || net_addr_is_loopback(&list[count]);
    }
    if (count == 1)
        return skein_stream_connect(out_stream, &(struct skein_endpoint){.addr = out->dialled_addr},
                                    NULL, deadline_ns);
    int handle = skein_dial_any(list, count, NULL, &info, deadline_ns);
    if (handle < 0)
        return handle;
    out->dialled_addr = info.addr;
    *out_stream = skein_stream_from_socket(handle);
    return 0;
}

/* Over TCP, each failed attempt begins with the next of a name's addresses, because the one that
 * accepts first may belong to another node. */
static int
open_stream(struct link_tcp_outbound *out, const struct replica_peer *peer, uint32_t attempt,
            struct skein_stream **out_stream, uint64_t deadline_ns)
{
    struct link_tcp *tcp = out->tcp;
    struct skein_dns_addresses addresses;
    int rc = link_resolve(&tcp->dns, peer, &addresses, skein_deadline_in(LINK_TCP_HELLO_NS / 2));
    bool over_quic = out->channel != LINK_PLAIN && !tcp->base.keys->over_tcp;
    bool may_relay = over_quic && link_relays(&tcp->base);
    if (addresses.count == 0 && !may_relay)
        return -EHOSTUNREACH;
    if (rc == 0 && peer->host[0] && out->channel == LINK_PLAIN && tcp->loopback_only &&
        !net_addr_is_loopback(&addresses.list[attempt % addresses.count]))
        rc = -SKEIN_EREFUSED;
    report_lookup(out, peer->host, rc);
    if (rc < 0 && may_relay)
        addresses.count = 0;
    else if (rc < 0)
        return rc == -SKEIN_ECANCELED ? rc : -SKEIN_EAGAIN; /* reported already */
    peer_table_locate(tcp->peer_table, &peer->key, &addresses.list[0]);
    out->dialled_addr = addresses.list[over_quic ? 0 : attempt % addresses.count];
    if (over_quic)
        return link_secure_dial(tcp->secure, &peer->key, addresses.list, addresses.count,
                                out_stream, deadline_ns);
    rc = connect_tcp(out, &addresses, attempt % addresses.count, out_stream, deadline_ns);
    if (rc < 0 || out->channel == LINK_PLAIN)
        return rc;
    rc = link_secure_connect(tcp->secure, &peer->key, out_stream, deadline_ns);
    if (rc < 0)
        skein_stream_close(*out_stream);
    return rc;
}

/* Makes the other channels wait until the control channel is connected, so that only one channel
 * keeps dialling a peer that is down or refuses this node. */
static int
wait_for_control(struct link_tcp_outbound *out)
{
    int rc = 0;
    while (rc == 0 && out->channel > LINK_CONTROL) {
        const struct link_tcp_outbound *control = link_tcp_find(out->tcp, out->node, LINK_CONTROL);
        if (control && control->dialled)
            break;
        rc = skein_wait(&out->control_up, SKEIN_NEVER);
    }
    return rc;
}

/*
 * Chooses the address to dial. The member list overrides the options, but only a leader can change
 * that list. A node without a leader therefore alternates between both addresses, so that a cluster
 * can recover after all its addresses have changed. The other channels follow the control channel's
 * choice.
 */
static struct replica_peer
choose_place(struct link_tcp_outbound *out)
{
    struct link_tcp *tcp = out->tcp;
    const struct replica_link_handler *handler = tcp->handler;
    struct peer_route route;
    bool may_have_moved;
    if (out->channel > LINK_CONTROL)
        may_have_moved = link_tcp_find(tcp, out->node, LINK_CONTROL)->dials_given;
    else
        may_have_moved =
            !out->dials_given && handler->is_leaderless && handler->is_leaderless(handler->owner);
    bool is_listed =
        peer_table_route(tcp->peer_table, PEER_MEMBERS, out->node, may_have_moved, &route);
    skein_assert(is_listed); /* the outbounds of a dropped peer are gone */
    out->dials_given = !route.is_listed_address;
    return route.peer;
}

static void
dial_again_and_again(struct link_tcp_outbound *out)
{
    struct net_redial redial = net_redial_of(LINK_TCP_BACKOFF_MIN_NS, LINK_TCP_BACKOFF_MAX_NS);
    struct link_outage outage = {0};
    uint32_t attempt = 0;
    while (!skein_cancelled() && wait_for_control(out) == 0 && !out->gone) {
        /* Take a copy, because set_peer may change the peer during the attempt. */
        const struct replica_peer peer = choose_place(out);
        uint64_t deadline_ns = skein_deadline_in(LINK_TCP_HELLO_NS);
        struct skein_stream *stream;
        bool was_welcome = false;
        int rc = open_stream(out, &peer, attempt, &stream, deadline_ns);
        attempt += !out->dials_given;
        if (rc == -SKEIN_EIDENTITY && out->channel == LINK_CONTROL)
            peer_table_on_wrong_key(out->tcp->peer_table, PEER_MEMBERS, peer.node);
        if (link_is_hang_up(rc))
            link_tcp_on_hang_up(out->tcp, peer.node);
        if (rc == 0) {
            int version = say_hello(out, stream, deadline_ns);
            rc = version < 0 ? version : 0;
            if (rc == 0 && out->channel != LINK_PLAIN &&
                !peer_table_has_key(out->tcp->peer_table, PEER_MEMBERS, peer.node, &peer.key))
                rc = -SKEIN_EAGAIN;
            if (rc == 0) {
                was_welcome = true;
                outage = (struct link_outage){0};
                attempt = 0;
                rc = serve(out, stream, &peer.key, (uint16_t)version);
                if (rc != -SKEIN_ECANCELED || !skein_cancelled())
                    report(out, rc, "connection lost");
            } else {
                skein_stream_close(stream);
            }
        }
        if (skein_cancelled())
            return;
        report(out, rc, "cannot connect");
        if (rc != -SKEIN_EAGAIN && out->channel <= LINK_CONTROL && link_outage_is_due(&outage))
            obs_log(OBS_WARN, "link", "still cannot connect", "node=%u to=%u error=%s",
                    out->tcp->node, peer.node, skein_error_name(rc));
        uint64_t redial_ns = net_redial_at(&redial, was_welcome);
        if (out->tcp->base.founding_wait_ns == LINK_TCP_REDIAL_LOOPBACK_NS && link_is_hang_up(rc))
            redial_ns = skein_deadline_in(LINK_TCP_BACKOFF_MIN_NS);
        if (skein_sleep(redial_ns) < 0)
            return;
    }
}

void
link_tcp_dial(void *arg)
{
    struct link_tcp_outbound *out = arg;
    dial_again_and_again(out);
    out->live_count--;
}
