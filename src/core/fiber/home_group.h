/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_FIBER_HOME_GROUP_H
#define CORE_FIBER_HOME_GROUP_H

#include "skein/group.h"

/*
 * A client connects on demand, and the fibers of a shared connection then serve later requests too.
 * So they run in the scheduling group that opened the client (its home group), not in that of its
 * first user.
 */

/* fiber_current_group - get the group to remember, which is NULL outside a fiber. */
struct skein_group *fiber_current_group(void);

/* fiber_home_group - get the remembered @group, or the normal group if @group is NULL, or has
 * been closed or become a parent. */
struct skein_group *fiber_home_group(struct skein_group *group);

#endif
