/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_INTERNAL_H
#define PARTITION_INTERNAL_H

#include <stdatomic.h>

#include "base/list.h"
#include "base/mem.h"
#include "cluster/partition/holdings.h"
#include "cluster/partition/mesh.h"
#include "cluster/partition/node.h"
#include "cluster/partition/router.h"
#include "cluster/partition/succession.h"
#include "replica/fence.h"
#include "core/trace/trace.h"
#include "replica/link/link_tcp.h"
#include "skein/call.h"
#include "skein/file.h"
#include "skein/shard.h"

#define PARTITION_MS UINT64_C(1000000)
#define PARTITION_SECOND (1000 * PARTITION_MS)
/* For calls for a node's report on its replicas. Version 0.2.0 has no such partition. */
#define PARTITION_INVENTORY (UINT32_MAX - 1)
#define PARTITION_CALL_BUCKETS 256u
#define PARTITION_HINT_COUNT 1024u

/* The evidence that a replica has caught up (inventory.c). */
struct currency {
    uint64_t proven_ns;     /* when the last read barrier that succeeded began; 0: none has */
    uint32_t barrier_count; /* in flight */
};

enum partition_standing { PARTITION_SERVING, PARTITION_UNCONFIRMED, PARTITION_REMOVED };

/* Whether this node may serve by its map (standing.c). Only `state` is read on other shards. */
struct standing {
    atomic_int state;
    bool has_old_map; /* it was read from the file, and the root has not answered since */
    bool is_stored;   /* the removal is recorded on disk */
    uint32_t refusal_count;
    uint32_t refusal_epoch; /* of the newest map that did not list this node */
    /* When another cluster first and last answered for a member, since the root last did. */
    uint64_t foreign_since_ns, foreign_ns;
    bool yields; /* a member has said that the cluster yields */
    struct skein_waitq refused;
};

/* This node's replica of one partition, with the fiber that looks after it. */
struct cell {
    struct skein_list link, bucket_link;
    struct partition_shard *shard;
    uint32_t id, since, lane;
    bool is_home;
    char *dir;
    struct replica *replica;                    /* NULL unless it takes calls */
    struct replica_link peers;                  /* the shard's mesh, as the replica uses it */
    const struct replica_link_handler *handler; /* NULL unless the replica listens */
    struct skein_scope users; /* fibers that use the replica: calls from elsewhere, and a split */
    uint32_t user_count;
    uint32_t split_id;    /* the child of the last split that this process began from here */
    uint32_t opened_with; /* a checksum of the peers that the replica was opened with */
    uint64_t opened_ns, transfer_after_ns;
    struct wire_writer prune_cursor;
    uint32_t prune_generation;
    uint32_t recovered_generation; /* of the last recovery that this process has prepared */
    uint32_t fence_generation;     /* of the split whose copy it was when it started; else 0 */
    bool is_unfenced; /* its replica is known to have lacked that fence when it was closed */
    bool awaits_room; /* it has logged that the disk is full */
    struct currency currency;
};

struct partition_shard {
    struct partition_host *host;
    unsigned index;
    uint32_t node;
    struct replica_options cell_options; /* as last reloaded, with the shard's driver and log */
    struct partition_map *map;
    /* Until there is one, the root's Raft groups own the keys, unless it creates one by itself. */
    struct partition_map *fixed_map;
    struct skein_waitq map_changed;
    bool stopping;
    uint64_t stop_deadline_ns;
    struct skein_list cells, cells_by_id[PARTITION_CALL_BUCKETS];
    struct skein_scope cell_fibers;
    struct skein_scope serving; /* calls for the directory */
    uint32_t served_count;      /* calls that have no reply yet, with or without a fiber */
    struct mesh mesh;
    struct partition_router router;
    struct skein_list calls[PARTITION_CALL_BUCKETS]; /* that await a reply, by id */
    uint64_t last_call_id;
    uint64_t reported_ns; /* when its partitions were last measured for the root */
    struct {
        uint32_t partition, leader;
    } hints[PARTITION_HINT_COUNT];
};

