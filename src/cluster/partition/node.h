/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_NODE_H
#define PARTITION_NODE_H

#include "cluster/partition/planner/load.h"
#include "replica/open.h"
#include "replica/recovery/quorum_rescue.h"
#include "replica/submit.h"

/*
 * A node of a partitioned cluster, as skein/partition.h and the store use it
 * (docs/design/partitions.md).
 *
 *   shard 0      root (optional) -- agent: fetches the map; on the root's leader, the controller
 *   every shard  its copy of the map, its replicas, its connections to other nodes, its calls
 *
 * While the root has no map, nothing runs but one fiber that waits for one.
 */

/* The partition number of calls for the root. */
#define PARTITION_DIRECTORY UINT32_MAX

struct detector;
struct history_chain;
struct peer_node;
struct partition_host;  /* the node */
struct partition_shard; /* its part on one shard */

/* Each hook runs on the shard concerned, so `owner` is shared between threads. */
struct partition_hooks {
    /*
     * Open the replica of partition @id. The hook may adjust @options first. If it is NULL,
     * replica_open is used.
     */
    int (*open)(void *owner, uint32_t id, struct replica_options *options,
                struct replica **out_replica, char out_why[512]);
    /*
     * Call rescue_run on a closed partition replica. The hook may adjust @options first. If it is
     * NULL, rescue_run is called directly.
     */
    int (*rescue)(void *owner, struct rescue_options *options, struct rescue_report *out_report,
                  char out_why[512]);
    /*
     * Call offline_open with the machine's config for @dir. If this hook is NULL, the config in
     * partition_options.replica is used.
     */
    int (*open_offline)(void *owner, struct replica **out_replica,
                        const struct replica_machine_ops *ops, const struct history_chain *chain,
                        const char *dir, char out_why[512]);
    /* A partition replica is about to be stopped. It may suspend, and may be NULL.
     */
    void (*close)(void *owner, uint32_t id, struct replica *replica);
    /* On the leader: remove some of the data outside @keep, with writes of @generation. @cursor is
     * empty at first and is kept between calls. Returns 1 when done, 0 for more, or an error. */
    int (*prune)(void *owner, struct replica *replica, uint32_t generation,
                 const struct skein_partition_range *keep, struct wire_writer *cursor,
                 uint64_t deadline_ns);
    /*
     * Runs on the leader of a recovered partition before it serves, and restores the data that all
     * partitions hold a copy of. It is repeated until it returns 0, and may be NULL.
     */
    int (*replenish)(void *owner, struct replica *replica, uint64_t deadline_ns);
    /* Count the replica's keys, for status reports. It must not suspend, and may be NULL. */
    uint64_t (*count_keys)(struct replica *replica);
    /*
     * These two hooks guide the placement of replicas. count_bytes returns the size of a replica's
     * data. room_bytes runs on shard 0, and returns how much more data fits on this node. They must
     * not suspend, and may be NULL.
     */
    uint64_t (*count_bytes)(struct replica *replica);
    uint64_t (*room_bytes)(void *owner);
    /*
     * count_stored_bytes returns the memory or disk space that a replica's data really takes.
     * limit_bytes runs on shard 0, and returns the memory limit for all replicas, or 0 if there is
     * none. They must not suspend, and may be NULL.
     */
    uint64_t (*count_stored_bytes)(struct replica *replica);
    uint64_t (*limit_bytes)(void *owner);
    bool (*evicts)(void *owner); /* whether the store evicts keys at limit_bytes; may be NULL */
    /* As replica_machine_ops.has_room, for a long reply from another node. It may be NULL. */
    bool (*has_room)(void *owner, uint64_t reply_bytes);
    /* Answer a PARTITION_SERVE. It may suspend, is cancelled if the replica closes, and returns 0
     * or the call's status. -SKEIN_ENOTLEADER makes the caller try the leader. */
    int (*serve)(void *owner, uint32_t id, struct replica *replica, struct bytes request,
                 struct wire_writer *reply, uint64_t deadline_ns);
    /* Whether a node that is not in the map may connect. NULL admits none. */
    bool (*admit)(void *owner, uint32_t node, const struct skein_public_key *key);
    /* This shard has a newer map. It must not suspend, and may be NULL. */
    void (*on_map)(void *owner, struct partition_shard *shard);
    /*
     * If is_long_read returns true for a read, read_long answers that read, in a fiber that is
     * cancelled if the replica closes. Both may be NULL.
     */
    bool (*is_long_read)(const struct replica_call *call);
    void (*read_long)(void *owner, struct replica_call *call, uint64_t deadline_ns);
    /* On shard 0: whether the cluster may get its first map, which an operator @is_asked for, or
     * else this node's flags do. It may suspend, and may be NULL. */
    bool (*may_partition)(void *owner, bool is_asked, char out_why[256]);
    /* If this is not NULL, partition_change refuses every change with this message. */
    const char *objection;
    /* Before the cluster has a map, `serve` gets this node's own calls for partition 0. */
    bool serves_without_map;
};

