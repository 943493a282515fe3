/* SPDX-License-Identifier: Apache-2.0 */
#include "node/keys.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/units.h"
#include "config/origin.h"
#include "core/io/text_file.h"
#include "net/identity/key_error.h"
#include "node/node.h"
#include "obs/log.h"
#include "replica/keys/join.h"
#include "replica/membership/identity.h"
#include "skein/file.h"
#include "skein/memory.h"

#define TICKET_FILE_BYTES_MAX (4 * TICKET_TEXT_BYTES)

bool
node_keys_has_ticket(const struct node_keys *keys)
{
    return keys->ticket_text || keys->ticket_path;
}

static int
load_key(const char *flag, const char *path, struct skein_key *out_key, char out_why[512])
{
    int rc = skein_key_load_why(out_key, path, NULL);
    if (rc < 0)
        snprintf(out_why, 512, "%s %.300s: %s%s", flag, path, key_error_text(rc),
                 rc == -ENOENT ? "; skein key new makes one" : "");
    return rc;
}

static int
load_or_make_key(const char *dir, struct skein_key *out_key, char out_why[512])
{
    char path[4200];
    snprintf(path, sizeof path, "%s/node.key", dir);
    int rc = skein_key_load_why(out_key, path, NULL);
    if (rc == -ENOENT) {
        rc = skein_file_mkdir(dir, 0700);
        if (rc == 0 || rc == -EEXIST)
            rc = skein_key_generate(out_key);
        if (rc == 0)
            rc = skein_key_store(out_key, path);
    }
    if (rc < 0)
        snprintf(out_why, 512, "%.300s: %s; give another --data directory, or a --key", path,
                 key_error_text(rc));
    return rc;
}

static int
read_ticket(struct node_keys *keys, struct ticket *out_ticket, char out_why[512])
{
    struct text_file file;
    if (keys->ticket_text)
        return ticket_parse(keys->ticket_text, strlen(keys->ticket_text), out_ticket, &keys->ticket,
                            out_why);
    int rc = text_file_load(&file, keys->ticket_path, TICKET_FILE_BYTES_MAX, TEXT_FILE_LINES);
    if (rc < 0) {
        snprintf(out_why, 512, "--ticket-file %.300s: %s", keys->ticket_path, file.why);
        return rc == -SKEIN_EFORMAT ? -SKEIN_EINVALID : rc;
    }
    rc = ticket_parse(file.text, file.bytes, out_ticket, &keys->ticket, out_why);
    text_file_deinit(&file);
    return rc;
}

/*
 * Checks by cluster id that the directory belongs to the ticket's cluster, because two clusters may
 * share a name. A recovered directory is exempt: recovery changes the id, while the node still
 * starts with its old ticket.
 */
static int
check_cluster(const char *dir, const struct ticket *ticket, char out_why[512])
{
    struct identity identity;
    char why[512];
    if (identity_read(dir, &identity, why) < 0 || identity.state == BOOTSTRAP_UNINITIALIZED ||
        identity.recovered ||
        !memcmp(identity.map.cluster, ticket->cluster, sizeof ticket->cluster))
        return 0;
    snprintf(out_why, 512,
             "%.300s: belongs to a different cluster than the ticket; give the ticket of this "
             "node's first start, or an empty directory",
             dir);
    return -SKEIN_EIDENTITY;
}

/* Adds the ticket's relays. If a flag names the same relay, the flag's address wins. */
static void
add_relays(struct replica_relays *relays, const struct replica_relays *more)
{
    for (uint32_t i = 0; i < more->count && relays->count < REPLICA_RELAYS_MAX; i++) {
        if (replica_relays_find(relays, &more->list[i].key))
            continue;
        relays->tcp_ports[relays->count] = more->tcp_ports[i];
        relays->list[relays->count++] = more->list[i];
    }
}

/* Adopts the ticket's tick length and election ticks, unless the node sets either of them. The two
 * go together, because their product is the election timeout. */
static void
adopt_timing(struct node_settings *settings, const struct ticket *ticket)
{
    struct skein_config *config = settings->config;
    if (!ticket->tick_ns || !config || config_is_given(config, "tick-ms") ||
        config_is_given(config, "election-ticks"))
        return;
    if (settings->replica.tick_ns != ticket->tick_ns)
        config_note_in_force(config, "tick-ms", ticket->tick_ns / MS_NS, SKEIN_CONFIG_DERIVED);
    config_note_in_force(config, "election-ticks", ticket->election_ticks, SKEIN_CONFIG_DERIVED);
    settings->replica.tick_ns = ticket->tick_ns;
    settings->replica.election_ticks = ticket->election_ticks;
}

