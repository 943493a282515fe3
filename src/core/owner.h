/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_OWNER_H
#define CORE_OWNER_H

#include "skein/shard.h"

/*
 * Objects that belong to one shard. Such an object stores skein_shard_current() when it is opened,
 * and each of its public functions begins with OWNER_CHECK(object->shard). A call from another
 * shard or thread then ends the process with a message that names the fix, instead of corrupting
 * memory.
 */

__attribute__((cold)) _Noreturn void owner_violated(const char *function);

#define OWNER_CHECK(shard) \
    (__builtin_expect((shard) == skein_shard_current(), 1) ? (void)0 : owner_violated(__func__))

#endif
