/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLUSTER_MEMBER_LIST_H
#define CLUSTER_MEMBER_LIST_H

#include "base/assert.h"
#include "replica/membership/member_change.h"

/* A copy of a Raft group's members, ascending by node. What lies past `count` is not set. */
struct member_list {
    uint32_t count;
    struct replica_member items[RAFT_MEMBERS_MAX];
};

/* member_list_read - the list is empty if @replica is NULL, as it is on a data node. */
static inline void
member_list_read(const struct replica *replica, struct member_list *out_list)
{
    out_list->count = replica ? replica_members(replica, out_list->items) : 0;
}

static inline const struct replica_member *
member_list_at(const struct member_list *list, uint32_t place)
{
    skein_assert(place < list->count);
    return &list->items[place];
}

/* member_list_find - **Returns** NULL if @node is no member. */
static inline const struct replica_member *
member_list_find(const struct member_list *list, uint32_t node)
{
    for (uint32_t i = 0; i < list->count; i++)
        if (member_list_at(list, i)->node == node)
            return &list->items[i];
    return NULL;
}

#endif
