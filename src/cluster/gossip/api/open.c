/* SPDX-License-Identifier: Apache-2.0 */
/* Opening and closing a node. */
#include <errno.h>
#include <sodium.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/amount.h"
#include "base/options.h"
#include "base/units.h"
#include "base/usage.h"
#include "cluster/gossip/discovery/discovery.h"
#include "cluster/gossip/message/post.h"
#include "cluster/gossip/node/node.h"
#include "net/addr.h"
#include "net/identity/key_error.h"
#include "skein/file.h"
#include "skein/metrics.h"
#include "skein/tls.h"

#define CLUSTER_KEY_FILE "cluster.key"
#define TWIN_DIAL_NS (10 * SECOND_NS)

int
cluster_explain(char out_why[SKEIN_WHY_BYTES_MAX], int code, const char *format, ...)
{
    va_list args;
    skein_assert(code < 0);
    va_start(args, format);
    vsnprintf(out_why, SKEIN_WHY_BYTES_MAX, format, args);
    va_end(args);
    return code;
}

static size_t
secret_bytes(const struct skein_cluster_options *options)
{
    return options->secret_bytes ? options->secret_bytes : strlen(options->secret);
}

static const char *
objection(const struct skein_cluster_options *options)
{
    if (!options->secret == !options->ticket)
        return "give either a secret or a ticket";
    if (options->secret && secret_bytes(options) < SKEIN_CLUSTER_SECRET_BYTES_MIN)
        return "the secret needs at least 16 bytes; make one with: openssl rand -hex 32";
    if (options->expect_count > SKEIN_CLUSTER_FOUNDERS_MAX)
        return "at most 15 founders can be expected";
    if (options->expect_count && !options->data_dir)
        return "expect_count needs data_dir, because votes must survive a restart";
    if (options->data_dir && (!options->data_dir[0] || strlen(options->data_dir) > 4000))
        return "the path of the data directory must have 1 to 4000 bytes";
    if (options->probe_ns && (options->probe_ns < 10 * MS_NS || options->probe_ns > 60000 * MS_NS))
        return "the probe interval must be from 10 ms to 1 minute";
    return options->member_count_max > 16384 ? "member_count_max must be at most 16384" : NULL;
}

static int
take_texts(struct skein_cluster *cluster, const struct skein_cluster_options *options,
           char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct skein_cluster_member *self = &cluster->self.member;
    const struct {
        const char *what, *text;
        char *to;
        size_t capacity;
    } texts[] = {
        {"the cluster's name", options->cluster_name ? options->cluster_name : "skein",
         cluster->name, sizeof cluster->name},
        {"the node's name", options->name, self->name, sizeof self->name},
        {"the zone", options->zone, self->zone, sizeof self->zone},
        {"the tags", options->tags, self->tags, sizeof self->tags},
    };
    for (size_t i = 0; i < BASE_COUNT_OF(texts); i++) {
        const char *text = texts[i].text ? texts[i].text : "";
        if (!cluster_is_text(text, texts[i].capacity))
            return cluster_explain(out_why, -SKEIN_EINVALID,
                                   "%s: at most %zu bytes of UTF-8 without control characters",
                                   texts[i].what, texts[i].capacity - 1);
        memcpy(texts[i].to, text, strlen(text) + 1);
    }
    return 0;
}

static int
open_directory(struct skein_cluster *cluster, const char *dir, char out_why[SKEIN_WHY_BYTES_MAX])
{
    char path[CLUSTER_PATH_BYTES];
    cluster->data_dir = mem_strdup(dir);
    snprintf(path, sizeof path, "%s/LOCK", dir);
    int rc = cluster_make_directory(dir);
    if (rc == 0)
        rc = cluster->lock = skein_file_open(path, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE, 0600);
    if (rc >= 0)
        rc = skein_file_lock(cluster->lock);
    if (rc == -EWOULDBLOCK)
        return cluster_explain(out_why, -SKEIN_EBUSY,
                               "%s is in use by another process; give each node its own", dir);
    return rc < 0 ? cluster_explain(out_why, rc, "%s: %s", dir, skein_error_text(rc)) : 0;
}

