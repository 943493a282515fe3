/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a listener that runs out of a resource says which, and recovers; and no transport has a
 * limit below those of the socket.
 *
 *     msg_listener_test [SCHEME COUNT]     with arguments, only a publisher with COUNT subscribers
 */
#include <signal.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/have.h"
#include "core/process/limits.h"
#include "msg/socket.h"
#include "skein/msg_quic.h"
#include "skein/msg_tls.h"
#include "skein/runtime.h"
#include "skein/websocket.h"
#include "tests/support/msg_fixture.h"

#define SKIP 77
#define STEP_COUNT 32
/* A QUIC dialer has three fibers and a descriptor, so a crowd takes several processes. */
#define CHILD_PEER_COUNT 2048

struct credentials {
    struct skein_key key;
    struct skein_msg_tls_options tls;
    struct skein_msg_quic_options quic;
};

/* Every side has the same key, and accepts only that. */
static void
credentials_open(struct credentials *credentials, uint8_t seed)
{
    uint8_t bytes[sizeof(credentials->key.seed)] = {seed};
    *credentials = (struct credentials){0};
    MUST_BE(skein_key_from_seed(&credentials->key, bytes), 0);
    struct skein_tls_pin pin;
    memcpy(pin.bytes, credentials->key.public_key.bytes, sizeof(pin.bytes));
    struct skein_tls_options options = {.key = &credentials->key,
                                        .pins = &pin,
                                        .pin_count = 1,
                                        .handshake_timeout_ns = 60 * SECOND_NS};
    MUST_BE(skein_tls_open_why(&credentials->tls.tls, &options, NULL), 0);
    credentials->quic.quic.tls = credentials->tls.tls;
    credentials->quic.drain_ns = MS_NS;
}

static struct skein_msg_endpoint_options
endpoint_for(const struct credentials *credentials, const char *url)
{
    struct skein_msg_endpoint_options options = SKEIN_MSG_ENDPOINT_OPTIONS_INIT;
    if (strncmp(url, "quic", 4) == 0)
        options.transport_options = &credentials->quic;
    if (strncmp(url, "tls", 3) == 0 || strncmp(url, "wss", 3) == 0)
        options.transport_options = &credentials->tls;
    return options;
}

static const char *
listen_at(struct skein_msg_socket *socket, const struct credentials *credentials, const char *url)
{
    struct skein_msg_endpoint_options options = endpoint_for(credentials, url);
    return msg_test_listen(socket, url, &options);
}

static struct skein_msg_socket *
dial(enum skein_msg_pattern pattern, const struct credentials *credentials, const char *url)
{
    struct skein_msg_options patient = {.heartbeat_ns = 600 * SECOND_NS};
    struct skein_msg_socket *socket = msg_test_open(pattern, &patient);
    struct skein_msg_endpoint_options options = endpoint_for(credentials, url);
    if (pattern == SKEIN_MSG_SUB)
        MUST_BE(skein_msg_subscribe(socket, "", 0), 0);
    MUST(skein_msg_connect(socket, url, &options, NULL) >= 0);
    return socket;
}

/* ---- resources ---- */

struct witness {
    const char *awaited;
    bool has_seen;
};

static void
on_event(void *arg, const struct skein_msg_event *event)
{
    struct witness *witness = arg;
    if (event->kind == SKEIN_MSG_FAILED && strstr(event->text, witness->awaited))
        witness->has_seen = event->endpoint == 0 && event->error < 0;
}

static struct skein_msg_socket *
open_watched(enum skein_msg_pattern pattern, struct witness *witness)
{
    return msg_test_open(pattern,
                         &(struct skein_msg_options){.on_event = on_event, .arg = witness});
}

static void
out_of_descriptors(const char *where)
{
    struct witness witness = {"ulimit -n"};
    struct skein_msg_socket *pull = open_watched(SKEIN_MSG_PULL, &witness);
    struct rlimit before;
    MUST_BE(getrlimit(RLIMIT_NOFILE, &before), 0);
    MUST_BE(setrlimit(RLIMIT_NOFILE, &(struct rlimit){64, before.rlim_max}), 0);
    const char *url = msg_test_listen(pull, where, NULL);
    int held[64] = {0}, count = 0;
    while ((held[count] = dup(STDERR_FILENO)) >= 0)
        count++;
    MUST(count > 0);
    close(held[--count]); /* for the dialer */
    struct skein_msg_socket *push = dial(SKEIN_MSG_PUSH, NULL, url);
    EVENTUALLY(witness.has_seen);
    MUST(msg_test_stats(pull).refused_count > 0 && strstr(skein_msg_last_error(pull), "ulimit"));
    while (count > 0)
        close(held[--count]);
    msg_test_send(push, "at last");
    msg_test_expect_text(pull, "at last");
    msg_test_close(push);
    msg_test_close(pull);
    MUST_BE(setrlimit(RLIMIT_NOFILE, &before), 0);
}

