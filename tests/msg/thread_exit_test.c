/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A process that exits with open sockets delivers what they have copied, reports what it drops, and
 * always ends. It uses none of the program's memory or callbacks meanwhile. Each case forks a
 * sender, which leaves its sockets open, and so cannot run with a leak checker.
 */
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "msg/thread/socket.h"
#include "skein/msg_thread.h"
#include "tests/support/net_fixture.h"

#define WAIT_MS 60000
#define STATUS 7 /* of the sender, whose exit must not change it */
#define DROPPED "without having delivered"
enum { MESSAGE_COUNT = 2000, BODY_BYTES = 100 };

/* ---- the sender ---- */

static struct skein_msgt *own;
static atomic_bool has_sent;

static void
require(bool condition)
{
    if (!condition)
        _exit(1);
}

static void
open_own(enum skein_msg_pattern pattern, struct skein_msg_options options, const char *url,
         struct skein_msg_endpoint_options endpoint)
{
    require(skein_msgt_open(&own, pattern, &options, NULL) == 0);
    require(skein_msgt_connect(own, url, &endpoint, NULL) >= 0);
}

static void
open_push(const char *url, uint64_t linger_ns)
{
    open_own(SKEIN_MSG_PUSH, (struct skein_msg_options){.linger_ns = linger_ns}, url,
             (struct skein_msg_endpoint_options){0});
}

static void
send_numbers(unsigned first, unsigned end)
{
    for (unsigned body[BODY_BYTES / sizeof(unsigned)] = {first}; body[0] < end; body[0]++) {
        struct skein_msg message = skein_msg_of(body, sizeof(body));
        require(skein_msgt_send(own, &message, WAIT_MS) == 0);
    }
}

/* The connection ends only during the exit, so no such event may be reported. */
static void
on_event(void *arg, const struct skein_msg_event *event)
{
    require(event->kind != SKEIN_MSG_DISCONNECTED);
}

static void
on_release(void *arg)
{
    _exit(1);
}

static int
run_hook(void *arg, struct skein_msg_handshake *handshake, uint64_t deadline_ns)
{
    return 0;
}

/* No call may fail because of the exit. */
static void *
wait_for_nothing(void *arg)
{
    (void)!skein_msgt_wait_peers(own, 2, -1);
    _exit(1);
}

static void
finish_sending(void)
{
    send_numbers(MESSAGE_COUNT / 2, MESSAGE_COUNT);
    require(skein_msgt_close(own) == 0);
}

static void
exit_from_handler(int number)
{
    exit(STATUS); /* NOLINT(bugprone-signal-handler,cert-sig30-c): programs do this */
}

static void
exit_from_callback(void *arg, const struct skein_msg_event *event)
{
    if (has_sent)
        exit(STATUS);
}

static void
run_sender(const char *name, const char *url)
{
    static char body[64 << 10];
    struct skein_msg large = skein_msg_of(body, sizeof(body));
    struct skein_msg_endpoint_options hooked = {.hook.run = run_hook};
    pthread_t thread;
    if (strcmp(name, "copied") == 0) {
        open_own(SKEIN_MSG_PUSH, (struct skein_msg_options){.on_event = on_event}, url,
                 (struct skein_msg_endpoint_options){0});
        require(pthread_create(&thread, NULL, wait_for_nothing, NULL) == 0);
        send_numbers(0, MESSAGE_COUNT);
    } else if (strcmp(name, "hooked") == 0) {
        open_own(SKEIN_MSG_PUSH, (struct skein_msg_options){0}, url, hooked);
        require(skein_msgt_wait_peers(own, 1, WAIT_MS) == 0);
        send_numbers(0, MESSAGE_COUNT);
    } else if (strcmp(name, "handler") == 0) {
        require(atexit(finish_sending) == 0);
        open_push(url, 0);
        send_numbers(0, MESSAGE_COUNT / 2);
    } else if (strcmp(name, "unreachable") == 0) {
        open_push(url, 50 * MS_NS);
        send_numbers(0, 3);
    } else if (strcmp(name, "unconnected") == 0) {
        open_own(SKEIN_MSG_PUSH, (struct skein_msg_options){.linger_ns = SKEIN_NEVER}, url, hooked);
        send_numbers(0, 3);
    } else if (strcmp(name, "lent") == 0) {
        open_push(url, SKEIN_NEVER);
        require(skein_msgt_send_lent(own, &large, on_release, NULL, WAIT_MS) == 0);
    } else if (strcmp(name, "signal") == 0) { /* as if the signal had interrupted a send */
        open_push(url, 0);
        signal(SIGUSR1, exit_from_handler);
        pthread_mutex_lock(&own->lock);
        raise(SIGUSR1);
    } else {
        open_own(SKEIN_MSG_PUSH, (struct skein_msg_options){.on_event = exit_from_callback}, url,
                 (struct skein_msg_endpoint_options){0});
        send_numbers(0, 3);
        has_sent = true;
        for (;;) /* until the next attempt to connect has failed */
            pause();
    }
}

