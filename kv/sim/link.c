/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/link.h"

#include <string.h>

#include "base/hash/crc32c.h"
#include "peer/node.h"
#include "peer/table/entry.h"
#include "skein/fiber.h"
#include "replica/wire/envelope.h"
#include "sim/world/net/net_line.h"
#include "skein/error.h"

/* A message in flight. It lives in the world's memory. */
struct mail {
    struct skein_list link;
    struct sim_event event;
    struct sim_links *links;
    /* `from` is the sender that the link reports, and `claims` is the node that really sent the
     * message. They differ only in a forged message. */
    uint32_t from, to, claims;
    /* If set, this mail has no message. It tells node `to` that node `from` may have missed a
     * message. */
    bool notice;
    bool down;    /* in a notice: `from` seems to have ended */
    bool refusal; /* not a message, but a notice that `from` does not know `to` */
    /* If set, the mail passes any network partition, as if it had been sent before the partition
     * began. */
    bool late;
    bool held;                 /* a rare message that is late on purpose */
    uint64_t id;               /* the message's id in the trace, which its copies share */
    enum link_verdict verdict; /* the reason for a refusal */
    struct sim_proof *proof;   /* NULL without keys */
    size_t bytes;
    uint8_t data[];
};

/* A message that has arrived and waits for the link's fiber. It lives in the host's memory. */
struct arrived {
    struct skein_list link;
    uint32_t from;
    bool notice, down, refusal;
    enum link_verdict verdict;
    struct sim_proof *proof;
    struct bytes message;
};

struct sim_link {
    struct replica_link base; /* must be the first field */
    struct sim_links *links;
    struct sim_host *host;
    const struct replica_link_handler *handler;
    struct skein_scope scope;
    struct skein_waitq waiting;
    struct skein_list inbox;    /* a list of struct arrived */
    uint32_t strangers;         /* a bit for each node that is not a peer, and so is refused */
    struct sim_link_keys *keys; /* NULL if nodes are believed to be who they say */
    struct replica_link_stats stats;
};

void
sim_links_init(struct sim_links *links, struct sim_world *world, uint32_t node_count)
{
    *links = (struct sim_links){.world = world, .node_count = node_count};
    links->queue_bytes_max = 64u << 20;
    list_init(&links->mails);
}

static void
mail_free(struct mail *mail)
{
    struct sim_links *links = mail->links;
    links->in_flight_bytes[mail->claims][mail->to] -= mail->bytes;
    sim_event_cancel(links->world, &mail->event);
    list_remove(&mail->link);
    mem_free(mail->proof);
    mem_free(mail);
}

static void
forget_reply(struct mail *kept)
{
    if (kept)
        mem_free(kept->proof);
    mem_free(kept);
}

void
sim_links_forget(struct sim_links *links)
{
    while (!list_is_empty(&links->mails))
        mail_free(LIST_ENTRY(links->mails.next, struct mail, link));
    for (uint32_t to = 1; to <= links->node_count; to++)
        for (uint32_t i = 0; i < 2 * SIM_KEPT_REPLIES; i++)
            forget_reply(links->kept[to][i % 2].mails[i / 2]);
    memset(links->kept, 0, sizeof links->kept);
}

static struct sim_proof *
copy_proof(const struct sim_proof *proof)
{
    return proof ? memcpy(mem_alloc(sizeof *proof), proof, sizeof *proof) : NULL;
}

static void
free_arrived(struct arrived *arrived)
{
    bytes_unref(&arrived->message);
    mem_free(arrived->proof);
    mem_free(arrived);
}

static void
arrive(struct sim_link *link, const struct mail *mail)
{
    struct arrived *arrived = mem_zalloc(sizeof(*arrived));
    arrived->from = mail->from;
    arrived->notice = mail->notice;
    arrived->down = mail->down;
    arrived->refusal = mail->refusal;
    arrived->verdict = mail->verdict;
    arrived->proof = copy_proof(mail->proof);
    arrived->message = bytes_copy(mail->data, mail->bytes);
    list_push_back(&link->inbox, &arrived->link);
    skein_wake_one(&link->waiting);
}

static struct mail *post(struct sim_links *links, uint32_t claims, uint32_t from, uint32_t to,
                         struct bytes message, uint64_t delay_ns);

/* Tells @node that the node @by does not accept it as a peer. */
static void
refuse(struct sim_links *links, uint32_t by, uint32_t node, enum link_verdict verdict)
{
    struct mail *mail = post(links, by, by, node, (struct bytes){0}, MS_NS);
    mail->refusal = true;
    mail->verdict = verdict;
}

