/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HISTORY_KEEPER_H
#define HISTORY_KEEPER_H

#include "cluster/history/request.h"

/*
 * The keeper owns a node's history folder (docs/design/recovery.md). It deletes files that are
 * too old or exceed the budget, has the replicas store bases (checkpoints), and answers requests.
 * It runs on shard 0.
 *
 *   open -> (the replicas open) -> start -> stop -> (the replicas stop) -> close
 */

struct account;
struct history_folder;
struct history_keeper;
struct partition_host;
struct replica;
struct replica_options;

struct history_options {
    uint64_t window_ms; /* how long history is kept; 0 turns it off */
    /*
     * The disk budget. If it is 0, it is derived from the free space and the data size, and a
     * simulated node keeps no history.
     */
    uint64_t budget_bytes;
};

/*
 * history_keeper_open - suspends. @replica is borrowed until the keeper is closed. **Returns** NULL
 * for a simulated node without a budget. The functions below, up to history_keeper_close, accept a
 * NULL keeper.
 */
struct history_keeper *history_keeper_open(const struct history_options *options,
                                           const struct replica_options *replica,
                                           struct account *account);
/* history_keeper_folder - return the value to put in replica_options.history. */
struct history_folder *history_keeper_folder(struct history_keeper *keeper);
/* history_keeper_start - @root is NULL on a data node. **Returns** as skein_spawn. */
int history_keeper_start(struct history_keeper *keeper, struct replica *root,
                         struct partition_host *host) SKEIN_MUST_CHECK;

void history_keeper_update(struct history_keeper *keeper, const struct history_options *options);
void history_keeper_stop(struct history_keeper *keeper);
void history_keeper_close(struct history_keeper *keeper);

enum history_condition {
    HISTORY_KEPT,
    HISTORY_OFF,      /* turned off by the settings, or the node has no replica with data */
    HISTORY_STARTING, /* a base is being stored, or one of the problems below has only just begun */
    HISTORY_NO_ROOM,
    HISTORY_WRITE_FAILED,
    HISTORY_LARGE_TABLE /* the entries are kept for shipping, but no bases */
};

/* The span of time that this node can restore from its own history alone. */
struct history_standing {
    uint64_t window_ms, from_ms; /* from_ms is 0 unless the state is HISTORY_KEPT */
    enum history_condition state;
    uint32_t partition; /* the partition that has no base, or the shortest history */
    bool is_recording;  /* entries are recorded and can be shipped, even if no base fits */
    /* For HISTORY_NO_ROOM: roughly the space that the history needs, and whether the limit is the
     * budget rather than the disk. */
    uint64_t wanted_bytes;
    bool is_budget;
    uint64_t given_up_bytes; /* held history that was deleted for lack of disk space */
};

/* history_keeper_standing - the state of the history as of the last scan of the folder. It does not
 * suspend, and accepts NULL. */
struct history_standing history_keeper_standing(const struct history_keeper *keeper);

/* history_keeper_call - pass @request to the node that it names, or to all (serve.c). Suspends.
 * **Returns** 0; -SKEIN_ENOTFOUND if the file is gone; -SKEIN_ENOLEADER if the node does not
 * answer; another status of peer_call. */
int history_keeper_call(struct history_keeper *keeper, const struct history_request *request,
                        struct wire_writer *reply) SKEIN_MUST_CHECK;

#endif
