/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_CONFORMANCE_ETCD_RAFT_CHANGES_H
#define TESTS_CONFORMANCE_ETCD_RAFT_CHANGES_H

#include "raft/membership/confchange.h"

#include "etcd_raft/datadriven.h"

#define CHANGES_MAX 1024

/* A list of changes as the files write it: v1 (voter), l1 (learner), r1 (remove), u1 (update). */
struct changes {
    struct raft_change items[CHANGES_MAX];
    uint32_t count;
};

/* changes_parse - @input: parts with one space between them. **Returns** false: @out says why, in
 * etcd's words, and that is the command's whole output. */
bool changes_parse(const char *input, struct changes *out_changes,
                   struct text *out) SKEIN_MUST_CHECK;

#endif
