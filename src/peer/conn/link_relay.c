/* SPDX-License-Identifier: Apache-2.0 */
#include "peer/conn/link_relay.h"

#include <errno.h>

#include "net/addr.h"
#include "net/quic/relay.h"
#include "obs/log.h"
#include "peer/conn/link_tcp_internal.h"
#include "peer/durations.h"
#include "peer/node.h"
#include "skein/group.h"
#include "skein/shard.h"

/* The rate limits for each key that uses this node's relay. A node sends snapshots and backups,
 * while a tool or the holder of a ticket only sends requests. */
#define NODE_BYTES_PER_SECOND (UINT64_C(256) << 20)
#define GUEST_BYTES_PER_SECOND (UINT64_C(8) << 20)

_Static_assert(REPLICA_RELAYS_MAX <= QUIC_RELAY_COUNT_MAX, "an endpoint takes them all");
_Static_assert(LINK_KEYED_HELLO_BYTES_MAX <= QUIC_RELAY_CREDENTIAL_BYTES_MAX,
               "a relay takes every credential that a hello does");
_Static_assert(LINK_REFUSAL_DETAILS_BYTES == QUIC_RELAY_DETAILS_BYTES, "a relay carries them");

/* ---- using relays ---- */

static int
resolve(const void *place, struct skein_addr out_addrs[SKEIN_QUIC_ADDR_COUNT_MAX])
{
    struct skein_dns *dns = NULL;
    struct skein_dns_addresses found;
    int rc = link_resolve(&dns, place, &found, skein_deadline_in(PEER_HANDSHAKE_NS));
    skein_dns_close(dns);
    if (rc < 0)
        return rc;
    uint32_t count = 0;
    for (; count < found.count && count < SKEIN_QUIC_ADDR_COUNT_MAX; count++)
        out_addrs[count] = found.list[count];
    return (int)count;
}

/* Returns the node number of the member that has @key, or 0. It checks for a handler, because the
 * QUIC endpoint outlives the handler. */
static uint32_t
member_with(const struct link_tcp *tcp, const struct skein_public_key *key)
{
    if (!tcp->handler || tcp->stopping)
        return 0;
    list_for_each (link, &tcp->outbounds) {
        uint32_t node = LIST_ENTRY(link, struct link_tcp_outbound, link)->dialler.node;
        if (peer_table_has_key(tcp->conns.table, PEER_MEMBERS, node, key))
            return node;
    }
    return 0;
}

/* Sends the credential only to a relay that is a member, because the credential contains the
 * ticket, which would let any other relay join the cluster. */
static void
put_credential(void *owner, const struct skein_public_key *relay, struct wire_writer *out)
{
    const struct link_tcp *tcp = owner;
    if (!member_with(tcp, relay))
        return;
    wire_put_u16(out, (uint16_t)tcp->node);
    tcp->handler->credential(tcp->handler->owner, out);
}

/*
 * Handles a relay's refusal. An expired or used ticket stops the node at once, because the node may
 * be unable to reach the leader to learn that. Any other verdict may come from a relay whose log is
 * behind, so the replica or the mesh's owner decides from the details.
 */
static void
on_refused(void *owner, const struct skein_public_key *relay, uint8_t verdict,
           const uint8_t details[QUIC_RELAY_DETAILS_BYTES])
{
    struct link_tcp *tcp = owner;
    const struct replica_relays *relays = &tcp->relaying.relays;
    if (tcp->base.node && tcp->base.node->accepts_shards && tcp->relaying.mesh_refusals)
        tcp->relaying.mesh_refusals->on_refused(tcp->relaying.refusals_owner, relay, details);
    if (!member_with(tcp, relay) || verdict >= LINK_VERDICT_END)
        return;
    struct link_refusal *refusal =
        &tcp->relaying.refusals[replica_relays_find(relays, relay) - relays->list];
    *refusal = (struct link_refusal){skein_now_ns(), (enum link_verdict)verdict};
    memcpy(refusal->details, details, sizeof refusal->details);
    if (verdict == LINK_TICKET_EXPIRED || verdict == LINK_TICKET_USED)
        tcp->handler->on_ticket_refused(tcp->handler->owner, LINK_RELAY_APPLICANT, verdict);
}

