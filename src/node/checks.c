/* SPDX-License-Identifier: Apache-2.0 */
/* Checks the rules that involve several options, which a single row of the option table cannot
 * check. None of these checks needs a running node. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cluster/gossip/discovery/source.h"
#include "config/origin.h"
#include "net/addr.h"
#include "node/settings.h"
#include "peer/timeouts.h"
#include "replica/membership/relays.h"

static const char *
object_to_discovery(const struct node_settings *settings)
{
    const struct node_discovery *cluster = &settings->discovery;
    const struct replica_options *replica = &settings->replica;
    if (replica->witness && !replica->join && settings->peers.count == 1)
        return "--witness: a witness cannot lead, so --peers needs full members too";
    if (!cluster->discover)
        return cluster->expect_count || cluster->secret_path || cluster->gossip.port ||
                       cluster->learner
                   ? "--expect, --secret-file, --gossip and --spare-learner need --discover"
                   : NULL;
    /* Once discovery is running, skip the remaining checks. They would mistake the node number and
     * the peers that discovery has assigned for flags. */
    if (cluster->reconciler)
        return NULL;
    if (replica->node || settings->peers.count || node_keys_has_ticket(&settings->keys))
        return "--discover finds the node's number and peers: leave out --node, --peers and "
               "--ticket";
    if (settings->keys.previous_path || settings->keys.migrate)
        return "--discover cannot be combined with --previous-key or --migrate-to-keys";
    if (!cluster->secret_path)
        return "--discover needs --secret-file FILE; make one with: openssl rand -hex 32";
    if (!cluster->expect_count && !replica->join)
        return "--discover needs --expect N, the number of voters, or --join";
    if (replica->witness && cluster->learner)
        return "a witness holds no data: leave out --witness or --spare-learner";
    if (replica->witness && cluster->expect_count && cluster->expect_count < 3)
        return "--witness needs --expect 3 or more, because witnesses must be a minority";
    if (cluster->gossip.port && cluster->gossip.port <= 200 && !settings->peer_listen.port)
        return "--gossip with a port up to 200 needs --peer-listen, because the default peer port "
               "is 200 lower";
    return NULL;
}

static int
check_discovery(const struct node_settings *settings, char out_why[SKEIN_WHY_BYTES_MAX])
{
    const char *objection = object_to_discovery(settings);
#ifdef SKEIN_HAVE_CLUSTER
    struct sources sources;
    char why[SKEIN_WHY_BYTES_MAX];
    if (!objection && settings->discovery.discover &&
        sources_parse(settings->discovery.discover, &sources, why) < 0) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "--%.250s", why);
        return -SKEIN_EINVALID;
    }
#endif
    if (objection)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%s", objection);
    return objection ? -SKEIN_EINVALID : 0;
}

static const char *
object_to_keys(const struct node_settings *settings)
{
    const struct node_keys *keys = &settings->keys;
    const struct replica_options *replica = &settings->replica;
    if (keys->ticket_text && keys->ticket_path)
        return "give --ticket or --ticket-file, not both";
    if (node_keys_has_ticket(keys))
        return replica->node || settings->peers.count
                   ? "a ticket names the node and its peers: leave out --node and --peers"
                   : NULL;
    if (!replica->node)
        return "--node N is required";
    if (!settings->peers.count)
        return "--peers LIST is required";
    if (!replica->data_dir)
        return "--data DIR is required";
    if (!keys->key_path && (keys->previous_path || keys->transport || keys->migrate))
        return "--previous-key, --peer-transport and --migrate-to-keys need --key FILE";
    return NULL;
}

