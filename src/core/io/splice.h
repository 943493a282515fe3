/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_IO_SPLICE_H
#define CORE_IO_SPLICE_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

/* One skein_socket_splice, for a caller that treats its two sockets differently. */
struct splice_call {
    int to, from;
    size_t count;
    uint64_t receive_deadline_ns;
    uint64_t send_ns; /* for `to` to take what has arrived, from then on; 0: that deadline */
    bool is_shared;   /* `from` is also received from, again and again (SPLICE_NO_READ_AHEAD) */
    bool has_taken;   /* set once bytes have left `from`, so an error is that of `to` */
};

/* splice_run - **Returns** as skein_socket_splice, but a late `to` also gives -SKEIN_ETIMEDOUT. */
ssize_t splice_run(struct splice_call *call);

#endif
