/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_DNS_H
#define SKEIN_DNS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "skein/error.h"
#include "skein/socket.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * A caching DNS resolver for fibers.
 *
 *     rc = skein_dns_open_why(&dns, &options, why);
 *     rc = skein_dns_lookup(dns, "example.org", SKEIN_DNS_ANY, &addresses, deadline_ns);
 *
 * A lookup tries IP literals and localhost, the static entries, the hosts file, the cache and the
 * name servers, in that order. It uses UDP, falls back to TCP for a truncated answer, and tries the
 * servers in rounds. A server that rejects or ignores EDNS is asked again without it. Under a short
 * deadline, the next server is asked early, and a late answer from an earlier one still counts.
 *
 * A resolver belongs to one shard and uses that shard's sockets, clock and entropy, so it also runs
 * in the simulator. There, use static entries or a simulated node as the name server.
 *
 * An answer is accepted only if it comes from the queried server and matches the query's id and
 * question. Other answers are dropped and counted. Only records that the question leads to, through
 * at most 8 aliases, are used. An answer is cached for its TTL, and a negative answer for the
 * zone's negative TTL (RFC 2308). Concurrent lookups of one name share a query. If a caller gives
 * up, the resolver asks once more in the background, so that a later lookup finds the answer.
 *
 * resolv.conf and the hosts file are read at open. Lookups check them for changes every 5 seconds,
 * and a change clears the cache. If a file disappears, its last contents stay in effect.
 *
 * A name has 1 to 253 letters, digits, hyphens, underscores and dots. The search list of
 * resolv.conf, of up to 256 domains, applies unless the name ends with a dot. As in the C library,
 * a domain for which the servers fail is skipped, and after one for which they are silent, only the
 * name itself is still tried.
 *
 * As resolv.conf(5) says, the default server is the local one, the default search list is the
 * domain of the host's name, and LOCALDOMAIN and RES_OPTIONS override the file. None of that
 * applies if there is no such file.
 *
 * The cache holds cache_count_max answers and evicts the least recently used. An answer is cut to
 * SKEIN_DNS_ADDRESSES_MAX addresses or SKEIN_DNS_SERVICES_MAX services.
 *
 * The resolver follows RFC 1035, 2181, 2308, 2782, 5452, 6761 and 6891. It does not use a resolver
 * library, because those have their own clock and sockets and so cannot run in the simulator.
 */

struct skein_dns;

#define SKEIN_DNS_NAME_BYTES 256
#define SKEIN_DNS_ADDRESSES_MAX 32
#define SKEIN_DNS_SERVICES_MAX 16

/* A static name. */
struct skein_dns_entry {
    const char *name;
    struct skein_addr addr; /* the port is ignored */
};

struct skein_dns_options {
    const char *resolv_conf_path; /* NULL: read no such file */
    const char *hosts_path;       /* NULL: read no such file */
    /* Up to 8 servers that replace those of resolv.conf. Servers and entries are borrowed for the
     * call. */
    const struct skein_addr *servers;
    uint32_t server_count;
    const struct skein_dns_entry *entries;
    uint32_t entry_count;
    uint16_t port; /* the port of resolv.conf's servers */
    /* The wait for one server, doubled in each round. 0 means resolv.conf's value, or 5 s. */
    uint64_t timeout_ns;
    uint32_t attempt_count; /* rounds; 0 means resolv.conf's value, or 2 */
    uint32_t cache_count_max;
    uint32_t query_count_max; /* in flight at once; further queries wait for their turn */
    uint64_t ttl_ns_max;      /* the longest that an answer is cached */
    uint64_t negative_ns_max; /* the same for a negative answer */
    uint64_t reserved[8];
};

#define SKEIN_DNS_OPTIONS_INIT                                                   \
    {                                                                            \
        "/etc/resolv.conf", "/etc/hosts", NULL, 0, NULL, 0, 53, 0, 0, 1024, 256, \
            86400000000000ull, 300000000000ull, SKEIN_ZEROED,                    \
    }

