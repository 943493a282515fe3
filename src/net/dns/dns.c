/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/amount.h"
#include "base/mem.h"
#include "base/options.h"
#include "base/units.h"
#include "base/usage.h"
#include "core/failure.h"
#include "core/why.h"
#include "net/addr.h"
#include "net/dns/dns_internal.h"
#include "net/metrics.h"

/* How long a dialer waits for an answer while it could use the last one. That is about the limit of
 * RFC 8767, or much less once the servers are known to fail. */
#define PATIENCE_NS (2 * SECOND_NS)
#define FAILING_PATIENCE_NS (SECOND_NS / 4)

/* ---- opening ---- */

static struct skein_dns_options
dns_options_complete(const struct skein_dns_options *options)
{
    static const struct skein_dns_options usual = SKEIN_DNS_OPTIONS_INIT;
    struct skein_dns_options own = options ? *options : usual;
    /* The caller did not initialize the options with their _INIT macro. */
    if (!own.cache_count_max) {
        OPTION_DEFAULT(resolv_conf_path);
        OPTION_DEFAULT(hosts_path);
        OPTION_DEFAULT(ttl_ns_max);
        OPTION_DEFAULT(negative_ns_max);
    }
    OPTION_DEFAULT(port);
    OPTION_DEFAULT(cache_count_max);
    OPTION_DEFAULT(query_count_max);
    return own;
}

int
skein_dns_open_why(struct skein_dns **out_dns, const struct skein_dns_options *options,
                   char out_why[SKEIN_WHY_BYTES_MAX])
{
    OPTIONS_CHECK(dns_options, options, out_why);
    const struct skein_dns_options own = dns_options_complete(options);
    options = &own;
    if (options->server_count > DNS_SERVERS_MAX)
        return why_fail(out_why, -SKEIN_EINVALID, "server_count must be at most %d",
                        (int)DNS_SERVERS_MAX);
    if (options->attempt_count > 100)
        return why_fail(out_why, -SKEIN_EINVALID, "attempt_count must be at most 100");
    struct skein_dns *dns = mem_zalloc(sizeof(*dns));
    OBJECT_OPEN(dns);
    dns->shard = skein_shard_current();
    dns_cache_init(dns);
    skein_semaphore_init(&dns->slots, options->query_count_max);
    skein_waitq_init(&dns->background_ended);
    skein_waitq_init(&dns->followed);
    dns->options = *options;
    dns->options.hosts_path = options->hosts_path ? mem_strdup(options->hosts_path) : NULL;
    dns->options.resolv_conf_path =
        options->resolv_conf_path ? mem_strdup(options->resolv_conf_path) : NULL;
    if (options->server_count > 0)
        memcpy(dns->servers, options->servers, options->server_count * sizeof(options->servers[0]));
    for (uint32_t i = 0; i < options->entry_count; i++)
        dns_config_add_host(&dns->config, options->entries[i].name, &options->entries[i].addr);
    dns->entry_count = dns->config.host_count;
    int rc = dns_files_read(dns);
    if (rc < 0) {
        skein_dns_close(dns);
        return why_fail_code(out_why, rc,
                             "cannot read the resolver's resolv_conf_path or hosts_path");
    }
    dns->options.servers = NULL;
    dns->options.entries = NULL;
    dns_metrics_open(dns);
    *out_dns = dns;
    return 0;
}

void
skein_dns_close(struct skein_dns *dns)
{
    OBJECT_CHECK_OR_NULL(dns);
    if (!dns)
        return;
    OWNER_CHECK(dns->shard);
    USAGE_REQUIRE(dns->pending_count == dns->background_count,
                  "lookups are in flight; join the fibers that use the resolver first");
    dns_metrics_close(dns);
    dns_cache_deinit(dns);
    dns_config_deinit(&dns->config);
    mem_free((void *)(uintptr_t)dns->options.hosts_path);
    mem_free((void *)(uintptr_t)dns->options.resolv_conf_path);
    OBJECT_CLOSE(dns);
    mem_free(dns);
}

void
skein_dns_stats_read(const struct skein_dns *dns, struct skein_dns_stats *out_stats)
{
    OBJECT_CHECK(dns);
    OWNER_CHECK(dns->shard);
    *out_stats = dns->stats;
    out_stats->cached_count = (uint32_t)dns->by_name.count;
}

/* ---- addresses ---- */

