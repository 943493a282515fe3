/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_GUARD_H
#define NET_GUARD_H

#include "base/list.h"
#include "base/units.h"
#include "skein/socket.h"
#include "skein/stream.h"

/*
 * Lists a listener's connections that have not authenticated yet, and decides which of them gives
 * way when a place, memory or a descriptor is needed. Every listener uses these rules:
 *
 * 1. The oldest connections that have spoken are spared while they are young, up to half of the
 *    limit. So a crowd that is larger than the limit gets in, some in each round trip, while the
 *    other half keeps turning over, and a flood cannot lock out a client that is nearby.
 * 2. Among the others, a silent connection goes first, then a stalled one, then one from the
 *    flooding host, and then the oldest.
 * 3. If none has stalled, a listener whose clients expect that gives up an idle connection.
 *
 * A connection's age is the time for which the server has waited for it, so a busy server does not
 * blame its clients. A guard belongs to one shard, and nothing here suspends.
 */

/* A connection that is not spared has stalled once it lets the server wait for this long. */
#define NET_GUARD_STALL_NS SECOND_NS

struct net_guard;
struct net_guard_entry;
struct socket_stream;

struct net_guard_options {
    uint32_t count_max;
    uint64_t timeout_ns; /* the time to authenticate; a connection is young for a quarter of it */
    /* evict - begin to close the connection, which has already left the guard. Must not suspend. */
    void (*evict)(struct net_guard_entry *entry);
    /* The connections share one UDP socket, so closing one frees no descriptor. */
    bool shares_socket;
    /* evict_idle - begin to close an idle connection that has left the guard, and return whether
     * there was one. Must not suspend. May be NULL; otherwise call net_guard_deinit. */
    bool (*evict_idle)(struct net_guard *guard);
};

struct net_guard {
    struct net_guard_options options;
    struct skein_list entries; /* oldest first */
    uint32_t count;
    struct skein_list shard_link; /* while it may have a descriptor to free */
};

/* One connection. It starts zeroed, and must leave its guard before it is freed. */
struct net_guard_entry {
    struct skein_list link;
    struct net_guard *guard; /* NULL unless it is listed */
    struct socket_stream *watched;
    uint64_t host;      /* from net_guard_host, or 0 if that is unknown; it may be set later */
    uint64_t waited_ns; /* the age, without the current wait */
    uint64_t waiting_since_ns; /* SKEIN_NEVER while it is the server's turn */
    bool has_spoken;
};

void net_guard_init(struct net_guard *guard, struct net_guard_options options);
void net_guard_deinit(struct net_guard *guard);

/* net_guard_host - identify the host of @addr, which may be NULL. In IPv6 that is its /64. */
uint64_t net_guard_host(const struct skein_addr *addr);

/* net_guard_enter - list a connection. The caller keeps the limit, which authenticated connections
 * may share, with the functions that evict. */
void net_guard_enter(struct net_guard *guard, struct net_guard_entry *entry, uint64_t host);

/* net_guard_admit - like net_guard_enter, but first evict a connection if `count_max` are listed.
 */
void net_guard_admit(struct net_guard *guard, struct net_guard_entry *entry, uint64_t host);

/* net_guard_leave - the connection has authenticated or ended. It need not be listed. */
void net_guard_leave(struct net_guard_entry *entry);

/* net_guard_watch - let the reads of @stream, and of any stream that wraps it later, tell whether
 * the peer has spoken and whose turn it is. It does nothing unless @stream is a plain socket. */
void net_guard_watch(struct net_guard_entry *entry, struct skein_stream *stream);

/* net_guard_hear - note that the peer has spoken, where no stream is watched. */
static inline void
net_guard_hear(struct net_guard_entry *entry)
{
    entry->has_spoken = true;
}

/* net_guard_evict - evict a connection at once, for a newcomer from @host. This suits clients that
 * dial again by themselves. **Returns** the connection, or NULL if none is listed. */
struct net_guard_entry *net_guard_evict(struct net_guard *guard, uint64_t host);

/* net_guard_evict_stalled - evict a connection only if it has stalled or is idle. This suits
 * clients that would report a lost connection, but can wait for a place.
 * **Returns** whether it has done so. */
bool net_guard_evict_stalled(struct net_guard *guard);

/* net_guard_free_descriptor - evict a stalled or idle connection of any listener on this shard.
 * **Returns** whether it has done so. The descriptor is free once the connection's fiber has run.
 */
bool net_guard_free_descriptor(void);

/* For stream/socket.c, around each read of a watched stream. */
void net_guard_begin_read(struct net_guard_entry *entry);
void net_guard_end_read(struct net_guard_entry *entry, bool has_bytes);

#endif
