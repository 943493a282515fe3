/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_INTERNAL_H
#define PARTITION_INTERNAL_H

#include <stdatomic.h>

#include "base/list.h"
#include "base/mem.h"
#include "base/units.h"
#include "cluster/partition/report/replica_reports.h"
#include "cluster/partition/transport/mesh.h"
#include "cluster/partition/report/news.h"
#include "cluster/partition/node.h"
#include "cluster/partition/transport/renewal.h"
#include "cluster/partition/transport/router.h"
#include "replica/fence.h"
#include "replica/order.h"
#include "core/pending.h"
#include "peer/call.h"
#include "core/trace/trace.h"
#include "peer/transport/link_tcp.h"
#include "skein/call.h"
#include "skein/file.h"
#include "skein/shard.h"

#define PARTITION_REPLICA_BUCKETS 256u
#define PARTITION_HINT_COUNT 1024u

/* The services of a node with partitions. Their argument is its partition_host. */
peer_service_fn local_report_serve, verify_serve, local_presence_serve, measure_serve, halted_serve;

/* The evidence that a replica has caught up (local_report.c). */
struct currency {
    uint64_t proven_ns;     /* when the last successful read barrier began; 0 if there was none */
    uint32_t barrier_count; /* the read barriers in flight */
};

enum partition_admission { PARTITION_SERVING, PARTITION_UNCONFIRMED, PARTITION_REMOVED };

/*
 * Whether this node may serve requests with its current map (admission.c). Other shards read only
 * `state`.
 */
struct node_admission {
    atomic_int state;
    bool has_old_map; /* the map came from the file, and the root has not answered since */
    bool is_stored;   /* the removal is recorded on disk */
    uint32_t refusal_count;
    uint32_t refusal_epoch; /* the epoch of the newest map that did not list this node */
    /* When a foreign cluster first and last answered at a member's address. An answer from our own
     * root resets foreign_since_ns. */
    uint64_t foreign_since_ns, foreign_ns;
    bool yields; /* a member has said that its cluster yields to another cluster */
    struct skein_waitq refused;
};

/* How far a replica has followed the splits of its partition (part_replica_room.c). */
struct pruned {
    uint32_t generation; /* the last generation in which it is known to have only its own keys */
    /*
     * The replica's peak size since the splits began. It is reset to 0 when the replica is told to
     * shrink its files.
     */
    uint64_t peak_bytes;
    /*
     * The replica counts as shrinking (fence_set_shrinking) until this time, or not at all if it is
     * 0.
     */
    uint64_t shrinks_until_ns;
    bool has_shrunk;
};

/*
 * The amount of data in a shard's replicas (measure.c). `sampled_bytes` is the part whose storage
 * cost was measured, and `stored_bytes` is the space that this part takes in the store.
 */
struct partition_holdings {
    uint64_t bytes, sampled_bytes, stored_bytes;
};

/* This node's replica of one partition, with the fiber that looks after it. */
struct part_replica {
    struct skein_list link, bucket_link;
    struct partition_shard *shard;
    uint32_t id, since, lane;
    bool is_home;
    char *dir;
    struct replica *replica;                    /* NULL unless the replica accepts calls */
    struct replica_link peers;                  /* the shard's mesh, as the replica uses it */
    const struct replica_link_handler *handler; /* NULL unless the replica listens */
    struct skein_scope users; /* fibers that use the replica: calls from elsewhere, and a split */
    uint32_t user_count;
    uint32_t split_id; /* the child of the last split that this replica has worked on */
    /*
     * The work of writing the initial states of that split's children (split_seed.c). May be NULL,
     * and is not used on the split's source.
     */
    struct seeding *seeding;
    uint32_t opened_with; /* a checksum of the peers that the replica was opened with */
    uint64_t opened_ns, transfer_after_ns;
    struct wire_writer prune_cursor;
    uint32_t prune_generation;
    /* The generation of the last recovery that this process has prepared. */
    uint32_t recovered_generation;
    /* If the replica began as a split's child, the generation of that split's fence; otherwise
     * 0. */
    uint32_t fence_generation;
    bool is_unfenced; /* the replica is known to have lacked the split's fence when it was closed */
    bool is_corrupt;  /* its directory was corrupt at the last attempt to open it */
    bool awaits_room; /* the replica waits for disk space, and has logged that */
    struct currency currency;
    struct pruned pruned;
    struct control_figures posted; /* the replica's figures when it last reported a change */
};

