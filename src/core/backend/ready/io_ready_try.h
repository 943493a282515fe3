/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_IO_READY_TRY_H
#define CORE_IO_READY_TRY_H

#include "core/backend/ready/io_ready.h"

/* The state of one op in a readiness-based backend, and the functions that attempt it once. */

enum ready_place { READY_NOWHERE, READY_SLOT, READY_HELPER, READY_DONE };

/* An op's private state, which is stored in op->scratch. */
struct ready_op {
    enum ready_place place;
    int fd; /* connect: the socket being connected; -1: none */
};

_Static_assert(sizeof(struct ready_op) <= HELPER_SCRATCH_WORD * sizeof(uint64_t), "fits scratch");

static inline struct ready_op *
ready_op_of(struct backend_op *op)
{
    return (struct ready_op *)(void *)op->scratch;
}

/* ready_waits - whether ops of @kind may have to wait for their descriptor. */
bool ready_waits(enum backend_op_kind kind);
/*
 * ready_reads - whether @op belongs in a slot's `readers` and not its `writers`. That includes a
 * poll for both directions.
 */
bool ready_reads(const struct backend_op *op);
/*
 * ready_begin - prepare @op, which for a connect opens the socket.
 * **Returns** the descriptor to wait for, or -errno.
 */
int ready_begin(struct backend_op *op) SKEIN_MUST_CHECK;
/*
 * ready_try - attempt @op once.
 * **Returns** its result, or -EAGAIN if it must wait for an event of @slot.
 */
int64_t ready_try(struct ready_slot *slot, struct backend_op *op) SKEIN_MUST_CHECK;
#endif
