/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Connections between nodes: TLS with raw public keys, then admission, then the protocol that ALPN
 * has named. The dialer proves first, so that an unknown peer learns nothing about the secret.
 *
 *   dialer:   u8 SHOWS_SECRET | proof        or   u8 SHOWS_TICKET | token, padded to 32 bytes
 *   listener: u8 admitted     | proof, or after a ticket the cluster's key
 */
#include "base/amount.h"
#include "base/usage.h"
#include "cluster/gossip/node/node.h"
#include "core/sched/internal.h"
#include "net/addr.h"
#include "obs/log.h"
#include "skein/file.h"
#include "skein/tls.h"

#define SHOWS_SECRET 1
#define SHOWS_TICKET 2
#define TWIN_WARNING_NS (60 * SECOND_NS)
#define TWIN_SAME_AGE_NS (200 * MS_NS)
#define STATE_BYTES_MAX (16384u * GOSSIP_RECORD_BYTES_MAX)

struct visitor {
    struct skein_cluster *cluster;
    int handle;
    struct skein_addr addr;
    struct net_guard_entry stranger;
    struct skein_fiber *fiber;
};

static struct skein_public_key
peer_key(struct skein_stream *stream)
{
    struct skein_identity identity;
    struct skein_public_key key;
    skein_stream_identity(stream, &identity);
    memcpy(key.bytes, identity.key, sizeof key.bytes);
    return key;
}

/* TLS has proved both keys, so a proof is worthless on a connection between any others. */
static void
make_proof(const struct skein_cluster *cluster, char role, const struct skein_public_key *prover,
           const struct skein_public_key *verifier, uint8_t out_proof[DIGEST_BYTES])
{
    uint8_t text[1 + 2 * SKEIN_PUBLIC_KEY_BYTES] = {(uint8_t)role};
    memcpy(text + 1, prover, sizeof *prover);
    memcpy(text + 1 + sizeof *prover, verifier, sizeof *verifier);
    digest_hmac_sha256(cluster->cluster_key, DIGEST_BYTES, text, sizeof text, out_proof);
}

static int
seek_admission(struct skein_cluster *cluster, struct skein_stream *stream, const uint8_t *token,
               uint64_t deadline_ns)
{
    struct skein_public_key peer = peer_key(stream);
    uint8_t frame[1 + DIGEST_BYTES] = {token ? SHOWS_TICKET : SHOWS_SECRET}, proof[DIGEST_BYTES];
    if (token)
        memcpy(frame + 1, token, CLUSTER_TOKEN_BYTES);
    else
        make_proof(cluster, 'd', &cluster->key.public_key, &peer, frame + 1);
    int rc = skein_stream_write(stream, frame, sizeof frame, deadline_ns);
    if (rc == 0)
        rc = skein_stream_read_all(stream, frame, sizeof frame, deadline_ns);
    if (rc < 0)
        return rc;
    if (frame[0] != 1)
        return -SKEIN_EIDENTITY;
    if (token) {
        memcpy(cluster->cluster_key, frame + 1, DIGEST_BYTES);
        return 0;
    }
    make_proof(cluster, 'l', &peer, &cluster->key.public_key, proof);
    return digest_equal(proof, frame + 1, DIGEST_BYTES) ? 0 : -SKEIN_EIDENTITY;
}

static int
judge_admission(struct skein_cluster *cluster, struct skein_stream *stream, uint64_t deadline_ns)
{
    struct skein_public_key peer = peer_key(stream);
    uint8_t frame[1 + DIGEST_BYTES], answer[1 + DIGEST_BYTES] = {0}, proof[DIGEST_BYTES];
    int rc = skein_stream_read_all(stream, frame, sizeof frame, deadline_ns);
    if (rc < 0)
        return rc;
    make_proof(cluster, 'd', &peer, &cluster->key.public_key, proof);
    if (frame[0] == SHOWS_SECRET && digest_equal(proof, frame + 1, DIGEST_BYTES)) {
        answer[0] = 1;
        make_proof(cluster, 'l', &cluster->key.public_key, &peer, answer + 1);
    } else if (frame[0] == SHOWS_TICKET && cluster_ticket_redeem(cluster, frame + 1, &peer)) {
        answer[0] = 1;
        memcpy(answer + 1, cluster->cluster_key, DIGEST_BYTES);
    }
    rc = skein_stream_write(stream, answer, sizeof answer, deadline_ns);
    return answer[0] ? rc : -SKEIN_EIDENTITY;
}