struct partition_shard {
    struct partition_host *host;
    unsigned index;
    uint32_t node;
    struct replica_options part_replica_options; /* the template for replicas */
    struct partition_map *map;
    /*
     * The map to use while `map` is NULL, in which the root's Raft groups own all keys. It is NULL
     * if the root is configured to create a map.
     */
    struct partition_map *fixed_map;
    struct skein_waitq map_changed;
    bool stopping;
    bool is_judging_log; /* a fiber is in damage_replace_log */
    uint64_t stop_deadline_ns;
    struct skein_list part_replicas, part_replicas_by_id[PARTITION_REPLICA_BUCKETS];
    struct skein_scope part_replica_fibers;
    struct skein_scope serving; /* the fibers that work on the root or for the node itself */
    uint32_t served_count;      /* calls that have no reply yet, with or without a fiber */
    struct peer_shard *peers;
    struct mesh mesh;
    struct texts texts; /* script texts of the calls that this shard sends and receives */
    struct partition_router router;
    struct pending_table calls;
    uint32_t detour_node; /* the last node that served as a detour to a leader */
    uint64_t reported_ns; /* when its partitions were last measured for the root */
    struct partition_holdings holdings;
    struct partition_hint {
        uint32_t partition, leader;
        /* The term to stamp writes with (replica/order.h), from the last refusal. */
        uint64_t term;
        uint64_t index, learned_ns; /* a replica's outcome_index, and when it arrived */
        uint64_t own_after_ns; /* until then, reads avoid this node's replica on another shard */
        uint64_t leaderless_until_ns; /* how long a reply that named no leader is believed */
    } hints[PARTITION_HINT_COUNT];
    struct partition_renewals renewals;
    uint64_t visited_ns; /* when it last took a command from another shard of this node */
};

/* The identity of this process, and when it first saw each reservation for a stop (reserve.c). */
struct stop_watch {
    uint64_t process, started_ns;
    uint64_t next_ns;
    uint32_t turn_count, count;
    struct stop_sighting {
        uint64_t id, since_ns;
    } seen[RESERVATION_COUNT_MAX];
};

struct controller;

/* The fields do not change while the shards run, except where noted. */
struct partition_host {
    struct partition_options options;
    char cluster_name[65];
    char *root_dir, *data_dir; /* the node's directory, and its `partitions` folder */
    struct skein_key key;
    unsigned shard_count;
    struct partition_shard **shards;
    /*
     * The first caller of partition_fail sets `failing`, then writes `why`, and finally sets
     * `failure`.
     */
    atomic_bool failing;
    atomic_int failure;
    char why[512];
    _Atomic uint32_t root_edition;      /* for replica_options.root_edition */
    _Atomic uint64_t snapshot_clock_ns; /* for replica_pace */
    /* If the node has no root, options.replica.origin points here. */
    struct order_origin own_origin;
    /* The rest belongs to shard 0. */
    struct replica_link_handler link_handler;
    struct skein_scope agent;
    struct skein_waitq root_changed;
    struct controller *controller;
    struct partition_outlook outlook;
    struct news_queue news;
    struct fence_guard guard;
    struct bytes pending_map; /* borrowed while the leader stores it (map/drain.h) */
    bool owner_recorded; /* the owner record has been written (cluster/partition/replica/owner.h) */
    struct node_admission admission;
    struct stop_watch stops;
    atomic_bool has_lost_files; /* the data directory was deleted under the running node */
    /* The disk's state when all replicas were last checked (local_report.c). */
    struct partition_disk_state disk;
    bool was_ready;                 /* partition_is_ready has been true with a map */
    struct currency *root_currency; /* indexed by the root's Raft group */
    /* The nodes that the root's leader reported as silent in its last answer. */
    uint16_t silent[SKEIN_PARTITION_NODES_MAX];
    bool has_put_off_map; /* and has logged why */
    uint32_t silent_count;
    uint64_t silent_until_ns; /* after this, that answer is too old to tell which nodes are up */
    /*
     * The maps most recently sent in answer to polls, indexed by epoch. Later answers are deltas
     * from these maps.
     */
    struct partition_map *sent_maps[8];
    struct replica_options update; /* reloaded options that have yet to be given to the shards */
    bool has_update, is_updating;
    bool wants_whole_map; /* a delta could not be applied to this node's map */
};