static void
idle(void *unused)
{
    skein_sleep(SKEIN_NEVER);
}

static void
take_all_fibers_but(struct skein_scope *scope, size_t count)
{
    struct skein_scope spared;
    skein_scope_init(&spared);
    skein_scope_init(scope);
    for (size_t i = 0; i < count; i++)
        MUST_BE(skein_spawn(&spared, "spared", idle, NULL, SKEIN_STACK_SMALL), 0);
    while (skein_spawn(scope, "idle", idle, NULL, SKEIN_STACK_SMALL) == 0)
        continue;
    skein_scope_cancel(&spared);
    skein_scope_join(&spared);
}

static void
out_of_fibers(void)
{
    struct witness witness = {"fiber_count_max"};
    struct skein_msg_socket *publisher = open_watched(SKEIN_MSG_PUB, &witness), *subscribers[8];
    const char *url = msg_test_listen(publisher, "inproc://fibers", NULL);
    struct skein_scope others;
    take_all_fibers_but(&others, 3); /* for the dialer, its connection and its writer */
    for (size_t i = 0; i < BASE_COUNT_OF(subscribers); i++) {
        subscribers[i] = dial(SKEIN_MSG_SUB, NULL, url);
        EVENTUALLY(witness.has_seen);
        skein_scope_cancel(&others);
        skein_scope_join(&others);
        MUST_BE(skein_msg_wait_subscribed(subscribers[i], msg_test_soon()), 0);
    }
    MUST(msg_test_stats(publisher).refused_count > 0);

    /* The writers take turns, and no peer is lost. */
    take_all_fibers_but(&others, 2);
    MUST_BE(skein_msg_publish(publisher, "t", "news", 4, msg_test_soon()), 0);
    for (size_t i = 0; i < BASE_COUNT_OF(subscribers); i++)
        msg_test_expect_text(subscribers[i], "news");
    MUST_BE(msg_test_stats(publisher).connect_count, BASE_COUNT_OF(subscribers));
    MUST_BE(skein_msg_publish(publisher, "t", "left", 4, msg_test_soon()), 0);
    msg_test_abort(publisher);
    skein_scope_cancel(&others);
    skein_scope_join(&others);
    for (size_t i = 0; i < BASE_COUNT_OF(subscribers); i++)
        msg_test_abort(subscribers[i]);
}

/* Each of these limits lets exactly one peer in. */
static void
at_a_limit_of_quic(struct skein_quic_options limits, const char *name)
{
    struct credentials server, client;
    credentials_open(&server, 1);
    credentials_open(&client, 1);
    limits.tls = server.tls.tls;
    server.quic.quic = limits;
    struct witness witness = {name};
    struct skein_msg_socket *pull = open_watched(SKEIN_MSG_PULL, &witness);
    const char *url = listen_at(pull, &server, "quic://127.0.0.1:0");
    struct skein_msg_socket *first = dial(SKEIN_MSG_PUSH, &client, url);
    MUST_BE(skein_msg_wait_peers(pull, 1, msg_test_soon()), 0);
    struct skein_msg_socket *second = dial(SKEIN_MSG_PUSH, &client, url);
    EVENTUALLY(witness.has_seen && strstr(skein_msg_last_error(second), "no more connections"));
    MUST(msg_test_stats(pull).refused_count > 0);
    msg_test_close(first);
    msg_test_send(second, "at last");
    msg_test_expect_text(pull, "at last");
    msg_test_close(second);
    msg_test_close(pull);
    skein_tls_close(server.tls.tls);
    skein_tls_close(client.tls.tls);
}