const struct link_refusal *
link_relay_refusal(const struct replica_link *link, uint32_t index)
{
    const struct link_tcp *tcp = link_tcp_of(link);
    skein_assert(tcp && index < tcp->relaying.relays.count);
    return &tcp->relaying.refusals[index];
}

int
link_relay_use_for_tool(struct skein_quic *quic, const struct replica_relays *relays)
{
    int rc = 0;
    quic_relay_only_dial(quic);
    for (uint32_t i = 0; i < relays->count && rc == 0; i++) {
        const struct quic_relay_use use = {relays->list[i].key, resolve, &relays->list[i],
                                           .tcp_port = relays->tcp_ports[i]};
        rc = quic_relay_add(quic, &use);
    }
    return rc;
}

/* ---- other processes with this node's key ---- */

struct twin_search {
    const struct replica_relays *relays;
    const struct skein_key *key;
};

/* Dials this node's own key from a separate endpoint, as a tool would, because the link's endpoint
 * would displace the twin's registration at the relay. */
static int
dial_twin(void *arg)
{
    static const char *const protocols[] = {LINK_PROTOCOL};
    static const struct skein_addr any = {0}, any_ipv4 = {.ip = {[10] = 0xff, 0xff}};
    const struct twin_search *search = arg;
    const struct skein_tls_options tls_options = {
        .key = search->key, .protocols = protocols, .protocol_count = 1};
    const struct skein_quic_peer twin = {.key = &search->key->public_key};
    struct skein_tls *tls = NULL;
    struct skein_quic *quic = NULL;
    struct skein_quic_conn *conn = NULL;
    int rc = skein_tls_open_why(&tls, &tls_options, NULL);
    const struct skein_quic_options options = {.tls = tls};
    if (rc == 0 && skein_quic_open_why(&quic, &any, &options, NULL) < 0) /* a host without IPv6 */
        rc = skein_quic_open_why(&quic, &any_ipv4, &options, NULL);
    if (rc == 0)
        rc = link_relay_use_for_tool(quic, search->relays);
    if (rc == 0)
        rc = quic_relay_await(quic, skein_deadline_in(PEER_TWIN_NS));
    if (rc == 0)
        rc = skein_quic_connect(quic, &twin, LINK_PROTOCOL, &conn, NULL,
                                skein_deadline_in(PEER_TWIN_NS));
    if (rc == 0)
        skein_quic_conn_close(conn);
    skein_quic_close(quic, skein_deadline_in(PEER_TWIN_NS / 10));
    skein_tls_close(tls);
    return rc;
}

bool
link_relay_finds_twin(const struct replica_link *link, const struct skein_key *key)
{
    struct twin_search search = {link_relays(link), key};
    struct skein_scope scope;
    struct skein_task task;
    if (!search.relays || !key)
        return false;
    skein_assert(!link_tcp_of(link)->listens); /* a link that already listens would find itself */
    skein_scope_init(&scope);
    int rc = skein_task_spawn(&task, &scope, "link-twin", dial_twin, &search, SKEIN_STACK_LARGE);
    skein_scope_join(&scope);
    return rc == 0 && task.result == 0;
}

void
link_relay_watch_twin(struct replica_link *link, void (*on_twin)(void *arg), void *arg)
{
    struct link_tcp *tcp = link_tcp_of(link);
    if (!tcp)
        return;
    tcp->relaying.on_twin = on_twin;
    tcp->relaying.twin_arg = arg;
}

/* Reports a twin to the watcher, if there is one. A member has no watcher, because its peers tell
 * it which process must end (peer/peer.h). */
static bool
report_twin(void *owner)
{
    const struct link_tcp *tcp = owner;
    if (!tcp->relaying.on_twin || tcp->stopping)
        return false;
    tcp->relaying.on_twin(tcp->relaying.twin_arg);
    return true;
}

/* ---- being a relay ---- */

void
link_relay_admit_stored(struct replica_link *link, const struct replica_peer *peers, uint32_t count)
{
    struct link_tcp *tcp = link_tcp_of(link);
    if (!tcp)
        return;
    skein_assert(count <= REPLICA_NODES_MAX);
    tcp->relaying.stored_count = count;
    for (uint32_t i = 0; i < count; i++)
        tcp->relaying.stored_keys[i] = peers[i].key;
}

