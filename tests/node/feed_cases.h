/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_FEED_CASES_H
#define TESTS_FEED_CASES_H

/* Runs a script on simulated nodes of feed_service.h. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#include "tests/node/feed_service.h"
#include "tests/support/check.h"

#define ALONE "--peers=1=10.0.0.1:7101 "
#define THREE "--peers=1=10.0.0.1:7101,2=10.0.0.2:7101,3=10.0.0.3:7101 --data=a "
#define EXPECT(condition) CHECK(&check, condition)

static struct check check;
static char why[SKEIN_WHY_BYTES_MAX];

/* What the machines of one run tell each other. */
static struct {
    void (*script)(struct skein_sim *sim, uint32_t number);
    unsigned step;
    uint32_t running_count;
    struct answer answer;
} run;

static inline uint64_t
in_ms(uint64_t ms)
{
    return skein_deadline_in(ms * SKEIN_MS);
}

static inline void
await_step(unsigned step)
{
    while (run.step < step && skein_sleep(in_ms(1)) == 0)
        continue;
}

static inline struct skein_node *
open_node(uint32_t number, const char *flags)
{
    struct skein_node *node = NULL;
    if (!EXPECT(open_service(&node, number, flags, why) == 0))
        fprintf(stderr, "%s\n", why);
    return node;
}

static inline struct answer
send_command(struct skein_node *node, char action, unsigned tag)
{
    struct answer answer = {0};
    EXPECT(ask(node, (struct skein_partition_request){0}, action, tag, &answer) == 0);
    return answer;
}

static inline struct skein_feed *
open_feed(struct skein_node *node, const char *prefix, const char *cursor)
{
    struct skein_feed *feed = NULL;
    EXPECT(skein_feed_open(&feed, node, prefix, strlen(prefix), cursor, SKEIN_NEVER) == 0);
    return feed;
}

/* Whether the records that come next are @text, as in "rA1 eA1 rA-". */
static inline bool
delivers(struct skein_feed *feed, const char *text)
{
    struct skein_feed_record record;
    char seen[200] = "";
    int rc;
    while ((rc = skein_feed_next(feed, &record, in_ms(1500))) == 0) {
        char *end = seen + strlen(seen);
        sprintf(end, record.is_removed ? " %c%c-" : " %c%c%u", record.key.data[0],
                record.key.data[2], (unsigned)number_of(&record));
    }
    if (rc != -SKEIN_ETIMEDOUT || strcmp(seen + !!seen[0], text) != 0)
        fprintf(stderr, "the feed has delivered \"%s\" and %s\n", seen, skein_error_name(rc));
    return rc == -SKEIN_ETIMEDOUT && strcmp(seen + !!seen[0], text) == 0;
}

static inline bool
leads_to(struct skein_node *node, const char *prefix, const char *cursor, const char *text)
{
    struct skein_feed *feed = open_feed(node, prefix, cursor);
    bool is_right = feed && delivers(feed, text);
    skein_feed_close(feed);
    return is_right;
}

/* The error that a follower at @cursor meets first. */
static inline int
error_at(struct skein_node *node, const char *cursor)
{
    struct skein_feed *feed = NULL;
    int rc = skein_feed_open(&feed, node, "", 0, cursor, SKEIN_NEVER);
    if (rc == 0)
        rc = skein_feed_next(feed, &(struct skein_feed_record){0}, in_ms(3000));
    skein_feed_close(feed);
    return rc;
}

static inline void
settle(struct skein_node *node, uint32_t partition_count, uint32_t replica_count)
{
    const struct skein_partition_policy policy = {replica_count, 0, partition_count};
    struct skein_partitions *all = skein_node_partitions(node);
    while (skein_partitions_set_policy(all, &policy, in_ms(5000), why) < 0 &&
           skein_sleep(in_ms(100)) == 0)
        continue;
    for (struct skein_partitions_status status = {0}; !status.settled;)
        EXPECT(skein_sleep(in_ms(50)) == 0 &&
               skein_partitions_list(all, &status, NULL, 0, in_ms(5000)) == 0);
}

static inline int
run_node(struct skein_sim *sim, uint32_t number, void *arg)
{
    run.script(sim, number);
    run.running_count--;
    return skein_sleep(SKEIN_NEVER);
}

static inline int
await_script(struct skein_sim *sim, void *arg)
{
    while (run.running_count > 0 && skein_sleep(in_ms(100)) == 0)
        continue;
    return 0;
}

static inline void
simulate(void (*script)(struct skein_sim *, uint32_t), uint32_t node_count, struct service given)
{
    const struct skein_sim_options options = {1,        node_count,   2,
                                              run_node, await_script, .faults_ns = 1};
    struct skein_sim_result result;
    memset(&run, 0, sizeof run);
    run.script = script;
    run.running_count = node_count;
    service = given;
    check.failed_count = 0;
    assert_int_equal(skein_sim_run(&options, &result), 0);
    assert_string_equal(result.why, "");
    assert_int_equal(check.failed_count, 0);
}

#endif
