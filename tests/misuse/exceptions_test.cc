// SPDX-License-Identifier: Apache-2.0
// Goal: C++ fibers that suspend while they handle an exception each keep their own.
#include <cstdio>
#include <exception>

#include "skein/fiber.h"
#include "skein/runtime.h"

static int failed;

static void
expect(bool ok, const char *what)
{
    if (!ok)
        std::printf("failed: %s\n", what);
    failed += !ok;
}

struct yields_while_unwinding {
    ~yields_while_unwinding()
    {
        skein_yield();
        expect(std::uncaught_exceptions() == 1, "only its own exception is in flight");
    }
};

static int
rethrow(void *, size_t index)
{
    expect(!std::current_exception(), "a new fiber handles no exception");
    try {
        try {
            yields_while_unwinding guard;
            throw index;
        } catch (size_t) {
            skein_yield();
            skein_sleep(skein_deadline_in(1000 * (index % 3)));
            throw;
        }
    } catch (size_t thrown) {
        expect(thrown == index, "a fiber rethrows its own exception");
    }
    return 0;
}

static int
main_fiber(void *)
{
    return skein_for_each(8, 8, rethrow, nullptr);
}

int
main()
{
    struct skein_runtime_options options = {};
    options.shard_count = 1;
    char why[SKEIN_WHY_BYTES_MAX];
    int result = -1;
    try {
        try {
            throw "outer";
        } catch (const char *) {
            expect(skein_runtime_run(&options, main_fiber, nullptr, &result, why) == 0, "it runs");
            throw;
        }
    } catch (const char *) {
        expect(result == 0, "the thread gets its own exception back");
    }
    return failed > 0;
}