struct controller;

/* Fixed while the shards run, except where noted. */
struct partition_host {
    struct partition_options options;
    char cluster_name[65];
    char *root_dir, *data_dir; /* the node's directory, and the one for cells within it */
    struct skein_key key;
    unsigned shard_count;
    struct partition_shard **shards;
    /* The first cell to fail claims `why`, and then sets `failure`. */
    atomic_bool failing;
    atomic_int failure;
    char why[512];
    /* The rest belongs to shard 0. */
    struct link_guest guest;
    struct replica_link_handler link_handler;
    struct skein_scope agent;
    struct skein_waitq root_changed;
    struct controller *controller;
    struct fence_guard guard;
    bool owner_recorded; /* cluster/partition/owner.h */
    struct standing standing;
    struct key_history key_history;
    bool has_kept_key_history;
    atomic_bool has_lost_files;     /* the data directory was deleted under the running node */
    struct currency *root_currency; /* by Raft group */
    /* The nodes that the root's leader does not hear, as of its last answer. */
    uint16_t silent[SKEIN_PARTITION_NODES_MAX];
    uint32_t silent_count;
    uint64_t silent_until_ns; /* when that answer is too old to tell who is up */
    /* The maps that polls were last answered with, by epoch: the bases of the next deltas. */
    struct partition_map *sent_maps[8];
    struct replica_options update; /* reloaded options on their way to the shards */
    bool has_update, is_updating;
    bool wants_whole_map; /* a delta did not fit this node's */
};

/* Such a call goes to this node's member of the root, and to no other node. */
static inline bool
partition_call_is_fixed(const struct partition_shard *shard, const struct partition_call *call)
{
    return !shard->map && (call->op == PARTITION_SUBMIT || call->op == PARTITION_GENERATION);
}

static inline unsigned
partition_shard_of(const struct partition_host *host, uint32_t lane)
{
    return lane % host->shard_count;
}

/* ---- host.c ---- */
/* partition_install - make @encoded this shard's map, if it is valid and newer. */
void partition_install(struct partition_shard *shard, struct bytes encoded);
/* partition_make_dir - create the directory for cells, durably. Suspends. */
int partition_make_dir(struct partition_host *host) SKEIN_MUST_CHECK;
void partition_fail(struct partition_host *host, int code, const char *why);

/* ---- agent.c ---- */
int agent_start(struct partition_host *host) SKEIN_MUST_CHECK;
/* agent_spread - give @map to all shards. Suspends. */
void agent_spread(struct partition_host *host, const struct partition_map *map);
/* agent_answer_poll - on a member of the root. */
int agent_answer_poll(struct partition_host *host, uint32_t from, struct bytes request,
                      struct wire_writer *reply, uint64_t deadline_ns);

/* ---- standing.c ---- */
/* standing_load - the node starts with a saved map. Suspends. */
void standing_load(struct partition_host *host);
/* standing_on_refusal - a node whose map has @epoch does not list this one. */
void standing_on_refusal(struct partition_shard *shard, uint32_t epoch);
/* standing_on_foreign - the leader of another cluster has the address and key of @node. */
void standing_on_foreign(struct partition_shard *shard, uint32_t node);
/* standing_on_root - the root's leader has answered a poll. */
void standing_on_root(struct partition_host *host);
/* standing_spread_yield - on a member whose cluster yields, tell the data nodes. */
void standing_spread_yield(struct partition_host *host);
/* standing_on_yield - a MESH_YIELD of @node. */
void standing_on_yield(struct partition_shard *shard, uint32_t node);
/* standing_check - whether a data node may start with its saved @map, before it listens. Suspends.
 * **Returns** 0; -SKEIN_EIDENTITY if its cluster has yielded or the node runs elsewhere. */
int standing_check(struct partition_host *host, const struct partition_map *map,
                   char out_why[512]) SKEIN_MUST_CHECK;
/* standing_main, retire_main - fibers of the host (arg) on shard 0. */
void standing_main(void *arg);
void retire_main(void *arg);
/* retire_may_delete - whether other nodes have all data of the closed @cell. Suspends. */
bool retire_may_delete(const struct cell *cell);

