/* SPDX-License-Identifier: Apache-2.0 */
/* What Seastar's users rely on in timers, gates, semaphores, abort sources, sharded services, calls
 * between shards and scheduling groups. The simulator makes time exact. */
#include "tests/api/cases.h"

/* What has happened, a letter for each event. */
static char story[64];
static struct skein_scope scope;
static struct skein_timer timer;
static struct skein_gate gate;
static struct skein_semaphore semaphore;
static struct skein_abort source;

static void
note(void *letter)
{
    story[strlen(story)] = *(const char *)letter;
}

#define TEXT(text) ((void *)(uintptr_t)(text))

static void
begin(void)
{
    memset(story, 0, sizeof(story));
    skein_scope_init(&scope);
    skein_timer_init(&timer, note, TEXT("t"));
    skein_gate_init(&gate);
    skein_semaphore_init(&semaphore, 0);
    skein_abort_init(&source);
}

/* Runs @fn until it first waits. */
static void
start(void (*fn)(void *arg), const char *arg)
{
    MUST(skein_spawn(&scope, "case", fn, TEXT(arg), SKEIN_STACK_SMALL));
    skein_yield();
}

/* ---- timers ---- */

static void
timer_fires_once(void)
{
    begin();
    uint64_t deadline_ns = skein_deadline_in(10 * MS_NS);
    skein_timer_arm(&timer, deadline_ns);
    pause_ms(9);
    EXPECT(IS(story, "") && skein_timer_deadline_ns(&timer) == deadline_ns);
    pause_ms(100);
    EXPECT(IS(story, "t") && !skein_timer_is_armed(&timer));
}

static void
timer_cancels_and_moves(void)
{
    begin();
    skein_timer_arm(&timer, skein_deadline_in(10 * MS_NS));
    skein_timer_cancel(&timer);
    pause_ms(20);
    skein_timer_arm(&timer, skein_deadline_in(10 * MS_NS));
    skein_timer_arm(&timer, skein_deadline_in(50 * MS_NS));
    pause_ms(20);
    EXPECT(IS(story, ""));
    pause_ms(40);
    EXPECT(IS(story, "t"));
}

static void
stop_at_third(void *letter)
{
    note(letter);
    if (strlen(story) == 3)
        skein_timer_cancel(&timer);
}

static void
timer_repeats(void)
{
    begin();
    skein_timer_init(&timer, stop_at_third, TEXT("p"));
    skein_timer_arm_periodic(&timer, skein_deadline_in(10 * MS_NS), 10 * MS_NS);
    pause_ms(25);
    EXPECT(IS(story, "pp"));
    pause_ms(100);
    EXPECT(IS(story, "ppp"));
}

static void
timers_keep_order(void)
{
    struct skein_timer early;
    begin();
    skein_timer_init(&early, note, TEXT("e"));
    skein_timer_arm(&timer, 2);
    skein_timer_arm(&early, 1);
    EXPECT(IS(story, ""));
    pause_ms(1);
    EXPECT(IS(story, "et") && skein_coarse_now_ns() <= skein_now_ns());
}

/* ---- gates ---- */

static void
work_until_closed(void *letter)
{
    MUST(skein_gate_enter(&gate));
    while (skein_gate_check(&gate) == 0)
        pause_ms(1);
    note(letter);
    skein_gate_leave(&gate);
}

static void
gate_waits(void)
{
    begin();
    start(work_until_closed, "a");
    start(work_until_closed, "a");
    EXPECT(skein_gate_count(&gate) == 2);
    EXPECT(skein_gate_close(&gate, SKEIN_NEVER) == 0 && IS(story, "aa"));
    EXPECT(skein_gate_count(&gate) == 0);
    skein_scope_join(&scope);
}

static void
gate_refuses(void)
{
    begin();
    MUST(skein_gate_enter(&gate));
    EXPECT(skein_gate_close(&gate, skein_deadline_in(MS_NS)) == -SKEIN_ETIMEDOUT);
    EXPECT(skein_gate_enter(&gate) == -SKEIN_ECLOSED && skein_gate_count(&gate) == 1);
    skein_gate_leave(&gate);
    EXPECT(skein_gate_close(&gate, 0) == 0);
}

/* ---- semaphores ---- */

