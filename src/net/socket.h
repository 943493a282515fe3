/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_SOCKET_H
#define NET_SOCKET_H

#include "skein/net.h"

/* net_listen_with_mode - skein_net_listen, where the file of a Unix socket gets the permissions
 * @mode before anybody can connect. With 0 the umask decides. */
int net_listen_with_mode(const struct skein_endpoint *endpoint,
                         const struct skein_net_options *options, uint32_t mode) SKEIN_MUST_CHECK;

/* net_enlarge_send_buffer - see BACKEND_LARGEST_SEND_BUFFER in core/backend.h. Set
 * SKEIN_SOCKET_UNSENT_BYTES too, or a slow peer lets the whole buffer fill. */
int net_enlarge_send_buffer(int handle) SKEIN_MUST_CHECK;

/* net_datagram_try_recv - skein_datagram_recv, but it returns -EAGAIN instead of waiting. */
int net_datagram_try_recv(int handle, struct skein_datagram *messages,
                          int message_count) SKEIN_MUST_CHECK;

/* See BACKEND_REFUSALS in core/backend.h. Such a socket needs net_datagram_try_recv, because an
 * error that has not been taken ends every wait at once. */
int net_datagram_keep_refusals(int handle) SKEIN_MUST_CHECK;
int net_datagram_take_refusal(int handle, struct skein_datagram *message) SKEIN_MUST_CHECK;

#endif