/* ---- the test ---- */

struct sender {
    pid_t pid;
    int url, errors; /* pipes to and from it */
};

static struct sender
start_sender(const char *name)
{
    int in[2], out[2];
    assert_int_equal(pipe(in), 0);
    assert_int_equal(pipe(out), 0);
    fflush(NULL);
    pid_t pid = fork();
    assert_true(pid >= 0);
    if (pid == 0) {
        char url[SKEIN_MSG_URL_BYTES] = "";
        dup2(out[1], STDERR_FILENO);
        alarm(WAIT_MS / 1000);
        require(read(in[0], url, sizeof(url) - 1) > 0);
        run_sender(name, url);
        exit(STATUS);
    }
    close(in[0]);
    close(out[1]);
    return (struct sender){pid, in[1], out[0]};
}

/* Lets the sender run. Expects @text on its standard error, or else that it reports no loss. */
static void
finish_sender(struct sender sender, const char *url, const char *text)
{
    char errors[4096] = "";
    int status;
    assert_int_equal(write(sender.url, url, strlen(url)), strlen(url));
    close(sender.url);
    for (ssize_t n, count = 0;
         (n = read(sender.errors, errors + count, sizeof(errors) - 1 - (size_t)count)) > 0;)
        count += n;
    close(sender.errors);
    assert_int_equal(waitpid(sender.pid, &status, 0), sender.pid);
    if (text ? !strstr(errors, text) : strstr(errors, "exits") != NULL)
        fail_msg("the sender wrote: %s", errors);
    assert_true(WIFEXITED(status));
    assert_int_equal(WEXITSTATUS(status), STATUS);
}

static void
expect_delivery(const char *name)
{
    struct sender sender = start_sender(name); /* first, while this process has one thread */
    struct skein_msgt *pull;
    char url[SKEIN_MSG_URL_BYTES];
    assert_int_equal(skein_msgt_open(&pull, SKEIN_MSG_PULL, NULL, NULL), 0);
    int endpoint = skein_msgt_listen(pull, "tcp://127.0.0.1:0", NULL, NULL);
    assert_int_equal(skein_msgt_endpoint_url(pull, endpoint, url), 0);
    finish_sender(sender, url, NULL);
    for (unsigned i = 0; i < MESSAGE_COUNT; i++) {
        struct skein_msg *message;
        assert_int_equal(skein_msgt_recv(pull, &message, WAIT_MS), 0);
        assert_int_equal(message->body.count, BODY_BYTES);
        assert_memory_equal(message->body.data, &i, sizeof(i));
        skein_msgt_release(message);
    }
    assert_int_equal(skein_msgt_close(pull), 0);
}

static void
expect_report(const char *name, const char *text)
{
    finish_sender(start_sender(name), "inproc://nobody", text);
}

static void
copied_messages_arrive(void **state)
{
    expect_delivery("copied");
}

static void
a_connection_outlasts_its_hook(void **state)
{
    expect_delivery("hooked");
}

static void
the_programs_own_exit_handler_can_use_its_socket(void **state)
{
    expect_delivery("handler");
}

static void
messages_without_a_peer_are_reported(void **state)
{
    expect_report("unreachable", "unsent=3 ");
}

static void
no_connection_that_needs_a_hook_is_awaited(void **state)
{
    expect_report("unconnected", "unsent=3 ");
}

static void
a_lent_body_is_reported_and_not_released(void **state)
{
    expect_report("lent", "unsent=1 ");
}

static void
an_exit_from_a_signal_handler_ends(void **state)
{
    expect_report("signal", "messaging thread is blocked");
}

static void
an_exit_from_a_callback_is_reported(void **state)
{
    expect_report("callback", DROPPED);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(copied_messages_arrive),
        cmocka_unit_test(a_connection_outlasts_its_hook),
        cmocka_unit_test(the_programs_own_exit_handler_can_use_its_socket),
        cmocka_unit_test(messages_without_a_peer_are_reported),
        cmocka_unit_test(no_connection_that_needs_a_hook_is_awaited),
        cmocka_unit_test(a_lent_body_is_reported_and_not_released),
        cmocka_unit_test(an_exit_from_a_signal_handler_ends),
        cmocka_unit_test(an_exit_from_a_callback_is_reported)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
