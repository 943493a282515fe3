/* SPDX-License-Identifier: Apache-2.0 */
/* Dials a peer by starting a handshake with each of its addresses in turn. The first handshake to
 * succeed wins (RFC 8305). */
#include <stdio.h>

#include "base/usage.h"
#include "core/failure.h"
#include "net/dialer.h"
#include "net/quic/address_book.h"
#include "net/quic/tunnel.h"

#define ROUTE_COUNT_MAX (SKEIN_QUIC_ADDR_COUNT_MAX + 1 + QUIC_ADDRESS_KIND_COUNT)

struct race {
    struct skein_quic *quic;
    const struct quic_dial *dial;
    struct skein_quic_conn *conns[ROUTE_COUNT_MAX];
    struct skein_addr remotes[ROUTE_COUNT_MAX]; /* zero for the route through the relays */
    size_t started_count, route_count;
    size_t given_count; /* the number of routes that do not come from the address book */
    struct skein_waitq changed;
};

static int
explain(struct skein_tls_error *error, enum skein_tls_failure failure, int rc, const char *text)
{
    error->failure = failure;
    snprintf(error->text, sizeof(error->text), "%s", text ? text : skein_error_text(rc));
    return rc;
}

static bool
may_relay(const struct skein_quic *quic, const struct quic_dial *dial)
{
    /* A nonzero packet_bytes_min identifies a connection to a relay, which must not itself go
     * through a relay. */
    return quic->relay_count > 0 && dial->peer->key && !dial->packet_bytes_min;
}

static void
add_remembered(struct race *race, const struct skein_addr *addr)
{
    for (size_t i = 0; i < race->route_count; i++)
        if (quic_addr_equal(&race->remotes[i], addr))
            return;
    if (addr->port != 0)
        race->remotes[race->route_count++] = *addr;
}

/* Lists the routes to try, in order: the given addresses, then the relays or the TCP tunnel, and
 * then the addresses from the address book. Those come last because they may be stale, whereas a
 * relay knows the peer's current address. */
static void
list_routes(struct race *race)
{
    const struct quic_dial *dial = race->dial;
    for (; race->route_count < dial->peer->addr_count; race->route_count++)
        race->remotes[race->route_count] = dial->peer->addrs[race->route_count];
    if (may_relay(race->quic, dial))
        race->route_count++;
    else if (dial->tunnel)
        race->remotes[race->route_count++] = *dial->tunnel;
    race->given_count = race->route_count;
    if (!may_relay(race->quic, dial))
        return;
    quic_book_touch(race->quic, dial->peer->key);
    for (enum quic_address_kind kind = 0; kind < QUIC_ADDRESS_KIND_COUNT; kind++) {
        const struct skein_addr addr = quic_book_get(race->quic, dial->peer->key, kind);
        add_remembered(race, &addr);
    }
}

static void
start_next(struct race *race, struct skein_tls_error *out_error)
{
    struct skein_quic *quic = race->quic;
    const struct skein_quic_peer *peer = race->dial->peer;
    size_t index = race->started_count++;
    struct quic_route route = {.relayed = index == peer->addr_count && may_relay(quic, race->dial)};
    if (!route.relayed)
        route = quic_route_to(quic, &race->remotes[index]);
    if (peer->key)
        route.key = *peer->key;
    quic->now_ns = skein_now_ns();
    struct skein_quic_conn *conn = race->conns[index] = quic_conn_new(quic, &route);
    conn->ref_count++;
    conn->dialed = true;
    conn->dialer = &race->changed;
    conn->out_error = out_error;
    if (may_relay(quic, race->dial)) {
        conn->punch = mem_zalloc(sizeof(*conn->punch));
        for (; conn->punch->hint_count < peer->addr_count; conn->punch->hint_count++)
            conn->punch->hints[conn->punch->hint_count] = peer->addrs[conn->punch->hint_count];
    }
    int rc = quic_conn_start_client(conn, race->dial);
    if (rc < 0)
        quic_conn_end(conn, rc, NULL);
    else
        quic_conn_schedule(conn);
}

/* Runs the staggered handshakes. **Returns** the index of the first connection to be established,
 * or an error. */
