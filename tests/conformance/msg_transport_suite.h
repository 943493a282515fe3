/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_MSG_TRANSPORT_SUITE_H
#define TESTS_MSG_TRANSPORT_SUITE_H

#include "skein/msg_transport.h"
#include "tests/support/check.h"

/* The contract of skein/msg_transport.h, as cases that every transport must pass. */

struct msg_transport_subject {
    const char *url;     /* to listen on, with port 0 where there are ports */
    const char *bad_url; /* of the same scheme, and malformed */
    const struct skein_msg_transport *transport; /* NULL: a built-in one */
    const void *listen_options, *connect_options;
    unsigned dialect_mask; /* 0: all */
    bool has_addresses;
    enum skein_identity_kind identity; /* what the listening side knows of the other */
    /* Skips the stream suite, for a transport whose streams appear only with their first byte, or
     * whose two ends differ in what they know of each other. */
    bool sockets_only;
};

/* msg_transport_suite_run - run every case, in a fiber. The meson variable is msg_transport_suite.
 */
void msg_transport_suite_run(struct check *check, const struct msg_transport_subject *subject);

#endif
