/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripts under a clock. Simulated time stands still while a node computes, so here it moves on
 * whenever a script reads it.
 */
#include <inttypes.h>
#include <string.h>

#include "base/units.h"
#include "kv/lua/vm.h"
#include "kv/machine/cost/long_work.h"
#include "tests/scenario/fixture/store.h"

#define LATE "-ERR the script was stopped and has written nothing: it ran for too long\r\n"

static uint64_t clock_ns, step_ns, timeout_ns;

static uint64_t
read_clock(void)
{
    return clock_ns += step_ns;
}

struct pauses {
    struct rig *rig;
    uint32_t count, kill_count; /* 0: it is not killed */
};

/* Other fibers take a long time, and read another database meanwhile. */
static bool
pause_script(void *owner)
{
    struct pauses *pauses = owner;
    clock_ns += 1000 * MS_NS;
    pauses->rig->context.db = 1;
    rig_write(pauses->rig, "SUNION a b c d e f g h i j k l m n o p q r s t u v w x y z");
    const struct bytes batch = bytes_borrow(pauses->rig->batch.data, pauses->rig->batch.count);
    (void)kv_machine_expected_ms(pauses->rig->machine, &batch, 1);
    pauses->rig->batch.count = pauses->rig->context.db = 0;
    return ++pauses->count == pauses->kill_count;
}

/* Takes the rig's batch. **Returns** what the leader decides, and leaves the state as it was. */
static enum replica_resolved
resolve(struct rig *rig, unsigned flags, struct pauses *pauses)
{
    const struct replica_resolver_ops *resolver = kv_machine_ops.resolver;
    struct replica_command command = rig_take_batch(rig);
    command.pause = pauses ? pause_script : NULL;
    command.pause_owner = pauses;
    command.deadline_ns = timeout_ns ? clock_ns + timeout_ns : 0;
    resolver->begin(rig->machine);
    enum replica_resolved verdict =
        resolver->resolve(rig->machine, &command, REPLICA_RESOLVE_NEEDED | flags, &rig->reply);
    resolver->end(rig->machine);
    bytes_unref(&command.data);
    return verdict;
}

static void
query(struct rig *rig, struct pauses *pauses)
{
    struct replica_command command = rig_take_batch(rig);
    command.is_long = true;
    command.pause = pauses ? pause_script : NULL;
    command.pause_owner = pauses;
    command.deadline_ns = timeout_ns ? clock_ns + timeout_ns : 0;
    kv_machine_ops.query(rig->machine, &command, &rig->reply);
    bytes_unref(&command.data);
}

static bool
has(const struct rig *rig, const char *text)
{
    return memmem(rig->reply.data, rig->reply.count, text, strlen(text));
}

static void
require_time(uint64_t begun_ns, uint64_t ms, const char *what)
{
    uint64_t took_ms = (clock_ns - begun_ns) / MS_NS;
    EXPECT_THAT(took_ms >= ms && took_ms <= ms + ms / 10, "%s ends after %" PRIu64 " ms", what,
                took_ms);
}

static void
check_time_limits(struct rig *rig)
{
    static const char *const endless[] = {
        "while true do end", "while true do pcall(function() while true do end end) end",
        "coroutine.wrap(function() while true do end end)()",
        "local s = (\"x\"):rep(2 ^ 21) while true do local t = s:upper() end",
        "return (\"a\"):rep(40):find((\"a*\"):rep(20) .. \"b\")"};
    step_ns = 40 * MS_NS;
    for (size_t i = 0; i < BASE_COUNT_OF(endless); i++) {
        uint64_t begun_ns = clock_ns;
        RIG_CALL(rig, "EVAL 'redis.call(\"set\", \"k\", 1) %s' 0", endless[i]);
        EXPECT_THAT(has(rig, LATE), "%s is not stopped", endless[i]);
        require_time(begun_ns, 5000, endless[i]);
        EXPECT_THAT(RIG_CALL(rig, "EXISTS k")[1] == '0', "%s has written", endless[i]);
    }
    uint64_t begun_ns = clock_ns;
    rig_write(rig, "EVAL_RO 'while true do end' 0");
    rig_write(rig, "EVAL_RO 'while true do end' 0");
    query(rig, NULL);
    EXPECT_THAT(has(rig, LATE LATE), "reading scripts are not stopped");
    require_time(begun_ns, 3000, "a batch of reading scripts");
}

/* A script ends before its client's timeout, however long other fibers take meanwhile. */
static void
check_timeouts(struct rig *rig)
{
    struct pauses pauses = {rig};
    step_ns = 10 * MS_NS;
    timeout_ns = 2500 * MS_NS;
    for (int is_query = 0; is_query < 2; is_query++) {
        uint64_t begun_ns = clock_ns;
        rig_write(rig, "EVAL_RO 'while true do end' 0");
        if (is_query)
            query(rig, NULL);
        else
            (void)resolve(rig, REPLICA_RESOLVE_LONG, &pauses);
        EXPECT_THAT(has(rig, LATE), "a script outlasts its timeout");
        require_time(begun_ns, 2000, "a script with a short timeout");
    }
    timeout_ns = 0;

    pauses = (struct pauses){rig, .kill_count = 2};
    rig_write(rig, "FUNCTION LOAD '#!lua name=l\nwhile true do end'");
    (void)resolve(rig, REPLICA_RESOLVE_LONG, &pauses);
    EXPECT_THAT(has(rig, "SCRIPT KILL"), "a library that is being loaded is not killed");
}

