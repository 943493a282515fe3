/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/membership/descent.h"

enum descent_relation
descent_relation(const uint8_t own[CLUSTER_ID_BYTES], const uint8_t other[CLUSTER_ID_BYTES])
{
    if (cluster_id_replaces(other, own))
        return DESCENT_SUCCESSOR;
    if (cluster_id_replaces(own, other))
        return DESCENT_ANCESTOR;
    if (cluster_id_copies(own, other))
        return DESCENT_ORIGINAL;
    return cluster_id_copies(other, own) ? DESCENT_COPY : DESCENT_UNRELATED;
}

/* A cluster of one that another cluster counts as its member was founded on that member's emptied
 * directory. If two such clusters list each other, the numbers of their nodes break the tie. */
static bool
sits_in_members_place(struct descent_meeting meeting)
{
    return meeting.is_alone && meeting.other_lists_us &&
           (meeting.other_has_members || (meeting.we_list_other && meeting.has_higher_number));
}

enum descent_verdict
descent_judge(struct descent_meeting meeting)
{
    switch (meeting.relation) {
    case DESCENT_SUCCESSOR:
        /* It need not serve. Our data is outdated even while it elects a leader. */
        return meeting.has_kept_majority ? DESCENT_UNDECIDED : DESCENT_YIELD;
    case DESCENT_ANCESTOR:
    case DESCENT_COPY:
        return DESCENT_STAY;
    case DESCENT_ORIGINAL:
        /* What is left of a lost cluster does not stop the copy that was restored for it. */
        return meeting.other_serves ? DESCENT_YIELD : DESCENT_STAY;
    case DESCENT_UNRELATED:
        break;
    }
    if (!meeting.other_serves)
        return DESCENT_STAY;
    if (meeting.is_unused && meeting.other_lists_us)
        return DESCENT_YIELD;
    return sits_in_members_place(meeting) ? DESCENT_YIELD : DESCENT_UNDECIDED;
}
