/* SPDX-License-Identifier: Apache-2.0 */
/* The link's attempts to connect: where it dials, what its hello says, and what follows from the
 * answer. */
#include "peer/conn/link_tcp_internal.h"

#include "base/wire.h"
#include "peer/durations.h"
#include "skein/fiber.h"
#include "obs/log.h"
#include "obs/log_fields.h"
#include "peer/liveness/peer_table.h"
#include "peer/oldest.h"
#include "skein/error.h"

static struct link_tcp *
link_of(const struct link_tcp_outbound *out)
{
    return link_tcp_of_conn(&out->dialler.conn);
}

/* The other channels connect and fail along with the control channel, so they log nothing. */
bool
link_tcp_logs_failures(const struct peer_dialler *dialler)
{
    return BASE_CONTAINER_OF(dialler, struct link_tcp_outbound, dialler)->channel <= LINK_CONTROL;
}

static void
report_refusal(struct link_tcp_outbound *out, const struct peer_answer *answer)
{
    const struct link_versions *ours = &LINK_VERSIONS, *theirs = &answer->versions;
    if (out->dialler.logged_error == -SKEIN_EIDENTITY)
        return;
    out->dialler.logged_error = -SKEIN_EIDENTITY;
    const struct replica_link_handler *handler = link_of(out)->handler;
    if (answer->verdict == LINK_WRONG_NODE && handler->is_joining &&
        handler->is_joining(handler->owner)) {
        obs_log(OBS_INFO, "link", "peer does not know this node yet",
                "node=%u to=%u hint=\"skein cluster add admits it; if that has been run, check "
                "--node and --peers\"",
                link_of(out)->node, out->dialler.node);
        return;
    }
    struct log_text fields = {0};
    log_put_fields(&fields, "node=%u to=%u why=\"%s\" versions=%u-%u its_versions=%u-%u",
                   link_of(out)->node, out->dialler.node, link_verdict_text(answer->verdict),
                   ours->min, ours->max, theirs->min, theirs->max);
    if (answer->verdict == LINK_WRONG_VERSION && theirs->max < ours->min)
        log_put_fields(&fields, " remedy=\"%s\"", OLDEST_PEER_REMEDY);
    log_fields_line(OBS_ERROR, "link", "peer refuses this node", &fields);
}

/* Passes on the details that may follow LINK_NOT_YET. A node that is loading sends its progress,
 * and a leader sends the reason for the wait. Any other node closes the connection. */
static void
take_details(struct link_tcp_outbound *out, struct peer_answer *answer)
{
    const struct replica_link_handler *handler = link_of(out)->handler;
    uint8_t *payload = answer->details;
    size_t count = answer->details_bytes;
    if (count == LINK_LOADING_BYTES && handler->on_loading) {
        const struct link_loading figures = link_loading_decode(payload);
        handler->on_loading(handler->owner, out->dialler.node, &figures);
    }
    /* Cut the reason at the first unprintable byte, because it is shown as a line of INFO. */
    size_t length = 0;
    while (length < LINK_REASON_BYTES - 1 && payload[length] >= ' ' && payload[length] <= '~')
        length++;
    payload[length] = 0;
    if (handler->on_wait)
        handler->on_wait(handler->owner, out->dialler.node,
                         count == LINK_REASON_BYTES && length > 0 ? (const char *)payload : NULL);
}

/* Tells the handler of a refusal. **Returns** the error of the attempt. */
static int
take_refusal(struct link_tcp_outbound *out, struct peer_answer *answer)
{
    if (answer->verdict == LINK_NOT_YET) {
        take_details(out, answer);
        return -SKEIN_EAGAIN;
    }
    report_refusal(out, answer);
    const struct replica_link_handler *handler = link_of(out)->handler;
    if (answer->verdict >= LINK_TICKET_INVALID && answer->verdict <= LINK_TICKET_CONFLICT &&
        out->channel != LINK_PLAIN)
        handler->on_ticket_refused(handler->owner, out->dialler.node, answer->verdict);
    if (answer->verdict == LINK_WRONG_NODE && handler->on_refused)
        handler->on_refused(handler->owner, out->dialler.node);
    if ((answer->verdict == LINK_WRONG_KEY || answer->verdict == LINK_NEEDS_KEY) &&
        handler->on_key_refused)
        handler->on_key_refused(handler->owner, out->dialler.node);
    if ((answer->verdict == LINK_OTHER_CLUSTER || answer->verdict == LINK_REPLACED) &&
        handler->on_other_cluster)
        handler->on_other_cluster(handler->owner, out->dialler.node,
                                  answer->verdict == LINK_REPLACED);
    return -SKEIN_EIDENTITY;
}

static int
say_hello(struct link_tcp_outbound *out, struct peer_conn *conn, struct peer_dial *dial)
{
    const struct replica_link_handler *handler = link_of(out)->handler;
    struct wire_writer credential = {0};
    if (handler->claim)
        handler->claim(handler->owner, &dial->claim);
    if (dial->is_keyed)
        handler->credential(handler->owner, &credential);
    dial->credential = bytes_borrow(credential.data, credential.count);
    dial->wants_details = handler->on_loading || handler->on_wait;
    int rc = peer_conn_greet(conn, dial);
    wire_writer_deinit(&credential);
    skein_assert(rc != PEER_UNANSWERED);
    return rc;
}