/* The leader first tries a script without telling its followers, and gives up early. */
static void
check_first_attempts(struct rig *rig)
{
    step_ns = MS_NS;
    rig_write(rig, "EVAL 'return 1' 0");
    EXPECT_THAT(resolve(rig, 0, NULL) == REPLICA_RESOLVED, "a short script is put off");
    uint64_t begun_ns = clock_ns;
    rig_write(rig, "EVAL 'while true do end' 0");
    EXPECT_THAT(resolve(rig, 0, NULL) == REPLICA_RESOLVED_TOO_LONG &&
                    kv_machine_ops.resolver->gave_up(rig->machine),
                "an endless script is not put off");
    require_time(begun_ns, 100, "a first attempt");
    rig_write(rig, "EVAL 'for i = 1, 30000 do end' 0");
    EXPECT_THAT(resolve(rig, REPLICA_RESOLVE_LONG, NULL) == REPLICA_RESOLVED_LAST &&
                    !kv_machine_ops.resolver->gave_up(rig->machine),
                "more scripts may follow one that has taken long");

    /* Nothing can stop a command, so a long one must not begin. */
    step_ns = 0;
    RIG_CALL(rig, "SADD s a");
    rig_write(rig, "EVAL 'return #redis.call(\"srandmember\", \"s\", -200000)' 0");
    EXPECT_THAT(resolve(rig, 0, NULL) == REPLICA_RESOLVED_TOO_LONG, "a long command begins");
    rig_write(rig, "SETBIT long 400000000 1");
    rig_write(rig, "EVAL 'return 1' 0");
    EXPECT_THAT(resolve(rig, 0, NULL) == REPLICA_RESOLVED_TOO_LONG, "a long batch begins");

    /* The followers are told how long the script's writes will take them. */
    rig_write(rig, "EVAL 'for i = 1, 2000 do redis.call(\"set\", i, i) end' 0");
    (void)resolve(rig, REPLICA_RESOLVE_LONG, NULL);
    const struct bytes effects = bytes_borrow(rig->reply.data, rig->reply.count);
    uint64_t ms = kv_machine_expected_ms(rig->machine, &effects, 1);
    EXPECT_THAT(ms >= 2 && ms <= 100, "2,000 writes are expected to take %" PRIu64 " ms", ms);
}

/* Other fibers run about every 10 ms, and their time does not count against the script. */
static void
check_pauses(struct rig *rig)
{
    struct pauses pauses = {rig};
    step_ns = MS_NS;
    RIG_CALL(rig, "SET k here");
    rig_write(rig, "EVAL_RO 'for i = 1, 20000 do end return redis.call(\"get\", KEYS[1])' 1 k");
    rig_write(rig, "STRLEN k");
    query(rig, &pauses);
    EXPECT_THAT(has(rig, "$4\r\nhere\r\n:4\r\n") && pauses.count >= 10 && pauses.count <= 40,
                "a reading script goes wrong after %u pauses", pauses.count);
    pauses = (struct pauses){rig, .kill_count = 3};
    rig_write(rig, "EVAL 'redis.call(\"set\", \"k\", \"gone\") while true do end' 0");
    (void)resolve(rig, REPLICA_RESOLVE_LONG, &pauses);
    EXPECT_THAT(pauses.count == 3 && has(rig, "SCRIPT KILL") && !has(rig, "gone"),
                "a script is not killed");

    /* A checkpoint would see the edit of a string in place. */
    pauses = (struct pauses){rig};
    RIG_CALL(rig, "SETRANGE long 5000 x");
    rig_write(rig, "EVAL 'redis.call(\"setbit\", \"long\", 0, 1) for i = 1, 20000 do end' 0");
    step_ns = MS_NS / 10;
    (void)resolve(rig, REPLICA_RESOLVE_LONG, &pauses);
    EXPECT_THAT(pauses.count == 0 && RIG_CALL(rig, "GETBIT long 0")[1] == '0',
                "an edit that is in no log entry can be seen");
}

/* Queries that may pause do not all draw the same numbers. */
static void
check_draws(struct rig *rig)
{
    struct pauses pauses = {rig};
    bool is_drawn[2] = {false};
    step_ns = 0;
    RIG_CALL(rig, "SADD coin heads tails");
    for (int i = 0; i < 64; i++) {
        rig_write(rig, "SRANDMEMBER coin");
        query(rig, &pauses);
        is_drawn[has(rig, "heads")] = true;
    }
    EXPECT_THAT(is_drawn[0] && is_drawn[1], "a coin always shows one side");
}

STORE_SCENARIO(time_limits)
{
    struct rig rig;
    rig_open(&rig);
    kv_machine_place(rig.machine, KV_SLOTS_ALL, read_clock);
    check_time_limits(&rig);
    check_timeouts(&rig);
    check_first_attempts(&rig);
    check_pauses(&rig);
    check_draws(&rig);
    rig_close(&rig);
}
