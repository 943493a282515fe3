/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a write is repeated under the same sequence and no other, also when the connection breaks
 * behind it; a session that expired is replaced only when nothing can have been executed; what
 * the caller is told about an outcome is true.
 */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "base/units.h"
#include "kv/caller.h"
#include "tests/support/server_fake.h"
#include "resp/resp.h"
#include "skein/error.h"

#define OPENED "$16\r\n00000000000000aa\r\n"
#define OPENED_AGAIN "$16\r\n00000000000000bb\r\n"
#define EXPIRED "-NOSESSION gone\r\n"

/* A node that answers one request after the other by its script, and writes down what came. */
struct node {
    struct fake *fake;
    int listener;
    struct skein_addr addr;
    const char *replies[8]; /* "": it ends the connection instead */
    uint32_t at;
    char seen[512];
};

static void
note(struct node *node, const struct kv_resp *request)
{
    size_t used = strlen(node->seen);
    for (uint32_t i = 0; i < request->argc && used < sizeof(node->seen) - 1; i++)
        used += (size_t)snprintf(node->seen + used, sizeof(node->seen) - used, "%.*s%c",
                                 (int)request->argv[i].count, (const char *)request->argv[i].data,
                                 i + 1 < request->argc ? ' ' : '|');
}

static void
serve(struct node *node, int handle)
{
    struct kv_resp parser;
    char in[512];
    size_t count = 0, used;
    kv_resp_init(&parser, 4096);
    for (;;) {
        int rc = kv_resp_next(&parser, (const uint8_t *)in, count, &used);
        memmove(in, in + used, count - used);
        count -= used;
        if (rc > 0) {
            note(node, &parser);
            const char *reply = node->replies[node->at];
            node->at += reply != NULL;
            if (!reply || !reply[0] || skein_socket_send(handle, reply, strlen(reply), fake_soon()))
                break;
            continue;
        }
        ssize_t n = skein_socket_recv(handle, in + count, sizeof(in) - count, fake_soon());
        if (n <= 0)
            break;
        count += (size_t)n;
    }
    kv_resp_deinit(&parser);
    skein_close(handle);
}

static void
node_main(void *arg)
{
    struct node *node = arg;
    struct skein_addr peer;
    int handle;
    while ((handle = skein_socket_accept(node->listener, &peer, SKEIN_NEVER)) >= 0)
        serve(node, handle);
}

static void
start_node(struct node *node, struct skein_scope *scope)
{
    struct fake *fake = node->fake;
    node->listener = skein_socket_listen(&fake->options.listen, 8);
    CHECK(&fake->check, node->listener >= 0);
    CHECK(&fake->check, skein_socket_local_addr(node->listener, &node->addr) == 0);
    skein_scope_init(scope);
    CHECK(&fake->check, skein_spawn(scope, "node", node_main, node, SKEIN_STACK_LARGE) == 0);
}

static void
stop_node(struct node *node, struct skein_scope *scope)
{
    skein_scope_cancel(scope);
    skein_scope_join(scope);
    skein_close(node->listener);
}

/* A command by way of @node: the code; *@out_reply is its reply's text. */
static int
call_three(struct fake *fake, struct node *node, const struct kv_arg argv[3], uint64_t timeout_ns,
           char out_reply[64])
{
    struct skein_scope scope;
    struct kv_caller *caller;
    struct kv_reply reply = {0};
    node->fake = fake;
    start_node(node, &scope);
    kv_caller_open(&caller, &node->addr, 1, 5000);
    int rc = kv_caller_call(caller, argv, 3, skein_deadline_in(timeout_ns), &reply);
    snprintf(out_reply, 64, "%.*s", (int)reply.text.count, (const char *)reply.text.data);
    kv_reply_deinit(&reply);
    kv_caller_close(caller);
    stop_node(node, &scope);
    return rc;
}

static int
set(struct fake *fake, struct node *node, uint64_t timeout_ns, char out_reply[64])
{
    static const struct kv_arg argv[] = {
        {(const uint8_t *)"SET", 3}, {(const uint8_t *)"k", 1}, {(const uint8_t *)"v", 1}};
    return call_three(fake, node, argv, timeout_ns, out_reply);
}