static int
check_keys(const struct node_settings *settings, char out_why[SKEIN_WHY_BYTES_MAX])
{
    const struct node_keys *keys = &settings->keys;
    struct replica_peers peers = settings->peers;
    char why[SKEIN_WHY_BYTES_MAX];
    if (keys->ticket.count || settings->discovery.discover)
        return 0; /* The remaining settings come from the ticket or from the other nodes. */
    const char *objection = object_to_keys(settings);
    if (objection) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%s", objection);
        return -SKEIN_EINVALID;
    }
    for (uint32_t i = 0; keys->key_path && i < peers.count; i++) {
        if (strlen(settings->names.of[i]) >= REPLICA_HOST_BYTES) {
            snprintf(out_why, SKEIN_WHY_BYTES_MAX,
                     "--peers: with keys, a host name has at most %d bytes",
                     REPLICA_HOST_BYTES - 1);
            return -SKEIN_EINVALID;
        }
    }
    int rc = replica_peers_check_keys(&peers, settings->replica.node, keys->key_path != NULL,
                                      keys->migrate, why);
    if (rc < 0)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "--peers: %.200s%s", why,
                 keys->key_path ? "" : " (--key FILE)");
    return rc;
}

static int
check_relays(const struct node_settings *settings, char out_why[SKEIN_WHY_BYTES_MAX])
{
    const struct node_keys *keys = &settings->keys;
    const struct replica_peer *user =
        replica_find_relay_user(settings->peers.list, settings->peers.count);
    if (keys->relays.count == 0 && !user)
        return 0;
    if (keys->relays.count == 0)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX,
                 "node %u has no address, so this node needs --relay KEY@HOST:PORT", user->node);
    else if (settings->discovery.discover)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX,
                 "--relay cannot be combined with --discover, whose gossip needs addresses; use "
                 "--peers or a ticket");
    else if (keys->transport == SKEIN_PEER_TLS)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX,
                 "--relay, or a ticket with relays, cannot be combined with --peer-transport tls, "
                 "because a relay carries only QUIC; change the transport to quic");
    else if (!keys->key_path && !node_keys_has_ticket(keys))
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "--relay needs --key FILE or a ticket");
    else
        return 0;
    return -SKEIN_EINVALID;
}

static int
check_self(const struct node_settings *settings, char out_why[SKEIN_WHY_BYTES_MAX])
{
    uint32_t node = settings->replica.node;
    bool listed = node == 0 || settings->peers.count == 0;
    for (uint32_t i = 0; i < settings->peers.count; i++)
        listed |= settings->peers.list[i].node == node;
    if (listed)
        return 0;
    snprintf(out_why, SKEIN_WHY_BYTES_MAX, "--node %" PRIu32 " is not listed in --peers", node);
    return -SKEIN_EINVALID;
}

static int
check_lease(const struct node_settings *settings, char out_why[SKEIN_WHY_BYTES_MAX])
{
    if (!settings->replica.lease_drift_ppm || settings->replica.election_ticks >= 3)
        return 0;
    snprintf(out_why, SKEIN_WHY_BYTES_MAX,
             "--lease-drift-ppm needs --election-ticks of at least 3");
    return -SKEIN_EINVALID;
}

static int
check_admin(const struct node_settings *settings, char out_why[SKEIN_WHY_BYTES_MAX])
{
    const struct node_admin *admin = &settings->admin;
    if (!admin->tls_certificate_file != !admin->tls_key_file)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX,
                 "give both --http-tls-cert and --http-tls-key, or neither");
    else if (admin->tls_certificate_file && !admin->has_http)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "--http-tls-cert needs --http ADDR:PORT");
    else if (admin->password_file && (settings->allow_open_node || settings->allow_anonymous_admin))
        snprintf(out_why, SKEIN_WHY_BYTES_MAX,
                 "--http-password-file contradicts %s; remove one of them",
                 settings->allow_open_node ? "--allow-open-node" : "--allow-anonymous-admin");
    else
        return 0;
    return -SKEIN_EINVALID;
}

