/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_TRANSPORT_BUILTIN_H
#define MSG_TRANSPORT_BUILTIN_H

#include "skein/msg_transport.h"

/* The transports that skein_msg_transport_find knows, and what they share. */

extern const struct skein_msg_transport msg_transport_ws, msg_transport_wss;
extern const struct skein_msg_transport msg_transport_inproc;
extern const struct skein_msg_transport msg_transport_ipc;
extern const struct skein_msg_transport msg_transport_quic;
extern const struct skein_msg_transport msg_transport_tcp;
extern const struct skein_msg_transport msg_transport_tls, msg_transport_tls_tcp;

/* msg_address_is_literal - whether @host is an IP address, "localhost" or "*", and which one. */
bool msg_address_is_literal(const char *host, uint16_t port, struct skein_addr *out_addr);

/* msg_address_resolver - the socket's resolver, opened on first use. May suspend. */
int msg_address_resolver(struct skein_msg_socket *socket,
                         struct skein_dns **out_dns) SKEIN_MUST_CHECK;

#endif
