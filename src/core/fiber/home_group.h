/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_FIBER_HOME_GROUP_H
#define CORE_FIBER_HOME_GROUP_H

#include "skein/group.h"

/*
 * The fibers of a client's shared connection run in the scheduling group that opened the client
 * (its home group), and not in the group of the first request. The client connects on demand, and
 * the connection then serves later requests too.
 */

/* fiber_current_group - return the running fiber's scheduling group, or NULL outside a fiber. */
struct skein_group *fiber_current_group(void);

/*
 * fiber_home_group - return the scheduling group @group if fibers can still run in it. Return the
 * shard's normal group if @group is NULL, has been closed, or now has child groups.
 */
struct skein_group *fiber_home_group(struct skein_group *group);

#endif