static bool
is_stored(const struct link_relaying *relaying, const struct skein_public_key *key)
{
    for (uint32_t i = 0; i < relaying->stored_count; i++)
        if (replica_key_is_set(key) && skein_public_key_equal(&relaying->stored_keys[i], key))
            return true;
    return false;
}

static struct quic_relay_grant
judge(void *owner, const struct skein_public_key *key, struct bytes credential)
{
    struct link_tcp *tcp = owner;
    const struct link_relaying *relaying = &tcp->relaying;
    enum link_verdict verdict = LINK_NOT_YET;
    if (peer_table_knows_key(tcp->conns.table, key) || (!tcp->handler && is_stored(relaying, key)))
        return (struct quic_relay_grant){NODE_BYTES_PER_SECOND};
    if (relaying->has_role && relaying->has_role(relaying->role_arg, key))
        return (struct quic_relay_grant){GUEST_BYTES_PER_SECOND, .is_guest = true};
    if (tcp->handler && !tcp->stopping)
        verdict = tcp->handler->admit(tcp->handler->owner, LINK_RELAY_APPLICANT, key, credential);
    struct wire_reader in = wire_reader_of(credential.data, credential.count);
    uint16_t node = wire_get_u16(&in);
    /* Tell the relay to identify this client by the node number in its credential instead of by its
     * key, because one ticket is valid for any number of keys but for only one node number. */
    if (verdict == LINK_WELCOME)
        return (struct quic_relay_grant){GUEST_BYTES_PER_SECOND, .is_guest = true, .party = node};
    struct quic_relay_grant refusal = {.reason = (uint8_t)verdict,
                                       .is_undecided = verdict == LINK_NOT_YET};
    if (node != 0 && relaying->explain && (verdict == LINK_WRONG_NODE || verdict == LINK_WRONG_KEY))
        relaying->explain(tcp->handler->owner, node, key, refusal.details);
    else if (credential.count == 0 && tcp->base.node && tcp->base.node->accepts_shards &&
             relaying->mesh_refusals)
        relaying->mesh_refusals->explain(tcp->relaying.refusals_owner, refusal.details);
    return refusal;
}

void
link_relay_share_refusals(struct replica_link *link, const struct link_mesh_refusals *refusals,
                          void *owner)
{
    struct link_tcp *tcp = link_tcp_of(link);
    if (!tcp)
        return;
    tcp->relaying.mesh_refusals = refusals;
    tcp->relaying.refusals_owner = owner;
}

void
link_relay_explain_refusals(struct replica_link *link, link_explain_fn *explain)
{
    struct link_tcp *tcp = link_tcp_of(link);
    if (tcp)
        tcp->relaying.explain = explain;
}

void
link_relay_admit_keys(struct replica_link *link,
                      bool (*has_role)(void *arg, const struct skein_public_key *key), void *arg)
{
    struct link_tcp *tcp = link_tcp_of(link);
    if (!tcp)
        return;
    tcp->relaying.has_role = has_role;
    tcp->relaying.role_arg = arg;
}

/* ---- the link ---- */

/* Listens for the relay's TCP clients, unless they use the peer port, which already accepts
 * them. */
static int
listen_for_tcp(struct link_tcp *tcp, struct skein_quic *quic, uint16_t port,
               const struct skein_addr *local)
{
    struct skein_addr addr;
    char text[NET_ADDR_TEXT_BYTES];
    if (port == 0 || (port == local->port && !tcp->lacks_tcp_port))
        return 0;
    skein_quic_local(quic, &addr);
    addr.port = port;
    int rc = quic_relay_listen_tcp(tcp->relaying.server, &addr);
    if (rc < 0)
        obs_log(OBS_ERROR, "link", "cannot listen on the TCP port of --relay",
                "address=%s error=%s remedy=\"%s\"", net_addr_format(&addr, text),
                skein_error_name(rc),
                rc == -EACCES ? "a port below 1024 needs CAP_NET_BIND_SERVICE"
                              : "free that port, or name another after /tcp=");
    return rc;
}

