/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_HOST_H
#define REPLICA_HOST_H

#include "base/wire.h"
#include "disk/wal/wal.h"
#include "replica/membership/bootstrap.h"
#include "replica/membership/identity.h"
#include "replica/membership/roster.h"
#include "peer/liveness/peer_path.h"
#include "replica/open.h"
#include "replica/state/driver.h"
#include "replica/state/fatal.h"
#include "replica/state/members.h"
#include "replica/state/peers.h"
#include "replica/state/requests.h"
#include "replica/state/room.h"
#include "replica/state/snapshots.h"
#include "replica/state/throttle.h"
#include "replica/state/trusted_time.h"
#include "replica/status.h"
#include "replica/wire/envelope.h"
#include "skein/fiber.h"

/*
 * A host is what the Raft groups of one process share: a data directory with its identity, one log,
 * one link to each other node, one driver. The state of each Raft group is in struct replica
 * (replica/state/replica.h).
 *
 *                       +-- replica: raft, machine, requests, checkpoint
 *   host: directory, ---+-- replica
 *   log, link, driver   +-- ...
 */

#define REPLICA_MAGIC 0x6e69656b53ull
/* How many forwarding sessions a leader remembers for each origin. Each restart of the origin
 * begins a new session. */
#define REPLICA_SESSIONS 4u

struct session {
    uint64_t session; /* 0: free */
    uint64_t token;
    uint64_t used_ns;
    struct window *window;
};

/* The Raft ids of the members that a peer has ever reported hearing, and the peer's own Raft id. */
struct reach_met {
    uint64_t ids[RAFT_MEMBERS_MAX];
    uint32_t count;
};

/* What this host's Raft groups know about their replicas on another node. What is known about that
 * node itself is in the table of nodes (peer/table.h). */
struct peer {
    uint32_t node;
    bool is_removed;        /* the node is no longer a peer, and the slot may be reused */
    bool is_left_behind;    /* it is of the cluster from which this one was recovered */
    uint64_t leaving_ns;    /* when a node that left the roster is dropped; 0 if it stays */
    uint64_t own_claim_ns;  /* when it last claimed to be of this node's cluster; 0 if never */
    uint64_t busy_until_ns; /* the end of the long work that it announced (replica/send/busy.h) */
    bool pauses;            /* that long work can be interrupted (replica/send/send.h) */
    bool has_dropped_messages; /* a message to it may be lost, and the next round must react */
    bool has_hung_up;          /* the link reported it down, and no message has arrived since */
    bool has_missed_beats;     /* not heard for an election timeout, so its groups were woken */
    uint64_t sent_ns;          /* when the last message was sent to it */
    bool shares_timing;        /* its last status had this node's tick and election ticks */
    struct peer_told told;
    bool has_status_msg; /* it has sent a status message (status_msg.h) */
    /* Process ids for twin.c, each 0 if unknown: the newest process with this node number, the
     * process before it, and the addressee of the peer's last status message. */
    uint64_t process, process_before, named;
    uint64_t process_since_ns; /* when `process` was first heard */
    bool before_spoke;         /* of the two processes, process_before sent the latest status */
    bool has_twin;             /* both processes are alive */
    /* The Raft id with which the peer asked to be admitted, and when it asked (lost_quorum.h). */
    uint64_t applicant, applied_ns;
    /* The newest edition that it reads; 0.0 if it has not reported one since it connected. */
    struct replica_edition edition;
    bool is_refused; /* its release is too old (upgrade/upgrade.h) */
    uint8_t rank;
    struct reach_met *met; /* NULL until it has reported, and always in a partition */
    uint64_t write_rate;   /* as it last reported: propose/propose.h */
    /* Its load as a leader (balance.h), and when its last status came. */
    uint64_t load, status_msg_ns;
    uint64_t token;             /* the token that its process gave us for forwarding; 0 if none */
    struct path_evidence path;  /* when its replicas were heard, and whether they answer */
    struct wire_writer appends; /* the pending message with the Raft cores' appends to it */
    /* The pending message with all other, short and urgent, Raft messages. */
    struct wire_writer signs;
    struct wire_writer forwards; /* a FORWARD under construction */
    struct wire_writer replies;  /* a FORWARD_REPLY under construction */
    uint64_t replies_session;
    uint64_t appended_ns;                      /* deferred_append.h: the time of the last append */
    uint64_t appends_due_ns;                   /* when the deferred appends must be sent */
    struct session sessions[REPLICA_SESSIONS]; /* for the requests that it forwards to this node */

    uint32_t sync_us; /* as it last reported: peer/sickness.h */
    bool declines;
    struct peer_silence silence;
    /* The last Raft id of this peer that was logged as a refused witness. */
    uint64_t refused_witness;
};

/* The upcoming commands that are passed to a state machine's `prepare`. */
struct replica_ahead {
    struct bytes *list;
    size_t count, capacity;
};

