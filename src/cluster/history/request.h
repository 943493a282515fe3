/* SPDX-License-Identifier: Apache-2.0 */
#ifndef HISTORY_REQUEST_H
#define HISTORY_REQUEST_H

#include "cluster/history/catalog.h"

/* The requests for the nodes' history. Only a stream keeps state from one request to the next. */

/*
 * A "lent" base is a checkpoint that a node provides temporarily for a tool. A lent base with the
 * index 0 names a stream: reading it returns a checkpoint of the partition's current state, and a
 * short reply signals its end. The reader picks the name's kept_ms at random. A node that cannot
 * stream reports that the file does not exist.
 */
static inline bool
history_name_is_stream(const struct history_name *name)
{
    return name->kind == HISTORY_FILE_LENT_BASE && name->index == 0;
}

/*
 * These values are part of the wire format. READ and LEND go to one node. The other actions go to
 * every node, and their reply is a survey (catalog.h).
 */
enum history_action {
    HISTORY_LIST,
    /* Like LIST, but each replica first catches up, flushes its history and reports a watermark. */
    HISTORY_LIST_WATERMARKS,
    HISTORY_READ, /* the reply: u64 offset | up to HISTORY_READ_BYTES of the file */
    HISTORY_LEND, /* store a checkpoint of `partition` soon, even beyond the budget */
    HISTORY_HOLD, /* keep the history from expiring for `number` ms; 0 ends a hold */
    HISTORY_ERASE,
    HISTORY_ACTION_END
};

struct history_request {
    enum history_action action;
    uint32_t node, partition;
    char file[HISTORY_NAME_BYTES];
    uint64_t offset;
    /*
     * For READ: skip the blocks that end before this index. For LIST_WATERMARKS: the time up to
     * which the history is shipped, or 0. For HOLD: the duration in ms.
     */
    uint64_t number;
};

/* The transport by which a tool reaches a node's history_keeper_call. */
struct history_source {
    /* It may suspend. **Returns** 0, with the reply appended; or an error with @out_why. */
    int (*ask)(struct history_source *source, const struct history_request *request,
               struct wire_writer *reply, char out_why[512]);
    bool is_stopped; /* the nodes are stopped, so do not wait for a leader */
};

#endif