static const struct {
    const char *replies[8];
    int rc;
    const char *reply, *seen;
} cases[] = {
    {{OPENED, "+OK\r\n", "+OK\r\n"},
     0,
     "OK",
     "SKEIN SESSION OPEN 5000|SKEIN ONCE 00000000000000aa 1 SET k v|"
     "SKEIN SESSION CLOSE 00000000000000aa|"},
    /* Errors that pass, and a connection that breaks: the same sequence. */
    {{"-NOLEADER x\r\n", OPENED, "-UNKNOWN x\r\n", "", "-BUSY x\r\n", "+OK\r\n", "+OK\r\n"},
     0,
     "OK",
     "SKEIN SESSION OPEN 5000|SKEIN SESSION OPEN 5000|SKEIN ONCE 00000000000000aa 1 SET k v|"
     "SKEIN ONCE 00000000000000aa 1 SET k v|SKEIN ONCE 00000000000000aa 1 SET k v|"
     "SKEIN ONCE 00000000000000aa 1 SET k v|SKEIN SESSION CLOSE 00000000000000aa|"},
    /* A node that is new, and does not know the command yet, speaks for itself only: not for an
     * attempt that another one may have executed. */
    {{OPENED, "-UNKNOWN x\r\n", "-NOTYET x\r\n", "+OK\r\n", "+OK\r\n"},
     0,
     "OK",
     "SKEIN SESSION OPEN 5000|SKEIN ONCE 00000000000000aa 1 SET k v|"
     "SKEIN ONCE 00000000000000aa 1 SET k v|SKEIN ONCE 00000000000000aa 1 SET k v|"
     "SKEIN SESSION CLOSE 00000000000000aa|"},
    /* Nor does a witness. */
    {{"-WITNESS x\r\n", OPENED, "-UNKNOWN x\r\n", "-WITNESS x\r\n", "-BUSY x\r\n", "+OK\r\n",
      "+OK\r\n"},
     0,
     "OK",
     "SKEIN SESSION OPEN 5000|SKEIN SESSION OPEN 5000|SKEIN ONCE 00000000000000aa 1 SET k v|"
     "SKEIN ONCE 00000000000000aa 1 SET k v|SKEIN ONCE 00000000000000aa 1 SET k v|"
     "SKEIN ONCE 00000000000000aa 1 SET k v|SKEIN SESSION CLOSE 00000000000000aa|"},
    {{OPENED, "-NOTYET x\r\n", "+OK\r\n"},
     0,
     "NOTYET x",
     "SKEIN SESSION OPEN 5000|SKEIN ONCE 00000000000000aa 1 SET k v|"
     "SKEIN SESSION CLOSE 00000000000000aa|"},
    /* Expired before anything was executed: another one. */
    {{OPENED, EXPIRED, OPENED_AGAIN, "+OK\r\n", "+OK\r\n"},
     0,
     "OK",
     "SKEIN SESSION OPEN 5000|SKEIN ONCE 00000000000000aa 1 SET k v|SKEIN SESSION OPEN 5000|"
     "SKEIN ONCE 00000000000000bb 1 SET k v|SKEIN SESSION CLOSE 00000000000000bb|"},
    /* Expired after an attempt that may have been: nobody knows, and nothing is repeated. */
    {{OPENED, "-UNKNOWN x\r\n", EXPIRED},
     -SKEIN_EUNKNOWN,
     "",
     "SKEIN SESSION OPEN 5000|SKEIN ONCE 00000000000000aa 1 SET k v|"
     "SKEIN ONCE 00000000000000aa 1 SET k v|"},
    {{OPENED, "", EXPIRED},
     -SKEIN_EUNKNOWN,
     "",
     "SKEIN SESSION OPEN 5000|SKEIN ONCE 00000000000000aa 1 SET k v|"
     "SKEIN ONCE 00000000000000aa 1 SET k v|"},
    {{OPENED, "", "-REPEATED x\r\n", "+OK\r\n"},
     -SKEIN_EREPEATED,
     "",
     "SKEIN SESSION OPEN 5000|SKEIN ONCE 00000000000000aa 1 SET k v|"
     "SKEIN ONCE 00000000000000aa 1 SET k v|SKEIN SESSION CLOSE 00000000000000aa|"},
    /* Errors that stay are the reply. */
    {{OPENED, "-ERR syntax error\r\n", "+OK\r\n"},
     0,
     "ERR syntax error",
     "SKEIN SESSION OPEN 5000|SKEIN ONCE 00000000000000aa 1 SET k v|"
     "SKEIN SESSION CLOSE 00000000000000aa|"},
    /* A refusal that comes before the session is consulted says nothing of earlier attempts. */
    {{OPENED, "", "-OOM x\r\n", "+OK\r\n"},
     -SKEIN_EUNKNOWN,
     "",
     "SKEIN SESSION OPEN 5000|SKEIN ONCE 00000000000000aa 1 SET k v|"
     "SKEIN ONCE 00000000000000aa 1 SET k v|SKEIN SESSION CLOSE 00000000000000aa|"},
    {{OPENED, "", "-ERR the transaction took longer\r\n", "+OK\r\n"},
     -SKEIN_EUNKNOWN,
     "",
     "SKEIN SESSION OPEN 5000|SKEIN ONCE 00000000000000aa 1 SET k v|"
     "SKEIN ONCE 00000000000000aa 1 SET k v|SKEIN SESSION CLOSE 00000000000000aa|"},
    /* A server that cannot open a session at the moment gets no write without one. */
    {{"-OOM x\r\n", "+OK\r\n"}, 0, "OOM x", "SKEIN SESSION OPEN 5000|"},
    /* Without sessions, a write is sent once. */
    {{"-ERR unknown command\r\n", ""}, -SKEIN_EUNKNOWN, "", "SKEIN SESSION OPEN 5000|SET k v|"},
};

