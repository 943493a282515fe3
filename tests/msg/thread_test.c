/* SPDX-License-Identifier: Apache-2.0 */
/* Sockets that threads share lose and reorder nothing, push back, and wake everybody at close. The
 * built-in hooks give the application the peer's name. */
#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "skein/msg_auth.h"
#include "skein/msg_thread.h"
#include "skein/unstable/msg_thread.h"
#include "tests/support/net_fixture.h"

#define WAIT_MS 60000
enum { THREAD_COUNT = 4, MESSAGE_COUNT = 5000 };

struct worker {
    pthread_t thread;
    struct skein_msgt *socket;
    unsigned index;
    int rc;
};

static struct skein_msgt *
open_socket(enum skein_msg_pattern pattern)
{
    struct skein_msgt *socket;
    assert_int_equal(skein_msgt_open(&socket, pattern, NULL, NULL), 0);
    return socket;
}

static void
link_sockets(struct skein_msgt *server, struct skein_msg_hook server_hook,
             struct skein_msgt *client, struct skein_msg_endpoint_options options)
{
    char url[SKEIN_MSG_URL_BYTES];
    int endpoint =
        skein_msgt_listen(server, "tcp://127.0.0.1:0",
                          &(struct skein_msg_endpoint_options){.hook = server_hook}, NULL);
    assert_int_equal(skein_msgt_endpoint_url(server, endpoint, url), 0);
    assert_true(skein_msgt_connect(client, url, &options, NULL) >= 0);
}

static void
start(struct worker workers[THREAD_COUNT], struct skein_msgt *socket, void *(*fn)(void *))
{
    for (unsigned i = 0; i < THREAD_COUNT; i++) {
        workers[i] = (struct worker){.socket = socket, .index = i};
        assert_int_equal(pthread_create(&workers[i].thread, NULL, fn, &workers[i]), 0);
    }
}

static void
join(struct worker workers[THREAD_COUNT], int expected)
{
    for (unsigned i = 0; i < THREAD_COUNT; i++) {
        pthread_join(workers[i].thread, NULL);
        assert_int_equal(workers[i].rc, expected);
    }
}

static void *
push_numbers(void *arg)
{
    struct worker *worker = arg;
    unsigned body[1000] = {worker->index};
    for (; body[1] < MESSAGE_COUNT && worker->rc == 0; body[1]++) {
        struct skein_msg message = skein_msg_of(body, body[1] % 50 ? 8 : sizeof(body));
        worker->rc = skein_msgt_send(worker->socket, &message, WAIT_MS);
    }
    return NULL;
}

static void
senders_keep_their_order(void **state)
{
    struct skein_msgt *pull = open_socket(SKEIN_MSG_PULL), *push = open_socket(SKEIN_MSG_PUSH);
    struct worker workers[THREAD_COUNT];
    struct skein_msg *message = NULL;
    unsigned next[THREAD_COUNT] = {0}, body[2];
    start(workers, push, push_numbers);
    link_sockets(pull, (struct skein_msg_hook){0}, push, (struct skein_msg_endpoint_options){0});
    for (unsigned i = 0; i < THREAD_COUNT * MESSAGE_COUNT; i++) {
        skein_msgt_release(message);
        assert_int_equal(skein_msgt_recv(pull, &message, WAIT_MS), 0);
        memcpy(body, message->body.data, sizeof(body));
        assert_int_equal(body[1], next[body[0]]++);
    }
    join(workers, 0);
    assert_int_equal(skein_msgt_close(push), 0);
    assert_int_equal(skein_msgt_close(pull), 0);
    assert_memory_equal(message->body.data, body, sizeof(body)); /* it outlives its socket */
    skein_msgt_release(message);
}

static void *
echo(void *arg)
{
    struct worker *worker = arg;
    struct skein_msg *request;
    while (worker->rc == 0 && (worker->rc = skein_msgt_recv(worker->socket, &request, -1)) == 0) {
        worker->rc = skein_msgt_reply(worker->socket, request, request, -1);
        skein_msgt_release(request);
    }
    return NULL;
}

