/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_IO_SPLICE_H
#define CORE_IO_SPLICE_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

/*
 * The arguments of one skein_socket_splice, with extras for a caller that treats its two sockets
 * differently.
 */
struct splice_call {
    int to, from;
    size_t count;
    uint64_t receive_deadline_ns;
    uint64_t send_ns; /* the timeout for sending what has arrived; 0 means receive_deadline_ns */
    /* The caller also receives from `from` between splices (SPLICE_NO_READ_AHEAD). */
    bool is_shared;
    bool has_taken; /* set once bytes have left `from`, after which any error concerns `to` */
};

/*
 * splice_run - forward bytes from `from` to `to`, as skein_socket_splice does. **Returns** the same
 * as that function, except that a timeout while sending gives -SKEIN_ETIMEDOUT and not -EPIPE.
 */
ssize_t splice_run(struct splice_call *call);

#endif
