/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Moves a connection from a relay to a direct path by NAT hole punching, and back. To ngtcp2 the
 * relay is just another path, so the move to a direct path is an ordinary QUIC migration: validated
 * by the peer, and without loss.
 *
 *     dialer                      relay                     acceptor
 *       CALL ------------------> + dialer's address ------> sends a byte there, opening its NAT
 *       <-------------------------------------------------- its own IPv4 and IPv6 addresses
 *       <----------------------- + acceptor's address <---- ANSWER
 *       PATH_CHALLENGE, opening its own NAT --------------->
 *       <-------------------------------------------------- PATH_RESPONSE
 */
#include "net/quic/address_book.h"

/* The interval between attempts at a direct path. It is longer than ngtcp2 takes to give up on a
 * path. */
#define PUNCH_INTERVAL_NS (1500 * MS_NS)
#define PUNCH_SLOW_INTERVAL_NS (30 * SECOND_NS)
#define PUNCH_FAST_ROUND_COUNT 4
#define CANDIDATE_COUNT_MAX (SKEIN_QUIC_ADDR_COUNT_MAX + 4)
/* With several relays, a RELAY_CALL is sent this often to find out which of them reach the peer. */
#define SURVEY_INTERVAL_NS (2 * SECOND_NS)
/* A path has failed when this many sends have got no answer within silence_ns(). */
#define SILENT_SEND_COUNT 3
#define SILENCE_NS_MIN (100 * MS_NS)
#define SILENCE_NS_MAX (2 * SECOND_NS)

void
quic_relay_set_silence(struct skein_quic *quic, uint64_t silence_ns)
{
    quic->silence_ns = MAX(MIN(silence_ns, SILENCE_NS_MAX), SILENCE_NS_MIN);
}

void
quic_relay_set_keep_alive(struct skein_quic *quic, uint64_t keep_alive_ns)
{
    quic->quiet_ns = keep_alive_ns > SECOND_NS ? keep_alive_ns : 0;
}

static uint64_t
survey_interval_ns(const struct skein_quic *quic)
{
    return MAX(SURVEY_INTERVAL_NS, quic->quiet_ns);
}

/* Returns how long a path may be silent before it counts as failed. A path with high latency needs
 * time for a ping, a retransmission and the answer. */
static uint64_t
silence_ns(const struct skein_quic_conn *conn)
{
    if (!conn->quic->silence_ns)
        return SILENCE_NS_MAX;
    uint64_t needed_ns = conn->punch->ping_ns + 2 * ngtcp2_conn_get_pto(conn->ng);
    return MAX(conn->quic->silence_ns, MIN(needed_ns, SILENCE_NS_MAX));
}

/* Chooses the dialer's ping interval. Only the dialer can migrate (RFC 9000, section 9), so the
 * dialer must detect a dead path, and well before the idle timeout. While it has no data to send,
 * only pings let it distinguish a dead path from a quiet peer. */
uint64_t
quic_punch_watch(struct skein_quic_conn *conn, uint64_t keep_alive_ns)
{
    const struct skein_quic *quic = conn->quic;
    uint64_t ping_ns = quic->silence_ns ? quic->silence_ns / 2 : SILENCE_NS_MAX;
    conn->punch->heard_ns = quic->now_ns;
    conn->punch->ping_ns = MIN(keep_alive_ns, MAX(ping_ns, quic->quiet_ns));
    return conn->punch->ping_ns;
}

static bool
note_unanswered_send(struct quic_punch *punch, uint64_t limit_ns, uint64_t now_ns)
{
    /* Count only sends in quick succession, because an isolated send may be a bare acknowledgement,
     * which is never answered. */
    if (punch->unanswered_count == 0 || now_ns - punch->last_unanswered_ns > 2 * limit_ns) {
        punch->unanswered_count = 0;
        punch->first_unanswered_ns = now_ns;
    }
    punch->last_unanswered_ns = now_ns;
    return ++punch->unanswered_count >= SILENT_SEND_COUNT &&
           now_ns - punch->first_unanswered_ns >= limit_ns;
}

/* Sends a RELAY_CALL to the peer through every relay, if @interval_ns has passed since the last
 * call. The call also lets each relay learn this host's new address if its NAT mapping has changed.
 * Returns when the next call is due. */
static uint64_t
call_every(struct skein_quic_conn *conn, uint64_t interval_ns)
{
    struct quic_punch *punch = conn->punch;
    if (punch->called_ns + interval_ns <= conn->quic->now_ns) {
        const struct quic_route route = {.relayed = true, .key = conn->route.key};
        punch->called_ns = conn->quic->now_ns;
        quic_relay_send(conn->quic, &route, RELAY_CALL, NULL, 0);
    }
    return punch->called_ns + interval_ns;
}

