/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_TRANSPORT_IP_H
#define MSG_TRANSPORT_IP_H

#include "msg/transport/builtin.h"

/* A transport over IP handles one address at a time. These functions extend it to all addresses of
 * a host, and have the contracts of their namesakes in struct skein_msg_transport. */

struct msg_ip_ops {
    int (*connect)(const struct skein_msg_place *place, const struct skein_addr *remote,
                   struct skein_stream **out_stream, char *out_why, uint64_t deadline_ns);
    /* Stores the port that it has picked in @local. */
    int (*listen)(const struct skein_msg_place *place, struct skein_addr *local,
                  void **out_listener, char *out_why);
    int (*accept)(void *listener, struct skein_stream **out_stream);
    void (*close)(void *listener);
};

/* msg_ip_connect - race the addresses (RFC 8305). */
int msg_ip_connect(const struct msg_ip_ops *ops, enum skein_dns_family family,
                   const struct skein_msg_place *place, struct skein_stream **out_stream,
                   char *out_why, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* msg_ip_listen - listen on one port at all the addresses that this machine has. @out_address is
 * the first of them. */
int msg_ip_listen(const struct msg_ip_ops *ops, enum skein_dns_family family,
                  const struct skein_msg_place *place, void **out_listener, char *out_address,
                  char *out_why) SKEIN_MUST_CHECK;
int msg_ip_accept(void *listener, struct skein_stream **out_stream) SKEIN_MUST_CHECK;
void msg_ip_close(void *listener);

#endif
