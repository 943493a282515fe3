/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Waiting for room in the queues.
 *
 * A queue drains only while its addressee's handler runs, so handlers that wait for room can
 * deadlock. Their reserve makes that rare, and the wait depth detects the rest. A node's depth is 0
 * unless its handler waits for room, and otherwise one more than the depth of the node that it
 * waits for. Each node reports its depth to its senders. Along a chain the depths settle below the
 * number of nodes, and in a cycle they rise without end. A node that is down counts as slow,
 * because it may be restarting.
 *
 * A send that fits does not wait behind one that does not, because the latter may be waiting for a
 * dead node. Small sends could thus take all room as it comes. So once a whole queue of later
 * messages has overtaken a send, that send may exceed the limit, if no other does at the time. A
 * handler has its reserve instead.
 */
#include "base/amount.h"
#include "cluster/gossip/message/post.h"
#include "core/sched/internal.h"

/* A longer chain is not waited for, so that a large cluster finds a cycle quickly too. */
#define CHAIN_COUNT_MAX 64u
/* One high depth may be old news, but one that keeps rising has come round the cycle. */
#define RISE_COUNT_MIN 3u

/* Which queued messages count against the limits. */
enum account { ACCOUNT_REGULAR, ACCOUNT_RESERVE, ACCOUNT_BOTH };

struct waiter {
    struct post *post;
    size_t cost;
    uint64_t last_id;     /* of the messages that were queued before it began to wait */
    uint64_t added_bytes; /* of the post at that time */
    bool is_handler;
    uint32_t depth, rise_count;
};

void
post_list_tagged(struct post *post, const char *tag, struct addressees *to)
{
    const struct gossip *gossip = post->cluster->gossip;
    to->list = mem_realloc(to->list, gossip_count(gossip) * sizeof to->list[0]);
    to->count = 0;
    for (uint32_t i = 0; i < gossip_count(gossip); i++) {
        const struct gossip_node *member = gossip_at(gossip, i);
        struct cluster_meta meta;
        cluster_describe(member, &meta);
        if (gossip_is_live(member) && skein_cluster_has_tag(&meta.member, tag))
            to->list[to->count++] = (struct addressee){member->id};
    }
}

static uint64_t
charged(enum account account, uint64_t bytes, uint64_t reserved_bytes)
{
    skein_assert(reserved_bytes <= bytes);
    if (account == ACCOUNT_BOTH)
        return bytes;
    return account == ACCOUNT_RESERVE ? reserved_bytes : bytes - reserved_bytes;
}

static bool
has_older(const struct waiter *waiter, const struct channel *channel)
{
    return channel && channel->bytes > 0 &&
           LIST_ENTRY(channel->mailbox_msgs.next, struct mailbox_msg, link)->id <= waiter->last_id;
}

/* One addressee may fill only a quarter, so that a dead node does not block all others. */
static bool
fits_channel(const struct waiter *waiter, const struct channel *channel, enum account account)
{
    uint64_t bytes = channel ? charged(account, channel->bytes, channel->reserved_bytes) : 0;
    bool is_overtaken = !waiter->is_handler && !has_older(waiter, channel);
    return bytes == 0 || bytes + (is_overtaken ? 0 : waiter->cost) <= waiter->post->bytes_max / 4;
}

static bool
fits_total(const struct waiter *waiter, size_t count, enum account account)
{
    const struct post *post = waiter->post;
    uint64_t bytes = charged(account, post->bytes, post->reserved_bytes);
    bool is_overtaken =
        !waiter->is_handler && post->added_bytes - waiter->added_bytes >= post->bytes_max;
    return bytes + (is_overtaken ? 0 : count * waiter->cost) <= post->bytes_max;
}

/* Other senders count the reserve too, so that new work waits while replies pile up. That ends once
 * the messages before them are gone, because a busy handler would otherwise starve them. */
static bool
fits(const struct waiter *waiter, const struct addressee *to, size_t count, enum account account)
{
    const enum account lenient = account == ACCOUNT_BOTH ? ACCOUNT_REGULAR : account;
    bool has_any_older = false;
    for (size_t i = 0; i < count; i++) {
        const struct channel *channel = channel_find(waiter->post, &to[i].id);
        has_any_older |= has_older(waiter, channel);
        if (!fits_channel(waiter, channel, has_older(waiter, channel) ? account : lenient))
            return false;
    }
    return fits_total(waiter, count, has_any_older ? account : lenient);
}

/* Candidates are tried in a random order, and the first that has room becomes the addressee. */
static bool
find_room(const struct waiter *waiter, struct addressees *to, enum account account)
{
    if (!to->any_tag)
        return fits(waiter, to->list, to->count, account);
    for (size_t left = to->count; left > 0; left--) {
        size_t at = skein_random() % left;
        struct addressee drawn = to->list[at];
        if (fits(waiter, &drawn, 1, account)) {
            to->list[0] = drawn;
            to->count = 1;
            return true;
        }
        to->list[at] = to->list[left - 1];
        to->list[left - 1] = drawn;
    }
    return false;
}