/* Whether @call is served by this node's own member of the root, because no map exists yet. */
static inline bool
partition_call_is_fixed(const struct partition_shard *shard, const struct partition_call *call)
{
    if (shard->map)
        return false;
    if (call->op == PARTITION_SERVE)
        return call->partition == 0 && shard->host->options.hooks->serves_without_map;
    return call->op == PARTITION_SUBMIT || call->op == PARTITION_GENERATION;
}

/* Whether @node was attached as a data node, and has yet to offer storage. */
static inline bool
partition_node_is_only_attached(const struct partition_node *node)
{
    return (node->flags & (PARTITION_NODE_ROOT | PARTITION_NODE_NO_DATA)) == PARTITION_NODE_NO_DATA;
}

static inline unsigned
partition_shard_of(const struct partition_host *host, uint32_t lane)
{
    return lane % host->shard_count;
}

/* mesh_peer, mesh_connected, mesh_send - the functions of peer/conn/mesh.h on @shard's mesh. */
static inline struct mesh_peer *
mesh_peer(struct partition_shard *shard, uint32_t node)
{
    return peer_mesh_peer(&shard->mesh, node);
}

static inline bool
mesh_connected(struct partition_shard *shard, uint32_t node)
{
    return peer_mesh_connected(&shard->mesh, node);
}

static inline int
mesh_send(struct partition_shard *shard, uint32_t node, const struct peer_head *head,
          struct bytes first, struct bytes rest, bool ahead)
{
    return peer_mesh_send(&shard->mesh, node, head, first, rest, ahead ? MESH_AHEAD : MESH_IN_TURN);
}

/* ---- host.c ---- */
/* partition_install - make @encoded this shard's map, if it is valid and newer. */
void partition_install(struct partition_shard *shard, struct bytes encoded);
/* partition_make_dir - create the directory for partition replicas, durably. Suspends. */
int partition_make_dir(struct partition_host *host) SKEIN_MUST_CHECK;
void partition_fail(struct partition_host *host, int code, const char *why);

/* ---- agent.c ---- */
int agent_start(struct partition_host *host) SKEIN_MUST_CHECK;
/* agent_spread - give @map to all shards. Suspends. */
void agent_spread(struct partition_host *host, const struct partition_map *map);
/* agent_serve_poll - the handler of PEER_POLL. */
int agent_serve_poll(void *host, const struct peer_request *request, struct wire_writer *reply);

/* ---- admission.c ---- */
/* partition_list_nodes - list the nodes of the shard's map in the table of nodes (host.c). */
void partition_list_nodes(struct partition_shard *shard);
/* admission_load - call this when the node starts with a saved map. Suspends. */
void admission_load(struct partition_host *host);
/* admission_on_refusal - handle a refusal by a node whose map, of @epoch, does not list this
 * node. */
void admission_on_refusal(struct partition_shard *shard, uint32_t epoch);
/* admission_has_ended - whether this data node is about to exit, because it no longer belongs to
 * the cluster. It must not open a replica any more, even if it is attached again. Runs on any
 * shard. */
bool admission_has_ended(struct partition_host *host);
/*
 * admission_on_foreign - handle the discovery that the leader of another cluster has the address
 * and key of @node.
 */
void admission_on_foreign(struct partition_shard *shard, uint32_t node);
/* admission_on_root - call this when the root's leader has answered a poll. */
void admission_on_root(struct partition_host *host);
/*
 * admission_spread_yield - on a member, tell the data nodes that this cluster yields to another
 * cluster.
 */
void admission_spread_yield(struct partition_host *host);
/* admission_on_yield - handle a MESH_YIELD message from @node. */
void admission_on_yield(struct partition_shard *shard, uint32_t node);
/* admission_check - whether a data node may start with its saved @map, before it listens. Suspends.
 * **Returns** 0; -SKEIN_EIDENTITY if its cluster has yielded or the node runs elsewhere. */
int admission_check(struct partition_host *host, const struct partition_map *map,
                    char out_why[512]) SKEIN_MUST_CHECK;