static bool
wanted(enum skein_dns_family family, const struct skein_addr *addr)
{
    return family == SKEIN_DNS_ANY || (family == SKEIN_DNS_V4) == net_addr_is_ipv4(addr);
}

static void
append(struct skein_dns_addresses *out, const struct skein_addr *addr)
{
    if (out->count < SKEIN_DNS_ADDRESSES_MAX)
        out->list[out->count++] = *addr;
}

/* "localhost" and its subdomains are never sent to a name server (RFC 6761 section 6.3). */
static bool
is_localhost(const char *name)
{
    static const char suffix[] = ".localhost";
    size_t count = strlen(name), suffix_count = sizeof(suffix) - 1;
    return strcmp(name, suffix + 1) == 0 ||
           (count > suffix_count && strcmp(name + count - suffix_count, suffix) == 0);
}

static void
append_localhost(struct skein_dns_addresses *out, enum skein_dns_family family)
{
    static const struct skein_addr six = {.ip = {[15] = 1}};
    static const struct skein_addr four = {.ip = {[10] = 0xff, [11] = 0xff, [12] = 127, [15] = 1}};
    if (family != SKEIN_DNS_V4)
        append(out, &six);
    if (family != SKEIN_DNS_V6)
        append(out, &four);
}

static void
append_hosts(const struct skein_dns *dns, const char *name, enum skein_dns_family family,
             enum skein_dns_family kind, struct skein_dns_addresses *out, bool *known)
{
    for (size_t i = 0; i < dns->config.host_count; i++) {
        const struct dns_host *host = &dns->config.hosts[i];
        if (!wanted(kind, &host->addr) || strcmp(host->name, name) != 0)
            continue;
        *known = true;
        if (wanted(family, &host->addr))
            append(out, &host->addr);
    }
}

/* Looks @name up without a query, among the hosts entries and as localhost. Sets *@known if the
 * name exists, even if only in the other address family. */
static void
look_at_home(const struct skein_dns *dns, const char *name, enum skein_dns_family family,
             struct skein_dns_addresses *out, bool *known)
{
    append_hosts(dns, name, family, SKEIN_DNS_V6, out, known);
    append_hosts(dns, name, family, SKEIN_DNS_V4, out, known);
    if (*known || !is_localhost(name))
        return;
    *known = true;
    append_localhost(out, family);
}

static int
ask_family(struct skein_dns *dns, const char *name, enum dns_type type,
           struct skein_dns_addresses *out, uint64_t deadline_ns)
{
    struct dns_answer *answer = mem_alloc(dns_answer_bytes(type));
    int rc = dns_resolve(dns, name, type, answer, deadline_ns);
    for (uint32_t i = 0; rc == 0 && i < answer->count; i++) {
        struct skein_addr addr = {.port = 0};
        memcpy(addr.ip, answer->records[i].ip, sizeof(addr.ip));
        append(out, &addr);
    }
    if (rc == 0 && answer->ttl_s * SECOND_NS < out->ttl_ns)
        out->ttl_ns = answer->ttl_s * SECOND_NS;
    mem_free(answer);
    return rc;
}

struct other_family {
    struct skein_dns *dns;
    const char *name;
    struct skein_dns_addresses addresses;
    uint64_t deadline_ns;
    int result;
};

static void
ask_v4(void *arg)
{
    struct other_family *other = arg;
    other->result =
        ask_family(other->dns, other->name, DNS_A, &other->addresses, other->deadline_ns);
}

/* The error of a name for which neither family has an address. Some servers never answer for AAAA,
 * so a negative answer for one family shows that the domain is not silent. */
static int
joint_error(int one, int other, bool *out_has_answered)
{
    *out_has_answered = one == -SKEIN_ENOTFOUND || other == -SKEIN_ENOTFOUND;
    return one == -SKEIN_ENOTFOUND ? other : one;
}

/* Whether a query has failed for a cause in this process, which says nothing about the name. */
static bool
is_own_failure(int rc)
{
    return rc == -SKEIN_ECANCELED || rc == -SKEIN_EBUSY || rc == -EMFILE;
}

/* Queries both address families concurrently, and succeeds if either has an address. Some servers
 * never answer for AAAA, so their failure for one family only makes the result incomplete. */