struct partition_options {
    /* Group 0 of this node's member of the root; NULL on other nodes. It outlives the host. */
    struct replica *root;
    /* The root's link, whose port is shared. Without a root, it is started and stopped here. */
    struct replica_link *link;
    /*
     * The template for the options of partition replicas. It must have cluster_name, node and
     * data_dir. The host copies cluster_name and data_dir.
     */
    struct replica_options replica;
    struct replica_peers seeds; /* members of the root, for a node that has no map yet */
    /* This node. A member of the root needs only the zone, the client address and the flag NO_DATA.
     */
    struct partition_node self;
    const struct skein_key *key; /* copied; NULL for plaintext */
    struct detector *detector;   /* outlives the host */
    /* Whether the root's leader creates a map by itself. Otherwise the first partition_update does,
     * with a manual policy. */
    bool creates_map;
    bool promotes_learners; /* automatic recovery promotes a learner when a voter is missing */
    enum skein_partition_scheme scheme;
    struct skein_partition_policy policy;
    struct partition_limits limits; /* only the limits on the root's leader take effect */
    uint32_t count_max;             /* 0 means SKEIN_PARTITION_COUNT_MAX */
    const struct partition_hooks *hooks;
    void *owner;
};

/*
 * partition_host_open, partition_host_stop - both run on shard 0 and suspend. If there is no root,
 * partition_host_open takes ownership of the link, even if it fails.
 */
int partition_host_open(struct partition_host **out_host, const struct partition_options *options,
                        char out_why[512]) SKEIN_MUST_CHECK;
void partition_host_stop(struct partition_host *host, uint64_t deadline_ns);
/*
 * partition_host_update - apply @options to all partition replicas (replica_update) in the
 * background. Runs on shard 0, and does not suspend.
 */
void partition_host_update(struct partition_host *host, const struct replica_options *options);
/* partition_host_failure - 0, or why one of its partition replicas has failed. Runs on any shard.
 */
int partition_host_failure(struct partition_host *host, char out_why[512]);
/* partition_host_note_lost_files - report all replicas as empty, as a restart would find them. */
void partition_host_note_lost_files(struct partition_host *host);

/* partition_on_shard - run @fn on @shard and wait for it, even if the caller is cancelled. */
void partition_on_shard(unsigned shard, int64_t (*fn)(void *arg), void *arg);
void partition_on_all(int64_t (*fn)(void *arg), void *arg); /* on each shard in turn */

/*
 * partition_host_shard - the current shard's part of @host. The functions below that take a
 * partition_shard must be called on that shard.
 */
struct partition_shard *partition_host_shard(struct partition_host *host);
struct partition_host *partition_shard_host(const struct partition_shard *shard);
/* partition_root_edition - the root's edition, as far as this node has heard of it. */
struct replica_edition partition_root_edition(const struct partition_shard *shard);

/*
 * partition_shard_map - this shard's partition map, or NULL if it has none yet, or if @shard is
 * NULL. Take a reference to keep the map across a suspension.
 */