/* The counters of struct replica_status that concern all Raft groups of a host. */
struct host_counters {
    uint64_t forged_dropped, undecodable_dropped, inbox_dropped, chunks_dropped;
    uint64_t snapshot_bytes_sent;
};

struct host {
    uint64_t magic;
    struct replica_options options;
    char *data_dir;
    char *wal_dir;
    struct replica_link *link;
    struct peer_table *nodes; /* the table of its link; NULL in a partition */
    struct replica_link_handler handler;
    bool link_started;
    struct skein_scope scope; /* every fiber of the host and its groups */
    int lock;
    struct progress_board *own_progress; /* NULL if options.progress is the node's */

    uint64_t started_ns;
    bool let_in_here; /* this node was admitted to the cluster while this process ran */
    int failure;      /* 0, or the error that has permanently stopped the host */
    char why[512];
    bool other_disk_logged;
    bool lost_quorum_said;
    bool clock_is_ahead; /* log time is ahead of this node's wall clock */
    uint64_t next_clock_look_ns;
    bool stopping; /* no new requests are accepted */
    bool ending;   /* the fibers are being stopped */

    struct identity identity;
    struct bootstrap bootstrap;
    uint64_t next_gossip_ns;
    uint64_t raft_id; /* this data directory's Raft id, the same in every Raft group */

    struct wal *wal;
    struct skein_scope wal_scope;

    struct peer peers[REPLICA_NODES_MAX];
    uint32_t peer_count;      /* the number of slots, including those of peers that are gone */
    struct roster configured; /* the peers that this node was started with */
    /* The nodes that this host talks to, ascending. This node is among them while it is listed. */
    uint32_t known[REPLICA_NODES_MAX], known_count;
    struct host_former former;
    struct host_hint hint;
    struct host_keys *keys;                /* the driver's, because they concern the whole node */
    struct replica_view_watch *view_watch; /* driver/view.h; may be NULL */
    struct host_status_msg status_msg;
    struct host_balance balance;
    struct host_sickness sickness;
    struct host_silence silence;
    struct busy busy;
    struct pause pause;
    struct foreign_cluster_watch foreign_cluster;
    struct steady_clock steady_clock;

    struct replica **groups; /* by number */
    uint32_t group_count;

    struct driver *driver; /* options.driver, or else the host's own driver */
    struct host_schedule schedule;
    struct host_inbox inbox;
    struct host_running running;
    struct wire_writer reply;   /* scratch */
    struct replica_ahead ahead; /* scratch */

    struct host_requests requests;
    struct host_forwarding forwarding;

    struct host_checkpoints checkpoints;
    struct host_room room;
    struct host_sends sends;
    struct throttle snapshot_throttle;

    /* The callback that replica_ask_before_removal has set. */
    bool (*may_remove)(void *arg, uint32_t node);
    void *removal_arg;

    struct host_counters counters;

    /* The callback that control_watch_records has set. */
    void (*on_records)(void *arg);
    void *records_arg;
};

/* host_fail - permanently put all Raft groups of @host into REPLICA_FAILED. Only the first reason
 * is kept. Requests in flight are answered. */
void host_fail(struct host *host, int code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/*
 * host_refusal - the error for requests after @host has failed. It is -SKEIN_ELATCHED, or
 * -SKEIN_ECLOSED if its disk is not at fault, as when the node was removed, has a duplicate process
 * or is too old.
 */
int host_refusal(const struct host *host);
/* host_peer - the peer with the number @node, or NULL. */
static inline struct peer *
host_peer(struct host *host, uint32_t node)
{
    for (struct peer *peer = host->peers; peer < host->peers + host->peer_count; peer++)
        if (peer->node == node && !peer->is_removed)
            return peer;
    return NULL;
}

/* host_table - the node's table of nodes, which a partition has from its driver. It may be NULL. */
static inline struct peer_table *
host_table(const struct host *host)
{
    return host->nodes ? host->nodes : host->driver->nodes;
}

/* host_knows - whether @node is one of the nodes that @host talks to. */
bool host_knows(const struct host *host, uint32_t node);

/* host_note_dropped - record that a message to @peer may be lost. The next round reacts to that. */
static inline void
host_note_dropped(struct host *host, struct peer *peer)
{
    peer->has_dropped_messages = host->schedule.has_dropped_messages = true;
}

/* host_group - the replica of Raft group @group, or NULL if there is no such group. */
struct replica *host_group(struct host *host, uint32_t group);
/* host_peer_deinit - free what a slot holds. */
void host_peer_deinit(struct peer *peer);

/* host_retire - end a partition's replica that was removed, with -SKEIN_EREMOVED. The node itself
 * has not failed. It deletes or reopens the replica as the partition map says. */
void host_retire(struct host *host);
/* edition_known - the newest edition that this process can read and is allowed to report. */
struct replica_edition edition_known(const struct host *host);

#endif
