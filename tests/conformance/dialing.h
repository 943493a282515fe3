/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_CONFORMANCE_DIALING_H
#define TESTS_CONFORMANCE_DIALING_H

#include "skein/net.h"

/* A protocol as dialing_test.c sees it. Its client dials DIALING_HOST at the port of a front, which
 * plays the faults and relays to the protocol's server on the same host. */

#define DIALING_HOST "a.test"
#define DIALING_FRONT_PORT 7000
#define DIALING_SERVER_PORT 7001

/* The ways in which a protocol may differ from the others. */
enum dialing_trait {
    /* It is given addresses instead of a name, so the cases of the resolver do not apply. */
    DIALING_TAKES_ADDRESSES = 1,
    /* A connection that works outlasts a change of the name, because it carries a session. */
    DIALING_KEEPS_CONNECTION = 2,
    /* It runs over UDP, where a server can only answer or be silent. */
    DIALING_USES_DATAGRAMS = 4,
    /* Its server need not greet, so a silent one cannot be told from an idle one. */
    DIALING_HAS_NO_GREETING = 8,
    /* It dials only to join, and keeps no connection, so only a restart makes it dial again. */
    DIALING_JOINS_ONCE = 16,
};

struct dialing_protocol {
    const char *name;
    unsigned traits;
    /* Serves at @at until the fiber is cancelled. */
    void (*serve)(const struct skein_addr *at);
    /* Opens the client. @addrs are those of DIALING_HOST. */
    int (*open)(const struct skein_addr *addrs, uint32_t count);
    /* Returns 0 if the server was reached by the deadline. Calls overlap. */
    int (*call)(uint64_t deadline_ns);
    void (*close)(void);
};

/* dialing_end - free what outlasts the restarts of a client. */
void dialing_end(void);

/* The last row has no name. */
extern const struct dialing_protocol dialing_protocols[];

#endif
