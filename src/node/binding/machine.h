/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_BINDING_MACHINE_H
#define NODE_BINDING_MACHINE_H

#include "base/bytes.h"
#include "base/wire.h"
#include "node/binding/history.h"
#include "skein/unstable/binding.h"

/*
 * A machine of skein/unstable/binding.h as one of skein/node.h (docs/design/services.md).
 *
 *   a command or query:   u8 0 | bytes      u8 1 | u32 count | key | bytes      u8 2: the timer
 *   a value's snapshot:   u64 count | bytes
 */

struct binding;

/* What the machines of a simulation share. */
struct binding_checks {
    void (*fail)(struct binding_checks *checks, const char *why,
                 const struct skein_command *command);
    struct binding *(*find)(struct binding_checks *checks); /* that of the running node */
    struct binding *newer; /* in an upgrade, results are compared as this version reads them */
    struct history history;
    struct skein_list values; /* of all nodes, because a crash closes none */
};

struct binding {
    const struct skein_binding_machine *machine;
    struct skein_binding_extras own;
    struct skein_machine_ops ops;
    struct skein_machine_extras extras;
    struct binding_checks *checks; /* only in a simulation */
};

/* binding_objection - why these are no machine; else NULL. @extras may be NULL. */
const char *binding_objection(const struct skein_binding_machine *machine,
                              const struct skein_binding_extras *extras);
/* binding_init - for a machine without objection. */
void binding_init(struct binding *binding, const struct skein_binding_machine *machine,
                  const struct skein_binding_extras *extras, struct binding_checks *checks);

/* The callbacks of a table have no argument by which they could find their binding. So it is that
 * of the process, of the thread, or of the thread's simulation. NULL ends each. */
void binding_use_in_process(struct binding *binding);
void binding_use_in_thread(struct binding *binding);
void binding_use_in_simulation(struct binding_checks *checks);
/* binding_require_free_thread - end the process if this thread runs a node or a simulation. */
void binding_require_free_thread(const char *function);

/* binding_options - the options of a node, without its port. @node matters only in a simulation. */
struct skein_node_options binding_options(const struct binding *binding, uint32_t node);

/* binding_tag_state - if @node runs a binding's machine, tell it how states are compared. That must
 * precede the replay of the log, which begins before the service's `start`. */
void binding_tag_state(struct skein_node *node);

/* binding_close_values - close what a crash of the simulated @node has left. */
void binding_close_values(struct binding_checks *checks, uint32_t node);

/* binding_put_command - frame the key and the command of @request. */
void binding_put_command(struct wire_writer *out, const struct skein_partition_request *request);

/* ---- transaction.c ---- */

/* binding_transaction_begin - carry out a SKEIN_GATEWAY_TRANSACTION_BEGIN. */
int binding_transaction_begin(struct skein_node *node, const struct skein_gateway_call *call,
                              uint64_t *out_id) SKEIN_MUST_CHECK;
/* binding_transaction_step - carry out any later call of a transaction. Suspends. */
int binding_transaction_step(struct skein_node *node, const struct skein_gateway_call *call,
                             struct bytes *out_reply) SKEIN_MUST_CHECK;

/* ---- negotiate.c ---- */

/* binding_attach - in the service's `start`: tell @node what its commands are like. */
void binding_attach(struct binding *binding, struct skein_node *node);

/* binding_encode_again - append the result of that callback, or without one @data itself. */
bool binding_encode_again(const struct binding *binding, enum skein_binding_type type,
                          struct bytes data, struct wire_writer *out);
/* binding_is_same - whether @a and @b decode to the same value. */
bool binding_is_same(const struct binding *binding, enum skein_binding_type type, struct bytes a,
                     struct bytes b);

/* binding_negotiate - set @out to a form of @command that every node understands whole. It may
 * suspend. **Returns** false if there is none. */
bool binding_negotiate(struct skein_node *node, struct bytes command, struct wire_writer *out);

/* binding_repeat - @command has met another command under its sequence number. Call @submit with
 * the forms in which other versions would have written it. **Returns** the status of the write. */
int binding_repeat(struct skein_node *node, struct bytes command,
                   int (*submit)(void *arg, struct bytes form), void *arg);

#endif