static int
open_key(struct skein_cluster *cluster, const struct skein_key *given,
         char out_why[SKEIN_WHY_BYTES_MAX])
{
    char path[CLUSTER_PATH_BYTES], id[SKEIN_PUBLIC_KEY_TEXT_BYTES];
    struct skein_cluster_member *self = &cluster->self.member;
    int rc = given ? 0 : -ENOENT;
    snprintf(path, sizeof path, "%s/node.key", cluster->data_dir ? cluster->data_dir : ".");
    if (given)
        cluster->key = *given;
    else if (cluster->data_dir)
        rc = skein_key_load_why(&cluster->key, path, NULL);
    if (rc == -ENOENT && (rc = skein_key_generate(&cluster->key)) == 0 && cluster->data_dir)
        rc = skein_key_store(&cluster->key, path);
    if (rc < 0)
        return cluster_explain(out_why, rc, "%s: %s", path, key_error_text(rc));
    self->id = cluster->key.public_key;
    if (!self->name[0])
        snprintf(self->name, sizeof self->name, "%.8s", skein_public_key_format(&self->id, id));
    return 0;
}

/* TLS accepts any key, because the admission check follows the handshake. */
static bool
admit_any(void *arg, const struct skein_identity *peer)
{
    return true;
}

static int
open_tls(struct skein_cluster *cluster, char out_why[SKEIN_WHY_BYTES_MAX])
{
    static const char *const protocols[] = {CLUSTER_ALPN_DISCOVERY, CLUSTER_ALPN_MESSAGE};
    char why[SKEIN_WHY_BYTES_MAX];
    struct skein_tls_options options = {.key = &cluster->key,
                                        .admit = admit_any,
                                        .protocols = protocols,
                                        .protocol_count = 2,
                                        .handshake_count_max = CLUSTER_HANDSHAKES_MAX / 4};
    int rc = skein_tls_open_why(&cluster->tls, &options, why);
    options.protocol_count = 1;
    for (int i = 0; rc == 0 && i < 2; i++, options.protocols++)
        rc = skein_tls_open_why(&cluster->dial_tls[i], &options, why);
    return rc < 0 ? cluster_explain(out_why, rc, "TLS: %s", why) : 0;
}

static int
bind_ports(struct skein_cluster *cluster, const struct skein_addr *addr)
{
    int listener = skein_socket_listen(addr, 1024);
    if (listener < 0)
        return listener;
    int rc = skein_socket_local_addr(listener, &cluster->bound);
    if (rc == 0)
        rc = cluster->udp =
            skein_datagram_open(&(struct skein_endpoint){.addr = cluster->bound}, NULL, NULL);
    if (rc < 0)
        skein_close(listener);
    else
        skein_acceptor_init(&cluster->acceptor, listener, CLUSTER_HANDSHAKES_MAX);
    return rc < 0 ? rc : 0;
}

static int
open_ports(struct skein_cluster *cluster, const struct skein_cluster_options *options,
           char out_why[SKEIN_WHY_BYTES_MAX])
{
    const char *listen = options->listen ? options->listen : "0.0.0.0:7301";
    struct skein_addr addr, *own = &cluster->self.member.addr;
    char reason[128] = "it needs an address and a port that others can connect to";
    if (net_addr_parse(listen, &addr, reason) < 0)
        return cluster_explain(out_why, -SKEIN_EINVALID, "listen %.100s: %s", listen, reason);
    if (options->advertise && (net_addr_parse(options->advertise, own, reason) < 0 ||
                               net_addr_is_unspecified(own) || own->port == 0))
        return cluster_explain(out_why, -SKEIN_EINVALID, "advertise %.100s: %s", options->advertise,
                               reason);
    /* The kernel may pick a TCP port whose number is in use for UDP, so try again. */
    int rc = bind_ports(cluster, &addr);
    for (int i = 0; i < 16 && rc == -EADDRINUSE && addr.port == 0; i++)
        rc = bind_ports(cluster, &addr);
    if (rc < 0)
        return cluster_explain(out_why, rc, "cannot listen for gossip on %.100s (TCP and UDP): %s",
                               listen, skein_error_text(rc));
    if (!options->advertise)
        *own = cluster->bound;
    cluster->reach = net_addr_is_unspecified(own) ? CLUSTER_REACH_NONE : CLUSTER_REACH_CONFIGURED;
    return 0;
}

