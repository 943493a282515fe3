/* SPDX-License-Identifier: Apache-2.0 */
/* The dialling half: for each peer and channel, a fiber dials, sends the hello and redials after a
 * failure. */
#include "peer/conn/link_tcp_internal.h"

#include "base/wire.h"
#include "net/dialer.h"
#include "peer/durations.h"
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

static void
report_refusal(struct link_tcp_outbound *out, const struct peer_answer *answer)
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

/* Passes on the details that may follow LINK_NOT_YET. A node that is loading sends its progress,
 * and a leader sends the reason for the wait. Any other node closes the connection. */
static void
take_details(struct link_tcp_outbound *out, struct peer_answer *answer)
{
    const struct replica_link_handler *handler = out->tcp->handler;
    uint8_t *payload = answer->details;
    size_t count = answer->details_bytes;
    if (count == LINK_LOADING_BYTES && handler->on_loading) {
        const struct link_loading figures = link_loading_decode(payload);
        handler->on_loading(handler->owner, out->node, &figures);
    }
    /* Cut the reason at the first unprintable byte, because it is shown as a line of INFO. */
    size_t length = 0;
    while (length < LINK_REASON_BYTES - 1 && payload[length] >= ' ' && payload[length] <= '~')
        length++;
    payload[length] = 0;
    if (handler->on_wait)
        handler->on_wait(handler->owner, out->node,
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
    const struct replica_link_handler *handler = out->tcp->handler;
    if (answer->verdict >= LINK_TICKET_INVALID && answer->verdict <= LINK_TICKET_CONFLICT &&
        out->channel != LINK_PLAIN)
        handler->on_ticket_refused(handler->owner, out->node, answer->verdict);
    if (answer->verdict == LINK_WRONG_NODE && handler->on_refused)
        handler->on_refused(handler->owner, out->node);
    if ((answer->verdict == LINK_WRONG_KEY || answer->verdict == LINK_NEEDS_KEY) &&
        handler->on_key_refused)
        handler->on_key_refused(handler->owner, out->node);
    if ((answer->verdict == LINK_OTHER_CLUSTER || answer->verdict == LINK_REPLACED) &&
        handler->on_other_cluster)
        handler->on_other_cluster(handler->owner, out->node, answer->verdict == LINK_REPLACED);
    return -SKEIN_EIDENTITY;
}

static int
say_hello(struct link_tcp_outbound *out, struct peer_conn *conn, struct peer_dial *dial)
{
    const struct replica_link_handler *handler = out->tcp->handler;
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

struct dialled {
    struct peer_conn *conn;
    struct skein_waitq over;
    bool done;
    int rc;
};

static void
read_dialled(void *arg)
{
    struct dialled *dialled = arg;
    dialled->rc = link_tcp_receive(dialled->conn);
    dialled->done = true;
    skein_wake_all(&dialled->over);
}

static int
serve(struct link_tcp_outbound *out, struct peer_conn *conn, const struct skein_addr *addr)
{
    struct skein_scope scope;
    struct dialled dialled = {.conn = conn};
    skein_scope_init(&scope);
    skein_waitq_init(&dialled.over);
    conn->scope = &scope;
    link_tcp_conn_up(conn, out, true);
    int rc = skein_spawn(&scope, "link-read", read_dialled, &dialled, link_tcp_stack(out->tcp));
    if (rc == 0)
        out->last_error = 0;
    if (rc == 0 && out->channel <= LINK_CONTROL)
        obs_log(OBS_INFO, "link", "connected", "node=%u to=%u over=%s", out->tcp->node, out->node,
                transport_name(out));
    if (rc == 0 && out->channel <= LINK_CONTROL)
        peer_table_on_connected(out->tcp->peer_table, out->node, addr, &conn->key);
    while (rc == 0 && !dialled.done)
        rc = skein_wait(&dialled.over, SKEIN_NEVER);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    link_tcp_conn_close(conn);
    conn->scope = NULL;
    return rc < 0 ? rc : dialled.rc;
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

/* Makes one attempt to connect. Over TCP, each @turn begins with the next of a name's addresses,
 * because the one that accepts first may belong to another node. **Returns** 0 if this node is
 * welcome; -SKEIN_EAGAIN if the failure needs no report; another error. */
static int
connect_once(struct link_tcp_outbound *out, uint32_t turn, struct peer_conn *conn,
             struct skein_addr *out_addr)
{
    struct link_tcp *tcp = out->tcp;
    bool is_keyed = out->channel != LINK_PLAIN, is_quic = is_keyed && !tcp->base.keys->over_tcp;
    struct peer_dial dial = {.end = link_tcp_end(tcp),
                             .peer = choose_place(out),
                             .channel = out->channel,
                             .is_keyed = is_keyed,
                             .is_quic = is_quic,
                             .deadline_ns = skein_deadline_in(PEER_HANDSHAKE_NS),
                             .dns = &tcp->dns,
                             .secure = tcp->secure,
                             .may_relay = is_quic && link_relays(&tcp->base),
                             .needs_loopback = !is_keyed && tcp->loopback_only,
                             .locator = tcp->peer_table,
                             .turn = turn};
    int rc = peer_conn_open(conn, &dial);
    report_lookup(out, dial.peer.host, dial.lookup_error);
    if (rc < 0 && rc == dial.lookup_error && rc != -SKEIN_ECANCELED && !dial.may_relay)
        return -SKEIN_EAGAIN;
    /* A running node may hang up during the handshake, so only the connection itself counts. */
    if (link_is_hang_up(rc))
        link_tcp_on_hang_up(tcp, out->node);
    if (rc == 0)
        rc = say_hello(out, conn, &dial);
    if (rc == -SKEIN_EIDENTITY && out->channel == LINK_CONTROL)
        peer_table_on_wrong_key(tcp->peer_table, PEER_MEMBERS, out->node);
    if (rc == 0 && dial.answer.verdict != LINK_WELCOME)
        return take_refusal(out, &dial.answer);
    /* The key may have been replaced during the attempt. */
    if (rc == 0 && is_keyed &&
        !peer_table_has_key(tcp->peer_table, PEER_MEMBERS, out->node, &dial.peer.key))
        return -SKEIN_EAGAIN;
    *out_addr = dial.addr;
    return rc;
}

static void
dial_again_and_again(struct link_tcp_outbound *out)
{
    struct net_redial redial = net_redial_of(PEER_BACKOFF_NS_MIN, PEER_BACKOFF_NS_MAX);
    struct link_outage outage = {0};
    uint32_t attempt = 0;
    while (!skein_cancelled() && wait_for_control(out) == 0 && !out->gone) {
        struct peer_conn conn = {.owner = out->tcp};
        struct skein_addr addr;
        int rc = connect_once(out, attempt, &conn, &addr);
        bool was_welcome = rc == 0;
        attempt += !out->dials_given;
        if (was_welcome) {
            outage = (struct link_outage){0};
            attempt = 0;
            rc = serve(out, &conn, &addr);
            if (rc != -SKEIN_ECANCELED || !skein_cancelled())
                report(out, rc, "connection lost");
        }
        peer_conn_close(&conn);
        if (skein_cancelled())
            return;
        report(out, rc, "cannot connect");
        if (rc != -SKEIN_EAGAIN && out->channel <= LINK_CONTROL && link_outage_is_due(&outage))
            obs_log(OBS_WARN, "link", "still cannot connect", "node=%u to=%u error=%s",
                    out->tcp->node, out->node, skein_error_name(rc));
        uint64_t redial_ns = net_redial_at(&redial, was_welcome);
        if (out->tcp->base.founding_wait_ns == PEER_REDIAL_LOOPBACK_NS && link_is_hang_up(rc))
            redial_ns = skein_deadline_in(PEER_BACKOFF_NS_MIN);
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