/* admission_main, retire_main - fibers of the host (arg) on shard 0. */
void admission_main(void *arg);
void retire_main(void *arg);
/* retire_may_delete - whether other nodes have all data of the closed @part_replica. Suspends. */
bool retire_may_delete(const struct part_replica *part_replica);

/* ---- local_report.c, replica_reports.c ---- */
void local_report_request(struct wire_writer *out, uint32_t partition);
/* local_report_decode - append @node's report. **Returns** false, and appends nothing, if it is
 * malformed. */
bool local_report_decode(struct bytes reply, uint32_t node, struct replica_reports *out);
/* replica_reports_of_holders - like replica_reports_collect, but asks only the partition's listed
 * nodes. */
void replica_reports_of_holders(struct partition_shard *shard, struct partition_map *map,
                                uint32_t partition, struct replica_reports *out);

/* ---- local_links.c ---- */
#define LOCAL_LINKS_TAG UINT32_MAX /* a tag that takes the place of a partition id in a report */
struct presence {
    uint64_t process, uptime_ns;
    bool is_ready; /* the result of partition_is_ready, if it was requested */
};
/* local_presence_ask - suspends. **Returns** 0; -SKEIN_ENOLEADER if @node does not answer. */
int local_presence_ask(struct partition_shard *shard, uint32_t node, bool asks_readiness,
                       struct presence *out_presence) SKEIN_MUST_CHECK;
/*
 * local_links_try - call each node that votes in the same partition as this node, and append the
 * links that fail to @out_cuts. Suspends.
 */
void local_links_try(struct partition_shard *shard, struct wire_writer *out_cuts);
/* Tags the record of a link that goes through relays. These records precede LOCAL_LINKS_TAG in a
 * report that asks for them. */
#define LOCAL_RELAYED_TAG (UINT32_MAX - 2)
void local_relayed_put(struct partition_host *host, struct wire_writer *reply);
void local_relayed_decode(struct wire_reader *in, uint32_t node, struct replica_context *context);
/* local_links_put - end a report, with the result of local_links_try. */
void local_links_put(const struct partition_host *host, const struct wire_writer *cuts,
                     struct wire_writer *reply);
/* local_links_decode - decode what follows LOCAL_LINKS_TAG. @is_current says whether the replica
 * of the first Raft group on @node is current. */
void local_links_decode(struct wire_reader *in, uint32_t node, bool is_current,
                        struct replica_context *context);

/* ---- reserve.c ---- */
/* reserve_bar_nodes - count the reserved nodes as silent in @health, which is indexed like the
 * nodes of @map. */
void reserve_bar_nodes(const struct reservations *reservations, const struct partition_map *map,
                       uint8_t *health);
/*
 * reserve_turn - call this periodically on a member. If the member leads, it deletes a stop
 * reservation that has ended. Suspends.
 */
void reserve_turn(struct partition_host *host);

/* ---- measure.c ---- */
/* measure_bytes - the size of the data in @replica; 0 if that is unknown. */
uint64_t measure_bytes(const struct partition_host *host, struct replica *replica);
/* measure_was_idle - whether all partitions of this node have been dormant since @since_ns.
 * Suspends. */
bool measure_was_idle(struct partition_host *host, uint64_t since_ns);
/* measure_disk_room - the disk space that new replicas may still take on this node. */
uint64_t measure_disk_room(const struct partition_host *host);
/*
 * measure_put_partitions - append the measurements of the partitions that this node leads, and
 * publish the node's available space. It suspends. This and the next three run on shard 0.
 */
void measure_put_partitions(struct partition_host *host, bool is_poll, struct wire_writer *out);
/* measure_put_space, measure_take_space - write or read that space. **Returns** false if @in is
 * malformed. */
void measure_put_space(struct partition_host *host, struct wire_writer *out);
bool measure_take_space(struct partition_host *host, uint32_t from, struct wire_reader *in);
/* measure_room_of - the available space that @node has last reported. */
struct partition_room measure_room_of(struct partition_host *host, uint32_t node);
/*
 * measure_ask - ask the nodes for their partitions' measurements and their available space.
 * Suspends. **Ownership**: partition_load_deinit.
 */
struct partition_load measure_ask(struct partition_host *host, const struct partition_map *map);

