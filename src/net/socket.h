/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_SOCKET_H
#define NET_SOCKET_H

#include "skein/net.h"

/* net_listen_with_mode - skein_net_listen, where the file of a Unix socket gets the permissions
 * @mode before anybody can connect. With 0 the umask decides. */
int net_listen_with_mode(const struct skein_endpoint *endpoint,
                         const struct skein_net_options *options, uint32_t mode) SKEIN_MUST_CHECK;

#endif