static int
check_plaintext(const struct node_settings *settings, char out_why[SKEIN_WHY_BYTES_MAX])
{
    char text[NET_ADDR_TEXT_BYTES];
    bool keyed = (settings->keys.key_path || node_keys_has_ticket(&settings->keys)) &&
                 !settings->keys.migrate;
    if (settings->allow_plaintext || keyed || settings->discovery.discover)
        return 0;
    const struct skein_addr *open_addr =
        replica_peers_beyond_loopback(settings->peers.list, settings->peers.count);
    bool is_listen =
        !open_addr && settings->peer_listen.port && !net_addr_is_loopback(&settings->peer_listen);
    if (is_listen)
        open_addr = &settings->peer_listen;
    if (!open_addr)
        return 0;
    snprintf(out_why, SKEIN_WHY_BYTES_MAX,
             "%s: %s is not loopback, and nothing is encrypted or authenticated; on a network that "
             "you trust give --allow-plaintext, or use keys (--key)",
             is_listen ? "--peer-listen" : "--peers", net_addr_format(open_addr, text));
    return -SKEIN_EINVALID;
}

static int
check_partitions(const struct node_settings *settings, char out_why[SKEIN_WHY_BYTES_MAX])
{
    const char *why = NULL;
    if (settings->partitions.zone && strpbrk(settings->partitions.zone, " \t\r\n") &&
        !settings->discovery.discover)
        why = "--zone: the name must not contain spaces";
    else if (!settings->partitions.is_data_node)
        return 0;
    else if (settings->discovery.discover || node_keys_has_ticket(&settings->keys) ||
             settings->replica.witness || settings->replica.join)
        why = "--data-node: --discover, --ticket, --witness and --join are for members";
    else if (settings->peers.count == 1)
        why = "--data-node: --peers needs this node and at least one member";
    if (why)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "%s", why);
    return why ? -SKEIN_EINVALID : 0;
}

int
node_refuse_open_port(const char *flag, const struct skein_addr *addr, const char *fix,
                      char out_why[SKEIN_WHY_BYTES_MAX])
{
    char text[NET_ADDR_TEXT_BYTES];
    snprintf(out_why, SKEIN_WHY_BYTES_MAX,
             "%s: %s is not loopback and is open to anybody; %son a network that you trust give "
             "--allow-unauthenticated",
             flag, net_addr_format(addr, text), fix);
    return -SKEIN_EINVALID;
}

static int
check_metrics(const struct node_settings *settings, char out_why[SKEIN_WHY_BYTES_MAX])
{
    char text[NET_ADDR_TEXT_BYTES];
    if (!settings->metrics.on || settings->allow_open_metrics || settings->allow_unauthenticated ||
        net_addr_is_loopback(&settings->metrics.addr))
        return 0;
    snprintf(out_why, SKEIN_WHY_BYTES_MAX,
             "--metrics: %s is not loopback and is open to anybody; to permit that, give "
             "--allow-open-metrics",
             net_addr_format(&settings->metrics.addr, text));
    return -SKEIN_EINVALID;
}

/* The checks are independent of each other, so that all their problems can be reported at once. A
 * node with a ticket has no peers yet, and is checked again when the ticket has been read. */
static int (*const checks[])(const struct node_settings *settings,
                             char out_why[SKEIN_WHY_BYTES_MAX]) = {
    check_discovery, check_keys,      check_self,       check_lease,  check_metrics,
    check_admin,     check_plaintext, check_partitions, check_relays,
};

static void
derive(struct node_settings *settings)
{
    settings->replica.peers = settings->peers.list;
    settings->replica.peer_count = settings->peers.count;
}

int
node_settings_check(struct node_settings *settings, char out_why[SKEIN_WHY_BYTES_MAX])
{
    int rc = 0;
    derive(settings);
    for (size_t i = 0; i < BASE_COUNT_OF(checks) && rc == 0; i++)
        rc = checks[i](settings, out_why);
    return rc;
}

void
node_settings_complain(struct skein_config *config, void *settings)
{
    char why[SKEIN_WHY_BYTES_MAX];
    derive(settings);
    for (size_t i = 0; i < BASE_COUNT_OF(checks); i++)
        if (checks[i](settings, why) < 0)
            config_complain_builtin(config, why);
}

uint64_t
node_command_timeout_ns(const struct node_settings *settings)
{
    const struct replica_options *replica = &settings->replica;
    if (!settings->config || !config_is_default(settings->config, "command-timeout-ms"))
        return settings->command_timeout_ns;
    return timeout_for(TIMEOUT_COMMAND, replica->election_ticks * replica->tick_ns, 0);
}