static int
ask_both(struct skein_dns *dns, const char *name, struct skein_dns_addresses *out,
         bool *out_has_answered, uint64_t deadline_ns)
{
    struct other_family four = {
        .dns = dns, .name = name, .deadline_ns = skein_deadline_nearest(deadline_ns)};
    struct skein_scope scope;
    four.addresses.ttl_ns = UINT64_MAX;
    skein_scope_init(&scope);
    int rc = skein_spawn(&scope, "dns-a", ask_v4, &four, SKEIN_STACK_SMALL);
    if (rc < 0)
        return rc;
    rc = ask_family(dns, name, DNS_AAAA, out, deadline_ns);
    if (rc == -SKEIN_ECANCELED)
        skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    for (uint32_t i = 0; four.result == 0 && i < four.addresses.count; i++)
        append(out, &four.addresses.list[i]);
    if (four.result == 0 && four.addresses.ttl_ns < out->ttl_ns)
        out->ttl_ns = four.addresses.ttl_ns;
    if (is_own_failure(rc))
        return rc;
    if (is_own_failure(four.result))
        return four.result;
    if (rc < 0 && four.result < 0)
        return joint_error(rc, four.result, out_has_answered);
    int worse = rc < 0 ? rc : four.result;
    out->is_incomplete = worse < 0 && worse != -SKEIN_ENOTFOUND;
    if (out->is_incomplete)
        out->ttl_ns = 0;
    return 0;
}

static int
ask_name(struct skein_dns *dns, const char *name, enum skein_dns_family family,
         struct skein_dns_addresses *out, bool *out_has_answered, uint64_t deadline_ns)
{
    bool known = false;
    look_at_home(dns, name, family, out, &known);
    if (known)
        return out->count > 0 ? 0 : -SKEIN_ENOTFOUND;
    if (family == SKEIN_DNS_ANY)
        return ask_both(dns, name, out, out_has_answered, deadline_ns);
    return ask_family(dns, name, family == SKEIN_DNS_V4 ? DNS_A : DNS_AAAA, out, deadline_ns);
}

/* Writes the @index-th name to query for @name to @out, or returns false if there are no more. The
 * candidates are @name itself and @name with each search domain appended. If @name has fewer dots
 * than resolv.conf's `ndots`, @name itself comes last. */
static bool
candidate(const struct skein_dns *dns, const char *name, bool absolute, uint32_t index,
          char out[SKEIN_DNS_NAME_BYTES])
{
    const struct dns_config *config = &dns->config;
    uint32_t dot_count = 0;
    for (const char *at = name; *at; at++)
        dot_count += *at == '.';
    bool plain_first = absolute || dot_count >= config->dot_count_min;
    uint32_t search_count = absolute ? 0 : config->search_count;
    if (index == (plain_first ? 0 : search_count)) {
        memcpy(out, name, strlen(name) + 1);
        return true;
    }
    uint32_t which = plain_first ? index - 1 : index;
    if (which >= search_count)
        return false;
    int count = snprintf(out, SKEIN_DNS_NAME_BYTES, "%s.%s", name, config->search[which]);
    if (count > 253)
        memcpy(out, name, strlen(name) + 1); /* the full name is too long, so try the plain name */
    return true;
}

/* A walk through the candidates for a name, by the rules of the C library. */
struct search {
    const char *name;
    bool absolute;
    uint32_t index;
    char full[SKEIN_DNS_NAME_BYTES]; /* the current candidate */
    bool has_answered;               /* one of its two address families got a negative answer */
    bool skips_domains;
    int failure; /* of the first candidate that got no answer */
};

static bool
search_next(const struct skein_dns *dns, struct search *search)
{
    search->has_answered = false;
    while (candidate(dns, search->name, search->absolute, search->index++, search->full))
        if (!search->skips_domains || strcmp(search->full, search->name) == 0)
            return true;
    return false;
}

/* Takes the current candidate's result. A domain for which the servers fail is skipped. After one
 * for which they are silent, only the name itself is left, or every domain would take as long. */
static bool
search_goes_on(struct search *search, int rc, uint64_t deadline_ns)
{
    if (rc == -SKEIN_ENOTFOUND)
        return true;
    bool is_silent = rc == -SKEIN_ETIMEDOUT && skein_now_ns() < skein_deadline_nearest(deadline_ns);
    if (!is_silent && rc != -SKEIN_EAGAIN && rc != -SKEIN_EPROTO)
        return false;
    if (rc != -SKEIN_EAGAIN && !search->has_answered && strcmp(search->full, search->name) != 0)
        search->skips_domains = true;
    if (search->failure == 0)
        search->failure = rc;
    return true;
}

