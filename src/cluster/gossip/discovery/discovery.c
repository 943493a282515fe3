/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/gossip/discovery/discovery.h"

#include "cluster/gossip/discovery/source.h"
#include "cluster/gossip/node/node.h"
#include "core/backoff.h"
#include "net/addr.h"
#include "obs/log.h"

#define EAGER_NS SECOND_NS
#define CALM_NS (10 * SECOND_NS)
#define FIND_NS (3 * SECOND_NS)
#define RECHECK_NS_MAX (60 * SECOND_NS)
#define HINTS_MAX 32u
#define STORED_MAX 15u
#define CONTACTS_MAX (3 * SKEIN_CLUSTER_FOUND_MAX + HINTS_MAX)
#define PEERS_FILE "peers"

struct contact {
    struct skein_cluster *cluster;
    struct skein_addr addr;
    bool listed;
    bool answered;
    struct skein_public_key id; /* the node that last answered at this address */
    int failure;                /* the last error, which is logged when it changes */
    uint32_t answer_count;
    uint64_t recheck_ns; /* when to dial again, if that node announces another address */
};

struct contacts {
    struct contact list[CONTACTS_MAX];
    uint32_t count;
    uint32_t listed_count;
};

struct discovery {
    struct skein_cluster *cluster;
    struct sources sources;
    int (*find)(void *arg, struct skein_cluster_found *out_found, uint64_t deadline_ns);
    void *arg;
    struct skein_dns *dns, *own_dns;
    struct mdns *mdns;
    struct skein_waitq wake;

    struct contacts contacts, next;
    bool is_complete; /* every source answered in the last round */
    bool has_looked;
    bool is_hurried, greets_all; /* see discovery_hurry */
    struct source_failure failure;
    struct skein_addr hints[HINTS_MAX]; /* the latest first */
    uint32_t hint_count;
    uint64_t stored_digest;
    struct skein_addr wanted; /* the address to exchange states with soon; port 0 if none */
};

static const char own_source[] = "the program's source";

const char *
discovery_failure(const struct discovery *discovery, const char **out_name)
{
    int code = discovery->failure.code;
    *out_name = discovery->failure.name;
    if (code == 0)
        return NULL;
    if (code == -SKEIN_ENOTFOUND)
        return "no such record";
    return *out_name == own_source ? skein_error_text(code) : skein_dns_error_text(code);
}

void
discovery_add_hint(struct discovery *discovery, const struct skein_addr *addr)
{
    struct skein_addr *hints = discovery->hints;
    uint32_t at = 0;
    while (at < discovery->hint_count && at < HINTS_MAX - 1 && !cluster_same_addr(&hints[at], addr))
        at++;
    discovery->hint_count += at == discovery->hint_count;
    memmove(hints + 1, hints, at * sizeof hints[0]);
    hints[0] = *addr;
}

/*
 * Errors are ignored, because the file of peers only helps a restarted node whose discovery sources
 * are gone.
 */
static void
load_peers(struct discovery *discovery)
{
    char why[SKEIN_WHY_BYTES_MAX];
    struct bytes data;
    if (cluster_file_load(discovery->cluster->data_dir, PEERS_FILE, &data, why) < 0)
        return;
    for (size_t left = data.count / 18; left > 0; left--) {
        size_t at = (left - 1) * 18;
        struct skein_addr addr = {.port = (uint16_t)wire_load(data.data + at + 16, 2)};
        memcpy(addr.ip, data.data + at, sizeof addr.ip);
        discovery_add_hint(discovery, &addr);
    }
    bytes_unref(&data);
}

/* Keeps some live members among the latest hints, however many others come and go. */
static void
refresh_hints(struct discovery *discovery)
{
    const struct gossip *gossip = discovery->cluster->gossip;
    for (uint32_t i = 1, count = 0; i < gossip_count(gossip) && count <= STORED_MAX / 2; i++) {
        if (!gossip_is_live(gossip_at(gossip, i)))
            continue;
        discovery_add_hint(discovery, &gossip_at(gossip, i)->addr);
        count++;
    }
}

static void
store_peers(struct discovery *discovery)
{
    struct skein_cluster *cluster = discovery->cluster;
    struct wire_writer out = {0};
    uint64_t digest = 0;
    for (uint32_t i = 0; i < discovery->hint_count && i < STORED_MAX; i++) {
        const struct skein_addr *addr = &discovery->hints[i];
        wire_put_raw(&out, addr->ip, sizeof addr->ip);
        wire_put_u16(&out, addr->port);
        digest += skein_addr_hash(addr) + addr->port;
    }
    if (out.count && digest != discovery->stored_digest &&
        cluster_file_store(cluster->data_dir, PEERS_FILE, bytes_borrow(out.data, out.count)) == 0)
        discovery->stored_digest = digest;
    wire_writer_deinit(&out);
}

