/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The requests that a worker's application has taken, and has neither answered nor released. A
 * worker that polls, or that runs several requests at once, asks for more while it still has them.
 * It reports their number, so that the sender does not write them off (balance.c).
 *
 * A program with a garbage collector may also keep a request that it will never answer, and that
 * must not block the pool. It can choose that a request stops counting at the next receive or poll,
 * or review its requests and name those that still run.
 *
 * Each has an entry in its peer's store, keyed by the request's id. A thread may release its copy
 * at any time, even after the socket has closed, so it only drops a reference to the entry, which a
 * timer notices. An entry's `id` says whether it was shared with a thread.
 */
#include "msg/pattern.h"

#define SWEEP_NS (100 * MS_NS)
#define SERIAL_REVIEWED UINT64_MAX

static struct skein_bytes
key_of(const struct skein_msg *request)
{
    return skein_bytes_static(&request->internal.route_bytes_or_id, sizeof(uint32_t));
}

void
msg_held_unref(struct msg_entry *entry)
{
    if (__atomic_sub_fetch(&entry->ref_count, 1, __ATOMIC_ACQ_REL) == 0)
        msg_entry_close(entry);
}

static void
forget(struct msg_peer *peer, struct msg_entry *entry)
{
    msg_store_remove(&peer->sender.requests, entry);
    msg_held_unref(entry);
}

static bool
holds_until_release(const struct skein_msg_socket *socket)
{
    return socket->settings.hold == SKEIN_MSG_HOLD_DEFAULT ||
           socket->settings.hold == SKEIN_MSG_HOLD_UNTIL_RELEASE;
}

uint64_t
msg_held_count(struct msg_peer *peer)
{
    const struct skein_msg_socket *socket = peer->socket;
    list_for_each_safe (link, &peer->sender.requests.entries) {
        struct msg_entry *entry = LIST_ENTRY(link, struct msg_entry, link);
        if (holds_until_release(socket) || (entry->id && entry->serial == socket->pool.ask_serial))
            break;
        forget(peer, entry);
    }
    return peer->sender.requests.count;
}

static void
sweep(void *arg)
{
    struct msg_peer *peer = arg;
    struct msg_sender *sender = &peer->sender;
    list_for_each_safe (link, &sender->requests.entries) {
        struct msg_entry *entry = LIST_ENTRY(link, struct msg_entry, link);
        if (entry->id && __atomic_load_n(&entry->ref_count, __ATOMIC_ACQUIRE) == 1)
            forget(peer, entry);
    }
    sender->is_sweeping = sender->requests.count > 0;
    if (sender->is_sweeping)
        skein_timer_arm(&sender->timer, skein_deadline_in(SWEEP_NS));
    if (msg_held_count(peer) != sender->reported_count) {
        sender->report_due = true;
        msg_peer_wake_writer(peer);
    }
}

void
msg_held_init(struct msg_peer *peer)
{
    msg_store_init(&peer->sender.requests, true, peer->socket->seed);
    skein_timer_init(&peer->sender.timer, sweep, peer);
}

void
msg_held_clear(struct msg_peer *peer)
{
    skein_timer_cancel(&peer->sender.timer);
    list_for_each_safe (link, &peer->sender.requests.entries)
        forget(peer, LIST_ENTRY(link, struct msg_entry, link));
    msg_store_clear(&peer->sender.requests);
}

void
msg_held_add(struct msg_peer *peer, const struct skein_msg *request)
{
    struct msg_sender *sender = &peer->sender;
    /* A fiber does not poll, so the count of finished messages shows when it receives again. */
    if (!peer->socket->pool.is_pumped && !holds_until_release(peer->socket))
        return;
    /* A raw ROUTER passes the request's id on as a part, so its message holds nothing. */
    if (peer->state != PEER_READY || peer->role != ROLE_ANSWER || !sender->wants_reports ||
        peer->socket->options.raw || msg_store_find(&sender->requests, key_of(request)))
        return;
    struct msg_entry *entry = msg_entry_open(&(struct skein_msg){.topic = key_of(request)});
    if (!entry) /* at worst, the sender exceeds its limit after the request's deadline */
        return;
    entry->ref_count = 1;
    entry->serial = peer->socket->pool.ask_serial;
    msg_store_push(&sender->requests, entry);
    if (!sender->is_sweeping)
        skein_timer_arm(&sender->timer, skein_deadline_in(SWEEP_NS));
    sender->is_sweeping = true;
}

void
msg_held_on_reply(struct msg_peer *peer, const struct skein_msg *request)
{
    struct msg_entry *entry = msg_store_find(&peer->sender.requests, key_of(request));
    if (entry)
        forget(peer, entry);
}

void
msg_held_on_release(struct msg_peer *peer, const struct skein_msg *request)
{
    struct msg_entry *entry = msg_store_find(&peer->sender.requests, key_of(request));
    if (entry && !entry->id)
        forget(peer, entry);
}

struct msg_entry *
msg_held_share(const struct skein_msg *request)
{
    if (!request->identity)
        return NULL;
    struct msg_entry *entry =
        msg_store_find(&msg_peer_of(request)->sender.requests, key_of(request));
    if (!entry || entry->id)
        return NULL;
    entry->id = true;
    entry->ref_count++;
    return entry;
}

void
msg_held_renew(struct msg_entry *entry)
{
    entry->serial = 0;
}

size_t
msg_held_review(struct skein_msg_socket *socket)
{
    size_t count = 0;
    for (size_t i = 0; i < socket->peers.count; i++) {
        struct msg_peer *peer = socket->peers.ready[i];
        list_for_each_safe (link, &peer->sender.requests.entries) {
            struct msg_entry *entry = LIST_ENTRY(link, struct msg_entry, link);
            if (entry->serial == SERIAL_REVIEWED)
                forget(peer, entry); /* the next sweep reports it */
            else
                entry->serial = SERIAL_REVIEWED;
        }
        count += peer->sender.requests.count;
    }
    return count;
}
