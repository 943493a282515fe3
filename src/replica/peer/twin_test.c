/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: of two processes of one node number that live at the same time the second is told to end,
 * and nobody else ever is: not after restarts, whatever of their status messages is late or comes
 * again.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "base/prng.h"
#include "replica/state/replica.h"
#include "replica/peer/peer.h"
#include "skein/error.h"
#include "skein/fiber.h"

#define STATUS_MSGS_MAX 4000

#define DISK 7u

/* Their only group: nobody leads it, and it has no members. */
static struct replica group;
static struct replica *groups[] = {&group};

/* A process of node 1, or of node 2, which sees the processes of node 1. */
static void
begin(struct host *host, struct peer *peer, uint32_t node, uint64_t process)
{
    *host = (struct host){
        .forwarding.session = process, .options.node = node, .raft_id = DISK, .groups = groups};
    skein_waitq_init(&host->requests.idle_wake);
    *peer = (struct peer){.node = 3 - node};
}

static struct envelope_status_msg
status_msg_of(const struct host *host, const struct peer *peer)
{
    struct envelope_status_msg status_msg = {0};
    twin_tell(host, peer, &status_msg);
    return status_msg;
}

static void
test_the_second_ends(void **state)
{
    (void)state;
    struct host first, second, other;
    struct peer of_first, of_second, of_other;
    begin(&first, &of_first, 1, 11);
    begin(&second, &of_second, 1, 12);
    begin(&other, &of_other, 2, 21);
    for (int i = 0; i < 3; i++) {
        struct envelope_status_msg status_msg = status_msg_of(&first, &of_first);
        (void)twin_heard(&other, &of_other, &status_msg);
        status_msg = status_msg_of(&second, &of_second);
        (void)twin_heard(&other, &of_other, &status_msg);
        status_msg = status_msg_of(&other, &of_other);
        (void)twin_heard(&first, &of_first, &status_msg);
        (void)twin_heard(&second, &of_second, &status_msg);
    }
    assert_int_equal(first.failure, 0);
    assert_int_equal(other.failure, 0);
    assert_int_equal(second.failure, -SKEIN_EIDENTITY);
}

/* Its disk is another one than the first one's: it stays when it is the member by now (a machine
 * hung, was replaced, and is back), and ends when it is none (a number given twice). */
static void
test_a_disk_of_its_own(void **state)
{
    (void)state;
    struct replica member = {.config = {.ids = {(uint64_t)1 << 48 | DISK}, .count = 1}};
    struct host second;
    struct peer of_second;
    begin(&second, &of_second, 1, 12);
    second.groups = (struct replica *[]){&member};
    second.raft_id = member.config.ids[0];
    struct envelope_status_msg status_msg = {.process = 21,
                                             .addressee =
                                                 status_msg_of(&second, &of_second).process,
                                             .first = (uint64_t)(DISK + 1) << 32 | 11};
    (void)twin_heard(&second, &of_second, &status_msg);
    assert_int_equal(second.failure, 0);
    member.config.count = 0;
    (void)twin_heard(&second, &of_second, &status_msg);
    assert_int_equal(second.failure, -SKEIN_EIDENTITY);
}

/* One of the two has ended: that is not said of the other one for ever. */
static void
test_one_is_left(void **state)
{
    (void)state;
    struct host other;
    struct peer of_other;
    begin(&other, &of_other, 2, 21);
    struct envelope_status_msg first = {.process = 11, .named = 12}, second = {.process = 12};
    (void)twin_heard(&other, &of_other, &(struct envelope_status_msg){.process = 11});
    (void)twin_heard(&other, &of_other, &second);
    (void)twin_heard(&other, &of_other, &first);
    assert_true(status_msg_of(&other, &of_other).first);
    assert_true(twin_heard(&other, &of_other, &second));
    assert_true(status_msg_of(&other, &of_other).first);
    assert_false(twin_heard(&other, &of_other, &second));
    assert_false(status_msg_of(&other, &of_other).first);
}

/* One process of node 1 after the other; every status message may arrive at any later time, and
 * again. */
