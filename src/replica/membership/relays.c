/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/membership/relays.h"

#include <stdio.h>
#include <string.h>

#include "net/addr.h"
#include "replica/membership/peers.h"
#include "replica/membership/roster.h"
#include "skein/error.h"

static int
parse_relay(const char *text, struct replica_peer *out_relay, char out_why[256])
{
    const char *at = strchr(text, '@');
    char reason[128];
    *out_relay = (struct replica_peer){0};
    if (!at || skein_public_key_parse(&out_relay->key, text, (size_t)(at - text)) < 0 ||
        !replica_key_is_set(&out_relay->key))
        snprintf(out_why, 256, "KEY@HOST:PORT, with the relay's key as skein key show prints it");
    else if (replica_place_parse(at + 1, out_relay, reason) < 0)
        snprintf(out_why, 256, "KEY@HOST:PORT: %s", reason);
    else if (!out_relay->host[0] && net_addr_is_unspecified(&out_relay->addr))
        snprintf(out_why, 256, "KEY@HOST:PORT, with an address at which others reach the relay");
    else
        return 0;
    return -SKEIN_EINVALID;
}

static int
add_relay(struct replica_relays *relays, const struct replica_peer *relay, char out_why[256])
{
    const struct replica_peer *known = replica_relays_find(relays, &relay->key);
    if (known && roster_same_place(known, relay))
        return 0;
    if (known) {
        snprintf(out_why, 256, "a new relay: give each key one address or host name");
        return -SKEIN_EINVALID;
    }
    if (relays->count == REPLICA_RELAYS_MAX) {
        snprintf(out_why, 256, "within the limit of %d relays", REPLICA_RELAYS_MAX);
        return -SKEIN_EINVALID;
    }
    relays->list[relays->count++] = *relay;
    return 0;
}

int
replica_relays_parse(const char *text, struct replica_relays *relays, char out_why[256])
{
    static const char separators[] = ", \t\r\n";
    int rc;
    text += strspn(text, separators);
    do {
        struct replica_peer relay;
        char one[384];
        size_t bytes = strcspn(text, separators);
        snprintf(one, sizeof one, "%.*s", (int)(bytes < sizeof one ? bytes : sizeof one), text);
        rc = parse_relay(one, &relay, out_why);
        if (rc == 0)
            rc = add_relay(relays, &relay, out_why);
        text += bytes + strspn(text + bytes, separators);
    } while (rc == 0 && *text);
    return rc;
}

const struct replica_peer *
replica_relays_find(const struct replica_relays *relays, const struct skein_public_key *key)
{
    for (uint32_t i = 0; i < relays->count; i++)
        if (skein_public_key_equal(&relays->list[i].key, key))
            return &relays->list[i];
    return NULL;
}

bool
replica_peer_needs_relay(const struct replica_peer *peer)
{
    return peer->addr.port == 0 && !peer->host[0] && net_addr_is_unspecified(&peer->addr) &&
           replica_key_is_set(&peer->key);
}

const struct replica_peer *
replica_find_relay_user(const struct replica_peer *peers, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        if (replica_peer_needs_relay(&peers[i]))
            return &peers[i];
    return NULL;
}
