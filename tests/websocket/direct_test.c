/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: long messages that a server writes from the caller's memory arrive whole and in order,
 * wherever the socket stops taking them, and although the caller reuses that memory at once. */
#include "tests/support/net_fixture.h"

#include <errno.h>
#include <string.h>

#include "base/prng.h"
#include "core/backend.h"
#include "http/ws/conn.h"

#define MESSAGE_COUNT 400u
#define MESSAGE_BYTES_MAX 150000u

static struct {
    const struct backend_ops *real;
    struct backend_ops ops;
    struct prng random;
    unsigned direct_count;
    int error;
} cutting;

/* Lets the socket take all of a direct write, a part of its header, or a part of its payload. */
static bool
cut_sends(struct skein_backend *backend, struct backend_op *op)
{
    if (op->kind != BACKEND_SEND || !(op->flags & BACKEND_SAVES_COPY))
        return cutting.real->try_now(backend, op);
    if (cutting.error) {
        op->result = cutting.error;
        return true;
    }
    size_t bytes = backend_op_bytes(op);
    unsigned way = cutting.direct_count++ % 4;
    if (way == 1)
        bytes = 1 + prng_below(&cutting.random, WS_HEADER_BYTES_MAX);
    else if (way == 2)
        bytes = 1 + prng_below(&cutting.random, bytes);
    else if (way == 3)
        return false;
    struct iovec *whole = op->iov, part[] = {whole[0], whole[1]};
    part[0].iov_len = bytes < part[0].iov_len ? bytes : part[0].iov_len;
    part[1].iov_len = bytes - part[0].iov_len;
    op->iov = part;
    bool is_done = cutting.real->try_now(backend, op);
    op->iov = whole;
    return is_done;
}

static void
install(struct skein_backend *backend)
{
    cutting.real = backend->ops;
    cutting.ops = *backend->ops;
    cutting.ops.try_now = cut_sends;
    backend->ops = &cutting.ops;
}

/* Fills @out with the message of this number, and returns its length. */
static size_t
make_message(uint8_t *out, unsigned number)
{
    struct prng random;
    prng_init(&random, number);
    size_t count = 1 + prng_below(&random, number % 5 == 4 ? 100 : MESSAGE_BYTES_MAX);
    for (size_t i = 0; i < count; i++)
        out[i] = (uint8_t)(number + i % 251);
    return count;
}

static int
send_all(void *ws)
{
    static uint8_t data[MESSAGE_BYTES_MAX];
    int rc = 0;
    for (unsigned i = 0; i < MESSAGE_COUNT && rc == 0; i++) {
        size_t count = make_message(data, i);
        /* A message that is sent during a fragmented one must follow it. */
        bool is_held = i % 7 == 6;
        if (is_held)
            rc = skein_ws_send_fragment(ws, SKEIN_WS_TEXT, "a", 1, false, SKEIN_NEVER);
        if (rc == 0 && i % 3 != 2)
            rc = skein_ws_flush(ws, SKEIN_NEVER);
        if (rc == 0)
            rc = skein_ws_send(ws, SKEIN_WS_BINARY, data, count, SKEIN_NEVER);
        memset(data, 0, count);
        if (rc == 0)
            rc = is_held ? skein_ws_send_fragment(ws, SKEIN_WS_TEXT, "b", 1, true, SKEIN_NEVER)
                         : skein_ws_ping(ws);
    }
    return rc;
}

static int
cut_anywhere(void *arg)
{
    static uint8_t wanted[MESSAGE_BYTES_MAX];
    struct check *check = arg;
    struct skein_ws_options options = SKEIN_WS_OPTIONS_INIT;
    struct skein_endpoint at;
    int listener = skein_net_listen(&net_test_loopback, NULL);
    CHECK(check, listener >= 0 && skein_net_local(listener, &at) == 0);
    struct skein_stream *near = skein_stream_from_socket(skein_net_connect(&at, NULL, SKEIN_NEVER));
    struct skein_stream *far =
        skein_stream_from_socket(skein_socket_accept(listener, NULL, SKEIN_NEVER));
    struct skein_ws *client = ws_open(near, &options, &(struct ws_agreement){.is_client = true});
    struct skein_ws *server = ws_open(far, &options, &(struct ws_agreement){0});
    struct skein_scope scope;
    struct skein_task task;
    struct skein_ws_message m;
    prng_init(&cutting.random, 1);
    skein_scope_init(&scope);
    CHECK(check, skein_task_spawn(&task, &scope, "send", send_all, server, SKEIN_STACK_SMALL) == 0);
    bool is_right = true;
    for (unsigned i = 0; i < MESSAGE_COUNT && is_right; i++) {
        size_t count = make_message(wanted, i);
        if (i % 7 == 6)
            is_right = skein_ws_recv(client, &m, SKEIN_NEVER) == 0 && strcmp(m.data, "ab") == 0;
        is_right = is_right && skein_ws_recv(client, &m, SKEIN_NEVER) == 0 && m.count == count &&
                   memcmp(m.data, wanted, count) == 0;
    }
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    CHECK(check, is_right && cutting.direct_count > MESSAGE_COUNT / 4);

    /* The socket reports an error only once, so the connection must remember it. */
    CHECK(check, skein_ws_flush(server, SKEIN_NEVER) == 0);
    cutting.error = -EHOSTUNREACH;
    CHECK(check, skein_ws_send(server, SKEIN_WS_BINARY, wanted, sizeof(wanted), SKEIN_NEVER) ==
                     -EHOSTUNREACH);
    CHECK(check, skein_ws_recv(server, &m, SKEIN_NEVER) == -EHOSTUNREACH);
    skein_ws_close(server, 0);
    skein_ws_close(client, 0);
    CHECK(check, skein_close(listener) == 0);
    return 0;
}

static void
run_cut_anywhere(void **state)
{
    net_test_run_with(cut_anywhere, install);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(run_cut_anywhere)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