static uint64_t
tend_relayed_path(struct skein_quic_conn *conn)
{
    struct quic_punch *punch = conn->punch;
    if (punch->next_ns <= conn->quic->now_ns) {
        bool fast = ++punch->attempt_count < PUNCH_FAST_ROUND_COUNT * (punch->hint_count + 3);
        punch->next_ns = conn->quic->now_ns + (fast ? PUNCH_INTERVAL_NS : PUNCH_SLOW_INTERVAL_NS);
        punch->awaits_answer = true;
        call_every(conn, 0);
    }
    if (conn->quic->relay_count == 1)
        return punch->next_ns;
    uint64_t survey_ns = call_every(conn, survey_interval_ns(conn->quic));
    return MIN(punch->next_ns, survey_ns);
}

uint64_t
quic_punch_tend(struct skein_quic_conn *conn, bool has_sent)
{
    struct skein_quic *quic = conn->quic;
    struct quic_punch *punch = conn->punch;
    if (!conn->established || quic->relay_count == 0)
        return SKEIN_NEVER;
    uint64_t limit_ns = silence_ns(conn), at_ns = SKEIN_NEVER;
    if (punch->ping_ns)
        at_ns = punch->heard_ns + MAX(limit_ns, 2 * punch->ping_ns);
    if ((has_sent && note_unanswered_send(punch, limit_ns, quic->now_ns)) || quic->now_ns >= at_ns)
        punch->is_suspect = true;
    /* If the path seems dead, call the peer through all relays. The connection leaves a direct path
     * only when the peer answers, because if no relay reaches the peer either, the direct path may
     * still recover. */
    if (punch->is_suspect) {
        conn->route.relay = 0;
        at_ns = call_every(conn, limit_ns / 4);
    }
    if (!conn->route.relayed)
        return at_ns;
    uint64_t punch_ns = tend_relayed_path(conn);
    return MIN(at_ns, punch_ns);
}

static bool
is_with(const struct skein_quic_conn *conn, const struct skein_public_key *key)
{
    return conn->established && quic_conn_has_peer_key(conn, key);
}

/* Moves the connection from its direct path back to @relay, through which the peer has answered.
 * Packets go only through that relay. A new path starts by sending a whole congestion window, and
 * duplicating that burst for every relay would stall a slow link for longer than an election
 * timeout. */
static void
return_to_relay(struct skein_quic_conn *conn, uint8_t relay)
{
    uint64_t now_ns = conn->quic->now_ns;
    if (quic_conn_migrate(conn, &(struct quic_route){.relayed = true}, true) < 0)
        return;
    conn->route.relay = relay;
    conn->punch->attempt_count = conn->punch->unanswered_count = 0;
    conn->punch->is_suspect = conn->punch->awaits_answer = false;
    conn->punch->next_ns = now_ns + PUNCH_INTERVAL_NS;
}

void
quic_punch_again(struct skein_quic *quic)
{
    list_for_each (link, &quic->conns) {
        struct skein_quic_conn *conn = LIST_ENTRY(link, struct skein_quic_conn, link);
        if (!conn->punch || !conn->established || !conn->route.relayed)
            continue;
        conn->punch->attempt_count = 0;
        conn->punch->next_ns = 0;
        conn->punch->awaits_answer = false;
        quic_conn_schedule(conn);
    }
}

struct candidates {
    const struct skein_quic *quic;
    struct skein_addr list[CANDIDATE_COUNT_MAX];
    size_t count;
};

static void
add_candidate(struct candidates *candidates, const struct skein_addr *addr)
{
    for (size_t i = 0; i < candidates->count; i++)
        if (quic_addr_equal(&candidates->list[i], addr))
            return;
    skein_assert(candidates->count < CANDIDATE_COUNT_MAX);
    if (quic_addr_is_usable(candidates->quic, addr))
        candidates->list[candidates->count++] = *addr;
}

/* Tries to migrate to the next of the peer's candidate addresses. The first candidate is the remote
 * address of an existing direct connection with that peer. If the peer's NAT maps a different port
 * for each destination, only an address from which the peer has dialed us can work. */
