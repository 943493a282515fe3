/* SPDX-License-Identifier: Apache-2.0 */
/* The program of growth_test.py. It uses a struct of options, of callbacks and of statistics. */
#include <skein/group.h>
#include <skein/runtime.h>
#include <skein/service.h>
#include <stdio.h>

static int
start(void *local, struct skein_scope *scope, void *arg)
{
    puts("started");
    return 0;
}

#ifdef GROWN
static void
greet(void)
{
    puts("greeted");
}
#endif

static int
run(void *arg)
{
    char why[SKEIN_WHY_BYTES_MAX];
    struct skein_group_options options = SKEIN_GROUP_OPTIONS_INIT;
    struct skein_service_ops ops = {sizeof(int), start};
    struct {
        struct skein_group_stats stats;
        uint64_t after;
    } read = {.after = 7};
    struct skein_group *group;
    struct skein_service *service;
    options.name = "growing";
    options.shares = 100;
#ifdef GROWN
    options.bonus = 11;
    ops.greet = greet;
#endif
    if (skein_group_open_why(&group, &options, why) < 0)
        return puts(why), 1;
    skein_group_stats(group, &read.stats);
    skein_group_close(group);
    if (skein_sharded_service_start(&service, &ops, NULL) < 0)
        return 1;
    skein_service_stop(service);
    printf("shares=%u after=%u\n", read.stats.shares, (unsigned)read.after);
#ifdef GROWN
    printf("answer=%u\n", (unsigned)read.stats.answer);
#endif
    return 0;
}

int
main(void)
{
    char why[SKEIN_WHY_BYTES_MAX];
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    int result = 1;
    options.shard_count = 1;
    options.pin = false;
    if (skein_runtime_run(&options, run, NULL, &result, why) < 0)
        puts(why);
    return result;
}