static void
report_lookup(struct link_tcp_outbound *out, const char *name, int rc)
{
    bool is_new = out->lookup_error != rc;
    out->lookup_error = rc;
    if (!is_new || rc == 0 || rc == -SKEIN_ECANCELED || out->channel > LINK_CONTROL)
        return;
    obs_log(OBS_WARN, "link", "cannot use a peer's host name", "node=%u to=%u name=%s why=\"%s\"",
            link_of(out)->node, out->dialler.node, name,
            rc == -SKEIN_EREFUSED ? "it is not loopback, and nothing is encrypted; use keys, or "
                                    "--allow-plaintext on a trusted network"
                                  : skein_dns_error_text(rc));
}

/* Makes the other channels wait until the control channel is connected, so that only one channel
 * keeps dialling a peer that is down or refuses this node. */
static int
wait_for_control(struct link_tcp_outbound *out)
{
    int rc = 0;
    while (rc == 0 && out->channel > LINK_CONTROL) {
        const struct link_tcp_outbound *control =
            link_tcp_find(link_of(out), out->dialler.node, LINK_CONTROL);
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
    struct link_tcp *tcp = link_of(out);
    const struct replica_link_handler *handler = tcp->handler;
    struct peer_route route;
    bool may_have_moved;
    if (out->channel > LINK_CONTROL)
        may_have_moved = link_tcp_find(tcp, out->dialler.node, LINK_CONTROL)->dials_given;
    else
        may_have_moved =
            !out->dials_given && handler->is_leaderless && handler->is_leaderless(handler->owner);
    bool is_listed =
        peer_table_route(tcp->conns.table, PEER_MEMBERS, out->dialler.node, may_have_moved, &route);
    skein_assert(is_listed); /* the outbounds of a dropped peer are gone */
    out->dials_given = !route.is_listed_address;
    return route.peer;
}

/* Over TCP, each turn begins with the next of a name's addresses, because the one that accepts
 * first may belong to another node. **Returns** as `connect` in struct peer_conn_ops. */
static int
connect_once(struct link_tcp_outbound *out, struct skein_addr *out_addr)
{
    struct link_tcp *tcp = link_of(out);
    struct peer_conn *conn = &out->dialler.conn;
    bool is_keyed = out->channel != LINK_PLAIN, is_quic = is_keyed && !tcp->base.keys->over_tcp;
    struct peer_dial dial = {.end = peer_end_of(tcp->conns.table, link_secure_tls(tcp->secure)),
                             .peer = choose_place(out),
                             .channel = out->channel,
                             .is_keyed = is_keyed,
                             .is_quic = is_quic,
                             .deadline_ns = skein_deadline_in(PEER_HANDSHAKE_NS),
                             .dns = &tcp->conns.dns,
                             .secure = tcp->secure,
                             .may_relay = is_quic && link_relays(&tcp->base),
                             .needs_loopback = !is_keyed && tcp->loopback_only,
                             .locator = tcp->conns.table,
                             .turn = out->turn};
    out->dialler.transport = peer_dial_transport(&dial);
    int rc = peer_conn_open(conn, &dial);
    report_lookup(out, dial.peer.host, dial.lookup_error);
    if (rc < 0 && rc == dial.lookup_error && rc != -SKEIN_ECANCELED && !dial.may_relay)
        return -SKEIN_EAGAIN;
    /* A running node may hang up during the handshake, so only the connection itself counts. */
    if (link_is_hang_up(rc))
        link_tcp_on_hang_up(tcp, out->dialler.node);
    if (rc == 0)
        rc = say_hello(out, conn, &dial);
    if (rc == -SKEIN_EIDENTITY && out->channel == LINK_CONTROL)
        peer_table_on_wrong_key(tcp->conns.table, PEER_MEMBERS, out->dialler.node);
    if (rc == 0 && dial.answer.verdict != LINK_WELCOME)
        return take_refusal(out, &dial.answer);
    /* The key may have been replaced during the attempt. */
    if (rc == 0 && is_keyed &&
        !peer_table_has_key(tcp->conns.table, PEER_MEMBERS, out->dialler.node, &dial.peer.key))
        return -SKEIN_EAGAIN;
    *out_addr = dial.addr;
    return rc;
}

int
link_tcp_connect(struct peer_dialler *dialler)
{
    struct link_tcp_outbound *out = BASE_CONTAINER_OF(dialler, struct link_tcp_outbound, dialler);
    struct link_tcp *tcp = link_of(out);
    struct skein_addr addr;
    int rc = wait_for_control(out);
    if (rc < 0 || skein_cancelled())
        return -SKEIN_ECANCELED;
    rc = connect_once(out, &addr);
    out->turn += !out->dials_given;
    if (rc < 0 || skein_cancelled())
        return rc < 0 ? rc : -SKEIN_ECANCELED;
    out->turn = 0;
    out->dialled = &dialler->conn;
    if (out->channel == LINK_CONTROL)
        list_for_each (link, &tcp->outbounds)
            skein_wake_all(&LIST_ENTRY(link, struct link_tcp_outbound, link)->control_up);
    if (out->channel > LINK_CONTROL)
        return 0;
    obs_log(OBS_INFO, "link", "connected", "node=%u to=%u over=%s", tcp->node, dialler->node,
            dialler->transport);
    peer_table_on_connected(tcp->conns.table, dialler->node, &addr, &dialler->conn.key);
    return 0;
}
