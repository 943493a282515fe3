/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_API_H
#define REPLICA_API_H

#include <stdatomic.h>

#include "core/owner.h"
#include "replica/api/adapter.h"
#include "replica/api/shortage.h"
#include "skein/members.h"
#include "skein/proposal.h"

/* The handle of one Raft group. The handle of group 0 also stands for the node. */
struct skein_replica {
    uint64_t magic; /* for the handle checks of base/usage.h */
    struct replica *replica;
    struct skein_replica *node; /* the handle of group 0 */
    /* The remaining fields are set only in the node's handle. */
    struct adapter adapter;
    struct skein_replica *groups; /* the handles of groups 1 and up */
    uint32_t group_count;
    struct skein_shard *shard;
    unsigned shard_index;
    struct owner_hold hold;
    bool stopping;
    bool is_lent;                  /* the handle came from skein_node_replica */
    _Atomic uint64_t remote_count; /* calls from other shards that are in flight */
    /* These are unused in a handle that is lent, because its node has its own. */
    struct account *account;
    char *data_dir;            /* which the account borrows */
    struct shortage *shortage; /* NULL with partitions */
    uint64_t unmeasured_bytes;
};

struct replica_options;
struct replica_peers;
/*
 * api_prepare - check @options, and fill in the internal replica's options, including a link that
 * is not started yet. Only the adapter of @replica must be set. @replica must outlive every user of
 * @out_options. On success it opens the account of disk space and memory.
 */
int api_prepare(struct skein_replica *replica, const struct skein_replica_options *options,
                const struct replica_peers *peers, struct replica_options *out_options,
                char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* api_start_account - begin to measure the data directory, once it exists. Suspends. */
int api_start_account(struct skein_replica *replica,
                      char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;
/* api_close_account - call it when all replicas have stopped, even if api_prepare has failed. */
void api_close_account(struct skein_replica *replica);

/* api_check_plaintext - refuse @peers beyond loopback, unless @options have a key or allow that. */
int api_check_plaintext(const struct skein_replica_options *options,
                        const struct replica_peers *peers,
                        char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* The contents of the files that struct skein_replica_options names (api_files.c). */
struct api_files {
    struct skein_key key, previous_key;
    void *ticket;
};
/* api_files_load - read the files that @options name, and point @options at the content. Suspends.
 * Call api_files_deinit even after a failure. */
int api_files_load(struct api_files *files, struct skein_replica_options *options,
                   char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;
void api_files_deinit(struct api_files *files);

/* api_attach - make @replica, whose `replica` was opened on this shard, usable as a handle. */
void api_attach(struct skein_replica *replica);

/* api_replica - return the internal replica for a handle of skein/replica.h. **Runs on** the
 * replica's shard. */
struct replica *api_replica(const struct skein_replica *replica);

/* api_is_remote - whether the caller is not on the replica's shard. */
static inline bool
api_is_remote(const struct skein_replica *replica)
{
    return replica->node->shard != skein_shard_current();
}

/* The public functions that another shard may call. */
enum api_function {
    API_WRITE,
    API_PROPOSE,
    API_READ,
    API_READ_AT,
    API_SESSION_OPEN,
    API_SESSION_CLOSE,
    API_SESSION_WRITE,
    API_BACKUP,
    API_MEMBERS_CHANGE,
    API_MEMBERS_TRANSFER,
    API_MEMBERS_INVITE,
    API_MEMBERS_KEY,
    /* The functions from here on have no way to report that the cross-shard call failed. */
    API_STATUS,
    API_EDITION,
    API_FAILURE,
    API_MEMBERS_STATUS,
    API_MEMBERS_LIST,
    API_STOP,
};

/* The arguments of a call from another shard. Each function uses only the fields that it needs. */
struct api_call {
    enum api_function function;
    struct skein_replica *replica;
    const void *data; /* a command, a path or a list of nodes */
    size_t count;
    const struct skein_proposal_metadata *metadata;
    void *out;
    size_t capacity;
    char *out_why;
    uint64_t number; /* a session, a time to live, a staleness or a node */
    uint64_t sequence;
    int kind; /* the read level, or the kind of membership change */
    bool force;
    uint64_t deadline_ns;
    const struct skein_trace_context *trace; /* the context of the caller's span, or NULL */
    bool started;                            /* the call has begun to run on the replica's shard */
};

/* api_remote - make @call on the replica's shard and return its result. **Runs on** a fiber of
 * another shard, suspends. */
int64_t api_remote(struct api_call *call);

/* api_note_outage - if @rc says that the cluster is unavailable, record that as the cause of the
 * failure of the caller's request (core/failure.h). The record does not change the status that
 * these codes map to. Returns @rc. */
int api_note_outage(int rc);

#endif
