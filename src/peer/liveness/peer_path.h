/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_PATH_H
#define PEER_PATH_H

#include <stdbool.h>
#include <stdint.h>

/*
 * Tracks whether a peer answers on one of the paths that requests take
 * (docs/design/nodes.md). This is the part of the table of peers that belongs to a single
 * shard. While a request is overdue, or before one is sent to a quiet peer, the path's owner sends
 * a probe once a tick. A path that leaves several probes unanswered is *mute*. Probes are counted
 * instead of timed, so a stall of the sender does not make a peer look mute.
 *
 * The owner only encodes probes and recognizes answers. Nothing here suspends.
 */

/* The extra time allowed per byte, because a long command takes longer to send and to commit. */
#define PEER_PATH_NS_PER_BYTE 250u

struct peer_table;

/* The owner keeps one of these for each peer. It starts zeroed. */
struct path_evidence {
    uint64_t heard_ns;      /* when a message last arrived on this path; 0: never */
    uint64_t asked_ns;      /* when the first probe since the last answer was sent; 0 if none */
    uint64_t last_ns;       /* the time of the last probe or answer */
    uint64_t slow_until_ns; /* until then the peer counts as busy, and gets more time */
    uint64_t checked_ns;    /* the time of peer_path_check's last probe, which is not counted */
    uint32_t unanswered_count;
    bool is_timed; /* The next answer to a probe belongs to the probe sent at `checked_ns`. */
};

/* A view of a path, which the owner makes for each use. */
struct peer_path {
    struct path_evidence *evidence;
    struct peer_table *table; /* may be NULL */
    uint64_t tick_ns;         /* the interval between probes */
    uint32_t election_ticks;  /* the election timeout, in ticks */
    uint32_t node;
    void (*send_probe)(void *owner, uint32_t node);
    void *owner;
};

enum peer_reach {
    PEER_ANSWERS, /* the peer answers, as far as this node knows */
    PEER_ASKED,   /* the peer has been quiet, and a probe is in flight */
    PEER_SILENT,  /* the peer's process, or this path, does not answer */
};

/* ---- evidence ---- */

/* peer_path_on_heard - record a message from @node, for its path and for the whole node. */
void peer_path_on_heard(struct path_evidence *evidence, struct peer_table *table, uint32_t node,
                        uint64_t now_ns);
/* peer_path_on_answer - record that the peer has replied to a request, or with @is_probe to a
 * probe. */
void peer_path_on_answer(const struct peer_path *path, bool is_probe, uint64_t now_ns);
/* peer_path_forget - discard the evidence when a connection ends or opens, because the peer's
 * process may have changed. */
void peer_path_forget(struct path_evidence *evidence);

/* peer_path_probe - send a probe because a reply is overdue, but at most once per tick. */
void peer_path_probe(const struct peer_path *path, uint64_t now_ns);

/* ---- deciding whether to send a request on the path ---- */

/* peer_path_is_silent - whether the peer's process is silent, or this path is mute. */
bool peer_path_is_silent(const struct peer_path *path, uint64_t now_ns);
/* peer_path_reach - check a path that has no heartbeats before sending a request on it. It probes a
 * peer that is quiet or silent. */
enum peer_reach peer_path_reach(const struct peer_path *path, uint64_t now_ns);
/* peer_path_unanswered_ns - for how long the peer has demonstrably left this node without an
 * answer, or 0. */
uint64_t peer_path_unanswered_ns(const struct peer_path *path, uint64_t now_ns);

/*
 * peer_path_grace_ns - how long a request of @bytes waits for a silent peer before it tries another
 * route. The time doubles for each of the @suspicion_count peers that it has already given up on,
 * so that it eventually gets through a slow link.
 */
uint64_t peer_path_grace_ns(uint64_t tick_ns, uint64_t bytes, uint32_t suspicion_count);

#endif