static int
redeem_ticket(struct skein_cluster *cluster, const char *text, char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct cluster_invitation invitation;
    struct skein_stream *stream;
    struct bytes stored = {0};
    char addr[NET_ADDR_TEXT_BYTES];
    if (!cluster_ticket_parse(text, &invitation))
        return cluster_explain(out_why, -SKEIN_EINVALID,
                               "the ticket is incomplete, or not from skein_cluster_invite");
    discovery_add_hint(cluster->discovery, &invitation.addr);
    int rc = cluster->data_dir
                 ? cluster_file_load(cluster->data_dir, CLUSTER_KEY_FILE, &stored, out_why)
                 : -ENOENT;
    bool has_key = stored.count == DIGEST_BYTES;
    if (has_key)
        memcpy(cluster->cluster_key, stored.data, DIGEST_BYTES);
    bytes_unref(&stored);
    if (has_key || (rc < 0 && rc != -ENOENT))
        return rc;
    rc = cluster_dial(cluster, &invitation.addr, &invitation.issuer, CLUSTER_ALPN_DISCOVERY,
                      invitation.token, &stream, skein_deadline_in(10 * SECOND_NS));
    if (rc < 0)
        return cluster_explain(
            out_why, rc, "the ticket's issuer at %s: %s", net_addr_format(&invitation.addr, addr),
            rc == -SKEIN_EIDENTITY
                ? "the ticket has been used, has expired, or was issued before a restart"
                : skein_error_text(rc));
    skein_stream_close(stream);
    if (cluster->data_dir)
        rc = cluster_file_store(cluster->data_dir, CLUSTER_KEY_FILE,
                                bytes_borrow(cluster->cluster_key, DIGEST_BYTES));
    return rc < 0 ? cluster_explain(out_why, rc, "%s: %s", cluster->data_dir, skein_error_text(rc))
                  : 0;
}

static int
derive_keys(struct skein_cluster *cluster, const struct skein_cluster_options *options,
            char out_why[SKEIN_WHY_BYTES_MAX])
{
    char context[32 + SKEIN_CLUSTER_NAME_BYTES];
    int rc = options->ticket ? redeem_ticket(cluster, options->ticket, out_why) : 0;
    snprintf(context, sizeof context, "skein cluster %s", cluster->name);
    if (options->secret)
        digest_hmac_sha256(options->secret, secret_bytes(options), context, strlen(context),
                           cluster->cluster_key);
    digest_hmac_sha256(cluster->cluster_key, DIGEST_BYTES, "gossip", 6, cluster->packet_key);
    return rc;
}

static void
on_event(void *owner, enum gossip_event event, const struct gossip_node *member)
{
    struct skein_cluster *cluster = owner;
    cluster_on_event(cluster, event, member);
    discovery_add_hint(cluster->discovery, &member->addr);
    skein_wake_all(&cluster->senders);
}

/* Only a connection shows whether that process still runs. Twins refute each other all the time. */
static void
on_claimed(void *owner, const struct skein_addr *addr)
{
    struct skein_cluster *cluster = owner;
    if (skein_now_ns() < cluster->twin.next_dial_ns)
        return;
    cluster->twin.next_dial_ns = skein_deadline_in(TWIN_DIAL_NS);
    discovery_exchange_soon(cluster->discovery, addr);
}

static void
on_diverged(void *owner, const struct skein_addr *addr)
{
    discovery_exchange_soon(((struct skein_cluster *)owner)->discovery, addr);
}

static void
on_direct(void *owner, const struct skein_public_key *from, struct bytes data)
{
    struct skein_cluster *cluster = owner;
    if (data.count == 0)
        return;
    struct bytes body = bytes_borrow(data.data + 1, data.count - 1);
    if (data.data[0] == CLUSTER_TOPIC_FORMATION)
        founding_on_message(cluster, from, body);
    else if (cluster->on_topic)
        cluster->on_topic(cluster->topic_arg, (enum cluster_topic)data.data[0], body);
}

/* The timeout for exchanging member lists with a node is two probe intervals, within these limits.
 * That is enough, because an exchange takes four round trips (TCP, TLS, admission and the request),
 * and a probe interval lasts at least three round trips. */
#define EXCHANGE_NS_MIN (3 * SECOND_NS)
#define EXCHANGE_NS_MAX (10 * SECOND_NS)

