/* SPDX-License-Identifier: Apache-2.0 */
#include "bench/wide/turns.h"

#include <string.h>

#include "bench/series.h"
#include "skein/error.h"
#include "skein/fiber.h"
#include "skein/runtime.h"

#define FIBER_COUNT_MAX 200000

const char *wide_name;
size_t wide_size;
char **wide_words;
volatile size_t wide_sink;

void
wide_fail(const char *what, long rc)
{
    fprintf(stderr, "%s: %s\n", what, rc < 0 ? skein_error_text((int)rc) : "failed");
    _Exit(1);
}

char *
wide_noise(size_t count)
{
    char *data = malloc(count);
    wide_require(data != NULL);
    for (size_t i = 0; i < count; i++)
        data[i] = (char)random();
    return data;
}

bool
wide_next(size_t units)
{
    static size_t operation_count, next_look, unit_count;
    static double end_ns;
    /* Reading the clock would be a large part of the shortest operations. */
    if (operation_count == next_look) {
        if (clock_ns() >= end_ns) {
            char line[64];
            printf("%zu\n", unit_count);
            fflush(stdout);
            if (!fgets(line, sizeof line, stdin))
                _Exit(0);
            end_ns = clock_ns() + 1e9 * strtod(line, NULL);
            operation_count = unit_count = 0;
        }
        next_look = operation_count + operation_count / 8 + 1;
    }
    operation_count++;
    unit_count += units;
    return true;
}

static int
run_on_shard(void *fn)
{
    (*(void (**)(void))fn)();
    return 0;
}

static void
run(void (*fn)(void), unsigned shard_count)
{
    /* Neither pinned nor polling, like the peers. Waiting for the next turn is no stall. */
    const struct skein_runtime_options options = {
        .shard_count = shard_count, .fiber_count_max = FIBER_COUNT_MAX, .stall_ns = SKEIN_NEVER};
    if (shard_count == 0)
        fn();
    else
        wide_check(skein_runtime_run(&options, run_on_shard, &fn, NULL, NULL));
}

int
main(int argc, char **argv)
{
    for (const struct wide_case *each = wide_cases; argc >= 4 && each->name; each++) {
        if (strcmp(each->name, argv[2]) != 0)
            continue;
        wide_name = each->name;
        wide_size = strtoul(argv[3], NULL, 10);
        wide_words = argv + 4;
        if (strcmp(argv[1], "skein") == 0)
            run(each->skein, each->shard_count);
        else if (each->peer)
            run(each->peer, each->is_peer_ours ? each->shard_count : 0);
        return 0;
    }
    fprintf(stderr, "usage: %s skein|peer CASE SIZE [WORD...]\n", argv[0]);
    return 64;
}
