/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_TRANSPORT_BUILTIN_H
#define MSG_TRANSPORT_BUILTIN_H

#include "skein/dns.h"
#include "skein/msg_transport.h"

/* The transports that skein_msg_transport_find knows, and what they share. */

extern const struct skein_msg_transport *const msg_websocket_transports[2]; /* ws, wss */
extern const struct skein_msg_transport msg_transport_inproc;
extern const struct skein_msg_transport msg_transport_ipc, msg_transport_abstract;
extern const struct skein_msg_transport msg_transport_quic;
extern const struct skein_msg_transport msg_transport_tcp, msg_transport_tcp4, msg_transport_tcp6;
extern const struct skein_msg_transport msg_transport_tls, msg_transport_tls_tcp;

/* msg_transport_is_builtin - whether @transport is Skein's, and not the application's. */
bool msg_transport_is_builtin(const struct skein_msg_transport *transport);

/* msg_address_is_literal - whether @host is an IP address, "localhost" or "*", and which one. The
 * zone of an IPv6 address is the name or the number of an interface. */
bool msg_address_is_literal(const char *host, uint16_t port, struct skein_addr *out_addr);

/* msg_address_check_ipv6 - explain why @host is unusable, if it looks like an IPv6 address. This is
 * for each attempt, because an interface may appear later. */
int msg_address_check_ipv6(const char *host, char *out_why) SKEIN_MUST_CHECK;

/* msg_address_literal_in - the same, where "localhost" and "*" are of @family if that is IPv6. */
bool msg_address_literal_in(const char *host, uint16_t port, enum skein_dns_family family,
                            struct skein_addr *out_addr);

/* msg_address_literals - the same as a list, where "localhost" may have both families. */
bool msg_address_literals(const char *host, uint16_t port, enum skein_dns_family family,
                          struct skein_dns_addresses *out_found);

bool msg_address_has_family(const struct skein_addr *addr, enum skein_dns_family family);

/* msg_address_resolve_in - skein_msg_address_resolve, to all addresses of @family. */
int msg_address_resolve_in(const struct skein_msg_place *place, enum skein_dns_family family,
                           struct skein_dns_addresses *out_found, char *out_why,
                           uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* msg_address_resolver - the socket's resolver, opened on first use. May suspend. */
int msg_address_resolver(struct skein_msg_socket *socket,
                         struct skein_dns **out_dns) SKEIN_MUST_CHECK;

#endif