static void
open_gossip(struct skein_cluster *cluster, const struct skein_cluster_options *options)
{
    struct gossip_options gossip = {
        .id = cluster->key.public_key,
        .incarnation = skein_wall_ns() / 1000,
        .seed = skein_random(),
        .probe_ns = options->probe_ns ? options->probe_ns : 500 * MS_NS,
        .forget_ns = options->forget_ns ? options->forget_ns : 3600 * SECOND_NS,
        .member_count_max = options->member_count_max ? options->member_count_max : 4096,
        .handler = {cluster, cluster_queue_packet, on_event, on_diverged, cluster_on_broadcast,
                    on_direct, on_claimed}};
    cluster->exchange_ns =
        amount_min(amount_max(2 * gossip.probe_ns, EXCHANGE_NS_MIN), EXCHANGE_NS_MAX);
    cluster->gossip = gossip_open(&gossip, skein_now_ns());
    cluster_announce(cluster);
}

#define ROW(name, help, kind, type, field)                               \
    {                                                                    \
        name, help, kind, offsetof(struct type, field), sizeof(uint64_t) \
    }

static void
add_metrics(struct skein_cluster *cluster)
{
    static const char *const states[] = {"alive", "suspect", "failed", "left"};
    static const struct skein_metric members =
        ROW("skein_cluster_members", "Nodes in the gossip member list, by state.", SKEIN_GAUGE,
            gossip_stats, member_counts);
    static const struct skein_metric gossip[] = {
        ROW("skein_cluster_gossip_sent_bytes_total", "Bytes of gossip packets, before encryption.",
            SKEIN_COUNTER, gossip_stats, sent_bytes),
        ROW("skein_cluster_refuted_total", "Rumours that this node had failed, which it refuted.",
            SKEIN_COUNTER, gossip_stats, refuted_count),
        ROW("skein_cluster_malformed_total", "Malformed packets and member lists from members.",
            SKEIN_COUNTER, gossip_stats, malformed_count),
        ROW("skein_cluster_overflow_total", "Members and broadcasts dropped at a limit.",
            SKEIN_COUNTER, gossip_stats, overflow_count),
        ROW("skein_cluster_health_score",
            "This node's local health score, from 0 to 8. Above 0, the node suspects its own "
            "connectivity.",
            SKEIN_GAUGE, gossip_stats, health_score),
    };
    static const struct skein_metric counts[] = {
        ROW("skein_cluster_undecryptable_total",
            "Datagrams that were not sealed with the cluster's key.", SKEIN_COUNTER, cluster_counts,
            undecryptable),
        ROW("skein_cluster_refused_total", "Connections refused for their secret or ticket.",
            SKEIN_COUNTER, cluster_counts, refused),
        ROW("skein_cluster_unsent_total", "Gossip packets that could not be sent.", SKEIN_COUNTER,
            cluster_counts, unsent),
        ROW("skein_cluster_exchanges_total", "Whole member lists received.", SKEIN_COUNTER,
            cluster_counts, exchanges),
    };
    struct skein_metrics *metrics = skein_shard_metrics();
    const struct gossip_stats *stats = gossip_stats(cluster->gossip);
    /* Errors are ignored, because a full metrics registry counts the metrics that it refuses. */
    for (uint32_t i = 0; i < GOSSIP_STATE_COUNT; i++) {
        struct skein_label label = {"state", states[i]};
        (void)!skein_metrics_add(metrics, &stats->member_counts[i], &members, 1, &label, 1);
    }
    (void)!skein_metrics_add(metrics, stats, gossip, BASE_COUNT_OF(gossip), NULL, 0);
    (void)!skein_metrics_add(metrics, &cluster->counts, counts, BASE_COUNT_OF(counts), NULL, 0);
}

static int
start_fibers(struct skein_cluster *cluster, char out_why[SKEIN_WHY_BYTES_MAX])
{
    static const struct {
        const char *name;
        void (*run)(void *arg);
    } fibers[] = {
        {"gossip-send", cluster_pump_run},      {"gossip-receive", cluster_receive_run},
        {"cluster-accept", cluster_accept_run}, {"cluster-address", cluster_address_run},
        {"discovery", discovery_run},           {"founding", founding_run},
    };
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < BASE_COUNT_OF(fibers); i++)
        rc =
            skein_spawn(&cluster->scope, fibers[i].name, fibers[i].run, cluster, SKEIN_STACK_LARGE);
    return rc < 0 ? cluster_explain(out_why, rc, "cannot start a fiber: %s", skein_error_text(rc))
                  : 0;
}