/* A context offers all of its protocols, so a dialer needs one that has only the wanted one. */
static int
secure_dial(struct skein_cluster *cluster, struct skein_stream **stream,
            const struct skein_public_key *key, const char *protocol, uint64_t deadline_ns)
{
    struct skein_tls *tls = cluster->dial_tls[strcmp(protocol, CLUSTER_ALPN_MESSAGE) == 0];
    return skein_tls_connect(tls, stream, key ? &(struct skein_tls_peer){.key = key} : NULL, NULL,
                             deadline_ns);
}

int
cluster_dial(struct skein_cluster *cluster, const struct skein_addr *addr,
             const struct skein_public_key *key, const char *protocol, const uint8_t *token,
             struct skein_stream **out_stream, uint64_t deadline_ns)
{
    struct skein_addr local;
    /* A sender stops waiting for a silent address early, because the member may have moved. */
    uint64_t connect_ns = deadline_ns;
    if (strcmp(protocol, CLUSTER_ALPN_MESSAGE) == 0)
        connect_ns = amount_min(deadline_ns, skein_deadline_in(cluster->exchange_ns));
    int handle = skein_socket_connect(addr, connect_ns);
    if (handle < 0)
        return handle;
    struct skein_stream *stream = skein_stream_from_socket(handle);
    int rc = skein_socket_local_addr(handle, &local);
    if (rc == 0)
        rc = secure_dial(cluster, &stream, key, protocol, deadline_ns);
    if (rc == 0 && (rc = seek_admission(cluster, stream, token, deadline_ns)) == -SKEIN_EIDENTITY)
        cluster->refusal = (struct cluster_refusal){*addr, skein_now_ns()};
    if (rc < 0) {
        skein_stream_close(stream);
        return rc;
    }
    cluster_learn_address(cluster, &local, addr);
    *out_stream = stream;
    return 0;
}

static int
send_state(struct skein_cluster *cluster, struct skein_stream *stream, uint64_t deadline_ns)
{
    struct wire_writer out = {0};
    wire_put_u32(&out, 0);
    gossip_state_encode(cluster->gossip, &out);
    wire_store(out.data, out.count - 4, 4);
    int rc = skein_stream_write(stream, out.data, out.count, deadline_ns);
    wire_writer_deinit(&out);
    return rc;
}

static int
receive_state(struct skein_cluster *cluster, struct skein_stream *stream, uint64_t deadline_ns)
{
    uint8_t head[4];
    int rc = skein_stream_read_all(stream, head, sizeof head, deadline_ns);
    if (rc < 0)
        return rc;
    size_t count = wire_load(head, sizeof head);
    if (count == 0 || count > STATE_BYTES_MAX)
        return -SKEIN_EPROTO;
    uint8_t *state = mem_try_alloc(count);
    if (!state)
        return -SKEIN_ENOMEM;
    rc = skein_stream_read_all(stream, state, count, deadline_ns);
    if (rc == 0)
        rc = gossip_state_merge(cluster->gossip, bytes_borrow(state, count), skein_now_ns());
    mem_free(state);
    cluster->counts.exchanges += rc == 0;
    cluster_wake(cluster);
    return rc;
}

/* Both twins send their ages as u64 nanoseconds, and so compare the same two numbers. */
static bool
is_younger_twin(struct skein_cluster *cluster, struct skein_stream *stream, uint64_t other_process,
                uint64_t deadline_ns)
{
    uint8_t own[8], other[8];
    uint64_t age_ns = skein_now_ns() - cluster->twin.opened_ns;
    wire_store(own, age_ns, sizeof own);
    if (skein_stream_write(stream, own, sizeof own, deadline_ns) < 0 ||
        skein_stream_read_all(stream, other, sizeof other, deadline_ns) < 0)
        return false;
    uint64_t other_ns = wire_load(other, sizeof other);
    /* The ages are taken at different moments. Close ones must not decide, or two connections could
     * give opposite verdicts. */
    if (amount_max(age_ns, other_ns) - amount_min(age_ns, other_ns) < TWIN_SAME_AGE_NS)
        return cluster->twin.process < other_process;
    return age_ns < other_ns;
}