static int
run(struct race *race, struct skein_tls_error *errors, uint64_t deadline_ns)
{
    uint64_t next_ns = 0;
    size_t running_count = 0;
    deadline_ns = skein_deadline_nearest(deadline_ns);
    for (;;) {
        size_t live_count = 0;
        for (size_t i = 0; i < race->started_count; i++) {
            if (race->conns[i]->established)
                return (int)i;
            live_count += !race->conns[i]->error;
        }
        bool has_more = race->started_count < race->route_count;
        if (race->quic->closing)
            return -SKEIN_ECLOSED;
        if (live_count == 0 && !has_more)
            return -SKEIN_ENOTFOUND;
        uint64_t now_ns = skein_now_ns();
        if (now_ns >= deadline_ns)
            return -SKEIN_ETIMEDOUT;
        if (has_more && (live_count < running_count || now_ns >= next_ns)) {
            start_next(race, &errors[race->started_count]);
            next_ns = now_ns + NET_STAGGER_NS;
            running_count = live_count + 1;
        } else if (skein_wait(&race->changed, has_more ? MIN(next_ns, deadline_ns) : deadline_ns) ==
                   -SKEIN_ECANCELED) {
            return -SKEIN_ECANCELED;
        }
    }
}

/* Chooses the error to report for a failed dial. An explicit refusal is preferred to a timeout,
 * because it is more informative. A refusal at an address from the address book is ignored, because
 * that address may belong to another node by now. */
static int
explain_race(const struct race *race, const struct skein_tls_error *errors, int rc,
             struct skein_tls_error *out_error)
{
    if (rc != -SKEIN_ENOTFOUND && rc != -SKEIN_ETIMEDOUT)
        return explain(out_error, SKEIN_TLS_TRANSPORT, rc, NULL);
    for (size_t i = 0; i < MIN(race->started_count, race->given_count); i++) {
        int error = race->conns[i]->error;
        if (error < 0 && error != -ETIMEDOUT) {
            *out_error = errors[i];
            return error;
        }
    }
    return explain(out_error, SKEIN_TLS_TIMEOUT, rc == -SKEIN_ENOTFOUND ? -ETIMEDOUT : rc,
                   QUIC_SILENCE_TEXT);
}

static int
check(struct skein_quic *quic, const struct quic_dial *dial, struct skein_tls_error *error)
{
    if (!quic_protocol_is_valid(dial->protocol))
        return explain(error, SKEIN_TLS_CONFIG, -SKEIN_EINVALID,
                       "the protocol's name must have 1 to 31 bytes");
    if (dial->peer->addr_count > SKEIN_QUIC_ADDR_COUNT_MAX)
        return explain(error, SKEIN_TLS_CONFIG, -SKEIN_EINVALID, "a peer has at most 8 addresses");
    if (dial->peer->addr_count == 0 && !may_relay(quic, dial))
        return explain(error, SKEIN_TLS_CONFIG, -SKEIN_EINVALID,
                       "the peer needs an address, or a key and an endpoint that uses a relay");
    if (!quic_budget_has_room(quic))
        return explain(error, SKEIN_TLS_OVERLOAD, -SKEIN_ENOMEM,
                       "the endpoint's budget_bytes are reserved for other connections");
    return 0;
}

/* Ends every handshake but the one at the index @kept, which may be negative. */
static void
end_race(struct race *race, int kept)
{
    for (int i = 0; i < (int)race->started_count; i++) {
        struct skein_quic_conn *conn = race->conns[i];
        conn->dialer = NULL;
        conn->out_error = NULL;
        if (i != kept) {
            skein_quic_conn_abort(conn, 0);
            skein_quic_conn_close(conn);
        }
    }
}

int
quic_dial(struct skein_quic *quic, const struct quic_dial *dial, struct skein_quic_conn **out_conn,
          struct skein_tls_error *out_error, uint64_t deadline_ns)
{
    struct skein_tls_error errors[ROUTE_COUNT_MAX], ignored;
    out_error = out_error ? out_error : &ignored;
    *out_error = (struct skein_tls_error){0};
    int rc = check(quic, dial, out_error);
    if (rc < 0)
        return rc;
    struct race race = {.quic = quic, .dial = dial};
    list_routes(&race);
    skein_waitq_init(&race.changed);
    quic->ref_count++;
    int kept = run(&race, errors, deadline_ns);
    if (kept < 0)
        rc = explain_race(&race, errors, kept, out_error);
    else
        *out_conn = race.conns[kept];
    end_race(&race, kept);
    quic_unref(quic);
    return rc;
}

int
skein_quic_connect(struct skein_quic *quic, const struct skein_quic_peer *peer,
                   const char *protocol, struct skein_quic_conn **out_conn,
                   struct skein_tls_error *out_error, uint64_t deadline_ns)
{
    OBJECT_CHECK(quic);
    OWNER_CHECK(quic->shard);
    struct quic_dial dial = {.peer = peer, .protocol = protocol};
    struct failures *paused = failure_pause();
    int rc = quic_dial(quic, &dial, out_conn, out_error, deadline_ns);
    failure_resume(paused);
    return failure_of(rc, FAILURE_UPSTREAM, "QUIC handshake");
}
