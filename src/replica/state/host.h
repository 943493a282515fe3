/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_HOST_H
#define REPLICA_HOST_H

#include "base/wire.h"
#include "disk/wal/wal.h"
#include "replica/membership/bootstrap.h"
#include "replica/membership/identity.h"
#include "replica/membership/roster.h"
#include "replica/peer_path.h"
#include "replica/replica.h"
#include "replica/state/driver.h"
#include "replica/state/fatal.h"
#include "replica/state/members.h"
#include "replica/state/peers.h"
#include "replica/state/requests.h"
#include "replica/state/room.h"
#include "replica/state/snapshots.h"
#include "replica/state/throttle.h"
#include "replica/state/trusted_time.h"
#include "replica/wire/envelope.h"
#include "skein/fiber.h"

/*
 * What the groups of one process share: a data directory with its identity, one log, one link to
 * each other node, one driver. What is a group's own is struct replica (replica/state/replica.h).
 *
 *                       +-- replica: raft, machine, requests, checkpoint
 *   host: directory, ---+-- replica
 *   log, link, driver   +-- ...
 */

#define REPLICA_MAGIC 0x6e69656b53ull
/* Sessions of one origin that a leader remembers (its restarts). */
#define REPLICA_SESSIONS 4u

struct session {
    uint64_t session; /* 0: free */
    uint64_t token;
    uint64_t used_ns;
    struct window *window;
};

/* The Raft ids of the members that a peer has ever reported to hear, and its own. */
struct reach_met {
    uint64_t ids[RAFT_MEMBERS_MAX];
    uint32_t count;
};

/* What is known of another node, beside bootstrap. */
struct peer {
    uint32_t node;
    bool gone;               /* is none any more; the slot may be used again */
    uint64_t leaving_ns;     /* not in the roster any more: when it will be gone; 0: it stays */
    uint64_t heard_ns;       /* its last message; 0: none */
    uint64_t refused_ns;     /* it said last that it does not know this node; 0: never */
    uint64_t key_refused_ns; /* it said last that it lists another key for this node; 0: never */
    uint64_t busy_until_ns;  /* it has announced long work (replica/send/busy.h) */
    bool pauses;             /* and that work can be interrupted (replica/send/pause.h) */
    bool lost;
    bool is_down;            /* the link has reported that, and no message has arrived since */
    bool silent;             /* not heard for an election timeout: the groups it led were woken */
    uint64_t sent_ns;        /* the last message to it */
    int64_t clock_offset_ms; /* replica/state/trusted_time.h; 0: it has reported none */
    bool shares_timing;      /* that message had this node's tick and election ticks */
    struct peer_told told;
    bool has_status_msg; /* status_msg.h */
    /* twin.h: of this node number the process heard of last, the one before it, and whom its last
     * status message was for; 0: none */
    uint64_t process, process_before, named;
    uint64_t process_since_ns; /* when `process` was first heard */
    bool before_spoke;         /* last, of the two */
    bool has_twin;             /* both are alive */
    uint64_t applicant,
        applied_ns; /* lost_quorum.h: its disk that asked to be admitted, and when */
    struct replica_edition edition; /* reads up to; 0.0: it has not said since it was connected */
    uint8_t rank;
    struct skein_addr client_addr;
    char client_host[REPLICA_HOST_BYTES];
    struct envelope_reach reach;  /* as it last reported: state/reach.h */
    struct reach_met met;         /* likewise */
    uint8_t shortage;             /* as it last reported: replica_report_shortage */
    uint64_t room_bytes;          /* and replica_report_room */
    uint64_t write_rate;          /* and propose/write_limit.h */
    uint64_t load, status_msg_ns; /* balance.h: what it leads, and when it said so */
    uint64_t token;               /* as an origin: what its process gave us; 0: none */
    bool takes_texts;             /* the process of that token does (replica/texts.h) */
    struct path_evidence path;    /* whether it answers what is forwarded to it */
    struct wire_writer appends;   /* the cores' appends to it, under construction */
    struct wire_writer signs;     /* and whatever else they say: short, and urgent */
    struct wire_writer forwards;  /* a FORWARD under construction */
    struct wire_writer replies;   /* a FORWARD_REPLY under construction */
    uint64_t replies_session;
    uint64_t appended_ns;                      /* deferred_append.h: the time of the last append */
    uint64_t appends_due_ns;                   /* when the deferred appends must be sent */
    struct session sessions[REPLICA_SESSIONS]; /* as a leader */