static int
start_one(struct link_tcp *tcp, struct skein_quic *quic, uint32_t index,
          const struct skein_addr *local)
{
    const struct replica_peer *relay = &tcp->relaying.relays.list[index];
    uint16_t tcp_port = tcp->relaying.relays.tcp_ports[index];
    const struct quic_relay_use use = {relay->key, resolve, relay,       put_credential,
                                       on_refused, tcp,     report_twin, tcp_port};
    if (!skein_public_key_equal(&relay->key, &tcp->base.keys->key))
        return quic_relay_add(quic, &use);
    obs_log(OBS_INFO, "link", "serving as a relay", "node=%u port=%u", tcp->node,
            tcp->self.addr.port);
    int rc = quic_relay_serve(&tcp->relaying.server, quic, &relay->key, judge, tcp);
    return rc < 0 ? rc : listen_for_tcp(tcp, quic, tcp_port, local);
}

static void
keep_addresses(void *arg)
{
    struct link_tcp *tcp = arg;
    link_addresses_keep(&tcp->relaying.addresses, link_secure_quic(&tcp->base));
}

int
link_relay_start(struct link_tcp *tcp, const struct skein_addr *local)
{
    const struct replica_relays *relays = &tcp->relaying.relays;
    struct skein_quic *quic = link_secure_quic(&tcp->base);
    if (relays->count == 0)
        return 0;
    if (!quic)
        return -EOPNOTSUPP;
    /* Give up on a network path after half an election timeout of silence. That leaves the other
     * half to reach the peer on another path, move the connection there and deliver a heartbeat
     * before an election starts. */
    quic_relay_set_silence(quic, tcp->relaying.election_ns / 2);
    /* Switch to the critical scheduling group, which the new fibers inherit, because they carry
     * heartbeats. */
    struct skein_group *critical = skein_group_preset(SKEIN_PRIORITY_CRITICAL);
    struct skein_group *own = skein_group_switch(critical ? critical : skein_group_self());
    int rc = 0;
    for (uint32_t i = 0; i < relays->count && rc == 0; i++)
        rc = start_one(tcp, quic, i, local);
    skein_group_switch(own);
    link_addresses_restore(&tcp->relaying.addresses, quic);
    if (rc == 0)
        rc = skein_spawn(&tcp->conns.fibers, "link-addresses", keep_addresses, tcp,
                         SKEIN_STACK_SMALL);
    return rc;
}

const struct replica_relays *
link_relays(const struct replica_link *link)
{
    const struct link_tcp *tcp = link_tcp_of(link);
    return tcp && tcp->relaying.relays.count > 0 ? &tcp->relaying.relays : NULL;
}

const char *
link_relay_trouble(const struct replica_link *link, uint32_t index)
{
    const struct skein_quic *quic = link_secure_quic(link);
    return quic ? quic_relay_trouble(quic, index) : "the node is starting";
}

bool
link_relay_is_over_tcp(const struct replica_link *link, uint32_t index)
{
    const struct skein_quic *quic = link_secure_quic(link);
    return quic && quic_relay_is_over_tcp(quic, index);
}

struct link_path
link_path_to(const struct replica_link *link, const struct skein_public_key *key)
{
    struct skein_quic *quic = link_secure_quic(link);
    struct link_path path = {LINK_PATH_NONE};
    if (!quic)
        return path;
    const struct quic_paths paths = quic_paths_to(quic, key, LINK_PROTOCOL);
    if (paths.relayed_count > 0)
        path.kind = LINK_PATH_RELAYED;
    else if (paths.direct_count > 0)
        path.kind = LINK_PATH_DIRECT;
    path.relay_mask = paths.relay_mask;
    path.peer_has_relays = paths.stream_count_max > LINK_STREAM_COUNT;
    return path;
}

int
link_relay_dial(struct replica_link *link, const struct replica_peer *peer,
                struct skein_stream **out_stream, uint64_t deadline_ns)
{
    struct link_tcp *tcp = link_tcp_of(link);
    struct skein_dns_addresses addresses;
    if (!link_relays(link) || !tcp->started)
        return -SKEIN_ENOTFOUND;
    if (link_resolve(&tcp->conns.dns, peer, &addresses, deadline_ns) < 0)
        addresses.count = 0;
    return link_secure_dial(tcp->secure, &peer->key, addresses.list, addresses.count, out_stream,
                            deadline_ns);
}
