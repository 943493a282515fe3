/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_API_CASES_H
#define TESTS_API_CASES_H

#include <errno.h>
#include <string.h>

#include "base/assert.h"
#include "base/units.h"
#include "skein/core.h"
#include "skein/sim.h"
#include "tests/support/check.h"

#define SHARD_COUNT 3

/* Where a case runs: on a simulated node with SHARD_COUNT shards and a disk, in a real runtime with
 * one shard, or on a plain thread. */
enum place { IN_SIMULATOR, ON_SHARD, ON_THREAD };

struct api_case {
    const char *behaviour; /* NULL ends a table */
    void (*run)(void);
    enum place place;
};

extern const struct api_case seastar_runtime_cases[], seastar_io_cases[], convention_cases[],
    function_cases[];
extern struct check api_check;

#define EXPECT(cond) CHECK(&api_check, cond)
/* For a step without which the case cannot go on. */
#define MUST(call) skein_assert((call) >= 0)
#define IS(text, expected) (strcmp((text), (expected)) == 0)

static inline void
pause_ms(uint64_t count)
{
    skein_sleep(skein_deadline_in(count * MS_NS));
}

#endif
