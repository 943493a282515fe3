/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_DRIVER_H
#define REPLICA_DRIVER_H

#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"
#include "replica/request/wave.h"
#include "skein/fiber.h"
#include "skein/timer.h"

/*
 * The driver steps the Raft groups of one host, or of all hosts that share a shard
 * (docs/design/0015-groups.md). Whoever has work for a host signals it, and the driver gives one
 * round (round.c) to each signalled host in turn. The log's writer and the links run after that, so
 * the hosts share a sync and a packet.
 *
 * One fiber does all that until a round suspends, as for a long script or a read from disk. A spare
 * fiber then serves the other hosts. A host is never in two rounds at once.
 */

struct host;
struct replica;

struct driver {
    struct skein_scope fibers;
    struct skein_waitq wake;
    uint32_t idle_count; /* fibers that are in no round */
    bool is_woken;       /* one of them is about to look at `due` */
    bool is_closing;
    uint64_t yield_count;

    uint32_t host_count, group_count;
    struct skein_list due;  /* signalled hosts */
    struct skein_list held; /* groups with a write that did not fit into the log's queue */
    uint64_t epoch_ns;      /* ticks count from here, so that those of all hosts coincide */
    struct wave wave;
};

/* One host's place in its driver. */
struct host_schedule {
    struct skein_list due_link;
    struct skein_timer timer;
    bool is_attached, is_signalled, is_in_round;
    bool is_dormant;             /* all its groups sleep, and it is rarely ticked */
    uint64_t yield_count;        /* its next round waits until the driver has yielded so often */
    struct skein_waitq awakened; /* it is dormant no more, or has failed */
    struct skein_waitq left;     /* its round has ended */

    struct skein_list ready; /* groups with work, in turn */
    struct skein_list awake; /* groups that are ticked */
    uint64_t next_tick_ns;
    uint64_t gather_end_ns; /* when a group that gathers writes proposes them; 0: none does */
};

/* driver_init_host - @host can be signalled, but gets no round before driver_attach. */
void driver_init_host(struct host *host);
/* driver_attach - **Returns** 0, or as skein_spawn. */
int driver_attach(struct host *host) SKEIN_MUST_CHECK;
/* driver_detach - wait for the end of @host's round, and give it no more. Suspends. */
void driver_detach(struct host *host);
/* driver_signal - there is work that is no group's: replica_signal for those. */
void driver_signal(struct host *host);
/* driver_note_awaiting - whether requests of @replica wait for a disk or a peer may have changed.
 * While those of any group do, the shard sleeps under skein_hurry. */
void driver_note_awaiting(struct replica *replica);

/* ---- round.c ---- */
/* round_run - everything that is due for @host. It may suspend. **Returns** when it is next due. */
uint64_t round_run(struct host *host);

#endif
