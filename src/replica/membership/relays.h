/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_RELAYS_H
#define REPLICA_RELAYS_H

#include "peer/place.h"

/* The list of relays, and checks for nodes that have no address and so are reached by their key
 * through a relay (docs/design/nodes.md). */

/* The text that is shown instead of an address for a node that has none. */
#define REPLICA_PLACE_RELAY "relay"
#define REPLICA_RELAY_PLACE_BYTES (REPLICA_HOST_BYTES + sizeof ":65535/tcp=65535" + 2)

/* replica_relays_parse - add the relays of "KEY@HOST:PORT[/tcp=PORT],..." to @relays.
 * **Returns** 0; -SKEIN_EINVALID, with what was expected in @out_why. */
int replica_relays_parse(const char *text, struct replica_relays *relays,
                         char out_why[256]) SKEIN_MUST_CHECK;
/*
 * replica_relays_parse_place, replica_relays_format_place - parse or format the address of relay
 * @index as "HOST:PORT[/tcp=PORT]".
 * **Returns**: parsing returns 0, or -SKEIN_EINVALID with the reason in @out_why. Formatting
 * returns @out.
 */
int replica_relays_parse_place(const char *text, struct replica_relays *relays, uint32_t index,
                               char out_why[128]) SKEIN_MUST_CHECK;
const char *replica_relays_format_place(const struct replica_relays *relays, uint32_t index,
                                        char out[REPLICA_RELAY_PLACE_BYTES]);

/* replica_find_relay_user - the first of @count @peers that needs a relay, or NULL. */
const struct replica_peer *replica_find_relay_user(const struct replica_peer *peers,
                                                   uint32_t count);

#endif