static void
on_mail(struct sim_event *event)
{
    struct mail *mail = event->owner;
    struct sim_links *links = mail->links;
    struct sim_world *world = links->world;
    struct sim_host *host = world->hosts[mail->to - 1];
    if (sim_host_paused(host)) {
        sim_event_at(world, event, host->paused_until_ns);
        return;
    }
    bool there = host->state == SIM_HOST_UP && host->link && !host->dying;
    if (there && !mail->notice && !mail->refusal && !mail->proof &&
        (host->link->strangers >> mail->from & 1)) {
        if (mail->claims == mail->from)
            refuse(links, mail->to, mail->from, LINK_WRONG_NODE);
        mail_free(mail);
        return;
    }
    if (there &&
        (mail->notice || mail->late || !sim_net_blocked(world->net, mail->claims, mail->to))) {
        if (mail->claims != mail->from && links->on_forged)
            links->on_forged(links->owner, mail->to, bytes_borrow(mail->data, mail->bytes));
        struct sim_context context = sim_host_enter(host);
        arrive(host->link, mail);
        sim_host_leave(context);
        sim_trace_event(&world->trace, mail->to, "link.arrive", mail->from, mail->claims, mail->id);
        mail_free(mail);
        sim_host_turn(host);
        return;
    }
    links->lost++;
    mail_free(mail);
}

static struct mail *
post(struct sim_links *links, uint32_t claims, uint32_t from, uint32_t to, struct bytes message,
     uint64_t delay_ns)
{
    struct mail *mail = mem_alloc(sizeof(*mail) + message.count);
    *mail = (struct mail){.links = links,
                          .from = from,
                          .to = to,
                          .claims = claims,
                          .bytes = message.count,
                          .id = links->sent,
                          .event = {.fire = on_mail, .owner = mail}};
    if (message.count)
        memcpy(mail->data, message.data, message.count);
    links->in_flight_bytes[claims][to] += mail->bytes;
    list_push_back(&links->mails, &mail->link);
    sim_event_at(links->world, &mail->event, links->world->now_ns + delay_ns);
    return mail;
}

static void
keep_if_reply(struct sim_links *links, const struct mail *mail)
{
    if (mail->bytes <= ENVELOPE_RAFT_FIRST_BYTES || mail->data[0] != ENVELOPE_RAFT)
        return;
    uint8_t type = mail->data[ENVELOPE_RAFT_FIRST_BYTES];
    if (type != RAFT_VOTE_RESPONSE && type != RAFT_HEARTBEAT_RESPONSE &&
        type != RAFT_APPEND_RESPONSE)
        return;
    struct sim_kept_replies *kept = &links->kept[mail->to][type == RAFT_VOTE_RESPONSE];
    struct mail **slot = &kept->mails[kept->count++ % SIM_KEPT_REPLIES];
    size_t bytes = sizeof(*mail) + mail->bytes;
    forget_reply(*slot);
    *slot = memcpy(mem_alloc(bytes), mail, bytes);
    (*slot)->proof = copy_proof(mail->proof);
}

void
sim_links_repeat_replies(struct sim_links *links, uint32_t to)
{
    for (uint32_t i = 0; i < 2 * SIM_KEPT_REPLIES; i++) {
        const struct mail *kept = links->kept[to][i % 2].mails[i / 2];
        if (!kept || !sim_chance(links->world, 500))
            continue;
        uint64_t delay_ns = sim_draw(links->world, 0, links->delay_ns_max / 10);
        struct mail *mail = post(links, kept->from, kept->from, to,
                                 bytes_borrow(kept->data, kept->bytes), delay_ns);
        mail->late = true;
        mail->proof = copy_proof(kept->proof);
        links->repeated++;
    }
}

/* Drops a message. Half of the time, its sender is told of the loss. */
static void
lose(struct sim_links *links, uint32_t from, uint32_t to)
{
    links->lost++;
    if (!sim_chance(links->world, 500))
        return;
    uint64_t delay_ns = sim_draw(links->world, 0, 300 * MS_NS);
    struct mail *mail = post(links, to, to, from, (struct bytes){0}, delay_ns);
    mail->notice = true;
    mail->id = 0;
}

static uint64_t
delay_of(struct sim_links *links, uint32_t from, uint32_t to)
{
    uint64_t delay_ns = sim_net_latency_ns(links->world->net, from, to);
    if (sim_chance(links->world, links->delay_per_mille))
        delay_ns += sim_draw(links->world, 0, links->delay_ns_max);
    uint64_t now_ns = links->world->now_ns, *last_ns = &links->last_arrival_ns[from][to];
    if (links->keeps_order && now_ns + delay_ns <= *last_ns)
        delay_ns = *last_ns + 1 - now_ns;
    *last_ns = now_ns + delay_ns;
    return delay_ns;
}

