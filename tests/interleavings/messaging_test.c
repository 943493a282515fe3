/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: in every order of the threads, a socket of skein/msg_thread.h hands each message from a
 * thread to its shard and back, and wakes whoever waits for it. A call returns, closing ends a
 * receive that waits, and the memory of messages is freed once, after its last use.
 */
#include "core/mem/heap.h"
#include "core/sched/internal.h"
#include "msg/thread/socket.h"
#include "skein/unstable/msg_thread.h"
#include "tests/interleavings/shards.h"

#define ENDPOINT "inproc://checked"

/* ---- the background thread, as one of the checker's shards ---- */

static struct skein_runtime *runtime;
static struct skein_list sockets;
static struct skein_msg_socket *partner; /* the other end, on the same shard */
static enum skein_msg_pattern partner_pattern;

static int
shard_main(void *arg)
{
    CHECK(skein_msg_open(&partner, partner_pattern, NULL, NULL) == 0);
    CHECK(skein_msg_listen(partner, ENDPOINT, NULL, NULL) >= 0);
    shards_await(1);
    (void)!skein_msg_close(partner, SKEIN_MSG_NOW, NULL);
    return 0;
}

int
background_acquire(struct background **out_background, char out_why[SKEIN_WHY_BYTES_MAX])
{
    list_init(&sockets);
    runtime = shards_open(1, PORT_FENCE_BOTH, 4);
    runtime->ports[0]->shard->pool = pool_open(0, -1, 0);
    shards_start(0, shard_main);
    checker_settle();
    *out_background = (struct background *)runtime;
    return 0;
}

void
background_leave(struct background *background)
{
    background_post(background, shards_count, NULL);
    shards_join();
    shards_close();
}

void
background_post(struct background *background, void (*fn)(void *arg), void *arg)
{
    CHECK(skein_thread_post(runtime, 0, fn, arg) == 0);
}

bool
background_try_post(struct background *background, void (*fn)(void *arg), void *arg)
{
    background_post(background, fn, arg);
    return true;
}

struct skein_list *
background_sockets(struct background *background)
{
    return &sockets;
}

int
background_call(struct background *background, int64_t (*fn)(void *arg), void *arg)
{
    return (int)skein_thread_call(runtime, 0, fn, arg);
}

void
background_call_surely(struct background *background, int64_t (*fn)(void *arg), void *arg)
{
    CHECK(background_call(background, fn, arg) == 0);
}

void
background_release(struct background *background)
{
}

bool
background_inherited(const struct background *background)
{
    return false;
}

void
background_note_callback(struct background *background)
{
}

bool
background_has_callbacks(struct background *background)
{
    return false;
}

uint64_t
background_stalled_ns(struct background *background, uint64_t now_ns)
{
    return 0;
}

/* ---- sockets ---- */

static struct skein_msgt *own;
static unsigned wanted_count, received_count;

static void
open_pair(enum skein_msg_pattern pattern, enum skein_msg_pattern other, unsigned count)
{
    checker_branch(false);
    partner_pattern = other;
    wanted_count = count;
    CHECK(skein_msgt_open(&own, pattern, NULL, NULL) == 0);
    CHECK(skein_msgt_connect(own, ENDPOINT, NULL, NULL) >= 0);
    checker_branch(true);
}

static void
close_pair(void)
{
    checker_branch(false);
    CHECK(skein_msgt_close(own) == 0);
}

static int64_t
count_received(void *arg)
{
    struct skein_msg message;
    for (received_count = 0; skein_msg_recv_batch(partner, &message, 1, SKEIN_MSG_NOW) == 1;) {
        CHECK(message.body.count == 1 &&
              *(const char *)message.body.data == "ab"[received_count++]);
        skein_msg_release(&message, 1);
    }
    return 0;
}

static void
send_some(unsigned count)
{
    open_pair(SKEIN_MSG_PUSH, SKEIN_MSG_PULL, count);
    for (unsigned i = 0; i < count; i++) {
        struct skein_msg message = skein_msg_of(&"ab"[i], 1);
        CHECK(skein_msgt_send(own, &message, -1) == 0);
    }
    checker_branch(false);
    /* The shard has gone to sleep, so a pump that has missed its wake-up still holds a message. */
    background_call_surely(NULL, count_received, NULL);
    CHECK(received_count == count);
    close_pair();
}

static void
thread_sends_twice(void)
{
    send_some(2);
}

static void
send_from_partner(void *arg)
{
    for (unsigned i = 0; i < wanted_count; i++) {
        struct skein_msg message = skein_msg_of(&"ab"[i], 1);
        CHECK(skein_msg_send_batch(partner, &message, 1, SKEIN_NEVER) >= 0);
        skein_yield();
    }
}

static void
start_sender(void *arg)
{
    CHECK(skein_spawn(skein_shard_scope(), "sender", send_from_partner, NULL, SKEIN_STACK_LARGE) ==
          0);
}

static void
receive_some(unsigned count)
{
    open_pair(SKEIN_MSG_PULL, SKEIN_MSG_PUSH, count);
    background_post(NULL, start_sender, NULL);
    for (unsigned i = 0; i < count; i++) {
        struct skein_msg *message;
        CHECK(skein_msgt_recv(own, &message, -1) == 0);
        CHECK(message->body.count == 1 && *(const char *)message->body.data == "ab"[i]);
        skein_msgt_release(message);
    }
    close_pair();
}

