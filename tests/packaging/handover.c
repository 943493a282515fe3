/* SPDX-License-Identifier: Apache-2.0 */
/* For sanitizers_test.sh: a correct program that hands plain memory from thread to thread in every
 * way that Skein offers. With the argument "wrong", two shards really race. */
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <skein/core.h>
#include <skein/msg_thread.h>

#define ROUND_COUNT 100
#define CHECK(condition) ((condition) ? (void)0 : (printf("line %d\n", __LINE__), exit(1)))

/* The message is a pointer, and some padding so that buffers fill up and are reused. */
struct letter {
    int *value;
    char padding[2000];
};

static int *
new_value(void)
{
    int *value = malloc(sizeof(*value));
    *value = 7;
    return value;
}

static int64_t
consume(void *value)
{
    CHECK(++*(int *)value == 8);
    free(value);
    return 0;
}

static void
consume_posted(void *value)
{
    consume(value);
}

static void
open_letter(const struct skein_msg *message)
{
    struct letter letter;
    CHECK(message->body.count == sizeof(letter));
    memcpy(&letter, message->body.data, sizeof(letter));
    consume(letter.value);
}

static void *
thread_sends(void *url)
{
    struct skein_msgt *push;
    CHECK(skein_msgt_open(&push, SKEIN_MSG_PUSH, NULL, NULL) == 0);
    CHECK(skein_msgt_connect(push, url, NULL, NULL) >= 0);
    for (int i = 0; i < ROUND_COUNT; i++) {
        struct letter letter = {new_value()};
        struct skein_msg message = skein_msg_of(&letter, sizeof(letter));
        CHECK(skein_msgt_send(push, &message, -1) == 0);
    }
    return push;
}

static void *
thread_receives(void *pull)
{
    for (int i = 0; i < ROUND_COUNT; i++) {
        struct skein_msg *message;
        CHECK(skein_msgt_recv(pull, &message, -1) == 0);
        open_letter(message);
        skein_msgt_release(message);
    }
    return NULL;
}

static void
between_threads(const char *address)
{
    char url[SKEIN_MSG_URL_BYTES];
    struct skein_msgt *pull;
    pthread_t threads[4];
    void *pushes[4];
    CHECK(skein_msgt_open(&pull, SKEIN_MSG_PULL, NULL, NULL) == 0);
    CHECK(skein_msgt_endpoint_url(pull, skein_msgt_listen(pull, address, NULL, NULL), url) == 0);
    for (int i = 0; i < 2; i++) {
        CHECK(pthread_create(&threads[i], NULL, thread_sends, url) == 0);
        CHECK(pthread_create(&threads[2 + i], NULL, thread_receives, pull) == 0);
    }
    for (int i = 0; i < 4; i++)
        pthread_join(threads[i], &pushes[i]);
    skein_msgt_close(pushes[0]);
    skein_msgt_close(pushes[1]);
    skein_msgt_close(pull);
}

static int64_t
shard_receives(void *arg)
{
    struct skein_msg_socket *pull;
    CHECK(skein_msg_open(&pull, SKEIN_MSG_PULL, NULL, NULL) == 0);
    CHECK(skein_msg_connect(pull, "inproc://shards", NULL, NULL) >= 0);
    for (int i = 0; i < ROUND_COUNT; i++) {
        struct skein_msg message;
        CHECK(skein_msg_recv(pull, &message, SKEIN_NEVER) == 0);
        open_letter(&message);
        skein_msg_release(&message, 1);
    }
    (void)skein_msg_close(pull, SKEIN_NEVER, NULL);
    return 0;
}

static void
shard_sends(void *push)
{
    for (int i = 0; i < ROUND_COUNT; i++) {
        struct letter letter = {new_value()};
        CHECK(skein_msg_send(push, &letter, sizeof(letter), SKEIN_NEVER) == 0);
    }
}

static void
between_shards(void)
{
    struct skein_msg_socket *push;
    CHECK(skein_msg_open(&push, SKEIN_MSG_PUSH, NULL, NULL) == 0);
    CHECK(skein_msg_listen(push, "inproc://shards", NULL, NULL) >= 0);
    CHECK(skein_spawn(skein_shard_scope(), "sender", shard_sends, push, SKEIN_STACK_LARGE) == 0);
    CHECK(skein_call(1, shard_receives, NULL, SKEIN_NEVER) == 0);
    (void)skein_msg_close(push, SKEIN_NEVER, NULL);
}

static void
free_object(void *object)
{
    ++*(int *)object;
    skein_free(object);
}

static void
drop_parcel(void *parcel)
{
    struct skein_bytes bytes;
    CHECK(skein_bytes_unpack(parcel, &bytes) == 0 && *(const char *)bytes.data == 0);
    skein_bytes_unref(&bytes);
}

static void
post(void (*fn)(void *arg), void *arg)
{
    while (skein_post(1, fn, arg) < 0)
        CHECK(skein_wait_room(1, SKEIN_NEVER) == 0);
}

/* Relaxed, so that waiting for it tells the sanitizer nothing. */
static atomic_int done_count;

static void
wait_until_done(int count)
{
    while (atomic_load_explicit(&done_count, memory_order_relaxed) < count)
        CHECK(skein_sleep(skein_deadline_in(100000)) == 0);
}

static void
mark_done(void *arg)
{
    atomic_fetch_add_explicit(&done_count, 1, memory_order_relaxed);
}

static void *
thread_posts(void *runtime)
{
    for (int i = 0; i < ROUND_COUNT; i++) {
        CHECK(skein_thread_post(runtime, 1, consume_posted, new_value()) == 0);
        CHECK(skein_thread_call(runtime, 1, consume, new_value()) == 0);
    }
    mark_done(NULL);
    return NULL;
}

static void
race(void *value)
{
    mark_done(NULL);
    while (atomic_load_explicit(&done_count, memory_order_relaxed) < 2)
        sched_yield();
    ++*(int *)value;
}

static int
run(void *wrong)
{
    static int shared;
    static const char zeros[3000];
    pthread_t thread;
    if (wrong) {
        /* Both shards write while the posted function runs. */
        post(race, &shared);
        wait_until_done(1);
        shared++;
        mark_done(NULL);
        return 0;
    }
    CHECK(pthread_create(&thread, NULL, thread_posts, skein_runtime_self()) == 0);
    wait_until_done(1);
    for (int i = 0; i < ROUND_COUNT; i++) {
        CHECK(skein_call(1, consume, new_value(), SKEIN_NEVER) == 0);
        CHECK(skein_work(consume, new_value()) == 0);
    }
    /* Memory that another shard frees comes home and is used again. */
    for (int i = 0; i < 10 * ROUND_COUNT; i++) {
        int *object = skein_alloc(3000);
        struct skein_bytes bytes;
        *object = i;
        post(free_object, object);
        CHECK(skein_bytes_copy(zeros, sizeof(zeros), &bytes) == 0);
        post(drop_parcel, skein_bytes_pack(&bytes));
        skein_yield();
    }
    between_shards();
    return pthread_join(thread, NULL);
}

int
main(int argc, char **argv)
{
    struct skein_runtime_options options = {.shard_count = 2, .stall_ns = SKEIN_NEVER};
    char why[SKEIN_WHY_BYTES_MAX];
    int result;
    if (argc == 1) {
        between_threads("inproc://threads");
        between_threads("tcp://127.0.0.1:0");
    }
    return skein_runtime_run(&options, run, argv[1], &result, why) < 0 ? 2 : result;
}
