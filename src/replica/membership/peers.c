/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/membership/peers.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/host_port.h"
#include "net/addr.h"
#include "replica/membership/relays.h"
#include "replica/membership/roster.h"
#include "skein/error.h"

bool
replica_host_is_valid(const char *name, size_t bytes)
{
    bool letters = false;
    for (size_t i = 0; i < bytes; i++) {
        char c = name[i];
        bool letter = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
        if (!letter && !(c >= '0' && c <= '9') && c != '-' && c != '_' && c != '.')
            return false;
        letters |= letter;
    }
    return letters && bytes < REPLICA_HOST_BYTES;
}

int
replica_place_parse(const char *text, struct replica_peer *peer, char out_reason[128])
{
    char with_port[32];
    struct host_port parts = host_port_split(text);
    size_t host_bytes = parts.port_text.data ? parts.written.count : 0;
    int rc = net_addr_parse(text, &peer->addr, out_reason);
    memset(peer->host, 0, sizeof peer->host);
    if (replica_key_is_set(&peer->key) && strcmp(text, REPLICA_PLACE_RELAY) == 0) {
        peer->addr = (struct skein_addr){0};
        return 0;
    }
    if (rc < 0 && host_bytes >= REPLICA_HOST_BYTES) {
        snprintf(out_reason, 128, "a host name has at most %d bytes", REPLICA_HOST_BYTES - 1);
    } else if (rc < 0 && replica_host_is_valid(text, host_bytes)) {
        snprintf(with_port, sizeof with_port, "[::]%.20s", text + host_bytes);
        rc = net_addr_parse(with_port, &peer->addr, out_reason);
        memcpy(peer->host, text, host_bytes);
    }
    if (rc < 0 || peer->addr.port != 0)
        return rc;
    snprintf(out_reason, 128, "the port must be 1 to 65535");
    return -SKEIN_EINVALID;
}

const char *
replica_place_format(const struct replica_peer *peer, char out[REPLICA_PLACE_BYTES])
{
    if (replica_peer_needs_relay(peer))
        return memcpy(out, REPLICA_PLACE_RELAY, sizeof REPLICA_PLACE_RELAY);
    if (!peer->host[0])
        return net_addr_format(&peer->addr, out);
    snprintf(out, REPLICA_PLACE_BYTES, "%s:%u", peer->host, peer->addr.port);
    return out;
}

int
replica_peer_parse(const char *text, size_t bytes, bool bare, struct replica_peer *out_peer,
                   char out_why[256])
{
    char one[384], reason[128], *end = one;
    snprintf(one, sizeof one, "%.*s", (int)(bytes < sizeof one ? bytes : sizeof one), text);
    unsigned long number = one[0] >= '1' && one[0] <= '9' ? strtoul(one, &end, 10) : 0;
    if (number == 0 || number > 65535 || (*end != '=' && !(bare && *end == '\0'))) {
        snprintf(out_why, 256, "a list like 1=127.0.0.1:7101,2=127.0.0.1:7102: at \"%.40s\"", one);
        return -SKEIN_EINVALID;
    }
    *out_peer = (struct replica_peer){.node = (uint32_t)number};
    if (*end++ == '\0')
        return 0;
    const char *at = strchr(end, '@');
    struct skein_public_key key;
    if (!at && skein_public_key_parse(&key, end, strlen(end)) == 0 && replica_key_is_set(&key)) {
        out_peer->key = key;
        return 0;
    }
    if (at && (skein_public_key_parse(&out_peer->key, end, (size_t)(at - end)) < 0 ||
               !replica_key_is_set(&out_peer->key))) {
        snprintf(
            out_why, 256,
            "a list with a public key before each @, as skein key show prints it: at \"%.40s\"",
            one);
        return -SKEIN_EINVALID;
    }
    if (replica_place_parse(at ? at + 1 : end, out_peer, reason) == 0)
        return 0;
    snprintf(out_why, 256, "a list of addresses with ports: at \"%.40s\": %s", at ? at + 1 : one,
             reason);
    return -SKEIN_EINVALID;
}

static int
parse_peer(const char *text, size_t bytes, bool bare, struct replica_peers *peers,
           char out_why[256])
{
    if (peers->count == REPLICA_NODES_MAX) {
        snprintf(out_why, 256, "a list of at most %d nodes", REPLICA_NODES_MAX);
        return -SKEIN_EINVALID;
    }
    struct replica_peer *peer = &peers->list[peers->count];
    int rc = replica_peer_parse(text, bytes, bare, peer, out_why);
    if (rc < 0)
        return rc;
    for (uint32_t i = 0; i < peers->count; i++) {
        const struct replica_peer *other = &peers->list[i];
        bool same_key =
            replica_key_is_set(&peer->key) && skein_public_key_equal(&peer->key, &other->key);
        if (other->node == peer->node || (peer->addr.port && peer_same_place(other, peer)) ||
            same_key) {
            snprintf(out_why, 256, "a list with each %s once: at \"%.*s\"",
                     same_key ? "key" : "node and address", (int)(bytes < 40 ? bytes : 40), text);
            return -SKEIN_EINVALID;
        }
    }
    peers->count++;
    return 0;
}

static int
parse_list(const char *text, bool bare, struct replica_peers *out_peers, char out_why[256])
{
    struct replica_peers peers = {.count = 0};
    for (;;) {
        size_t bytes = strcspn(text, ",");
        int rc = parse_peer(text, bytes, bare, &peers, out_why);
        if (rc < 0)
            return rc;
        if (text[bytes] == '\0')
            break;
        text += bytes + 1;
    }
    *out_peers = peers;
    return 0;
}

int
replica_peers_parse(const char *text, struct replica_peers *out_peers, char out_why[256])
{
    return parse_list(text, false, out_peers, out_why);
}

int
replica_peers_parse_some(const char *text, struct replica_peers *out_peers, char out_why[256])
{
    return parse_list(text, true, out_peers, out_why);
}

int
replica_peers_check_keys(const struct replica_peers *peers, uint32_t node, bool has_key,
                         bool migrating, char out_why[256])
{
    for (uint32_t i = 0; i < peers->count; i++) {
        const struct replica_peer *peer = &peers->list[i];
        bool listed = replica_key_is_set(&peer->key);
        bool local = !peer->host[0] && net_addr_is_loopback(&peer->addr);
        if (listed && !has_key)
            snprintf(out_why, 256, "node %u has a key, so this node needs one too", peer->node);
        else if (!listed && has_key && peer->node != node && (migrating || !local))
            snprintf(out_why, 256,
                     "node %u has no key: write it as %u=KEY@ADDR:PORT, with the key that skein "
                     "key show prints",
                     peer->node, peer->node);
        else
            continue;
        return -SKEIN_EINVALID;
    }
    return 0;
}

const struct skein_addr *
replica_peers_beyond_loopback(const struct replica_peer *peers, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        /* Skip unresolved host names. The link checks their addresses whenever it resolves them. */
        bool is_unresolved = peers[i].host[0] && net_addr_is_unspecified(&peers[i].addr);
        if (!is_unresolved && !net_addr_is_loopback(&peers[i].addr))
            return &peers[i].addr;
    }
    return NULL;
}
