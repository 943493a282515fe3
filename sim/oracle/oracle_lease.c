/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/oracle/oracle.h"

/* Thesis section 6.4.1: as long as one may answer unasked, nobody else was elected. */
void
oracle_lease(const struct oracle_view *view)
{
    uint64_t term = view->status.hard_state.term, index;
    if (view->status.role != RAFT_LEADER || term + 1 >= view->known->leader_count)
        return;
    if (raft_read_lease(view->replica->raft, sim_host_mono_ns(view->node->host), &index) == 0)
        oracle_violation(view,
                         "node %u reads by its lease of term %" PRIu64
                         ", and there was a leader of term %zu",
                         view->number, term, view->known->leader_count - 1);
}