/* Asks for as many units as @digit says, for 10 ms. */
static void
acquire(void *digit)
{
    int rc = skein_semaphore_acquire(&semaphore, (uint64_t)(*(char *)digit - '0'),
                                     skein_deadline_in(10 * MS_NS));
    note(rc == 0 ? digit : TEXT(rc == -SKEIN_ECLOSED ? "c" : "t"));
}

static void
semaphore_is_fair(void)
{
    begin();
    skein_semaphore_release(&semaphore, 4);
    start(acquire, "5");
    start(acquire, "1");
    EXPECT(skein_semaphore_available(&semaphore) == 4 &&
           skein_semaphore_waiter_count(&semaphore) == 2);
    EXPECT(!skein_semaphore_try_acquire(&semaphore, 1));
    skein_semaphore_release(&semaphore, 3);
    skein_scope_join(&scope);
    EXPECT(IS(story, "51") && skein_semaphore_available(&semaphore) == 1);
}

static void
semaphore_times_out(void)
{
    begin();
    skein_semaphore_release(&semaphore, 4);
    start(acquire, "5");
    pause_ms(5);
    start(acquire, "1");
    skein_scope_join(&scope);
    EXPECT(IS(story, "t1") && skein_semaphore_available(&semaphore) == 3);
}

static void
semaphore_goes_negative(void)
{
    begin();
    skein_semaphore_release(&semaphore, 2);
    skein_semaphore_consume(&semaphore, 5);
    EXPECT(skein_semaphore_available(&semaphore) == -3 &&
           !skein_semaphore_try_acquire(&semaphore, 0));
    start(acquire, "1");
    skein_semaphore_release(&semaphore, 3);
    EXPECT(skein_semaphore_waiter_count(&semaphore) == 1);
    skein_semaphore_release(&semaphore, 2);
    skein_scope_join(&scope);
    EXPECT(IS(story, "1") && skein_semaphore_available(&semaphore) == 1);
}

static void
semaphore_breaks(void)
{
    begin();
    start(acquire, "1");
    skein_semaphore_close(&semaphore);
    skein_semaphore_release(&semaphore, 9);
    start(acquire, "1");
    skein_scope_join(&scope);
    EXPECT(IS(story, "cc"));
}

/* ---- abort sources ---- */

static void
abort_notifies(void)
{
    struct skein_abort_subscription a, b, gone, late;
    begin();
    EXPECT(skein_abort_subscribe(&source, &a, note, TEXT("a")));
    EXPECT(skein_abort_subscribe(&source, &gone, note, TEXT("x")));
    EXPECT(skein_abort_subscribe(&source, &b, note, TEXT("b")));
    skein_abort_unsubscribe(&gone);
    EXPECT(skein_abort_check(&source) == 0);
    skein_abort_request(&source);
    skein_abort_request_with(&source, -EIO);
    EXPECT(!skein_abort_subscribe(&source, &late, note, TEXT("x")));
    EXPECT(IS(story, "ab") && skein_abort_check(&source) == -SKEIN_ECANCELED);
}

static void
request_abort(void *arg)
{
    skein_abort_request_with(&source, -EIO);
}

static void
abort_ends_sleep(void)
{
    begin();
    skein_timer_init(&timer, request_abort, NULL);
    skein_timer_arm(&timer, skein_deadline_in(10 * MS_NS));
    EXPECT(skein_abort_wait(&source, skein_deadline_in(MS_NS)) == -SKEIN_ETIMEDOUT);
    EXPECT(skein_abort_wait(&source, SKEIN_NEVER) == 0 && skein_abort_check(&source) == -EIO);
}

static int
acquire_one(void *arg)
{
    note(TEXT("w"));
    return skein_semaphore_acquire(&semaphore, 1, SKEIN_NEVER);
}

static void
abort_ends_any_wait(void)
{
    struct skein_deadline deadline;
    begin();
    skein_semaphore_release(&semaphore, 1);
    EXPECT(skein_abort_run(&source, acquire_one, NULL) == 0);
    skein_deadline_push(&deadline, skein_deadline_in(MS_NS));
    EXPECT(skein_abort_run(&source, acquire_one, NULL) == -SKEIN_ETIMEDOUT);
    skein_deadline_pop(&deadline);
    skein_timer_init(&timer, request_abort, NULL);
    skein_timer_arm(&timer, skein_deadline_in(MS_NS));
    EXPECT(skein_abort_run(&source, acquire_one, NULL) == -EIO);
    EXPECT(skein_abort_run(&source, acquire_one, NULL) == -EIO);
    EXPECT(IS(story, "www") && !skein_cancelled() && skein_semaphore_waiter_count(&semaphore) == 0);
}

