/* SPDX-License-Identifier: Apache-2.0 */
/* Messaging between a fiber and a plain thread, and TLS and QUIC with raw keys. Links with skein.
 */
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <skein/core.h>
#include <skein/msg.h>
#include <skein/msg_thread.h>
#include <skein/quic.h>
#include <skein/tls.h>

#define SECOND UINT64_C(1000000000)
#define SOON skein_deadline_in(10 * SECOND)
#define CHECK(condition)                                                    \
    do {                                                                    \
        if (!(condition)) {                                                 \
            fprintf(stderr, "%s:%d: %s\n", __FILE__, __LINE__, #condition); \
            exit(1);                                                        \
        }                                                                   \
    } while (0)

static struct skein_key server_key, client_key;
static struct skein_tls *server_tls, *client_tls;
static char rep_url[SKEIN_MSG_URL_BYTES], pub_url[SKEIN_MSG_URL_BYTES];

static void *
thread_main(void *arg)
{
    struct skein_msgt *req, *sub;
    struct skein_msg request = skein_msg_of("hello", 5), *m;
    CHECK(skein_msgt_open(&sub, SKEIN_MSG_SUB, NULL, NULL) == 0);
    CHECK(skein_msgt_subscribe(sub, "job.*", 5) == 0);
    CHECK(skein_msgt_connect(sub, pub_url, NULL, NULL) >= 0);
    CHECK(skein_msgt_wait_subscribed(sub, 10000) == 0);
    CHECK(skein_msgt_open(&req, SKEIN_MSG_REQ, NULL, NULL) == 0);
    CHECK(skein_msgt_connect(req, rep_url, NULL, NULL) >= 0);
    CHECK(skein_msgt_request(req, &request, &m, 10000) == 0);
    CHECK(m->body.count == 5 && memcmp(m->body.data, "hello", 5) == 0);
    skein_msgt_free(m);
    CHECK(skein_msgt_recv(sub, &m, 10000) == 0);
    CHECK(m->topic.count == 8 && memcmp(m->topic.data, "job.done", 8) == 0);
    skein_msgt_free(m);
    skein_msgt_close(req);
    skein_msgt_close(sub);
    return NULL;
}

static int64_t
join_thread(void *thread)
{
    return pthread_join(*(pthread_t *)thread, NULL);
}

static struct skein_msg_socket *
listening(enum skein_msg_pattern pattern, char *out_url)
{
    struct skein_msg_socket *socket;
    CHECK(skein_msg_open(&socket, pattern, NULL, NULL) == 0);
    int endpoint = skein_msg_listen(socket, "tcp://127.0.0.1:0", NULL, NULL);
    CHECK(endpoint >= 0);
    strcpy(out_url, skein_msg_endpoint_url(socket, endpoint));
    return socket;
}

static void
check_messaging(void)
{
    struct skein_msg_socket *rep = listening(SKEIN_MSG_REP, rep_url);
    struct skein_msg_socket *pub = listening(SKEIN_MSG_PUB, pub_url);
    struct skein_msg m;
    struct skein_msg_stats stats;
    pthread_t thread;
    CHECK(pthread_create(&thread, NULL, thread_main, NULL) == 0);
    CHECK(skein_msg_recv(rep, &m, SOON) == 0 && skein_msg_reply(rep, &m, &m, SOON) == 0);
    skein_msg_release(&m, 1);
    CHECK(skein_msg_publish(pub, "other", "1", 1, SOON) == 0);
    CHECK(skein_msg_publish(pub, "job.done", "2", 1, SOON) == 0);
    CHECK(skein_work(join_thread, &thread) == 0);
    skein_msg_stats_read(pub, &stats);
    CHECK(stats.unmatched_count == 1 && stats.traffic.sent_count == 1);
    skein_msg_close(rep, SOON, NULL);
    skein_msg_close(pub, SOON, NULL);
}

static void
answer(struct skein_stream *stream)
{
    char text[4];
    struct skein_identity peer;
    CHECK(skein_stream_read_all(stream, text, 4, SOON) == 0 && memcmp(text, "ping", 4) == 0);
    skein_stream_identity(stream, &peer);
    CHECK(peer.kind == SKEIN_IDENTITY_KEY &&
          memcmp(peer.key, client_key.public_key.bytes, 32) == 0);
    CHECK(skein_stream_write(stream, "pong", 4, SOON) == 0);
    CHECK(skein_stream_read(stream, text, 4, SOON) == 0);
    skein_stream_close(stream);
}

static void
ask(struct skein_stream *stream)
{
    char text[4];
    CHECK(skein_stream_write(stream, "ping", 4, SOON) == 0);
    CHECK(skein_stream_read_all(stream, text, 4, SOON) == 0 && memcmp(text, "pong", 4) == 0);
    CHECK(skein_stream_shutdown(stream, SOON) == 0);
}

static void
serve_tls(void *arg)
{
    struct skein_stream *stream = arg;
    CHECK(skein_tls_accept(server_tls, &stream, NULL, SOON) == 0);
    answer(stream);
}

static void
check_tls(struct skein_scope *scope)
{
    struct skein_stream *ends[2];
    struct skein_tls_info info;
    CHECK(skein_stream_pipe(ends, 0) == 0);
    CHECK(skein_spawn(scope, "tls", serve_tls, ends[1], SKEIN_STACK_LARGE) == 0);
    struct skein_tls_peer peer = {.key = &server_key.public_key};
    CHECK(skein_tls_connect(client_tls, &ends[0], &peer, NULL, SOON) == 0);
    CHECK(skein_tls_info(ends[0], &info) == 0 && strcmp(info.version, "TLS1.3") == 0);
    ask(ends[0]);
    skein_scope_join(scope);
    skein_stream_close(ends[0]);
}

static void
serve_quic(void *quic)
{
    struct skein_quic_conn *conn;
    struct skein_stream *stream;
    CHECK(skein_quic_accept(quic, "ping/1", &conn, SOON) == 0);
    CHECK(skein_quic_stream_accept(conn, &stream, SOON) == 0);
    answer(stream);
    skein_quic_conn_close(conn);
}

static void
check_quic(struct skein_scope *scope)
{
    struct skein_addr any = {.ip = {[10] = 255, 255, 127, 0, 0, 1}}, addr;
    struct skein_quic *server, *client;
    struct skein_quic_conn *conn;
    struct skein_stream *stream;
    CHECK(skein_quic_open(&server, &any, &(struct skein_quic_options){.tls = server_tls}) == 0);
    CHECK(skein_quic_open(&client, &any, &(struct skein_quic_options){.tls = client_tls}) == 0);
    CHECK(skein_quic_listen(server, "ping/1") == 0);
    skein_quic_local(server, &addr);
    struct skein_quic_peer peer = {.key = &client_key.public_key, .addrs = &addr, .addr_count = 1};
    CHECK(skein_quic_connect(client, &peer, "ping/1", &conn, NULL, SOON) == -SKEIN_EIDENTITY);
    peer.key = &server_key.public_key;
    CHECK(skein_spawn(scope, "quic", serve_quic, server, SKEIN_STACK_LARGE) == 0);
    CHECK(skein_quic_connect(client, &peer, "ping/1", &conn, NULL, SOON) == 0);
    CHECK(skein_quic_stream_open(conn, &stream, SOON) == 0);
    ask(stream);
    skein_scope_join(scope);
    skein_stream_close(stream);
    skein_quic_conn_close(conn);
    skein_quic_close(client, skein_deadline_in(SECOND));
    skein_quic_close(server, skein_deadline_in(SECOND));
}

static int
run(void *arg)
{
    struct skein_scope scope;
    skein_scope_init(&scope);
    CHECK(skein_key_generate(&server_key) == 0 && skein_key_generate(&client_key) == 0);
    CHECK(skein_tls_open(&server_tls, &(struct skein_tls_options){.key = &server_key}, NULL) == 0);
    CHECK(skein_tls_open(&client_tls, &(struct skein_tls_options){.key = &client_key}, NULL) == 0);
    check_messaging();
    check_tls(&scope);
    check_quic(&scope);
    skein_tls_close(server_tls);
    skein_tls_close(client_tls);
    return 0;
}

int
main(void)
{
    struct skein_runtime_options options = {.shard_count = 1};
    char why[SKEIN_WHY_BYTES];
    int result;
    CHECK(skein_runtime_run(&options, run, NULL, &result, why) == 0 && result == 0);
    puts("ok");
    return 0;
}