/* Stops the node without announcing that it leaves, which would remove the other twin too. */
static void
yield_to_twin(struct skein_cluster *cluster, const char *addr)
{
    obs_log(OBS_ERROR, "cluster", "stopping, because an older node has this node's key",
            "addr=%s fix=\"start this node with an empty data directory and a key of its own\"",
            addr);
    cluster->twin.has_yielded = true;
    skein_scope_cancel(&cluster->scope);
    skein_wake_all(&cluster->event_wake);
    skein_wake_all(&cluster->senders);
    cluster->close_message_streams(cluster->post);
}

/*
 * A peer with this node's key is usually this node, which discovery finds too. Both ends send
 * u32 0 | u64 random number of the process, to tell that from a second process with the same key.
 */
static void
check_for_twin(struct skein_cluster *cluster, struct skein_stream *stream,
               const struct skein_addr *addr, uint64_t deadline_ns)
{
    uint8_t own[12] = {0}, other[sizeof own];
    char text[NET_ADDR_TEXT_BYTES];
    wire_store(own + 4, cluster->twin.process, 8);
    if (skein_stream_write(stream, own, sizeof own, deadline_ns) < 0 ||
        skein_stream_read_all(stream, other, sizeof other, deadline_ns) < 0 ||
        memcmp(own, other, sizeof own) == 0)
        return;
    bool is_younger = is_younger_twin(cluster, stream, wire_load(other + 4, 8), deadline_ns);
    if (is_younger && !cluster->twin.only_warns && !cluster->twin.has_yielded)
        yield_to_twin(cluster, net_addr_format(addr, text));
    if (cluster->twin.has_yielded || skein_now_ns() < cluster->twin.next_warning_ns)
        return;
    cluster->twin.next_warning_ns = skein_deadline_in(TWIN_WARNING_NS);
    obs_log(
        OBS_WARN, "cluster", "another node has this node's key",
        "addr=%s why=\"a data directory or a key was copied, so messages may reach either node\" "
        "fix=\"start one of them with an empty data directory and a key of its own\"",
        net_addr_format(addr, text));
}

static int
exchange(struct skein_cluster *cluster, const struct skein_addr *addr, bool skips_members,
         struct skein_public_key *out_id, uint64_t deadline_ns)
{
    struct skein_stream *stream;
    int rc = cluster_dial(cluster, addr, NULL, CLUSTER_ALPN_DISCOVERY, NULL, &stream, deadline_ns);
    if (rc < 0)
        return rc;
    *out_id = peer_key(stream);
    const struct gossip_node *member = gossip_find(cluster->gossip, out_id);
    if (skein_public_key_equal(out_id, &cluster->key.public_key)) {
        check_for_twin(cluster, stream, addr, deadline_ns);
    } else if (!skips_members || !member || member->state != GOSSIP_ALIVE) {
        rc = send_state(cluster, stream, deadline_ns);
        if (rc == 0)
            rc = receive_state(cluster, stream, deadline_ns);
    }
    skein_stream_close(stream);
    return rc;
}

int
cluster_exchange(struct skein_cluster *cluster, const struct skein_addr *addr,
                 struct skein_public_key *out_id, uint64_t deadline_ns)
{
    return exchange(cluster, addr, false, out_id, deadline_ns);
}

int
cluster_recheck(struct skein_cluster *cluster, const struct skein_addr *addr,
                struct skein_public_key *out_id, uint64_t deadline_ns)
{
    return exchange(cluster, addr, true, out_id, deadline_ns);
}