static void *
ask(void *arg)
{
    struct worker *worker = arg;
    for (unsigned i = 0; i < 100 && worker->rc == 0; i++) {
        unsigned body[2] = {worker->index, i};
        struct skein_msg request = skein_msg_of(body, sizeof(body)), *reply;
        worker->rc = skein_msgt_request(worker->socket, &request, &reply, WAIT_MS);
        if (worker->rc == 0 && !skein_bytes_equal(reply->body, request.body))
            worker->rc = -SKEIN_ECORRUPT;
        skein_msgt_release(reply);
    }
    return NULL;
}

static void
replies_find_their_thread(void **state)
{
    for (unsigned dialect = 0; dialect < SKEIN_MSG_DIALECT_COUNT; dialect++) {
        struct skein_msgt *rep = open_socket(SKEIN_MSG_REP), *req = open_socket(SKEIN_MSG_REQ);
        struct worker servers[THREAD_COUNT], clients[THREAD_COUNT];
        link_sockets(rep, (struct skein_msg_hook){0}, req,
                     (struct skein_msg_endpoint_options){.dialect = dialect});
        start(servers, rep, echo);
        start(clients, req, ask);
        join(clients, 0);
        skein_msgt_close(req);
        skein_msgt_shutdown(rep, 0, NULL);
        join(servers, -SKEIN_ECLOSED);
        skein_msgt_close(rep);
    }
}

/* The request is queued before the connection exists, and so before the two sides have agreed. */
static void
the_first_request_keeps_its_parts(void **state)
{
    for (int plain = 0; plain < 2; plain++) {
        struct skein_msgt *rep = open_socket(SKEIN_MSG_REP), *req = open_socket(SKEIN_MSG_REQ);
        struct skein_bytes part = skein_bytes_static("b", 1);
        struct skein_msg message = skein_msg_of("a", 1), *request;
        struct skein_msg_endpoint_options options = {.no_extensions = plain};
        message.parts = &part;
        message.part_count = 1;
        assert_int_equal(skein_msgt_send(req, &message, 0), 0);
        assert_true(skein_msgt_listen(rep, "inproc://parts", &options, NULL) >= 0);
        assert_true(skein_msgt_connect(req, "inproc://parts", NULL, NULL) >= 0);
        assert_int_equal(skein_msgt_recv(rep, &request, WAIT_MS), 0);
        assert_int_equal(request->part_count, !plain);
        assert_int_equal(request->body.count, 1 + plain);
        skein_msgt_release(request);
        skein_msgt_close(req);
        skein_msgt_close(rep);
    }
}

static void
a_full_socket_pushes_back_and_reports(void **state)
{
    static char large[(16 << 20) + 1];
    struct skein_msgt *push = open_socket(SKEIN_MSG_PUSH);
    struct skein_msg message = skein_msg_of(large, sizeof(large)), *received;
    struct skein_msg_close_report report;
    assert_int_equal(skein_msgt_send(push, &message, 0), -SKEIN_ETOOBIG);
    assert_int_equal(skein_msgt_recv(push, &received, 0), -EOPNOTSUPP);
    message.body.count = 1000;
    unsigned count = 0;
    while (skein_msgt_send(push, &message, 10) == 0)
        count++;
    assert_in_range(count, 200, 600);
    assert_int_equal(skein_msgt_flush(push, 0), -SKEIN_ETIMEDOUT);
    assert_int_equal(skein_msgt_shutdown(push, 0, &report), -SKEIN_ETIMEDOUT);
    assert_int_equal(report.unsent_count, count);
    assert_int_equal(skein_msgt_send(push, &message, 0), -SKEIN_ECLOSED);
    assert_int_equal(skein_msgt_close(push), 0);
}

static bool
admit_token(void *arg, const void *token, size_t count, char out_name[SKEIN_IDENTITY_NAME_BYTES])
{
    strcpy(out_name, "ada");
    return count == 3 && memcmp(token, "a\0b", 3) == 0;
}

static ssize_t
look_up(void *arg, const char *name, char out_secret[SKEIN_MSG_SECRET_BYTES_MAX])
{
    strcpy(out_secret, "secret");
    return strcmp(name, "ada") == 0 ? 6 : -1;
}

static void
note_refusal(void *arg, const struct skein_msg_event *event)
{
    if (event->error == -EACCES)
        __atomic_store_n((bool *)arg, true, __ATOMIC_SEQ_CST);
}