void
sim_links_report_down(struct sim_links *links, uint32_t node, uint32_t to)
{
    if (node == to || !links->world->hosts[to - 1]->link ||
        sim_net_blocked(links->world->net, node, to))
        return;
    struct mem_arena *previous = mem_arena_set_current(NULL);
    struct mail *mail = post(links, node, node, to, (struct bytes){0}, delay_of(links, node, to));
    mail->notice = mail->down = true;
    mail->id = 0;
    mem_arena_set_current(previous);
}

static void
forge(struct sim_links *links, uint32_t claims, uint32_t to, struct bytes message)
{
    if (message.count == 0 || message.data[0] != ENVELOPE_RAFT || links->node_count < 3 ||
        !sim_chance(links->world, links->forge_per_mille))
        return;
    uint32_t pick = (uint32_t)sim_draw(links->world, 1, links->node_count - 2), from = 0;
    while (pick > 0) {
        from++;
        pick -= from != claims && from != to;
    }
    links->forged++;
    post(links, claims, from, to, message, sim_draw(links->world, 0, SECOND_NS));
}

/* Repeats the message and its credential from an impostor who has a different key. A ticket is left
 * out, because it admits whoever shows it first. */
static void
impersonate(struct sim_links *links, uint32_t from, uint32_t to, struct bytes message,
            const struct sim_proof *proof)
{
    if (proof->credential_bytes > 1 + SKEIN_SIGNATURE_BYTES ||
        !sim_chance(links->world, links->forge_per_mille))
        return;
    struct mail *mail = post(links, from, from, to, message, sim_draw(links->world, 0, SECOND_NS));
    mail->proof = copy_proof(proof);
    mail->proof->key.bytes[SKEIN_PUBLIC_KEY_BYTES - 1] ^= 0xff;
    mail->proof->impostor = true;
}

/* Numbers the types of messages. Raft's types come after the kinds of envelopes. */
static uint32_t
type_of(const struct mail *mail)
{
    if (mail->bytes > ENVELOPE_RAFT_FIRST_BYTES && mail->data[0] == ENVELOPE_RAFT)
        return SIM_RARITY_TYPE_COUNT / 2 + mail->data[ENVELOPE_RAFT_FIRST_BYTES];
    return mail->bytes > 0 ? mail->data[0] : 0;
}

/* Reschedules some delayed messages to arrive just before or after @next, which has the same type.
 * An old message does most harm when it can be mistaken for a new one. */
static void
release_held(struct sim_links *links, const struct mail *next)
{
    struct sim_world *world = links->world;
    uint64_t latency_ns = next->event.at_ns - world->now_ns;
    list_for_each (link, &links->mails) {
        struct mail *mail = LIST_ENTRY(link, struct mail, link);
        if (!mail->held || mail->to != next->to || type_of(mail) != type_of(next) ||
            !sim_chance(world, 300))
            continue;
        mail->held = false;
        sim_event_at(world, &mail->event, world->now_ns + sim_draw(world, 0, 2 * latency_ns));
    }
}

static void
disturb_if_rare(struct sim_links *links, struct mail *mail)
{
    struct sim_world *world = links->world;
    if (links->rare_per_mille == 0 || !sim_rarity_count(&links->rarity, type_of(mail)))
        return;
    release_held(links, mail);
    if (!sim_chance(world, links->rare_per_mille))
        return;
    if (sim_chance(world, 700)) {
        struct sim_proof *proof = copy_proof(mail->proof);
        mail =
            post(links, mail->from, mail->from, mail->to, bytes_borrow(mail->data, mail->bytes), 0);
        mail->proof = proof;
        links->repeated++;
    }
    mail->held = mail->late = true;
    sim_event_at(world, &mail->event, world->now_ns + sim_draw(world, 0, links->rare_delay_ns_max));
}

/* The names of the kinds of messages, for the trace. */
static const char *const kinds[] = {"?",          "raft",     "forward",        "forward-reply",
                                    "snap-chunk", "snap-ack", "bootstrap",      "beat",
                                    "recovered",  "status",   "pending-change", "roster",
                                    "roster-at",  "side",     "quarantine",     "read-report"};
static const char *const raft_types[] = {"raft.?",
                                         "raft.append",
                                         "raft.append-response",
                                         "raft.vote",
                                         "raft.vote-response",
                                         "raft.pre-vote",
                                         "raft.pre-vote-response",
                                         "raft.snapshot",
                                         "raft.heartbeat",
                                         "raft.heartbeat-response",
                                         "raft.timeout-now",
                                         "raft.?",
                                         "raft.propose",
                                         "raft.read-index",
                                         "raft.read-index-response",
                                         "raft.transfer-leader"};