/* ---- sharded services ---- */

static int
instance_start(void *local, struct skein_scope *fibers, void *failing_shard)
{
    if (*(unsigned *)failing_shard == skein_shard_index())
        return -EIO;
    *(int64_t *)local = 10 + skein_shard_index();
    note(&(char){(char)('0' + skein_shard_index())});
    return 0;
}

static void
instance_stop(void *local)
{
    note(&(char){(char)('a' + skein_shard_index())});
}

static const struct skein_service_ops ops = {sizeof(int64_t), instance_start, instance_stop};

static int64_t
get(void *local, void *arg)
{
    return *(int64_t *)local;
}

static int64_t
append_digits(int64_t so_far, int64_t result)
{
    return so_far * 100 + result;
}

static void
service_has_instances(void)
{
    struct skein_service *service;
    int64_t results[SHARD_COUNT], value;
    begin();
    MUST(skein_sharded_service_start(&service, &ops, &(unsigned){SHARD_COUNT}));
    EXPECT(*(int64_t *)skein_service_local(service) == 10);
    EXPECT(skein_service_invoke_on(service, 2, get, NULL, SKEIN_NEVER) == 12);
    EXPECT(skein_service_invoke_all(service, get, NULL, results, SKEIN_NEVER) == 0);
    EXPECT(results[0] == 10 && results[1] == 11 && results[2] == 12);
    EXPECT(skein_service_invoke_others(service, get, NULL, results, SKEIN_NEVER) == 0);
    EXPECT(results[0] == 0 && results[1] == 11 && results[2] == 12);
    EXPECT(skein_service_map_reduce(service, get, NULL, append_digits, 9, &value, SKEIN_NEVER) ==
           0);
    EXPECT(value == 9101112);
    skein_service_stop(service);
    EXPECT(IS(story, "012cba"));
}

static void
service_unwinds(void)
{
    struct skein_service *service;
    begin();
    EXPECT(skein_sharded_service_start(&service, &ops, &(unsigned){2}) == -EIO &&
           IS(story, "01ba"));
}

/* ---- calls between shards ---- */

static int64_t
shard_number(void *arg)
{
    pause_ms(1);
    return 1 + skein_shard_index();
}

static int64_t
fail_on_second(void *arg)
{
    if (skein_shard_index() == 1)
        return -EIO;
    pause_ms(5);
    note(TEXT("d"));
    return 0;
}

static void
calls_return(void)
{
    int64_t results[SHARD_COUNT];
    EXPECT(skein_shard_count() == SHARD_COUNT);
    for (unsigned i = 0; i < SHARD_COUNT; i++)
        EXPECT(skein_call(i, shard_number, NULL, SKEIN_NEVER) == 1 + i);
    EXPECT(skein_call_others(shard_number, NULL, results, SKEIN_NEVER) == 0);
    EXPECT(results[0] == 0 && results[1] == 2 && results[2] == 3);
}

static void
calls_fail_after_all_end(void)
{
    begin();
    EXPECT(skein_call_all(fail_on_second, NULL, NULL, SKEIN_NEVER) == -EIO && IS(story, "dd"));
}

static int64_t
sleep_forever(void *arg)
{
    return skein_sleep(SKEIN_NEVER);
}

static void
calls_time_out(void)
{
    EXPECT(skein_call(1, sleep_forever, NULL, skein_deadline_in(MS_NS)) == -SKEIN_ETIMEDOUT);
}

static void
posts_keep_order(void)
{
    begin();
    for (const char *letter = "abcde"; *letter; letter++)
        MUST(skein_post(1, note, TEXT(letter)));
    skein_call(1, shard_number, NULL, SKEIN_NEVER);
    EXPECT(IS(story, "abcde"));
}

static int64_t
drop_foreign(void *foreign)
{
    skein_foreign_drop(foreign);
    return 0;
}

static void
foreign_goes_home(void)
{
    begin();
    skein_call(2, drop_foreign, skein_foreign_open(NULL, instance_stop), SKEIN_NEVER);
    pause_ms(10);
    EXPECT(IS(story, "a"));
}

