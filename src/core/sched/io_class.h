/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_IO_CLASS_H
#define CORE_IO_CLASS_H

#include "core/backend.h"
#include "skein/io.h"
#include "skein/timer.h"

struct skein_group;
struct skein_shard;

/* What the bucket holds: so much may be given to the disk at once after a pause. */
#define IO_BURST_NS 2000000

/* The token bucket of a shard, in nanoseconds of the disk's time. */
struct io_limiter {
    struct skein_io_properties properties;
    int64_t tokens_ns; /* below 0: given in advance */
    uint64_t filled_ns;
    uint64_t floor;            /* virtual time of the class that went last */
    struct skein_list waiting; /* groups with a queue */
    struct skein_timer timer;
};

/* A group's part. */
struct io_class {
    struct skein_list queue; /* struct io_waiter */
    struct skein_list link;  /* in io_limiter.waiting */
    uint64_t vtime;
    uint64_t ops, bytes, wait_ns, waited; /* waited: ops that did */
};

/* An op that has to wait its turn. */
struct io_waiter {
    struct skein_list link;
    uint64_t cost_ns, begun_ns;
    void (*admitted)(struct io_waiter *waiter);
};

void io_class_init(struct io_class *io);
/* io_class_close - its group goes; what waits in it still (streams outlive the fibers that began
 * their ops) waits in @heir. */
void io_class_close(struct skein_shard *shard, struct io_class *io, struct skein_group *heir);
/*
 * io_enter - may @op be given to the disk now? What is no reading, writing or syncing always may.
 * Only where there is a limiter. **Runs on** a fiber, in whose group it is counted; does not
 * suspend. **Returns** false: no; @waiter->admitted will be called when it may, between two fibers
 * or from a fiber that lifts the limit.
 */
bool io_enter(struct skein_shard *shard, const struct backend_op *op, struct io_waiter *waiter);
/* io_admit - the same, the running fiber parks until then. */
void io_admit(struct skein_shard *shard, const struct backend_op *op);
void io_limiter_close(struct skein_shard *shard);

#endif