/* ---- inventory.c, holdings.c ---- */
void inventory_request(struct wire_writer *out, uint32_t partition);
/* inventory_serve - answer a call for PARTITION_INVENTORY. Suspends. */
int inventory_serve(struct partition_host *host, struct bytes request, struct wire_writer *reply);
/* inventory_decode - append @node's report. **Returns** false, and appends nothing, if it is
 * malformed. */
bool inventory_decode(struct bytes reply, uint32_t node, struct holdings *out);
/* holdings_add - a new element without figures. It is valid until the next one is added. */
struct holding *holdings_add(struct holdings *holdings, uint32_t partition, uint32_t node);
/* holdings_of_holders - like holdings_gather, but asks only the partition's listed nodes. */
void holdings_of_holders(struct partition_shard *shard, struct partition_map *map,
                         uint32_t partition, struct holdings *out);

/* ---- controller.c ---- */
/* controller_turn - if this node leads the root, bring the map one step forward. Suspends. */
void controller_turn(struct partition_host *host);
/* controller_heard - @report is the rest of @node's poll. */
void controller_heard(struct partition_host *host, uint32_t node, struct wire_reader *report);
void controller_close(struct partition_host *host);
/* controller_objects - the fence_guard of a host's root. */
bool controller_objects(struct fence_guard *guard, const struct roster *wanted, char out_why[512]);
/* controller_first_map - what a cluster without a map begins with. */
struct partition_map *controller_first_map(struct partition_host *host);

/* ---- directory.c ---- */
/* directory_store - store @map as the epoch after its own. **Returns** as fence_store_map. */
int directory_store(struct partition_shard *shard, struct partition_map *map, uint64_t deadline_ns);
/* directory_serve - answer a call for PARTITION_DIRECTORY. */
int directory_serve(struct partition_host *host, uint32_t from, enum partition_op op,
                    struct bytes request, struct wire_writer *reply, uint64_t deadline_ns);

/* ---- cell.c ---- */
/* cells_follow_map - start a cell for each partition that the map puts on this shard. */
void cells_follow_map(struct partition_shard *shard);
/* cells_update - take @options as this shard's template, also for the cells that run. */
void cells_update(struct partition_shard *shard, const struct replica_options *options);
/* cell_find - the cell of partition @id that is running, or NULL. */
struct cell *cell_find(struct partition_shard *shard, uint32_t id);
/* cell_partition - its entry in @map, or NULL if that does not list this cell. */
struct partition *cell_partition(const struct cell *cell, struct partition_map *map);
/* cell_peer - how node @node appears in the member list of every cell. */
struct replica_peer cell_peer(uint32_t node);

/* ---- cell_dir.c; all of these suspend ---- */
/* An entry of the folder `partitions`. */
struct cell_dir {
    char *path;
    uint32_t id, since;
    enum { CELL_DIR_PLAIN, CELL_DIR_QUARANTINED, CELL_DIR_COPY, CELL_DIR_GONE } kind;
};
struct cell_dirs {
    struct cell_dir *list;
    size_t count, capacity;
};
/* cell_dir_parse - whether @name is that of such an entry. It sets no path. */
bool cell_dir_parse(const char *name, struct cell_dir *out_dir);
/* cell_dirs_list - empty if the folder cannot be read. **Ownership**: cell_dirs_deinit.
 * **Returns** 0, or the error if that was for a shortage of memory or files, or a cancellation. */
int cell_dirs_list(const struct partition_host *host, struct cell_dirs *out_dirs);
void cell_dirs_of(const struct partition_host *host, const struct skein_names *names,
                  struct cell_dirs *out_dirs);
void cell_dirs_deinit(struct cell_dirs *dirs);
/* cell_dirs_describe - add the directories of @partition, or of all, that @found lacks.
 * **Returns** as cell_dirs_list if one of a single partition may be missing or seem too short. */
int cell_dirs_describe(struct partition_host *host, uint32_t partition,
                       struct holdings *found) SKEIN_MUST_CHECK;