/* Whether a client with @client_hook is admitted, in which case it must be known as "ada". */
static bool
admitted(struct skein_msg_hook server_hook, struct skein_msg_hook client_hook)
{
    bool refused = false;
    struct skein_msgt *pull = open_socket(SKEIN_MSG_PULL), *push;
    struct skein_msg_options options = {.on_event = note_refusal, .arg = &refused};
    struct skein_msg message = skein_msg_of("x", 1), *received = NULL;
    assert_int_equal(skein_msgt_open(&push, SKEIN_MSG_PUSH, &options, NULL), 0);
    link_sockets(pull, server_hook, push, (struct skein_msg_endpoint_options){.hook = client_hook});
    assert_int_equal(skein_msgt_send(push, &message, 0), 0);
    while (skein_msgt_recv(pull, &received, 5) < 0 && !__atomic_load_n(&refused, __ATOMIC_SEQ_CST))
        continue;
    if (received)
        assert_string_equal(received->identity->name, "ada");
    skein_msgt_release(received);
    skein_msgt_shutdown(push, 0, NULL);
    skein_msgt_close(push);
    skein_msgt_close(pull);
    return !refused;
}

static void
hooks_name_the_peer(void **state)
{
    struct skein_msg_token guard = {.admit = admit_token}, token = {"a\0b", 3};
    assert_true(admitted(skein_msg_token_hook(&guard), skein_msg_token_hook(&token)));
    token.token_bytes = 0;
    assert_false(admitted(skein_msg_token_hook(&guard), skein_msg_token_hook(&token)));

    struct skein_msg_challenge server = {.lookup = look_up};
    struct skein_msg_challenge clients[] = {
        {"secret", 0, "ada"}, {"secrets", 0, "ada"}, {"secret", 0, "bob"}, {"\0", 1, "bob"}};
    for (size_t i = 0; i < 4; i++)
        assert_int_equal(
            admitted(skein_msg_challenge_hook(&server), skein_msg_challenge_hook(&clients[i])),
            i == 0);
}

enum { LARGE_COUNT = 48, LARGE_BYTES = 70000 };

static uint8_t large_bodies[LARGE_COUNT][LARGE_BYTES];
static unsigned released_count;

static void
spoil(void *body)
{
    memset(body, 0xff, LARGE_BYTES);
    __atomic_fetch_add(&released_count, 1, __ATOMIC_SEQ_CST);
}

/* Large bodies are not copied: the sender lends them, the receive buffer lends them to the server's
 * threads and to the client, and an echo borrows its request. */
static void
lent_bodies_stay_unchanged(void **state)
{
    struct skein_msgt *rep = open_socket(SKEIN_MSG_REP), *req = open_socket(SKEIN_MSG_REQ);
    struct worker workers[THREAD_COUNT];
    struct skein_msg *replies[LARGE_COUNT];
    start(workers, rep, echo);
    link_sockets(rep, (struct skein_msg_hook){0}, req, (struct skein_msg_endpoint_options){0});
    for (size_t i = 0; i < LARGE_COUNT; i++) {
        struct skein_msg message =
            skein_msg_of(memset(large_bodies[i], (int)i, LARGE_BYTES), LARGE_BYTES - i * 1000);
        message.tag = i;
        assert_int_equal(skein_msgt_send_lent(rep, &message, spoil, large_bodies[i], 0),
                         -EOPNOTSUPP);
        assert_int_equal(skein_msgt_send_lent(req, &message, spoil, large_bodies[i], WAIT_MS), 0);
        assert_int_equal(skein_msgt_recv(req, &replies[i], WAIT_MS), 0);
    }
    assert_int_equal(skein_msgt_shutdown(rep, WAIT_MS, NULL), 0);
    join(workers, -SKEIN_ECLOSED);
    assert_int_equal(skein_msgt_close(rep), 0);
    assert_int_equal(skein_msgt_close(req), 0);
    assert_int_equal(released_count, LARGE_COUNT);
    for (size_t i = 0; i < LARGE_COUNT; i++) {
        assert_int_equal(replies[i]->body.count, LARGE_BYTES - i * 1000);
        assert_memory_equal(replies[i]->body.data, memset(large_bodies[0], (int)i, LARGE_BYTES),
                            replies[i]->body.count);
        skein_msgt_release(replies[i]);
    }
}

