/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_OUTBOX_HANDLERS_H
#define NODE_OUTBOX_HANDLERS_H

#include "skein/handler.h"

/* What one handler has done on one shard. */
struct handler_counts {
    uint64_t attempt_count, failure_count, done_count, running_count;
};

struct admin_outbox;
struct skein_machine_extras;
struct skein_node;

/* ---- handlers.c ---- */

/* handlers_count - the number of rows in @handlers, which may be NULL. */
size_t handlers_count(const struct skein_handler *handlers);
/* handlers_check - **Returns** 0; -SKEIN_EINVALID with a line in @out_why. */
int handlers_check(const struct skein_handler *handlers, const struct skein_machine_extras *extras,
                   char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;
/* handlers_run - the fiber that runs the handlers of a struct courier, until it is cancelled. */
void handlers_run(void *courier);

/* ---- figures.c ---- */

/* outbox_figures_open, outbox_figures_close - add and remove the calling shard's metrics. Couriers
 * exist only between the two calls. */
void outbox_figures_open(struct skein_node *node);
void outbox_figures_close(struct skein_node *node);
/* outbox_figures_measure - an admin_outbox_fn for a struct skein_node. */
void outbox_figures_measure(void *node, struct admin_outbox *out);

#endif