/* ---- part_replica_room.c ---- */
/* part_replica_follow_shrinking - tell an open replica whether it is losing keys. */
void part_replica_follow_shrinking(struct part_replica *part_replica);
/* part_replica_follow_pruning - tell an open replica when its files can shrink after a split. Call
 * it after each change of the map. Suspends. */
void part_replica_follow_pruning(struct part_replica *part_replica);

/* ---- controller.c ---- */
/* controller_is_current - whether the controller has planned for this node's current map. */
bool controller_is_current(const struct partition_host *host);
/* controller_turn - if this node leads the root, plan and store the next change of the map.
 * Suspends. */
void controller_turn(struct partition_host *host);
/*
 * controller_heard - record a poll from @node. @report is the unread rest of the poll. **Returns**
 * false if the node's release is too old, as @is_outdated or the report shows.
 */
bool controller_heard(struct partition_host *host, uint32_t node, bool is_outdated,
                      struct wire_reader *report);
void controller_close(struct partition_host *host);
/* controller_objects - whether to refuse a membership change. It is the root's fence_guard. */
bool controller_objects(struct fence_guard *guard, const struct roster *wanted,
                        const uint8_t *roles, char out_why[512]);
/* controller_lags - whether @map differs from @root about the members or their votes. */
bool controller_lags(const struct partition_map *map, const struct replica *root);
/* controller_first_map - create the first map of a cluster that has none. */
struct partition_map *controller_first_map(struct partition_host *host);

/* ---- call_choice.c ---- */
/* call_choose_member - the member of the root that should get @request after @attempt_count
 * failures. It is 0 if there is none to call now. */
struct member_call;
uint32_t call_choose_member(struct partition_shard *shard, const struct member_call *request,
                            uint32_t attempt_count);

/* ---- directory.c ---- */
/* directory_store - store @map with its epoch increased by one. **Returns** as drain_store_map. */
int directory_store(struct partition_shard *shard, struct partition_map *map, uint64_t deadline_ns);
/* directory_serve - answer a call for PARTITION_DIRECTORY. */
int directory_serve(struct partition_host *host, uint32_t from, enum partition_op op,
                    struct bytes request, struct wire_writer *reply, uint64_t deadline_ns);

/* ---- part_replica.c ---- */
/* part_replicas_follow_map - start the replicas that the map puts on this shard. */
void part_replicas_follow_map(struct partition_shard *shard);
/* part_replicas_update - apply reloaded @options to this shard's running and future replicas. */
void part_replicas_update(struct partition_shard *shard, const struct replica_options *options);
/* part_replica_find - this shard's replica of partition @id, or NULL. */
struct part_replica *part_replica_find(struct partition_shard *shard, uint32_t id);
/* part_replica_partition - the replica's partition in @map, or NULL if @map does not list this
 * replica. */
struct partition *part_replica_partition(const struct part_replica *part_replica,
                                         struct partition_map *map);
/* part_replica_peer - how @node appears in the Raft member list of a partition. */
struct replica_peer part_replica_peer(uint32_t node);

/* ---- part_replica_dir.c; all of these suspend ---- */
#define PART_REPLICA_SEED ".seed"
/* An entry of the folder `partitions`. */
struct part_replica_dir {
    char *path;
    uint32_t id, since;
    enum {
        PART_REPLICA_DIR_PLAIN,
        PART_REPLICA_DIR_QUARANTINED,
        PART_REPLICA_DIR_COPY,
        PART_REPLICA_DIR_GONE,
        PART_REPLICA_DIR_SEED,
        PART_REPLICA_DIR_SEED_GONE
    } kind;
};
struct part_replica_dirs {
    struct part_replica_dir *list;
    size_t count, capacity;
};
/*
 * part_replica_dir_parse - parse @name, and return whether it names a replica's directory. It does
 * not set the path.
 */
bool part_replica_dir_parse(const char *name, struct part_replica_dir *out_dir);
/* part_replica_dirs_list - list the entries of the folder; the list is empty if the folder cannot
 * be read. **Ownership**: part_replica_dirs_deinit. **Returns** 0, except that a shortage of memory
 * or files and a cancellation are returned as errors. */
int part_replica_dirs_list(const struct partition_host *host, struct part_replica_dirs *out_dirs);
void part_replica_dirs_of(const struct partition_host *host, const struct skein_names *names,
                          struct part_replica_dirs *out_dirs);
