/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_BACKEND_H
#define SIM_BACKEND_H

#include "core/backend.h"
#include "sim/world/disk.h"
#include "sim/world/world.h"

/*
 * core/backend.h in virtual time.
 *
 *   submit --> struct sim_op --> [disk: after a drawn latency]  --+--> event --> op->complete, turn
 *                            --> [socket: waits until it can]   --+
 *
 * An op's effect on the disk takes place at the instant of its completion; at a crash, each op in
 * flight is at random not done, done, or (for a write) done in part. An op whose result is decided
 * can no longer be cancelled.
 */

struct sim_inode;
struct sim_end;
struct sim_listener;
struct sim_datagram;
struct sim_watch;

enum sim_handle_kind {
    SIM_HANDLE_FREE,
    SIM_HANDLE_FILE,
    SIM_HANDLE_LISTENER,
    SIM_HANDLE_END,
    SIM_HANDLE_DATAGRAM,
    SIM_HANDLE_WATCH
};

struct sim_handle {
    enum sim_handle_kind kind;
    uint32_t flags; /* the flags with which it was opened */
    bool locked;
    struct sim_inode *inode;
    struct sim_listener *listener;
    struct sim_end *end;
    struct sim_datagram *datagram;
    struct sim_watch *watch;
};

struct sim_op {
    struct skein_list link; /* in the backend's list of ops */
    struct backend_op *op;
    struct sim_host *host;
    unsigned shard; /* the shard whose fiber waits for the op */
    struct sim_event event;
    struct sim_sync sync;
    uint64_t begun_ns;
    char fiber[24];    /* the name of its caller, if the run is told */
    uint64_t tries;    /* for a connect, the attempts so far */
    bool decided;      /* the result is final */
    bool waiting;      /* a socket op that has no event yet, and so can be cancelled */
    bool is_held_back; /* its event is postponed until the host's pause ends */
    bool is_deferred;  /* its host was blocked, so the op begins only when its event fires */
    int64_t result;
    struct sim_op **slot; /* while the op waits on a socket, the socket's pointer to it */
    struct sim_op *next_free;
};

/* sim_backend_init - initialize the backend of shard @shard of the host. Ops and handles belong to
 * the whole process, so all shards use those of the first shard's backend. */
void sim_backend_init(struct sim_backend *backend, struct sim_host *host, unsigned shard);
/* sim_backend_drop - call this when the process has died. It decides at random what the ops in
 * flight have done, and forgets them and the handles. */
void sim_backend_drop(struct sim_backend *backend, bool power_loss);

/* sim_backend_add_user - @abandon(@user) is called if the process dies before file_release. */
void sim_backend_add_user(struct sim_backend *backend, void (*abandon)(void *user), void *user);
/* sim_backend_perform - carry a file op out at once, and block the host for its latency. */
int64_t sim_backend_perform(struct sim_host *host, struct backend_op *op);
/* sim_work_run - call a helper thread's function. **Returns** false if @op is not complete yet,
 * because the function has blocked or has ended the process. */
bool sim_work_run(struct sim_host *host, unsigned shard, struct backend_op *op);

/* sim_ops_close - free the ops that the world keeps for reuse. */
void sim_ops_close(struct sim_world *world);

/* sim_op_decide - make @result final. The caller must make the op's event fire. */
void sim_op_decide(struct sim_op *sop, int64_t result);
/* sim_op_finish - make @result final, and complete the op @delay_ns from now. */
void sim_op_finish(struct sim_op *sop, int64_t result, uint64_t delay_ns);

/* sim_shard_complete - call the completion callback of @op, unless @op is NULL, and then run the
 * ready fibers as sim_shard_turn does. The op's result must be set. It is defined in world.c. */
void sim_shard_complete(struct sim_host *host, unsigned shard, struct backend_op *op);

/* sim_handle_new returns a free, zeroed slot. sim_handle_get returns NULL if there is no such
 * handle of that kind. */
int sim_handle_new(struct sim_backend *backend, enum sim_handle_kind kind);
struct sim_handle *sim_handle_get(struct sim_backend *backend, int handle,
                                  enum sim_handle_kind kind);
/* sim_handle_find - like sim_handle_get, for an open handle of any kind. */
struct sim_handle *sim_handle_find(struct sim_backend *backend, int handle);
void sim_handle_free(struct sim_backend *backend, int handle);

/* File ops (backend_file.c). sim_file_perform carries out an op at its completion, and
 * sim_file_latency_ns gives its latency. */
bool sim_is_file_op(enum backend_op_kind kind);
int64_t sim_file_perform(struct sim_op *sop);
uint64_t sim_file_latency_ns(struct sim_op *sop);
void sim_file_close(struct sim_host *host, struct sim_handle *file);
/* Decides how much of a file op took effect, if it was in flight when the process died. */
void sim_file_cut(struct sim_op *sop);

/* sim_net_try_now - try a RECV, SEND or CLOSE without waiting, as in struct backend_ops. It is
 * defined in net.c. */
bool sim_net_try_now(struct sim_host *host, struct backend_op *op) SKEIN_MUST_CHECK;

#endif