int
skein_cluster_join(struct skein_cluster *cluster, const struct skein_addr *addr,
                   uint64_t deadline_ns)
{
    OBJECT_CHECK(cluster);
    struct skein_public_key id;
    OWNER_CHECK(cluster->shard);
    int rc = cluster->twin.has_yielded ? 0 : cluster_exchange(cluster, addr, &id, deadline_ns);
    return cluster->twin.has_yielded ? -SKEIN_EBUSY : rc;
}

static void
serve_exchange(struct skein_cluster *cluster, struct skein_stream *stream,
               const struct skein_addr *addr, uint64_t deadline_ns)
{
    const struct skein_public_key peer = peer_key(stream);
    if (skein_public_key_equal(&peer, &cluster->key.public_key))
        check_for_twin(cluster, stream, addr, deadline_ns);
    else if (receive_state(cluster, stream, deadline_ns) == 0)
        (void)send_state(cluster, stream, deadline_ns); /* the dialer tries again */
}

static void
evict(struct net_guard_entry *entry)
{
    fiber_cancel(BASE_CONTAINER_OF(entry, struct visitor, stranger)->fiber);
}

/* Any key passes the TLS handshake, so the visitor is still a stranger after it. */
static int
judge_visitor(struct visitor *visitor, struct skein_stream *stream, uint64_t deadline_ns)
{
    struct skein_cluster *cluster = visitor->cluster;
    visitor->fiber = skein_fiber_self();
    net_guard_admit(&cluster->strangers, &visitor->stranger, net_guard_host(&visitor->addr));
    net_guard_hear(&visitor->stranger);
    int rc = judge_admission(cluster, stream, deadline_ns);
    net_guard_leave(&visitor->stranger);
    return rc;
}

static void
serve(void *arg)
{
    struct visitor visitor = *(struct visitor *)arg;
    struct skein_cluster *cluster = visitor.cluster;
    struct skein_stream *stream = skein_stream_from_socket(visitor.handle);
    uint64_t deadline_ns = skein_deadline_in(CLUSTER_SERVE_NS);
    struct skein_addr local;
    char text[NET_ADDR_TEXT_BYTES];
    mem_free(arg);
    int rc = skein_socket_local_addr(visitor.handle, &local);
    if (rc == 0)
        rc = skein_tls_accept(cluster->tls, &stream, NULL, deadline_ns);
    if (rc == 0 && (rc = judge_visitor(&visitor, stream, deadline_ns)) == -SKEIN_EIDENTITY)
        cluster->refusal = (struct cluster_refusal){visitor.addr, skein_now_ns()};
    if (rc == -SKEIN_EIDENTITY) {
        cluster->counts.refused++;
        obs_log(OBS_WARN, "cluster", "refused a node",
                "from=%s why=\"another secret or cluster name, or a ticket that is not valid\"",
                net_addr_format(&visitor.addr, text));
    }
    const char *protocol = rc == 0 ? skein_stream_protocol(stream) : NULL;
    if (protocol)
        cluster_learn_address(cluster, &local, &visitor.addr);
    if (protocol && strcmp(protocol, CLUSTER_ALPN_MESSAGE) == 0) {
        cluster->take_message_stream(cluster->post, stream);
    } else {
        if (protocol)
            serve_exchange(cluster, stream, &visitor.addr, deadline_ns);
        skein_stream_close(stream);
    }
    skein_acceptor_release(&cluster->acceptor);
}

void
cluster_accept_run(void *arg)
{
    struct skein_cluster *cluster = arg;
    struct skein_addr addr;
    int handle;
    net_guard_init(&cluster->strangers,
                   (struct net_guard_options){.count_max = CLUSTER_HANDSHAKES_MAX / 2,
                                              .timeout_ns = CLUSTER_SERVE_NS,
                                              .evict = evict});
    while ((handle = skein_acceptor_accept(&cluster->acceptor, &addr, SKEIN_NEVER)) >= 0) {
        struct visitor *visitor = mem_alloc(sizeof *visitor);
        *visitor = (struct visitor){cluster, handle, addr};
        if (skein_spawn(&cluster->scope, "cluster-serve", serve, visitor, SKEIN_STACK_LARGE) == 0)
            continue;
        mem_free(visitor);
        skein_close(handle);
        skein_acceptor_release(&cluster->acceptor);
    }
}