static void
an_unsent_body_is_released(void **state)
{
    struct skein_msgt *push = open_socket(SKEIN_MSG_PUSH);
    struct skein_msg message = skein_msg_of(large_bodies[0], LARGE_BYTES);
    released_count = 0;
    assert_int_equal(skein_msgt_send_lent(push, &message, spoil, large_bodies[0], WAIT_MS), 0);
    assert_int_equal(skein_msgt_shutdown(push, 0, NULL), -SKEIN_ETIMEDOUT);
    assert_int_equal(skein_msgt_close(push), 0);
    assert_int_equal(released_count, 1);
}

static void
the_outbox_takes_a_mebibyte_of_lent_bodies(void **state)
{
    struct skein_msgt *push = open_socket(SKEIN_MSG_PUSH);
    struct skein_msg message = skein_msg_of(large_bodies[0], LARGE_BYTES);
    size_t bytes = 0;
    while (bytes < 4 << 20 && skein_msgt_send_lent(push, &message, NULL, NULL, 0) == 0)
        bytes += LARGE_BYTES;
    /* The background thread may hold one more queue of them. */
    assert_in_range(bytes, 1000 << 10, 2 * ((1 << 20) + LARGE_BYTES));
    assert_int_equal(skein_msgt_shutdown(push, 0, NULL), -SKEIN_ETIMEDOUT);
    assert_int_equal(skein_msgt_close(push), 0);
}

static const struct skein_msgt_notice *
next_notice(struct skein_msgt_mailbox *mailbox)
{
    assert_int_equal(skein_msgt_mailbox_wait(mailbox, WAIT_MS), 0);
    return skein_msgt_mailbox_take(mailbox);
}

static void
a_mailbox_gets_events_and_releases(void **state)
{
    struct skein_msgt_mailbox *mailbox = skein_msgt_mailbox_open();
    struct skein_msg_options watched = {.on_event = skein_msgt_mailbox_on_event,
                                        .arg = skein_msgt_mailbox_ticket(mailbox, 1)};
    struct skein_msg_options named = {.routing_id = "ada", .routing_id_bytes = 3};
    struct skein_msgt *router, *dealer;
    assert_int_equal(skein_msgt_mailbox_wait(mailbox, 1), -SKEIN_ETIMEDOUT);
    assert_null(skein_msgt_mailbox_take(mailbox));
    assert_int_equal(skein_msgt_open(&router, SKEIN_MSG_ROUTER, &watched, NULL), 0);
    assert_int_equal(skein_msgt_open(&dealer, SKEIN_MSG_DEALER, &named, NULL), 0);
    link_sockets(router, (struct skein_msg_hook){0}, dealer,
                 (struct skein_msg_endpoint_options){0});
    const struct skein_msgt_notice *notice = next_notice(mailbox);
    assert_true(notice->tag == 1 && notice->event->kind == SKEIN_MSG_CONNECTED);
    struct skein_msg message = skein_msg_of(large_bodies[0], LARGE_BYTES);
    assert_int_equal(skein_msgt_send_lent(dealer, &message, skein_msgt_mailbox_release,
                                          skein_msgt_mailbox_ticket(mailbox, 2), WAIT_MS),
                     0);
    assert_int_equal(skein_msgt_close(dealer), 0);
    assert_int_equal(skein_msgt_close(router), 0);
    /* The copy has outlived its peer. */
    assert_true(skein_bytes_equal(notice->event->routing_id, skein_bytes_static("ada", 3)));
    assert_non_null(strstr(notice->event->text, "connected"));
    notice = next_notice(mailbox);
    assert_true(notice->tag == 2 && !notice->event);
    skein_msgt_mailbox_release(watched.arg);
    skein_msgt_mailbox_close(mailbox);
}

static void
a_full_mailbox_counts_the_events_that_it_drops(void **state)
{
    struct skein_msgt_mailbox *mailbox = skein_msgt_mailbox_open();
    void *ticket = skein_msgt_mailbox_ticket(mailbox, 0);
    for (int i = 0; i < 65536 + 5; i++)
        skein_msgt_mailbox_on_event(ticket, &(struct skein_msg_event){.text = ""});
    skein_msgt_mailbox_release(ticket);
    const struct skein_msgt_notice *notice;
    while ((notice = next_notice(mailbox))->event)
        assert_int_equal(notice->dropped_count, 0);
    assert_int_equal(notice->dropped_count, 5);
    skein_msgt_mailbox_close(mailbox);
}

