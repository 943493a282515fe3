/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: each rule of the judge fires when it is broken, and not before. Events are made by hand. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "base/units.h"
#include "replica/session/sessions.h"
#include "sim/world/judge.h"

static struct sim_judge judge;
static uint64_t now_ns;
static char complaint[320];
static struct audit_event event;

static void
on_violation(void *owner, const char *why)
{
    if (!complaint[0])
        snprintf(complaint, sizeof(complaint), "%s", why);
}

static bool
are_faults_on(void *owner)
{
    return false;
}

static void
emit(enum audit_kind kind)
{
    now_ns += MS_NS;
    event.kind = kind;
    (void)audit_hook(&event);
}

/* @part: of the complaint that the event must cause; "" for none. */
static void
expect(enum audit_kind kind, const char *part)
{
    assert_string_equal(complaint, "");
    emit(kind);
    if (!strstr(complaint, part) || (!part[0] && complaint[0]))
        fail_msg("\"%s\" instead of \"%s\"", complaint, part);
    complaint[0] = '\0';
}

static void
hear_leader(void)
{
    struct audit_event heard = {AUDIT_STEP, event.replica, .is_heartbeat = true};
    heard.replica.node = 2;
    heard.replica.leads = false;
    (void)audit_hook(&heard);
}

/* Node 1 leads three voters, and has applied index 5 a second ago. */
static int
start(void **state)
{
    judge = (struct sim_judge){NULL, &now_ns, on_violation, are_faults_on};
    now_ns = 10000 * MS_NS;
    sim_judge_start(&judge, 1);
    event = (struct audit_event){
        .replica = {7, 5, 2, 100, 2, 500 * MS_NS, .node = 1, .voter_count = 3, .leads = true},
        .request = {&event, AUDIT_CONFIRMED, .command = 11, .reply = 12, .is_original = true}};
    emit(AUDIT_APPLY);
    now_ns += 1000 * MS_NS;
    return 0;
}

static int
stop(void **state)
{
    sim_judge_stop(&judge);
    return 0;
}

static void
a_read_is_older_than_its_level(void **state)
{
    emit(AUDIT_BEGIN);
    expect(AUDIT_ANSWER, "only 0 followers");
    hear_leader();
    expect(AUDIT_ANSWER, "");
    event.replica.index = 4;
    expect(AUDIT_ANSWER, "a stale read");
    event.request.promise = AUDIT_UNCONFIRMED;
    expect(AUDIT_ANSWER, "rightful leader");
    event.request.promise = AUDIT_BOUNDED;
    event.request.stale_ns = 1100 * MS_NS;
    expect(AUDIT_ANSWER, "");
    event.request.stale_ns = 900 * MS_NS;
    expect(AUDIT_ANSWER, "a stale read");
}

static void
a_sole_voter_asks_nobody(void **state)
{
    event.replica.voter_count = 1;
    event.replica.leads = false;
    emit(AUDIT_BEGIN);
    event.replica.node = 2; /* its learner */
    emit(AUDIT_STEP);
    event.replica.node = 1;
    event.replica.voter_count = 3;
    event.replica.leads = true;
    emit(AUDIT_APPLY);
    expect(AUDIT_ANSWER, "");
    emit(AUDIT_BEGIN);
    expect(AUDIT_ANSWER, "only 0 followers");
}

static void
a_read_ignores_what_guards_it(void **state)
{
    event.request.promise = AUDIT_LEASED;
    hear_leader();
    now_ns += 400 * MS_NS;
    emit(AUDIT_BEGIN);
    expect(AUDIT_ANSWER, "");
    event.request.is_blocked = true;
    expect(AUDIT_ANSWER, "lock");
    event.replica.generation = 1;
    expect(AUDIT_ANSWER, "generation");
    event.replica.generation = event.request.is_blocked = 0;
    now_ns += 200 * MS_NS;
    emit(AUDIT_BEGIN);
    expect(AUDIT_ANSWER, "only 0 followers");
}

static void
a_reply_is_anothers_or_cached(void **state)
{
    emit(AUDIT_BEGIN);
    hear_leader();
    emit(AUDIT_ANSWER);
    expect(AUDIT_PASS_ON, "");
    event.request.reply++;
    expect(AUDIT_PASS_ON, "no replica has given");
    event.request.reply--;
    emit(AUDIT_BEGIN);
    expect(AUDIT_PASS_ON, "no replica has given");
}

static void
a_write_is_executed_too_often(void **state)
{
    event.request.promise = AUDIT_WRITE;
    emit(AUDIT_BEGIN);
    expect(AUDIT_EXECUTE, "");
    expect(AUDIT_EXECUTE, ""); /* by another replica */
    expect(AUDIT_REFUSAL, "refused");
    event.request.session = event.request.sequence = event.request.may_repeat = 1;
    emit(AUDIT_OFFER);
    emit(AUDIT_BEGIN);
    emit(AUDIT_EXECUTE);
    expect(AUDIT_WITHDRAW, "its caller refused");
    emit(AUDIT_OFFER);
    emit(AUDIT_BEGIN);
    expect(AUDIT_ANSWER, "");
    event.request.reply++;
    expect(AUDIT_ANSWER, "another reply");
    event.replica.index++;
    expect(AUDIT_EXECUTE, "and again");
}

static void
an_unstored_reply_is_that_of_some_replica(void **state)
{
    event.request.promise = AUDIT_WRITE;
    event.request.session = event.request.may_repeat = 1;
    event.request.sequence = SESSIONS_SERIAL | SESSIONS_UNSTORED;
    event.request.reply = 1;
    emit(AUDIT_BEGIN);
    emit(AUDIT_EXECUTE);
    event.request.reply++;
    expect(AUDIT_EXECUTE, ""); /* by another replica */
    expect(AUDIT_ANSWER, "");
    event.request.reply++;
    expect(AUDIT_ANSWER, "another reply");
}

static void
log_time_goes_back(void **state)
{
    event.replica.time_ms = 101;
    expect(AUDIT_APPLY, "log time");
    event.replica.index++;
    expect(AUDIT_APPLY, "");
    event.replica.index++;
    event.replica.time_ms = 100;
    expect(AUDIT_APPLY, "log time");
}

static void
a_transaction_is_not_atomic(void **state)
{
    event.txn.id = event.txn.record = 1;
    event.txn.time_ms = 100;
    emit(AUDIT_PREPARE);
    expect(AUDIT_COMMIT, "");
    event.txn.time_ms = 99;
    expect(AUDIT_COMMIT, "two times");
    event.replica.index++;
    expect(AUDIT_COMMIT, "twice");
    event.txn.record = 2; /* of a late copy of its LOCK */
    expect(AUDIT_ABORT, "");
    event.txn.record = 1;
    expect(AUDIT_ABORT, "aborted");
    expect(AUDIT_RETRY, "made again");
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_read_is_older_than_its_level, start, stop),
        cmocka_unit_test_setup_teardown(a_sole_voter_asks_nobody, start, stop),
        cmocka_unit_test_setup_teardown(a_read_ignores_what_guards_it, start, stop),
        cmocka_unit_test_setup_teardown(a_reply_is_anothers_or_cached, start, stop),
        cmocka_unit_test_setup_teardown(a_write_is_executed_too_often, start, stop),
        cmocka_unit_test_setup_teardown(an_unstored_reply_is_that_of_some_replica, start, stop),
        cmocka_unit_test_setup_teardown(log_time_goes_back, start, stop),
        cmocka_unit_test_setup_teardown(a_transaction_is_not_atomic, start, stop),
    };
    return cmocka_run_group_tests_name("judge", tests, NULL, NULL);
}