/* Like ask_name, for a caller that looks up the two address families in parallel. If @name has
 * addresses only in the other family, this sets *@out_known. The caller then tries no further
 * search domains, so that both lookups settle on the same name. */
static int
ask_side(struct skein_dns *dns, struct search *search, enum skein_dns_family family,
         struct skein_dns_addresses *out, bool *out_known, uint64_t deadline_ns)
{
    enum skein_dns_family other = family == SKEIN_DNS_V4 ? SKEIN_DNS_V6 : SKEIN_DNS_V4;
    struct skein_dns_addresses ignored = {.ttl_ns = UINT64_MAX};
    int rc = ask_name(dns, search->full, family, out, &search->has_answered, deadline_ns);
    if (rc != -SKEIN_ENOTFOUND && rc != -SKEIN_ETIMEDOUT && rc != -SKEIN_EAGAIN)
        return rc;
    /* After a timeout, the other family has had its time too. */
    if (rc == -SKEIN_ETIMEDOUT)
        deadline_ns = amount_min(deadline_ns, skein_deadline_in(dns->config.timeout_ns / 4));
    int other_rc = ask_name(dns, search->full, other, &ignored, &search->has_answered, deadline_ns);
    *out_known = other_rc == 0;
    return other_rc == 0 ? rc : joint_error(rc, other_rc, &search->has_answered);
}

static int
lookup(struct skein_dns *dns, const char *name, enum skein_dns_family family, bool side,
       struct skein_dns_addresses *out_addresses, uint64_t deadline_ns)
{
    char checked[SKEIN_DNS_NAME_BYTES];
    struct skein_dns_addresses found = {.ttl_ns = UINT64_MAX};
    struct skein_addr literal;
    if (dns_parse_ip(name, &literal)) {
        if (!wanted(family, &literal))
            return -SKEIN_ENOTFOUND;
        append(&found, &literal);
        *out_addresses = found;
        return 0;
    }
    int rc = dns_name_check(name, checked);
    if (rc < 0)
        return rc;
    bool absolute = name[strlen(name) - 1] == '.', known = false;
    dns_files_follow(dns, deadline_ns);
    look_at_home(dns, checked, family, &found, &known);
    rc = found.count > 0 ? 0 : -SKEIN_ENOTFOUND;
    struct search search = {checked, absolute};
    while (!known && search_goes_on(&search, rc, deadline_ns)) {
        if (!search_next(dns, &search))
            return search.failure ? search.failure : -SKEIN_ENOTFOUND;
        rc = side ? ask_side(dns, &search, family, &found, &known, deadline_ns)
                  : ask_name(dns, search.full, family, &found, &search.has_answered, deadline_ns);
    }
    if (rc == 0)
        *out_addresses = found;
    return rc;
}

static int
fail_to_look_up(int rc, const char *call)
{
    return failure_of(rc, FAILURE_UPSTREAM | (rc == -SKEIN_ENOTFOUND ? FAILURE_ANSWER : 0), call);
}

int
skein_dns_lookup(struct skein_dns *dns, const char *name, enum skein_dns_family family,
                 struct skein_dns_addresses *out_addresses, uint64_t deadline_ns)
{
    OBJECT_CHECK(dns);
    OWNER_CHECK(dns->shard);
    struct failures *paused = failure_pause();
    int rc = lookup(dns, name, family, false, out_addresses, deadline_ns);
    failure_resume(paused);
    return fail_to_look_up(rc, "DNS lookup");
}

const char *
skein_dns_error_text(int code)
{
    switch (-code) {
    case SKEIN_ENOTFOUND:
        return "the name does not exist or has no address";
    case SKEIN_ETIMEDOUT:
        return "no name server answered in time; check /etc/resolv.conf";
    case SKEIN_EAGAIN:
        return "the name servers failed or refused the query, or cannot be reached";
    case SKEIN_EPROTO:
        return "a name server's answer is malformed";
    case SKEIN_EBUSY:
        return "too many other lookups are in flight (query_count_max)";
    case SKEIN_EINVALID:
        return "this is not a valid host name";
    default:
        return skein_error_text(code);
    }
}