static void
try_direct_path(struct skein_quic_conn *conn, const struct skein_addr *observed)
{
    struct quic_punch *punch = conn->punch;
    struct candidates candidates = {.quic = conn->quic};
    list_for_each (link, &conn->quic->conns) {
        const struct skein_quic_conn *other = LIST_ENTRY(link, struct skein_quic_conn, link);
        if (candidates.count == 0 && is_with(other, &conn->route.key))
            add_candidate(&candidates, &other->route.remote);
    }
    add_candidate(&candidates, observed);
    for (size_t i = 0; i < punch->hint_count; i++)
        add_candidate(&candidates, &punch->hints[i]);
    const struct skein_addr v4 =
        quic_book_get(conn->quic, &conn->route.key, QUIC_ADDRESS_INSIDE_V4);
    const struct skein_addr v6 =
        quic_book_get(conn->quic, &conn->route.key, QUIC_ADDRESS_INSIDE_V6);
    add_candidate(&candidates, &v4);
    add_candidate(&candidates, &v6);
    punch->awaits_answer = false;
    if (candidates.count == 0)
        return;
    size_t turn = (punch->attempt_count - 1) % candidates.count;
    quic_conn_migrate(conn, &(struct quic_route){.remote = candidates.list[turn]}, false);
}

static void
open_for(struct skein_quic *quic, const struct skein_addr *addr)
{
    if (quic_addr_is_usable(quic, addr))
        quic_send_loose(quic, &(struct quic_route){.local = quic->local, .remote = *addr}, "", 1);
}

/* Answers a RELAY_CALL only if there is an established connection with the caller, because the
 * answer reveals our addresses. A connection that we have dialed counts too, which helps after our
 * restart: the answer makes the peer send on its old connection, and the resulting stateless reset
 * tells the peer that the connection is dead. */
void
quic_punch_on_call(struct skein_quic *quic, const struct quic_route *from,
                   const struct skein_addr *observed, const struct skein_addr inside[2])
{
    bool is_known = false;
    list_for_each (link, &quic->conns)
        is_known |= is_with(LIST_ENTRY(link, struct skein_quic_conn, link), &from->key);
    if (!is_known)
        return;
    /* Also open the firewall for the caller's own IPv6 address. IPv6 has no NATs, so that is the
     * address that a firewall sees. */
    const struct skein_addr v6 = quic_book_get(quic, &from->key, QUIC_ADDRESS_INSIDE_V6);
    open_for(quic, observed);
    if (!quic_addr_equal(&v6, observed))
        open_for(quic, &v6);
    for (size_t i = 0; i < 2; i++) {
        uint8_t body[RELAY_INSIDE_BYTES] = {0};
        relay_addr_store(body + 1, &inside[i]);
        if (inside[i].port != 0)
            quic_relay_send(quic, from, RELAY_PACKET, body, sizeof(body));
    }
    quic_relay_send(quic, from, RELAY_ANSWER, NULL, 0);
}

void
quic_punch_on_answer(struct skein_quic *quic, const struct quic_route *from,
                     const struct skein_addr *observed)
{
    skein_assert(from->relay >= 1 && from->relay <= quic->relay_count);
    quic_book_note(quic, &from->key, QUIC_ADDRESS_OBSERVED, observed);
    list_for_each (link, &quic->conns) {
        struct skein_quic_conn *conn = LIST_ENTRY(link, struct skein_quic_conn, link);
        if (!conn->punch || !is_with(conn, &from->key))
            continue;
        conn->punch->answered_ns[from->relay - 1] = quic->now_ns;
        if (conn->route.relayed && conn->punch->awaits_answer)
            try_direct_path(conn, observed);
        else if (!conn->route.relayed && conn->punch->is_suspect)
            return_to_relay(conn, from->relay);
    }
}

static uint32_t
usable_relays(const struct skein_quic_conn *conn)
{
    uint32_t mask = 0;
    for (size_t i = 0; i < conn->quic->relay_count; i++) {
        uint64_t answered_ns = conn->punch ? conn->punch->answered_ns[i] : 0;
        bool has_answered =
            answered_ns && skein_now_ns() - answered_ns < 2 * survey_interval_ns(conn->quic);
        if ((has_answered || conn->route.relay == i + 1) && !quic_relay_trouble(conn->quic, i))
            mask |= 1u << i;
    }
    return mask;
}

struct quic_paths
quic_paths_to(struct skein_quic *quic, const struct skein_public_key *key, const char *protocol)
{
    struct quic_paths paths = {0};
    list_for_each (link, &quic->conns) {
        const struct skein_quic_conn *conn = LIST_ENTRY(link, struct skein_quic_conn, link);
        if (!is_with(conn, key) || strcmp(conn->protocol, protocol) != 0)
            continue;
        /* Report the stream limit of the last matching connection. That connection is the newest,
         * so it leads to the peer's current process. */
        paths.stream_count_max =
            ngtcp2_conn_get_remote_transport_params(conn->ng)->initial_max_streams_bidi;
        paths.direct_count += !conn->route.relayed;
        paths.relayed_count += conn->route.relayed;
        if (conn->route.relayed)
            paths.relay_mask |= usable_relays(conn);
    }
    return paths;
}