/* ---- scheduling groups ---- */

static void
spin(void *arg)
{
    while (++*(uint64_t *)skein_group_data(skein_group_self()) < 40000 && !skein_gate_check(&gate))
        skein_yield();
    (void)!skein_gate_close(&gate, 0);
}

static void
groups_share_time(void)
{
    struct skein_group *small, *large;
    uint64_t small_count = 0, large_count = 0;
    begin();
    MUST(skein_group_open_why(&small, &(struct skein_group_options){"small", 100}, NULL));
    MUST(skein_group_open_why(&large, &(struct skein_group_options){"large", 100}, NULL));
    skein_group_set_shares(large, 400);
    skein_group_set_data(small, &small_count);
    skein_group_set_data(large, &large_count);
    for (int i = 0; i < 3; i++)
        MUST(skein_spawn_in(small, &scope, "spin", spin, NULL, SKEIN_STACK_SMALL));
    MUST(skein_spawn_in(large, &scope, "spin", spin, NULL, SKEIN_STACK_SMALL));
    skein_scope_join(&scope);
    EXPECT(large_count > 3 * small_count && large_count < 5 * small_count);
}

static int64_t
note_group(void *arg)
{
    note(TEXT(skein_group_name(skein_group_self())));
    return 0;
}

static void
note_group_in_fiber(void *arg)
{
    note_group(NULL);
}

static void
groups_follow_work(void)
{
    begin();
    MUST(skein_group_open_all("batch", 100, NULL));
    struct skein_group *before = skein_group_switch(skein_group_find("batch"));
    start(note_group_in_fiber, NULL);
    skein_scope_join(&scope);
    skein_call(2, note_group, NULL, SKEIN_NEVER);
    skein_group_switch(before);
    skein_call(2, note_group, NULL, SKEIN_NEVER);
    EXPECT(IS(story, "bbn"));
}

static int64_t
open_taken(void *arg)
{
    struct skein_group *group;
    return skein_group_open_why(&group, &(struct skein_group_options){"taken"}, NULL);
}

static void
groups_open_everywhere_or_nowhere(void)
{
    char why[SKEIN_WHY_BYTES_MAX];
    MUST(skein_call(2, open_taken, NULL, SKEIN_NEVER));
    EXPECT(skein_group_open_all("taken", 1, why) == -SKEIN_EEXIST && strstr(why, "taken"));
    EXPECT(!skein_group_find("taken"));
}

const struct api_case seastar_runtime_cases[] = {
    {"timer: fires once, never early, and knows its deadline", timer_fires_once},
    {"timer: can be cancelled, and arming again moves it", timer_cancels_and_moves},
    {"timer: repeats, and its callback may cancel it", timer_repeats},
    {"timer: past deadlines fire later, in order", timers_keep_order},
    {"gate: closing waits for all holders, which can see it", gate_waits},
    {"gate: refuses entry once closed", gate_refuses},
    {"semaphore: serves in order, and nobody overtakes", semaphore_is_fair},
    {"semaphore: a timeout takes no units and unblocks the queue", semaphore_times_out},
    {"semaphore: consuming can make the count negative", semaphore_goes_negative},
    {"semaphore: breaking fails present and later waiters", semaphore_breaks},
    {"abort source: notifies each subscriber once", abort_notifies},
    {"abort source: ends a sleep, and carries a reason", abort_ends_sleep},
    {"abort source: ends one wait without cancelling the caller", abort_ends_any_wait},
    {"sharded: one instance each; invoke on one, all or the others; reduce", service_has_instances},
    {"sharded: a failed start stops the started instances", service_unwinds},
    {"smp: a call runs on its shard and returns a value", calls_return},
    {"smp: a failure is reported after every shard has ended", calls_fail_after_all_end},
    {"smp: a call can time out", calls_time_out},
    {"smp: messages to one shard keep their order", posts_keep_order},
    {"smp: a foreign pointer is destroyed on its own shard", foreign_goes_home},
    {"groups: time follows shares, not the number of tasks", groups_share_time},
    {"groups: new fibers and calls to other shards inherit the group", groups_follow_work},
    {"groups: are created on every shard or on none", groups_open_everywhere_or_nowhere},
    {NULL}};