struct partition_map *partition_shard_map(struct partition_shard *shard);
/*
 * partition_is_removed - whether another node has refused this node, because its newer map does not
 * list this node.
 */
bool partition_is_removed(const struct partition_shard *shard);
/* partition_await_map - wait a short while for a map whose epoch is above @epoch, as after
 * -SKEIN_EMOVED. **Returns** 0, whether one came or not; -SKEIN_ENOLEADER at @deadline_ns;
 * -SKEIN_ECANCELED. */
int partition_await_map(struct partition_shard *shard, uint32_t epoch,
                        uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* partition_local - the open replica of partition @id on this shard, or NULL. The pointer is valid
 * until the caller suspends. */
struct replica *partition_local(struct partition_shard *shard, uint32_t id);

enum partition_contents {
    PARTITION_HAS_OWN,  /* the keys of its range */
    PARTITION_HAS_GAPS, /* the keys of its range, in storage that a split has left fragmented */
    /* Only copies of keys that another partition owns, as in a pending split's child. */
    PARTITION_HAS_COPIES,
    /* Its own keys, and other partitions' keys that it has yet to drop after a split. */
    PARTITION_HAS_BOTH
};
/* partition_contents - which keys this shard's replica of partition @id holds. */
enum partition_contents partition_contents(struct partition_shard *shard, uint32_t id);

/* partition_spawn - start a fiber that may use partition_local(@id), which must not be NULL. It is
 * cancelled and awaited before that replica closes. **Returns** as skein_spawn. */
int partition_spawn(struct partition_shard *shard, uint32_t id, const char *name,
                    void (*fn)(void *arg), void *arg) SKEIN_MUST_CHECK;
/* partition_visit - run @fn with this node's replica of partition @id, on whichever shard has it,
 * and wait for it. @fn may suspend, and is cancelled if the replica closes.
 * **Returns** 0; -SKEIN_ENOTFOUND if there is no open replica; as skein_spawn. */
int partition_visit(struct partition_host *host, uint32_t id,
                    void (*fn)(void *arg, struct replica *replica), void *arg) SKEIN_MUST_CHECK;
/* partition_visit_all - partition_visit for each partition of the map, if there is one. */
void partition_visit_all(struct partition_host *host,
                         void (*fn)(void *arg, struct replica *replica), void *arg);
/* partition_shard_options - what the node was opened with. */
const struct partition_options *partition_shard_options(const struct partition_shard *shard);
/* partition_peer_node - the node's instance of the layer that reaches other nodes (peer/call.h). */
struct peer_node *partition_peer_node(const struct partition_shard *shard);
/* partition_leader - the node that leads @partition, as far as this shard knows; 0 if unknown. */
uint32_t partition_leader(struct partition_shard *shard, const struct partition *partition);
/*
 * partition_lacks_leader - whether partition @id has no known leader. This shard's replica decides
 * that if there is one, and otherwise a recent reply that no other call has followed.
 */
bool partition_lacks_leader(struct partition_shard *shard, uint32_t id);
/*
 * partition_node_is_up - whether the root's leader has heard from @node lately. Without a recent
 * answer from that leader, it tells whether this node reaches @node. Runs on shard 0 only.
 */
bool partition_node_is_up(const struct partition_shard *shard, uint32_t node);
uint64_t partition_sent_bytes(const struct partition_shard *shard);

/* ---- calls (call.c) ---- */

enum partition_op {
    PARTITION_SUBMIT, /* a command for the state machine, or the opening or closing of a session */
    PARTITION_SERVE,  /* a request for hooks->serve; it is repeated only if its kind is a read */
    /* The rest is the library's own. */
    PARTITION_GENERATION,
    PARTITION_REPLAY,
    PARTITION_MAP_READ,
    PARTITION_MAP_STORE,
    PARTITION_SEED = 7, /* release 0.10.0 polls for the map with the number 6 */
    PARTITION_OP_END
};

struct partition_call {
    enum partition_op op;
    uint32_t partition;
    uint32_t node; /* the node that must answer; 0 lets the library choose */
    /* As for replica_submit_all, without the replica. Set the generation from the map. */
    struct replica_call call;
    /*
     * Before a cluster has a map, the root's Raft groups act as its partitions. A caller on their
     * shard may set this field to such a group. The call then goes only to that replica, and needs
     * no `shard`.
     */
    struct replica *home;
    bool fails_fast; /* the call is not retried, because the caller has a fallback */
    /*
     * If a PARTITION_SERVE request ends with a command for the state machine, this is the command's
     * offset in the request. Otherwise it is 0.
     */
    uint32_t command_at;
    uint32_t target; /* the library sets this to the node that it has called last, or 0 */
};

/*
 * partition_call_all - make the calls concurrently, wherever their partitions are, and wait for
 * all. Calls for one partition are not ordered. A call is repeated on other nodes as long as that
 * is safe. Each status is as of replica_submit_all, or -SKEIN_EMOVED: not applied, so call
 * partition_await_map and route it again. A write in a session that may have been applied before
 * it met -SKEIN_EMOVED ends with -SKEIN_EUNKNOWN.
 */
void partition_call_all(struct partition_shard *shard, struct partition_call *calls, uint32_t count,
                        uint64_t deadline_ns);

/* ---- routing (route.c) ---- */

/* partition_route - make @call on the partition that owns @key, through any change of the map.
 * **Returns** its status. */
int partition_route(struct partition_shard *shard, struct bytes key, struct replica_call *call,
                    uint64_t deadline_ns);

/*
 * partition_route_all - make @call on every partition in turn, and pass each reply to @visit. It
 * waits until a partition hides or has dropped the keys that a split has given away. **Returns** 0
 * or the first failure.
 */
int partition_route_all(struct partition_shard *shard, const struct replica_call *call,
                        void (*visit)(void *arg, struct bytes reply), void *arg,
                        uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* As replica_session_open_all and replica_session_close_all. */
int partition_session_open(struct partition_shard *shard, uint64_t ttl_ms, uint64_t deadline_ns,
                           uint64_t *out_session) SKEIN_MUST_CHECK;
int partition_session_close(struct partition_shard *shard, uint64_t session,
                            uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* partition_session_used - report that a partition has accepted a write in @session, so that the
 * session stays open in all the others (transport/renewal.h). It does not suspend. */
void partition_session_used(struct partition_shard *shard, uint64_t session);

/* ---- reading and changing the map (directory.c) ---- */

/* partition_read_map - the current map. **Ownership**: partition_map_unref. **Returns** 0;
 * -SKEIN_ENOTFOUND if the cluster has none; as replica_submit. */
int partition_read_map(struct partition_shard *shard, uint64_t deadline_ns,
                       struct partition_map **out_map) SKEIN_MUST_CHECK;

/* Edits a private copy of the current map. It is repeated after a conflict or an unknown outcome.
 * Returns 1 if it changed the map, 0 if there is nothing to do, or an error. */
typedef int partition_edit(struct partition_map *map, void *arg);
/* partition_update - **Returns** 0; the edit's error; -SKEIN_EFORMAT if a member of the root runs
 * an older version; -SKEIN_ENOLEADER, in which case the change may have been stored. */
int partition_update(struct partition_shard *shard, partition_edit *edit, void *arg,
                     uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* partition_replica_dir - where this node keeps its replica of partition @id, of which it
 * has been a holder since epoch @since. **Ownership**: mem_free. */
char *partition_replica_dir(const char *data_dir, uint32_t id, uint32_t since);
/* partition_lock_directory - create, lock and claim the directory of a node without a root, after
 * partition_owner_check. **Returns** a handle to close at the end, or an error with @out_why. */
int partition_lock_directory(const struct replica_options *options,
                             char out_why[512]) SKEIN_MUST_CHECK;

/* ---- the handle of skein/partition.h (api.c) ---- */

struct adapter;
struct skein_machine_extras;
/*
 * partition_api_create - create a handle for replicas that the caller opens itself, with
 * @out_adapter as their state machine. Only the callbacks in @options are used.
 */
struct skein_partitions *partition_api_create(const struct skein_partitions_options *options,
                                              const struct skein_machine_extras *extras,
                                              struct adapter **out_adapter);
/*
 * partition_api_attach - connect the handle to @root and @host, which makes it usable. Runs on
 * shard 0. @root may be NULL.
 */
void partition_api_attach(struct skein_partitions *node, struct replica *root,
                          struct partition_host *host);
/*
 * partition_api_prune_offline - delete all keys outside @keep from an offline replica
 * (replica/driver/offline.h). The replica's machine must be an adapter from partition_api_create.
 * **Returns** 0, or an error of offline_failure.
 */
int partition_api_prune_offline(struct replica *replica,
                                const struct skein_partition_range *keep) SKEIN_MUST_CHECK;
/* partition_api_observe - call @observe after each request, on the shard that made it. */
typedef void partition_api_observer(void *arg, bool is_write, uint64_t began_ns, int rc);
void partition_api_observe(struct skein_partitions *node, partition_api_observer *observe,
                           void *arg);
/* partition_api_free - free a handle from partition_api_create, after its replicas have stopped. */
void partition_api_free(struct skein_partitions *node);
/*
 * partition_api_is_lent - whether @node came from partition_api_create. The cluster of such a
 * handle need not have a map.
 */
bool partition_api_is_lent(const struct skein_partitions *node);
/* partition_api_root - the handle of its root, or NULL. */
struct skein_replica *partition_api_root(struct skein_partitions *node);
/* partition_api_request - as skein_partitions_request. @out_reply: **Ownership**: bytes_unref. */
int partition_api_request(struct skein_partitions *node,
                          const struct skein_partition_request *request, struct bytes *out_reply,
                          uint64_t deadline_ns) SKEIN_MUST_CHECK;
struct partition_editions {
    uint16_t lowest, highest;
    bool is_migrating;
};
/*
 * partition_api_editions - ask the partition of @key, or all partitions if @key is NULL, which
 * edition (feature level) is in force. **Returns** 0, or the error of a failed read.
 */
int partition_api_editions(struct skein_partitions *node, const struct bytes *key,
                           struct partition_editions *out_editions,
                           uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* partition_api_prune - the partition_hooks.prune callback for the replicas of such a handle. */
int partition_api_prune(void *owner, struct replica *replica, uint32_t generation,
                        const struct skein_partition_range *keep, struct wire_writer *cursor,
                        uint64_t deadline_ns);
const struct skein_partitions_options *partition_api_options(struct skein_partitions *node);
/*
 * partition_api_wrap - copy a user's command, and add the prefix byte that distinguishes it from
 * the library's commands. **Ownership**: bytes_unref.
 */
struct bytes partition_api_wrap(const void *command, size_t count);
/* partition_api_watch_shortage - protect the node with the number @number against a shortage of
 * memory or disk space. Call it after partition_api_attach and before any write. It supplies the
 * adapter, the root and the hooks of @options. **Returns** as shortage_start. */
struct shortage_options;
int partition_api_watch_shortage(struct skein_partitions *node, uint32_t number,
                                 const struct shortage_options *options,
                                 char out_why[512]) SKEIN_MUST_CHECK;
/* partition_api_unwatch_shortage - call it before the replicas stop. Suspends. */
void partition_api_unwatch_shortage(struct skein_partitions *node);
/* partition_api_is_short - whether the write @command for @key must add no data. */
bool partition_api_is_short(struct skein_partitions *node, struct bytes key, struct bytes command);
/* partition_api_admit - decide whether the write @command may be logged. It suspends only in a
 * shortage. **Returns** 0; as adapter_undo_error; an error of partition_route. */
int partition_api_admit(struct skein_partitions *node, struct bytes key, struct bytes command,
                        uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* partition_api_transaction_objection - why these options for transactions are wrong, or NULL. */
const char *partition_api_transaction_objection(bool has_key_of, uint16_t edition,
                                                const struct skein_machine_ops *ops);
/* partition_api_shard - the current shard's part of a node of skein/partition.h. */
struct partition_shard *partition_api_shard(struct skein_partitions *node);

#endif