static void
with_a_stranger(const char *where)
{
    struct credentials server, stranger;
    credentials_open(&server, 1);
    credentials_open(&stranger, 2);
    struct witness witness = {" from 127.0.0.1:"};
    struct skein_msg_socket *pull = open_watched(SKEIN_MSG_PULL, &witness);
    struct skein_msg_socket *push =
        dial(SKEIN_MSG_PUSH, &stranger, listen_at(pull, &server, where));
    EVENTUALLY(witness.has_seen);
    MUST(msg_test_stats(pull).handshake_failure_count > 0);
    msg_test_abort(push);
    msg_test_abort(pull);
    skein_tls_close(server.tls.tls);
    skein_tls_close(stranger.tls.tls);
}

/* In SP, one WebSocket message holds the whole message. */
static void
with_a_huge_message_over_websocket(void)
{
    struct skein_msg_options options = {.message_bytes_max = 65 << 20};
    struct skein_msg_socket *pull = msg_test_open(SKEIN_MSG_PULL, &options);
    struct skein_msg_socket *push =
        msg_test_dial(SKEIN_MSG_PUSH, &options, msg_test_listen(pull, "ws://127.0.0.1:0/", NULL),
                      SKEIN_MSG_DIALECT_SP);
    void *body = calloc(1, options.message_bytes_max);
    MUST_BE(skein_msg_send(push, body, options.message_bytes_max, msg_test_soon()), 0);
    free(body);
    struct skein_msg message = msg_test_recv(pull);
    MUST_BE(message.body.count, options.message_bytes_max);
    skein_msg_release(&message, 1);
    msg_test_abort(push);
    msg_test_abort(pull);
}

static void
with_unfinished_messages_over_websocket(void)
{
    static const char piece[600 << 10];
    static const char *const protocols[] = {"pull.sp.nanomsg.org", NULL};
    struct skein_msg_options options = {.recv_bytes_max = 4 << 20};
    struct skein_msg_socket *pull = msg_test_open(SKEIN_MSG_PULL, &options);
    struct skein_http_request request = {.url = msg_test_listen(pull, "ws://127.0.0.1:0/", NULL)};
    struct skein_ws_options sp = SKEIN_WS_OPTIONS_INIT;
    struct skein_http_client *client;
    struct skein_ws *senders[10];
    sp.protocols = protocols;
    MUST_BE(skein_http_client_open_why(&client, NULL, NULL), 0);
    for (size_t i = 0; i < BASE_COUNT_OF(senders); i++) {
        MUST_BE(skein_ws_connect(client, &request, &sp, &senders[i], NULL, msg_test_soon()), 0);
        MUST_BE(skein_ws_send_fragment(senders[i], SKEIN_WS_BINARY, piece, sizeof(piece), false, 0),
                0);
    }
    EVENTUALLY(!list_is_empty(&pull->partials.released.waiters));
    MUST(pull->partials.bytes > 0 && pull->partials.bytes <= options.recv_bytes_max);
    for (size_t i = 0; i < BASE_COUNT_OF(senders); i++)
        MUST_BE(skein_ws_send_fragment(senders[i], SKEIN_WS_BINARY, "", 1, true, SKEIN_NEVER), 0);
    for (size_t i = 0; i < BASE_COUNT_OF(senders); i++) {
        struct skein_msg message = msg_test_recv(pull);
        MUST_BE(message.body.count, sizeof(piece) + 1);
        skein_msg_release(&message, 1);
    }
    for (size_t i = 0; i < BASE_COUNT_OF(senders); i++)
        skein_ws_close(senders[i], 0);
    skein_http_client_close(client);
    msg_test_abort(pull);
}

static int
resources(void *unused)
{
    out_of_descriptors("tcp://127.0.0.1:0");
    out_of_descriptors("ipc://*");
    out_of_descriptors("ws://127.0.0.1:0/");
    out_of_fibers();
    at_a_limit_of_quic((struct skein_quic_options){.connection_count_max = 1},
                       "connection_count_max is 1");
    at_a_limit_of_quic((struct skein_quic_options){.budget_bytes = 256 << 10},
                       "budget_bytes is 262144");
    with_a_stranger("tls://127.0.0.1:0");
    with_a_stranger("quic://127.0.0.1:0");
    with_a_huge_message_over_websocket();
    with_unfinished_messages_over_websocket();
    return 0;
}

/* ---- a crowd ---- */

struct crowd {
    const char *scheme;
    size_t count;
    int url_pipe[2]; /* carries one copy of the URL for each child */
    size_t child_count;
};