/* The depth of what must drain before @account has room: every full queue of the addressees, or
 * one of the candidates', and at the total limit also any queue at all. */
static uint64_t
depth_for(const struct waiter *waiter, const struct addressees *to, enum account account)
{
    uint64_t depth = to->any_tag ? POST_DEPTH_STUCK : 0, least = POST_DEPTH_STUCK;
    for (size_t i = 0; i < to->count; i++) {
        const struct channel *channel = channel_find(waiter->post, &to->list[i].id);
        uint64_t own = fits_channel(waiter, channel, account) ? 0 : channel->wait_depth;
        depth = to->any_tag ? amount_min(depth, own) : amount_max(depth, own);
    }
    if (fits_total(waiter, to->any_tag ? 1 : to->count, account))
        return depth;
    list_for_each (link, &waiter->post->channels) {
        const struct channel *channel = LIST_ENTRY(link, struct channel, link);
        if (charged(account, channel->bytes, channel->reserved_bytes) > 0)
            least = amount_min(least, channel->wait_depth);
    }
    return amount_max(depth, least);
}

static void
announce_depth(struct post *post, uint32_t depth)
{
    if (post->inbox.wait_depth == depth)
        return;
    post->inbox.wait_depth = depth;
    post_inbox_report(post);
}

/* Updates the depth of a handler that has found no room. **Returns** whether room can come. */
static bool
can_drain(struct waiter *waiter, const struct addressees *to)
{
    uint64_t depth = 1 + amount_min(depth_for(waiter, to, ACCOUNT_REGULAR),
                                    depth_for(waiter, to, ACCOUNT_RESERVE));
    if (depth <= amount_min(gossip_count(waiter->post->cluster->gossip), CHAIN_COUNT_MAX) ||
        depth < waiter->depth)
        waiter->rise_count = 0;
    else if (depth > waiter->depth)
        waiter->rise_count++;
    if (depth >= POST_DEPTH_STUCK || waiter->rise_count == RISE_COUNT_MIN)
        return false;
    waiter->depth = (uint32_t)depth;
    announce_depth(waiter->post, waiter->depth);
    return true;
}

/* The handler must join the fibers of a scope on its stack, so their waits are its own. */
static bool
is_in_handler(const struct post *post)
{
    for (const struct skein_fiber *fiber = shard_current->running; fiber; fiber = fiber->host)
        if (fiber == post->call.fiber)
            return true;
    return false;
}

/* If no candidate is left, the former ones stay listed. Their queues then limit the wait for a new
 * candidate, because their messages time out. **Returns** whether the listed ones are current. */
static bool
renew_candidates(struct post *post, struct addressees *to)
{
    struct addressees current = {.any_tag = to->any_tag};
    post_list_tagged(post, to->any_tag, &current);
    if (current.count == 0) {
        mem_free(current.list);
        return false;
    }
    mem_free(to->list);
    *to = current;
    return true;
}

int
post_await_room(struct post *post, struct addressees *to, size_t cost, bool *out_is_reserved,
                uint64_t deadline_ns)
{
    const bool is_handler = is_in_handler(post);
    struct waiter waiter = {post, cost, post->last_id, post->added_bytes, is_handler};
    bool has_addressee = true, has_yielded = false;
    int rc = 0;
    *out_is_reserved = false;
    while (rc == 0 && !find_room(&waiter, to, is_handler ? ACCOUNT_REGULAR : ACCOUNT_BOTH)) {
        *out_is_reserved = is_handler && find_room(&waiter, to, ACCOUNT_RESERVE);
        if (*out_is_reserved)
            break;
        if (is_handler && skein_now_ns() < deadline_ns && !can_drain(&waiter, to)) {
            post->call.is_stuck = true;
            rc = -SKEIN_EAGAIN;
            break;
        }
        /* The senders that were woken with this fiber must wait again before it does. Otherwise it
         * would be the first to be woken every time, and take all room. */
        if (!has_yielded && skein_now_ns() < deadline_ns)
            skein_yield();
        else
            rc = skein_wait(&post->cluster->senders, deadline_ns);
        has_yielded = true;
        if (post->cluster->twin.has_yielded)
            rc = -SKEIN_EBUSY;
        if (to->any_tag)
            has_addressee = renew_candidates(post, to);
    }
    if (waiter.depth > 0) {
        announce_depth(post, 0);
        skein_wake_all(&post->cluster->senders); /* another fiber of the handler may still wait */
    }
    return rc == 0 && !has_addressee ? -SKEIN_ENOTFOUND : rc;
}