_Static_assert(BASE_COUNT_OF(kinds) == ENVELOPE_READ_REPORT + 1, "each kind of message has a name");

static const char *
name_of(struct bytes message)
{
    uint8_t kind = message.count > 0 ? message.data[0] : 0;
    if (kind == ENVELOPE_RAFT && message.count > ENVELOPE_RAFT_FIRST_BYTES) {
        /* The type of the first Raft message. */
        uint8_t type = message.data[ENVELOPE_RAFT_FIRST_BYTES];
        return raft_types[type < BASE_COUNT_OF(raft_types) ? type : 0];
    }
    return kinds[kind < BASE_COUNT_OF(kinds) ? kind : 0];
}

bool
sim_link_is_message(const char *name)
{
    for (size_t i = 0; i < BASE_COUNT_OF(kinds); i++)
        if (strcmp(name, kinds[i]) == 0)
            return true;
    for (size_t i = 0; i < BASE_COUNT_OF(raft_types); i++)
        if (strcmp(name, raft_types[i]) == 0)
            return true;
    return false;
}

static int
send_message(struct replica_link *base, uint32_t node, struct bytes message)
{
    struct sim_link *link = (struct sim_link *)base;
    struct sim_links *links = link->links;
    uint32_t from = link->host->number;
    if (node == 0 || node > links->node_count || node == from)
        return -SKEIN_ENOTFOUND;
    if (link->host->dying)
        return -SKEIN_ECANCELED;
    if (links->in_flight_bytes[from][node] + message.count > links->queue_bytes_max) {
        link->stats.dropped_queue_full++;
        return -SKEIN_EAGAIN;
    }
    struct sim_proof made, *proof = link->keys ? &made : NULL;
    if (proof)
        sim_link_keys_prove(link->keys, link->handler, node, proof);
    struct mem_arena *previous = mem_arena_set_current(NULL);
    link->stats.sent++;
    link->stats.sent_bytes += message.count;
    links->sent++;
    sim_trace_event(&links->world->trace, from, name_of(message), node,
                    crc32c(0, message.data, message.count), links->sent);
    if (sim_net_blocked(links->world->net, from, node) ||
        sim_line_is_full(links->world->net, from, node) ||
        sim_chance(links->world, links->loss_per_mille) ||
        (links->loses && links->loses(links->owner, from, node, message))) {
        lose(links, from, node);
    } else {
        uint64_t line_ns = sim_line_carry(links->world->net, from, node, message.count, true);
        struct mail *mail =
            post(links, from, from, node, message, line_ns + delay_of(links, from, node));
        mail->proof = copy_proof(proof);
        if (links->keeps_replies)
            keep_if_reply(links, mail);
        disturb_if_rare(links, mail);
        if (proof)
            impersonate(links, from, node, message, proof);
        forge(links, from, node, message);
        if (sim_chance(links->world, links->repeat_per_mille)) {
            links->repeated++;
            post(links, from, from, node, message, sim_draw(links->world, 0, links->delay_ns_max))
                ->proof = copy_proof(proof);
        }
    }
    if (links->on_sent)
        links->on_sent(links->owner, from, node, message);
    mem_arena_set_current(previous);
    return 0;
}

static bool
admits(struct sim_link *link, const struct arrived *arrived)
{
    struct sim_links *links = link->links;
    enum link_verdict verdict =
        sim_link_keys_judge(link->keys, link->handler, arrived->from, arrived->proof);
    if (verdict == LINK_VERDICT_END)
        return false;
    if (arrived->proof->impostor) {
        links->impostors_admitted += verdict == LINK_WELCOME;
        links->impostors_refused += verdict != LINK_WELCOME;
    } else if (verdict != LINK_WELCOME) {
        struct mem_arena *previous = mem_arena_set_current(NULL);
        refuse(links, link->host->number, arrived->from, verdict);
        mem_arena_set_current(previous);
    }
    return verdict == LINK_WELCOME;
}

static void
deliver_all(struct sim_link *link)
{
    struct skein_list *first;
    while ((first = list_pop_front(&link->inbox))) {
        struct arrived *arrived = LIST_ENTRY(first, struct arrived, link);
        if (arrived->refusal) {
            if (arrived->verdict == LINK_WRONG_NODE && link->handler->on_refused)
                link->handler->on_refused(link->handler->owner, arrived->from);
            if (arrived->verdict >= LINK_TICKET_INVALID)
                link->handler->on_ticket_refused(link->handler->owner, arrived->from,
                                                 arrived->verdict);
        } else if (arrived->down) {
            link->handler->on_down(link->handler->owner, arrived->from);
        } else if (arrived->notice) {
            link->handler->on_lost(link->handler->owner, arrived->from);
        } else if (!arrived->proof || admits(link, arrived)) {
            link->stats.received++;
            link->stats.received_bytes += arrived->message.count;
            link->handler->on_message(link->handler->owner, arrived->from, arrived->message);
        }
        free_arrived(arrived);
    }
}