static void
outcomes_body(struct fake *fake)
{
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        struct node node = {.fake = fake};
        char reply[64];
        memcpy(node.replies, cases[i].replies, sizeof(node.replies));
        int rc = set(fake, &node, 2000 * MS_NS, reply);
        CHECK(&fake->check, rc == cases[i].rc);
        CHECK(&fake->check, strcmp(reply, cases[i].reply) == 0);
        if (!CHECK(&fake->check, strcmp(node.seen, cases[i].seen) == 0))
            fprintf(stderr, "case %zu: %d %s\n%s\n", i, rc, reply, node.seen);
    }
}

/* A script may have written before it returns a session's error code. */
static void
script_errors_body(struct fake *fake)
{
    static const struct kv_arg argv[] = {
        {(const uint8_t *)"EVAL", 4}, {(const uint8_t *)"s", 1}, {(const uint8_t *)"0", 1}};
    static const char *const errors[] = {"-NOSESSION log in\r\n", "-REPEATED order\r\n",
                                         "-ERR it needs no session\r\n"};
    for (size_t i = 0; i < BASE_COUNT_OF(errors); i++) {
        struct node node = {.fake = fake, .replies = {OPENED, errors[i], "+OK\r\n"}};
        char reply[64];
        CHECK(&fake->check, call_three(fake, &node, argv, 2000 * MS_NS, reply) == 0);
        CHECK(&fake->check,
              strcmp(node.seen, "SKEIN SESSION OPEN 5000|SKEIN ONCE 00000000000000aa 1 EVAL s 0|"
                                "SKEIN SESSION CLOSE 00000000000000aa|") == 0);
    }
}

static void
outcomes(void **state)
{
    assert_int_equal(fake_run(outcomes_body, NULL), 0);
    assert_int_equal(fake_run(script_errors_body, NULL), 0);
}

/* The deadline passes: whether anything may have been executed is told. */
static void
deadlines_body(struct fake *fake)
{
    char reply[64];
    struct node silent = {.replies = {OPENED, ""}};
    CHECK(&fake->check, set(fake, &silent, 60 * MS_NS, reply) == -SKEIN_EUNKNOWN);
    struct node headless = {.replies = {"-NOLEADER x\r\n"}};
    CHECK(&fake->check, set(fake, &headless, 60 * MS_NS, reply) == -SKEIN_ENOLEADER);
    struct kv_caller *caller;
    struct kv_reply none = {0};
    struct kv_arg get[] = {{(const uint8_t *)"GET", 3}, {(const uint8_t *)"k", 1}};
    kv_caller_open(&caller, &headless.addr, 1, 5000);
    CHECK(&fake->check, kv_caller_call(caller, get, 2, fake_soon(), &none) == -ECONNREFUSED);
    CHECK(&fake->check, kv_caller_attempts(caller) == 0);
    kv_caller_close(caller);
    kv_caller_close(NULL);
}

static void
deadlines(void **state)
{
    assert_int_equal(fake_run(deadlines_body, NULL), 0);
}

static struct {
    int status;
    uint32_t count;
    uint64_t time_ns; /* that the last one was given */
} handshakes;

static int
shake_hands(struct skein_stream **stream, const struct skein_addr *addr, uint64_t deadline_ns)
{
    handshakes.count++;
    handshakes.time_ns = deadline_ns - skein_now_ns();
    return handshakes.status;
}

/* One refusal by every node ends a call, and has no effect on the next. */
static void
refusals_body(struct fake *fake)
{
    const struct kv_arg ping = {(const uint8_t *)"PING", 4};
    struct node node = {.fake = fake, .replies = {"+PONG\r\n"}};
    struct skein_scope scope;
    struct kv_caller *caller;
    struct kv_reply reply = {0};
    start_node(&node, &scope);
    kv_caller_open(&caller, &node.addr, 1, 5000);
    kv_caller_set_prepare(caller, shake_hands);
    handshakes.status = -EACCES;
    CHECK(&fake->check, kv_caller_call(caller, &ping, 1, SKEIN_NEVER, &reply) == -EACCES);
    CHECK(&fake->check, handshakes.count == 1 && handshakes.time_ns <= 2400 * MS_NS);
    CHECK(&fake->check, strstr(kv_caller_why(caller), skein_error_text(-EACCES)) != NULL);
    handshakes.status = 0;
    CHECK(&fake->check, kv_caller_call(caller, &ping, 1, fake_soon(), &reply) == 0);
    kv_reply_deinit(&reply);
    kv_caller_close(caller);
    stop_node(&node, &scope);
}

static void
refusals(void **state)
{
    assert_int_equal(fake_run(refusals_body, NULL), 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(outcomes),
        cmocka_unit_test(deadlines),
        cmocka_unit_test(refusals),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