static void
restarts(uint64_t seed)
{
    static struct envelope_status_msg from_1[STATUS_MSGS_MAX], from_2[STATUS_MSGS_MAX];
    size_t count_1 = 0, count_2 = 0;
    struct prng prng;
    struct host one, two;
    struct peer of_one, of_two;
    prng_init(&prng, seed);
    begin(&one, &of_one, 1, 1);
    begin(&two, &of_two, 2, 1000000);
    for (uint64_t step = 2; step < STATUS_MSGS_MAX; step++) {
        switch (prng_below(&prng, 12)) {
        case 0:
            begin(&one, &of_one, 1, step);
            break;
        case 1:
            if (prng_below(&prng, 4) == 0)
                begin(&two, &of_two, 2, 1000000 + step);
            break;
        case 2:
        case 3:
        case 4:
            from_1[count_1++] = status_msg_of(&one, &of_one);
            break;
        case 5:
        case 6:
        case 7:
            from_2[count_2++] = status_msg_of(&two, &of_two);
            break;
        case 8:
        case 9:
            if (count_1)
                (void)twin_heard(&two, &of_two, &from_1[count_1 - 1 - prng_below(&prng, count_1)]);
            break;
        default:
            if (count_2)
                (void)twin_heard(&one, &of_one, &from_2[count_2 - 1 - prng_below(&prng, count_2)]);
            break;
        }
        assert_int_equal(one.failure, 0);
        assert_int_equal(two.failure, 0);
    }
}

static void
test_a_restart_is_none(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 300; seed++)
        restarts(seed);
}

struct post {
    struct envelope_status_msg status_msgs[STATUS_MSGS_MAX];
    size_t count;
};

static void
post(struct post *post, const struct host *host, const struct peer *peer)
{
    assert_true(post->count < STATUS_MSGS_MAX);
    post->status_msgs[post->count++] = status_msg_of(host, peer);
}

/* Any of the status messages in flight arrives, and is answered. */
static void
deliver(struct post *from, struct host *host, struct peer *peer, struct post *back,
        struct prng *prng)
{
    if (from->count == 0)
        return;
    size_t chosen = prng_below(prng, from->count);
    struct envelope_status_msg status_msg = from->status_msgs[chosen];
    from->status_msgs[chosen] = from->status_msgs[--from->count];
    if (twin_heard(host, peer, &status_msg))
        post(back, host, peer);
}

/* Status messages that go out every second, restarts, and then none: nothing is answered any more.
 */
static void
test_it_falls_silent(void **state)
{
    (void)state;
    static struct post from_1, from_2;
    for (uint64_t seed = 1; seed <= 3000; seed++) {
        struct prng prng;
        struct host one, two;
        struct peer of_one, of_two;
        prng_init(&prng, seed);
        from_1.count = from_2.count = 0;
        begin(&one, &of_one, 1, 1);
        begin(&two, &of_two, 2, 1000000);
        for (uint64_t step = 2; step < 200; step++) {
            uint64_t chosen = prng_below(&prng, 16);
            if (chosen == 0)
                begin(&one, &of_one, 1, step);
            else if (chosen == 1)
                begin(&two, &of_two, 2, 1000000 + step);
            else if (chosen < 4)
                post(&from_1, &one, &of_one);
            else if (chosen < 6)
                post(&from_2, &two, &of_two);
            else if (chosen < 11)
                deliver(&from_1, &two, &of_two, &from_2, &prng);
            else
                deliver(&from_2, &one, &of_one, &from_1, &prng);
        }
        for (int second = 0; second < 10; second++) {
            int heard = 0;
            post(&from_1, &one, &of_one);
            post(&from_2, &two, &of_two);
            for (; from_1.count + from_2.count > 0; heard++) {
                assert_true(heard < STATUS_MSGS_MAX);
                deliver(&from_1, &two, &of_two, &from_2, &prng);
                deliver(&from_2, &one, &of_one, &from_1, &prng);
            }
            assert_true(second < 5 || heard == 1);
        }
        assert_int_equal(one.failure, 0);
        assert_int_equal(two.failure, 0);
    }
}

/* A late status message of the first process does not keep it in mind beyond the next two restarts.
 */
static void
test_late_status_msg_is_forgotten(void **state)
{
    static const uint64_t senders[] = {11, 12, 11, 13, 14};
    struct host host;
    struct peer peer;
    begin(&host, &peer, 2, 21);
    for (size_t i = 0; i < BASE_COUNT_OF(senders); i++)
        (void)twin_heard(&host, &peer, &(struct envelope_status_msg){.process = senders[i]});
    assert_true(peer.process == 14 && peer.process_before == 13);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_the_second_ends), cmocka_unit_test(test_a_disk_of_its_own),
        cmocka_unit_test(test_one_is_left),     cmocka_unit_test(test_a_restart_is_none),
        cmocka_unit_test(test_it_falls_silent), cmocka_unit_test(test_late_status_msg_is_forgotten),
    };
    return cmocka_run_group_tests_name("replica twin", tests, NULL, NULL);
}
