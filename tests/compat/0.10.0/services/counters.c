/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Today's examples/counters, which is typed, continues with what the untyped example of release
 * 0.10.0 has stored. recorded.h describes the files of counters.tar.xz. They were made on that
 * release, with -DRELEASED_EXAMPLE='"PATH"'.
 */
#define main example_main
#ifdef RELEASED_EXAMPLE
#include RELEASED_EXAMPLE
#else
#include "../../../../examples/counters/counters.c"
#endif
#undef main

#include "recorded.h"

#define NAME_COUNT 600 /* more than one step of the conversion */

/* Counter N has been incremented 1 + N % 2 times, or twice if N is below 6. */
static const char *
name_at(int number)
{
    static const char *const unusual[] = {"", "a/b", "{tag}ged", "ünï", "counts", "timer"};
    static char name[16];
    snprintf(name, sizeof name, "c%d", number);
    return number < 6 ? unusual[number] : name;
}

static unsigned
count_at(int number)
{
    return number < 6 ? 2 : 1 + number % 2;
}

#ifdef RELEASED_EXAMPLE
static int
use(void *dir)
{
    static const struct skein_machine_ops machine = {"counters", .apply = apply, .query = query};
    struct skein_machine_extras extras = SKEIN_MACHINE_EXTRAS_INIT;
    const struct skein_node_options options = {&machine, .key_of = name_of, .extras = &extras};
    extras.routing_key = name_of;
    open_node(&options, dir, 2);
    for (unsigned round = 0; round < 2; round++) {
        split_into(dir, 3 + round);
        for (int i = 0; i < NAME_COUNT; i++) {
            struct skein_partition_request request = {.command = name_at(i), .write = true};
            struct skein_bytes reply;
            request.command_bytes = strlen(request.command);
            CHECK(round >= count_at(i) || skein_node_request(node, &request, &reply, SOON) == 0);
        }
        if (round == 0)
            write_checkpoints();
    }
    save_backup_and_die();
    return 0;
}
#else
static void
expect_counts(unsigned more)
{
    for (int i = 0; i < NAME_COUNT; i++) {
        SKEIN_LOCAL_ARENA(arena);
        struct skein_caller caller = {&counters, .arena = &arena, .node = node};
        struct counter counter = {name_at(i)};
        struct increment increment = {counter.name};
        struct count count;
        CHECK(skein_typed_call(&caller, SKEIN_AS(counter, &counter), SKEIN_AS(count, &count),
                               SOON) == 0);
        CHECK(count.value == count_at(i) + (i < 10 ? more : 0));
        CHECK(i >= 10 || skein_typed_call(&caller, SKEIN_AS(increment, &increment), SKEIN_NO_REPLY,
                                          SOON) == 0);
    }
}

static int
use(void *dir)
{
    struct skein_typed_setup setup;
    struct skein_typed_machine forgetful = counters;
    forgetful.untyped = NULL;
    CHECK(skein_typed_init(&setup, &forgetful, NULL, why) == 0);
    /* With partitions, only those would fail, and not the whole node. */
    CHECK(strstr(dir, "split") || try_node(&setup.options, dir) == -SKEIN_EFORMAT);
    CHECK(skein_typed_init(&setup, &counters, NULL, why) == 0);
    for (unsigned life = 0; life < 2; life++) {
        open_node(&setup.options, dir, 4);
        expect_counts(life);
        skein_node_close(node);
    }
    return 0;
}
#endif

int
main(int argc, char **argv)
{
    return run_samples(argc > 1, use, use, use);
}