static void
a_retired_socket_holds_no_descriptor(void **state)
{
    unsigned before_count = net_test_descriptor_count();
    struct skein_msgt *old = open_socket(SKEIN_MSG_PULL);
    struct skein_msg *message;
    assert_true(skein_msgt_fd(old, POLLIN) >= 0);
    assert_int_equal(skein_msgt_retire(old, WAIT_MS), -SKEIN_EINVALID);
    assert_int_equal(skein_msgt_shutdown(old, 0, NULL), 0);
    for (int i = 0; i < 2; i++)
        assert_int_equal(skein_msgt_retire(old, WAIT_MS), 0);
    assert_int_equal(net_test_descriptor_count(), before_count);
    struct skein_msgt *later = open_socket(SKEIN_MSG_PULL);
    assert_int_equal(skein_msgt_recv(old, &message, -1), -SKEIN_ECLOSED);
    assert_int_equal(skein_msgt_fd(old, POLLIN), -SKEIN_ECLOSED);
    assert_int_equal(skein_msgt_close(old), 0);
    assert_true(skein_msgt_listen(later, "inproc://later", NULL, NULL) >= 0);
    assert_int_equal(skein_msgt_close(later), 0);
}

static void
a_review_frees_only_requests_that_do_not_run(void **state)
{
    struct skein_msgt *dealer, *worker;
    struct skein_msg message = skein_msg_of("work", 4), *request;
    assert_int_equal(skein_msgt_open(&dealer, SKEIN_MSG_DEALER, NULL, NULL), 0);
    assert_int_equal(skein_msgt_open(&worker, SKEIN_MSG_REP, NULL, NULL), 0);
    assert_int_equal(skein_msgt_set(dealer, SKEIN_MSG_PEER_OUTSTANDING_MAX, 1, NULL), 0);
    assert_true(skein_msgt_listen(dealer, "inproc://review", NULL, NULL) >= 0);
    assert_true(skein_msgt_connect(worker, "inproc://review", NULL, NULL) >= 0);
    assert_int_equal(skein_msgt_send(dealer, &message, WAIT_MS), 0);
    assert_int_equal(skein_msgt_recv(worker, &request, WAIT_MS), 0);
    assert_int_equal(skein_msgt_review_requests(worker, NULL, 0), 1);
    assert_int_equal(skein_msgt_review_requests(worker, &request, 1), 1);
    assert_int_equal(skein_msgt_review_requests(worker, NULL, 0), 0);
    assert_int_equal(skein_msgt_reply(worker, request, &message, WAIT_MS), 0);
    skein_msgt_release(request);
    assert_int_equal(skein_msgt_recv(dealer, &request, WAIT_MS), 0);
    skein_msgt_release(request);
    skein_msgt_close(worker);
    skein_msgt_close(dealer);
}

static void
subscribe_to_many(struct skein_msgt *sub, const char *format, char out_last[32])
{
    for (int i = 0; i < MESSAGE_COUNT; i++)
        assert_int_equal(skein_msgt_subscribe(sub, out_last, snprintf(out_last, 32, format, i)), 0);
}

static void
expect_publication(struct skein_msgt *pub, struct skein_msgt *sub, const char *topic)
{
    struct skein_msg *message;
    assert_int_equal(skein_msgt_publish(pub, topic, "", 0, WAIT_MS), 0);
    assert_int_equal(skein_msgt_recv(sub, &message, WAIT_MS), 0);
    assert_true(skein_bytes_equal(message->topic, skein_bytes_static(topic, strlen(topic))));
    skein_msgt_release(message);
}