static void
thread_receives(void)
{
    receive_some(1);
}

static void
thread_receives_twice(void)
{
    receive_some(2);
}

static int
answer(struct skein_msg_socket *core, void *number)
{
    return ++*(int *)number;
}

static void
call_returns(void)
{
    int number = 6;
    open_pair(SKEIN_MSG_PUSH, SKEIN_MSG_PULL, 0);
    CHECK(skein_msgt_call(own, answer, &number) == 7 && number == 7);
    close_pair();
}

static void *
receive_nothing(void *arg)
{
    struct skein_msg *message;
    CHECK(skein_msgt_recv(own, &message, -1) == -SKEIN_ECLOSED);
    return NULL;
}

static void
shutdown_ends_receive(void)
{
    open_pair(SKEIN_MSG_PULL, SKEIN_MSG_PUSH, 0);
    unsigned thread = checker_start(receive_nothing, NULL);
    CHECK(skein_msgt_shutdown(own, -1, NULL) == 0);
    checker_join(thread);
    close_pair();
}

/* The message may be in the outbox, in the pump's hand or with the socket when the exit begins. */
static void
exit_delivers(void)
{
    open_pair(SKEIN_MSG_PUSH, SKEIN_MSG_PULL, 1);
    struct skein_msg message = skein_msg_of("a", 1);
    CHECK(skein_msgt_send(own, &message, -1) == 0);
    msgt_exit(own->background, false);
    checker_branch(false);
    background_call_surely(NULL, count_received, NULL);
    CHECK(received_count == 1 && own->is_exiting);
    own->is_exiting = false; /* a real process would end here */
    CHECK(skein_msgt_close(own) == 0);
}

/* ---- the parts alone, with more threads ---- */

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct condition changed;
static bool is_set;

static void *
await_flag(void *arg)
{
    pthread_mutex_lock(&lock);
    while (!is_set)
        CHECK(condition_wait(&changed, &lock, SKEIN_NEVER) == 0);
    pthread_mutex_unlock(&lock);
    return NULL;
}

/* The first broadcast is for nothing, so the waiters begin to wait again while the second comes. */
static void
wake_waiters(unsigned count)
{
    unsigned threads[2];
    is_set = false;
    condition_init(&changed);
    for (unsigned i = 0; i < count; i++)
        threads[i] = checker_start(await_flag, NULL);
    condition_broadcast(&changed);
    pthread_mutex_lock(&lock);
    is_set = true;
    pthread_mutex_unlock(&lock);
    condition_broadcast(&changed);
    for (unsigned i = 0; i < count; i++)
        checker_join(threads[i]);
}

static void
broadcast_wakes_waiter(void)
{
    wake_waiters(1);
}

static void
broadcast_wakes_two_waiters(void)
{
    wake_waiters(2);
}

static void *
read_and_release(void *arg)
{
    const struct handoff_record *record = arg;
    CHECK(*(const char *)record->message.body.data == 'a');
    handoff_release(arg);
    return NULL;
}

static void
last_user_frees_chunk(void)
{
    struct handoff queue = {0};
    struct skein_msg message = skein_msg_of("a", 1);
    unsigned threads[2];
    for (unsigned i = 0; i < 2; i++) {
        CHECK(handoff_push(&queue, &message));
        threads[i] = checker_start(read_and_release, handoff_pop(&queue));
    }
    CHECK(handoff_deinit(&queue) == 0);
    for (unsigned i = 0; i < 2; i++)
        checker_join(threads[i]);
}

static void *
read_and_release_taken(void *arg)
{
    const struct handoff_record *record = arg;
    CHECK(*(const char *)record->message.body.data == 'a');
    handoff_release_taken(arg);
    return NULL;
}

/* The second message gets the first one's record, and the next burst overwrites the chunk, if they
 * have been released by then. */
static void
chunk_is_reused_after_last_user(void)
{
    struct handoff queue = {0};
    struct skein_msg first = skein_msg_of("a", 1), next = skein_msg_of("b", 1);
    unsigned threads[3];
    for (unsigned i = 0; i < 3; i++)
        CHECK(handoff_push_packed(&queue, &first) == queue.first);
    for (unsigned i = 0; i < 3; i++)
        threads[i] = checker_start(read_and_release_taken, handoff_take(&queue));
    CHECK(handoff_push_packed(&queue, &next) && handoff_push_packed(&queue, &next));
    CHECK(handoff_deinit(&queue) == 2);
    for (unsigned i = 0; i < 3; i++)
        checker_join(threads[i]);
}

int
main(int argc, char **argv)
{
    static const struct checker_case cases[] = {
        {CASE(thread_sends_twice)},     {CASE(thread_receives)},
        {CASE(thread_receives_twice)},  {CASE(call_returns)},
        {CASE(shutdown_ends_receive)},  {CASE(exit_delivers)},
        {CASE(broadcast_wakes_waiter)}, {CASE(broadcast_wakes_two_waiters), .detour_count_max = 3},
        {CASE(last_user_frees_chunk)},  {CASE(chunk_is_reused_after_last_user)},
    };
    return checker_main(cases, BASE_COUNT_OF(cases), argc, argv);
}
