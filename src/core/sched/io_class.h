/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_IO_CLASS_H
#define CORE_IO_CLASS_H

#include "core/backend.h"
#include "skein/io.h"
#include "skein/timer.h"

struct skein_group;
struct skein_shard;

/*
 * The capacity of the token bucket, which is the most disk time that can be used at once after a
 * pause.
 */
#define IO_BURST_NS 2000000

/* The token bucket of a shard, in nanoseconds of the disk's time. */
struct io_limiter {
    struct skein_io_properties properties;
    int64_t tokens_ns; /* negative after an op that cost more than was left */
    uint64_t filled_ns;
    uint64_t floor;            /* the virtual time of the class that was served last */
    struct skein_list waiting; /* the groups that have waiting ops */
    struct skein_timer timer;
};

/* A scheduling group's state in the disk's I/O scheduler. */
struct io_class {
    struct skein_list queue; /* a list of struct io_waiter */
    struct skein_list link;  /* in io_limiter.waiting */
    uint64_t vtime;
    uint64_t ops, bytes, wait_ns, waited; /* `waited` counts the ops that had to wait */
};

/* An op that has to wait its turn. */
struct io_waiter {
    struct skein_list link;
    uint64_t cost_ns, begun_ns;
    void (*admitted)(struct io_waiter *waiter);
};

void io_class_init(struct io_class *io);
/*
 * io_class_close - move the ops that still wait in @io to the group @heir, because their own group
 * is closing. Ops can remain because file streams outlive the fibers that started them.
 */
void io_class_close(struct skein_shard *shard, struct io_class *io, struct skein_group *heir);
/*
 * io_enter - return whether @op may be submitted to the disk now. Ops that do not read, write or
 * sync always may. The shard must have a limiter.
 *
 * **Runs on** a fiber, whose group is charged; does not suspend.
 * **Returns** false if the op must wait. @waiter->admitted is then called when it may proceed,
 * either between two fibers or from a fiber that lifts the limit.
 */
bool io_enter(struct skein_shard *shard, const struct backend_op *op, struct io_waiter *waiter);
/* io_admit - like io_enter, but parks the running fiber until the op may proceed. */
void io_admit(struct skein_shard *shard, const struct backend_op *op);
void io_limiter_close(struct skein_shard *shard);

#endif