static void
many_subscriptions_precede_what_follows_them(void **state)
{
    struct skein_msgt *pub = open_socket(SKEIN_MSG_PUB), *sub = open_socket(SKEIN_MSG_SUB);
    char last[32];
    link_sockets(pub, (struct skein_msg_hook){0}, sub, (struct skein_msg_endpoint_options){0});
    subscribe_to_many(sub, "a.%d", last);
    assert_int_equal(skein_msgt_subscribe(sub, "a.>.c", 5), -SKEIN_EINVALID);
    assert_int_equal(skein_msgt_subscribe(sub, "b", 1), 0);
    assert_int_equal(skein_msgt_unsubscribe(sub, "b", 1), 0);
    assert_int_equal(skein_msgt_unsubscribe(sub, "b", 1), -SKEIN_ENOTFOUND);
    subscribe_to_many(sub, "c.%d", last);
    assert_int_equal(skein_msgt_wait_subscribed(sub, WAIT_MS), 0);
    assert_int_equal(skein_msgt_publish(pub, "b", "", 0, WAIT_MS), 0);
    expect_publication(pub, sub, last);
    expect_publication(pub, sub, "a.2500");
    subscribe_to_many(sub, "d.%d", last);
    assert_int_equal(skein_msgt_shutdown(sub, 0, NULL), 0);
    assert_int_equal(skein_msgt_subscribe(sub, "e", 1), -SKEIN_ECLOSED);
    skein_msgt_close(sub);
    skein_msgt_close(pub);
}

/* A publisher of SP sends everything, so a subscription is in effect when its call returns. */
static void
a_subscriber_filters_by_its_latest_subscription(void **state)
{
    const struct skein_msg_endpoint_options sp = {.dialect = SKEIN_MSG_DIALECT_SP};
    struct skein_msgt *pub = open_socket(SKEIN_MSG_PUB), *sub = open_socket(SKEIN_MSG_SUB);
    char url[SKEIN_MSG_URL_BYTES], last[32];
    int endpoint = skein_msgt_listen(pub, "tcp://127.0.0.1:0", &sp, NULL);
    assert_int_equal(skein_msgt_endpoint_url(pub, endpoint, url), 0);
    assert_true(skein_msgt_connect(sub, url, &sp, NULL) >= 0);
    assert_int_equal(skein_msgt_wait_peers(pub, 1, WAIT_MS), 0);
    subscribe_to_many(sub, "%05d", last);
    expect_publication(pub, sub, last);
    skein_msgt_close(sub);
    skein_msgt_close(pub);
}

static void
a_large_message_outlives_its_sender_in_the_process(void **state)
{
    static uint8_t body[300000];
    struct skein_msgt *push = open_socket(SKEIN_MSG_PUSH), *pull = open_socket(SKEIN_MSG_PULL);
    struct skein_msg message = skein_msg_of(body, sizeof(body)), *received[3];
    assert_true(skein_msgt_listen(push, "inproc://large", NULL, NULL) >= 0);
    assert_true(skein_msgt_connect(pull, "inproc://large", NULL, NULL) >= 0);
    for (int i = 0; i < 3; i++) {
        memset(body, i, sizeof(body));
        assert_int_equal(skein_msgt_send(push, &message, WAIT_MS), 0);
        assert_int_equal(skein_msgt_recv(pull, &received[i], WAIT_MS), 0);
    }
    skein_msgt_close(push);
    skein_msgt_close(pull);
    for (int i = 0; i < 3; i++) {
        memset(body, i, sizeof(body));
        assert_true(skein_bytes_equal(received[i]->body, message.body));
        skein_msgt_release(received[i]);
    }
}

/* Each sender's publications have all sizes around the limit of a run, and changing topics. */
static size_t
publication_of(unsigned number, char out_topic[16], uint8_t *out_body)
{
    size_t bytes = number % 37 == 0 ? SKEIN_MSG_NO_COPY_BYTES - 20 + number % 40 : number % 23;
    snprintf(out_topic, 16, "t%.*s", (int)(number % 7), "abcdefg");
    memset(out_body, (int)number, bytes);
    return bytes;
}

static void
expect_numbered(const struct skein_msg *message, unsigned number)
{
    uint8_t body[2 * SKEIN_MSG_NO_COPY_BYTES];
    char topic[16];
    size_t bytes = publication_of(number, topic, body);
    assert_true(skein_bytes_equal(message->body, skein_bytes_static(body, bytes)));
    assert_true(skein_bytes_equal(message->topic, skein_bytes_static(topic, strlen(topic))));
    assert_non_null(message->identity);
}

