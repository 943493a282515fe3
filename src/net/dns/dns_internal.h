/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_DNS_INTERNAL_H
#define NET_DNS_INTERNAL_H

#include "base/hash/table.h"
#include "base/list.h"
#include "net/dns/dns_config.h"
#include "net/dns/dns_wire.h"
#include "core/owner.h"
#include "skein/fiber.h"
#include "skein/sync.h"

/*
 * dns.c: names and answers as users see them. dns_cache.c: one question, answered once for all who
 * ask. dns_query.c: one question put to the servers. dns_files.c: resolv.conf and hosts.
 */

/* By which a file is seen to have changed. */
struct dns_stamp {
    uint64_t size_bytes, modified_ns;
};

struct skein_dns {
    uint64_t magic; /* base/usage.h */
    struct skein_shard *shard;
    uint32_t first_server; /* the one to ask first; it moves on when that one is silent */
    struct skein_dns_options options;
    struct skein_addr servers[DNS_SERVERS_MAX]; /* the options' */
    /* Another one after any call that suspends. */
    struct dns_config config;
    size_t entry_count; /* hosts of the options: the first ones */
    struct dns_stamp stamps[2];
    uint64_t followed_ns;     /* when the files were looked at last */
    uint32_t following_count; /* the fibers that are looking at them */
    struct skein_waitq followed;
    struct skein_list cached;  /* struct dns_cached, the one used last at the end */
    struct hash_table by_name; /* the same entries */
    uint32_t pending_count;
    struct skein_semaphore slots; /* one for each of query_count_max queries */
    uint32_t background_count;    /* the pending queries whose first asker has given up */
    struct skein_waitq background_ended;
    bool is_closing;
    struct skein_dns_stats stats;
};

/*
 * dns_lookup_to_dial - like skein_dns_lookup, but where the name servers fail, each family keeps
 * the addresses of its last answer (RFC 8767), and the result is marked incomplete. A negative
 * answer ends that. Separate lookups of the two families settle on the same name of the search
 * list.
 */
int dns_lookup_to_dial(struct skein_dns *dns, const char *name, enum skein_dns_family family,
                       struct skein_dns_addresses *out_addresses,
                       uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* dns_may_lack_ipv4 - whether an answer has no IPv4 address only because that query has failed. */
bool dns_may_lack_ipv4(const struct skein_dns_addresses *addresses);

/* dns_lookup_to_bind - like skein_dns_lookup, for a caller that never asks again. It returns
 * -SKEIN_EAGAIN if the answer may lack IPv4. It does not insist on IPv6, for which some name
 * servers never answer. */
int dns_lookup_to_bind(struct skein_dns *dns, const char *name, enum skein_dns_family family,
                       struct skein_dns_addresses *out_addresses,
                       uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* dns_files_read - make @dns->config, from the options and the files. Unchanged on failure.
 * **Returns** as skein_dns_open_why. */
int dns_files_read(struct skein_dns *dns) SKEIN_MUST_CHECK;
/* dns_files_follow - now and then: has one of them changed? Then they are read anew, and what the
 * servers have said is forgotten. What fails is tried again later. @deadline_ns limits only the
 * wait for another fiber's check. */
void dns_files_follow(struct skein_dns *dns, uint64_t deadline_ns);

/* dns_ask - put the question to the servers. **Returns** 0 (also with a negative answer), else as
 * skein/dns.h says of all. */
int dns_ask(struct skein_dns *dns, const char *name, enum dns_type type,
            struct dns_answer *out_answer, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* dns_resolve - the same through the cache, with aliases followed; a negative answer is
 * -SKEIN_ENOTFOUND. @out_answer->ttl_s: what is left of it. */
int dns_resolve(struct skein_dns *dns, const char *name, enum dns_type type,
                struct dns_answer *out_answer, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* dns_cache_last - append the addresses of the last answer for @name and @type, however old it is.
 * Sets *@out_is_failing if a query has failed since. Returns whether there are any. */
bool dns_cache_last(struct skein_dns *dns, const char *name, enum dns_type type,
                    struct skein_dns_addresses *out_addresses, bool *out_is_failing);

/* dns_service_unweighted - like skein_dns_service, but services of one priority keep the server's
 * order. Callers that get the same answer therefore get the same part of a list that is too long.
 */
int dns_service_unweighted(struct skein_dns *dns, const char *name,
                           struct skein_dns_services *out_services,
                           uint64_t deadline_ns) SKEIN_MUST_CHECK;

void dns_cache_init(struct skein_dns *dns);
/* dns_cache_deinit - end the background queries, and free the cache. Suspends if there are any. */
void dns_cache_deinit(struct skein_dns *dns);
/* dns_cache_forget - all but what somebody waits for. */
void dns_cache_forget(struct skein_dns *dns);

#endif