void part_replica_dirs_deinit(struct part_replica_dirs *dirs);
/*
 * part_replica_dirs_describe - add a report to @found for each directory of @partition (or of all
 * partitions) that has none yet. **Returns** 0. For a single partition, it returns an error if a
 * shortage of memory or files may have left the report incomplete.
 */
int part_replica_dirs_describe(struct partition_host *host, uint32_t partition,
                               struct replica_reports *found) SKEIN_MUST_CHECK;
/* part_replica_dir_is_unlisted - whether @map is at least as new as @dir and does not list it. */
bool part_replica_dir_is_unlisted(const struct partition_host *host, struct partition_map *map,
                                  const struct part_replica_dir *dir);

enum part_replica_content {
    PART_REPLICA_NOTHING, /* the replica never joined its Raft cluster */
    PART_REPLICA_FOREIGN, /* the directory belongs to another node or another version */
    PART_REPLICA_DATA     /* it has data, or is unreadable (then its lineage is 0) */
};
enum part_replica_content part_replica_dir_content(const struct partition_host *host,
                                                   const char *dir, uint64_t *out_lineage);
/* part_replica_dir_is_empty - whether the closed @dir still waits to be admitted to its Raft
 * cluster, and has neither a checkpoint nor an entry. */
bool part_replica_dir_is_empty(struct partition_host *host, const struct part_replica_dir *dir);
/* part_replicas_sweep - when the node starts, finish the directory operations that a crash has
 * interrupted. */
void part_replicas_sweep(struct partition_host *host, struct partition_map *map);
/* part_replica_dir_quarantine - rename a directory that may have the only copy of some writes. */
void part_replica_dir_quarantine(const struct partition_host *host, uint32_t id, const char *dir,
                                 const char *why);
/* part_replica_dir_drop_copy - dispose of the closed copy of an aborted split. */
void part_replica_dir_drop_copy(struct part_replica *part_replica);
/* part_replica_dir_remove - delete @dir. After a failure, part_replicas_sweep finishes the work at
 * the next start. */
void part_replica_dir_remove(const char *dir);
/* part_replica_dir_check_replaceable - whether the map and the options let other nodes replace a
 * corrupt directory. **Returns** 0, or -SKEIN_ECORRUPT with the fix appended to @why. */
int part_replica_dir_check_replaceable(const struct part_replica *part_replica,
                                       char why[512]) SKEIN_MUST_CHECK;
/* part_replica_dir_quarantine_corrupt - after damage_await_barrier, move the whole directory away.
 * **Returns** 0, or an error with the fix appended to @why. */
int part_replica_dir_quarantine_corrupt(struct part_replica *part_replica,
                                        char why[512]) SKEIN_MUST_CHECK;
/* part_replica_dir_recover - make the closed partition replica's directory a cluster of one. If it
 * has no data, the best unlisted directory of the partition takes its place, if there is one. */
int part_replica_dir_recover(struct part_replica *part_replica) SKEIN_MUST_CHECK;

/* ---- damage.c; all of these suspend ---- */
/* damage_is_known - whether the replica that uses @dir has found it corrupt. Runs on shard 0. */
bool damage_is_known(struct partition_host *host, const struct part_replica_dir *dir);
/* damage_await_barrier - wait until a majority serves without the closed, corrupt @part_replica.
 * **Returns** false if, before that, the replica is unlisted, its partition is being recovered or
 * the node stops. */
bool damage_await_barrier(struct part_replica *part_replica, const char *why);
/* damage_replace_log - quarantine the shard's log if it is corrupt, and all its partitions pass a
 * barrier now. **Returns** 0, also if the log is kept, or -errno. */
int damage_replace_log(struct part_replica *part_replica, char out_why[512]) SKEIN_MUST_CHECK;

/* ---- shard_log.c ---- */
/* shard_logs_open - open the shards' logs. Call it on shard 0, before any partition replica opens.
 * @map is the saved map, or NULL. Suspends. */
int shard_logs_open(struct partition_host *host, struct partition_map *map,
                    char out_why[512]) SKEIN_MUST_CHECK;

/* ---- part_replica_lead.c ---- */
/*
 * part_replica_lead - perform one step of a leader's duties. Suspends. **Returns** whether more can
 * be done now.
 */