/* Bursts share records and reuse memory. The receiver changes some messages, and keeps others. */
static void
kept_messages_outlast_later_bursts(void **state)
{
    enum { BURST_COUNT = 60, KEPT_COUNT_MAX = 64 };
    struct skein_msg_options options = {.prefix_topics = true};
    struct skein_msgt *pubs[2] = {open_socket(SKEIN_MSG_PUB), open_socket(SKEIN_MSG_PUB)}, *sub;
    struct skein_msg *kept[KEPT_COUNT_MAX], *message;
    unsigned kept_numbers[KEPT_COUNT_MAX], kept_count = 0, sent = 0, received[2] = {0};
    uint64_t first_peer = 0;
    assert_int_equal(skein_msgt_open(&sub, SKEIN_MSG_SUB, &options, NULL), 0);
    assert_int_equal(skein_msgt_subscribe(sub, "t", 1), 0);
    for (unsigned i = 0; i < 2; i++) {
        link_sockets(pubs[i], (struct skein_msg_hook){0}, sub,
                     (struct skein_msg_endpoint_options){0});
        assert_int_equal(skein_msgt_wait_subscribers(pubs[i], "t", 1, 1, WAIT_MS), 0);
    }
    for (unsigned burst = 1; burst <= BURST_COUNT; burst++) {
        for (unsigned end = sent + burst * burst % 301 + 1; sent < end; sent++) {
            uint8_t body[2 * SKEIN_MSG_NO_COPY_BYTES];
            char topic[16];
            size_t bytes = publication_of(sent, topic, body);
            for (unsigned i = 0; i < 2; i++)
                assert_int_equal(skein_msgt_publish(pubs[i], topic, body, bytes, WAIT_MS), 0);
        }
        for (bool keeps = burst % 3 == 0; received[0] + received[1] < 2 * sent;) {
            assert_int_equal(skein_msgt_recv(sub, &message, WAIT_MS), 0);
            first_peer = first_peer ? first_peer : message->peer;
            unsigned number = received[message->peer != first_peer]++;
            expect_numbered(message, number);
            if (keeps && (number % 5 == 0 || number + 1 == sent)) {
                keeps = false;
                kept_numbers[kept_count] = number;
                kept[kept_count++] = message;
            } else {
                *message = (struct skein_msg){0};
                skein_msgt_release(message);
            }
        }
    }
    skein_msgt_close(sub);
    skein_msgt_close(pubs[0]);
    skein_msgt_close(pubs[1]);
    for (unsigned i = 0; i < kept_count; i++) {
        expect_numbered(kept[i], kept_numbers[i]);
        skein_msgt_release(kept[i]);
    }
}

static void
every_message_of_a_burst_is_counted_at_close(void **state)
{
    struct skein_msgt *push = open_socket(SKEIN_MSG_PUSH);
    struct skein_msg message = skein_msg_of("job", 3);
    struct skein_msg_close_report report;
    for (unsigned i = 0; i < 1000; i++)
        assert_int_equal(skein_msgt_send(push, &message, WAIT_MS), 0);
    assert_int_equal(skein_msgt_shutdown(push, 0, &report), -SKEIN_ETIMEDOUT);
    assert_int_equal(report.unsent_count, 1000);
    skein_msgt_close(push);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(senders_keep_their_order),
        cmocka_unit_test(kept_messages_outlast_later_bursts),
        cmocka_unit_test(every_message_of_a_burst_is_counted_at_close),
        cmocka_unit_test(replies_find_their_thread),
        cmocka_unit_test(the_first_request_keeps_its_parts),
        cmocka_unit_test(a_full_socket_pushes_back_and_reports),
        cmocka_unit_test(lent_bodies_stay_unchanged),
        cmocka_unit_test(an_unsent_body_is_released),
        cmocka_unit_test(the_outbox_takes_a_mebibyte_of_lent_bodies),
        cmocka_unit_test(a_review_frees_only_requests_that_do_not_run),
        cmocka_unit_test(a_mailbox_gets_events_and_releases),
        cmocka_unit_test(a_full_mailbox_counts_the_events_that_it_drops),
        cmocka_unit_test(a_retired_socket_holds_no_descriptor),
        cmocka_unit_test(many_subscriptions_precede_what_follows_them),
        cmocka_unit_test(a_subscriber_filters_by_its_latest_subscription),
        cmocka_unit_test(a_large_message_outlives_its_sender_in_the_process),
        cmocka_unit_test(hooks_name_the_peer)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