int
discovery_open(struct skein_cluster *cluster, const struct skein_cluster_options *options,
               char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct discovery *discovery = cluster->discovery = mem_zalloc(sizeof *discovery);
    struct skein_dns_options dns = SKEIN_DNS_OPTIONS_INIT;
    discovery->cluster = cluster;
    discovery->find = options->find;
    discovery->arg = options->arg;
    discovery->dns = options->dns;
    skein_waitq_init(&discovery->wake);
    int rc = options->discover ? sources_parse(options->discover, &discovery->sources, out_why) : 0;
    if (rc < 0)
        return rc;
    if (discovery->sources.count && !discovery->dns) {
        /* Cache answers only briefly, because DNS records appear while the nodes start. */
        dns.ttl_ns_max = dns.negative_ns_max = EAGER_NS;
        if ((rc = skein_dns_open_why(&discovery->own_dns, &dns, NULL)) < 0)
            return cluster_explain(out_why, rc, "the resolver's configuration: %s",
                                   skein_error_text(rc));
        discovery->dns = discovery->own_dns;
    }
    if (cluster->data_dir)
        load_peers(discovery);
    return discovery->sources.mdns ? mdns_open(&discovery->mdns, cluster, out_why) : 0;
}

void
discovery_close(struct discovery *discovery)
{
    if (!discovery)
        return;
    mdns_close(discovery->mdns);
    skein_dns_close(discovery->own_dns);
    mem_free(discovery);
}

void
discovery_exchange_soon(struct discovery *discovery, const struct skein_addr *addr)
{
    discovery->wanted = *addr;
    skein_wake_one(&discovery->wake);
}

void
discovery_hurry(struct discovery *discovery, bool greets_all)
{
    discovery->is_hurried = true;
    discovery->greets_all = greets_all;
    skein_wake_one(&discovery->wake);
}

bool
discovery_listed_count(const struct discovery *discovery, uint32_t *out_count)
{
    *out_count = discovery->contacts.listed_count;
    return discovery->is_complete;
}

bool
discovery_has_looked(const struct discovery *discovery)
{
    return discovery->has_looked;
}

uint32_t
discovery_count_for(const struct discovery *discovery, const struct skein_public_key *id)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < discovery->contacts.count; i++) {
        const struct contact *contact = &discovery->contacts.list[i];
        count += contact->listed && contact->answered && skein_public_key_equal(&contact->id, id);
    }
    return count;
}

static struct contact *
find_contact(struct contacts *contacts, const struct skein_addr *addr)
{
    for (uint32_t i = 0; i < contacts->count; i++)
        if (cluster_same_addr(&contacts->list[i].addr, addr))
            return &contacts->list[i];
    return NULL;
}

static void
add_contacts(struct discovery *discovery, const struct skein_addr *addrs, uint32_t count,
             uint32_t listed_count)
{
    struct contacts *next = &discovery->next;
    next->listed_count += listed_count;
    for (uint32_t i = 0; i < count && i < SKEIN_CLUSTER_FOUND_MAX; i++) {
        struct contact *contact = find_contact(next, &addrs[i]);
        const struct contact *known = find_contact(&discovery->contacts, &addrs[i]);
        if (!contact) {
            contact = &next->list[next->count++];
            *contact = known ? *known : (struct contact){discovery->cluster, addrs[i]};
            contact->listed = false;
        }
        next->listed_count -= listed_count && contact->listed;
        contact->listed |= listed_count > 0;
    }
}

static bool
is_alone(const struct skein_cluster *cluster)
{
    const uint64_t *counts = gossip_stats(cluster->gossip)->member_counts;
    return counts[GOSSIP_ALIVE] + counts[GOSSIP_SUSPECT] <= 1;
}

static void
ask_sources(struct discovery *discovery)
{
    struct skein_cluster_found found = {0};
    struct source_failure failure;
    discovery->next.count = discovery->next.listed_count = 0;
    int rc = sources_find(&discovery->sources, discovery->dns, discovery->cluster->bound.port,
                          &found, &failure);
    add_contacts(discovery, found.addrs, found.count, found.listed_count);
    if (discovery->find) {
        found = (struct skein_cluster_found){0};
        int own = discovery->find(discovery->arg, &found, skein_deadline_in(FIND_NS));
        add_contacts(discovery, found.addrs, own < 0 ? 0 : found.count, found.listed_count);
        if (rc == 0 && own < 0) {
            rc = own;
            failure = (struct source_failure){own, own_source};
        }
    }
    if (discovery->mdns) {
        mdns_find(discovery->mdns, &found);
        add_contacts(discovery, found.addrs, found.count, 0);
    }
    if (is_alone(discovery->cluster))
        add_contacts(discovery, discovery->hints, discovery->hint_count, 0);
    bool has_changed = failure.code != discovery->failure.code;
    discovery->failure = failure;
    const char *name, *why = discovery_failure(discovery, &name);
    if (why && has_changed && !skein_cancelled())
        obs_log(OBS_WARN, "cluster", "a discovery source does not answer", "name=\"%s\" why=\"%s\"",
                name, why);
    discovery->is_complete = rc >= 0;
    discovery->contacts = discovery->next;
}