bool part_replica_lead(struct part_replica *part_replica);
/* part_replica_transfer - transfer leadership to @node if it has caught up. **Returns** whether
 * the transfer has begun. */
bool part_replica_transfer(struct part_replica *part_replica, uint32_t node);

/* ---- move.c; both run on the partition's leader, and suspend ---- */
/* move_step - advance the move of @partition, an element of @map. */
void move_step(struct part_replica *part_replica, const struct partition_map *map,
               struct partition *partition);
/*
 * move_members - bring the Raft members one step closer to the nodes that the map lists for the
 * partition (its holders). @known is the partition in this shard's map, which may be outdated.
 */
void move_members(struct part_replica *part_replica, struct partition *known);

/* ---- split.c ---- */
/* split_follow_map - begin the pending split, if this is its source replica. */
void split_follow_map(struct part_replica *part_replica);
/* split_tend_copy - if this open replica is the pending split's child and its node is low on
 * memory, abort the split. It may suspend. */
void split_tend_copy(struct part_replica *part_replica);
/* split_serve_replay - append a batch of the parent's entries to the child's log. */
int split_serve_replay(struct replica *replica, struct bytes request, struct wire_writer *reply,
                       uint64_t deadline_ns);

/* ---- call.c, serve.c ---- */
/* call_one - like partition_call_all. **Returns** the status. */
int call_one(struct partition_shard *shard, struct partition_call *call, uint64_t deadline_ns);
/* call_reaches_leader - whether @replica of this shard gets answers from its leader. If that is in
 * doubt, it wakes the replica, so that the replica does not go on trusting a leader that is
 * gone. */
enum peer_reach call_reaches_leader(struct partition_shard *shard, struct replica *replica,
                                    uint64_t now_ns);
bool call_is_long(const struct partition_shard *shard, const struct replica_call *call);
void call_on_reply(struct partition_shard *shard, const struct peer_head *head, struct bytes body);
/* call_on_working - handle a notice that the other node is still executing a long read. */
void call_on_working(struct partition_shard *shard, const struct peer_head *head,
                     struct bytes body);
void call_on_piece(struct partition_shard *shard, const struct peer_head *head, struct bytes body);
/* call_on_lost - tell the pending calls that replies from @node may have been lost. */
void call_on_lost(struct partition_shard *shard, uint32_t node);
void serve_on_call(struct partition_shard *shard, const struct peer_head *head, struct bytes body);

/* The format of a call:
 * u64 id | u16 the caller's shard | u8 op | u8 kind | u8 level | u32 generation | u64 stale_ns |
 * u64 session | u64 sequence | u64 time left | command */
#define CALL_HEAD_BYTES 49u
/* This bit of the op says that a struct skein_trace_context precedes the command. */
#define CALL_TRACED 0x80u
/*
 * This bit of the op says that a stamp (replica/order.h) precedes the trace context and the
 * command.
 *
 * A write without a stamp may set its stale_ns to CALL_ASKS_FOR_HINT, to learn what its
 * stamp needs. Such a write is refused with -SKEIN_ESTALE. A reply with that
 * error holds a u64 term and a u64 outcome_index (replica/outcome.h).
 */
#define CALL_STAMPED 0x40u
/* This bit of the op says that a u64 number follows the stamp, and that a successful reply has an
 * outcome_index after its head. */
#define CALL_NUMBERED 0x20u
#define CALL_ASKS_FOR_HINT UINT64_C(0x706d617473)
/* The status of a MESH_PACKED_CALL that could not be unpacked, and so has had no effect. */
#define CALL_NO_TEXT (-0xffff)
#define CALL_UNCONFIRMED 0x80u /* sent in place of the level for replica_call.is_unconfirmed */
/* Sent in place of the level for replica_call.prefers_local, and only between a node's own
 * shards. */
#define CALL_PREFERS_LOCAL 0x81u
/* This bit of the level says that the call has waited for a wave (replica/wave.h). It too is sent
 * only between a node's own shards. */
#define CALL_HAS_WAITED 0x40u
/* The format of a reply:
 * u64 id | u16 error | u16 the partition's leader | u32 microseconds for each trace stage |
 * reply */
#define REPLY_STAGES_AT 12u
#define REPLY_HEAD_BYTES (REPLY_STAGES_AT + 4u * TRACE_STAGE_COUNT)

#endif
