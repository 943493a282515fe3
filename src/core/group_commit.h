/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_GROUP_COMMIT_H
#define CORE_GROUP_COMMIT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/list.h"

/*
 * When writes that share their fixed costs leave together, as a wave. The next wave collects while
 * the last one is in flight, and then until most of the last one's clients are back. Each of the
 * two waits ends after 2 ms, or up to 10 ms after a large wave. A single client never waits.
 *
 * This only decides. The owner watches group_commit_due_ns, and sends the writes.
 */

struct group_commit_write {
    struct skein_list link; /* while it is held */
    uint64_t wave;          /* in which it left; 0: none */
    uint32_t bytes;
    bool is_companion; /* set by the owner: its client has submitted another write just before it */
};

struct group_commit {
    struct skein_list held; /* the next wave */
    uint32_t held_count, held_client_count;
    size_t held_bytes;

    uint64_t number; /* of the last wave that left */
    uint64_t begun_ns;
    uint32_t count, client_count, unanswered_count;
    size_t bytes;

    /* Once the last wave is answered, the next leaves with so many writes or so many clients. */
    uint32_t expected_count, expected_client_count;
    uint64_t end_ns; /* at the latest, it leaves then */
};

void group_commit_init(struct group_commit *commit);
/* group_commit_hold - add the zeroed @write to the next wave. **Returns** whether the due time has
 * changed. */
bool group_commit_hold(struct group_commit *commit, struct group_commit_write *write, size_t bytes);
/* group_commit_end - @write is answered or given up. It may be held, sent, or zeroed. **Returns**
 * whether the due time has changed. */
bool group_commit_end(struct group_commit *commit, struct group_commit_write *write);
/* group_commit_due_ns - when the next wave is to leave; SKEIN_NEVER while it is empty. */
uint64_t group_commit_due_ns(const struct group_commit *commit);
/* group_commit_release - let the next wave leave. @on_release, if any, gets each of its writes. */
void group_commit_release(struct group_commit *commit, uint64_t now_ns,
                          void (*on_release)(struct group_commit_write *write));

static inline bool
group_commit_holds(const struct group_commit_write *write)
{
    return list_is_linked(&write->link);
}

#endif
