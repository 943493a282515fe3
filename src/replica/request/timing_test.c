/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the stages of a request add up to its time, whichever of its steps have happened. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/units.h"
#include "core/trace/trace.h"
#include "replica/request/request.h"
#include "replica/state/replica.h"

/* Each request begins at 100 us and ends at 200 us. */
static void
test_stages(void **state)
{
    static const struct {
        enum replica_kind kind;
        enum request_state state;
        uint64_t sent_us, synced_us, committed_us;
        uint32_t leader_us[ENVELOPE_STAGE_COUNT];
        uint64_t us[TRACE_STAGE_COUNT]; /* queue, sync, replicate, apply, forward */
    } rows[] = {{REPLICA_WRITE, REQUEST_PROPOSED, 110, 130, 160, {0}, {10, 20, 30, 40}},
                {REPLICA_WRITE, REQUEST_PROPOSED, 110, 0, 160, {0}, {10, 0, 50, 40}},
                {REPLICA_WRITE, REQUEST_PROPOSED, 110, 130, 0, {0}, {10, 20, 70}},
                {REPLICA_WRITE, REQUEST_PROPOSED, 110, 0, 0, {0}, {10, 90}},
                {REPLICA_WRITE, REQUEST_PROPOSED, 90, 170, 160, {0}, {0, 60, 0, 40}},
                {REPLICA_WRITE, REQUEST_PROPOSED, 110, 130, 160, {[3] = 15}, {10, 5, 30, 55}},
                {REPLICA_WRITE, REQUEST_QUEUED, 110, 0, 0, {0}, {100}},
                {REPLICA_READ, REQUEST_READING, 110, 0, 0, {0}, {10, 0, 90}},
                {REPLICA_WRITE, REQUEST_FORWARDED, 110, 0, 0, {1, 2, 3, 4}, {11, 2, 3, 4, 80}},
                {REPLICA_WRITE, REQUEST_FORWARDED, 110, 0, 0, {40, 40, 40, 40}, {50, 40, 10}}};
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        const struct proposal proposal = {.begun_ns = rows[i].sent_us * US_NS,
                                          .synced_ns = rows[i].synced_us * US_NS,
                                          .committed_ns = rows[i].committed_us * US_NS};
        struct request request = {.state = rows[i].state,
                                  .kind = rows[i].kind,
                                  .proposal = &proposal,
                                  .timing.begun_ns = 100 * US_NS};
        if (request.state != REQUEST_PROPOSED)
            assert_null(timing_forward(&request, rows[i].sent_us * US_NS));
        memcpy(request.timing.leader_us, rows[i].leader_us, sizeof rows[i].leader_us);
        timing_leave(&request);
        const struct trace_stages stages = timing_end(&request, 0, 200 * US_NS);
        assert_int_equal(stages.total_ns, 100 * US_NS);
        for (size_t stage = 0; stage < TRACE_STAGE_COUNT; stage++)
            if (stages.ns[stage] != rows[i].us[stage] * US_NS)
                fail_msg("row %zu, stage %zu", i, stage);
    }
}

/* The first time counts, and a sync after the commit has delayed nothing. */
static void
test_times_of_entries(void **state)
{
    static struct replica replica;
    struct proposal proposals[3] = {{.index = 1, .committed_ns = 1}, {.index = 2}, {.index = 3}};
    list_init(&replica.proposals);
    for (size_t i = 0; i < 3; i++)
        list_push_back(&replica.proposals, &proposals[i].link);
    timing_committed(&replica, 1);
    timing_synced(&replica, 2, 10);
    timing_synced(&replica, 3, 20);
    assert_true(proposals[0].committed_ns == 1 && proposals[0].synced_ns == 0);
    assert_true(proposals[1].synced_ns == 10 && proposals[2].synced_ns == 20);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_stages),
                                       cmocka_unit_test(test_times_of_entries)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
