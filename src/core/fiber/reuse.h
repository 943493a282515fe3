/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_FIBER_REUSE_H
#define CORE_FIBER_REUSE_H

#include "skein/fiber.h"
#include "skein/group.h"

/*
 * fiber_is_reusable - whether the running fiber is still in the state of a new fiber spawned into
 * @scope and @group as @name, and has not used up its turn. It may then run a user's function in
 * place of a new fiber, and the function cannot tell the difference.
 */
bool fiber_is_reusable(const struct skein_scope *scope, const struct skein_group *group,
                       const char *name);

/* fiber_run_newest_next - move the fiber that was just spawned ahead of the other ready ones, so
 * that it finds its input in the processor's cache. This is a hint, which shards with several
 * scheduling groups ignore. */
void fiber_run_newest_next(void);

#endif