    struct peer_loading loading;
    uint32_t sync_us; /* as it last reported: peer/sickness.h */
    bool declines, complains;
    struct peer_silence silence;
    uint64_t refused_witness; /* the last Raft id of this node that was logged as one */
};

/* What a machine is to prepare for. */
struct replica_ahead {
    struct bytes *list;
    size_t count, capacity;
};

struct host {
    uint64_t magic;
    struct replica_options options;
    char *data_dir;
    char *wal_dir;
    struct replica_link *link;
    struct replica_link_handler handler;
    bool link_started;
    struct skein_scope scope; /* every fiber of the host and its groups */
    int lock;
    struct progress_board *own_progress; /* NULL if options.progress is the node's */

    uint64_t started_ns;
    bool let_in_here; /* into the cluster, by this process */
    int failure;      /* 0, or nothing is served any more, permanently */
    char why[512];
    bool other_disk_logged;
    bool lost_quorum_said;
    bool clock_is_ahead; /* log time is, of this node's; */
    uint64_t next_clock_look_ns;
    bool stopping; /* nothing new is taken */
    bool ending;   /* the fibers end */

    struct identity identity;
    struct bootstrap bootstrap;
    uint64_t next_gossip_ns;
    uint64_t raft_id; /* of this disk, in every group */

    struct wal *wal;
    struct skein_scope wal_scope;

    struct peer peers[REPLICA_NODES_MAX];
    uint32_t peer_count;      /* slots, those of gone ones included */
    struct roster configured; /* the nodes that this one was started with */
    struct roster known;      /* whom this process talks to, and where */
    struct host_former former;
    struct host_hint hint;
    struct host_keys keys;
    struct replica_view_watch *view_watch; /* driver/view.h; may be NULL */
    struct host_status_msg status_msg;
    struct host_balance balance;
    struct host_sickness sickness;
    struct busy busy;
    struct pause pause;
    struct foreign_cluster_watch foreign_cluster;
    struct steady_clock steady_clock;

    struct replica **groups; /* by number */
    uint32_t group_count;

    struct driver *driver; /* options.driver, or its own */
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

    /* control_side_listen */
    void (*on_side)(void *owner, uint32_t from, struct bytes message);
    void (*on_service)(void *owner, uint32_t from, struct bytes message);
    void *side_owner, *service_owner;

    /* replica_ask_before_removal */
    bool (*may_remove)(void *arg, uint32_t node);
    void *removal_arg;

    struct replica_status counters; /* only its counts of messages */
};

/* host_fail - phase FAILED, permanently, in every group; the first reason stays. Requests in flight
 * are answered. */
void host_fail(struct host *host, int code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* host_refusal - what requests are answered once @host has failed: -SKEIN_ELATCHED; -SKEIN_ECLOSED
 * where it is no fault of its disk that it ends (it was removed, runs twice, is too old). */
int host_refusal(const struct host *host);
struct peer *host_peer(struct host *host, uint32_t node);
/* host_group - NULL: there are not so many. */
struct replica *host_group(struct host *host, uint32_t group);
/* host_peer_deinit - free what a slot holds. */
void host_peer_deinit(struct peer *peer);

/* host_retire - end a partition's replica that was removed, with -SKEIN_EREMOVED. That is no error
 * of the node, which deletes or reopens the replica as the partition map says. */
void host_retire(struct host *host);
/* edition_known - the newest that this process reads, or may say that it does. */
struct replica_edition edition_known(const struct host *host);

#endif
