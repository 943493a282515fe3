/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_INTERNAL_H
#define PARTITION_INTERNAL_H

#include <stdatomic.h>

#include "base/list.h"
#include "base/mem.h"
#include "cluster/partition/mesh.h"
#include "cluster/partition/node.h"
#include "replica/control/fence.h"
#include "core/trace/trace.h"
#include "replica/link/link_tcp.h"
#include "skein/call.h"
#include "skein/shard.h"

#define PARTITION_MS UINT64_C(1000000)
#define PARTITION_SECOND (1000 * PARTITION_MS)
/* The partition number of calls that concern the map. */
#define PARTITION_DIRECTORY UINT32_MAX
#define PARTITION_CALL_BUCKETS 256u
#define PARTITION_HINT_COUNT 1024u

/* This node's replica of one partition, with the fiber that looks after it. */
struct cell {
    struct skein_list link;
    struct partition_shard *shard;
    uint32_t id, since;
    bool is_home;
    char *dir;
    struct replica *replica;  /* NULL unless it takes calls */
    struct cell_link *peers;  /* NULL unless the replica's link runs */
    struct skein_scope users; /* fibers that use the replica: calls from elsewhere, and a split */
    uint32_t user_count;
    uint32_t split_id;    /* the child of the last split that this process began from here */
    uint32_t opened_with; /* a checksum of the peers that the replica was opened with */
    uint64_t opened_ns, transfer_after_ns;
    struct wire_writer prune_cursor;
    uint32_t prune_generation;
    uint32_t recovered_generation; /* of the last recovery that this process has prepared */
};

struct partition_shard {
    struct partition_host *host;
    unsigned index;
    uint32_t node;
    struct partition_map *map;
    struct skein_waitq map_changed;
    bool stopping;
    uint64_t stop_deadline_ns;
    struct skein_list cells;
    struct skein_scope cell_fibers;
    struct skein_scope serving; /* calls for the directory */
    struct mesh mesh;
    struct skein_list calls[PARTITION_CALL_BUCKETS]; /* that await a reply, by id */
    uint64_t last_call_id;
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
    /* The nodes that the root's leader does not hear, as of its last answer. */
    uint16_t silent[SKEIN_PARTITION_NODES_MAX];
    uint32_t silent_count;
};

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
/* agent_answer_poll - on a member of the root. */
int agent_answer_poll(struct partition_host *host, uint32_t from, struct bytes request,
                      struct wire_writer *reply, uint64_t deadline_ns);

/* ---- controller.c ---- */
/* controller_turn - if this node leads the root, bring the map one step forward. Suspends. */
void controller_turn(struct partition_host *host);
void controller_heard(struct partition_host *host, uint32_t node);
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
/* cell_find - the cell of partition @id that is running, or NULL. */
struct cell *cell_find(struct partition_shard *shard, uint32_t id);
/* cell_partition - its entry in @map, or NULL if that does not list this cell. */
struct partition *cell_partition(const struct cell *cell, struct partition_map *map);
/* cell_peer - how node @node appears in the member list of every cell. */
struct replica_peer cell_peer(uint32_t node);

/* ---- cell_dir.c; all of these suspend ---- */
/* cells_sweep - remove the directories that @map no longer lists. */
void cells_sweep(struct partition_host *host, struct partition_map *map);
/* cell_dir_remove - if it fails, cells_sweep finishes the work at the next start. */
void cell_dir_remove(const char *dir);
/* cell_dir_quarantine - move a corrupt directory away if other nodes can replace it. **Returns** 0,
 * or an error with the fix appended to @why. */
int cell_dir_quarantine(struct cell *cell, char why[512]) SKEIN_MUST_CHECK;
/* cell_dir_recover - make the closed cell's directory a cluster of one, or else an absent one. */
int cell_dir_recover(struct cell *cell) SKEIN_MUST_CHECK;

/* ---- cell_link.c ---- */
struct replica_link *cell_link_open(struct cell *cell, const struct replica_options *options);
void cell_link_on_message(struct cell_link *link, uint32_t from, struct bytes message);
void cell_link_on_lost(struct cell_link *link, uint32_t node);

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
/* call_on_lost - replies from @node may have been lost. */
void call_on_lost(struct partition_shard *shard, uint32_t node);
void serve_on_call(struct partition_shard *shard, const struct mesh_head *head, struct bytes body);

/* u64 id | u16 the caller's shard | u8 op | u8 kind | u8 level | u32 generation | u64 stale_ns |
 * u64 session | u64 sequence | u64 time left | command */
#define CALL_HEAD_BYTES 49u
/* This bit of the op says that a struct skein_trace_context precedes the command. */
#define CALL_TRACED 0x80u
/* u64 id | u16 error | u16 the partition's leader | u32 microseconds for each trace stage | reply
 */
#define REPLY_STAGES_AT 12u
#define REPLY_HEAD_BYTES (REPLY_STAGES_AT + 4u * TRACE_STAGE_COUNT)

#endif