/* cell_dir_is_unlisted - whether @map is late enough to know the directory, and does not list it.
 */
bool cell_dir_is_unlisted(const struct partition_host *host, struct partition_map *map,
                          const struct cell_dir *dir);

enum cell_content {
    CELL_NOTHING, /* it never joined its Raft cluster */
    CELL_FOREIGN, /* it is another node's */
    CELL_DATA     /* or whatever cannot be read, which has the lineage 0 */
};
enum cell_content cell_dir_content(const struct partition_host *host, const char *dir,
                                   uint64_t *out_lineage);
/* cells_sweep - at the start, finish what a crash has interrupted. */
void cells_sweep(struct partition_host *host, struct partition_map *map);
/* cell_dir_set_aside - quarantine a directory that may have the only copy of some writes. */
void cell_dir_set_aside(const struct partition_host *host, uint32_t id, const char *dir,
                        const char *why);
/* cell_dir_drop_copy - dispose of the closed copy of an aborted split. */
void cell_dir_drop_copy(struct cell *cell);
/* cell_dir_remove - if it fails, cells_sweep finishes the work at the next start. */
void cell_dir_remove(const char *dir);
/* cell_dir_quarantine - move a corrupt directory away if other nodes can replace it. **Returns** 0,
 * or an error with the fix appended to @why. */
int cell_dir_quarantine(struct cell *cell, char why[512]) SKEIN_MUST_CHECK;
/* cell_dir_recover - make the closed cell's directory a cluster of one. If it has no data, the
 * best unlisted directory of the partition takes its place, if there is one. */
int cell_dir_recover(struct cell *cell) SKEIN_MUST_CHECK;

/* ---- shard_log.c ---- */
/* shard_logs_open - on shard 0, before any cell. @map is the saved one, or NULL. Suspends. */
int shard_logs_open(struct partition_host *host, struct partition_map *map,
                    char out_why[512]) SKEIN_MUST_CHECK;

/* ---- cell_lead.c ---- */
/* cell_lead - one step of a leader's duties. Suspends. **Returns** whether more can be done now. */
bool cell_lead(struct cell *cell);

/* ---- split.c ---- */
/* split_follow_map - begin the pending split, if this cell is its parent on its seed. */
void split_follow_map(struct cell *cell);
/* split_serve_feed - on the child. */
int split_serve_feed(struct replica *replica, struct bytes request, struct wire_writer *reply,
                     uint64_t deadline_ns);

/* ---- call.c, serve.c ---- */
/* call_one - like partition_call_all. **Returns** the status. */
int call_one(struct partition_shard *shard, struct partition_call *call, uint64_t deadline_ns);
bool call_is_long(const struct partition_shard *shard, const struct replica_call *call);
void call_on_reply(struct partition_shard *shard, const struct mesh_head *head, struct bytes body);
/* call_on_working - the other side is still executing a long read. */
void call_on_working(struct partition_shard *shard, const struct mesh_head *head,
                     struct bytes body);
void call_on_piece(struct partition_shard *shard, const struct mesh_head *head, struct bytes body);
/* call_on_lost - replies from @node may have been lost. */
void call_on_lost(struct partition_shard *shard, uint32_t node);
void serve_on_call(struct partition_shard *shard, const struct mesh_head *head, struct bytes body);

/* u64 id | u16 the caller's shard | u8 op | u8 kind | u8 level | u32 generation | u64 stale_ns |
 * u64 session | u64 sequence | u64 time left | command */
#define CALL_HEAD_BYTES 49u
/* This bit of the op says that a struct skein_trace_context precedes the command. */
#define CALL_TRACED 0x80u
#define CALL_UNCONFIRMED 0x80u /* in place of the level: replica_call.is_unconfirmed */
/* u64 id | u16 error | u16 the partition's leader | u32 microseconds for each trace stage | reply
 */
#define REPLY_STAGES_AT 12u
#define REPLY_HEAD_BYTES (REPLY_STAGES_AT + 4u * TRACE_STAGE_COUNT)

#endif
