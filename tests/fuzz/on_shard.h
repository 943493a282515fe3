/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_FUZZ_ON_SHARD_H
#define TESTS_FUZZ_ON_SHARD_H

#include "base/assert.h"
#include "skein/backend.h"
#include "skein/shard.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count);

/* fuzz_on_shard - run @function as the main function of a new shard. */
static inline void
fuzz_on_shard(int (*function)(void *arg), void *arg)
{
    static struct skein_shard_options options;
    struct skein_shard *shard;
    if (!options.backend) {
        struct skein_backend_options backend = {.kind = SKEIN_BACKEND_EPOLL};
        struct skein_backend_choice choice;
        skein_assert(skein_backend_open(&options.backend, &backend, &choice) == 0);
        options.stacks = skein_stack_pool_open();
    }
    skein_assert(skein_shard_open(&shard, &options) == 0);
    skein_shard_run(shard, function, arg);
    skein_shard_close(shard);
}

#endif