static void
greet(void *arg)
{
    struct contact *contact = arg;
    struct skein_public_key id;
    char text[NET_ADDR_TEXT_BYTES];
    uint64_t deadline_ns = skein_deadline_in(contact->cluster->exchange_ns);
    int rc = contact->answered
                 ? cluster_recheck(contact->cluster, &contact->addr, &id, deadline_ns)
                 : cluster_exchange(contact->cluster, &contact->addr, &id, deadline_ns);
    if (rc == 0) {
        uint64_t pause_ns = backoff_doubled(EAGER_NS, contact->answer_count++, RECHECK_NS_MAX);
        contact->recheck_ns = skein_deadline_in(backoff_jitter(pause_ns));
        contact->id = id;
        contact->answered = true;
    } else if (rc != contact->failure && rc != -SKEIN_ECANCELED) {
        obs_log(rc == -SKEIN_EIDENTITY ? OBS_WARN : OBS_INFO, "cluster", "cannot join a node",
                "addr=%s why=\"%s\"", net_addr_format(&contact->addr, text),
                rc == -SKEIN_EIDENTITY ? "it has another secret or cluster name"
                                       : skein_error_text(rc));
    }
    contact->failure = rc;
}

/*
 * Gossip watches only the address that a member announces. Any other address at which the member
 * has answered may lead to a stranger later, because the member has moved or because a load
 * balancer chooses among several nodes. Such an answer therefore counts only for a while.
 */
static bool
is_member(struct contact *contact)
{
    const struct gossip *gossip = contact->cluster->gossip;
    const struct gossip_node *known = contact->answered ? gossip_find(gossip, &contact->id) : NULL;
    if (known && known->state == GOSSIP_ALIVE)
        return cluster_same_addr(&known->addr, &contact->addr) ||
               skein_now_ns() < contact->recheck_ns;
    for (uint32_t i = 0; i < gossip_count(gossip); i++) {
        const struct gossip_node *member = gossip_at(gossip, i);
        if (member->state == GOSSIP_ALIVE && cluster_same_addr(&member->addr, &contact->addr)) {
            contact->id = member->id;
            contact->answered = true;
            return true;
        }
    }
    return false;
}

static void
run_round(struct discovery *discovery)
{
    struct skein_scope scope;
    bool greets_all = discovery->greets_all;
    discovery->is_hurried = discovery->greets_all = false;
    ask_sources(discovery);
    skein_scope_init(&scope);
    for (uint32_t i = 0; i < discovery->contacts.count; i++) {
        struct contact *contact = &discovery->contacts.list[i];
        if ((!is_member(contact) || greets_all) &&
            skein_spawn(&scope, "cluster-greet", greet, contact, SKEIN_STACK_LARGE) < 0)
            break; /* the next round tries the remaining contacts */
    }
    skein_scope_join(&scope);
    discovery->has_looked |= discovery->is_complete;
    refresh_hints(discovery);
    if (discovery->cluster->data_dir && !is_alone(discovery->cluster))
        store_peers(discovery);
}

void
discovery_run(void *arg)
{
    struct skein_cluster *cluster = arg;
    struct discovery *discovery = cluster->discovery;
    uint64_t round_ns = 0, pause_ns = EAGER_NS;
    while (!skein_cancelled()) {
        struct contact wanted = {cluster, discovery->wanted};
        discovery->wanted.port = 0;
        if (wanted.addr.port)
            greet(&wanted);
        if (discovery->is_hurried || skein_now_ns() >= round_ns) {
            run_round(discovery);
            bool eager = is_alone(cluster) || (cluster->self.expect_count && !cluster->self.formed);
            pause_ns = eager ? EAGER_NS : backoff_doubled(pause_ns, 1, CALM_NS);
            round_ns = skein_deadline_in(backoff_jitter(pause_ns));
        }
        if (!discovery->wanted.port && !discovery->is_hurried)
            (void)!skein_wait(&discovery->wake, round_ns);
    }
}
