/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_SOCKET_CALL_H
#define CORE_SOCKET_CALL_H

#include "core/backend/io_plain.h"

/*
 * The name of the socket option and of the control message that give an IPv4 datagram's local
 * address.
 */
#ifdef IP_PKTINFO
#define IP_LOCAL_ADDRESS IP_PKTINFO
#else
#define IP_LOCAL_ADDRESS IP_RECVDSTADDR
#endif

/*
 * The socket ops that all the real backends execute in the same way: plain calls that never wait,
 * even on a descriptor in blocking mode. Each backend has its own code for the ops that wait
 * (connect, accept, stream transfers and poll).
 */

/*
 * socket_call - if @op is a LISTEN, a LOCAL or one of the kinds from SET_OPTIONS to RECV_MESSAGES,
 * execute it, set op->result and return true.
 */
bool socket_call(struct backend_op *op);

/*
 * socket_connecting - create an unconnected stream socket with the op's options, and store the
 * address to connect to in @out_address and @out_bytes.
 * **Returns** a descriptor, -errno or -SKEIN_EINVALID.
 */
int socket_connecting(const struct backend_op *op, bool nonblocking,
                      union plain_sockaddr *out_address, socklen_t *out_bytes) SKEIN_MUST_CHECK;

/*
 * socket_address_write - convert @unix_addr, or @addr if that is NULL, into @out.
 * **Returns** the size in bytes, or -SKEIN_EINVALID if a Unix path is too long or not terminated.
 */
int socket_address_write(const struct skein_addr *addr, const struct skein_unix_addr *unix_addr,
                         union plain_sockaddr *out) SKEIN_MUST_CHECK;
/*
 * socket_address_read - convert an address from the kernel, which reported its length as @bytes.
 * @out_unix may be NULL.
 */
void socket_address_read(const union plain_sockaddr *from, socklen_t bytes,
                         struct skein_addr *out_addr, struct skein_unix_addr *out_unix);

/*
 * These two are in socket_option.c.
 * **Returns** 0, -SKEIN_EINVALID for a value out of range, or -errno.
 */
int socket_options_set(int fd, const struct skein_socket_option *options,
                       int option_count) SKEIN_MUST_CHECK;
int socket_option_get(int fd, struct skein_socket_option *option) SKEIN_MUST_CHECK;
/* socket_send_buffer_enlarge - see BACKEND_LARGEST_SEND_BUFFER. **Returns** 0 or -errno. */
int socket_send_buffer_enlarge(int fd) SKEIN_MUST_CHECK;
/* socket_option_check - whether the value is in the option's range. The simulator uses it too. */
bool socket_option_check(const struct skein_socket_option *option);

/*
 * These two are in socket_message.c.
 * **Returns** the number of datagrams transferred, which is above 0, or -errno.
 */
int socket_messages_send(int fd, struct skein_datagram *messages, int count) SKEIN_MUST_CHECK;
int socket_messages_recv(int fd, struct skein_datagram *messages, int count) SKEIN_MUST_CHECK;
/* See BACKEND_REFUSALS. */
int socket_refusals_keep(int fd) SKEIN_MUST_CHECK;
int socket_refusal_take(int fd, struct skein_datagram *message) SKEIN_MUST_CHECK;

#endif
