/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The client side of bench/db, on one shard. It prints the operations per second and their count.
 *
 *     bench_db postgres URL SECONDS CONNECTIONS STATEMENTS-PER-BATCH
 *     bench_db redis URL SECONDS CLIENTS FIBERS-PER-CLIENT
 */
#include <stdio.h>
#include <stdlib.h>

#include "base/prng.h"
#include "base/units.h"
#include "skein/db.h"
#include "skein/fiber.h"
#include "skein/redis.h"
#include "skein/runtime.h"

#define WIDTH_MAX 256
#define ACCOUNT_COUNT 100000 /* pgbench's scale 1 */

static const char *url;
static size_t connection_count, width;
static uint64_t duration_ns, end_ns, done_count;
static struct skein_db *dbs[WIDTH_MAX];
static struct skein_redis *clients[WIDTH_MAX];

static int
fail(int rc, const char *why)
{
    fprintf(stderr, "bench_db: %s\n", why);
    return rc < 0 ? rc : -SKEIN_ENOTFOUND;
}

static void
count_row(void *arg, size_t step, const struct skein_db_row *row)
{
    done_count++;
}

static int
select_points(void *arg, size_t index)
{
    static const char sql[] = "SELECT abalance FROM pgbench_accounts WHERE aid = $1";
    struct skein_db_value ids[WIDTH_MAX];
    struct skein_db_step steps[WIDTH_MAX];
    struct skein_db_row row;
    struct prng *prng = arg;
    while (skein_now_ns() < end_ns) {
        for (size_t i = 0; i < width; i++) {
            ids[i] = skein_db_int(1 + (int64_t)prng_below(prng, ACCOUNT_COUNT));
            steps[i] = (struct skein_db_step){sql, &ids[i], 1};
        }
        uint64_t deadline_ns = end_ns + 5 * SECOND_NS;
        int rc = width == 1
                     ? skein_db_get(dbs[index], sql, ids, 1, &row, deadline_ns)
                     : skein_db_batch(dbs[index], steps, width, count_row, NULL, deadline_ns);
        if (rc < 0)
            return fail(rc, skein_db_last_error(dbs[index])->text);
        done_count += (uint64_t)rc;
    }
    return 0;
}

static int
get_values(void *arg, size_t index)
{
    static const struct skein_redis_arg argv[] = {{"GET", 3}, {"key:__rand_int__", 16}};
    while (skein_now_ns() < end_ns) {
        struct skein_redis_reply reply;
        int rc = skein_redis_call(clients[index / width], argv, 2, &reply, end_ns + 5 * SECOND_NS);
        if (rc < 0 || reply.type != SKEIN_REDIS_STRING)
            rc = fail(rc, rc < 0 ? reply.data : "the key is missing");
        skein_redis_reply_deinit(&reply);
        if (rc < 0)
            return rc;
        done_count++;
    }
    return 0;
}

static int
run(void *subject)
{
    bool sql = strcmp(subject, "postgres") == 0;
    char why[SKEIN_WHY_BYTES_MAX];
    struct prng prng;
    int rc = 0;
    prng_init(&prng, 1);
    for (size_t i = 0; i < connection_count && rc == 0; i++)
        rc = sql ? skein_db_open_why(&dbs[i], url, NULL, why, SKEIN_NEVER)
                 : skein_redis_open(&clients[i], url, NULL, why, SKEIN_NEVER);
    size_t fiber_count = connection_count * (sql ? 1 : width);
    uint64_t begun_ns = skein_now_ns();
    end_ns = begun_ns + duration_ns;
    rc = rc < 0 ? fail(rc, why)
                : skein_for_each(fiber_count, fiber_count, sql ? select_points : get_values, &prng);
    if (rc == 0)
        printf("%.0f %llu\n", (double)done_count * 1e9 / (double)(skein_now_ns() - begun_ns),
               (unsigned long long)done_count);
    for (size_t i = 0; i < connection_count; i++) {
        skein_db_close(dbs[i]);
        skein_redis_close(clients[i]);
    }
    return rc < 0;
}

int
main(int argc, char **argv)
{
    /* Neither pinned nor polling, like the programs that it is compared with. */
    const struct skein_runtime_options options = {.shard_count = 1};
    char why[SKEIN_WHY_BYTES_MAX];
    int result;
    if (argc == 6) {
        url = argv[2];
        duration_ns = strtoull(argv[3], NULL, 10) * SECOND_NS;
        connection_count = strtoul(argv[4], NULL, 10);
        width = strtoul(argv[5], NULL, 10);
    }
    if (connection_count - 1 >= WIDTH_MAX || width - 1 >= WIDTH_MAX) {
        fputs("usage: bench_db postgres|redis URL SECONDS CONNECTIONS WIDTH\n", stderr);
        return 64;
    }
    if (skein_runtime_run(&options, run, argv[1], &result, why) == 0)
        return result;
    fprintf(stderr, "bench_db: %s\n", why);
    return 1;
}
