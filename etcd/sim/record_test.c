/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the check accepts the record of a real run, and names each lie that is then put into it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "etcd/sim/sim.h"

static struct record *record;

static void
expect(const char *complaint)
{
    struct model_text why;
    if (record_check(record, &why) != !complaint[0] || !strstr(why.text, complaint))
        fail_msg("\"%s\" instead of \"%s\"", why.text, complaint);
}

#define EXPECT_WITH(field, lie, complaint) \
    do {                                   \
        __typeof__(field) truth = (field); \
        (field) = (lie);                   \
        expect(complaint);                 \
        (field) = truth;                   \
    } while (0)

/* Whether an attempt without an answer could explain the same write. */
static bool
is_repeated(const struct request *request)
{
    for (const struct request *other = record->requests; other < request; other++)
        if (other->kind == REQUEST_KV && other->outcome == OUTCOME_UNKNOWN &&
            memcmp(&other->txn, &request->txn, sizeof request->txn) == 0)
            return true;
    return false;
}

/* The first request of @kind that was answered at once, and whose answer contains @text. */
static struct request *
find(enum request_kind kind, const char *text)
{
    struct request *request = record->requests;
    for (; request->kind != kind || request->outcome != OUTCOME_DONE ||
           !strstr(request->answer.text, text) || is_repeated(request);
         request++)
        assert_true(request < record->requests + record->request_count);
    return request;
}

static void
test_lies(void **state)
{
    struct skein_sim_options options = etcd_sim_options(1);
    struct skein_sim_result result;
    options.faults = 0;
    record = calloc(1, sizeof(*record));
    assert_int_equal(etcd_sim_run(&options, record, &result), 0);
    assert_string_equal(result.why, "");
    expect("");

    struct request *put = find(REQUEST_KV, " put"), *grant = find(REQUEST_GRANT, "");
    struct request *listing = find(REQUEST_TIME_TO_LIVE, " k"),
                   *compaction = find(REQUEST_COMPACT, "");
    EXPECT_WITH(put->floor, put->revision, "stale");
    EXPECT_WITH(put->revision, record->last_revision + 1, "lost");
    EXPECT_WITH(put->answer.text[1], '?', "wrong answer");
    EXPECT_WITH(put->outcome, OUTCOME_UNKNOWN, "");
    EXPECT_WITH(put->outcome, OUTCOME_NOT_APPLIED, "explains");
    EXPECT_WITH(record->revisions[put->revision].events[0].version, 99, "not the write");
    EXPECT_WITH(listing->answer.text[0], '\0', "lists");
    EXPECT_WITH(listing->outcome, OUTCOME_NO_LEASE, "lease");
    EXPECT_WITH(grant->begin_ns, UINT64_MAX / 2, "lives again");
    EXPECT_WITH(compaction->target, record->last_revision, "but was compacted");

    struct delivery *delivery = record->deliveries;
    while (delivery->event_count == 0)
        delivery++;
    EXPECT_WITH(delivery->event_count, delivery->event_count - 1, "missed");
    EXPECT_WITH(delivery->through, delivery->through - 1, "too much");
    EXPECT_WITH(delivery->previous[0].version, 999, "prev_kv");
    free(record);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_lies)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
