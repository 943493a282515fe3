/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_DIAL_H
#define SKEIN_DIAL_H

#include <stdint.h>

#include "skein/dns.h"
#include "skein/error.h"
#include "skein/net.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Connect to a host name through whichever of its addresses answers first (Happy Eyeballs, RFC
 * 8305).
 *
 *     int handle = skein_dial(dns, "example.org", 80, deadline_ns);
 *
 * The AAAA and A records are looked up concurrently, and attempts alternate between IPv6 and IPv4.
 * The next attempt starts after stagger_ns or after a failure. The first connection wins, and the
 * other attempts are cancelled. While the name servers fail, a name keeps the addresses of their
 * last answer (RFC 8767). All functions run in a fiber and suspend.
 */

struct skein_dial_options {
    uint64_t stagger_ns;          /* between attempts; 10 ms to 2 s (RFC 8305 section 5) */
    uint64_t resolution_ns;       /* the wait for AAAA once A has arrived (section 3) */
    struct skein_net_options net; /* socket options */
    uint64_t reserved[4];
};

#define SKEIN_DIAL_OPTIONS_INIT                                          \
    {                                                                    \
        250000000ull, 50000000ull, SKEIN_NET_OPTIONS_INIT, SKEIN_ZEROED, \
    }

/* Details of one dial. */
struct skein_dial_info {
    struct skein_addr addr; /* the connected address; zeroed on failure */
    uint32_t attempt_count;
    uint64_t resolved_ns;  /* from the call to the first address */
    uint64_t connected_ns; /* from the call to its end */
    uint64_t reserved[4];
};

/*
 * skein_dial - open a TCP connection to @port of @name, a host name or an IP address.
 * **Returns** a handle; -SKEIN_ETIMEDOUT; -SKEIN_ECANCELED; an error of skein_dns_lookup; or, if
 * every attempt failed, the first attempt's error, such as -ECONNREFUSED or -EHOSTUNREACH.
 */
int skein_dial(struct skein_dns *dns, const char *name, uint16_t port,
               uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_dial_with - like skein_dial, with options. @options and @out_info may be NULL. @out_info is
 * filled in even on failure.
 * **Returns** the same as skein_dial; -SKEIN_EINVALID if an option is out of range.
 */
int skein_dial_with(struct skein_dns *dns, const char *name, uint16_t port,
                    const struct skein_dial_options *options, struct skein_dial_info *out_info,
                    uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_dial_any - race connections to @count addresses, in the given order. @count is 1 to
 * SKEIN_DNS_ADDRESSES_MAX.
 * **Returns** the same as skein_dial_with.
 */
int skein_dial_any(const struct skein_addr *addrs, uint32_t count,
                   const struct skein_dial_options *options, struct skein_dial_info *out_info,
                   uint64_t deadline_ns) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