static int
start(struct skein_cluster *cluster, const struct skein_cluster_options *options,
      char out_why[SKEIN_WHY_BYTES_MAX])
{
    int rc;
    if ((rc = take_texts(cluster, options, out_why)) < 0 ||
        (options->data_dir && (rc = open_directory(cluster, options->data_dir, out_why)) < 0) ||
        (rc = open_key(cluster, options->key, out_why)) < 0 ||
        (rc = open_tls(cluster, out_why)) < 0 || (rc = open_ports(cluster, options, out_why)) < 0 ||
        (rc = founding_open(cluster, out_why)) < 0)
        return rc;
    open_gossip(cluster, options);
    add_metrics(cluster);
    if ((rc = discovery_open(cluster, options, out_why)) < 0 ||
        (rc = derive_keys(cluster, options, out_why)) < 0 ||
        (rc = post_open(cluster, options, out_why)) < 0)
        return rc;
    return start_fibers(cluster, out_why);
}

int
skein_gossip_cluster_open(struct skein_cluster **out_cluster,
                          const struct skein_cluster_options *options,
                          char out_why[SKEIN_WHY_BYTES_MAX])
{
    OPTIONS_CHECK(cluster_options, options, out_why);
    const char *wrong = objection(options);
    if (wrong)
        return cluster_explain(out_why, -SKEIN_EINVALID, "%s", wrong);
    if (sodium_init() < 0)
        return cluster_explain(out_why, -EIO, "libsodium cannot be initialized");
    struct skein_cluster *cluster = mem_zalloc(sizeof *cluster);
    OBJECT_OPEN(cluster);
    cluster->shard = skein_shard_current();
    cluster->lock = cluster->udp = cluster->acceptor.listener = -1;
    cluster->self.expect_count = options->expect_count;
    cluster->self.member.witness = options->witness;
    list_init(&cluster->outgoing);
    list_init(&cluster->events);
    skein_waitq_init(&cluster->pump_wake);
    skein_waitq_init(&cluster->event_wake);
    skein_waitq_init(&cluster->senders);
    cluster->twin.opened_ns = skein_now_ns();
    skein_entropy(&cluster->twin.process, sizeof cluster->twin.process);
    skein_scope_init(&cluster->scope);
    owner_hold_acquire(&cluster->hold, "skein_cluster_close");
    int rc = start(cluster, options, out_why);
    if (rc < 0)
        skein_cluster_close(cluster);
    else
        *out_cluster = cluster;
    return rc;
}

static void
close_gossip(struct skein_cluster *cluster)
{
    const struct gossip_stats *stats = gossip_stats(cluster->gossip);
    struct skein_cluster_event event;
    gossip_leave(cluster->gossip, skein_now_ns());
    cluster_flush_packets(cluster);
    while (cluster->event_count > 0)
        (void)!skein_cluster_event_next(cluster, &event, 0);
    for (uint32_t i = 0; i < GOSSIP_STATE_COUNT; i++)
        skein_metrics_remove(skein_shard_metrics(), &stats->member_counts[i]);
    skein_metrics_remove(skein_shard_metrics(), stats);
    skein_metrics_remove(skein_shard_metrics(), &cluster->counts);
    gossip_close(cluster->gossip);
}

void
skein_cluster_close(struct skein_cluster *cluster)
{
    OBJECT_CHECK_OR_NULL(cluster);
    if (!cluster)
        return;
    OWNER_CHECK(cluster->shard);
    skein_shield(true);
    skein_scope_cancel(&cluster->scope);
    skein_scope_join(&cluster->scope);
    post_close(cluster->post);
    discovery_close(cluster->discovery);
    founding_close(cluster->founding);
    if (cluster->gossip)
        close_gossip(cluster);
    skein_assert(cluster->outgoing_count == 0 && list_is_empty(&cluster->outgoing));
    skein_assert(list_is_empty(&cluster->events));
    skein_assert(cluster->data_dir || cluster->lock == -1);
    int handles[] = {cluster->udp, cluster->acceptor.listener, cluster->lock};
    for (size_t i = 0; i < BASE_COUNT_OF(handles); i++)
        if (handles[i] >= 0)
            skein_close(handles[i]);
    skein_shield(false);
    skein_tls_close(cluster->tls);
    skein_tls_close(cluster->dial_tls[0]);
    skein_tls_close(cluster->dial_tls[1]);
    owner_hold_release(&cluster->hold);
    mem_free(cluster->data_dir);
    sodium_memzero(cluster, sizeof *cluster);
    OBJECT_CLOSE(cluster);
    mem_free(cluster);
}
