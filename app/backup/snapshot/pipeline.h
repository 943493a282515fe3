/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_SNAPSHOT_PIPELINE_H
#define APP_SNAPSHOT_PIPELINE_H

#include "app/client/tour.h"
#include "base/link_window.h"
#include "base/wire.h"

/* Batches of commands for a running cluster. A batch that fails is repeated at the next node. */

#define PIPELINE_WORD(literal) ((struct kv_arg){(const uint8_t *)(literal), sizeof(literal) - 1})

struct pipeline;
/* Receives the reply to command number @index of the batch, once for each attempt. **Returns** true
 * if the reply is an error that should not fail the batch. */
typedef bool pipeline_reply_fn(struct pipeline *pipeline, uint32_t index,
                               const struct kv_reply *reply);

struct pipeline {
    const struct nodes *nodes;
    uint64_t timeout_ns;
    const char *client_name; /* for CLIENT SETNAME; may be NULL */
    uint8_t db;              /* the database of all commands in the batch */
    bool repeatable; /* if false, the caller repeats a failed batch, after pipeline_tries_again */
    pipeline_reply_fn *on_reply; /* may be NULL */
    void *reply_arg;
    int failure; /* -SKEIN_EAGAIN if another attempt may succeed */
    char why[300];
    uint64_t give_up_ns; /* 0 unless the last attempt failed */

    struct kv_client *client; /* NULL: not connected */
    struct tour tour;
    struct wire_writer batch; /* each command is a u32 length, followed by the command in RESP */
    uint32_t command_count;
    struct link_window window;
    bool asks; /* the cluster redirects its clients, so each command is preceded by ASKING */
};

void pipeline_init(struct pipeline *pipeline, const struct nodes *nodes, uint64_t timeout_ns);
void pipeline_deinit(struct pipeline *pipeline);

/* pipeline_add - append a copy of a command to the batch. */
void pipeline_add(struct pipeline *pipeline, const struct kv_arg *argv, uint32_t argc);
/* pipeline_would_fill - whether @command_count commands of @bytes in all fill a batch. */
bool pipeline_would_fill(const struct pipeline *pipeline, size_t command_count, size_t bytes);
/* pipeline_flush - send and empty the batch. It sends nothing after a failure. Suspends.
 * **Returns** the sum of the integer replies. */
int64_t pipeline_flush(struct pipeline *pipeline);
/* pipeline_tries_again - whether to try again after a failure. If so, it has chosen the next node
 * and cleared the failure. */
bool pipeline_tries_again(struct pipeline *pipeline);
/* pipeline_reset - drop the connection and the failure. */
void pipeline_reset(struct pipeline *pipeline);

/* pipeline_has_code - whether @reply is an error that begins with @code. */
bool pipeline_has_code(const struct kv_reply *reply, const char *code);

#endif
