/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_DRIVER_H
#define REPLICA_DRIVER_H

#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"
#include "skein/fiber.h"

struct host;
struct replica;

/* The queues and deadlines of the one fiber that steps all Raft groups of a host. */
struct host_driver {
    struct skein_waitq wake;
    bool signalled;
    struct skein_list ready; /* groups with work, in turn */
    struct skein_list awake; /* groups that are ticked */
    struct skein_list held;  /* groups with a write that did not fit into the log's queue */
    uint32_t awaiting_count; /* groups with replica.awaits */
    uint64_t next_tick_ns;
    uint64_t gather_end_ns; /* when a group that gathers writes proposes them; 0: none does */
};

void driver_run(void *arg);
/* driver_signal - there is work that is no group's: replica_signal for those. */
void driver_signal(struct host *host);
/* driver_note_awaiting - whether requests of @replica wait for a disk or a peer may have changed.
 * While those of any group do, the driver sleeps under skein_hurry. */
void driver_note_awaiting(struct replica *replica);

#endif