/* Finds the last addresses of the first candidate that has any, in whichever family. */
static bool
recall_last(struct skein_dns *dns, const char *name, enum skein_dns_family family,
            struct skein_dns_addresses *out, bool *out_is_failing)
{
    char checked[SKEIN_DNS_NAME_BYTES];
    struct skein_dns_addresses other = {.count = 0};
    bool ignored = false;
    *out = (struct skein_dns_addresses){.is_incomplete = true};
    if (dns_name_check(name, checked) < 0)
        return false;
    struct search search = {checked, name[strlen(name) - 1] == '.'};
    bool wants_six = family != SKEIN_DNS_V4, wants_four = family != SKEIN_DNS_V6;
    while (search_next(dns, &search)) {
        bool has_six = dns_cache_last(dns, search.full, DNS_AAAA, wants_six ? out : &other,
                                      wants_six ? out_is_failing : &ignored);
        bool has_four = dns_cache_last(dns, search.full, DNS_A, wants_four ? out : &other,
                                       wants_four ? out_is_failing : &ignored);
        if (has_six || has_four)
            break;
    }
    return out->count > 0;
}

int
dns_lookup_to_dial(struct skein_dns *dns, const char *name, enum skein_dns_family family,
                   struct skein_dns_addresses *out_addresses, uint64_t deadline_ns)
{
    struct skein_dns_addresses last;
    bool is_failing = false;
    uint64_t now_ns = skein_now_ns(), until_ns = deadline_ns = skein_deadline_nearest(deadline_ns);
    if (recall_last(dns, name, family, &last, &is_failing)) {
        uint64_t half_ns = amount_less(deadline_ns, now_ns) / 2;
        uint64_t wait_ns = is_failing ? amount_min(FAILING_PATIENCE_NS, half_ns) : PATIENCE_NS;
        until_ns = amount_min(deadline_ns, now_ns + wait_ns);
    }
    bool is_side = family != SKEIN_DNS_ANY && dns->config.search_count > 0;
    int rc = lookup(dns, name, family, is_side, out_addresses, until_ns);
    if (rc == 0 ? !out_addresses->is_incomplete : rc == -SKEIN_ENOTFOUND || rc == -SKEIN_ECANCELED)
        return rc;
    /* A caller's own hurry is no reason to send it to an address that has expired. */
    if (rc < 0 && skein_now_ns() >= deadline_ns)
        return rc;
    if (!recall_last(dns, name, family, &last, &is_failing))
        return rc;
    *out_addresses = last;
    return 0;
}

bool
dns_may_lack_ipv4(const struct skein_dns_addresses *addresses)
{
    /* IPv6 comes first. */
    return addresses->is_incomplete && !net_addr_is_ipv4(&addresses->list[addresses->count - 1]);
}

int
dns_lookup_to_bind(struct skein_dns *dns, const char *name, enum skein_dns_family family,
                   struct skein_dns_addresses *out_addresses, uint64_t deadline_ns)
{
    int rc = skein_dns_lookup(dns, name, family, out_addresses, deadline_ns);
    return rc == 0 && dns_may_lack_ipv4(out_addresses) ? -SKEIN_EAGAIN : rc;
}

/* ---- services ---- */

/* Draws the next service to try: of the lowest priority value, and randomly in proportion to the
 * weights (RFC 2782). Records without a name are skipped. Returns NULL if no other is left. */
static struct dns_record *
draw_service(struct dns_answer *answer, bool uses_weights)
{
    struct dns_record *first = NULL, *end = answer->records + answer->count;
    uint64_t total = 0;
    for (struct dns_record *record = answer->records; record < end; record++) {
        if (record->name[0] == '\0')
            continue;
        if (!first || record->priority < first->priority) {
            first = record;
            total = 0;
        }
        total += record->priority == first->priority ? record->weight : 0;
    }
    if (total == 0 || !uses_weights)
        return first;
    /* The RFC draws from 0 to the total, which favours the first service. That is meant for one of
     * weight 0, so otherwise 0 is left out. */
    uint64_t least = first->weight > 0;
    uint64_t drawn = least + skein_random() % (total + 1 - least);
    for (struct dns_record *record = first; record < end; record++) {
        if (record->name[0] == '\0' || record->priority != first->priority)
            continue;
        if (record->weight >= drawn)
            return record;
        drawn -= record->weight;
    }
    skein_unreachable();
}

