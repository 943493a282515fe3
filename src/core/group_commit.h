/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_GROUP_COMMIT_H
#define CORE_GROUP_COMMIT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/list.h"

/*
 * Group commit: decides when to send the writes that have collected, so that they share their fixed
 * costs. Such a batch is called a wave. The next wave collects writes while the previous one is in
 * flight, and then until most of the previous wave's clients have submitted again. Each of these
 * two waits lasts at most 2 ms, or up to 10 ms after a large wave. A single client never waits.
 *
 * This module only decides. The owner checks group_commit_due_ns, and sends the writes.
 */

struct group_commit_write {
    struct skein_list link; /* in `held`, while the write waits for the next wave */
    uint64_t wave;          /* the number of the wave that it was sent in, or 0 */
    uint32_t bytes;
    /*
     * Set by the owner if the same client submitted another write just before this one, so that the
     * client is counted only once.
     */
    bool is_companion;
};

struct group_commit {
    struct skein_list held; /* the writes of the next wave */
    uint32_t held_count, held_client_count;
    size_t held_bytes;

    uint64_t number; /* the number of the last wave that was sent */
    uint64_t begun_ns;
    uint32_t count, client_count, unanswered_count;
    size_t bytes;

    /*
     * Once the last wave (batch of writes) is answered, the next wave is sent as soon as it has
     * this many writes or this many clients.
     */
    uint32_t expected_count, expected_client_count;
    uint64_t end_ns; /* the latest time at which the next wave is sent */
};

void group_commit_init(struct group_commit *commit);
/* group_commit_hold - add the zeroed @write to the next wave. **Returns** whether the due time has
 * changed. */
bool group_commit_hold(struct group_commit *commit, struct group_commit_write *write, size_t bytes);
/*
 * group_commit_end - record that @write was answered or abandoned. It may be held, sent or still
 * zeroed.
 * **Returns** whether the due time has changed.
 */
bool group_commit_end(struct group_commit *commit, struct group_commit_write *write);
/* group_commit_due_ns - return when to send the next wave, or SKEIN_NEVER while it is empty. */
uint64_t group_commit_due_ns(const struct group_commit *commit);
/*
 * group_commit_release - record that the next wave is being sent. @on_release, which may be NULL,
 * is called for each of its writes.
 */
void group_commit_release(struct group_commit *commit, uint64_t now_ns,
                          void (*on_release)(struct group_commit_write *write));

static inline bool
group_commit_holds(const struct group_commit_write *write)
{
    return list_is_linked(&write->link);
}

#endif