/* Every subscriber gets the one publication. */
static int
subscribe_all(const char *url, size_t count)
{
    struct credentials credentials;
    credentials_open(&credentials, 1);
    struct skein_msg_socket **sockets = calloc(count, sizeof(struct skein_msg_socket *));
    for (size_t i = 0; i < count; i++) {
        sockets[i] = dial(SKEIN_MSG_SUB, &credentials, url);
        if (i >= STEP_COUNT)
            MUST_BE(skein_msg_wait_subscribed(sockets[i - STEP_COUNT], msg_test_soon()), 0);
    }
    for (size_t i = 0; i < count; i++) {
        struct skein_msg message;
        MUST_BE(skein_msg_recv(sockets[i], &message, skein_deadline_in(600 * SECOND_NS)), 0);
        skein_msg_release(&message, 1);
    }
    for (size_t i = 0; i < count; i++)
        msg_test_abort(sockets[i]);
    free((void *)sockets);
    skein_tls_close(credentials.tls.tls);
    return 0;
}

static int
child_main(void *arg)
{
    const struct crowd *crowd = arg;
    char url[SKEIN_MSG_URL_BYTES];
    MUST_BE(read(crowd->url_pipe[0], url, sizeof(url)), sizeof(url));
    return subscribe_all(url, crowd->count / crowd->child_count);
}

static int
publisher_main(void *arg)
{
    const struct crowd *crowd = arg;
    struct credentials credentials;
    credentials_open(&credentials, 1);
    char url[SKEIN_MSG_URL_BYTES] = "";
    const char *address = strcmp(crowd->scheme, "ipc") == 0 ? "*" : "127.0.0.1:0";
    snprintf(url, sizeof(url), "%s://%s", crowd->scheme, address);
    struct skein_msg_socket *publisher =
        msg_test_open(SKEIN_MSG_PUB, &(struct skein_msg_options){.heartbeat_ns = 600 * SECOND_NS});
    snprintf(url, sizeof(url), "%s", listen_at(publisher, &credentials, url));
    for (size_t i = 0; i < crowd->child_count; i++)
        MUST_BE(write(crowd->url_pipe[1], url, sizeof(url)), sizeof(url));
    for (size_t count = STEP_COUNT; count <= crowd->count; count += STEP_COUNT)
        MUST_BE(skein_msg_wait_peers(publisher, count, msg_test_soon()), 0);
    MUST_BE(skein_msg_wait_subscribers(publisher, "t", 1, crowd->count, msg_test_soon()), 0);
    MUST_BE(skein_msg_publish(publisher, "t", "news", 4, msg_test_soon()), 0);
    skein_msg_close(publisher, msg_test_soon(), NULL);
    skein_tls_close(credentials.tls.tls);
    return 0;
}

static int
run(int (*fn)(void *arg), void *arg, struct skein_runtime_options options)
{
    options.shard_count = 1;
    options.stall_ns = SKEIN_NEVER;
    char why[SKEIN_WHY_BYTES_MAX];
    int result = 1;
    MUST_BE(skein_runtime_run(&options, fn, arg, &result, why), 0);
    return result;
}

static int
run_crowd(struct crowd *crowd)
{
    if (limits_raise_descriptors() < crowd->count + 100) {
        fprintf(stderr, "%zu peers need a higher limit of descriptors\n", crowd->count);
        return SKIP;
    }
    crowd->child_count = (crowd->count + CHILD_PEER_COUNT - 1) / CHILD_PEER_COUNT;
    MUST_BE(pipe(crowd->url_pipe), 0);
    for (size_t i = 0; i < crowd->child_count; i++) {
        if (fork() == 0) {
            close(crowd->url_pipe[1]);
            MUST_BE(prctl(PR_SET_PDEATHSIG, SIGKILL), 0);
            _exit(run(child_main, crowd, (struct skein_runtime_options){0}));
        }
    }
    int result = run(publisher_main, crowd, (struct skein_runtime_options){0});
    for (int status; wait(&status) > 0;)
        MUST_BE(status, 0);
    return result;
}

int
main(int argc, char **argv)
{
    if (argc == 3)
        return run_crowd(&(struct crowd){argv[1], strtoul(argv[2], NULL, 10)});
    struct skein_runtime_options options = {.fiber_count_max = 100};
    MUST_BE(run(resources, NULL, options), 0);
    options.backend = HAVE_EPOLL ? SKEIN_BACKEND_EPOLL : SKEIN_BACKEND_POLL;
    return run(resources, NULL, options);
}