/* Looks up services, and tries the domains of the search list as an address lookup does. */
static int
search_services(struct skein_dns *dns, const char *name, bool absolute,
                struct dns_answer *out_answer, uint64_t deadline_ns)
{
    struct search search = {name, absolute};
    while (search_next(dns, &search)) {
        int rc = dns_resolve(dns, search.full, DNS_SRV, out_answer, deadline_ns);
        if (!search_goes_on(&search, rc, deadline_ns))
            return rc;
    }
    return search.failure ? search.failure : -SKEIN_ENOTFOUND;
}

static int
look_up_services(struct skein_dns *dns, const char *name, bool uses_weights,
                 struct skein_dns_services *out_services, uint64_t deadline_ns)
{
    char checked[SKEIN_DNS_NAME_BYTES];
    int rc = dns_name_check(name, checked);
    if (rc < 0)
        return rc;
    dns_files_follow(dns, deadline_ns);
    struct dns_answer *answer = mem_alloc(dns_answer_bytes(DNS_SRV));
    rc = search_services(dns, checked, name[strlen(name) - 1] == '.', answer, deadline_ns);
    uint32_t count = 0;
    struct dns_record *record;
    while (rc == 0 && count < SKEIN_DNS_SERVICES_MAX &&
           (record = draw_service(answer, uses_weights))) {
        struct skein_dns_service *service = &out_services->list[count++];
        *service = (struct skein_dns_service){
            .port = record->port, .priority = record->priority, .weight = record->weight};
        memcpy(service->name, record->name, sizeof(service->name));
        record->name[0] = '\0'; /* so that it is not drawn again; the cache has its own copy */
    }
    if (rc == 0 && count == 0)
        rc = -SKEIN_ENOTFOUND;
    if (rc == 0) {
        out_services->count = count;
        out_services->ttl_ns = answer->ttl_s * SECOND_NS;
    }
    mem_free(answer);
    return fail_to_look_up(rc, "DNS lookup of a service");
}

int
skein_dns_service(struct skein_dns *dns, const char *name, struct skein_dns_services *out_services,
                  uint64_t deadline_ns)
{
    OBJECT_CHECK(dns);
    OWNER_CHECK(dns->shard);
    return look_up_services(dns, name, true, out_services, deadline_ns);
}

int
dns_service_unweighted(struct skein_dns *dns, const char *name,
                       struct skein_dns_services *out_services, uint64_t deadline_ns)
{
    OBJECT_CHECK(dns);
    OWNER_CHECK(dns->shard);
    return look_up_services(dns, name, false, out_services, deadline_ns);
}

/* ---- names of addresses ---- */

static void
reverse_name(const struct skein_addr *addr, char out[SKEIN_DNS_NAME_BYTES])
{
    int at = 0;
    if (net_addr_is_ipv4(addr)) {
        snprintf(out, SKEIN_DNS_NAME_BYTES, "%u.%u.%u.%u.in-addr.arpa", addr->ip[15], addr->ip[14],
                 addr->ip[13], addr->ip[12]);
        return;
    }
    for (int i = 15; i >= 0; i--)
        at += snprintf(out + at, SKEIN_DNS_NAME_BYTES - (size_t)at, "%x.%x.", addr->ip[i] & 15,
                       addr->ip[i] >> 4);
    snprintf(out + at, SKEIN_DNS_NAME_BYTES - (size_t)at, "ip6.arpa");
}

int
skein_dns_reverse(struct skein_dns *dns, const struct skein_addr *addr,
                  char out_name[SKEIN_DNS_NAME_BYTES], uint64_t deadline_ns)
{
    OBJECT_CHECK(dns);
    OWNER_CHECK(dns->shard);
    char name[SKEIN_DNS_NAME_BYTES];
    dns_files_follow(dns, deadline_ns);
    for (size_t i = 0; i < dns->config.host_count; i++) {
        const struct dns_host *host = &dns->config.hosts[i];
        if (memcmp(host->addr.ip, addr->ip, sizeof(addr->ip)) != 0)
            continue;
        memcpy(out_name, host->name, strlen(host->name) + 1);
        return 0;
    }
    reverse_name(addr, name);
    struct dns_answer *answer = mem_alloc(dns_answer_bytes(DNS_PTR));
    int rc = dns_resolve(dns, name, DNS_PTR, answer, deadline_ns);
    if (rc == 0 && answer->records[0].name[0] == '\0')
        rc = -SKEIN_ENOTFOUND;
    if (rc == 0)
        memcpy(out_name, answer->records[0].name, SKEIN_DNS_NAME_BYTES);
    mem_free(answer);
    return fail_to_look_up(rc, "reverse DNS lookup");
}