static void
link_fiber(void *arg)
{
    struct sim_link *link = arg;
    do {
        deliver_all(link);
    } while (skein_wait(&link->waiting, SKEIN_NEVER) == 0);
}

static int
start(struct replica_link *base, const struct replica_link_handler *handler)
{
    struct sim_link *link = (struct sim_link *)base;
    link->handler = handler;
    skein_scope_init(&link->scope);
    int rc = skein_spawn(&link->scope, "sim link", link_fiber, link, SKEIN_STACK_SMALL);
    if (rc < 0)
        return rc;
    link->host->link = link;
    return 0;
}

static bool
connected(struct replica_link *base, uint32_t node)
{
    struct sim_link *link = (struct sim_link *)base;
    struct sim_world *world = link->links->world;
    return node >= 1 && node <= link->links->node_count &&
           world->hosts[node - 1]->state == SIM_HOST_UP &&
           !sim_net_blocked(world->net, link->host->number, node);
}

static void
stats(struct replica_link *base, struct replica_link_stats *out_stats)
{
    *out_stats = ((struct sim_link *)base)->stats;
}

static void
stop(struct replica_link *base)
{
    struct sim_link *link = (struct sim_link *)base;
    if (link->handler) {
        link->host->link = NULL;
        skein_scope_cancel(&link->scope);
        skein_scope_join(&link->scope);
    }
    struct skein_list *first;
    while ((first = list_pop_front(&link->inbox)))
        free_arrived(LIST_ENTRY(first, struct arrived, link));
    peer_node_close(base->node);
    mem_free(link->keys);
    mem_free(link);
}

/* Accepts @peer as a peer. Its address is not needed, because a simulated node can reach every node
 * that it has not dropped. */
static int
set_peer(struct replica_link *base, const struct replica_peer *peer)
{
    struct sim_link *link = (struct sim_link *)base;
    link->strangers &= ~(1u << peer->node);
    peer_table_set_member(base->node->table, peer);
    if (link->keys)
        sim_link_keys_list(link->keys, peer->node, &peer->key);
    return peer->node >= 1 && peer->node <= link->links->node_count ? 0 : -SKEIN_EINVALID;
}

static void
drop_peer(struct replica_link *base, uint32_t node)
{
    struct sim_link *link = (struct sim_link *)base;
    link->strangers |= 1u << node;
    peer_table_drop_member(base->node->table, node);
    if (link->keys)
        sim_link_keys_list(link->keys, node, &(struct skein_public_key){{0}});
}

static bool
peer_key(struct replica_link *base, uint32_t node, struct skein_public_key *out_key)
{
    *out_key = ((struct sim_link *)base)->keys->proved[node];
    return replica_key_is_set(out_key);
}

static const struct replica_link_ops ops = {.name = "sim",
                                            .start = start,
                                            .send = send_message,
                                            .send_ahead = send_message,
                                            .connected = connected,
                                            .set_peer = set_peer,
                                            .drop_peer = drop_peer,
                                            .stats = stats,
                                            .stop = stop,
                                            .peer_key = peer_key};

struct replica_link *
sim_link_open(struct sim_links *links, struct sim_host *host, uint32_t peer_count)
{
    struct sim_link *link = mem_zalloc(sizeof(*link));
    link->base.ops = &ops;
    link->links = links;
    link->host = host;
    link->strangers = ~0u << (peer_count + 1);
    list_init(&link->inbox);
    skein_waitq_init(&link->waiting);
    peer_node_open(&link->base, peer_table_open(host->number, "", 0, NULL, false));
    return &link->base;
}

void
sim_link_use_keys(struct replica_link *base, const struct skein_public_key *key,
                  const struct skein_public_key *previous, const struct replica_peer *peers,
                  uint32_t peer_count)
{
    struct sim_link *link = (struct sim_link *)base;
    link->keys = mem_alloc(sizeof *link->keys);
    sim_link_keys_init(link->keys, key, previous);
    base->keys = &link->keys->own;
    for (uint32_t i = 0; i < peer_count; i++)
        sim_link_keys_list(link->keys, peers[i].node, &peers[i].key);
}
