/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_IO_CLASS_H
#define CORE_IO_CLASS_H

#include "core/backend.h"
#include "core/sched/share.h"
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
    struct share_debt debt;
    struct skein_timer timer;
};

/* A scheduling group's state in the disk's I/O scheduler. */
struct io_class {
    struct skein_list queue; /* a list of struct io_waiter */
    struct skein_list link;  /* in io_limiter.waiting */
    struct share share;
    uint64_t ops, bytes, wait_ns, waited; /* `waited` counts the ops that had to wait */
};

/* One op's claim on the disk. A sync is a write of no bytes. */
struct io_claim {
    uint64_t bytes;
    bool writes;
    bool continues; /* it is a later piece of a transfer, whose first has paid for the operation */
};

/* An op that has to wait its turn. The caller sets `claim` and `admitted`. */
struct io_waiter {
    struct skein_list link;
    struct io_claim claim;
    uint64_t unpaid_bytes, begun_ns;
    void (*admitted)(struct io_waiter *waiter);
};

void io_class_init(struct skein_group *group);
/*
 * io_class_close - move the ops that still wait in @io to the group @heir, because their own group
 * is closing. Ops can remain because file streams outlive the fibers that started them.
 */
void io_class_close(struct skein_shard *shard, struct io_class *io, struct skein_group *heir);
/* io_piece_bytes - return how much a group may move in one turn, which is a multiple of 16 KiB. */
uint64_t io_piece_bytes(const struct io_limiter *limiter, bool writes);
/*
 * io_enter - charge @group for the claim of @waiter, and return whether its op may be submitted to
 * the disk now. A claim of several pieces takes a turn for each. The shard must have a limiter.
 *
 * **Returns** false if the op must wait. @waiter->admitted is then called when it may proceed,
 * either between two fibers or from a fiber that lifts the limit.
 */
bool io_enter(struct skein_group *group, struct io_waiter *waiter);
/* io_admit - like io_enter, but parks the running fiber until the op may proceed. */
void io_admit(struct io_claim claim);
/*
 * io_settle - refund the bytes of an admitted @claim that did not move. @result is the op's count
 * of bytes, or its error. The limit may have been lifted meanwhile.
 */
void io_settle(struct skein_group *group, struct io_claim claim, int64_t result);
void io_limiter_close(struct skein_shard *shard);

#endif