/*
 * skein_dns_open_why - create a resolver and read its files. Either may be missing. Suspends.
 * @out_why: NULL, or receives the cause of an error and its fix.
 * **Returns** 0; -SKEIN_EINVALID if an option is out of range; -SKEIN_ETOOBIG if a file exceeds 1
 * MiB; or an error of skein_file_pread.
 */
int skein_dns_open_why(struct skein_dns **out_dns, const struct skein_dns_options *options,
                       char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* skein_dns_close - free a resolver that has no call in progress. @dns may be NULL. Suspends. */
void skein_dns_close(struct skein_dns *dns);

/* Which addresses are wanted. */
enum skein_dns_family { SKEIN_DNS_ANY, SKEIN_DNS_V4, SKEIN_DNS_V6 };

struct skein_dns_addresses {
    uint32_t count;
    struct skein_addr list[SKEIN_DNS_ADDRESSES_MAX]; /* port 0; IPv6 first */
    uint64_t ttl_ns; /* the remaining lifetime; UINT64_MAX if not from a server */
    /* The servers gave no answer for one of the two families, so the name may have further
     * addresses. ttl_ns is then 0. */
    bool is_incomplete;
};

/*
 * skein_dns_lookup - resolve @name to addresses. Suspends.
 * **Returns** 0, or:
 * - -SKEIN_ENOTFOUND: the name, or a record of that type, does not exist.
 * - -SKEIN_ETIMEDOUT: the deadline passed, or no server answered in any round.
 * - -SKEIN_EAGAIN: every server is unreachable or reported a failure, such as SERVFAIL or REFUSED.
 * - -SKEIN_EPROTO: there are too many aliases, or an answer over TCP is malformed.
 * - -SKEIN_EBUSY: the deadline passed because query_count_max other queries were in flight.
 * - -SKEIN_EINVALID: @name is not a valid name.
 * - -SKEIN_ECANCELED: the fiber was cancelled.
 */
int skein_dns_lookup(struct skein_dns *dns, const char *name, enum skein_dns_family family,
                     struct skein_dns_addresses *out_addresses,
                     uint64_t deadline_ns) SKEIN_MUST_CHECK;

struct skein_dns_service {
    char name[SKEIN_DNS_NAME_BYTES]; /* the host name, still to be resolved */
    uint16_t port, priority, weight;
};

struct skein_dns_services {
    uint32_t count;
    struct skein_dns_service list[SKEIN_DNS_SERVICES_MAX]; /* in the order to be tried: RFC 2782 */
    uint64_t ttl_ns;
};

/*
 * skein_dns_service - look up the SRV records of @name, such as "_http._tcp.example.org". If there
 * are too many, those to be tried first are returned. Suspends.
 * **Returns** the same as skein_dns_lookup; -SKEIN_ENOTFOUND also if the target is ".".
 */
int skein_dns_service(struct skein_dns *dns, const char *name,
                      struct skein_dns_services *out_services,
                      uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_dns_reverse - look up the name of @addr (PTR). Suspends.
 * **Returns** the same as skein_dns_lookup.
 */
int skein_dns_reverse(struct skein_dns *dns, const struct skein_addr *addr,
                      char out_name[SKEIN_DNS_NAME_BYTES], uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* Counted since open. */
struct skein_dns_stats {
    uint64_t query_count;   /* queries to servers, not counting retries */
    uint64_t message_count; /* messages sent */
    uint64_t hit_count;     /* answered by the cache, or by a query in flight */
    uint64_t lie_count;     /* answers dropped as mismatched or malformed */
    uint64_t tcp_count;     /* asked again over TCP */
    uint64_t timeout_count; /* a server did not answer in time */
    uint64_t evicted_count;
    uint32_t cached_count; /* the current size of the cache */
    uint64_t reserved[8];
};
/* skein_dns_stats_read - get the resolver's statistics. */
void skein_dns_stats_read(const struct skein_dns *dns, struct skein_dns_stats *out_stats);

/* skein_dns_error_text - like skein_error_text, but it says what @code means for a lookup. */
const char *skein_dns_error_text(int code);

#ifdef __cplusplus
}
#endif

#endif