static int
follow_ticket(struct node *node, char out_why[512])
{
    struct node_settings *settings = node->settings;
    struct node_keys *keys = &settings->keys;
    struct replica_options *replica = &settings->replica;
    struct ticket ticket;
    int rc = read_ticket(keys, &ticket, out_why);
    if (rc == 0)
        rc = join_peers(&ticket, &settings->peers, out_why);
    if (rc < 0)
        return rc;
    add_relays(&keys->relays, &ticket.relays);
    adopt_timing(settings, &ticket);
    memcpy(keys->cluster_name, ticket.name, sizeof keys->cluster_name);
    snprintf(keys->data_dir, sizeof keys->data_dir, "skein-node-%u", ticket.invited.node);
    replica->cluster_name = keys->cluster_name;
    replica->node = ticket.invited.node;
    replica->group_count = ticket.group_count;
    replica->join = true;
    replica->ticket = keys->ticket;
    if (!replica->data_dir)
        replica->data_dir = keys->data_dir;
    if (keys->transport == SKEIN_PEER_DEFAULT && ticket.over_tcp)
        keys->transport = SKEIN_PEER_TLS;
    /* Offset the client port by the node number, as skein dev does, so that several nodes can share
     * a host: node 4 serves on port 7004. */
    if (!keys->listen_given && replica->node - 1 <= UINT16_MAX - (uint32_t)settings->listen.port)
        settings->listen.port += (uint16_t)(replica->node - 1);
    /* Check the settings and the directory before a key is created in the directory. */
    rc = node_settings_check(settings, out_why);
    if (rc == 0)
        rc = node->service->check_directory(node, out_why);
    return rc < 0 ? rc : check_cluster(replica->data_dir, &ticket, out_why);
}

/* Refuses to start without a key in a directory that was created with --discover. Such a node's key
 * is not named by any flag, so it would not be loaded, and the node would send plaintext that its
 * peers reject. */
static int
check_not_discovered(const char *dir, char out_why[512])
{
    char path[4200];
    struct skein_stat stat;
    snprintf(path, sizeof path, "%.4000s/cluster/seat", dir);
    if (skein_file_stat(path, &stat) < 0)
        return 0;
    snprintf(out_why, 512,
             "%.300s belongs to a node that was started with --discover; start it that way, or "
             "give an empty directory",
             dir);
    return -SKEIN_EIDENTITY;
}

/* If --relay names this node's own key, checks that the relay's port is this node's port in
 * --peers. The check is skipped with --peer-listen, because a router may then forward a different
 * port to this node. */
static int
check_own_relay(const struct node_settings *settings, char out_why[512])
{
    const struct node_keys *keys = &settings->keys;
    const struct replica_peer *own = replica_relays_find(&keys->relays, &keys->key.public_key);
    for (uint32_t i = 0; own && !settings->peer_listen.port && i < settings->peers.count; i++) {
        uint16_t port = settings->peers.list[i].addr.port;
        if (settings->peers.list[i].node != settings->replica.node || port == 0 ||
            port == own->addr.port)
            continue;
        snprintf(out_why, 512,
                 "--relay has this node's key and the port %u, but a node relays on its peer "
                 "port, which is %u; give both the same port",
                 own->addr.port, port);
        return -SKEIN_EINVALID;
    }
    return 0;
}

int
node_keys_load(struct node *node, char out_why[512])
{
    struct node_settings *settings = node->settings;
    struct node_keys *keys = &settings->keys;
    char text[SKEIN_PUBLIC_KEY_TEXT_BYTES];
    if (!keys->key_path && !node_keys_has_ticket(keys))
        return settings->discovery.discover
                   ? 0
                   : check_not_discovered(settings->replica.data_dir, out_why);
    int rc = node_keys_has_ticket(keys) ? follow_ticket(node, out_why) : 0;
    if (rc == 0)
        rc = keys->key_path ? load_key("--key", keys->key_path, &keys->key, out_why)
                            : load_or_make_key(settings->replica.data_dir, &keys->key, out_why);
    if (rc == 0 && keys->previous_path)
        rc = load_key("--previous-key", keys->previous_path, &keys->previous, out_why);
    if (rc == 0)
        rc = check_own_relay(settings, out_why);
    if (rc < 0 || settings->discovery.discover)
        return rc;
    obs_log(OBS_INFO, "serve", "identity", "node=%u key=%s data=%.200s", settings->replica.node,
            skein_public_key_format(&keys->key.public_key, text), settings->replica.data_dir);
    return 0;
}

void
node_keys_apply(struct node_settings *settings, struct link_tcp_options *link)
{
    struct node_keys *keys = &settings->keys;
    if (!replica_key_is_set(&keys->key.public_key))
        return;
    link->key = &keys->key;
    link->previous_key = keys->previous_path ? &keys->previous : NULL;
    link->relays = &keys->relays;
    link->data_dir = settings->replica.data_dir;
    link->migrating = keys->migrate;
    link->over_tcp = keys->transport == SKEIN_PEER_TLS;
    /* Forget the resolved addresses of peers that have host names. A migration to keys keeps the
     * addresses, because its member list may predate support for host names. */
    for (uint32_t i = 0; i < settings->peers.count && !keys->migrate && !keys->ticket.count; i++) {
        struct replica_peer *peer = &settings->peers.list[i];
        if (peer->node == link->node && !link->listen) {
            keys->listen = peer->addr;
            link->listen = &keys->listen;
        }
        if (peer->host[0])
            peer->addr = (struct skein_addr){.port = peer->addr.port};
    }
}

void
node_keys_deinit(struct node_keys *keys)
{
    skein_key_wipe(&keys->key);
    skein_key_wipe(&keys->previous);
    bytes_unref(&keys->ticket);
}
