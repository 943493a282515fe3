/* SPDX-License-Identifier: Apache-2.0 */
/* Fibers that wait on two shards, and a call that must wake a sleeping one (debuggers_test.sh). */
#include <skein/core.h>
#include <skein/runtime.h>
#include <stdatomic.h>

static atomic_bool is_dozing;

static void
look_here(void)
{
    __asm__ volatile("");
}

static int64_t
doze(void *arg)
{
    is_dozing = true;
    return skein_sleep(SKEIN_NEVER);
}

static int64_t
answer(void *arg)
{
    return 0;
}

static void
nap(void *arg)
{
    (void)!skein_call(1, doze, NULL, SKEIN_NEVER);
}

static int
run(void *arg)
{
    struct skein_scope scope;
    skein_scope_init(&scope);
    int rc = skein_spawn(&scope, "dormouse", nap, NULL, SKEIN_STACK_SMALL);
    while (rc == 0 && !is_dozing)
        rc = skein_sleep(skein_deadline_in(10000000));
    if (rc == 0)
        rc = (int)skein_call(1, answer, NULL, SKEIN_NEVER);
    look_here();
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    return rc < 0;
}

int
main(void)
{
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    char why[SKEIN_WHY_BYTES_MAX];
    int status = 1;
    options.shard_count = 2;
    options.pin = false;
    return skein_runtime_run(&options, run, NULL, &status, why) < 0 || status;
}
