/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_STATE_PEERS_H
#define REPLICA_STATE_PEERS_H

#include "base/bytes.h"
#include "base/list.h"
#include "disk/progress.h"
#include "replica/membership/roster.h"
#include "skein/fiber.h"

/* The parts of a host that concern its messages to and from other nodes. */

/* ---- driver/inbox.c ---- */

struct inbox_message {
    uint32_t from;
    struct bytes data;
};

/* Messages from other nodes that wait for the driver. The driver swaps the two arrays before
 * reading, so that more messages can arrive meanwhile. */
struct host_inbox {
    struct inbox_message *messages, *spare;
    size_t count, capacity, spare_capacity;
    uint64_t bytes;
};

/* ---- send/busy.h ---- */

struct busy {
    uint64_t round_ms;  /* the work expected in this round of the driver so far */
    uint64_t until_ns;  /* the end of the announced work; 0 if none is announced */
    uint64_t worked_ns; /* when the last round with such work ended */
    struct skein_list
        ring; /* Links the hosts on this shard, which all have the same until_ns and worked_ns. */
};

/* ---- send/pause.c ---- */

struct pause {
    bool is_active; /* the current work has paused at least once */
    bool is_interrupted;
    struct skein_waitq ended;
};

/* ---- peer/status_msg.h ---- */

/* What this node reports of itself. */
struct host_status_msg {
    uint32_t reach_digest; /* reach_digest as of the last status message */
    uint32_t doubted_mask; /* the peers, by slot, of the link's on_doubt since the last tick */
    uint64_t next_ns;
};

/* What this node has last reported to one peer. */
struct peer_told {
    bool is_quiet; /* both nodes accept that an unchanged status is repeated rarely */
    uint32_t digest;
    uint64_t at_ns, wall_ms;
};

/* ---- peer/balance.h ---- */

struct host_balance {
    uint64_t load; /* the load of all Raft groups led here, or BALANCE_UNKNOWN */
    uint64_t next_ns, leaders_moved;
};

/* ---- peer/loading.h ---- */

/* A loading peer's answer is valid for this long. Peers dial each second, but one attempt may take
 * five seconds. */
#define LOADING_VALID_NS UINT64_C(8000000000)

struct replica_replay {
    struct progress_task task;
    uint64_t first_index, last_index, entry_bytes; /* last_index is 0 if no replay is in progress */
};

/* ---- peer/sickness.h ---- */

struct host_sickness {
    uint64_t next_turn_ns, declines_until_ns, handed_over_ns;
    uint32_t turn_count; /* consecutive turns in which a peer's disk was much faster */
    uint32_t doubling_count;
};

/* ---- peer/silence.c ---- */

struct peer_silence {
    /* When the peer last sent a message as a leader, and the longest recent gap between such
     * messages. */
    uint64_t led_ns, gap_ns;
    uint64_t overdue_ns; /* when to ping it if no message arrives; 0 if none is expected */
    uint64_t missed_ns;  /* when its status message was last found overdue */
    bool is_noticed;     /* it is silent, and this host has acted on that */
};

struct host_silence {
    uint32_t ping_count; /* peer_table_ping_count, as the last look at the peers found it */
    bool is_calm;        /* that look found no peer that was being pinged or was silent */
    uint64_t due_ns;     /* the last result of silence_due_ns */
};

/* ---- peer/former.c ---- */

struct host_former {
    uint32_t left_behind_count; /* the peers with is_left_behind */
    uint64_t next_warning_ns;
    bool had_leader; /* a Raft group of this process has known a leader */
};

/* ---- peer/foreign_cluster.h ---- */

struct foreign_cluster_watch {
    /* A bit for each slot of host->peers whose node is new or belongs to this cluster. */
    uint32_t harmless_mask;
    uint64_t dialled_ns; /* when a member of a cluster last dialled this empty node; 0: never */
    bool is_first_start; /* the directory had no log */

    uint32_t met_node;          /* the node of another cluster that was met */
    uint64_t met_ns, logged_ns; /* when that node was last heard and logged; 0: never */
    uint64_t yield_ns; /* When this node stops in favour of the other cluster; 0 if it does not. */
    bool yield_is_stored;
    bool is_replaced;        /* it yields to its successor */
    uint32_t successor_node; /* a peer that serves another cluster than the one being joined */

    uint64_t served_ns; /* when this node's cluster was last seen to have a leader; 0: never */
    /* The cluster has kept its majority ever since it heard from a member after this time. */
    uint64_t unbroken_ns;
    uint64_t own_serves_ns; /* when a peer last claimed that this node's cluster serves */
    /* peer/contest.h */
    struct contest {
        uint8_t rival[16]; /* all zero if only its node is known */
        uint32_t node;     /* on which it was recovered; 0 if that node has returned */
        bool is_unsaved;
        uint64_t met_ns, told_ns; /* when this node, and a peer, last met it; 0: never */
    } contest;
};

#endif
